//! State of a job: which tasks wait for offers, and the states of the launched ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::messages::ReconcileTask;
use protocol::output::{ATTACHED, MODE_VARIABLE};
use protocol::wire::v1;
use protocol::{
    AgentId, CommandInfo, Filters, KillPolicy, Offer, Operation, Reason, Resources, Role, Scalar, TaskId,
    TaskInfo, TaskState, TaskStatus,
};

use super::{PodSpec, exit_status, pod};

/// Filter for offers that the job can't use.
const DECLINE: Filters = Filters { refuse: Duration::from_secs(60) };
/// Filter for the first offer of an agent with GPUs, if the tasks need none: other agents are preferred for this time.
const SPARE_GPUS: Filters = Filters { refuse: Duration::from_secs(2) };
/// Number of times that each task of a job may be dropped before it started, on average.
const MAX_RELAUNCHES: u64 = 10;

#[derive(Clone, Debug)]
pub struct JobSpec {
    /// ID of the task. If there are several instances, their IDs are `<name>-<index>`.
    pub name: String,
    pub command: CommandInfo,
    /// Volumes of the tasks.
    pub container: Option<v1::ContainerInfo>,
    /// Resources of each instance.
    pub resources: Resources,
    /// Role of the framework.
    pub role: Role,
    pub instances: u64,
    pub kill_policy: KillPolicy,
    /// Time after which a running task is killed.
    pub timeout: Option<Duration>,
}

impl JobSpec {
    /// Makes the tasks wait for the command that copies their output, instead of losing any.
    #[must_use]
    pub fn attached(mut self) -> Self {
        self.command.environment.0.push((MODE_VARIABLE.to_owned(), ATTACHED.to_owned()));
        self
    }
}

#[derive(Debug)]
pub struct Job {
    spec: JobSpec,
    /// The group that each instance runs instead of the command.
    pod: Option<PodSpec>,
    /// Instances that wait for an offer, the next one last.
    pending: Vec<TaskId>,
    /// Launched tasks, including terminated ones.
    launched: BTreeMap<TaskId, LaunchedTask>,
    /// Number of launched tasks in a terminal state.
    terminated: usize,
    /// Exit status of the first task that failed.
    failure: Option<i32>,
    /// Exit status of the first killed task of a group, which counts if none has failed.
    killed: Option<i32>,
    cancelled: bool,
    /// Agents with GPUs whose first offer was declined, because the tasks need none.
    spared_agents: BTreeSet<AgentId>,
    relaunches: u64,
}

#[derive(Clone, Debug)]
struct LaunchedTask {
    /// The ID of the task itself, or the name of its group.
    instance: TaskId,
    may_fail: bool,
    state: TaskState,
    agent_id: AgentId,
    /// Address of the agent as `ip:port`.
    address: String,
}

impl Job {
    pub fn new(spec: JobSpec) -> Self {
        let mut pending: Vec<TaskId> = match spec.instances {
            1 => vec![TaskId::from(spec.name.as_str())],
            many => (0..many).map(|index| TaskId::from(format!("{}-{index}", spec.name))).collect(),
        };
        pending.reverse();
        Self {
            spec,
            pod: None,
            pending,
            launched: BTreeMap::new(),
            terminated: 0,
            failure: None,
            killed: None,
            cancelled: false,
            spared_agents: BTreeSet::new(),
            relaunches: 0,
        }
    }

    pub fn spec(&self) -> &JobSpec {
        &self.spec
    }

    /// Returns whether tasks wait for an offer.
    pub fn needs_offers(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns whether all tasks still wait for an offer.
    pub fn is_waiting(&self) -> bool {
        self.launched.is_empty() && !self.pending.is_empty()
    }

    /// Returns whether tasks are launched, but their agents still prepare all of them.
    pub fn is_staging(&self) -> bool {
        !self.launched.is_empty() && self.launched.values().all(|task| task.state == TaskState::Staging)
    }

    /// Returns the tasks to launch with an offer, as many as fit into it, and a filter for the rest of it.
    pub fn launch(&mut self, offer: &Offer) -> (Vec<TaskInfo>, Filters) {
        if self.spares_gpus(offer) {
            return (Vec::new(), SPARE_GPUS);
        }
        let mut remaining = offer.resources.clone();
        let mut tasks = Vec::new();
        while !self.pending.is_empty() {
            let Some(resources) = remaining.find(&self.spec.resources, &offer.role) else { break };
            remaining -= &resources;
            let Some(task_id) = self.pending.pop() else { break };
            let mut task =
                TaskInfo::command(task_id, offer.agent_id.clone(), resources, self.spec.command.clone());
            let container = self.spec.container.clone();
            task.set_unread(v1::TaskInfo { container, ..Default::default() });
            task.name = self.spec.name.clone();
            task.kill_policy = Some(self.spec.kill_policy);
            task.max_completion_time = self.spec.timeout;
            self.record(&task.task_id, &task, offer);
            tasks.push(task);
        }
        (tasks, DECLINE)
    }

    /// Returns the operations for an offer, and a filter for the rest of it.
    pub fn operations(&mut self, offer: &Offer) -> (Vec<Operation>, Filters) {
        let Some(pod) = self.pod.clone() else {
            let (tasks, filters) = self.launch(offer);
            return (Vec::from_iter((!tasks.is_empty()).then_some(Operation::Launch { tasks })), filters);
        };
        if self.spares_gpus(offer) {
            return (Vec::new(), SPARE_GPUS);
        }
        let (mut remaining, mut operations) = (offer.resources.clone(), Vec::new());
        while let Some(instance) = self.pending.last().cloned()
            && let Some((executor, tasks)) = pod.place(&instance, &self.spec, offer, &mut remaining)
        {
            self.pending.pop();
            tasks.iter().for_each(|task| self.record(&instance, task, offer));
            operations.push(Operation::LaunchGroup { executor, tasks });
        }
        (operations, DECLINE)
    }

    /// Returns whether to decline the first offer of an agent with GPUs, because the tasks need none.
    fn spares_gpus(&mut self, offer: &Offer) -> bool {
        self.spec.resources.gpus() == Scalar::ZERO
            && offer.resources.gpus() > Scalar::ZERO
            && self.spared_agents.insert(offer.agent_id.clone())
    }

    fn record(&mut self, instance: &TaskId, task: &TaskInfo, offer: &Offer) {
        let launched = LaunchedTask {
            instance: instance.clone(),
            may_fail: pod::may_fail(task),
            state: TaskState::Staging,
            agent_id: offer.agent_id.clone(),
            address: offer.address.clone(),
        };
        self.launched.insert(task.task_id.clone(), launched);
    }

    /// Makes each instance run a task group instead of the command. Must be called before the first offer.
    pub fn set_pod(&mut self, pod: PodSpec) {
        self.spec.resources = pod.resources();
        self.pod = Some(pod);
    }

    pub fn is_pod(&self) -> bool {
        self.pod.is_some()
    }

    /// Returns the agent that runs a task, and its address as `ip:port`.
    pub fn agent(&self, task_id: &TaskId) -> Option<(&AgentId, &str)> {
        self.launched.get(task_id).map(|task| (&task.agent_id, task.address.as_str()))
    }

    /// Stores the state of a task and returns whether the user should see it. A task that was dropped before it started
    /// waits for another offer.
    pub fn update(&mut self, status: &TaskStatus) -> bool {
        let Some(task) = self.launched.get_mut(&status.task_id) else { return false };
        // The master has forgotten the agent: nobody will ever report the end of the task.
        let is_lost = status.state == TaskState::Unknown && !task.state.is_terminal();
        if !is_lost && (task.state == status.state || !task.state.may_become(status.state)) {
            // Agents report the progress of a pull in this way.
            return task.state == TaskState::Staging && status.source == protocol::Source::Agent;
        }
        let offer_rescinded =
            matches!(status.reason, Some(Reason::InvalidOffers | Reason::MasterDisconnected));
        let is_dropped = match status.state {
            TaskState::Dropped => true,
            TaskState::Lost => offer_rescinded,
            // A leader failed before it sent the task to its agent.
            TaskState::Gone => {
                task.state == TaskState::Staging && status.reason == Some(Reason::Reconciliation)
            }
            _ => false,
        };
        if is_dropped && !self.cancelled && self.relaunches < MAX_RELAUNCHES * self.spec.instances {
            let instance = task.instance.clone();
            self.launched.remove(&status.task_id);
            // A group is launched again when all its tasks are dropped.
            if !self.is_pod() || self.launched.values().all(|other| other.instance != instance) {
                self.relaunches += 1;
                self.pending.push(instance);
            }
            return !offer_rescinded;
        }
        task.state = if is_lost { TaskState::Lost } else { status.state };
        self.terminated += usize::from(task.state.is_terminal());
        let is_tolerated = task.may_fail && matches!(task.state, TaskState::Failed | TaskState::Killed);
        if task.state.is_terminal() && task.state != TaskState::Finished && !is_tolerated {
            // The updates of tasks that were killed with their group may overtake that of the cause.
            let is_consequence = self.pod.is_some() && task.state == TaskState::Killed;
            let first = if is_consequence { &mut self.killed } else { &mut self.failure };
            first.get_or_insert(exit_status::of_failed_task(status));
        }
        true
    }

    /// Drops the pending tasks and returns the running ones, which the caller must kill.
    pub fn cancel(&mut self) -> Vec<TaskId> {
        self.cancelled = true;
        if !self.pending.is_empty() {
            self.pending.clear();
            self.failure.get_or_insert(1);
        }
        self.running().cloned().collect()
    }

    /// Returns whether the job is cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.cancelled
    }

    /// Returns the exit status of the job once all tasks have terminated.
    pub fn exit_status(&self) -> Option<i32> {
        let done = self.pending.is_empty() && self.terminated == self.launched.len();
        done.then(|| self.failure.or(self.killed).unwrap_or(0))
    }

    /// Returns the launched tasks that have not terminated.
    pub fn running(&self) -> impl Iterator<Item = &TaskId> {
        self.launched.iter().filter(|(_, task)| !task.state.is_terminal()).map(|(task_id, _)| task_id)
    }

    /// Returns the launched tasks that have not terminated, for a request to report their states. Nobody repeats a message that
    /// was lost with the leading master.
    pub fn to_reconcile(&self) -> Vec<ReconcileTask> {
        let running = self.launched.iter().filter(|(_, task)| !task.state.is_terminal());
        let reconcile = |(task_id, task): (&TaskId, &LaunchedTask)| ReconcileTask {
            task_id: task_id.clone(),
            agent_id: Some(task.agent_id.clone()),
        };
        running.map(reconcile).collect()
    }

    /// Returns whether a task may be killed now, which its agent must be reachable for.
    pub fn has_reachable_tasks(&self) -> bool {
        let is_reachable =
            |task: &LaunchedTask| !task.state.is_terminal() && task.state != TaskState::Unreachable;
        self.launched.values().any(is_reachable)
    }
}

#[cfg(test)]
mod tests {
    use protocol::Source;

    use super::*;

    fn job(instances: u64) -> Job {
        Job::new(JobSpec {
            name: "job".into(),
            command: CommandInfo::shell("true"),
            container: None,
            resources: "cpus:1;mem:10".parse().unwrap(),
            role: Role::default(),
            instances,
            kill_policy: KillPolicy::default(),
            timeout: None,
        })
    }

    fn offer(resources: &str) -> Offer {
        Offer {
            domain: None,
            unavailability: None,
            id: "o".into(),
            framework_id: "f".into(),
            agent_id: "a".into(),
            hostname: "h".into(),
            address: "127.0.0.1:1".into(),
            role: Role::default(),
            resources: resources.parse().unwrap(),
            attributes: Default::default(),
            executor_ids: Vec::new(),
        }
    }

    fn status(task_id: &str, state: TaskState) -> TaskStatus {
        TaskStatus::new(task_id.into(), state, Source::Executor)
    }

    #[test]
    fn an_offer_launches_as_many_tasks_as_fit() {
        let mut job = job(5);
        assert!(job.is_waiting());
        assert_eq!(job.launch(&offer("cpus:2.5;mem:1000")).0.len(), 2);
        assert_eq!(job.launch(&offer("cpus:9;mem:9")).0.len(), 0);
        let (rest, _) = job.launch(&offer("cpus:9;mem:900"));
        assert_eq!(
            rest.iter().map(|task| task.task_id.as_str()).collect::<Vec<_>>(),
            ["job-2", "job-3", "job-4"]
        );
        assert!(!job.needs_offers() && !job.is_waiting() && job.exit_status().is_none());
        assert_eq!(job.agent(&"job-2".into()), Some((&"a".into(), "127.0.0.1:1")));
    }

    #[test]
    fn agents_with_gpus_are_used_only_if_no_other_has_room() {
        let mut job = job(1);
        let with_gpus = offer("cpus:9;mem:900;gpus:1");
        let (tasks, filter) = job.launch(&with_gpus);
        assert!(tasks.is_empty() && filter == SPARE_GPUS);
        assert_eq!(job.launch(&with_gpus).0.len(), 1);
    }

    #[test]
    fn the_first_failed_task_sets_the_exit_status() {
        let mut job = job(3);
        job.launch(&offer("cpus:9;mem:900"));
        assert!(job.update(&status("job-0", TaskState::Finished)));
        assert!(!job.update(&status("job-0", TaskState::Finished)), "duplicates are not new");
        let mut failed = status("job-1", TaskState::Failed);
        failed.exit_status = Some(42);
        job.update(&failed);
        job.update(&status("job-2", TaskState::Killed));
        assert_eq!(job.exit_status(), Some(42));
    }

    #[test]
    fn a_task_continues_when_its_agent_returns() {
        let mut job = job(1);
        job.launch(&offer("cpus:9;mem:900"));
        for state in [TaskState::Running, TaskState::Unreachable, TaskState::Running] {
            assert!(job.update(&status("job", state)));
            assert_eq!(job.exit_status(), None);
            assert_eq!(job.has_reachable_tasks(), state == TaskState::Running);
        }
        job.update(&status("job", TaskState::Finished));
        assert_eq!(job.exit_status(), Some(0));
    }

    #[test]
    fn a_dropped_task_waits_for_another_offer() {
        let mut job = job(1);
        let large = offer("cpus:9;mem:900");
        job.launch(&large);
        let rescinded = status("job", TaskState::Dropped).because(Reason::InvalidOffers, "rescinded");
        assert!(!job.update(&rescinded) && job.needs_offers());
        job.launch(&large);
        let dropped = status("job", TaskState::Dropped).because(Reason::AgentDisconnected, "disconnected");
        assert!(job.update(&dropped) && job.needs_offers(), "the user sees why it starts late");
        for _ in 2..MAX_RELAUNCHES {
            job.launch(&large);
            job.update(&dropped);
        }
        assert_eq!(job.launch(&large).0.len(), 1);
        job.update(&dropped);
        assert_eq!(job.exit_status(), Some(exit_status::LOST), "the number of attempts is limited");
    }

    #[test]
    fn tasks_that_a_master_has_forgotten_end_or_start_again() {
        let unknown = |state| status("job", state).because(Reason::Reconciliation, "unknown");
        let mut job = job(1);
        job.launch(&offer("cpus:9;mem:900"));
        assert_eq!(job.to_reconcile()[0].agent_id, Some("a".into()));
        assert!(job.update(&unknown(TaskState::Gone)) && job.needs_offers(), "it was never started");
        job.launch(&offer("cpus:9;mem:900"));
        job.update(&status("job", TaskState::Running));
        assert!(!job.update(&status("job", TaskState::Starting)), "an old state");
        assert!(job.update(&unknown(TaskState::Unknown)));
        assert_eq!(job.exit_status(), Some(exit_status::LOST));
        assert!(!job.update(&unknown(TaskState::Unknown)) && job.to_reconcile().is_empty());
    }

    #[test]
    fn cancelled_tasks_are_not_launched_again() {
        let mut job = job(1);
        job.launch(&offer("cpus:9;mem:900"));
        assert_eq!(job.cancel(), [TaskId::from("job")]);
        job.update(&status("job", TaskState::Dropped).because(Reason::InvalidOffers, "rescinded"));
        assert!(job.exit_status().is_some() && !job.needs_offers());
    }
}
