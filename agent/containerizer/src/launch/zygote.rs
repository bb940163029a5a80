//! The agent's side of the launcher: see [`super`].
//!
//! The launcher is a *zygote*, a small process that only exists to fork others. It starts and stops with the
//! containerizer. If it has been killed, the next launch of a container starts it again.
//!
//! With a zygote, a launch does not fork the agent with its threads and its memory, and the command executor needs no
//! `exec`. OCI runtimes could not replace the launcher: they are separate programs, and have no nested containers.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use nix::sys::socket::sockopt::ReceiveTimeout;
use nix::sys::socket::{
    AddressFamily, ControlMessage, MsgFlags, SockFlag, SockType, recv, sendmsg, setsockopt, socketpair,
};
use nix::sys::time::{TimeVal, TimeValLike};

use super::relations::RelationsSpec;
use super::server::{ForkReply, ForkRequest};
use crate::host::os;
use crate::host::process_tree::session;
use crate::host::syscalls::{CLONE_NEWIPC, CLONE_NEWNS, CLONE_NEWPID, CLONE_PARENT};
use crate::plan::LaunchPlan;

/// Timeout for a reply of the launcher, which usually takes a millisecond. A launcher that exceeds it has
/// been suspended, and is replaced. Not in Mesos.
const REPLY_TIMEOUT_SECONDS: i64 = 10;

/// Reason why the main process of a container cannot be forked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ZygoteError {
    #[error("cannot start the launcher '{program}': {source}")]
    Start { program: String, source: io::Error },
    #[error("cannot communicate with the launcher: {0}")]
    Socket(io::Error),
    #[error("cannot open the container's cgroup: {0}")]
    Cgroup(io::Error),
    #[error("cannot fork the container's main process: {0}")]
    Clone(io::Error),
}

/// What the supervisor of a container does beyond running one executor.
#[derive(Debug)]
pub(crate) enum SupervisorKind {
    Plain,
    /// It may run further tasks: see [`reuse`](super::reuse).
    Reusable,
    /// It has a parent, a terminal, or clients that wait for its result.
    Related {
        spec: RelationsSpec,
        descriptors: Vec<OwnedFd>,
    },
}

/// Forks the main processes of containers, one after another. The agents of one process can share it.
#[derive(Debug)]
pub struct Zygote {
    command: Vec<OsString>,
    /// Absent until the launcher is started again.
    process: Mutex<Option<LauncherProcess>>,
}

#[derive(Debug)]
struct LauncherProcess {
    /// Preserves message boundaries: each request and each reply is one message.
    socket: OwnedFd,
    child: Child,
}

impl Drop for LauncherProcess {
    fn drop(&mut self) {
        // Killed rather than asked to exit: it has nothing to clean up, and may be suspended.
        let _ = self.child.kill();
        let _ = self.child.wait();
        session::remove_awaited(self.child.id().cast_signed());
    }
}

impl Zygote {
    /// Starts the launcher with this command line, without waiting for it. After a failure, the first launch of a
    /// container tries again.
    pub fn start(command: Vec<OsString>) -> Arc<Self> {
        let process = Mutex::new(LauncherProcess::start(&command).ok());
        Arc::new(Self { command, process })
    }

    /// Forks a child of this process, in `cgroup` if there is one. The new process waits for its launch
    /// specification on `stream`. Returns its ID. May block.
    #[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
    pub(crate) fn fork(
        &self,
        plan: &LaunchPlan,
        kind: SupervisorKind,
        cgroup: Option<&Path>,
        stream: &UnixStream,
    ) -> Result<i32, ZygoteError> {
        let cgroup = cgroup.map(File::open).transpose().map_err(ZygoteError::Cgroup)?;
        let is_reusable = matches!(kind, SupervisorKind::Reusable);
        let (relations, of_relations) = match kind {
            SupervisorKind::Related { spec, descriptors } => (Some(spec), descriptors),
            SupervisorKind::Plain | SupervisorKind::Reusable => (None, Vec::new()),
        };
        let request =
            ForkRequest { flags: clone_flags(plan), has_cgroup: cgroup.is_some(), is_reusable, relations };
        let request = serde_json::to_vec(&request).map_err(|error| ZygoteError::Socket(error.into()))?;
        let mut descriptors = vec![stream.as_raw_fd()];
        descriptors.extend(cgroup.as_ref().map(AsRawFd::as_raw_fd));
        descriptors.extend(of_relations.iter().map(AsRawFd::as_raw_fd));
        let mut process = libactor::sync::lock(&self.process);
        if let Some(current) = process.as_ref() {
            match current.fork(&request, &descriptors) {
                // Replaces the launcher, so that a late reply is not mistaken for the reply to the next
                // request.
                Err(ZygoteError::Socket(_)) => drop(process.take()),
                outcome => return outcome,
            }
        }
        let new = process.insert(LauncherProcess::start(&self.command)?);
        new.fork(&request, &descriptors)
    }
}

/// Repeats a system call that a signal interrupts. The kernel does not restart calls on a socket that has a
/// timeout.
fn uninterrupted<T>(mut call: impl FnMut() -> nix::Result<T>) -> Result<T, ZygoteError> {
    loop {
        match call() {
            Err(nix::Error::EINTR) => {}
            outcome => return outcome.map_err(|error| ZygoteError::Socket(error.into())),
        }
    }
}

fn clone_flags(plan: &LaunchPlan) -> u64 {
    let namespaces = plan.namespaces;
    let flag = |enabled: bool, flag: u64| if enabled { flag } else { 0 };
    CLONE_PARENT
        | flag(namespaces.pid, CLONE_NEWPID)
        | flag(namespaces.ipc, CLONE_NEWIPC)
        | flag(plan.needs_mount_namespace() && plan.empty_mounts().is_none(), CLONE_NEWNS)
}

impl LauncherProcess {
    fn start(command: &[OsString]) -> Result<Self, ZygoteError> {
        let flags = SockFlag::SOCK_CLOEXEC;
        let (local, remote) = socketpair(AddressFamily::Unix, SockType::SeqPacket, None, flags)
            .map_err(|error| ZygoteError::Socket(error.into()))?;
        let timeout = TimeVal::seconds(REPLY_TIMEOUT_SECONDS);
        setsockopt(&local, ReceiveTimeout, &timeout).map_err(|error| ZygoteError::Socket(error.into()))?;
        let mut process = Command::new(&command[0]);
        // Containers must not inherit the agent's environment.
        process.args(&command[1..]).env_clear().stdin(remote).stdout(Stdio::null());
        let program = || command[0].to_string_lossy().into_owned();
        let child = session::spawn_awaited(&mut process)
            .map_err(|source| ZygoteError::Start { program: program(), source })?;
        Ok(Self { socket: local, child })
    }

    fn fork(&self, request: &[u8], descriptors: &[RawFd]) -> Result<i32, ZygoteError> {
        let parts = [IoSlice::new(request)];
        let rights = [ControlMessage::ScmRights(descriptors)];
        let socket = self.socket.as_fd().as_raw_fd();
        session::start_awaited(|| {
            uninterrupted(|| sendmsg::<()>(socket, &parts, &rights, MsgFlags::MSG_NOSIGNAL, None))?;
            let mut reply = [0; 8];
            match uninterrupted(|| recv(socket, &mut reply, MsgFlags::empty()))? {
                8 => {}
                _ => return Err(ZygoteError::Socket(io::ErrorKind::UnexpectedEof.into())),
            }
            let reply = ForkReply::decode(reply);
            if reply.helper > 0 {
                os::reap_exiting(reply.helper);
            }
            match reply.result {
                pid if pid > 0 => Ok((pid, pid)),
                error => Err(ZygoteError::Clone(io::Error::from_raw_os_error(-error))),
            }
        })
    }
}
