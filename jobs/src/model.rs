//! The machine with a small model of a cluster. The simulation in `integration/` runs it with real masters and agents.
//!
//! A task's command decides its fate: `exit N` ends after a second, `sick` never passes a check, and others run until they are killed.

mod backoff;
mod batch;
mod clocks;
mod digests;
mod scheduled;
mod services;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use libactor::{Machine, Time};
use protocol::container::{ResolvedImage, has_movable_tag, image_name};
use protocol::messages::{Call, MasterInfo};
use protocol::store::StoreEntry;
use protocol::{
    AgentId, AgentInfo, CheckStatus, Command, FrameworkId, Offer, Operation, Reason, Resources, Source,
    TaskId, TaskInfo, TaskState, TaskStatus,
};
use scheduler_driver::core::Callback;

use super::{Capacity, Input, JobResult, Jobs, Output, Refusal, Submission, Tables};
use crate::spec::{JobSpec, parse_time};
use crate::storage::RecordStorage;

const HISTORY: Duration = Duration::from_secs(3600);

pub(crate) struct ModelCluster {
    pub(crate) jobs: Jobs,
    pub(crate) now: Time,
    storage: RecordStorage,
    store: BTreeMap<String, StoreEntry>,
    agents: BTreeMap<AgentId, AgentInfo>,
    running: BTreeMap<TaskId, (FrameworkId, TaskInfo)>,
    pub(crate) launched: Vec<TaskInfo>,
    /// The build to which agents resolve every tag. They report none for `None`.
    pub(crate) build: Option<char>,
    /// Whether launched tasks stay in TASK_STAGING.
    pulls_hang: bool,
    inputs: VecDeque<Input>,
    /// Whether each framework wants offers.
    revived: BTreeMap<FrameworkId, bool>,
    /// The lowest number of serving tasks and the highest number of all tasks since the last submission.
    extremes: (usize, usize),
    /// The end of every launch on the agent `a0`, while that agent is broken.
    launch_failure: Option<LaunchFailure>,
}

#[derive(Clone, Copy, Debug)]
struct LaunchFailure {
    /// Whether the task runs for a moment.
    starts: bool,
    state: TaskState,
    reason: Option<Reason>,
}

fn command(task: &TaskInfo) -> &str {
    if let Some(Command::Shell(text)) = task.command.as_ref().map(|info| &info.command) { text } else { "" }
}

fn image(task: &TaskInfo) -> Option<String> {
    image_name(&task.read_unread().container?).map(str::to_owned)
}

fn digest(build: char) -> String {
    format!("sha256:{}", build.to_string().repeat(64))
}

pub(crate) fn variable<'a>(task: &'a TaskInfo, name: &str) -> &'a str {
    &task.command.as_ref().unwrap().environment.0.iter().find(|(own, _)| own == name).unwrap().1
}

impl ModelCluster {
    /// Starts agents `a0`, `a1`, ... with four CPUs each, in the racks `r0` to `r2`.
    pub(crate) fn new(agents: usize) -> Self {
        let now = parse_time("2026-03-01T00:00:00Z").unwrap();
        let agent = |number| {
            let resources = "cpus:4;mem:8192;disk:1000;ports:[31000-31099]".parse().unwrap();
            let (hostname, attributes) =
                (format!("a{number}"), format!("rack:r{}", number % 3).parse().unwrap());
            (
                hostname.as_str().into(),
                AgentInfo { hostname, port: 5051, resources, attributes, domain: None, id: None },
            )
        };
        let mut cluster = Self {
            jobs: Jobs::recover(Tables::default(), HISTORY, 1, now),
            now,
            storage: RecordStorage::default(),
            store: BTreeMap::new(),
            agents: (0..agents).map(agent).collect(),
            running: BTreeMap::new(),
            launched: Vec::new(),
            build: None,
            pulls_hang: false,
            inputs: VecDeque::new(),
            revived: BTreeMap::new(),
            extremes: (0, 0),
            launch_failure: None,
        };
        cluster.run(1);
        cluster
    }

    /// Submits a job file whose lines are separated by semicolons.
    fn try_submit(&mut self, name: &str, kind: &str, lines: &str) -> Result<(), Refusal> {
        self.extremes = (usize::MAX, 0);
        self.jobs.at(self.now).submit(vec![submission(name, kind, lines)]).map(drop)
    }

    fn submit(&mut self, name: &str, kind: &str, lines: &str, seconds: u64) {
        self.try_submit(name, kind, lines).unwrap();
        self.run(seconds);
    }

    fn fail_over(&mut self) {
        let (storage, tables) = RecordStorage::load(self.store.values().cloned().collect()).unwrap();
        (self.storage, self.jobs) = (storage, Jobs::recover(tables, HISTORY, self.now.as_nanos(), self.now));
        self.revived.clear();
        self.settle();
    }

    fn free(&self, id: &AgentId) -> Resources {
        let tasks = self.running.values().filter(|(_, task)| task.agent_id == *id);
        self.agents[id].resources.clone() - tasks.map(|(_, task)| &task.resources).sum()
    }

    pub(crate) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now = self.now + Duration::from_secs(1);
            for (id, (_, task)) in self.running.clone() {
                if let Some(status) = command(&task).strip_prefix("exit ") {
                    let status =
                        status.replace("$MESETA_INDEX", variable(&task, "MESETA_INDEX")).parse().unwrap();
                    self.report(
                        &id,
                        if status == 0 { TaskState::Finished } else { TaskState::Failed },
                        |update| update.exit_status = Some(status),
                    );
                }
            }
            let capacity = |(id, info): (&AgentId, &AgentInfo)| {
                (
                    id.clone(),
                    Capacity {
                        info: info.clone().into(),
                        free: self.free(id),
                        connected: true,
                        deactivated: false,
                    },
                )
            };
            self.inputs.push_back(Input::Agents(self.agents.iter().map(capacity).collect()));
            self.settle();
            for (id, _) in self.revived.clone().into_iter().filter(|(_, revived)| *revived) {
                self.offer(
                    &id,
                    self.agents.keys().map(|agent_id| (agent_id.clone(), self.free(agent_id))).collect(),
                );
                self.settle();
            }
        }
    }

    fn offer(&mut self, id: &FrameworkId, resources: Vec<(AgentId, Resources)>) {
        let offers = resources.into_iter().map(|(agent_id, resources)| Offer {
            id: agent_id.as_str().into(),
            framework_id: id.clone(),
            hostname: agent_id.to_string(),
            address: format!("10.0.0.{}:5051", &agent_id.as_str()[1..]),
            role: "*".into(),
            resources,
            attributes: self.agents[&agent_id].attributes.clone(),
            domain: None,
            unavailability: None,
            executor_ids: Vec::new(),
            agent_id,
        });
        self.inputs.push_back(Input::Driver(id.clone(), Callback::Offers(offers.collect())));
    }

    fn report(&mut self, id: &TaskId, state: TaskState, refine: impl FnOnce(&mut TaskStatus)) {
        let Some((framework_id, task)) = self.running.get(id).cloned() else { return };
        let state = if self.agents.contains_key(&task.agent_id) { state } else { TaskState::Unreachable };
        let is_well = command(&task) != "sick";
        let mut status =
            TaskStatus::new(id.clone(), state, Source::Executor).with_check(CheckStatus::Tcp(Some(is_well)));
        (status.healthy, status.message) =
            (task.read_unread().health_check.map(|_| is_well), state.is_terminal().then(|| "ended".into()));
        refine(&mut status);
        self.inputs.push_back(Input::Driver(framework_id, Callback::Update(status)));
        if state.is_terminal() {
            self.running.remove(id);
        }
    }

    /// Lets an agent be unreachable during an action.
    fn partition(&mut self, agent: &str, meanwhile: impl FnOnce(&mut Self)) {
        let report_all = |this: &mut Self| {
            this.running.clone().keys().for_each(|id| this.report(id, TaskState::Running, |_| {}))
        };
        let away = self.agents.remove_entry(&agent.into());
        report_all(self);
        meanwhile(self);
        self.agents.extend(away);
        report_all(self);
    }

    fn settle(&mut self) {
        while !self.inputs.is_empty() || self.jobs.deadline().is_some_and(|due| due <= self.now) {
            let mut out = Vec::new();
            self.inputs.drain(..).for_each(|input| self.jobs.handle(self.now, input, &mut out));
            self.jobs.tick(self.now, &mut out);
            self.jobs.check();
            out.into_iter().for_each(|output| self.execute(output));
            let serving = self.jobs.tables.tasks.values().filter(|task| task.is_serving()).count();
            self.extremes = (self.extremes.0.min(serving), self.extremes.1.max(self.running.len()));
        }
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Persist(changes) => {
                let mut next = Some(self.storage.write(changes));
                while let Some(transaction) = next {
                    transaction.validate().unwrap();
                    for (key, value) in transaction.writes {
                        self.store.remove(&key);
                        self.store
                            .extend(value.map(|value| (key.clone(), StoreEntry { key, value, version: 1 })));
                    }
                    next = self.storage.committed(1);
                }
                self.inputs.push_back(Input::Persisted { bytes: self.storage.bytes() });
            }
            Output::Subscribe(id, _) => {
                let master = MasterInfo {
                    id: "m".into(),
                    pid: String::new(),
                    hostname: String::new(),
                    version: String::new(),
                    domain: None,
                };
                self.inputs.push_back(Input::Driver(id, Callback::Reregistered { master }));
            }
            Output::Call(id, call) => self.call(id, call),
            Output::Teardown(_) | Output::Durable(_) | Output::Notify(_) => {}
        }
    }

    fn call(&mut self, id: FrameworkId, call: Call) {
        match call {
            Call::Revive { .. } | Call::Suppress { .. } => {
                self.revived.insert(id, matches!(call, Call::Revive { .. }));
            }
            Call::Kill { task_id, .. } => self.report(&task_id, TaskState::Killed, |_| {}),
            Call::Reconcile { tasks } => {
                tasks.iter().for_each(|task| self.report(&task.task_id, TaskState::Running, |_| {}))
            }
            Call::Request { requests } => self
                .offer(&id, requests.into_iter().map(|one| (one.agent_id.unwrap(), one.resources)).collect()),
            Call::Accept { offer_ids, operations, .. } => {
                for operation in operations {
                    if let Operation::Change { change, .. } = &operation {
                        let total =
                            &mut self.agents.get_mut(&offer_ids[0].as_str().into()).unwrap().resources;
                        *total = change.apply(total).unwrap();
                    }
                    for task in operation.tasks() {
                        assert!(self.free(&task.agent_id).contains(&task.resources), "{task:?} does not fit");
                        let key = self.jobs.task_keys.get(&task.task_id);
                        assert!(
                            key.is_none_or(|key| self.store.contains_key(&format!("jobs/tasks/{key}"))),
                            "launched before it is stored"
                        );
                        self.launched.push(task.clone());
                        self.running.insert(task.task_id.clone(), (id.clone(), task.clone()));
                        if !self.pulls_hang {
                            self.start(task);
                        }
                    }
                }
            }
            _ => {}
        }
    }

    fn start(&mut self, task: &TaskInfo) {
        let failure = self.launch_failure.filter(|_| task.agent_id.as_str() == "a0");
        if failure.is_none_or(|failure| failure.starts) {
            self.report_start(&task.task_id);
        }
        if let Some(failure) = failure {
            self.report(&task.task_id, failure.state, |status| status.reason = failure.reason);
            self.running.remove(&task.task_id);
            assert!(self.launched.len() < 1000, "launches must not be repeated without a delay");
        }
    }

    /// Reports that a task runs, with the present build if its image has only a tag.
    fn report_start(&mut self, id: &TaskId) {
        let name = image(&self.running[id].1).filter(|name| has_movable_tag(name));
        let resolved =
            name.zip(self.build).map(|(name, build)| ResolvedImage { name, digest: digest(build) });
        self.report(id, TaskState::Running, |status| {
            status.labels.extend(resolved.map(|image| image.to_label()))
        });
    }

    /// Returns the sorted values of a property of the running tasks.
    fn census(&self, property: impl Fn(&TaskInfo) -> &str) -> String {
        let mut values: Vec<_> = self.running.values().map(|(_, task)| property(task)).collect();
        values.sort_unstable();
        values.join(" ")
    }

    fn hosts(&self) -> String {
        self.census(|task| task.agent_id.as_str())
    }

    fn first_task(&self) -> TaskId {
        self.running.keys().next().unwrap().clone()
    }

    fn result(&self, name: &str) -> Option<JobResult> {
        let job = &self.jobs.tables.jobs[name];
        job.ended_at.and(job.result.as_ref()).map(|(result, _)| *result)
    }

    #[track_caller]
    fn assert_explains(&self, name: &str, part: &str) {
        assert!(self.jobs.explain(name).contains(part), "{}", self.jobs.explain(name));
    }
}

fn submission(name: &str, kind: &str, lines: &str) -> Submission {
    let spec = JobSpec::parse(&format!("name='{name}';type='{kind}';{lines}").replace(';', "\n")).unwrap();
    Submission { spec, ..Submission::default() }
}
