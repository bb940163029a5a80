//! The inputs and outputs of the session.

use std::time::Duration;

use bytes::Bytes;
use driver::{DriverEvent, Outcome};
use libactor::Pid;
use protocol::messages::{ExecutorCall, ExecutorCallKind, ExecutorEvent};
use protocol::{AgentId, AgentInfo, ExecutorInfo, FrameworkInfo, KillPolicy, TaskId, TaskInfo};

/// Facts and requests for the session.
#[derive(Clone, Debug)]
pub enum Input {
    /// The driver was started.
    Start,
    /// An agent sent an event.
    Agent {
        /// The actor that sent it. Only events of the executor's own agent have an effect.
        from: Pid,
        /// The event from the agent.
        event: ExecutorEvent,
    },
    /// A linked actor has exited, or its process or host has failed.
    Exited {
        /// The address of that actor.
        pid: Pid,
    },
    /// The connection to a linked actor has failed because its node does not respond. The actor may still be running.
    Unresponsive {
        /// The address of that actor.
        pid: Pid,
    },
    /// The executor sends an update or a message. The session fills in the `uuid`, `source`, `timestamp` and
    /// `executor_id` of updates. It subscribes by itself, and ignores calls of other kinds.
    Call(ExecutorCallKind),
    /// The executor stops the driver: the session ends when the agent has acknowledged all updates, or after a timeout.
    Stop,
    /// The executor aborts the driver: the session ends at once.
    Abort,
    /// The process was asked to terminate: the session shuts down as if the agent had requested it.
    ShutDown,
    /// A call of [`Output::Send`] could not be queued and is lost.
    NotSent,
    /// The driver reports a callback that has returned, or lost calls.
    Driver(DriverEvent),
}

impl From<DriverEvent> for Input {
    fn from(event: DriverEvent) -> Self {
        Self::Driver(event)
    }
}

/// Actions that the session requests.
#[derive(Clone, Debug)]
pub enum Output {
    /// Report [`Input::Exited`] once when this actor exits.
    Link {
        /// The agent's actor.
        pid: Pid,
    },
    /// Stop reporting the exit of this actor.
    Unlink {
        /// The agent's actor.
        pid: Pid,
    },
    /// Send a call to the agent. Report [`Input::NotSent`] if it cannot be queued.
    Send {
        /// The agent's actor.
        to: Pid,
        /// The call to send.
        call: ExecutorCall,
    },
    /// Run a callback and report [`DriverEvent::CallbackReturned`]. The session requests one at a time.
    Callback(Callback),
    /// Kill the process and all its descendants if it is still running after this time.
    Watchdog {
        /// The time from now on.
        after: Duration,
    },
    /// End the driver. No output follows.
    Terminate(Outcome),
}

/// An event for the [`ExecutorSubscriber`](crate::ExecutorSubscriber).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Callback {
    /// The executor has subscribed for the first time.
    Registered {
        /// The executor, as its framework described it.
        executor: ExecutorInfo,
        /// The framework that launched the executor.
        framework: FrameworkInfo,
        /// The ID of the agent.
        agent_id: AgentId,
        /// The agent that runs the executor.
        agent: AgentInfo,
    },
    /// The executor has subscribed again after a disconnection.
    Reregistered {
        /// The ID of the agent.
        agent_id: AgentId,
        /// The agent that runs the executor.
        agent: AgentInfo,
    },
    /// The agent's process has exited and may be restarted, or does not respond.
    Disconnected,
    /// The agent launches a task.
    Launch(TaskInfo),
    /// The agent launches the tasks of a group.
    LaunchGroup(Vec<TaskInfo>),
    /// The framework kills a task.
    Kill {
        /// The task to kill.
        task_id: TaskId,
        /// Overrides the task's own policy.
        kill_policy: Option<KillPolicy>,
    },
    /// The scheduler has sent a message.
    Message(Bytes),
    /// The executor must kill its tasks and report them. The driver ends when the callback has returned.
    Shutdown,
    /// An error has ended the session.
    Error(String),
}

impl driver::Callback for Callback {
    fn is_error(&self) -> bool {
        matches!(self, Self::Error(_))
    }
}
