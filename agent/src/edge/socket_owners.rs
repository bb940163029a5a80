//! Determines whether a connection belongs to a container: one of its processes has the socket. Executors without a token can only
//! speak for the container in which they run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use containerizer::Meter;
use libactor::sync::lock;
use linux::procfs::socket_inodes;
use protocol::ContainerId;

use super::limits::MAX_KNOWN_SOCKETS;

/// Containers of sockets.
pub(crate) struct SocketOwners {
    meter: Option<Arc<dyn Meter>>,
    /// Containers that were found before, by the inode of the socket. The kernel reuses an inode only after billions of others.
    known: Arc<Mutex<BTreeMap<u32, ContainerId>>>,
}

impl SocketOwners {
    pub(crate) fn new(meter: Option<Arc<dyn Meter>>) -> Self {
        Self { meter, known: Arc::default() }
    }

    /// Reports whether a process of a container has a socket, given its inode and the container's main process. Containerizers
    /// that do not know their processes own every socket.
    pub(crate) async fn is_in(&self, inode: u32, container_id: &ContainerId, main: u32) -> bool {
        let Some(meter) = self.meter.clone() else { return true };
        let known = self.known.clone();
        let container_id = container_id.clone();
        if lock(&known).get(&inode) == Some(&container_id) {
            return true;
        }
        // Reading the files of processes may take some milliseconds.
        let search = tokio::task::spawn_blocking(move || {
            let Some(processes) = meter.processes(&container_id, main) else { return true };
            let is_owner = processes.into_iter().any(|pid| has_socket(pid, inode));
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

fn has_socket(pid: i32, inode: u32) -> bool {
    socket_inodes(format!("/proc/{pid}").as_ref())
        .is_ok_and(|files| files.flatten().any(|found| found == Some(inode.into())))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::fd::AsRawFd;

    use super::*;
    use containerizer::plan::Usage;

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
            assert!(owners.is_in(inode, &"own".into(), own).await);
            assert!(!owners.is_in(inode, &"other".into(), own).await);
        }
        assert!(!owners.is_in(0, &"own".into(), own).await);
    }
}
