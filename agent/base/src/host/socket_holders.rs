//! Finds the process that has a socket.
//!
//! A process in a user namespace cannot read the descriptors of its user's other programs. A helper that has stayed outside
//! searches for it, and ends with it.

use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use libactor::sync::lock;
use linux::procfs;
use nix::sys::wait::waitpid;
use nix::unistd::{self, Pid};

use super::syscalls;

/// Time in which the helper must answer.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Searches in this process, or in a helper.
#[derive(Debug, Default)]
pub(super) struct HolderSearch {
    helper: OnceLock<Mutex<UnixStream>>,
}

impl HolderSearch {
    /// Starts the helper. This process must have no other threads.
    pub(super) fn move_to_helper(&self) -> io::Result<()> {
        let (own, remote) = UnixStream::pair()?;
        own.set_read_timeout(Some(SEARCH_TIMEOUT))?;
        own.set_write_timeout(Some(SEARCH_TIMEOUT))?;
        let Some(child) = syscalls::clone_process(0, None)? else {
            // The helper is no child of the cluster, which takes unknown children for the orphans of tasks.
            if matches!(syscalls::clone_process(0, None), Ok(None)) {
                become_helper(&remote);
            }
            syscalls::exit(0);
        };
        waitpid(Pid::from_raw(child), None)?;
        self.helper.get_or_init(|| Mutex::new(own));
        Ok(())
    }

    /// Returns a process that has the socket with an inode, if one can be found.
    pub(super) fn find(&self, inode: u32) -> Option<i32> {
        let own = std::process::id().cast_signed();
        if holds(own, inode).unwrap_or(false) {
            return Some(own);
        }
        let Some(helper) = self.helper.get() else { return search(inode) };
        let found = ask(&mut lock(helper), inode).inspect_err(
            |error| tracing::warn!(%error, "cannot find the process of a client; it needs a login"),
        );
        found.ok().filter(|pid| *pid != 0)
    }
}

/// Reports whether a process has the socket with an inode.
pub(super) fn holds(pid: i32, inode: u32) -> io::Result<bool> {
    for found in procfs::socket_inodes(&PathBuf::from(format!("/proc/{pid}")))? {
        if found? == Some(inode.into()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Most clients are commands that have just started, so the search begins with the highest ID.
fn search(inode: u32) -> Option<i32> {
    procfs::processes().ok()?.into_keys().rev().find(|pid| holds(*pid, inode).unwrap_or(false))
}

/// A request is an inode. Its answer has that inode and the ID of a process, or 0.
fn ask(helper: &mut UnixStream, inode: u32) -> io::Result<i32> {
    helper.write_all(&inode.to_ne_bytes())?;
    loop {
        let mut answer = [[0; 4]; 2];
        helper.read_exact(answer.as_flattened_mut())?;
        // Other answers belong to requests that have timed out.
        if answer[0] == inode.to_ne_bytes() {
            return Ok(i32::from_ne_bytes(answer[1]));
        }
    }
}

/// Returns only after a failure. The helper retains neither the locks nor the output of the cluster.
fn become_helper(cluster: &UnixStream) {
    let replaced = unistd::dup2_stdin(cluster)
        .and_then(|()| unistd::dup2_stdout(cluster))
        .and_then(|()| unistd::dup2_stderr(cluster));
    if replaced.is_ok() {
        drop(syscalls::exit_after_closing_files(|| serve().is_err().into()));
    }
}

fn serve() -> io::Result<()> {
    let mut cluster = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut request = [0; 4];
    while cluster.read_exact(&mut request).is_ok() {
        let holder = search(u32::from_ne_bytes(request)).unwrap_or(0);
        cluster.write_all([request, holder.to_ne_bytes()].as_flattened())?;
    }
    Ok(())
}
