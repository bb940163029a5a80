//! `meseta launch`, the launcher: the process between the agent and the executors.
//!
//! The agent starts one launcher, with a socket as its standard input ([`zygote`] is the agent's side). The
//! launcher is single-threaded and waits for requests: clone flags for the new process, its [`relations`], and the descriptors
//! of a socket and of the container's cgroup. For each it forks ([`server`]); the new process is a child of
//! the agent, not of the launcher. The launcher exits when the agent closes the socket.
//!
//! The new process, the main process of its container ([`child`]), talks to the agent through the other
//! socket:
//!
//! | from | message |
//! |---|---|
//! | agent | length of the [`LaunchSpec`] (four bytes, little endian), then the specification as JSON |
//! | agent | the account of the container's user in the same form, or `null` for the agent's own |
//! | main process | end of file: the executor runs; or [`COMMAND_EXECUTOR_READY`]: it runs and keeps the socket; or an error message and the end of file |
//! | both | after [`COMMAND_EXECUTOR_READY`]: the messages of the command executor and the agent ([`libactor::pipe`]) |
//!
//! Until it has received its specification the process starts no command, so that the agent can record it first.
//! If the agent exits before sending one, the process exits too.
//!
//! The launcher has defined values for everything that processes inherit ([`inherited`]), so that containers do
//! not depend on how the agent was started.
//!
//! It then becomes a session leader, joins the container's cgroups, replaces its output streams by the pipes to its
//! [`logger`], mounts its file systems ([`mounts`]), and takes on the task's user, limits
//! and capabilities ([`credentials`]). It stays as the container's *supervisor*, with a thread for the logger. It runs the
//! command executor without another `exec`, and may then run that of a further task ([`reuse`]). A custom executor is
//! its child ([`init`]). The supervisor of a nested container ends with its [`lifelines`], and leaves its [`outcome`] in a file.
//!
//! In a container with an image, it enters that ([`root`]) before it takes on the user, and ends with a user namespace
//! and a filter of system calls ([`confinement`], [`seccomp`]). A command that must be process 1 needs a [`spawner`].
//!
//! The process does not request a signal for the exit of the agent (`PR_SET_PDEATHSIG`). The kernel sends
//! that signal when the *thread* that forked the process exits, and threads of the agent come and go.
//! Executors detect the exit of their agent by their connection to it.

pub(crate) mod child;
mod cleanliness;
mod confinement;
mod credentials;
pub(crate) mod end_signal;
mod error;
mod image_edits;
mod inherited;
pub(crate) mod init;
pub(crate) mod lifelines;
pub mod logger;
mod mounts;
pub mod oci;
pub(crate) mod outcome;
mod output;
pub(crate) mod proxies;
pub(crate) mod relations;
pub(crate) mod reuse;
mod root;
pub(crate) mod seccomp;
mod secret_file;
pub(crate) mod server;
mod session;
pub(crate) mod spawner;
pub(crate) mod switchboard;
pub(crate) mod zygote;

use std::fs::File;
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};

use crate::host::process_tree::identity;
use crate::host::{os, syscalls};
use child::{NextStep, PreparedContainer};
use error::LaunchError;
use lifelines::Lifelines;
use linux::oom_score;
use logger::start::{PendingLogger, RunningLogger};
use outcome::ContainerOutcome;
use protocol::container::{ProcessLimit, TaskRuntime};
use relations::{Entered, Relations, Surroundings};
use reuse::ReusableContainer;
use server::NewSupervisor;

pub use zygote::Zygote;

/// Arguments of the command executor that [`launch_main`] runs.
#[derive(Debug, Default)]
pub struct CommandExecutorArgs {
    /// The way in which the command runs.
    pub runtime: TaskRuntime,
    /// The name of the host's user as whom the process runs, if the container has named one.
    pub user: Option<String>,
    /// The home directory of that user, unless it is the agent's own.
    pub home: Option<String>,
    /// Complete environment of the executor. The environment of the process itself is empty.
    pub environment: Vec<(String, String)>,
    /// Socket to the agent, for messages of [`libactor::pipe::VERSION`]. Absent if the agent does not support
    /// that version.
    pub pipe: Option<UnixStream>,
    /// Socket to which a restarted agent connects, if the executor may be unable to connect to the agent.
    pub listener: Option<UnixListener>,
    /// The directory with the agent's socket. If it is set, the default executor must run instead.
    pub agent_directory: Option<OwnedFd>,
    /// Socket to the process that starts the command as process 1, if the task asks for that.
    pub spawner: Option<UnixStream>,
    /// Socket to the logger, which accepts the file with the command's standard error, and confirms the stored output.
    pub logger: Option<UnixStream>,
    /// The open `oom_score_adj` of the process, if the command should get a higher score.
    pub oom_score: Option<File>,
    /// The limit for the size of the command's files.
    pub file_limit: Option<ProcessLimit>,
    /// Socket to the executor of a pod. If it is set, only the supervisor of the container must run.
    pub pod_link: Option<UnixStream>,
}

/// Body of the launcher's `main`. Serves the agent at the other end of the standard input until the agent
/// exits.
///
/// It also returns, or exits, in every process that it forks. In that of a command executor it exits with the
/// status that `command_executor` returns.
pub fn launch_main(command_executor: impl Fn(CommandExecutorArgs) -> ExitStatus) -> ExitCode {
    let Ok(Some(NewSupervisor { mut stream, null, mounts, is_reusable, relations })) = server::serve() else {
        return ExitCode::SUCCESS;
    };
    let mut orders = None;
    if is_reusable {
        // The agent has exited if this fails.
        let Ok(first) = reuse::TaskSockets::receive(&stream) else { return ExitCode::FAILURE };
        orders = Some(std::mem::replace(&mut stream, first.stream));
    }
    let (surroundings, lifelines) = match relations.map(Relations::enter).transpose() {
        Ok(None) => (Ok(Surroundings::default()), Lifelines::default()),
        Ok(Some(Entered::Container(surroundings, lifelines))) => (Ok(*surroundings), lifelines),
        Ok(Some(Entered::AboveSession(supervisor, lifelines))) => {
            drop(stream);
            supervisor.run(lifelines)
        }
        Err(error) => (Err(error), Lifelines::default()),
    };
    let (mut container, mut logger) = match child::prepare(&mut stream, &null, surroundings) {
        Ok(prepared) => prepared,
        Err(error) => return fail(stream, error),
    };
    if let Some(init) = container.init() {
        // In the child, the file is that of the parent.
        let score = container.oom_score.take();
        match oom_score::raised(score.as_ref(), || init.fork()) {
            Ok(Some(executor)) => return run_init(container, logger, executor, stream, mounts, lifelines),
            Ok(None) => drop(logger.take().map(PendingLogger::leave_to_parent)),
            Err(error) => return fail(stream, LaunchError::Fork(error)),
        }
    }
    // The executor must not find the mounts of the agent.
    drop(mounts);
    // An init process watches them.
    let lifelines = container.init().is_none().then_some(lifelines);
    // A container whose state cannot be read ends after its first task.
    let reusable =
        orders.and_then(|orders| ReusableContainer::new(orders, null, &container, logger.as_ref()).ok());
    let error = match confine(container, logger, &mut stream) {
        Ok((NextStep::CommandExecutor(arguments), logger)) => {
            if let Err(error) = lifelines.map_or(Ok(()), Lifelines::watch_on_thread) {
                return fail(stream, LaunchError::Parent(error));
            }
            drop(stream);
            let status = match (reusable, logger) {
                (Some(reusable), Some(logger)) => reusable.run(arguments, logger, command_executor),
                (_, logger) => {
                    let status = command_executor(arguments);
                    logger.map(RunningLogger::finish);
                    status
                }
            };
            exit_with(status.into_raw())
        }
        // The socket closes on `exec`, which tells the agent that the executor runs.
        Ok((NextStep::Execute { command, environment }, _)) => child::execute(command, environment),
        Ok((NextStep::Session { command, start, environment }, _)) => {
            session::run(command, start, environment)
        }
        Err(error) => error,
    };
    fail(stream, error)
}

/// Ends a supervisor whose command has this wait status.
fn exit_with(status: i32) -> ! {
    outcome::store(ContainerOutcome::Exited(status));
    // Skips destructors, none of which is needed: a thousand of these processes may exit at once.
    syscalls::exit(identity::exit_status(status) as u8)
}

/// Starts the remaining helpers of a container, and gives up the agent's privileges.
fn confine(
    container: PreparedContainer,
    logger: Option<PendingLogger>,
    stream: &mut UnixStream,
) -> Result<(NextStep, Option<RunningLogger>), LaunchError> {
    let mut container = spawner::start(container)?;
    let spawner = container.spawner.take();
    let agent_directory = container.agent_directory.take();
    let logger_link = container.logger_link.take();
    let oom_score = container.oom_score.take();
    let pod_link = container.pod_link.take();
    let (mut step, logger) = container.finish(stream, logger)?;
    if let NextStep::CommandExecutor(arguments) = &mut step {
        let given = std::mem::take(arguments);
        *arguments = CommandExecutorArgs {
            agent_directory,
            spawner,
            logger: logger_link,
            oom_score,
            pod_link,
            ..given
        };
    }
    Ok((step, logger))
}

/// Stores the output of a container until its executor, a child of this process, has exited.
fn run_init(
    container: PreparedContainer,
    logger: Option<PendingLogger>,
    executor: i32,
    stream: UnixStream,
    mounts: File,
    lifelines: Lifelines,
) -> ExitCode {
    let init = container.init().expect("the container must have an init process");
    let logger = match logger.map(|logger| container.start_logger(logger, executor)).transpose() {
        Ok(logger) => logger,
        Err(error) => {
            os::kill(executor);
            return fail(stream, error);
        }
    };
    drop(stream);
    let status = init.run(executor, mounts, lifelines);
    logger.map(RunningLogger::finish);
    exit_with(status)
}

/// Reports to the agent why the executor does not start.
fn fail(mut stream: UnixStream, error: LaunchError) -> ExitCode {
    // The agent may exit before it reads the reason.
    outcome::store(ContainerOutcome::NeverStarted);
    // Fails only if the agent has exited.
    let _ = write!(stream, "{error}");
    ExitCode::FAILURE
}
