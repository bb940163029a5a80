//! Messages between agents and the master.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

use crate::conditions::HostCondition;
use crate::gpus::GpuStock;
use crate::recovery::{Epoch, Ledger, StateStamp};
use crate::version::NodeVersion;
use crate::{
    AgentId, AgentInfo, ExecutorId, ExecutorInfo, FrameworkId, FrameworkInfo, KillPolicy, OperationId,
    OperationState, ResourceChange, Resources, StatusUpdate, Task, TaskId, TaskSpec, Uuid,
};

/// A call of an agent to the master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "meseta.agent.Call")]
pub enum AgentCall {
    /// Registers a new agent. Repeated with backoff until the master replies.
    Register {
        /// The agent, without an ID.
        agent: AgentInfo,
        /// The version of the agent's program.
        version: NodeVersion,
    },
    /// Registers an agent that has an ID, with its executors and tasks. Repeated with backoff until the master
    /// replies.
    Reregister {
        /// The agent, with its ID.
        agent: AgentInfo,
        /// The version of the agent's program.
        version: NodeVersion,
        /// The running custom executors, with their frameworks.
        executors: Vec<(FrameworkId, ExecutorInfo)>,
        /// Tasks that are active, or whose terminal update is unacknowledged.
        tasks: Vec<Task>,
        /// The frameworks of these executors and tasks.
        frameworks: Vec<FrameworkInfo>,
        /// Operations whose result is unacknowledged. The agent's total resources include their effect.
        operations: Vec<OperationResult>,
        /// The last stamp that any master has sent.
        stamp: Option<StateStamp>,
    },
    /// Replies to a ping.
    Pong,
    /// Reports the state of a task. Repeated until the framework acknowledges it.
    Update(StatusUpdate),
    /// Forwards a message from an executor to its framework.
    Message {
        /// The framework that gets the message.
        framework_id: FrameworkId,
        /// The executor that sent the message.
        executor_id: ExecutorId,
        /// The content of the message.
        data: Bytes,
    },
    /// Reports that an executor has terminated.
    ExecutorExited {
        /// The framework of the executor.
        framework_id: FrameworkId,
        /// The executor that has terminated.
        executor_id: ExecutorId,
        /// The exit status, or 128 + the signal that killed the executor.
        status: i32,
    },
    /// Removes the agent from the cluster. Its tasks are killed.
    Unregister,
    /// Reports that the agent's resources have changed, because a device has failed or works again.
    UpdateResources {
        /// The new total resources of the agent. They may be less than its tasks use.
        total: Resources,
        /// The agent's GPUs by model.
        gpus: Vec<GpuStock>,
    },
    /// Reports the result of an operation. Repeated until the master acknowledges it.
    OperationStatus {
        /// The operation and its result.
        result: OperationResult,
        /// The total resources of the agent now. They include the effect of all operations that it has received.
        total: Resources,
    },
    /// Reports tasks that have terminated, after the agent has returned to a new master. That master has no other record
    /// of them. May be sent in several parts.
    History {
        /// The frameworks of the tasks.
        frameworks: Vec<FrameworkInfo>,
        /// Tasks whose terminal update is acknowledged.
        tasks: Vec<Task>,
    },
    /// Answers the event [`AgentEvent::ReportLedger`].
    Ledger(Ledger),
    /// Replaces the conditions that the agent has reported. A registration clears them, so the agent then repeats any
    /// that it has.
    Conditions(Vec<HostCondition>),
}

/// A change of an agent's resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentOperation {
    /// Identifies the operation. Chosen by the master.
    pub uuid: Uuid,
    /// The framework that requested the change. Absent if an operator did.
    pub framework_id: Option<FrameworkId>,
    /// The ID with which the framework requests the operation's status.
    pub operation_id: Option<OperationId>,
    /// The change, which the master has already applied to its copy of the agent's resources.
    pub change: ResourceChange,
}

/// The result of an [`AgentOperation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationResult {
    /// The operation that this message is about.
    pub uuid: Uuid,
    /// The framework of the operation, as the master named it.
    pub framework_id: Option<FrameworkId>,
    /// The ID of the operation, as the master named it.
    pub operation_id: Option<OperationId>,
    /// What has become of the operation.
    pub outcome: OperationOutcome,
    /// An explanation for users. Empty for finished operations.
    pub message: String,
}

/// What has become of an operation that an agent has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationOutcome {
    /// The agent has changed its resources.
    Finished,
    /// The agent could not change its resources, which are as before.
    Failed,
    /// The agent has not tried to change its resources.
    Dropped,
}

impl From<OperationOutcome> for OperationState {
    fn from(outcome: OperationOutcome) -> Self {
        match outcome {
            OperationOutcome::Finished => Self::Finished,
            OperationOutcome::Failed => Self::Failed,
            OperationOutcome::Dropped => Self::Dropped,
        }
    }
}

/// An event that the master sends to an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "meseta.agent.Event")]
pub enum AgentEvent {
    /// The master has registered the agent.
    Registered {
        /// The ID that the master has assigned.
        agent_id: AgentId,
        /// Time without a ping after which the agent must register again.
        ping_timeout: Duration,
    },
    /// The master has registered the agent again.
    Reregistered {
        /// The ID of the agent.
        agent_id: AgentId,
        /// Time without a ping after which the agent must register again.
        ping_timeout: Duration,
        /// Tasks that the master knows and the agent did not report. The agent must report the state of each.
        reconcile: Vec<(FrameworkId, TaskId)>,
    },
    /// Requests a pong.
    Ping {
        /// Whether the agent is registered. If not, it must register again.
        connected: bool,
    },
    /// Launches a task.
    RunTask {
        /// The framework of the task, with its ID.
        framework: FrameworkInfo,
        /// The task to launch.
        task: TaskSpec,
        /// Whether to start the task's executor if it is not running. Otherwise the task is for a running executor,
        /// and is dropped if that has terminated in the meantime: the master has not allocated the resources for a
        /// new one.
        launch_executor: bool,
    },
    /// Kills a task.
    KillTask {
        /// The framework of the task.
        framework_id: FrameworkId,
        /// The task to kill.
        task_id: TaskId,
        /// Overrides the task's own policy.
        kill_policy: Option<KillPolicy>,
    },
    /// Forwards the framework's acknowledgement of an update.
    Acknowledge {
        /// The framework of the task.
        framework_id: FrameworkId,
        /// The task of the update.
        task_id: TaskId,
        /// The UUID of the update.
        uuid: Uuid,
    },
    /// Forwards a message from a framework to an executor.
    Message {
        /// The framework that sent the message.
        framework_id: FrameworkId,
        /// The executor that gets the message.
        executor_id: ExecutorId,
        /// The content of the message.
        data: Bytes,
    },
    /// Reports that a framework with tasks on the agent has subscribed again. The agent repeats the unacknowledged
    /// updates of these tasks at once.
    UpdateFramework {
        /// The current description of the framework, with its ID.
        framework: FrameworkInfo,
    },
    /// Shuts down an executor.
    ShutdownExecutor {
        /// The framework of the executor.
        framework_id: FrameworkId,
        /// The executor to shut down.
        executor_id: ExecutorId,
    },
    /// Shuts down all executors of a framework that was removed.
    ShutdownFramework {
        /// The removed framework.
        framework_id: FrameworkId,
    },
    /// Kills all tasks and terminates the agent: the master rejects its ID.
    Shutdown {
        /// The reason, for the agent's log.
        message: String,
    },
    /// Drains the agent: kills all tasks within their grace periods, and launches no others. Repeated after each
    /// registration until the operator reactivates the agent.
    Drain {
        /// Maximum time that a task may take to terminate. It replaces longer grace periods, and the default for
        /// tasks without one. If it is absent, the tasks' own grace periods apply. Source: Mesos `DrainConfig`.
        max_grace_period: Option<Duration>,
    },
    /// Ends the drain: the agent may run tasks again.
    Reactivate,
    /// Changes the resources of the agent, which reports the result.
    ApplyOperation {
        /// The change of the agent's resources.
        operation: AgentOperation,
    },
    /// Confirms that the master has the result of an operation, so that the agent need not repeat it.
    AcknowledgeOperation {
        /// The operation that this message is about.
        uuid: Uuid,
    },
    /// Terminates the agent's process, but not its tasks: the master does not accept it under its ID, because another node has
    /// that one.
    Rejected {
        /// The reason, for the agent's log.
        message: String,
    },
    /// Replaces the stamp that the agent returns when it registers again.
    Stamp(StateStamp),
    /// Requests the ended tasks of jobs, after the state of the masters was restored.
    ReportLedger {
        /// The present epoch, whose tasks are not needed.
        epoch: Epoch,
    },
    /// Changes the directory of the network `cluster`. Only agents that can join the network get it.
    Directory {
        /// The framework that gets the receipt.
        framework_id: FrameworkId,
        /// A [`DirectoryUpdate`](crate::directory::DirectoryUpdate) in JSON.
        update: Bytes,
    },
    /// Replaces the configuration files of a running task.
    Files {
        /// The framework of the task.
        framework_id: FrameworkId,
        /// The owner of the task, whose secrets the master adds.
        owner: crate::Owner,
        /// The message for the task's executor.
        order: Box<crate::task_files::FilesOrder>,
    },
    /// Returns the GPUs to service that have reported errors, as far as they respond. Only an agent that has reported the
    /// condition `degraded` gets it.
    RestoreGpus,
}
