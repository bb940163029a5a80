//! Pseudo-terminals of containers, and descriptors on sockets.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use linux::task_dir::{Create, TaskDir};
use nix::fcntl::OFlag;
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};
use protocol::wire::v1::TtyInfo;
use serde::{Deserialize, Serialize};

use super::syscalls;

/// Device number of `ptmx`. Source: Linux, `devices.txt`.
const MULTIPLEXER_MAJOR: u32 = 5;
const MULTIPLEXER_MINOR: u32 = 2;

/// Size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalSize {
    pub rows: u16,
    pub columns: u16,
}

impl From<TtyInfo> for TerminalSize {
    fn from(info: TtyInfo) -> Self {
        let (rows, columns) = info.window_size.map_or((24, 80), |size| (size.rows, size.columns));
        let limited = |count| u16::try_from(count).unwrap_or(u16::MAX);
        Self { rows: limited(rows), columns: limited(columns) }
    }
}

/// Creates a terminal. Returns its master, which does not block, and the device for the container. If the process
/// `neighbor` has terminals of its own, the new one is among them, so that programs there find its name.
pub fn open(size: TerminalSize, neighbor: Option<i32>) -> io::Result<(File, OwnedFd)> {
    let inside = neighbor.and_then(|pid| open_multiplexer_of(pid).ok());
    let master = inside.map_or_else(open_multiplexer_of_host, Ok)?;
    syscalls::resize_terminal(master.as_fd(), size.rows, size.columns)?;
    let device = syscalls::open_terminal_device(master.as_fd())?;
    Ok((master, device))
}

#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn open_multiplexer_of_host() -> io::Result<File> {
    let flags = (OFlag::O_NOCTTY | OFlag::O_NONBLOCK).bits();
    File::options().read(true).write(true).custom_flags(flags).open("/dev/ptmx")
}

fn open_multiplexer_of(pid: i32) -> io::Result<File> {
    let root = TaskDir::open_trusted(Path::new(&format!("/proc/{pid}/root")))?;
    root.resolve("dev/pts/ptmx", Create::Nothing)?.open_device(MULTIPLEXER_MAJOR, MULTIPLEXER_MINOR)
}

/// Calls a function with another path to the same socket, because the kernel accepts only about 100 bytes.
pub fn with_short_path<T>(socket: &Path, call: impl FnOnce(PathBuf) -> io::Result<T>) -> io::Result<T> {
    let (directory, name) = socket.parent().zip(socket.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    let directory = TaskDir::open_trusted(directory)?;
    call(Path::new("/proc/self/fd").join(directory.as_fd().as_raw_fd().to_string()).join(name))
}

/// Sends a short message with at most three descriptors.
pub fn send_descriptors(socket: &UnixStream, message: &[u8], descriptors: &[RawFd]) -> io::Result<()> {
    let rights = [ControlMessage::ScmRights(descriptors)];
    sendmsg::<()>(socket.as_raw_fd(), &[IoSlice::new(message)], &rights, MsgFlags::MSG_NOSIGNAL, None)?;
    Ok(())
}

/// Receives a message with up to five descriptors. Returns its length and the descriptors.
pub fn receive_descriptors(socket: &impl AsRawFd, message: &mut [u8]) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut parts = [IoSliceMut::new(message)];
    let mut rights = nix::cmsg_space!([RawFd; 5]);
    let received =
        recvmsg::<()>(socket.as_raw_fd(), &mut parts, Some(&mut rights), MsgFlags::MSG_CMSG_CLOEXEC)?;
    let mut descriptors = Vec::new();
    for part in received.cmsgs()? {
        if let ControlMessageOwned::ScmRights(all) = part {
            descriptors.extend(all.into_iter().map(syscalls::own_received));
        }
    }
    Ok((received.bytes, descriptors))
}
