//! The description of a step.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::job_file::FilePattern;
use serde::{Deserialize, Serialize};

/// Environment variables by name.
pub type VariableMap = BTreeMap<OsString, OsString>;

/// A step that a process inside a job wants to run.
#[derive(Clone, Debug, Default)]
pub struct StepRequest {
    /// The name of the calling command, such as `srun`, which starts each of its messages.
    pub caller: &'static str,
    /// The program and its arguments.
    pub command: Vec<OsString>,
    /// Commands that replace `command` for some ranks.
    pub task_commands: BTreeMap<u32, Vec<OsString>>,
    /// The number and the places of the tasks.
    pub shape: StepShape,
    /// Whether each task runs only on its own CPUs.
    pub binding: CpuBinding,
    /// The name for `%x` in the names of files, and for the step's record. Default: the job's title and the program.
    pub name: Option<String>,
    /// The working directory. Default: that of this process.
    pub directory: Option<PathBuf>,
    /// The variables of the tasks, apart from those of the job and the step. Default: those of this process.
    pub environment: Option<VariableMap>,
    /// The limits of this process that the tasks inherit.
    pub limits: crate::LimitSelection,
    /// The source of the tasks' input.
    pub input: StreamRoute,
    /// The destination of the tasks' output.
    pub output: StreamRoute,
    /// The destination of the tasks' errors. Default: the same kind of destination as `output`.
    pub error: Option<StreamRoute>,
    /// Whether output is appended to existing files. Default: as for the job's own output.
    pub append: Option<bool>,
    /// Starts each line of output with the rank of its task.
    pub label: bool,
    /// Passes on incomplete lines at once, even if they mix with those of other tasks.
    pub unbuffered: bool,
    /// Gives task 0 a terminal, and the other tasks no input.
    pub pty: bool,
    /// Terminates all tasks as soon as one fails.
    pub kill_on_bad_exit: bool,
    /// Terminates the tasks this long after their start.
    pub time_limit: Option<Duration>,
    /// Terminates the remaining tasks this long after the first one has exited.
    pub wait_after_first_exit: Option<Duration>,
    /// Fails if other steps occupy the resources for this long. Default: no limit.
    pub start_timeout: Option<Duration>,
    /// Omits messages that report no error.
    pub quiet: bool,
    /// The interfaces through which the ranks of an MPI program find each other.
    pub mpi: MpiInterface,
    /// Sets `RANK`, `MASTER_ADDR` and the other variables of PyTorch. Tools for Slurm expect them to be absent.
    pub sets_torch_variables: bool,
}

impl StepRequest {
    /// Returns the name for the step's record.
    pub(crate) fn recorded_name(&self) -> String {
        let program = self.command.first().and_then(|word| Path::new(word).file_name());
        self.name.clone().unwrap_or_else(|| program.unwrap_or_default().to_string_lossy().into_owned())
    }
}

/// The number and the places of a step's tasks. Absent values follow from the others, or from the job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StepShape {
    /// The number of tasks on all nodes together.
    pub tasks: Option<u32>,
    /// The number of nodes. A step never uses more nodes than it has tasks.
    pub nodes: Option<u32>,
    /// The number of tasks on each node; with `tasks`, a maximum.
    pub tasks_per_node: Option<u32>,
    /// The number of CPUs that each task occupies.
    pub cpus_per_task: Option<u32>,
    /// The GPUs that the step occupies. Without any request, the tasks see all GPUs and occupy none.
    pub gpus: Option<StepGpus>,
    /// Lets the tasks of a node see each other's GPUs, even if these are requested for each task.
    pub pools_gpus: bool,
    /// The memory that the step occupies, and at which it is killed. Without it, the step shares that of the job.
    pub memory: Option<StepMemory>,
    /// The hosts to use.
    pub hosts: Vec<String>,
    /// The hosts to avoid.
    pub excluded_hosts: Vec<String>,
    /// The position in the job of the first node to use.
    pub relative: Option<u32>,
    /// The order in which ranks are assigned to nodes.
    pub distribution: Distribution,
    /// Shares CPUs, GPUs and memory with other steps, instead of waiting for them.
    pub overlap: bool,
    /// Allows more tasks than CPUs.
    pub overcommit: bool,
}

/// The choice whether each task of a step runs only on the CPUs that it occupies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CpuBinding {
    /// Binds the tasks if they occupy all CPUs that the job has on their node.
    #[default]
    Automatic,
    /// Binds the tasks, or warns if that is impossible.
    Always,
    /// Lets each task use all CPUs of the job.
    Never,
}

/// An amount of memory for a step, in megabytes. The tasks of one node share their amounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepMemory {
    /// The amount on each node.
    PerNode(u64),
    /// The amount for each CPU that the step occupies.
    PerCpu(u64),
}

/// A number of GPUs for a step. Zero hides all GPUs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepGpus {
    /// Each task sees only its own GPUs.
    PerTask(u32),
    /// The tasks of each node share this many GPUs.
    PerNode(u32),
    /// The nodes get equal parts of this number, rounded up.
    Total(u32),
}

/// The order in which ranks are assigned to nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Distribution {
    /// Each node gets consecutive ranks.
    #[default]
    Block,
    /// The nodes take turns.
    Cyclic,
}

/// The other end of one of the tasks' standard streams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum StreamRoute {
    /// All tasks are connected to the stream of this process.
    #[default]
    All,
    /// No task is connected.
    None,
    /// Only the task with this rank is connected to the stream of this process.
    Task(u32),
    /// A file, relative to the step's directory.
    File(FilePattern),
}

/// The interfaces that a step offers to MPI libraries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MpiInterface {
    /// All interfaces, so that each library finds its own.
    #[default]
    All,
    /// The tasks get no interface for MPI.
    None,
    /// PMI-1 and PMI-2, for MPICH and its descendants.
    Pmi,
    /// PMIx, for Open MPI.
    Pmix,
}
