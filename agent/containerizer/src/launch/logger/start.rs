//! Creates the output files of a container, and starts and finishes the thread of its logger.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use linux::task_dir::{TaskDir, TaskFile};
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::signal::{SigSet, SigmaskHow, Signal, kill};
use nix::unistd::{Pid, getpid};
use protocol::output::Stream;

use super::layout::DIRECTORY;
use super::memory_kills::MemoryKills;
use super::settings::OutputSpec;
use super::thread::{Logger, LoggerEnd, LoggerEvents};
use super::writer::OutputWriter;
use crate::host::account::Account;
use crate::host::{os, syscalls};
use crate::launch::end_signal::{self, KillCause};
use crate::launch::outcome::{self, ContainerOutcome};
use crate::launch::output::PipeEnds;
use crate::launch::switchboard::Switchboard;
use crate::plan::LaunchSpec;

/// Size of the stacks of the logger and the switchboard, in bytes. Tasks may limit their address space.
const STACK_BYTES: usize = 256 << 10;
/// Number of `CAP_DAC_OVERRIDE` in `linux/capability.h`.
const DAC_OVERRIDE: u8 = 1;
/// Number of `CAP_KILL` there.
const KILL: u8 = 5;
/// Exit status of a supervisor that ends its container. Process 1 cannot send SIGKILL to itself.
const KILLED_STATUS: u8 = 128 + Signal::SIGKILL as u8;

/// Gives the sandbox to the user of the task, and removes the index of an earlier container with the same ID.
pub(crate) fn give_sandbox(sandbox: &TaskDir, user: Option<&Account>) -> io::Result<()> {
    if let Some(user) = user {
        // The agent may have written warnings for the user. The writer would replace a file of another owner.
        let warnings = sandbox.overwrite_file(Stream::Stderr.name());
        user.take_over(sandbox)?;
        if let Ok(file) = warnings {
            user.chown(&file)?;
        }
    }
    sandbox.remove_tree(DIRECTORY)
}

/// The rights of a logger whose process has more than the task.
pub(in crate::launch) struct ThreadRights {
    /// The owner of the sandbox, unless that is the user of the process.
    user: Option<Account>,
    /// Whether the task may ignore the modes of files, if it runs as root.
    overrides_modes: bool,
}

impl ThreadRights {
    pub(in crate::launch) fn new(spec: &LaunchSpec, user: Option<Account>) -> Self {
        let sets = spec.plan.capabilities.as_ref();
        Self { user, overrides_modes: sets.is_none_or(|sets| sets.bounding.contains(&DAC_OVERRIDE)) }
    }

    fn apply(&self) -> io::Result<()> {
        if let Some(user) = &self.user {
            user.restrict_thread()?;
        }
        // A task of root may give its sandbox to another user, and still expects its output to be stored.
        let is_root = self.user.as_ref().is_none_or(|user| user.ids().0.is_root());
        let needed = u64::from(is_root && self.overrides_modes) << DAC_OVERRIDE | 1 << KILL;
        syscalls::set_capabilities(needed & syscalls::permitted_capabilities()?, 0)
    }
}

/// The output files and the pipes of a container that does not run yet. Dropping it records that there is no output.
pub(in crate::launch) struct PendingLogger {
    /// Absent once a thread has them.
    streams: Option<(OutputWriter, PipeEnds)>,
    pub(in crate::launch) memory_kills: Option<Arc<MemoryKills>>,
    pub(in crate::launch) switchboard: Option<Switchboard>,
}

impl PendingLogger {
    /// Gives the sandbox to the user of the task, and creates the output files with the rights of that user. The process
    /// must have one thread, and the mounts of the host.
    pub(in crate::launch) fn create(
        spec: &LaunchSpec,
        output: &OutputSpec,
        pipes: PipeEnds,
        user: Option<&Account>,
        image_user: Option<&Account>,
    ) -> io::Result<Self> {
        let mut sandbox = TaskDir::open(&spec.sandbox)?;
        give_sandbox(&sandbox, user)?;
        if spec.plan.root.is_some() {
            // No descriptor of a process in an image may lead to the other files of the host.
            sandbox = TaskFile::from(syscalls::clone_single_mount(sandbox.as_fd())?).into_directory()?;
        }
        let create = || OutputWriter::create(sandbox, &output.settings, output.mode);
        let writer = match user {
            Some(user) => user.with_access(create)?,
            None => create()?,
        };
        if let Some(user) = image_user {
            writer.give_to(user)?;
        }
        Ok(Self::new(writer, pipes))
    }

    pub(in crate::launch) fn new(writer: OutputWriter, pipes: PipeEnds) -> Self {
        Self { streams: Some((writer, pipes)), memory_kills: None, switchboard: None }
    }

    /// Closes the copies in a child of the process that runs the logger.
    pub(in crate::launch) fn leave_to_parent(mut self) {
        self.streams = None;
    }

    /// Starts the logger in the parent of the executor. A kill of the container ends that child first.
    pub(in crate::launch) fn start_above(
        self,
        child: i32,
        rights: Option<ThreadRights>,
    ) -> io::Result<RunningLogger> {
        end_signal::kill_child(child)?;
        self.start(None, rights)
    }

    /// Starts the logger in the process of the executor. At a kill of the container, the logger ends that process.
    pub(in crate::launch) fn start_beside(self, rights: Option<ThreadRights>) -> io::Result<RunningLogger> {
        self.start(Some(end_signal::event()?), rights)
    }

    fn start(
        mut self,
        killed: Option<&'static EventFd>,
        rights: Option<ThreadRights>,
    ) -> io::Result<RunningLogger> {
        let finish = Arc::new(EventFd::from_flags(EfdFlags::EFD_CLOEXEC)?);
        let has_terminal = self.switchboard.is_some();
        if let Some(switchboard) = self.switchboard.take() {
            let finish = finish.clone();
            spawn("meseta-terminal", move || switchboard.run(&finish))?;
        }
        let (writer, pipes) = self.streams.take().expect("a logger is started once");
        let memory_kills = self.memory_kills.take();
        let events = LoggerEvents { finish: finish.clone(), killed, memory_kills, has_terminal };
        let link = pipes.link.try_clone()?;
        let logger = Logger::new(writer, pipes, events)?;
        let thread = spawn("meseta-logger", move || {
            let end = rights.as_ref().map_or(Ok(()), ThreadRights::apply).and_then(|()| logger.run());
            if end.is_err() {
                // Without a logger, the task would lose all further output, or die of SIGPIPE without an explanation.
                end_signal::raise(KillCause::Fault);
            }
            if killed.is_some() && end_signal::received().is_some() {
                kill_container();
            }
            // Not earlier, because the executor would then report the end of a task that is being killed.
            drop(link);
            end.unwrap_or(LoggerEnd::WriterRemains)
        })?;
        Ok(RunningLogger { finish, thread })
    }
}

impl Drop for PendingLogger {
    fn drop(&mut self) {
        if let Some((writer, _)) = self.streams.take() {
            // If the disk is full, readers find that the end was not recorded.
            let _ = writer.finish();
        }
    }
}

/// The thread of a logger.
pub(in crate::launch) struct RunningLogger {
    finish: Arc<EventFd>,
    thread: JoinHandle<LoggerEnd>,
}

impl RunningLogger {
    /// Waits until the logger has stored what the pipes contain, and has recorded the end of the output.
    pub(in crate::launch) fn finish(self) -> LoggerEnd {
        self.finish.write(1).expect("the counter must be far from its maximum");
        self.thread.join().unwrap_or(LoggerEnd::WriterRemains)
    }
}

/// Stops all other processes of the container if this is its process 1, so that they write no further output.
pub(super) fn stop_others() {
    if getpid() == Pid::from_raw(1) {
        // Fails if there are none.
        let _ = kill(Pid::from_raw(-1), Signal::SIGSTOP);
    }
}

/// Ends this process and its descendants, also while no agent runs.
fn kill_container() -> ! {
    outcome::store(ContainerOutcome::Exited(Signal::SIGKILL as i32));
    if getpid() != Pid::from_raw(1) {
        // After an error, the agent finds them.
        let found = linux::procfs::signal_descendants(getpid().as_raw(), os::stop).unwrap_or_default();
        found.into_iter().chain([getpid().as_raw()]).for_each(os::kill);
    }
    syscalls::exit(KILLED_STATUS)
}

/// Starts a thread that receives no signals. So a write beyond the task's limit for files is an error instead of a crash.
pub(in crate::launch) fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    let earlier = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    let thread = thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(work);
    earlier.thread_set_mask()?;
    thread
}
