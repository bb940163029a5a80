//! The processes that have the account of a local cluster's owner, but do not act for that person.
//!
//! Root in an image is the owner on the host, and slirp4netns opens the connections of containers as the owner. The
//! kernel's record of a socket's user therefore proves nothing about the sockets of these processes.
//!
//! A program in an image can hide its socket from every search, for example in a message to itself. While an image runs
//! in the host's network, a socket therefore counts as a guest's unless it is found in another process.

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;

use libactor::security::GuestSockets;
use libactor::sync::lock;
use linux::procfs::Stat;
use protocol::ContainerId;

use super::process_tree::identity;
use super::socket_holders::{self, HolderSearch};

/// Maximum number of ancestors that are read for one process.
const MAX_ANCESTORS: usize = 256;

/// The first process of a tree of guests.
#[derive(Debug)]
struct GuestTree {
    start_time: u64,
    /// Absent for slirp4netns.
    container_id: Option<ContainerId>,
}

/// The guests of all agents in this process.
#[derive(Debug, Default)]
pub struct GuestProcesses {
    trees: Mutex<BTreeMap<i32, GuestTree>>,
    search: HolderSearch,
}

impl GuestProcesses {
    /// Prepares this process for a user namespace of its own. It must have no other threads.
    ///
    /// # Errors
    /// No process can be started.
    pub fn prepare_for_namespace(&self) -> io::Result<()> {
        self.search.move_to_helper()
    }

    /// Adds a child of this process with all its future descendants, until it ends.
    pub fn add(&self, pid: i32, container_id: Option<ContainerId>) {
        let mut trees = lock(&self.trees);
        trees.retain(|pid, tree| tree.may_run(*pid));
        trees.insert(
            pid,
            GuestTree { start_time: identity::start_time(pid).unwrap_or_default(), container_id },
        );
    }

    /// Reports whether the processes of a container are guests.
    pub fn includes(&self, container_id: &ContainerId) -> bool {
        lock(&self.trees).values().any(|tree| tree.container_id.as_ref() == Some(container_id))
    }
}

impl GuestTree {
    /// An entry of `/proc` can also be unreadable for a lack of descriptors, which a guest can cause.
    fn may_run(&self, pid: i32) -> bool {
        match identity::start_time(pid) {
            Some(time) => self.start_time == time || self.start_time == 0,
            None => {
                nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), None) != Err(nix::errno::Errno::ESRCH)
            }
        }
    }
}

/// Reports whether a process certainly descends from none of the roots.
fn is_outside(mut pid: i32, roots: &[i32]) -> bool {
    for _ in 0..MAX_ANCESTORS {
        if roots.contains(&pid) {
            return false;
        }
        if pid <= 1 {
            return true;
        }
        let Some(process) = Stat::read(pid) else { return false };
        pid = process.parent;
    }
    false
}

impl GuestSockets for GuestProcesses {
    fn contains(&self, inode: u32) -> bool {
        let mut trees = lock(&self.trees);
        trees.retain(|pid, tree| tree.may_run(*pid));
        let has_image = trees.values().any(|tree| tree.container_id.is_some());
        let roots = Vec::from_iter(trees.keys().copied());
        drop(trees);
        let lacks_socket = |slirp: &i32| matches!(socket_holders::holds(*slirp, inode), Ok(false));
        if !has_image && roots.iter().all(lacks_socket) {
            return false;
        }
        !self.search.find(inode).is_some_and(|holder| is_outside(holder, &roots))
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;
    use std::process::Command;

    use nix::sys::stat::fstat;

    use super::*;

    #[test]
    fn socket_is_that_of_a_guest_unless_another_process_has_it() {
        let inode = |socket: &UnixStream| u32::try_from(fstat(socket).unwrap().st_ino).unwrap();
        let (own, given) = UnixStream::pair().unwrap();
        let of_guest = inode(&given);
        let mut guest = Command::new("cat").stdin(OwnedFd::from(given)).spawn().unwrap();
        let guests = GuestProcesses::default();
        let nowhere = u32::MAX;
        assert!(!guests.contains(nowhere));
        guests.add(guest.id().cast_signed(), Some("image".into()));
        assert!(guests.contains(of_guest) && guests.contains(nowhere));
        assert!(!guests.contains(inode(&own)));
        drop(own);
        guest.wait().unwrap();
        assert!(!guests.contains(nowhere));
    }
}
