//! The launcher's loop, which forks one process per container.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;

use nix::sys::socket::{MsgFlags, send};
use serde::{Deserialize, Serialize};

use super::inherited;
use super::relations::{Relations, RelationsSpec};
use crate::host::terminal::receive_descriptors;
use crate::host::{os, syscalls};

/// Maximum size of a [`ForkRequest`], in bytes: room for its path.
const MAX_REQUEST_BYTES: usize = 8 << 10;

/// Asks for the supervisor of a container. Its descriptors are the socket to the agent, the cgroup, and those of the relations.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ForkRequest {
    /// `CLONE_*` flags for the new process.
    pub(super) flags: u64,
    pub(super) has_cgroup: bool,
    /// Whether the container may run further tasks: see [`reuse`](super::reuse).
    pub(super) is_reusable: bool,
    pub(super) relations: Option<RelationsSpec>,
}

/// The launcher's reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForkReply {
    /// The ID of the supervisor, or a negative error number.
    pub(super) result: i32,
    /// The ID of another child of the agent that has forked the supervisor and exits now, or zero.
    pub(super) helper: i32,
}

impl ForkReply {
    pub(super) fn decode(bytes: [u8; 8]) -> Self {
        let both = i64::from_le_bytes(bytes);
        Self { result: both as i32, helper: (both >> 32) as i32 }
    }

    /// Returns whether the agent has received the reply.
    fn send(control: &OwnedFd, forked: io::Result<i32>, helper: i32) -> bool {
        let result = forked.unwrap_or_else(|error| -error.raw_os_error().unwrap_or(nix::Error::EIO as i32));
        let bytes = [result.to_le_bytes(), helper.to_le_bytes()];
        send(control.as_raw_fd(), bytes.as_flattened(), MsgFlags::MSG_NOSIGNAL).is_ok()
    }
}

/// A process that the launcher has just forked.
pub(super) struct NewSupervisor {
    /// Socket to the agent.
    pub(super) stream: UnixStream,
    /// `/dev/null`, open for reading and writing.
    pub(super) null: File,
    /// Mount namespace of the agent.
    pub(super) mounts: File,
    pub(super) is_reusable: bool,
    pub(super) relations: Option<Relations>,
}

/// The process in which [`fork`] has returned.
enum Forked {
    /// The launcher, with the ID of the supervisor.
    Launcher(i32),
    /// The launcher, whose helper replies.
    Delegated,
    Supervisor(Option<Relations>),
}

/// Serves requests until the agent exits, and then returns `None`. Also returns in each supervisor that it forks.
///
/// # Errors
/// The standard input is not a socket to an agent, or this process has several threads.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub(super) fn serve() -> io::Result<Option<NewSupervisor>> {
    if std::fs::read_dir("/proc/self/task")?.count() > 1 {
        return Err(io::Error::other("a process with several threads cannot be forked"));
    }
    let control = io::stdin().as_fd().try_clone_to_owned()?;
    let null = File::options().read(true).write(true).open("/dev/null")?;
    let mounts = File::open("/proc/self/ns/mnt")?;
    // Processes in containers must not find this socket as their standard input.
    nix::unistd::dup2_stdin(&null)?;
    inherited::reset();
    // Signals that a terminal sends to the agent's process group must not reach the launcher.
    os::new_session()?;
    // Forked processes inherit the source of randomness, so the launcher initializes it once for all of them.
    let _ = libactor::entropy();
    crate::launch::seccomp::prepare();
    let mut message = vec![0; MAX_REQUEST_BYTES];
    while let (length @ 1.., descriptors) = receive_descriptors(&control, &mut message)? {
        let request: ForkRequest = serde_json::from_slice(&message[..length])?;
        let is_reusable = request.is_reusable;
        let mut descriptors = descriptors.into_iter();
        let stream = descriptors.next().ok_or(io::ErrorKind::InvalidData)?.into();
        let forked = match fork(request, descriptors, &control) {
            Ok(Forked::Supervisor(relations)) => {
                return Ok(Some(NewSupervisor { stream, null, mounts, is_reusable, relations }));
            }
            Ok(Forked::Delegated) => continue,
            Ok(Forked::Launcher(pid)) => Ok(pid),
            Err(error) => Err(error),
        };
        if !ForkReply::send(&control, forked, 0) {
            break;
        }
    }
    Ok(None)
}

fn fork(
    request: ForkRequest,
    mut descriptors: impl Iterator<Item = OwnedFd>,
    control: &OwnedFd,
) -> io::Result<Forked> {
    let ForkRequest { flags, has_cgroup, relations, .. } = request;
    let cgroup = has_cgroup.then(|| descriptors.next().ok_or(io::ErrorKind::InvalidData)).transpose()?;
    let relations = relations.map(|spec| Relations::open(spec, flags, descriptors.collect())).transpose()?;
    let clone = || syscalls::clone_process(flags, cgroup.as_ref().map(AsFd::as_fd));
    let Some(nested) = relations.as_ref().filter(|relations| relations.shares_processes()) else {
        return Ok(clone()?.map_or(Forked::Supervisor(relations), Forked::Launcher));
    };
    // Without root, the launcher could not return from the parent's PID namespace.
    if syscalls::clone_process(syscalls::CLONE_PARENT, None)?.is_some() {
        return Ok(Forked::Delegated);
    }
    let Some(forked) = nested.join_processes().and_then(|()| clone()).transpose() else {
        return Ok(Forked::Supervisor(relations));
    };
    ForkReply::send(control, forked, std::process::id().cast_signed());
    syscalls::exit(0)
}
