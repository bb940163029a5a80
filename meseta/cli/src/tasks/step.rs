//! `meseta job step`: starts tasks on the nodes of the job in which the command runs.

use std::ffi::OsString;
use std::process::ExitCode;

use api::host_list::HostList;
use api::job_file::{FilePattern, Written};
use clap::Args;
use protocol::notation::{ByteSize, Span};
use steps::{Distribution, StepGpus, StepMemory, StepRequest, StepShape, StreamRoute};

/// The arguments of `meseta job step`.
#[derive(Debug, Args)]
pub struct StepArgs {
    /// Program to run, and its arguments
    #[arg(value_name = "PROGRAM", trailing_var_arg = true, required = true)]
    program: Vec<String>,
    /// Number of tasks on all nodes together (default: that of the job)
    #[arg(short = 'n', long, value_name = "N")]
    tasks: Option<u32>,
    /// Number of nodes (default: all nodes of the job)
    #[arg(short = 'N', long, value_name = "N")]
    nodes: Option<u32>,
    /// Number of tasks on each node
    #[arg(long, value_name = "N")]
    tasks_per_node: Option<u32>,
    /// CPUs that each task occupies
    #[arg(long, value_name = "N")]
    cpus_per_task: Option<u32>,
    /// GPUs that each task has for itself
    #[arg(long, value_name = "N")]
    gpus_per_task: Option<u32>,
    /// Memory that the step occupies on each node, and at which it is killed (default: share that of the job)
    #[arg(long, value_name = "SIZE")]
    mem: Option<Written<ByteSize>>,
    /// Use only these nodes of the job
    #[arg(long, value_name = "HOST,...")]
    hosts: Option<HostList>,
    /// Assign ranks to the nodes in turn, instead of giving each node consecutive ranks
    #[arg(long)]
    cyclic: bool,
    /// Share CPUs, GPUs and memory with other steps, instead of waiting for them
    #[arg(long)]
    overlap: bool,
    /// Start each line of output with the rank of its task
    #[arg(short, long)]
    label: bool,
    /// Write the output to this file; %t is the rank, and %s the number of the step
    #[arg(long, value_name = "FILE")]
    stdout: Option<Written<FilePattern>>,
    /// Write the standard error to this file (default: the file of --stdout)
    #[arg(long, value_name = "FILE")]
    stderr: Option<Written<FilePattern>>,
    /// Give the first task a terminal
    #[arg(short, long)]
    tty: bool,
    /// Let the other tasks continue when one fails
    #[arg(long)]
    keep_going: bool,
    /// Terminate the tasks when they have run for this long
    #[arg(long, value_name = "DURATION")]
    time_limit: Option<Written<Span>>,
}

impl StepArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let file = |pattern: Written<FilePattern>| StreamRoute::File(FilePattern::clone(&pattern));
        let megabytes = self.mem.map(|size| size.bytes().div_ceil(1 << 20));
        let request = StepRequest {
            caller: "meseta job step",
            command: self.program.into_iter().map(OsString::from).collect(),
            shape: StepShape {
                tasks: self.tasks,
                nodes: self.nodes,
                tasks_per_node: self.tasks_per_node,
                cpus_per_task: self.cpus_per_task,
                gpus: self.gpus_per_task.map(StepGpus::PerTask),
                memory: megabytes.filter(|amount| *amount > 0).map(StepMemory::PerNode),
                hosts: self.hosts.unwrap_or_default().0,
                distribution: if self.cyclic { Distribution::Cyclic } else { Distribution::Block },
                overlap: self.overlap,
                ..StepShape::default()
            },
            output: self.stdout.map(file).unwrap_or_default(),
            error: self.stderr.map(file),
            label: self.label,
            pty: self.tty,
            kill_on_bad_exit: !self.keep_going,
            time_limit: self.time_limit.map(|limit| limit.0),
            sets_torch_variables: true,
            ..StepRequest::default()
        };
        Ok(ExitCode::from(steps::run(&request)?))
    }
}
