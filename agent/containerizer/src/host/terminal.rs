//! Pseudo-terminals of containers, and descriptors on sockets.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};
use protocol::wire::v1::TtyInfo;
use serde::{Deserialize, Serialize};

use super::nofollow::{self, Create};
use super::syscalls;

/// Device number of `ptmx`. Source: Linux, `devices.txt`.
const MULTIPLEXER: u64 = nix::sys::stat::makedev(5, 2);

/// Size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TerminalSize {
    pub(crate) rows: u16,
    pub(crate) columns: u16,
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
pub(crate) fn open(size: TerminalSize, neighbor: Option<i32>) -> io::Result<(File, OwnedFd)> {
    let flags = (OFlag::O_NOCTTY | OFlag::O_NONBLOCK).bits();
    let open = |path: &Path| File::options().read(true).write(true).custom_flags(flags).open(path);
    let inside = neighbor.and_then(multiplexer_of).and_then(|device| open(&path_of(&device)).ok());
    let master = inside.map_or_else(|| open(Path::new("/dev/ptmx")), Ok)?;
    syscalls::resize_terminal(master.as_fd(), size.rows, size.columns)?;
    let device = syscalls::open_terminal_device(master.as_fd())?;
    Ok((master, device))
}

fn multiplexer_of(pid: i32) -> Option<File> {
    let root = nofollow::open_directory(Path::new(&format!("/proc/{pid}/root"))).ok()?;
    let device = File::from(nofollow::open_below(&root, Path::new("dev/pts/ptmx"), Create::Nothing).ok()?);
    let about = device.metadata().ok()?;
    (about.file_type().is_char_device() && about.rdev() == MULTIPLEXER).then_some(device)
}

fn path_of(file: &impl AsRawFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Calls a function with another path to the same socket, because the kernel accepts only about 100 bytes.
pub fn with_short_path<T>(socket: &Path, call: impl FnOnce(PathBuf) -> io::Result<T>) -> io::Result<T> {
    let (directory, name) = socket.parent().zip(socket.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    let directory = nofollow::open_directory(directory)?;
    call(path_of(&directory).join(name))
}

/// Sends a short message with at most three descriptors.
pub(crate) fn send_descriptors(socket: &UnixStream, message: &[u8], descriptors: &[RawFd]) -> io::Result<()> {
    let rights = [ControlMessage::ScmRights(descriptors)];
    sendmsg::<()>(socket.as_raw_fd(), &[IoSlice::new(message)], &rights, MsgFlags::MSG_NOSIGNAL, None)?;
    Ok(())
}

/// Receives a message of [`send_descriptors`]. Returns its length and the descriptors.
pub(crate) fn receive_descriptors(
    socket: &impl AsRawFd,
    message: &mut [u8],
) -> io::Result<(usize, Vec<OwnedFd>)> {
    let (mut parts, mut rights) = ([IoSliceMut::new(message)], nix::cmsg_space!([RawFd; 3]));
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
