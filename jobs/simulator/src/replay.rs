//! The scheduler's machine, with a master and a store that answer at once. Time jumps from one event to the next.

#[cfg(test)]
mod growth;
#[cfg(test)]
mod large_gangs;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use api::cluster::{AgentCapacity, ClusterUpdate};
use api::job_file::JobId;
use api::job_file::limits::MAX_DURATION;
use jobs::core::{Input, Jobs, Output, Requester, ShareSettings, Submission, Tables};
use libactor::{Machine, Time};
use protocol::gpus::{GpuStock, WHOLE_GPU};
use protocol::messages::{Call, MasterInfo};
use protocol::planning::RolePolicy;
use protocol::{
    AgentId, AgentInfo, Amounts, Attributes, DEFAULT_WEIGHT, FrameworkId, Operation, Resource, Resources,
    Role, Source, TaskId, TaskInfo, TaskState, TaskStatus,
};
use scheduler_driver::core::Callback;

use crate::gpu_report::GpuMeter;
use crate::report::{JobRun, ReplayReport};
use crate::workload::{RecordedJob, RecordedWorkload};

/// The virtual time of the first submission.
const ORIGIN: Time = Time::from_nanos(1_000_000_000_000_000_000);
/// Time for which the scheduler retains ended tasks. The replay removes each job as soon as it has ended.
const HISTORY: Duration = Duration::from_secs(60);
/// Number of jobs whose estimated starts are requested. Each request visits the whole queue.
const MAX_ESTIMATES: usize = 2000;
/// The ports of each agent, which gangs need for their rendezvous.
const PORTS: &str = "ports:[31000-32000]";

/// The reason why a workload cannot be replayed.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The workload has no job.
    #[error("there is no job to replay")]
    Empty,
    /// The submissions span more time than the virtual clock allows.
    #[error("the submissions span more than ten years; check the times of the workload")]
    TooLong,
}

/// The cluster on which a workload is replayed.
#[derive(Clone, Debug, Default)]
pub struct SimulatedCluster {
    /// The resources of each agent. Only their CPUs, memory and GPUs count.
    pub agents: Vec<Resources>,
    /// The weights of teams, in thousandths.
    pub weights: BTreeMap<String, u64>,
    /// The guarantees of teams.
    pub guarantees: BTreeMap<Role, Amounts>,
    /// The way in which fair share counts use.
    pub shares: ShareSettings,
}

/// The end of a running task.
struct TaskEnd {
    at: Time,
    state: TaskState,
    /// The position of the task's job in the workload.
    job: usize,
}

struct Replay<'a> {
    scheduler: Jobs,
    now: Time,
    framework_id: FrameworkId,
    inputs: VecDeque<Input>,
    runs: Vec<JobRun<'a>>,
    /// The positions of the jobs whose estimated starts remain to be requested.
    samples: VecDeque<usize>,
    running: BTreeMap<TaskId, TaskEnd>,
    ends: BTreeSet<(Time, TaskId)>,
    gpus: GpuMeter,
}

impl SimulatedCluster {
    /// Submits each job at its time, and runs until all have ended.
    ///
    /// # Errors
    /// The workload is empty, or too long.
    pub fn replay(&self, workload: &RecordedWorkload) -> Result<ReplayReport, ReplayError> {
        let mut jobs: Vec<&RecordedJob> = workload.jobs.iter().collect();
        jobs.sort_by_key(|job| job.submitted);
        let first = jobs.first().ok_or(ReplayError::Empty)?.submitted;
        if jobs.iter().any(|job| job.submitted - first > MAX_DURATION) {
            return Err(ReplayError::TooLong);
        }
        let mut replay = Replay::new(self, workload);
        let mut arrivals = jobs.into_iter().peekable();
        let arrival = |job: &&RecordedJob| ORIGIN + (job.submitted - first);
        loop {
            replay.settle();
            replay.sample_estimates();
            let next_end = replay.ends.first().map(|(at, _)| *at);
            let events = [arrivals.peek().map(arrival), next_end, replay.scheduler.next_pass()];
            let Some(now) = events.into_iter().flatten().min() else { break };
            replay.gpus.advance(now.since(replay.now));
            replay.now = now;
            replay.end_tasks();
            while let Some(job) = arrivals.next_if(|job| arrival(job) <= now) {
                replay.submit(job);
            }
        }
        Ok(ReplayReport::new(&replay.runs, self, &replay.gpus, workload.skipped))
    }

    fn description(&self, workload: &RecordedWorkload) -> ClusterUpdate {
        let mut update = ClusterUpdate { is_complete: true, ..ClusterUpdate::default() };
        for (number, total) in self.agents.iter().enumerate() {
            let mut resources: Resources = PORTS.parse().expect("the constant must be valid");
            resources.extend(["cpus", "mem", "gpus"].map(|name| Resource::scalar(name, total.scalar(name))));
            let hostname = format!("n{number}");
            let id = AgentId::from(hostname.as_str());
            let info = AgentInfo {
                hostname,
                port: 0,
                resources,
                attributes: Attributes::default(),
                domain: None,
                id: None,
            };
            let mut capacity = AgentCapacity::idle(Arc::new(info), "10.0.0.1:5051".to_owned());
            let healthy = (total.gpus().millis() / WHOLE_GPU) as u32;
            capacity.gpus.extend((healthy > 0).then(|| GpuStock { healthy, ..GpuStock::default() }));
            update.agents.insert(id, Some(capacity));
        }
        // A role with a weight has a share of its own, as a team has.
        let weight =
            |team: &str| (Role::from(team), self.weights.get(team).copied().unwrap_or(DEFAULT_WEIGHT));
        let weights = workload.jobs.iter().map(|job| weight(&job.team)).collect();
        let roles = RolePolicy { weights, guarantees: self.guarantees.clone(), ..RolePolicy::default() };
        ClusterUpdate { roles: Some(roles), ..update }
    }
}

/// Returns the name of the job at a position. Names order the jobs that are submitted at the same time.
fn job_name(position: usize) -> JobId {
    format!("{position:09}").into()
}

impl<'a> Replay<'a> {
    fn new(cluster: &SimulatedCluster, workload: &RecordedWorkload) -> Self {
        let mut scheduler = Jobs::recover(Tables::default(), HISTORY, 1, ORIGIN);
        scheduler.set_share_settings(cluster.shares);
        let jobs = workload.jobs.len();
        Self {
            scheduler,
            now: ORIGIN,
            framework_id: "".into(),
            inputs: [Input::Cluster(cluster.description(workload))].into(),
            runs: Vec::new(),
            samples: (0..jobs).step_by(1 + jobs / MAX_ESTIMATES).collect(),
            running: BTreeMap::new(),
            ends: BTreeSet::new(),
            gpus: GpuMeter::default(),
        }
    }

    fn submit(&mut self, job: &'a RecordedJob) {
        self.submit_as(job_name(self.runs.len()), job);
    }

    fn submit_as(&mut self, name: JobId, job: &'a RecordedJob) {
        let scheduler = self.scheduler.at(self.now);
        let result = job.file(&name).map_err(Into::into).and_then(|file| Ok(file.to_spec()?));
        let refusal = match result.and_then(|spec| {
            scheduler.submit(vec![Submission { spec, ..Submission::default() }], Requester::SCHEDULER)
        }) {
            Ok(()) => scheduler.queue_view().why_impossible(&name).inspect(|_| scheduler.remove(&name)),
            Err(refusal) => Some(refusal.to_string()),
        };
        if refusal.is_none() {
            self.gpus.enqueue(self.runs.len(), job);
        }
        self.runs.push(JobRun {
            job,
            submitted: self.now.since(ORIGIN),
            started: None,
            estimated: None,
            refusal,
        });
    }

    /// Records the starts that the owners of the newest jobs would be told.
    fn sample_estimates(&mut self) {
        while let Some(position) = self.samples.front().copied().filter(|next| *next < self.runs.len()) {
            self.samples.pop_front();
            let place = self.scheduler.queue_view().queue_place(&job_name(position));
            let origin = Duration::from_nanos(ORIGIN.as_nanos()).as_secs_f64();
            self.runs[position].estimated = place.and_then(|place| Some(place.estimated_start? - origin));
        }
    }

    /// Runs the machine until it has nothing left to do at the present time.
    fn settle(&mut self) {
        loop {
            let mut outputs = Vec::new();
            while let Some(input) = self.inputs.pop_front() {
                self.scheduler.handle(self.now, input, &mut outputs);
            }
            self.scheduler.tick(self.now, &mut outputs);
            for output in outputs {
                self.execute(output);
            }
            if self.inputs.is_empty() {
                return;
            }
        }
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Persist(_) => self.inputs.push_back(Input::Persisted { bytes: 0 }),
            Output::Subscribe(framework) => {
                self.framework_id = framework.id.expect("the scheduler must choose its ID");
                let master = MasterInfo {
                    id: "simulated".into(),
                    pid: String::new(),
                    hostname: String::new(),
                    version: String::new(),
                    domain: None,
                };
                self.inputs
                    .push_back(Input::Driver(self.framework_id.clone(), Callback::Reregistered { master }));
            }
            Output::Call(Call::Accept { operations, .. }) => {
                for task in operations.iter().flat_map(Operation::tasks) {
                    self.start(task);
                }
            }
            Output::Call(Call::Kill { task_id, .. }) => {
                if let Some(end) = self.running.remove(&task_id) {
                    self.ends.remove(&(end.at, task_id.clone()));
                    self.schedule_end(task_id, TaskEnd { at: self.now, state: TaskState::Killed, ..end });
                }
            }
            // No message is lost, and there is no other framework and no client.
            Output::Call(_)
            | Output::Teardown
            | Output::Durable(_)
            | Output::Notify(_)
            | Output::Deliver(_)
            | Output::Disk(_) => {}
        }
    }

    fn start(&mut self, task: &TaskInfo) {
        let (name, _) =
            self.scheduler.tables().task(&task.task_id).expect("a launched task must have a record");
        let job: usize = name.base().parse().expect("the name of a job must be its position");
        self.runs[job].started = Some(self.now.since(ORIGIN));
        self.gpus.start(job, self.runs[job].job);
        let end = TaskEnd { at: self.now + self.runs[job].job.run_time, state: TaskState::Finished, job };
        self.schedule_end(task.task_id.clone(), end);
        self.report(task.task_id.clone(), TaskState::Running);
    }

    fn schedule_end(&mut self, id: TaskId, end: TaskEnd) {
        self.ends.insert((end.at, id.clone()));
        self.running.insert(id, end);
    }

    fn end_tasks(&mut self) {
        let mut finished = BTreeSet::new();
        while self.ends.first().is_some_and(|(at, _)| *at <= self.now)
            && let Some((_, id)) = self.ends.pop_first()
            && let Some(end) = self.running.remove(&id)
        {
            if end.state == TaskState::Finished {
                finished.insert(end.job);
            } else if self.runs[end.job].started.take().is_some() {
                self.gpus.end(self.runs[end.job].job);
                self.gpus.enqueue(end.job, self.runs[end.job].job);
            }
            self.report(id, end.state);
        }
        for job in finished {
            self.gpus.end(self.runs[job].job);
            self.scheduler.at(self.now).remove(&job_name(job));
        }
    }

    fn report(&mut self, id: TaskId, state: TaskState) {
        let update = Callback::Update(TaskStatus::new(id, state, Source::Executor));
        // The update has no UUID, so the machine has no acknowledgement to send.
        self.scheduler.handle(self.now, Input::Driver(self.framework_id.clone(), update), &mut Vec::new());
    }
}
