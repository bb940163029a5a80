//! The ends of tasks that the agent decides itself.

use std::time::Duration;

use agent_base::plan::Limitation;
use protocol::conditions::LaunchFault;
use protocol::task::{StatusCause, TaskUsage};
use protocol::{Capability, FrameworkInfo, Reason, TaskState};

/// Exit status that [`ExecutorExited`](protocol::messages::AgentCall::ExecutorExited) carries for an executor that
/// never started. Source: Mesos.
pub(super) const NEVER_STARTED_STATUS: i32 = -1;

/// Termination of a task that the agent reports itself, instead of the executor.
#[derive(Clone, Copy, Debug)]
pub(super) struct TaskTermination<'a> {
    pub(super) state: TaskState,
    pub(super) reason: Reason,
    pub(super) message: &'a str,
    /// The limit that the task's container exceeded.
    pub(super) limitation: Option<&'a Limitation>,
    /// The consumption of the task's container.
    pub(super) usage: Option<&'a TaskUsage>,
    pub(super) cause: Option<StatusCause>,
    pub(super) launch_fault: Option<LaunchFault>,
    /// The image for whose volumes the launch was refused.
    pub(super) image: Option<&'a protocol::container::ResolvedImage>,
    /// The time since a start that the agent presumes, because the executor has died before it could report one.
    pub(super) since_start: Option<Duration>,
}

impl<'a> TaskTermination<'a> {
    pub(super) fn new(state: TaskState, reason: Reason, message: &'a str) -> Self {
        Self {
            state,
            reason,
            message,
            limitation: None,
            usage: None,
            cause: None,
            launch_fault: None,
            image: None,
            since_start: None,
        }
    }
}

/// Terminal update for tasks that cannot run on this agent.
#[derive(Debug)]
pub(super) struct TaskRejection {
    pub(super) state: TaskState,
    pub(super) reason: Reason,
    pub(super) message: String,
}

/// Terminal state of a task that never started, as this framework understands it.
pub(super) fn dropped_state_for(framework: &FrameworkInfo) -> TaskState {
    if framework.can(Capability::PartitionAware) { TaskState::Dropped } else { TaskState::Lost }
}
