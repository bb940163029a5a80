//! The processes that have the account of a local cluster's owner, but do not act for that person.
//!
//! Root in an image is the owner on the host, and slirp4netns opens the connections of containers as the owner. The
//! kernel's record of a socket's user therefore proves nothing about the sockets of these processes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;

use libactor::security::GuestSockets;
use libactor::sync::lock;
use linux::procfs;
use protocol::ContainerId;

use super::process_tree::identity;

/// The first process of a tree of guests.
#[derive(Debug)]
struct GuestTree {
    start_time: u64,
    /// Absent for slirp4netns.
    container_id: Option<ContainerId>,
}

/// The guests of all agents in this process.
#[derive(Debug, Default)]
pub struct GuestProcesses(Mutex<BTreeMap<i32, GuestTree>>);

impl GuestProcesses {
    /// Adds a child of this process with all its future descendants, until it ends.
    pub(crate) fn add(&self, pid: i32, container_id: Option<ContainerId>) {
        let mut trees = lock(&self.0);
        trees.retain(|pid, tree| identity::start_time(*pid) == Some(tree.start_time));
        trees.insert(
            pid,
            GuestTree { start_time: identity::start_time(pid).unwrap_or_default(), container_id },
        );
    }

    /// Reports whether the processes of a container are guests.
    pub(crate) fn includes(&self, container_id: &ContainerId) -> bool {
        lock(&self.0).values().any(|tree| tree.container_id.as_ref() == Some(container_id))
    }

    fn processes(&self) -> Vec<i32> {
        let mut trees = lock(&self.0);
        trees.retain(|pid, tree| identity::start_time(*pid) == Some(tree.start_time));
        let mut found = Vec::from_iter(trees.keys().copied());
        drop(trees);
        if !found.is_empty() && !procfs::lists_children() {
            let all = procfs::processes().unwrap_or_default();
            found.extend(procfs::descendants(&all, found.clone()));
            return found;
        }
        let mut next = 0;
        while let Some(pid) = found.get(next).copied() {
            found.extend(procfs::children(pid));
            next += 1;
        }
        found
    }
}

impl GuestSockets for GuestProcesses {
    fn contains(&self, inode: u32) -> bool {
        self.processes().into_iter().any(|pid| {
            let sockets = procfs::socket_inodes(&PathBuf::from(format!("/proc/{pid}")));
            sockets.into_iter().flatten().flatten().any(|found| found == Some(inode.into()))
        })
    }
}
