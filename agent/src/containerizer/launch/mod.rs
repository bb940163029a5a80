//! `meseta launch`, the launcher: the process between the agent and the executors.
//!
//! The agent starts one launcher, with a socket as its standard input ([`zygote`] is the agent's side). The
//! launcher is single-threaded and waits for requests: clone flags for the new process, and the descriptors
//! of a socket and of the container's cgroup. For each it forks ([`server`]); the new process is a child of
//! the agent, not of the launcher. The launcher exits when the agent closes the socket.
//!
//! The new process, the main process of its container ([`child`]), talks to the agent through the other
//! socket:
//!
//! | from | message |
//! |---|---|
//! | agent | one byte with the pipes for the container's output ([`output`]), unless it is a session |
//! | agent | length of the [`LaunchSpec`] (four bytes, little endian), then the specification as JSON |
//! | main process | end of file: the executor runs; or [`COMMAND_EXECUTOR_READY`]: it runs and keeps the socket; or an error message and the end of file |
//! | both | after [`COMMAND_EXECUTOR_READY`]: the messages of the command executor and the agent ([`libactor::pipe`]) |
//!
//! Until it has received its specification the process does nothing, so that the agent can record it first.
//! If the agent exits before sending one, the process exits too.
//!
//! The launcher has defined values for everything that processes inherit ([`inherited`]), so that containers do
//! not depend on how the agent was started.
//!
//! It then becomes a session leader, joins the container's cgroups, replaces its output streams by the pipes to its
//! [`logger`], mounts its file systems ([`mounts`]), and takes on the task's user, limits
//! and capabilities ([`credentials`]). Finally it executes the custom executor's command, or continues as the
//! command executor without another `exec`. In some containers the executor is a child of this process, which
//! stays as the init process ([`init`]). Nested containers and those with a terminal have a [`monitor`] above it.
//!
//! In a container with an image, it enters that ([`root`]) before it takes on the user, and ends with a user namespace
//! and a filter of system calls ([`confinement`], [`seccomp`]).
//!
//! The process does not request a signal for the exit of its parent (`PR_SET_PDEATHSIG`). The kernel sends
//! that signal when the *thread* that forked the process exits, and threads of the agent come and go.
//! Executors detect the exit of their agent by their connection to it.

mod baseline;
mod child;
mod confinement;
mod credentials;
mod inherited;
mod init;
pub(super) mod logger;
pub(super) mod monitor;
mod mounts;
pub(super) mod output;
mod root;
pub(super) mod seccomp;
mod secret_file;
mod server;
pub(super) mod switchboard;
pub(super) mod zygote;

use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::process::ExitCode;

use protocol::Command;
use serde::{Deserialize, Serialize};

use super::isolation::LaunchPlan;
use super::syscalls;
use child::NextStep;
use monitor::{FailureFlag, Surroundings};
use output::PipeEnds;
use server::Served;

pub use baseline::baseline;
pub(crate) use server::ProcessKind;
pub use zygote::Zygote;

/// `PATH` of executors, unless the framework sets it.
pub(crate) const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Byte by which the main process reports that it has become the command executor and keeps the socket. An
/// error message never starts with it.
pub(crate) const COMMAND_EXECUTOR_READY: u8 = 0;

/// Launch specification, which the agent sends to the main process of a container.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LaunchSpec {
    /// Absolute path of an existing directory.
    pub(crate) sandbox: PathBuf,
    /// User to run as. Absent if that is the agent's own user.
    pub(crate) user: Option<String>,
    /// Command of a custom executor. Absent for the command executor.
    pub(crate) command: Option<Command>,
    /// Complete environment of the executor.
    pub(crate) environment: Vec<(String, String)>,
    /// Steps that the isolators have added.
    pub(crate) plan: LaunchPlan,
    /// Protocol version of the messages that the agent exchanges with a command executor over the socket.
    /// Absent if the agent does not use the socket for that.
    #[serde(default)]
    pub(crate) pipe: Option<u16>,
    /// Whether the container must adopt and kill its own orphans, because it has no cgroup by which the agent finds them.
    #[serde(default)]
    pub(crate) adopts_orphans: bool,
    /// Set for a session, which runs in the mounts of its parent: its working directory there.
    #[serde(default)]
    pub(crate) session_directory: Option<PathBuf>,
    /// ID on the host of user 0 of an image.
    #[serde(default)]
    pub(crate) first_id: u32,
    /// Set for the default executor: the directory with the agent's socket.
    #[serde(default)]
    pub(crate) agent_directory: Option<PathBuf>,
}

impl LaunchSpec {
    /// Whether the executor is the child of an init process.
    pub(crate) fn has_init(&self) -> bool {
        if self.plan.namespaces.pid { self.command.is_some() } else { self.adopts_orphans }
    }
}

/// Returns the process that runs the command or the executor of a container, given its first process.
pub(crate) fn command_of(first: i32, has_init: bool) -> Option<i32> {
    // The kernel lists adopted children last.
    if has_init { linux::procfs::children(first).first().copied() } else { Some(first) }
}

/// Returns whether an executor with these variables waits for the next agent process when its agent exits.
pub(crate) fn outlives_agent(environment: &[(String, String)]) -> bool {
    environment.iter().rfind(|(name, _)| name == "MESOS_CHECKPOINT").is_none_or(|(_, value)| value != "0")
}

/// Arguments of the command executor that [`launch_main`] runs.
#[derive(Debug)]
pub struct CommandExecutorArgs {
    /// Complete environment of the executor. The environment of the process itself is empty.
    pub environment: Vec<(String, String)>,
    /// Socket to the agent, for messages of [`libactor::pipe::VERSION`]. Absent if the agent does not support
    /// that version.
    pub pipe: Option<UnixStream>,
    /// Socket to which a restarted agent connects, if the executor may be unable to connect to the agent.
    pub listener: Option<UnixListener>,
    /// The directory with the agent's socket. If it is set, the default executor must run instead.
    pub agent_directory: Option<OwnedFd>,
}

/// Reason why an executor does not start.
#[derive(Debug, thiserror::Error)]
enum LaunchError {
    #[error("cannot receive the launch specification: {0}")]
    Input(io::Error),
    #[error("cannot parse the launch specification: {0}")]
    Spec(#[from] serde_json::Error),
    #[error("cannot create a session for the container: {0}")]
    Session(io::Error),
    #[error("cannot enter the parent container: {0}")]
    Parent(io::Error),
    #[error("cannot set up the standard streams of the container: {0}")]
    Streams(io::Error),
    #[error("cannot join the cgroup {path}: {source}")]
    Cgroup { path: PathBuf, source: io::Error },
    #[error("cannot set the OOM score adjustment of the container: {0}")]
    OomScore(io::Error),
    #[error(transparent)]
    Mount(#[from] mounts::MountError),
    #[error("cannot prepare the sandbox {path}: {source}")]
    Sandbox { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Credentials(#[from] credentials::CredentialsError),
    #[error("{0}")]
    Confinement(String),
    #[error("cannot create the socket for a restarted agent: {0}")]
    Listen(io::Error),
    #[error("cannot fork the executor: {0}")]
    Fork(io::Error),
    #[error("cannot execute '{program}': {source}")]
    Exec { program: String, source: io::Error },
}

/// Body of the launcher's `main`. Serves the agent at the other end of the standard input until the agent
/// exits.
///
/// It also returns, or exits, in every process that it forks. In that of a command executor it exits with the
/// status that `command_executor` returns.
pub fn launch_main(command_executor: impl FnOnce(CommandExecutorArgs) -> u8) -> ExitCode {
    let Ok(Served::Forked { stream, null, mounts, kind }) = server::serve() else {
        return ExitCode::SUCCESS;
    };
    let pipes = match kind {
        ProcessKind::Logger => {
            drop((null, mounts));
            logger::main(stream)
        }
        ProcessKind::Session => None,
        ProcessKind::Main | ProcessKind::Monitor => match PipeEnds::receive(&stream) {
            Ok(pipes) => Some(pipes),
            Err(error) => return fail(stream, &FailureFlag::default(), LaunchError::Streams(error)),
        },
    };
    let (mut stream, surroundings, failure) = if kind == ProcessKind::Main {
        (stream, Ok(Surroundings::with_pipes(pipes)), FailureFlag::default())
    } else {
        monitor::fork(stream, pipes)
    };
    let mut container = match child::prepare(&mut stream, null, surroundings) {
        Ok(container) => container,
        Err(error) => return fail(stream, &failure, error),
    };
    if let Some(init) = container.init() {
        match init.fork() {
            Ok(Some(executor)) => {
                drop((stream, container, failure));
                return init.run(executor, &mounts);
            }
            Ok(None) => {}
            Err(error) => return fail(stream, &failure, LaunchError::Fork(error)),
        }
    }
    // The executor must not find the mounts of the agent.
    drop(mounts);
    let agent_directory = container.agent_directory.take();
    let error = match container.finish(&mut stream) {
        Ok(NextStep::CommandExecutor { environment, pipe, listener }) => {
            drop(failure);
            let pipe = pipe.then_some(stream);
            let status =
                command_executor(CommandExecutorArgs { environment, pipe, listener, agent_directory });
            // Skips destructors, none of which is needed: a thousand of these processes may exit at once.
            syscalls::exit(status);
        }
        // The socket closes on `exec`, which tells the agent that the executor runs.
        Ok(NextStep::Execute { command, environment }) => child::execute(command, environment),
        Err(error) => error,
    };
    fail(stream, &failure, error)
}

/// Reports to the agent why the executor does not start.
fn fail(mut stream: UnixStream, failure: &FailureFlag, error: LaunchError) -> ExitCode {
    failure.set();
    // Fails only if the agent has exited.
    let _ = write!(stream, "{error}");
    ExitCode::FAILURE
}
