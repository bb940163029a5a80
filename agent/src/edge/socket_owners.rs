//! Determines whether a connection belongs to a container: one of its processes has the socket. Executors without a token can only
//! speak for the container in which they run.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use agent_base::interface::Meter;
use libactor::sync::lock;
use libactor::turns::Turns;
use linux::procfs::socket_inodes;
use protocol::ContainerId;

use super::limits::{MAX_KNOWN_SOCKETS, MAX_SEARCHED_DESCRIPTORS};

/// Containers of sockets.
pub(crate) struct SocketOwners {
    meter: Option<Arc<dyn Meter>>,
    /// Containers that were found before, by the inode of the socket. The kernel reuses an inode only after billions of others.
    known: Arc<Mutex<BTreeMap<u32, ContainerId>>>,
    /// The searches in progress, by the users of their sockets.
    searches: Turns<u32>,
}

impl SocketOwners {
    pub(crate) fn new(meter: Option<Arc<dyn Meter>>) -> Self {
        Self { meter, known: Arc::default(), searches: Turns::new(1, 1) }
    }

    /// Reports whether a process of a container has a socket, given its inode, its user and the container's main process.
    /// Containerizers that do not know their processes own every socket.
    pub(crate) async fn is_in(&self, inode: u32, user: u32, container_id: &ContainerId, main: u32) -> bool {
        let Some(meter) = self.meter.clone() else { return true };
        let known = self.known.clone();
        let container_id = container_id.clone();
        if lock(&known).get(&inode) == Some(&container_id) {
            return true;
        }
        let turn = self.searches.acquire(user).await;
        // Reading the files of processes may take some milliseconds.
        let search = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let Some(processes) = meter.processes(&container_id, main) else { return true };
            let is_owner = has_socket(processes, inode, MAX_SEARCHED_DESCRIPTORS);
            if is_owner {
                let mut known = lock(&known);
                if known.len() >= MAX_KNOWN_SOCKETS {
                    known.clear();
                }
                known.insert(inode, container_id);
            }
            is_owner
        });
        search.await.unwrap_or(false)
    }
}

/// Searches the first descriptors of some processes, oldest process first, because the executor starts all others.
fn has_socket(mut processes: Vec<i32>, inode: u32, max_descriptors: usize) -> bool {
    processes.sort_unstable();
    let directories = Vec::from_iter(processes.iter().map(|pid| PathBuf::from(format!("/proc/{pid}"))));
    let descriptors = directories.iter().filter_map(|directory| socket_inodes(directory).ok()).flatten();
    descriptors.take(max_descriptors).flatten().any(|found| found == Some(inode.into()))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::fd::AsRawFd;

    use super::*;
    use agent_base::plan::Usage;

    /// This process is the only one of the container `own`.
    struct OwnProcess;

    impl Meter for OwnProcess {
        fn read(&self, _: &[(ContainerId, u32)]) -> BTreeMap<ContainerId, Usage> {
            BTreeMap::new()
        }

        fn processes(&self, container_id: &ContainerId, main: u32) -> Option<Vec<i32>> {
            Some(if container_id.as_str() == "own" { vec![main.cast_signed()] } else { vec![1] })
        }
    }

    #[tokio::test]
    async fn socket_belongs_to_the_container_of_its_process() {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let link = std::fs::read_link(format!("/proc/self/fd/{}", socket.as_raw_fd())).unwrap();
        let inode = link.to_str().unwrap().trim_matches(|letter: char| !letter.is_ascii_digit());
        let inode = inode.parse().unwrap();
        let own = std::process::id();
        let owners = SocketOwners::new(Some(Arc::new(OwnProcess)));
        // The second time, the container is known.
        for _ in 0..2 {
            assert!(owners.is_in(inode, 0, &"own".into(), own).await);
            assert!(!owners.is_in(inode, 0, &"other".into(), own).await);
        }
        assert!(!owners.is_in(0, 0, &"own".into(), own).await);
        assert!(!has_socket(vec![own.cast_signed()], inode, 1), "the search must end at its limit");
    }
}
