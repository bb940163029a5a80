//! A task that has no host yet.

use bytes::Bytes;
use protocol::{AgentId, CommandInfo, ExecutorInfo, Resources, TaskId, TaskInfo};

/// A task for [`SchedulerDriver::fit`](crate::SchedulerDriver::fit), which chooses its host and its exact resources.
///
/// Resources such as `cpus:2;mem:512;gpus:1` match reserved ones first, and then unreserved ones. Each `TaskInfo` converts
/// into a request, for its further fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskRequest {
    pub(super) task: TaskInfo,
    pub(super) ports: usize,
    pub(super) volume: Option<VolumeRequest>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct VolumeRequest {
    pub(super) id: String,
    /// Absent if the task waits for a volume that exists.
    pub(super) creation: Option<VolumeCreation>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct VolumeCreation {
    pub(super) path: String,
    pub(super) size_mb: u64,
}

impl From<TaskInfo> for TaskRequest {
    /// Ignores the `agent_id` of the task.
    fn from(task: TaskInfo) -> Self {
        Self { task, ports: 0, volume: None }
    }
}

impl TaskRequest {
    /// Describes a task that runs a command.
    pub fn command(id: impl Into<TaskId>, resources: Resources, command: CommandInfo) -> Self {
        TaskInfo::command(id, AgentId::from(""), resources, command).into()
    }

    /// Describes a task of a custom executor. The tasks on a host share that executor, whose resources are needed once.
    pub fn with_executor(id: impl Into<TaskId>, resources: Resources, executor: ExecutorInfo) -> Self {
        TaskInfo::with_executor(id, AgentId::from(""), resources, executor).into()
    }

    /// Returns the ID of the task.
    pub fn id(&self) -> &TaskId {
        &self.task.task_id
    }

    /// Sets the bytes that the executor finds in `TaskInfo::data`.
    #[must_use]
    pub fn data(mut self, data: impl Into<Bytes>) -> Self {
        self.task.data = data.into();
        self
    }

    /// Requests this many ports, whichever are free. A command finds them in `PORT0`, `PORT1` and so on, and an executor in
    /// `task.resources.ranges("ports")`.
    #[must_use]
    pub fn ports(self, count: usize) -> Self {
        Self { ports: count, ..self }
    }

    /// Requests a persistent volume at a path in the sandbox. Unless an offer has a volume with this ID, the plan reserves disk
    /// space and creates one. Once the task has run, use [`existing_volume`](Self::existing_volume) to return to its data.
    ///
    /// Volumes are mounted when an executor starts. So the task does not share its custom executor, which should stop with it.
    #[must_use]
    pub fn new_volume(self, id: impl Into<String>, path: impl Into<String>, size_mb: u64) -> Self {
        let creation = Some(VolumeCreation { path: path.into(), size_mb });
        Self { volume: Some(VolumeRequest { id: id.into(), creation }), ..self }
    }

    /// Requests a volume that exists, at the path with which it was created. The task fits only into an offer with that volume.
    #[must_use]
    pub fn existing_volume(self, id: impl Into<String>) -> Self {
        Self { volume: Some(VolumeRequest { id: id.into(), creation: None }), ..self }
    }
}
