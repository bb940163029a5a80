//! The errors of clients and servers.

use std::io;
use std::path::{Path, PathBuf};

use crate::{LayoutError, MissingNodes};

/// The reason why a step or a step server cannot run. Each message contains its cause.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// This variable of a job with steps is missing or invalid.
    #[error(
        "this is not a job with steps ({0} is missing or invalid); start one with 'meseta run --steps' or sbatch"
    )]
    OutsideJob(&'static str),
    /// The step does not fit into its job.
    #[error("cannot create the step: {0}")]
    Layout(LayoutError),
    /// The time to wait for other steps is over.
    #[error(
        "other steps occupy the CPUs, GPUs or memory; wait for them, or share their resources with --overlap"
    )]
    Busy,
    /// The request has no program for this rank.
    #[error("task {0} has no command; name a program for every task")]
    NoCommand(u32),
    /// The request connects a stream to this rank, which the step lacks.
    #[error("the step has no task {0}; choose a lower number for its input or output")]
    NoSuchTask(u32),
    /// The client cannot have a connection to each node of its step.
    #[error(
        "a step on {nodes} nodes needs more than the {limit} open files that this process may have; raise the hard \
         limit with which the agents start"
    )]
    OpenFiles {
        /// The nodes of the step.
        nodes: usize,
        /// The limit of the process.
        limit: u64,
    },
    /// The first node has waited in vain for others.
    #[error("{0}; check that all nodes have started, and that no firewall blocks this port")]
    MissingNodes(Box<MissingNodes>),
    /// A server is unreachable, or has closed its connection.
    #[error("no connection to the step server on {server}: {cause}")]
    Connection {
        /// The host name and the address.
        server: String,
        /// The last error.
        cause: io::Error,
    },
    /// A file or a directory of the step cannot be used.
    #[error("cannot use {}: {cause}", path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// A program cannot be started.
    #[error("cannot start {}: {cause}", program.display())]
    Start {
        /// The first word of the command.
        program: PathBuf,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// A task has called PMIx, and the library cannot be loaded for this reason.
    #[error(
        "the program needs PMIx ({0}); install libpmix on the node or in the image, or start the program with mpirun"
    )]
    NoPmix(String),
    /// A function of the PMIx library has failed.
    #[error("{function} has failed with status {status}; start the program with mpirun instead")]
    Pmix {
        /// The name of the function.
        function: &'static str,
        /// The status that the call has returned.
        status: i32,
    },
    /// Another call to the operating system has failed.
    #[error("cannot {action}: {cause}")]
    System {
        /// The purpose of the call.
        action: &'static str,
        /// The error of the operating system.
        cause: io::Error,
    },
}

impl StepError {
    pub(crate) fn system<E: Into<io::Error>>(action: &'static str) -> impl Fn(E) -> Self {
        move |cause| Self::System { action, cause: cause.into() }
    }

    pub(crate) fn file(path: &Path) -> impl Fn(io::Error) -> Self {
        move |cause| Self::File { path: path.to_owned(), cause }
    }

    /// Returns the status with which a shell would exit.
    pub(crate) fn exit_status(&self) -> u8 {
        match self {
            Self::Start { cause, .. } if cause.kind() == io::ErrorKind::NotFound => 127,
            Self::Start { .. } => 126,
            _ => 1,
        }
    }
}

/// Prints a line on standard error with one write, because many processes share that stream.
pub(crate) fn print_notice(caller: &str, text: impl std::fmt::Display) {
    // There is no other place to report a failure to.
    let _ = io::Write::write_all(&mut io::stderr(), format!("{caller}: {text}\n").as_bytes());
}
