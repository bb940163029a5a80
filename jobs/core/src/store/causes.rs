//! The causes for which attempts end. A new cause needs a variant, its row in `rule`, and the place that detects it:
//! a call of `stop_task`, or `attempts/ends.rs`. Retries, results, events and views follow from the row. Three
//! functions in `attempts` make exceptions for single causes: `uses_restart`, `is_failed_launch` and `plan_rerun`.
//!
//! The effect `Excused` needs one more step: `excuse` in `attempts/ends.rs` must name each such fault of a running task.
//! Otherwise, the attempt ends as `UnexcusedFault`, which is a failure.

use api::jobs::RowState;
use libactor::Time;
use serde::{Deserialize, Serialize};

/// The decision to stop a task.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct StopRequest {
    /// The reason for the decision.
    pub cause: StopCause,
    /// The time of the next kill.
    pub kill_at: Time,
}

/// The end of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct AttemptEnd {
    /// The time at which the scheduler has recorded the end.
    pub at: Time,
    /// The reason for the end.
    pub cause: EndCause,
    /// Whether the task has ended before it ran, or was lost right afterwards. That delays the next launch.
    pub is_failed_launch: bool,
}

impl AttemptEnd {
    pub(crate) fn effect(self) -> EndEffect {
        self.cause.rule().effect
    }

    pub(crate) fn is_failure(self) -> bool {
        matches!(self.effect(), EndEffect::Failure(_))
    }

    /// Reports whether users are informed of the end, and the next attempt prefers another agent.
    pub(crate) fn is_trouble(self) -> bool {
        self.is_failure() || self.is_failed_launch || self.effect() == EndEffect::Excused
    }
}

/// The reason why an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EndCause {
    /// The end is charged to the task.
    Task(TaskEnd),
    /// A user or the scheduler has stopped the task.
    Stopped(StopCause),
    /// The cluster has ended the task.
    Cluster(ClusterFault),
}

/// The meaning of an end for the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndEffect {
    Success,
    /// Uses a retry. After the last one, the element gets this state.
    Failure(RowState),
    /// A lone batch task does not run again.
    Cancellation,
    /// The task runs again, however it has exited.
    Requeue,
    /// The task runs again, unless its job forbids that.
    Preemption,
    /// The same after a fault of the cluster.
    Loss,
    /// A loss that the task may have caused itself, so that only a limited number is free.
    Excused,
}

/// The name and the effect of a cause.
pub(crate) struct EndRule {
    /// The name in the job API and in `meseta status`.
    pub(crate) name: &'static str,
    pub(crate) effect: EndEffect,
}

impl EndEffect {
    fn named(self, name: &'static str) -> EndRule {
        EndRule { name, effect: self }
    }
}

impl EndCause {
    pub(crate) fn rule(self) -> EndRule {
        match self {
            Self::Task(end) => end.rule(),
            Self::Stopped(cause) => cause.rule(),
            Self::Cluster(fault) => fault.rule(),
        }
    }
}

/// An end that is charged to the task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskEnd {
    /// The command has exited with status 0.
    Succeeded,
    /// The command of a service has exited with status 0, but should keep running.
    Exited,
    /// The command or a sidecar has failed.
    Failed,
    /// The task was killed after its health check had failed.
    FailedCheck,
    /// The task has reached its time limit.
    TimeLimit,
    /// The task has exceeded its memory.
    MemoryLimit,
    /// The master or the agent could not start the task, and the job is the likely cause.
    LaunchError,
    /// The task was killed on its agent, which has given no reason.
    Killed,
    /// A host or a download has failed, and the job gets no further free attempt for that.
    UnexcusedFault,
}

impl TaskEnd {
    fn rule(self) -> EndRule {
        match self {
            Self::Succeeded => EndEffect::Success.named("success"),
            Self::Exited => EndEffect::Failure(RowState::Failed).named("early_exit"),
            Self::Failed => EndEffect::Failure(RowState::Failed).named("failure"),
            Self::FailedCheck => EndEffect::Failure(RowState::Failed).named("health_check"),
            Self::TimeLimit => EndEffect::Failure(RowState::Timeout).named("time_limit"),
            Self::MemoryLimit => EndEffect::Failure(RowState::OutOfMemory).named("memory_limit"),
            Self::LaunchError => EndEffect::Failure(RowState::Failed).named("launch_error"),
            Self::Killed => EndEffect::Failure(RowState::Failed).named("external_kill"),
            Self::UnexcusedFault => EndEffect::Failure(RowState::Failed).named("unexcused_fault"),
        }
    }
}

/// The reason why a user or the scheduler stops a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopCause {
    /// The job, or this task of its array, was stopped.
    JobStopped,
    /// A user has killed this task.
    Kill,
    /// A user has returned the task to the queue.
    Requeue {
        /// Whether the task was preempted before, so that it retains the shorter time to stop.
        is_preempted: bool,
    },
    /// The job has got its result without this task.
    JobEnded,
    /// An update or a rollback replaces the instance.
    Update,
    /// The service no longer needs the instance.
    Surplus,
    /// The instance leaves a draining agent.
    Move,
    /// A more important job needs the resources.
    Preemption,
    /// Another rank of the multi-node job has ended.
    OtherRank,
    /// Another attempt does the same work, or has finished it.
    Duplicate,
    /// The task has got another build of its image than the other tasks.
    OtherBuild,
    /// The session or its GPUs were idle for too long.
    Idle,
    /// The instance was killed on its host, but its process has not exited.
    Stuck,
}

impl StopCause {
    /// Reports whether the work of the task is still wanted, unless it has a result.
    pub(crate) fn is_interruption(self) -> bool {
        match self {
            Self::Requeue { .. } | Self::Move | Self::Preemption | Self::OtherRank | Self::OtherBuild => true,
            Self::JobStopped
            | Self::Kill
            | Self::JobEnded
            | Self::Update
            | Self::Surplus
            | Self::Duplicate
            | Self::Idle
            | Self::Stuck => false,
        }
    }

    fn rule(self) -> EndRule {
        match self {
            Self::JobStopped => EndEffect::Cancellation.named("job_stopped"),
            Self::Kill => EndEffect::Cancellation.named("kill"),
            Self::Requeue { .. } => EndEffect::Requeue.named("requeue"),
            Self::JobEnded => EndEffect::Cancellation.named("job_ended"),
            Self::Update => EndEffect::Cancellation.named("update"),
            Self::Surplus => EndEffect::Cancellation.named("scale_down"),
            Self::Move => EndEffect::Cancellation.named("move"),
            Self::Preemption => EndEffect::Preemption.named("preemption"),
            Self::OtherRank => EndEffect::Cancellation.named("other_rank"),
            Self::Duplicate => EndEffect::Cancellation.named("duplicate"),
            Self::OtherBuild => EndEffect::Cancellation.named("other_build"),
            Self::Idle => EndEffect::Cancellation.named("idle"),
            Self::Stuck => EndEffect::Cancellation.named("stuck"),
        }
    }
}

/// A fault of the cluster. It uses no retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterFault {
    /// The agent was drained.
    Drain,
    /// The master or the agent has reclaimed the resources.
    Revocation,
    /// The agent or its host has restarted.
    AgentRestart,
    /// The agent was removed, or has stayed unreachable.
    AgentLoss,
    /// The task has not reached its agent, or the agent no longer has it.
    TaskLoss,
    /// The master has refused the launch, because the resources were no longer free.
    Refusal,
    /// The task has ended before a recovery of the cluster, and the reason was lost with the state.
    Restore,
    /// A GPU has failed, or the agent could not recover the task.
    Host,
    /// A registry or another server has a temporary error.
    Download,
    /// The agent could not start the task, which may start later or elsewhere.
    Launch,
}

impl ClusterFault {
    fn rule(self) -> EndRule {
        match self {
            Self::Drain => EndEffect::Loss.named("drain"),
            Self::Revocation => EndEffect::Preemption.named("revocation"),
            Self::AgentRestart => EndEffect::Loss.named("agent_restart"),
            Self::AgentLoss => EndEffect::Loss.named("agent_lost"),
            Self::TaskLoss => EndEffect::Loss.named("task_lost"),
            Self::Refusal => EndEffect::Loss.named("launch_refused"),
            Self::Restore => EndEffect::Loss.named("restore"),
            Self::Host => EndEffect::Excused.named("host_fault"),
            Self::Download => EndEffect::Excused.named("download_fault"),
            Self::Launch => EndEffect::Excused.named("launch_fault"),
        }
    }
}
