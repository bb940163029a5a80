//! The machine with a small model of a cluster, for tests. The simulation in `integration/` runs it with real
//! masters and agents.
//!
//! A task's command decides its fate: `exit N` ends after a second, `sick` never passes a check, `slow` ignores
//! kills, and others run until they are killed.

#![allow(clippy::unwrap_used, reason = "a failure of the model is a failure of its test")]

mod recovery;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use api::cluster::{AgentCapacity, ClusterUpdate, DownMachine, ImpairedHost};
use api::jobs::JobRow;
use api::usage::{EndedTask, JOB_OUTBOX, OUTBOX};
use libactor::{Machine, Time};
use protocol::container::{ResolvedImage, has_movable_tag, image_name};
use protocol::messages::{Call, MasterInfo, Request};
use protocol::planning::{DirectOffer, LaunchConflict, RolePolicy};
use protocol::store::StoreEntry;
use protocol::{
    AgentId, AgentInfo, CheckStatus, Command, FrameworkId, FrameworkInfo, Operation, Reason, Resources, Role,
    Source, TaskId, TaskInfo, TaskState, TaskStatus, Unavailability,
};
use scheduler_driver::core::Callback;

use crate::storage::RecordStorage;
use crate::time::parse_time;
use crate::{DiskCall, DiskProfile, Input, Jobs, Notification, Output, RecordChange, Tables};

/// Time for which the scheduler retains ended jobs.
pub(crate) const HISTORY: Duration = Duration::from_secs(3600);

/// A scheduler with its store, a master that lists its agents every second, and agents.
#[derive(Debug)]
pub struct ModelCluster {
    /// The machine under test.
    pub jobs: Jobs,
    /// The reading of the clock.
    pub now: Time,
    /// All tasks that were launched, the oldest first.
    pub launched: Vec<TaskInfo>,
    /// The build to which agents resolve every tag. They report none for `None`.
    pub build: Option<char>,
    pub(crate) storage: RecordStorage,
    /// The content of the key-value store.
    pub store: BTreeMap<String, StoreEntry>,
    /// The accounting records, which the masters take out of the store.
    pub accounted: Vec<EndedTask>,
    /// The rows of ended elements, which the masters take out too.
    pub ended_rows: Vec<JobRow>,
    /// The notifications that wait for a result.
    pub(crate) sent: Vec<Notification>,
    /// The calls to CSI plugins that wait for a result.
    pub(crate) disk_calls: Vec<DiskCall>,
    /// The profiles that the machine gets at a failover.
    pub(crate) disk_profiles: BTreeMap<String, DiskProfile>,
    /// The agents that are reachable.
    pub agents: BTreeMap<AgentId, AgentInfo>,
    pub(crate) running: BTreeMap<TaskId, RunningTask>,
    /// The registered agents whose hosts do not respond.
    pub(crate) silent: BTreeMap<AgentId, api::cluster::Silence>,
    pub(crate) impaired: BTreeMap<AgentId, Option<ImpairedHost>>,
    pub(crate) down_machines: Vec<DownMachine>,
    pub(crate) draining: BTreeSet<AgentId>,
    /// The agents on which `launch_failure` applies.
    pub(crate) broken: BTreeSet<AgentId>,
    /// The answers to the reconciliation of unknown tasks, by their agent.
    pub(crate) fates: BTreeMap<AgentId, TaskState>,
    /// Whether launched tasks stay in TASK_STAGING.
    pub(crate) pulls_hang: bool,
    pub(crate) inputs: VecDeque<Input>,
    /// The last description of the framework.
    pub(crate) framework: FrameworkInfo,
    /// The roles that want offers.
    pub(crate) revived: BTreeSet<Role>,
    /// The reservations that bind other frameworks.
    pub(crate) reserved: Vec<Request>,
    pub(crate) roles: RolePolicy,
    /// The roles with guarantees to which other frameworks are subscribed.
    pub(crate) roles_of_others: BTreeSet<Role>,
    /// The resources of other frameworks by agent.
    pub(crate) used_by_others: BTreeMap<AgentId, Resources>,
    /// The models of GPUs that each agent reports.
    pub(crate) gpus: BTreeMap<AgentId, Vec<protocol::gpus::GpuStock>>,
    pub(crate) windows: BTreeMap<AgentId, Unavailability>,
    /// Number of launches that the master has refused.
    pub(crate) conflicts: usize,
    /// The growth of [`Jobs::visits`] during inputs and ticks, without that during the checks of invariants.
    pub(crate) visits: u64,
    /// The lowest number of serving tasks since a test has reset it.
    pub(crate) min_serving: usize,
    /// The highest number of running tasks since a test has reset it.
    pub(crate) max_running: usize,
    /// The end of every launch on a broken agent.
    pub(crate) launch_failure: Option<LaunchFailure>,
    /// The agent's evidence about these failures.
    pub(crate) launch_fault: Option<protocol::conditions::LaunchFault>,
    /// The directories that every image declares as a `VOLUME`.
    pub(crate) image_volumes: Vec<String>,
    pub(crate) witnesses: recovery::Witnesses,
    /// The agents that cannot join the network `cluster`.
    pub(crate) without_network: BTreeSet<AgentId>,
    /// The facts with which all other agents apply for it.
    pub(crate) network_ability: protocol::directory::NetworkAbility,
    /// The messages for executors and agents, which tests answer.
    pub(crate) messages: Vec<Call>,
    /// If present, it gets every input and output of the machine.
    pub(crate) observer: Option<Observer>,
}

/// Describes the inputs and outputs of the machine for a transcript.
#[derive(Debug)]
pub(crate) struct Observer {
    pub(crate) input: fn(&Input) -> Vec<String>,
    pub(crate) output: fn(&Output) -> Vec<String>,
    pub(crate) lines: Vec<(Time, String)>,
}

#[derive(Clone, Debug)]
pub(crate) struct RunningTask {
    pub(crate) framework_id: FrameworkId,
    pub(crate) info: TaskInfo,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LaunchFailure {
    /// Whether the task runs for a moment.
    pub(crate) starts: bool,
    pub(crate) state: TaskState,
    pub(crate) reason: Option<Reason>,
}

pub(crate) fn command(task: &TaskInfo) -> &str {
    if let Some(Command::Shell(text)) = task.command.as_ref().map(|info| &info.command) { text } else { "" }
}

pub(crate) fn image(task: &TaskInfo) -> Option<String> {
    image_name(&task.details().container?).map(str::to_owned)
}

/// Returns the value of a task's variable.
///
/// # Panics
/// The task has no such variable.
pub fn variable<'a>(task: &'a TaskInfo, name: &str) -> &'a str {
    let variables = &task.command.as_ref().unwrap().environment.0;
    let (_, value) = variables.iter().find(|(own, _)| own == name).unwrap();
    value
}

fn agent(number: usize) -> AgentInfo {
    AgentInfo {
        hostname: format!("a{number}"),
        port: 5051,
        resources: "cpus:4;mem:8192;disk:1000;ports:[31000-31099]".parse().unwrap(),
        attributes: format!("rack:r{}", number % 3).parse().unwrap(),
        domain: None,
        id: None,
    }
}

impl ModelCluster {
    /// Starts agents `a0`, `a1`, ... with four CPUs each, in the racks `r0` to `r2`.
    pub fn new(agents: usize) -> Self {
        let now = parse_time("2026-03-01T00:00:00Z").unwrap();
        let mut cluster = Self {
            jobs: Jobs::recover(Tables::default(), HISTORY, 1, now),
            now,
            launched: Vec::new(),
            build: None,
            storage: RecordStorage::default(),
            store: BTreeMap::new(),
            accounted: Vec::new(),
            ended_rows: Vec::new(),
            sent: Vec::new(),
            disk_calls: Vec::new(),
            disk_profiles: BTreeMap::new(),
            agents: (0..agents).map(agent).map(|info| (info.hostname.as_str().into(), info)).collect(),
            running: BTreeMap::new(),
            silent: BTreeMap::new(),
            impaired: BTreeMap::new(),
            down_machines: Vec::new(),
            draining: BTreeSet::new(),
            broken: ["a0".into()].into(),
            fates: BTreeMap::new(),
            pulls_hang: false,
            inputs: VecDeque::new(),
            framework: FrameworkInfo::new(""),
            revived: BTreeSet::new(),
            reserved: Vec::new(),
            roles: RolePolicy::default(),
            roles_of_others: BTreeSet::new(),
            used_by_others: BTreeMap::new(),
            gpus: BTreeMap::new(),
            windows: BTreeMap::new(),
            conflicts: 0,
            visits: 0,
            min_serving: 0,
            max_running: 0,
            launch_failure: None,
            launch_fault: None,
            image_volumes: Vec::new(),
            witnesses: recovery::Witnesses::default(),
            without_network: BTreeSet::new(),
            network_ability: Default::default(),
            messages: Vec::new(),
            observer: None,
        };
        cluster.run(1);
        cluster
    }

    /// Starts only the agent `a1`, with these resources.
    pub fn with_agent(resources: &str) -> Self {
        let mut cluster = Self::new(0);
        cluster.agents.insert("a1".into(), AgentInfo { resources: resources.parse().unwrap(), ..agent(1) });
        cluster.advance(Duration::ZERO);
        cluster
    }

    /// Lets time pass in one jump, and lists the agents. No task exits.
    pub fn advance(&mut self, time: Duration) {
        self.now = self.now + time;
        self.list_agents();
        self.settle();
    }

    /// Replaces the machine by one that starts from the store.
    pub fn fail_over(&mut self) {
        self.fail_over_with_damage();
        assert!(self.jobs.tables().are_readable(), "the records must be readable");
    }

    /// As [`Self::fail_over`], but the store may have unreadable records.
    pub(crate) fn fail_over_with_damage(&mut self) {
        let (storage, tables) = RecordStorage::load_running(self.store.values().cloned().collect());
        self.storage = storage;
        let policy = self.jobs.policy().clone();
        self.jobs = Jobs::recover(tables, HISTORY, self.now.as_nanos(), self.now);
        self.jobs.set_policy(&policy);
        self.revived.clear();
        self.sent.clear();
        self.disk_calls.clear();
        self.jobs.set_disk_profiles(self.disk_profiles.clone());
        if self.witnesses.hold.is_some() {
            self.list_agents();
        }
        self.settle();
    }

    /// Lets time pass. In each second, tasks exit, and the agents are listed.
    pub fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now = self.now + Duration::from_secs(1);
            self.end_exiting_tasks();
            self.list_agents();
            self.settle();
        }
    }

    pub(crate) fn list_agents(&mut self) {
        self.inputs.push_back(Input::Cluster(ClusterUpdate {
            cursor: String::new(),
            is_complete: true,
            agents: self.agents.keys().map(|id| (id.clone(), Some(self.capacity(id)))).collect(),
            impaired_hosts: self.impaired.clone(),
            down_machines: self.down_machines.clone(),
            silent_agents: self.silent.clone(),
            roles: Some(self.roles.clone()),
            used_by_others: self
                .roles_of_others
                .iter()
                .map(|role| (role.clone(), Resources::new()))
                .collect(),
            masters_protocol: None,
            has_rivals: !self.used_by_others.is_empty(),
            recovery: self.recovery_update(),
        }));
    }

    fn end_exiting_tasks(&mut self) {
        for (id, task) in self.running.clone() {
            let first = command(&task.info).lines().find(|line| !line.starts_with("cd "));
            let Some(status) = first.and_then(|line| line.strip_prefix("exit ")) else { continue };
            let status =
                status.replace("$MESETA_INDEX", variable(&task.info, "MESETA_INDEX")).parse().unwrap();
            let state = if status == 0 { TaskState::Finished } else { TaskState::Failed };
            self.report(&id, state, |update| update.exit_status = Some(status));
        }
    }

    pub(crate) fn free(&self, id: &AgentId) -> Resources {
        let tasks = self.running.values().filter(|task| task.info.agent_id == *id);
        self.agents[id].resources.clone() - tasks.map(|task| &task.info.resources).sum()
    }

    pub(crate) fn capacity(&self, id: &AgentId) -> AgentCapacity {
        AgentCapacity {
            used_by_others: self.used_by_others.get(id).cloned().unwrap_or_default(),
            gpus: self.gpus.get(id).cloned().unwrap_or_default(),
            unavailability: self.windows.get(id).copied(),
            connected: !self.silent.contains_key(id),
            draining: self.draining.contains(id),
            deactivated: self.draining.contains(id),
            network: (!self.without_network.contains(id)).then_some(self.network_ability),
            ..AgentCapacity::idle(
                self.agents[id].clone().into(),
                format!("10.0.0.{}:5051", &id.as_str()[1..]),
            )
        }
    }

    /// Sends a status update of a running task. While its agent is away, the state is TASK_UNREACHABLE
    /// instead.
    pub fn report(&mut self, id: &TaskId, state: TaskState, refine: impl FnOnce(&mut TaskStatus)) {
        let Some(RunningTask { framework_id, info }) = self.running.get(id).cloned() else { return };
        let state = if self.agents.contains_key(&info.agent_id) { state } else { TaskState::Unreachable };
        let is_silent = self.silent.contains_key(&info.agent_id);
        if is_silent && state != TaskState::Running {
            return;
        }
        let is_well = command(&info) != "sick";
        let mut status =
            TaskStatus::new(id.clone(), state, Source::Executor).with_check(CheckStatus::Tcp(Some(is_well)));
        status.healthy = info.details().health_check.map(|_| is_well);
        status.message = state.is_terminal().then(|| "ended".into());
        status.reason = is_silent.then_some(Reason::Reconciliation);
        refine(&mut status);
        self.witnesses.record(&framework_id, &info, &status);
        self.inputs.push_back(Input::Driver(framework_id, Callback::Update(status)));
        if state.is_terminal() {
            self.running.remove(id);
            // The executor ends the sidecars of a service. Tests end those of a batch job, which the scheduler follows.
            if self.jobs.tables().tasks.iter().any(|(_, task)| task.id == *id && task.sidecars.is_empty()) {
                let prefix = format!("{id}+");
                self.running.retain(|other, _| !other.as_str().starts_with(&prefix));
            }
        }
    }

    /// Reports the states of all tasks, as the master does when an agent leaves or returns.
    pub(crate) fn report_running(&mut self, ids: impl IntoIterator<Item = TaskId>) {
        for id in ids {
            self.report(&id, TaskState::Running, |_| {});
        }
    }

    /// Passes the waiting inputs to the machine, without a tick.
    pub(crate) fn handle_inputs(&mut self) -> Vec<Output> {
        let mut out = Vec::new();
        while let Some(input) = self.inputs.pop_front() {
            self.observe(|observer| (observer.input)(&input));
            self.jobs.handle(self.now, input, &mut out);
        }
        out
    }

    /// Runs the machine until it has nothing left to do at the present time.
    pub fn settle(&mut self) {
        let mut portion = 0;
        while !self.inputs.is_empty()
            || self.jobs.deadline().is_some_and(|due| due <= self.now)
            || !self.jobs.tables().have_all_jobs()
        {
            // After a failover, the first portions are small, so that several turns have incomplete tables.
            self.jobs.decode_jobs(portion);
            portion = (2 * portion + 1).min(crate::limits::DECODED_JOBS_PER_TURN);
            let before = self.jobs.visits();
            let mut out = self.handle_inputs();
            self.jobs.tick(self.now, &mut out);
            self.visits += self.jobs.visits() - before;
            self.jobs.check();
            for output in out {
                self.observe(|observer| (observer.output)(&output));
                self.execute(output);
            }
            let serving = self.jobs.tables().tasks.values().filter(|task| task.is_serving()).count();
            self.min_serving = self.min_serving.min(serving);
            self.max_running = self.max_running.max(self.running.len());
        }
    }

    fn observe(&mut self, describe: impl FnOnce(&Observer) -> Vec<String>) {
        if let Some(observer) = &mut self.observer {
            let lines = describe(observer);
            observer.lines.extend(lines.into_iter().map(|line| (self.now, line)));
        }
    }

    pub(crate) fn execute(&mut self, output: Output) {
        match output {
            Output::Persist(changes) => self.persist(changes),
            Output::Subscribe(framework) => {
                self.describe(framework.clone(), &framework.roles);
                self.reserved.clear();
                let master = MasterInfo {
                    id: "m".into(),
                    pid: String::new(),
                    hostname: String::new(),
                    version: String::new(),
                    domain: None,
                };
                self.notify(Callback::Reregistered { master });
            }
            Output::Call(call) => self.call(call),
            Output::Deliver(notification) => {
                for event in &notification.events {
                    let key = format!("jobs/notices/{}/{}", event.id, notification.receiver);
                    assert!(self.store.contains_key(&key), "{key} is sent before it is stored");
                }
                self.sent.push(notification);
            }
            Output::Disk(call) => self.disk_calls.push(*call),
            Output::Teardown | Output::Durable(_) | Output::Notify(_) => {}
        }
    }

    pub(crate) fn persist(&mut self, changes: Vec<RecordChange>) {
        let mut next = Some(self.storage.write(changes));
        while let Some(transaction) = next {
            transaction.validate().unwrap();
            for (key, value) in transaction.writes {
                if key.starts_with(OUTBOX) {
                    self.accounted.push(serde_json::from_slice(&value.unwrap()).unwrap());
                    continue;
                }
                if key.starts_with(JOB_OUTBOX) {
                    self.ended_rows.push(serde_json::from_slice(&value.unwrap()).unwrap());
                    continue;
                }
                match value {
                    Some(value) => self.store.insert(key.clone(), StoreEntry { key, value, version: 1 }),
                    None => self.store.remove(&key),
                };
            }
            next = self.storage.committed(1);
        }
        self.inputs.push_back(Input::Persisted { bytes: self.storage.bytes() });
    }

    /// Passes an event of the present framework to the machine.
    pub(crate) fn notify(&mut self, callback: Callback) {
        self.inputs.push_back(Input::Driver(self.framework_id(), callback));
    }

    fn framework_id(&self) -> FrameworkId {
        self.framework.id.clone().unwrap()
    }

    fn describe(&mut self, framework: FrameworkInfo, suppressed: &BTreeSet<Role>) {
        protocol::validate::framework(&framework).unwrap();
        self.revived = &framework.roles - suppressed;
        self.framework = framework;
    }

    /// Applies all operations of a direct launch. It drops the tasks if an agent is away, or other frameworks use their
    /// resources. A collision with the scheduler's own tasks fails the test.
    fn accept(&mut self, offer: &DirectOffer, operations: &[Operation]) {
        assert!(self.framework.roles.contains(&offer.role), "the master would reject the role");
        let tasks = || operations.iter().flat_map(Operation::tasks);
        let is_taken = |task: &TaskInfo| {
            let used = self.used_by_others.get(&task.agent_id).cloned();
            used.is_some_and(|used| !(self.free(&task.agent_id) - used).contains(&task.resources))
        };
        if tasks().all(|task| self.agents.contains_key(&task.agent_id) && !is_taken(task)) {
            for operation in operations {
                self.apply(&self.framework_id(), &offer.agent_id, operation);
            }
            return;
        }
        self.conflicts += 1;
        for task in tasks() {
            let mut status = TaskStatus::new(task.task_id.clone(), TaskState::Dropped, Source::Master);
            status.agent_id = Some(task.agent_id.clone());
            status.reason = Some(LaunchConflict::Agent.reason());
            self.notify(Callback::Update(status));
        }
    }

    fn call(&mut self, call: Call) {
        match call {
            Call::UpdateFramework { framework, suppressed_roles, .. } => {
                self.describe(framework, &suppressed_roles)
            }
            Call::Revive { roles } => {
                assert!(roles.is_subset(&self.framework.roles), "the master would ignore the call");
                self.revived.extend(roles);
            }
            Call::Suppress { roles } => self.revived.retain(|role| !roles.contains(role)),
            Call::Kill { task_id, kill_policy, .. } => {
                let is_interruption = kill_policy.is_some_and(|policy| policy.is_interruption);
                let cause = is_interruption.then_some(protocol::task::StatusCause::Interruption);
                if self.running.get(&task_id).is_none_or(|task| command(&task.info) != "slow") {
                    self.report(&task_id, TaskState::Killed, |status| status.cause = cause);
                } else if !is_interruption {
                    self.witnesses.cancelled.insert(task_id);
                }
            }
            Call::Reconcile { tasks } if tasks.is_empty() => {
                self.report_running(self.running.keys().cloned().collect::<Vec<_>>())
            }
            Call::Reconcile { tasks } => {
                for task in tasks {
                    if let Some(state) = task.agent_id.as_ref().and_then(|id| self.fates.get(id)) {
                        let status = TaskStatus::new(task.task_id, *state, Source::Master);
                        self.notify(Callback::Update(TaskStatus { agent_id: task.agent_id, ..status }));
                    } else {
                        self.report_running([task.task_id]);
                    }
                }
            }
            Call::Message { .. } => self.messages.push(call),
            Call::Request { requests } => {
                let mut roles = requests.iter().flat_map(|request| &request.role);
                assert!(
                    roles.all(|role| self.framework.roles.contains(role)),
                    "the master would reject the role"
                );
                self.reserved = requests;
            }
            Call::Accept { offer_ids, operations, .. } => {
                self.accept(&DirectOffer::from_id(&offer_ids[0]).unwrap(), &operations);
            }
            _ => {}
        }
    }

    fn apply(&mut self, framework_id: &FrameworkId, agent_id: &AgentId, operation: &Operation) {
        if let Operation::Change { change, .. } = operation {
            let total = &mut self.agents.get_mut(agent_id).unwrap().resources;
            *total = change.apply(total).unwrap();
        }
        for task in operation.tasks() {
            protocol::validate::task_id(&task.task_id).expect("a master must accept the ID of a task");
            assert!(
                self.free(&task.agent_id).contains(&task.resources),
                "{} does not fit beside {:?}",
                task.task_id,
                self.running.keys()
            );
            let recorded = self.jobs.tables().tasks.iter().find(|(_, recorded)| recorded.id == task.task_id);
            let is_stored =
                recorded.is_none_or(|(key, _)| self.store.contains_key(&format!("jobs/tasks/{key}")));
            assert!(is_stored, "{} is launched before it is stored", task.task_id);
            self.launched.push(task.clone());
            let running = RunningTask { framework_id: framework_id.clone(), info: task.clone() };
            self.running.insert(task.task_id.clone(), running);
            if !self.pulls_hang && !self.refuse_unmounted(task) {
                self.start(task);
            }
        }
    }

    /// Fails a task that lacks a mount for a `VOLUME` of its image, and returns whether it has done so.
    fn refuse_unmounted(&mut self, task: &TaskInfo) -> bool {
        if !task.needs.requires_image_volumes || self.image_volumes.is_empty() {
            return false;
        }
        let mounts = task.details().container.map(|container| container.volumes).unwrap_or_default();
        let mut unmounted_volumes = self.image_volumes.clone();
        unmounted_volumes.retain(|path| mounts.iter().all(|mount| !path.starts_with(&mount.container_path)));
        if unmounted_volumes.is_empty() {
            return false;
        }
        self.report(&task.task_id, TaskState::Failed, |status| {
            status.reason = Some(Reason::ContainerLaunchFailed);
            status.images.push(ResolvedImage { unmounted_volumes, ..ResolvedImage::default() });
        });
        true
    }

    fn start(&mut self, task: &TaskInfo) {
        let failure = self.launch_failure.filter(|_| self.broken.contains(&task.agent_id));
        if failure.is_none_or(|failure| failure.starts) {
            self.report_start(&task.task_id);
        }
        if let Some(failure) = failure {
            let fault = self.launch_fault;
            self.report(&task.task_id, failure.state, |status| {
                status.reason = failure.reason;
                status.launch_fault = fault;
            });
            self.running.remove(&task.task_id);
            assert!(self.launched.len() < 1000, "launches must not be repeated without a delay");
        }
    }

    /// Reports that a task runs, with the present build if its image has only a tag.
    pub(crate) fn report_start(&mut self, id: &TaskId) {
        let name = image(&self.running[id].info).filter(|name| has_movable_tag(name));
        let resolved = name.zip(self.build).map(|(name, build)| ResolvedImage {
            name,
            digest: format!("sha256:{}", build.to_string().repeat(64)),
            ..ResolvedImage::default()
        });
        self.report(id, TaskState::Running, |status| status.images.extend(resolved));
    }
}
