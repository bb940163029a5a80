//! Sets up the main process of a container until it becomes the executor.
#![expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command as Process;
use std::sync::Arc;

use libactor::pipe;
use linux::task_dir::{Mounts, TaskDir, TaskFile};
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use nix::unistd::fchdir;
use protocol::Command;
use protocol::interactive::SessionStart;
use protocol::wire::v1::r_limit_info::r_limit;
use serde::de::DeserializeOwned;

use super::confinement::{OpenConfinement, enter_network};
use super::error::LaunchError;
use super::init::Init;
use super::logger::memory_kills::MemoryKills;
use super::logger::start::{PendingLogger, RunningLogger, ThreadRights};
use super::oci::bundle::{self, OuterMounts};
use super::output::{OutputPipes, PipeEnds};
use super::relations::Surroundings;
use super::{CommandExecutorArgs, credentials, mounts, root};
use crate::host::account::{Account, AccountEntry};
use crate::host::context::During;
use crate::host::files::{self, with_executor_socket};
use crate::host::{os, syscalls};
use crate::plan::{LaunchPlan, LaunchSpec};

/// Maximum size of a launch specification, in bytes. Larger than the arguments and environment that the
/// kernel accepts. Not in Mesos.
const MAX_SPEC_BYTES: u32 = 16 << 20;

const OOM_SCORE: &str = "/proc/self/oom_score_adj";

/// The last step of the launch.
pub(super) enum NextStep {
    /// Continue as the command executor.
    CommandExecutor(CommandExecutorArgs),
    /// Run the command of a session.
    Session { command: Command, start: SessionStart, environment: Vec<(String, String)> },
    /// Execute the command of a custom executor.
    Execute { command: Command, environment: Vec<(String, String)> },
}

/// A container with its mounts and output streams, in a process that still has the agent's privileges.
pub(super) struct PreparedContainer {
    pub(super) spec: LaunchSpec,
    /// The user of the executor, if that is not the agent's own.
    pub(super) user: Option<Account>,
    confinement: OpenConfinement,
    listener: Option<UnixListener>,
    /// Whether the command is the proxy for an OCI runtime.
    has_runtime: bool,
    /// Opened before a mount could hide it.
    pub(super) agent_directory: Option<OwnedFd>,
    /// The socket to the executor, if the container runs a task of a pod.
    pub(super) pod_link: Option<UnixStream>,
    /// The socket to the logger, unless the container is a session.
    pub(super) logger_link: Option<UnixStream>,
    /// The rights of a logger in a process that has the agent's privileges.
    rights_outside: ThreadRights,
    /// The rights of a logger in a process that is confined, but still has more than the task.
    rights_inside: Option<ThreadRights>,
    /// This process's `oom_score_adj`, if the command is to get a higher one.
    pub(super) oom_score: Option<File>,
    /// The socket to the spawner, once that runs.
    pub(super) spawner: Option<UnixStream>,
}

/// Performs all steps of the launch that need the agent's privileges. A session has no logger.
pub(super) fn prepare(
    stream: &mut UnixStream,
    null: &File,
    surroundings: io::Result<Surroundings>,
) -> Result<(PreparedContainer, Option<PendingLogger>), LaunchError> {
    let mut spec: LaunchSpec = read_spec(stream)?;
    let user = read_user(stream)?;
    let mut surroundings = surroundings.map_err(LaunchError::Parent)?;
    let agent_directory = spec
        .agent_directory
        .as_deref()
        .map(|path| files::locate(path).map(OwnedFd::from))
        .transpose()
        .map_err(LaunchError::Input)?;
    os::new_session().map_err(LaunchError::Session)?;
    // Fails if the kernel has no keyrings, or the user too many. Then there is nothing to protect, or no more room.
    let _ = syscalls::new_session_keyring();
    join_cgroups(&spec.plan.cgroups)?;
    let oom_score = set_oom_score(&spec.plan).map_err(LaunchError::OomScore)?;
    let mut confinement = OpenConfinement::open(&spec.plan)?;
    let listen = |directory| with_executor_socket(directory, UnixListener::bind);
    let listener = spec.plan.listener.as_deref().map(listen).transpose().map_err(LaunchError::Listen)?;
    enter_network(&spec.plan)?;
    let image_user =
        spec.plan.confinement.user.as_ref().map(|user| Account::from_numbers(user, spec.first_id));
    let owner = image_user.as_ref().or(user.as_ref());
    if surroundings.has_streams {
        own_streams(owner.map(|user| user.ids().0.as_raw())).map_err(LaunchError::Streams)?;
    }
    let (logger, pipes) =
        connect_output(&spec, &mut surroundings, null, user.as_ref(), image_user.as_ref())?.unzip();
    let rights_outside = ThreadRights::new(&spec, owner.cloned());
    // The task chooses its mounts, so root uses the path of the sandbox only before them.
    let at_sandbox = |source| LaunchError::Sandbox { path: spec.sandbox.clone(), source };
    let sandbox = TaskDir::open(&spec.sandbox).map_err(at_sandbox)?;
    if let Some(directory) = &spec.session_directory {
        let directory = if spec.plan.runtime.is_some() { Path::new("/") } else { directory };
        enter_parent(&surroundings, directory, &sandbox, image_user.as_ref()).map_err(LaunchError::Parent)?;
    } else {
        let shared = mounts::SharedSources::open(&spec.plan, user.as_ref())?;
        mounts::mount_all(&spec.plan, &spec.sandbox, user.as_ref(), &surroundings, &shared)?;
        enter_sandbox(&spec.sandbox, &sandbox).map_err(at_sandbox)?;
        let outer = spec.plan.runtime.is_some().then(OuterMounts::leave).transpose();
        let outer = outer.during("cannot create a mount namespace")?;
        root::enter(&spec.plan, &spec.sandbox, user.as_ref(), &confinement, &surroundings, &shared)?;
        if let Some(outer) = outer {
            outer.return_with_bundle(&spec).during("cannot create the bundle for the OCI runtime")?;
        }
    }
    let has_runtime = spec.plan.runtime.is_some();
    let mut rights_inside = None;
    if let Some(runtime) = spec.plan.runtime.clone() {
        let owner = spec.plan.confinement.user.as_ref().map(|user| Account::from_numbers(user, 0));
        rights_inside = Some(ThreadRights::new(&spec, owner));
        bundle::delegate(&mut spec, runtime).during("cannot describe the command to the OCI runtime")?;
        // gVisor needs calls that the default filter denies, and installs a stricter filter for itself.
        confinement.filter = None;
    } else if let Some(pipes) = pipes.as_ref().filter(|_| !surroundings.has_streams) {
        pipes.show_in_proc().map_err(LaunchError::Streams)?;
    }
    let container = PreparedContainer {
        spec,
        user,
        confinement,
        listener,
        has_runtime,
        agent_directory,
        pod_link: surroundings.pod_link,
        logger_link: pipes.map(|pipes| pipes.link),
        rights_outside,
        rights_inside,
        oom_score,
        spawner: None,
    };
    Ok((container, logger))
}

/// Returns the open file with the score if the container has a limit for its memory and the default score.
fn set_oom_score(plan: &LaunchPlan) -> io::Result<Option<File>> {
    if plan.oom_score_adjustment != 0 {
        return std::fs::write(OOM_SCORE, plan.oom_score_adjustment.to_string()).map(|()| None);
    }
    plan.memory_kills.as_ref().map(|_| File::options().write(true).open(OOM_SCORE)).transpose()
}

/// Creates the output files, and leads the standard streams or the terminal to them. Returns the ends that are written.
fn connect_output(
    spec: &LaunchSpec,
    surroundings: &mut Surroundings,
    null: &File,
    user: Option<&Account>,
    image_user: Option<&Account>,
) -> Result<Option<(PendingLogger, PipeEnds)>, LaunchError> {
    let Some(output) = &spec.output else { return Ok(None) };
    let OutputPipes { reading, writing } = OutputPipes::create(&spec.plan).map_err(LaunchError::Streams)?;
    let mut logger = PendingLogger::create(spec, output, reading, user, image_user)
        .map_err(|source| LaunchError::Sandbox { path: spec.sandbox.clone(), source })?;
    let kills = spec.plan.memory_kills.as_deref().map(MemoryKills::open).transpose();
    logger.memory_kills = kills.map_err(LaunchError::MemoryKills)?.map(Arc::new);
    logger.switchboard = surroundings.switchboard.take();
    let connected = match &mut logger.switchboard {
        Some(switchboard) => writing.stdout.try_clone().map(|log| switchboard.log = Some(log)),
        None => writing
            .give_to(image_user.or(user))
            .and_then(|()| os::replace_streams(null, &writing.stdout, &writing.stderr)),
    };
    connected.map_err(LaunchError::Streams)?;
    Ok(Some((logger, writing)))
}

/// Moves this process, which must have only one thread, into cgroups.
fn join_cgroups(cgroups: &[PathBuf]) -> Result<(), LaunchError> {
    for path in cgroups {
        let join = |name: &str| File::options().write(true).open(path.join(name))?.write_all(b"0");
        // To move a process, the kernel blocks all forks and exits of the host, and may wait several milliseconds for
        // that lock. A thread moves itself without the lock, but only cgroup v1 allows that.
        let joined = match join("tasks") {
            Err(error) if error.kind() == io::ErrorKind::NotFound => join("cgroup.procs"),
            joined => joined,
        };
        joined.map_err(|source| LaunchError::Cgroup { path: path.clone(), source })?;
    }
    Ok(())
}

/// Gives the pipes or the terminal of a container to its user, whose programs open them again as `/dev/stdout`.
fn own_streams(owner: Option<u32>) -> io::Result<()> {
    let chown = |stream| std::os::unix::fs::fchown(stream, owner, None);
    [io::stdin().as_fd(), io::stdout().as_fd(), io::stderr().as_fd()].into_iter().try_for_each(chown)
}

impl PreparedContainer {
    /// Returns the init process that this container needs, if any.
    pub(super) fn init(&self) -> Option<Init> {
        let LaunchSpec { plan, adopts_orphans, .. } = &self.spec;
        // The agent has no ID in a PID namespace, whether that belongs to this container or to its parent.
        if *adopts_orphans && nix::unistd::getppid().as_raw() != 0 {
            return Some(Init::Subreaper { own_mounts: plan.needs_mount_namespace() });
        }
        self.spec.has_init().then_some(Init::Plain)
    }

    pub(super) fn plan(&self) -> &LaunchPlan {
        &self.spec.plan
    }

    /// Reports whether this process becomes a command executor whose command must be process 1.
    pub(super) fn needs_spawner(&self) -> bool {
        let plan = self.plan();
        let is_command_executor = self.spec.command.is_none() && self.agent_directory.is_none();
        plan.tuning.command_is_init && plan.root.is_some() && is_command_executor && !self.has_runtime
    }

    /// Gives up the agent's privileges in a process beside the executor.
    pub(super) fn confine(self) -> Result<(), LaunchError> {
        Ok(credentials::apply(&self.spec.plan, self.user, self.confinement)?)
    }

    /// Starts the logger in the init process, whose child is `executor`.
    pub(super) fn start_logger(
        mut self,
        logger: PendingLogger,
        executor: i32,
    ) -> Result<RunningLogger, LaunchError> {
        // Only in its user namespace can the root of an image use the files of the image's other users.
        let rights = if self.init() == Some(Init::Plain) && self.confinement.user_namespace.is_some() {
            let rights = self.rights_inside.take();
            self.spec.plan = credentials::without_file_limit(&self.spec.plan)?;
            self.confine()?;
            rights
        } else {
            Some(self.rights_outside)
        };
        logger.start_above(executor, rights).map_err(LaunchError::Logger)
    }

    /// Gives up the agent's privileges, and starts the logger unless an init process has it. Returns the last step of the
    /// launch.
    pub(super) fn finish(
        self,
        stream: &mut UnixStream,
        logger: Option<PendingLogger>,
    ) -> Result<(NextStep, Option<RunningLogger>), LaunchError> {
        let Self { spec, user, confinement, listener, has_runtime, rights_inside, .. } = self;
        // The command executor leaves the terminal to its task.
        if spec.command.is_some() && io::stdin().is_terminal() {
            syscalls::control_terminal().map_err(LaunchError::Streams)?;
        }
        let home = user.as_ref().and_then(|user| user.home.clone());
        let changes_user = user.is_some();
        match spec.command {
            Some(_) => credentials::apply(&spec.plan, user, confinement)?,
            None => credentials::apply(&credentials::without_file_limit(&spec.plan)?, user, confinement)?,
        }
        if changes_user && spec.agent_directory.is_some() {
            // A default executor can request the privileges of all its tasks, so no other process of its user may trace it.
            nix::sys::prctl::set_dumpable(false).during("cannot protect the executor from its tasks")?;
        }
        // Not earlier, because a process with several threads cannot join a user namespace.
        let logger = logger.map(|logger| logger.start_beside(rights_inside)).transpose();
        let logger = logger.map_err(LaunchError::Logger)?;
        let step = match spec.command {
            // With an OCI runtime, this process is still outside of the container.
            Some(command) if spec.session_directory.is_some() && !has_runtime => {
                NextStep::Session { command, start: spec.session_start, environment: spec.environment }
            }
            Some(command) => NextStep::Execute { command, environment: spec.environment },
            None => NextStep::CommandExecutor(executor_arguments(spec, home, listener, stream)?),
        };
        Ok((step, logger))
    }
}

/// Returns the arguments that follow from a specification, and tells the agent if the executor keeps its socket.
pub(super) fn executor_arguments(
    spec: LaunchSpec,
    home: Option<String>,
    listener: Option<UnixListener>,
    stream: &mut UnixStream,
) -> Result<CommandExecutorArgs, LaunchError> {
    let keeps_socket = spec.pipe == Some(pipe::VERSION);
    let pipe = keeps_socket.then(|| stream.try_clone()).transpose().map_err(LaunchError::Input)?;
    if keeps_socket {
        stream.write_all(&[COMMAND_EXECUTOR_READY]).map_err(LaunchError::Input)?;
    }
    Ok(CommandExecutorArgs {
        file_limit: spec.plan.limit(r_limit::Type::RlmtFsize),
        runtime: spec.task_runtime,
        user: spec.user.filter(|_| spec.plan.confinement.user.is_none()),
        home,
        environment: valid_variables(spec.environment),
        pipe,
        listener,
        ..CommandExecutorArgs::default()
    })
}

/// Drops entries that cannot be environment variables.
fn valid_variables(mut environment: Vec<(String, String)>) -> Vec<(String, String)> {
    environment
        .retain(|(name, value)| !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0'));
    environment
}

pub(super) fn read_spec<T: DeserializeOwned>(stream: &mut UnixStream) -> Result<T, LaunchError> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).map_err(LaunchError::Input)?;
    let length = u32::from_le_bytes(length);
    if length > MAX_SPEC_BYTES {
        return Err(LaunchError::Input(io::ErrorKind::FileTooLarge.into()));
    }
    let mut json = vec![0; length as usize];
    stream.read_exact(&mut json).map_err(LaunchError::Input)?;
    Ok(serde_json::from_slice(&json)?)
}

/// Reads the account that follows a specification. `None` is the agent's own.
fn read_user(stream: &mut UnixStream) -> Result<Option<Account>, LaunchError> {
    let entry: Option<AccountEntry> = read_spec(stream)?;
    Ok(entry.map(credentials::accept_user).transpose()?)
}

/// Joins the mounts of a session's parent, and changes to a directory there. Its task may have replaced all of them.
fn enter_parent(
    surroundings: &Surroundings,
    directory: &Path,
    sandbox: &TaskDir,
    image_user: Option<&Account>,
) -> io::Result<()> {
    let parent = surroundings.enter_mounts()?;
    let Some(user) = image_user else { return enter_sandbox(directory, sandbox) };
    let opened = match user.with_access(|| TaskDir::open_in_image(directory, Mounts::Enter)) {
        // An image may name a directory that its user cannot reach. The session gets the one that the task is in.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            TaskFile::from(openat(parent, "cwd", OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?)
                .into_directory()?
        }
        opened => opened?,
    };
    user.enter(&opened)
}

/// Makes a sandbox the working directory, with the volumes in it. `expected` was opened before the mounts changed.
fn enter_sandbox(path: &Path, expected: &TaskDir) -> io::Result<()> {
    // The task's mounts may have changed where the path leads, so the result is compared instead.
    let found = TaskDir::open_trusted(path)?;
    if !found.status()?.is_same_file(&expected.status()?) {
        return Err(io::Error::other("a mount hides the sandbox; choose another path for it"));
    }
    Ok(fchdir(found)?)
}

/// Executes a command in place of this process. Returns only on failure.
pub(super) fn execute(command: Command, environment: Vec<(String, String)>) -> LaunchError {
    let (program, arg0, arguments) = match command {
        Command::Shell(text) => ("/bin/sh".to_string(), "sh".to_string(), vec!["-c".to_string(), text]),
        Command::Argv { path, arguments } => {
            let mut arguments = arguments.into_iter();
            let arg0 = arguments.next().unwrap_or_else(|| path.clone());
            (path, arg0, arguments.collect())
        }
    };
    let environment =
        environment.into_iter().map(|(name, value)| (OsString::from(name), OsString::from(value)));
    let source = Process::new(&program).arg0(arg0).args(arguments).env_clear().envs(environment).exec();
    LaunchError::Exec { program, source }
}

/// Byte by which the main process reports that it has become the command executor and keeps the socket. An
/// error message never starts with it.
pub(crate) const COMMAND_EXECUTOR_READY: u8 = 0;
