//! The messages that a driver sends to the actor of an executor. The actor needs handlers only for those that matter to it.
//!
//! A task to launch arrives as a [`TaskInfo`](protocol::TaskInfo). Report TASK_STARTING or TASK_RUNNING, and later one
//! terminal state.

use bytes::Bytes;
use libactor::message;
use protocol::{AgentId, AgentInfo, ExecutorInfo, FrameworkInfo, KillPolicy, TaskId};

/// The executor has subscribed with the agent for the first time.
#[message(name = "meseta.driver.Registered")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    /// The executor, as its framework described it.
    pub executor: ExecutorInfo,
    /// The framework that launched the executor.
    pub framework: FrameworkInfo,
    /// The ID of the agent.
    pub agent_id: AgentId,
    /// The agent that runs the executor.
    pub agent: AgentInfo,
}

/// The executor has subscribed again after the agent was restarted.
#[message(name = "meseta.driver.Reregistered")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reregistered {
    /// The ID of the agent.
    pub agent_id: AgentId,
    /// The agent that runs the executor.
    pub agent: AgentInfo,
}

/// The agent's process has exited and may be restarted. Without checkpointing, [`Shutdown`] arrives instead.
#[message(name = "meseta.driver.Disconnected")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disconnected;

/// The framework kills a task. Report TASK_KILLED when the task has terminated.
#[message(name = "meseta.driver.KillTask")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KillTask {
    /// The task to kill.
    pub task_id: TaskId,
    /// Overrides the task's own policy.
    pub kill_policy: Option<KillPolicy>,
}

/// The scheduler has sent bytes that are not a typed message.
#[message(name = "meseta.driver.SchedulerData")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchedulerData(pub Bytes);

/// The executor must kill its tasks and report them. The driver ends when the handler has returned.
#[message(name = "meseta.driver.Shutdown")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shutdown;

/// An error has aborted the driver. No other event follows.
#[message(name = "meseta.driver.DriverFailed")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriverFailed(pub String);
