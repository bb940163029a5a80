//! Inputs and outputs of the agent machine.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use agent_base::plan::PreparationError;
use agent_base::plan::{ContainerEnd, ContainerReport, ContainerSpec, Found};
use libactor::Pid;
use libactor::detect::Leader;
use protocol::messages::{AgentCall, AgentEvent, ExecutorCall, ExecutorCallKind, ExecutorEvent};
use protocol::task::{SandboxRelease, TaskUsage};
use protocol::{ContainerId, ExecutorId, FrameworkId, Resources, Uuid};

use super::checkpoint::{Batch, VolumeChange};

pub use libactor::RequestId;

/// Facts and requests that the machine handles.
#[derive(Clone, Debug)]
pub enum Input {
    /// The agent has started. The first input, sent once; [`Output::RecoverContainers`] follows.
    Start,
    /// The leading master was detected, has changed, or is unknown. A new epoch means a new term, even of the same
    /// actor.
    MasterDetected {
        /// The master's actor and the epoch of its term.
        master: Option<Leader>,
    },
    /// The evidence that the masters have no leader has appeared or ended.
    Leaderless {
        /// Whether most masters are stopped or announce no leader. False if the agent cannot reach them.
        is_leaderless: bool,
    },
    /// The policy of the cluster has arrived or changed.
    PolicyChanged {
        /// False with `--permissions=mesos`.
        separates_teams: bool,
    },
    /// The service ports that this host cannot serve have changed.
    PortsBlocked {
        /// All such ports.
        ports: BTreeSet<u16>,
    },
    /// Message from a master.
    Master { from: Pid, event: AgentEvent },
    /// Call of an executor that is connected by an actor or an inherited socket.
    Executor { from: Pid, call: ExecutorCall },
    /// Call of an executor over HTTP. The machine answers each with one [`Output::Respond`].
    ///
    /// Not authenticated: any client that reaches the agent's port and knows the two ids can call. Authentication
    /// belongs here: a token per run, created by the machine at the launch, passed to the executor in its environment
    /// (`MESOS_EXECUTOR_AUTHENTICATION_TOKEN`), and compared before anything else is looked up.
    HttpCall {
        request_id: RequestId,
        /// Framework that the caller claims to belong to.
        framework_id: FrameworkId,
        /// Executor that the caller claims to be.
        executor_id: ExecutorId,
        /// The [stream](Pid::stream) for the executor's events, if the call is a subscription.
        stream: Option<Pid>,
        /// Meant for the newest run of the executor, since calls over HTTP don't name a container.
        call: ExecutorCallKind,
    },
    /// A linked actor, its process or its host has exited, or a stream was closed by either side.
    Exited { pid: Pid },
    /// The connection to a linked actor has failed because its node does not respond. The actor may still be running,
    /// and messages to it may be lost. The link has ended.
    Unresponsive { pid: Pid },
    /// News about a container that is starting, or being recovered.
    ContainerReported(ContainerId, ContainerReport),
    /// The launch requested by [`Output::LaunchContainer`] has succeeded or failed.
    ContainerLaunched {
        container_id: ContainerId,
        /// Process id of the executor, or the reason for the failure.
        result: Result<u32, PreparationError>,
    },
    /// The executor's process has exited and no process of its container is left. Sent once for every successful
    /// launch.
    ContainerExited { container_id: ContainerId, end: ContainerEnd },
    /// The batch requested by [`Output::Checkpoint`] is durable, and so are all batches before it.
    Checkpointed {
        /// Number of the batch: see [`Batch::number`].
        number: u64,
    },
    /// The recovery requested by [`Output::RecoverContainers`] has finished.
    ContainersRecovered {
        /// State of each container that was listed.
        containers: BTreeMap<ContainerId, Found>,
        /// The consumption of the containers, for the tasks that have ended before it could be measured.
        usage: BTreeMap<ContainerId, TaskUsage>,
    },
    /// The GPUs that are out of service have changed.
    GpusChecked {
        /// The description of these GPUs. Absent if all are in service.
        problem: Option<String>,
    },
    /// The host's resources have changed at run time, for example because a GPU became unhealthy or recovered.
    ResourcesChanged {
        /// All resources that the agent offers from now on.
        total: Resources,
        /// The GPUs among them, by model.
        gpus: Vec<protocol::gpus::GpuStock>,
    },
    /// The resource estimator has made an estimate.
    RevocableEstimated {
        /// All revocable resources, including the used ones.
        total: Resources,
    },
    /// The health program has run.
    HealthChecked {
        /// The reason why the host should get no tasks; absent if it is healthy.
        problem: Option<String>,
    },
    /// The containerizer has run its trial container.
    ContainerTried {
        /// The reason why the container has failed; absent if it has succeeded.
        problem: Option<String>,
    },
    /// Steps of the containerizer have exceeded their deadlines, or have ended.
    StepsOverdue {
        /// The description of all overdue steps; absent if there are none.
        reason: Option<String>,
    },
    /// The idleness or the load of a container was measured for its framework.
    Measured { container_id: ContainerId, report: protocol::task::ExecutorReport },
    /// The QoS controller requests the end of a container with revocable resources.
    Preempt { container_id: ContainerId, message: String },
    /// The work requested by [`Output::ChangeVolumes`] has ended.
    VolumesChanged {
        /// The operation of the change, as in [`VolumeChange::operation`].
        operation: Uuid,
        /// The reason if the volumes could not be changed.
        outcome: Result<(), String>,
    },
    /// The operator requests a shutdown: the agent ends all executors, unregisters and terminates.
    Shutdown,
    /// The host is shutting down: the agent kills all tasks with their grace periods, and terminates. It keeps its ID.
    HostShutsDown,
    /// Changes nothing. Ends a turn, so that the edge can take a snapshot of the machine.
    Inspect,
}

/// Actions that the edge executes.
#[derive(Clone, Debug)]
pub enum Output {
    /// Send a call to the master.
    ToMaster { to: Pid, call: AgentCall },
    /// Send an event to an executor.
    ToExecutor { to: Pid, event: ExecutorEvent },
    /// Respond to an [`Input::HttpCall`]: exactly once, before any other output that follows from the call.
    Respond {
        request_id: RequestId,
        /// `Ok`: accepted; if it was a subscription, its stream can begin.
        response: Result<(), (Rejection, String)>,
    },
    /// Report [`Input::Exited`] once when this actor has exited.
    Link { pid: Pid },
    /// Report nothing more about this actor. A [stream](Pid::stream) is closed once all events sent to it are written.
    Unlink { pid: Pid },
    /// Create a sandbox and start an executor in it.
    LaunchContainer(Box<ContainerSpec>),
    /// Kill all processes of a container now; [`Input::ContainerExited`] follows.
    DestroyContainer { container_id: ContainerId },
    /// Send SIGTERM to a built-in executor that has no connection, so that it stops its tasks and exits.
    TerminateExecutor { container_id: ContainerId },
    /// Return the GPUs to service that have reported errors; [`Input::GpusChecked`] follows if that changes anything.
    RestoreGpus,
    /// Protect the sandbox of a run in which a task has failed from being displaced by those of successful tasks.
    RetainFailure { container_id: ContainerId },
    /// Allow the removal of what the sandboxes of an executor have kept for their user. Both IDs are valid names of files.
    ReleaseSandbox { framework_id: FrameworkId, executor_id: ExecutorId, release: SandboxRelease },
    /// Stop serving the sandbox of a completed run, which has been evicted from the history. A sandbox is served from
    /// its [`Output::LaunchContainer`] until then.
    DetachSandbox {
        framework_id: FrameworkId,
        executor_id: ExecutorId,
        container_id: ContainerId,
        /// Path of the sandbox: see [`ContainerSpec::sandbox`].
        sandbox: PathBuf,
        /// Whether no other run of this executor is left, so that the `latest` path is detached too.
        last_run: bool,
    },
    /// Make these changes durable; [`Input::Checkpointed`] follows, in the order of the batch numbers.
    Checkpoint(Batch),
    /// Find the containers that a previous agent process launched, and destroy those that are not listed here;
    /// [`Input::ContainersRecovered`] follows. Sent once, before any other output about containers.
    RecoverContainers {
        /// Containers to recover.
        containers: Vec<ContainerId>,
        /// Whether the host has rebooted since they were launched, so that none of them can be running.
        rebooted: bool,
    },
    /// Apply new resource limits to a container, because its executor's tasks have changed or a volume has grown.
    UpdateContainer {
        container_id: ContainerId,
        /// Sum of the executor's and all its tasks' resources. For a command executor, only its volumes.
        resources: Resources,
    },
    /// Create or erase the directories of persistent volumes; [`Input::VolumesChanged`] follows. May be repeated after a
    /// restart. One request at a time.
    ChangeVolumes(VolumeChange),
    /// Terminate the agent.
    Terminate {
        /// Reason, for the log and for the operator.
        message: String,
        /// Whether the process should exit with a failure status.
        failed: bool,
    },
}

/// Why a request was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The request is malformed or refers to something that does not exist.
    Invalid,
    /// Not allowed for this caller, or not in its current state.
    Forbidden,
    /// The agent cannot handle the request at the moment.
    Unavailable,
}
