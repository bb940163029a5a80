//! The protocol of steps. A connection starts with one [`NodeRequest`].

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use api::allocation::AllocatedNode;
use bytes::Bytes;
use protocol::step_history::{StepResult, StepUsage};
use serde::{Deserialize, Serialize};

use crate::core::layout::{Layout, LayoutError};
use crate::core::ranks::RankMap;
use crate::{CpuBinding, MpiInterface, StepGpus, StepShape, VariableMap};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum NodeRequest {
    /// Reports to the first node that the server at this position in the job listens. [`Joined`] follows.
    Join { position: usize, node: AllocatedNode },
    /// Asks the first node for resources, which the step holds until the connection ends. [`ReservationReply`] follows.
    /// Finally, the client sends a [`StepEnd`], and waits for the end of the connection.
    Reserve(Reservation),
    /// Starts the tasks of one node, which are killed when the connection ends. The client continues with a [`Launch`].
    /// Then [`Order`] and [`Event`] follow.
    Launch(NodeShare),
}

/// Confirms that the first node has recorded another node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Joined;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) shape: StepShape,
    /// The name for the step's record.
    pub(crate) name: String,
    /// The step in which the client itself runs.
    pub(crate) parent: Option<u32>,
    /// The process of the client, if it runs on the first node.
    pub(crate) pid: Option<i32>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReservationReply {
    Waiting,
    Granted(Grant),
    Refused(LayoutError),
}

/// The resources of a step, and the facts about its job that only the first node has.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) layout: Layout,
    /// The node of each part of the layout.
    pub(crate) nodes: Vec<AllocatedNode>,
    /// The variables that depend on all nodes of the job.
    pub(crate) variables: VariableMap,
    /// Whether several nodes of the job run on one machine.
    pub(crate) has_shared_host: bool,
}

/// The tasks of a step on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeShare {
    /// The position of the receiver in the step.
    pub(crate) part: usize,
    /// The GPUs that the step occupies, as positions among those of the container.
    pub(crate) gpus: Vec<u32>,
    /// The CPUs that the step occupies, as positions among those of the container.
    pub(crate) cpus: protocol::Ranges,
    /// The memory that the tasks may use together, in megabytes.
    pub(crate) mem_limit_mb: Option<u64>,
    pub(crate) binding: CpuBinding,
    pub(crate) tasks: Vec<TaskLaunch>,
}

/// The description of a step that is the same for all its nodes. Its copies grow with the square of their number, so
/// it has only a name and a count for each node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Launch {
    /// The number of the step, from 0.
    pub(crate) step: u32,
    /// The host of each node of the step.
    pub(crate) hosts: Vec<String>,
    pub(crate) ranks: RankMap,
    /// Absent if neither the step nor the job has named a number.
    pub(crate) cpus_per_task: Option<u32>,
    pub(crate) gpus: Option<StepGpus>,
    /// The first node of the step.
    pub(crate) first: AllocatedNode,
    /// The node of the client.
    pub(crate) origin: AllocatedNode,
    /// Whether several nodes of the job run on one machine.
    pub(crate) has_shared_host: bool,
    /// The sandbox of the client. Paths below it mean the same place in the receiver's sandbox.
    pub(crate) sandbox: Option<PathBuf>,
    pub(crate) directory: PathBuf,
    pub(crate) environment: VariableMap,
    pub(crate) umask: u32,
    pub(crate) limits: crate::process_limits::SoftLimits,
    pub(crate) buffers_lines: bool,
    pub(crate) mpi: MpiInterface,
    /// A random name that only the tasks of this step know. PMIx has no other protection against local users.
    pub(crate) namespace: String,
    pub(crate) sets_torch_variables: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TaskLaunch {
    pub(crate) rank: u32,
    pub(crate) program: OsString,
    pub(crate) arguments: Vec<OsString>,
    pub(crate) input: TaskInput,
    /// Whether output and errors have one destination. They then share a pipe, which preserves their order.
    pub(crate) merges_streams: bool,
    pub(crate) own_files: Vec<OwnOutputFile>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TaskInput {
    #[default]
    Empty,
    /// The data of [`Order::Input`].
    Forwarded,
    /// The same through a terminal, which also takes the output.
    Terminal(WindowSize),
    /// A file on the task's node.
    File(PathBuf),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WindowSize {
    pub(crate) rows: u16,
    pub(crate) columns: u16,
}

/// An output file of a single task, which the client has created. If its node has that file too, the task writes it directly.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct OwnOutputFile {
    pub(crate) stream: Stream,
    pub(crate) path: PathBuf,
    /// Distinguishes the file from another one at the same path on a local disk.
    pub(crate) inode: u64,
}

/// The last message of a client to the first node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepEnd {
    pub(crate) result: StepResult,
    /// Whether all tasks have exited by themselves.
    pub(crate) is_undisturbed: bool,
}

impl StepEnd {
    /// Describes a step that was cut short with this status.
    pub(crate) fn cut_short(status: u8) -> Self {
        Self { result: StepResult { status, ..StepResult::default() }, is_undisturbed: false }
    }
}

/// A message to the supervisor of a step on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Sends a signal such as `SIGUSR1` to the first process of each task.
    Signal(String),
    /// Sends SIGINT to the process group of each task, as a terminal does.
    Interrupt,
    /// Sends SIGTERM to all processes, and waits for all of them. Repetitions have no effect.
    Terminate,
    Kill,
    /// A piece of input; empty at its end. The next one follows after [`Event::InputTaken`].
    Input(Bytes),
    Resize(WindowSize),
    /// Completes a fence with the data of all its nodes.
    Fence(Fence),
}

/// A message from the supervisor of a step on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Event {
    Output(Output),
    InputTaken,
    Progress(StepProgress),
    /// All processes have ended, and all their output was sent.
    Done,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Output {
    pub(crate) rank: u32,
    pub(crate) stream: Stream,
    pub(crate) data: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stream {
    Stdout,
    Stderr,
}

/// An event that affects the course of the whole step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StepProgress {
    Exited {
        rank: u32,
        exit: Exit,
    },
    /// This rank has called `MPI_Init`.
    Joined(u32),
    /// This rank has called `MPI_Finalize`.
    Left(u32),
    Aborted {
        rank: u32,
        status: i32,
    },
    /// All local participants have reached a fence.
    Fence(Fence),
    /// The tasks of the node have got SIGTERM, and may be saving their work.
    Terminating,
    /// The tasks of the node are being killed at their memory limit. `rank` is the largest one.
    OutOfMemory {
        rank: u32,
        limit_mb: u64,
    },
    /// All processes of the node have ended, with this consumption.
    Measured(StepUsage),
    /// The tasks of the node run, but not quite as requested.
    Warning(String),
    Failed {
        message: String,
        status: u8,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Exit {
    Code(u8),
    Signal(u8),
}

impl Exit {
    /// Returns the status that a shell reports.
    pub(crate) fn status(self) -> u8 {
        match self {
            Self::Code(code) => code,
            Self::Signal(number) => number.saturating_add(128),
        }
    }
}

/// A barrier at which the ranks of an MPI program exchange their addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fence {
    pub(crate) kind: FenceKind,
    /// The new entries of PMI.
    pub(crate) entries: BTreeMap<String, String>,
    /// The opaque data of PMIx, one piece for each node.
    pub(crate) data: Vec<Bytes>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum FenceKind {
    #[default]
    Pmi,
    /// A fence among these ranks in ascending order, or else among all.
    Pmix(Option<Vec<u32>>),
}
