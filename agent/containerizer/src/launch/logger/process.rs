//! The logger: the process that copies the output of one container from its pipes into its sandbox.
//!
//! It is a child of the agent beside the main process, and not in the container's namespaces, so that neither the end of
//! the task nor that of the agent ends it. It is in the container's cgroups and runs as its user:
//! the task pays for its own output, and cannot delay that of others.
//!
//! Bytes leave a pipe only after they have been stored. So a process of the container that finds both pipes empty knows
//! that all its output can be read, unless the logger has written the reason for a loss to the executor's socket.
//!
//! The agent sends the pipes, a [`LoggerSpec`] and the task's account. The logger closes the socket when it is ready, or
//! sends an error message first. It exits when both pipes are closed, or on [`FINISH_SIGNAL`]. With a
//! [`NoticeFile`], it waits some time for that signal.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::{Instant, SystemTime};

use linux::task_dir::TaskDir;
use nix::fcntl::{FcntlArg, OFlag, SpliceFFlags, fcntl, tee};
use nix::poll::{PollFd, PollFlags, poll};
use nix::sched::{CloneFlags, setns};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::SignalFd;
use protocol::UnixTime;
use protocol::output::Stream;
use serde::{Deserialize, Serialize};

use super::kill_notice::NoticeFile;
use super::layout::DIRECTORY;
use super::settings::{LoggerSettings, OutputMode};
use super::writer::{Now, OutputWriter};
use crate::host::account::Account;
use crate::host::{os, syscalls};
use crate::launch::child::{join_cgroups, read_spec, read_user};
use crate::launch::credentials::CredentialsError;
use crate::launch::error::LaunchError;
use crate::launch::output::PipeEnds;
use crate::plan::{LaunchSpec, UserIds, UserNamespace};

/// Makes a logger store what its pipes contain, and exit. Not SIGTERM, which operators send to all processes of the
/// program at once, while tasks still write during their shutdown.
pub(crate) const FINISH_SIGNAL: Signal = Signal::SIGUSR2;
/// Size of a read, in bytes: the capacity of a pipe.
const READ_BYTES: usize = 64 << 10;
/// Maximum number of reads from each pipe after [`FINISH_SIGNAL`], because a process may still be writing. Enough for
/// the largest pipe that ordinary users can have.
const MAX_FINAL_READS: usize = 64;
/// Interval between two attempts to store the output of a waiting container, in milliseconds. Free space has no event, and
/// the agent reports the progress of a reader in a file, which outlasts its process.
const HOLD_INTERVAL_MS: u16 = 10;
/// Time for which the logger of an ended job with an output file waits for [`FINISH_SIGNAL`], in milliseconds.
const CAUSE_TIMEOUT_MS: u16 = 30_000;
/// Number of `CAP_DAC_OVERRIDE` in `linux/capability.h`.
const DAC_OVERRIDE: u8 = 1;
/// Key of the signal among the events. That of a pipe is the number of its stream.
const SIGNAL_KEY: u64 = 2;

/// The part of a [`LaunchSpec`] that a logger needs. It contains no secrets.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LoggerSpec {
    sandbox: PathBuf,
    cgroups: Vec<PathBuf>,
    /// User in the image, who gets the sandbox later.
    image_user: Option<UserIds>,
    /// ID on the host of user 0 of the image.
    first_id: u32,
    user_namespace: Option<UserNamespace>,
    /// Whether the task may ignore the modes of files, if it runs as root.
    overrides_modes: bool,
    settings: LoggerSettings,
    is_attached: bool,
    /// The size up to which each stream is stored whole, if it must be.
    #[serde(default)]
    whole_bytes: Option<u64>,
}

impl LoggerSpec {
    pub(crate) fn new(
        launch: &LaunchSpec,
        settings: LoggerSettings,
        is_attached: bool,
        whole_bytes: Option<u64>,
    ) -> Self {
        Self {
            sandbox: launch.sandbox.clone(),
            cgroups: launch.plan.cgroups.clone(),
            image_user: launch.plan.confinement.user.clone(),
            first_id: launch.first_id,
            user_namespace: launch.plan.confinement.user_namespace.clone(),
            overrides_modes: launch
                .plan
                .capabilities
                .as_ref()
                .is_none_or(|sets| sets.bounding.contains(&DAC_OVERRIDE)),
            settings,
            is_attached,
            whole_bytes,
        }
    }

    fn mode(&self) -> OutputMode {
        match self.whole_bytes {
            _ if self.is_attached => OutputMode::Attached,
            Some(max_bytes) => OutputMode::Whole { max_bytes },
            None => OutputMode::Log,
        }
    }
}

/// Makes this process a logger.
pub(crate) fn main(mut socket: UnixStream) -> ! {
    match Logger::prepare(&mut socket) {
        Ok(logger) => {
            drop(socket);
            // The agent reports a failure.
            syscalls::exit(u8::from(logger.run().is_err()))
        }
        Err(error) => {
            // Fails only if the agent has exited.
            let _ = write!(socket, "{error}");
            syscalls::exit(1)
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PipeState {
    Empty,
    /// Output has been stored, and more may be waiting.
    Flowing,
    /// Output is waiting until the reader of an attached container has caught up, or the disk has space.
    Held,
    Closed,
}

struct Logger {
    writer: OutputWriter,
    pipes: [File; 2],
    states: [PipeState; 2],
    /// Receives a copy of what a pipe contains.
    copy_input: io::PipeWriter,
    copy_output: io::PipeReader,
    /// Grows with the reads, because most containers write little at a time.
    buffer: Vec<u8>,
    events: Epoll,
    /// Registered with `events`.
    signal: SignalFd,
    executor_link: UnixStream,
    started: Instant,
}

impl Logger {
    #[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
    fn prepare(socket: &mut UnixStream) -> Result<Self, LaunchError> {
        let pipes = PipeEnds::receive(socket).map_err(LaunchError::Input)?;
        let spec: LoggerSpec = read_spec(socket)?;
        let user = read_user(socket)?;
        os::new_session().map_err(LaunchError::Session)?;
        join_cgroups(&spec.cgroups)?;
        // If the container runs out of memory, its last words must still be stored. Needs a privilege.
        let _ = fs::write("/proc/self/oom_score_adj", "-1000");
        let image_user = spec.image_user.as_ref().map(|user| Account::from_numbers(user, spec.first_id));
        let writer = create_files(&spec, user.as_ref(), image_user.as_ref())
            .map_err(|source| LaunchError::Sandbox { path: spec.sandbox.clone(), source })?;
        become_user(&spec, user)?;
        isolate(&spec).and_then(|()| Self::new(writer, pipes)).map_err(LaunchError::Streams)
    }

    fn new(writer: OutputWriter, pipes: PipeEnds) -> io::Result<Self> {
        SigSet::all().thread_block()?;
        let signal = SignalFd::new(&FINISH_SIGNAL.into())?;
        let executor_link = pipes.link;
        let pipes = [pipes.stdout, pipes.stderr];
        let events = Epoll::new(EpollCreateFlags::empty())?;
        events.add(&signal, EpollEvent::new(EpollFlags::EPOLLIN, SIGNAL_KEY))?;
        for (key, pipe) in (0..).zip(&pipes) {
            fcntl(pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
            // The kernel lists edges in the order in which they have happened, which is that of the writes.
            events.add(pipe, EpollEvent::new(EpollFlags::EPOLLIN | EpollFlags::EPOLLET, key))?;
        }
        let (copy_output, copy_input) = io::pipe()?;
        #[allow(clippy::disallowed_methods, reason = "the logger has no node")]
        let started = Instant::now();
        let buffer = Vec::new();
        let states = [PipeState::Empty; 2];
        Ok(Self {
            writer,
            pipes,
            states,
            copy_input,
            copy_output,
            buffer,
            events,
            signal,
            executor_link,
            started,
        })
    }

    fn run(mut self) -> io::Result<()> {
        while self.states != [PipeState::Closed; 2] {
            let timeout = if self.states.contains(&PipeState::Flowing) {
                EpollTimeout::ZERO
            } else if self.states.contains(&PipeState::Held) {
                HOLD_INTERVAL_MS.into()
            } else {
                EpollTimeout::NONE
            };
            let mut events = [EpollEvent::empty(); 3];
            let count = match self.events.wait(&mut events, timeout) {
                Err(nix::Error::EINTR) => 0,
                count => count?,
            };
            let mut keys: Vec<u64> = events[..count].iter().map(EpollEvent::data).collect();
            if keys.contains(&SIGNAL_KEY) {
                self.drain()?;
                break;
            }
            // No further event announces the output that a pipe has already.
            for (key, state) in (0..).zip(self.states) {
                if matches!(state, PipeState::Flowing | PipeState::Held) && !keys.contains(&key) {
                    keys.push(key);
                }
            }
            for key in keys {
                self.copy(Stream::ALL[key as usize])?;
            }
        }
        // If the disk is full, readers find that the end was not recorded. That is no reason to kill the container.
        let _ = self.writer.finish();
        if let Some(file) = NoticeFile::receive(&self.executor_link) {
            // The kernel may have killed the container before the agent has noticed.
            poll(&mut [PollFd::new(self.signal.as_fd(), PollFlags::POLLIN)], CAUSE_TIMEOUT_MS)?;
            // The status of the task has the cause even if this disk is full.
            let _ = file.explain_kill();
        }
        Ok(())
    }

    /// Stores the last output of a container that has ended.
    fn drain(&mut self) -> io::Result<()> {
        self.writer.begin_finishing();
        for stream in Stream::ALL {
            for _ in 0..MAX_FINAL_READS {
                if self.copy(stream)? != PipeState::Flowing {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Stores some of the output in a pipe, and then removes it from there.
    fn copy(&mut self, stream: Stream) -> io::Result<PipeState> {
        let mut pipe = &self.pipes[stream.number()];
        let state = match tee(pipe, &self.copy_input, READ_BYTES, SpliceFFlags::SPLICE_F_NONBLOCK) {
            Err(nix::Error::EAGAIN) => PipeState::Empty,
            Err(error) => return Err(error.into()),
            Ok(0) => PipeState::Closed,
            Ok(length) => {
                let now = self.now();
                self.buffer.resize(self.buffer.len().max(length), 0);
                let bytes = &mut self.buffer[..length];
                self.copy_output.read_exact(bytes)?;
                let accepted = self.writer.append(stream, bytes, now);
                if let Some(loss) = self.writer.take_loss() {
                    // Fails only if the executor has exited, and its task has then failed anyway.
                    let _ = self.executor_link.write_all(loss.to_string().as_bytes());
                }
                match pipe.read_exact(&mut bytes[..accepted]) {
                    // The task has read its own output.
                    Err(error)
                        if matches!(
                            error.kind(),
                            io::ErrorKind::WouldBlock | io::ErrorKind::UnexpectedEof
                        ) => {}
                    removed => removed?,
                }
                if accepted < length { PipeState::Held } else { PipeState::Flowing }
            }
        };
        self.states[stream.number()] = state;
        Ok(state)
    }

    fn now(&self) -> Now {
        let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let time_of_day = UnixTime(u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX));
        Now { time_of_day, uptime: self.started.elapsed() }
    }
}

/// Gives the sandbox to the user of the task, and creates the output files with the rights of that user.
fn create_files(
    spec: &LoggerSpec,
    user: Option<&Account>,
    image_user: Option<&Account>,
) -> io::Result<OutputWriter> {
    let sandbox = TaskDir::open(&spec.sandbox)?;
    if let Some(user) = user {
        // The agent may have written warnings for the user. The writer would replace a file of another owner.
        let warnings = sandbox.overwrite_file(Stream::Stderr.name());
        user.take_over(&sandbox)?;
        if let Ok(file) = warnings {
            user.chown(&file)?;
        }
    }
    // An earlier container with the same ID may have had this sandbox.
    sandbox.remove_tree(DIRECTORY)?;
    let create = || OutputWriter::create(sandbox, &spec.settings, spec.mode());
    let writer = match user {
        Some(user) => user.with_access(create)?,
        None => create()?,
    };
    if let Some(user) = image_user {
        writer.give_to(user)?;
    }
    Ok(writer)
}

/// Takes on the user of the container, in a user namespace with the same IDs if the container has one.
fn become_user(spec: &LoggerSpec, user: Option<Account>) -> Result<(), LaunchError> {
    if let Some(namespace) = &spec.user_namespace {
        let namespace = namespace.open().map_err(LaunchError::Streams)?;
        setns(namespace, CloneFlags::CLONE_NEWUSER).map_err(CredentialsError::ImageUser)?;
    }
    let image_user = spec.image_user.as_ref().map(|user| Account::from_numbers(user, 0));
    if let Some(user) = image_user.or(user) {
        user.switch_to().map_err(CredentialsError::from)?;
    }
    Ok(())
}

/// Gives up the remaining privileges, and what this process has of the agent.
fn isolate(spec: &LoggerSpec) -> io::Result<()> {
    // The standard output is /dev/null, and the standard error is the agent's log.
    nix::unistd::dup2_stderr(io::stdout().as_fd())?;
    std::env::set_current_dir("/")?;
    // A task of root may give its sandbox to another user, and still expects its output to be stored.
    let needed = if os::is_root() && spec.overrides_modes { 1 << DAC_OVERRIDE } else { 0 };
    syscalls::set_capabilities(needed & syscalls::permitted_capabilities()?, 0)?;
    prctl::set_no_new_privs()?;
    // This process has the mounts of the host, which a task of the same user must not reach through it.
    prctl::set_dumpable(false)?;
    Ok(prctl::set_name(c"meseta-logger")?)
}
