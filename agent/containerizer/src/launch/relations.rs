//! What a container is connected to beside the agent's socket: its parent, its terminal, and the executor of its pod.
//!
//! The launcher opens the other processes before it forks, because their IDs mean nothing in a new PID namespace.
//! The tasks of a pod cannot simply be children of their executor, because the executor has no privileges.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use linux::procfs::Stat;
use nix::fcntl::{OFlag, openat};
use nix::sched::{CloneFlags, setns};
use nix::sys::stat::Mode;
use serde::{Deserialize, Serialize};

use super::lifelines::{Consequence, Lifelines};
use super::outcome::{self, SupervisorFiles};
use super::session::supervisor::SessionSupervisor;
use super::switchboard::Switchboard;
use crate::host::process_descriptor::ProcessReference;
use crate::host::process_tree::identity;
use crate::host::terminal::{self, TerminalSize};
use crate::host::{files, namespace, os, rootless, syscalls};

/// Number of `CAP_SYS_ADMIN` in `linux/capability.h`.
const SYS_ADMIN: u8 = 21;

/// The relations of a nested or standalone container, or of one with a terminal.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RelationsSpec {
    /// ID and start time of a process of the parent container.
    pub(crate) parent: Option<(i32, u64)>,
    /// The directory for the [`SupervisorFiles`].
    pub(crate) directory: PathBuf,
    pub(crate) at_agent_exit: Consequence,
    /// Whether the descriptors of the request are the three standard streams of a session. Otherwise it has the socket to
    /// the executor of a pod, or none.
    pub(crate) is_session: bool,
    /// Size of a terminal to create.
    pub(crate) terminal: Option<TerminalSize>,
    /// Whether a client is about to attach to the terminal, and needs all of its output.
    pub(crate) awaits_client: bool,
}

/// The namespaces that a nested container may share with its parent, and their names in `/proc`.
const SHARED_NAMESPACES: [(CloneFlags, &str); 6] = [
    (CloneFlags::CLONE_NEWNS, "mnt"),
    (CloneFlags::CLONE_NEWUTS, "uts"),
    (CloneFlags::CLONE_NEWIPC, "ipc"),
    (CloneFlags::CLONE_NEWPID, "pid"),
    (CloneFlags::CLONE_NEWCGROUP, "cgroup"),
    (CloneFlags::CLONE_NEWNET, "net"),
];

#[derive(Debug)]
struct ParentProcess {
    process: ProcessReference,
    /// Its [`SHARED_NAMESPACES`], if the kernel cannot join them through a process descriptor.
    namespaces: Vec<File>,
}

impl ParentProcess {
    #[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
    fn open(pid: i32) -> io::Result<Self> {
        let process = ProcessReference::open(pid)?;
        let mut namespaces = Vec::new();
        let needs_files = process.descriptor().is_none() || os::kernel_version() < vec![5, 8];
        // An agent without this capability has created no namespaces, and may be unable to open them.
        if needs_files && syscalls::permitted_capabilities()? & 1 << SYS_ADMIN != 0 {
            for (_, name) in SHARED_NAMESPACES {
                match File::open(format!("/proc/{pid}/ns/{name}")) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {
                        return Err(nix::Error::ESRCH.into());
                    }
                    opened => namespaces.push(opened?),
                }
            }
        }
        Ok(Self { process, namespaces })
    }

    fn join(&self, kinds: CloneFlags) -> nix::Result<()> {
        if let Some(descriptor) = self.process.descriptor()
            && self.namespaces.is_empty()
        {
            return setns(descriptor, kinds);
        }
        for ((kind, _), namespace) in SHARED_NAMESPACES.into_iter().zip(&self.namespaces) {
            if kinds.contains(kind) {
                setns(namespace, kind)?;
            }
        }
        Ok(())
    }
}

/// The open relations of a container whose supervisor the launcher is about to fork.
pub(super) struct Relations {
    spec: RelationsSpec,
    /// `CLONE_*` flags of the supervisor.
    flags: u64,
    descriptors: Vec<OwnedFd>,
    surroundings: Surroundings,
    lifelines: Lifelines,
}

impl Relations {
    /// Opens the parent container and the agent. Runs in the launcher.
    ///
    /// # Errors
    /// `ESRCH` if the parent has ended.
    pub(super) fn open(spec: RelationsSpec, flags: u64, descriptors: Vec<OwnedFd>) -> io::Result<Self> {
        let parent_pid = spec.parent.map(|(pid, _)| pid);
        let parent = parent_pid.map(ParentProcess::open).transpose()?;
        let lifelines = Lifelines::open(parent_pid, spec.at_agent_exit)?;
        if spec.parent.is_some_and(|(pid, start_time)| !identity::is_running(pid, start_time)) {
            return Err(nix::Error::ESRCH.into());
        }
        let surroundings =
            Surroundings { parent, parent_pid: parent_pid.unwrap_or_default(), ..Surroundings::default() };
        Ok(Self { spec, flags, descriptors, surroundings, lifelines })
    }

    /// Reports whether the supervisor belongs in the PID namespace of the parent. That of a session stays outside, out of
    /// reach of the container, because it retains the agent's privileges.
    pub(super) fn shares_processes(&self) -> bool {
        self.spec.parent.is_some() && !self.spec.is_session && self.flags & syscalls::CLONE_NEWPID == 0
    }

    /// Lets the future children of this process start in the PID namespace of the parent.
    pub(super) fn join_processes(&self) -> io::Result<()> {
        self.surroundings.join(CloneFlags::CLONE_NEWPID)
    }

    /// Sets the standard streams of a new supervisor, and joins the namespaces that it shares. For a session, this first
    /// forks the command, which does so instead.
    #[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
    pub(super) fn enter(mut self) -> io::Result<Entered> {
        // This is still the agent's `/proc`, which has the ID that the agent knows.
        let own = Stat::read_from(&File::open("/proc/self/stat")?)?;
        let files = SupervisorFiles::new(&self.spec.directory, own.pid, own.start_time);
        // If the disk is full, a running agent still gets the exit status.
        let _ = outcome::open(&files);
        if self.spec.is_session {
            self.join_processes()?;
            let is_interactive = self.descriptors.first().is_some_and(io::IsTerminal::is_terminal);
            if let Some(supervisor) = SessionSupervisor::fork(is_interactive)? {
                return Ok(Entered::AboveSession(supervisor, self.lifelines));
            }
        } else {
            self.surroundings.pod_link = self.descriptors.pop().map(UnixStream::from);
        }
        if let Some(size) = self.spec.terminal {
            let (master, device) = terminal::open(size, None)?;
            self.descriptors = vec![device.try_clone()?, device.try_clone()?, device.try_clone()?];
            self.surroundings.switchboard =
                Some(Switchboard::new(master, device, &files.terminal_socket(), self.spec.awaits_client)?);
        }
        if let [stdin, stdout, stderr] = &self.descriptors[..] {
            os::replace_streams(stdin, stdout, stderr)?;
            self.surroundings.has_streams = true;
        }
        let mut shared = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWUTS;
        shared.set(CloneFlags::CLONE_NEWIPC, self.flags & syscalls::CLONE_NEWIPC == 0);
        self.surroundings.join(shared)?;
        Ok(Entered::Container(Box::new(self.surroundings), self.lifelines))
    }
}

/// The process in which [`Relations::enter`] has returned.
pub(super) enum Entered {
    /// The process that continues the launch.
    Container(Box<Surroundings>, Lifelines),
    AboveSession(SessionSupervisor, Lifelines),
}

/// The relations that the further steps of a launch need.
#[derive(Debug, Default)]
pub(super) struct Surroundings {
    /// A process of the parent container.
    parent: Option<ParentProcess>,
    /// ID of that process.
    parent_pid: i32,
    /// Whether the standard streams are set already.
    pub(super) has_streams: bool,
    /// Serves the terminal to which those streams lead, unless the container is a session.
    pub(super) switchboard: Option<Switchboard>,
    /// The socket to the executor, if the container runs a task of a pod.
    pub(super) pod_link: Option<UnixStream>,
}

impl Surroundings {
    /// Joins the mounts of the parent container. Returns the directory of its process in `/proc`.
    pub(super) fn enter_mounts(&self) -> io::Result<OwnedFd> {
        let parent = OwnedFd::from(files::locate(Path::new(&format!("/proc/{}", self.parent_pid)))?);
        self.join_mounts()?;
        self.join(CloneFlags::CLONE_NEWCGROUP)?;
        Ok(parent)
    }

    /// Joins the mount namespace of the parent container.
    ///
    /// # Errors
    /// The parent has moved into a namespace in which it can mount. This process must then exit.
    #[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
    pub(super) fn join_mounts(&self) -> io::Result<()> {
        let own = files::locate(Path::new("/proc/self/ns"))?;
        let open = |name| openat(&own, name, OFlag::O_CLOEXEC, Mode::empty()).map(File::from);
        self.join(CloneFlags::CLONE_NEWNS)?;
        let users = match open("user") {
            // This kernel has no user namespaces.
            Err(nix::Error::ENOENT) => return Ok(()),
            users => users?,
        };
        // Checked afterwards, because the parent can change its namespace at any moment.
        if !os::is_root() || namespace::belongs_to(&open("mnt")?, &users)? {
            return Ok(());
        }
        Err(io::Error::other(
            "the parent container has moved into mounts of its own; create those in a child process instead",
        ))
    }

    /// Joins namespaces of the parent container, if there is one.
    fn join(&self, namespaces: CloneFlags) -> io::Result<()> {
        if rootless::is_active()
            && let Some(parent) = &self.parent
        {
            return namespaces.iter().try_for_each(|namespace| match parent.join(namespace) {
                // The parent is in the namespace of the host, and so is this process.
                Err(nix::Error::EPERM) if namespace != CloneFlags::CLONE_NEWNS => Ok(()),
                joined => joined.map_err(io::Error::from),
            });
        }
        match self.parent.as_ref().map(|parent| parent.join(namespaces)) {
            // Such an agent cannot have created any.
            Some(Err(nix::Error::EPERM)) if syscalls::permitted_capabilities()? & 1 << SYS_ADMIN == 0 => {
                Ok(())
            }
            joined => Ok(joined.unwrap_or(Ok(()))?),
        }
    }
}
