//! The causes for which a task may end, and how long each of them lasts.
//!
//! | phase of the task | causes |
//! |---|---|
//! | any | the removal of its framework or agent, a reboot, the exit of its agent if it is not checkpointed |
//! | it runs | a kill, a drain, or a crash or shutdown of its executor in the last seconds; a long outage that has just ended or still lasts |
//! | it has not started | also a failed launch, if the reported reason matches the fault that the simulation has injected |
//! | its agent does not have it yet | also a message that was lost, ignored or not stored |

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use libactor::{Pid, Time};
use protocol::{AgentId, FrameworkId, Reason, TaskStatus};

use crate::agent_disk::STALL;
use crate::history::{Excuse, ExecutorKey, History};

/// How long an executor may take to terminate while its agent works. Tasks that arrive meanwhile are dropped.
const TERMINATION_TIME: Duration = Duration::from_secs(20);
/// Messages to a silent peer are lost after this time.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long executors of checkpointing frameworks wait for their agent: a bit less than the recovery timeout of the
/// simulated agents.
const RECOVERY_TIME: Duration = Duration::from_secs(50);
/// How long it may take to store a task, or to launch its executor.
pub(super) const LAUNCH_TIME: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TaskPhase {
    /// A master has sent the task. Its agent has not shown yet that it has it.
    Sent,
    /// The agent has named the task in a message, which it only does once the task is stored.
    Stored,
    /// The executor with this address has reported the task.
    Running(SocketAddr),
    /// The task has ended for a cause.
    Ended,
}

#[derive(Debug)]
pub(super) struct LaunchedTask {
    pub(super) phase: TaskPhase,
    pub(super) master: Pid,
    pub(super) executor: ExecutorKey,
    pub(super) agent_id: AgentId,
    pub(super) checkpoint: bool,
    /// Number of the task's group.
    pub(super) group: Option<u64>,
    pub(super) launched: Time,
    pub(super) received: Option<Time>,
    /// Whether its agent followed another master when it arrived. Counts only in the phase `Sent`.
    pub(super) ignored: bool,
    /// Whether the launch of its executor was not sent, because the queue was full. Counts only until the task starts.
    pub(super) lacks_executor: bool,
    /// Whether a framework has killed another task of its group. Counts only until the task starts.
    pub(super) group_killed: bool,
    /// A kill or a drain that a master has accepted. It may get lost, so it is no cause before it reaches the agent.
    pub(super) requested_end: Option<Excuse>,
    /// When the agent last received that kill or drain.
    pub(super) ordered_to_end: Option<Time>,
}

impl LaunchedTask {
    pub(super) fn agent(&self) -> &Pid {
        &self.executor.0
    }
}

/// Events that end several tasks.
#[derive(Debug, Default)]
pub(super) struct LossCauses {
    pub(super) removed_frameworks: BTreeSet<FrameworkId>,
    pub(super) removed_agents: BTreeSet<AgentId>,
    /// When an agent last received a task that needs a new executor.
    pub(super) executor_launches: BTreeMap<ExecutorKey, Time>,
    /// When an agent has received the order to shut an executor down, or the executor has lost its stream for good.
    pub(super) executor_shutdowns: BTreeMap<ExecutorKey, Time>,
    /// When an agent last received a kill for a task of an executor that had not started it. An idle executor terminates.
    pub(super) early_kills: BTreeMap<ExecutorKey, Time>,
    /// When an agent last dropped an operation on used resources. The master releases those of a removed framework at once.
    pub(super) conflicts: BTreeMap<Pid, Time>,
}

fn first(causes: &[(bool, Excuse)]) -> Option<Excuse> {
    causes.iter().find(|(applies, _)| *applies).map(|(_, excuse)| *excuse)
}

/// Whether the agent has worked for less than [`TERMINATION_TIME`] between an event and `until`, or the event is later.
fn is_recent(history: &History, agent: &Pid, event: Option<Time>, until: Time) -> bool {
    event.is_some_and(|at| {
        at + TERMINATION_TIME + history.faults.downtime(agent.address(), at, until) >= until
    })
}

impl LossCauses {
    /// Returns a cause that ends a task for certain, so that it lasts until the task has ended.
    pub(super) fn final_cause(&self, history: &History, task: &LaunchedTask) -> Option<Excuse> {
        let agent = task.agent().address();
        let arrival = task.received.unwrap_or(task.launched);
        first(&[
            (self.removed_frameworks.contains(&task.executor.1), Excuse::FrameworkRemoved),
            (self.removed_agents.contains(&task.agent_id), Excuse::AgentRemoved),
            (history.faults.has_rebooted(agent.ip(), arrival), Excuse::HostRebooted),
            (!task.checkpoint && history.faults.ends_since(agent, arrival) > 0, Excuse::AgentExited),
        ])
    }

    /// Returns why the process of a running task may stop now.
    pub(super) fn cause_of_stop(&self, history: &History, task: &LaunchedTask) -> Option<Excuse> {
        let now = history.now();
        let agent = task.agent().address();
        let has_crashed = matches!(task.phase, TaskPhase::Running(process) if history.has_crashed(process));
        let shutdown = self.executor_shutdowns.get(&task.executor).copied();
        let outage = history.faults.longest_outage(agent, agent, now - TERMINATION_TIME, now);
        let order = task.requested_end.filter(|_| is_recent(history, task.agent(), task.ordered_to_end, now));
        order.or_else(|| self.final_cause(history, task)).or(first(&[
            (has_crashed, Excuse::ExecutorCrashed),
            (is_recent(history, task.agent(), shutdown, now), Excuse::ExecutorShutDown),
            (outage >= RECOVERY_TIME, Excuse::AgentStayedAway),
        ]))
    }

    /// Returns why a task that has not started may be reported with this terminal status.
    pub(super) fn cause_before_start(
        &self,
        history: &History,
        task: &LaunchedTask,
        status: &TaskStatus,
    ) -> Option<Excuse> {
        let order = task.requested_end.filter(|_| task.ordered_to_end.is_some());
        if let Some(cause) = order.or_else(|| self.final_cause(history, task)) {
            return Some(cause);
        }
        let arrival = task.received.unwrap_or(task.launched);
        let failed_launch = history.failed_launch(&task.executor);
        match status.reason? {
            Reason::TaskKilledDuringLaunch => task.group_killed.then_some(Excuse::TaskKilled),
            Reason::ContainerLaunchFailed if failed_launch >= Some(arrival) => {
                Some(Excuse::ExecutorNotLaunched)
            }
            Reason::InvalidOffers | Reason::ResourcesUnknown => {
                let conflict = self.conflicts.get(task.agent()).copied();
                is_recent(history, task.agent(), conflict, task.launched).then_some(Excuse::OperationDropped)
            }
            Reason::AgentRestarted => {
                let launch = *self.executor_launches.get(&task.executor)?;
                let ends_since = |time| history.faults.ends_since(task.agent().address(), time);
                let is_interrupted = ends_since(arrival) > 0 && ends_since(launch.min(arrival)) > 1;
                let excuse = is_interrupted.then_some(Excuse::LaunchInterruptedTwice);
                // An executor that has vanished during a restart of its agent has this reason too.
                excuse.or_else(|| self.cause_of_missing_executor(history, task))
            }
            Reason::Reconciliation | Reason::AgentDisconnected => Self::cause_of_absence(history, task),
            Reason::ContainerLaunchFailed
            | Reason::ExecutorTerminated
            | Reason::CommandExecutorFailed
            | Reason::ExecutorReregistrationTimeout => self.cause_of_missing_executor(history, task),
            _ => None,
        }
    }

    /// Returns why an agent may not know a task.
    fn cause_of_absence(history: &History, task: &LaunchedTask) -> Option<Excuse> {
        if task.phase != TaskPhase::Sent {
            return None;
        }
        let agent = task.agent().address();
        let since = task.launched - SILENCE_TIMEOUT;
        let until = task.received.unwrap_or(history.now());
        let was_cut_off =
            !history.faults.longest_outage(agent, task.master.address(), since, until).is_zero();
        let Some(received) = task.received else { return was_cut_off.then_some(Excuse::TaskNotDelivered) };
        let ends_since = |time| history.faults.ends_since(agent, time);
        first(&[
            (ends_since(received) > ends_since(received + LAUNCH_TIME + STALL), Excuse::TaskNotStored),
            // An agent that has lost its leader ignores it until it has registered again.
            (task.ignored || was_cut_off, Excuse::TaskIgnored),
        ])
    }

    /// Returns why the executor of a task that has not started may have ended, or may never have existed.
    fn cause_of_missing_executor(&self, history: &History, task: &LaunchedTask) -> Option<Excuse> {
        let agent = task.agent().address();
        // The master launches tasks on an executor until it has learned of its end.
        let recently = |event: Option<Time>| is_recent(history, task.agent(), event, task.launched);
        let outage =
            history.faults.longest_outage(agent, agent, task.launched - TERMINATION_TIME, history.now());
        // The master retains an executor whose launch a reboot has erased, until the agent answers its reconciliation.
        let launch = self.executor_launches.get(&task.executor).copied();
        let is_erased =
            recently(launch) && launch.is_some_and(|at| history.faults.has_rebooted(agent.ip(), at));
        first(&[
            (task.lacks_executor, Excuse::ExecutorLaunchNotSent),
            (recently(history.executor_crash(&task.executor)), Excuse::ExecutorCrashed),
            (recently(history.failed_launch(&task.executor)), Excuse::ExecutorNotLaunched),
            (recently(self.executor_shutdowns.get(&task.executor).copied()), Excuse::ExecutorShutDown),
            (recently(self.early_kills.get(&task.executor).copied()), Excuse::ExecutorIdle),
            (outage >= RECOVERY_TIME, Excuse::AgentStayedAway),
            (is_erased, Excuse::HostRebooted),
        ])
    }
}
