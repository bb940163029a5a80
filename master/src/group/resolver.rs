//! Resolves the host names of masters.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use libactor::{Pid, ShellHandle};
use tokio::sync::Semaphore;

use registry::MemberId;
use registry::replication::{self, Input};

/// Maximum number of concurrent lookups. Not in Mesos. Each one occupies a thread, possibly for a while.
const MAX_LOOKUPS: usize = 4;

/// Resolves host names outside of the machine.
pub(super) struct Resolver {
    threads: Arc<Semaphore>,
    /// Lookups in progress; a repeated request is ignored.
    open: Arc<Mutex<BTreeSet<(MemberId, String)>>>,
}

impl Resolver {
    pub(super) fn new() -> Self {
        Self { threads: Arc::new(Semaphore::new(MAX_LOOKUPS)), open: Arc::default() }
    }

    /// Resolves the address of a master and reports the result to the replica.
    pub(super) fn start(&self, id: MemberId, address: String, replica: &ShellHandle<Input>) {
        if !lock(&self.open).insert((id, address.clone())) {
            return;
        }
        let threads = self.threads.clone();
        let open = self.open.clone();
        let replica = replica.clone();
        libactor::task::spawn(async move {
            let found = find(&threads, &address, replica.me().node().address()).await;
            if found.is_none() {
                tracing::warn!(master = %id, address, "cannot resolve the host name of a master");
            }
            lock(&open).remove(&(id, address));
            let pid = found.map(|found| Pid::new(replication::NAME, found));
            // An error means that the replica has stopped.
            let _ = replica.feed(Input::Resolved { id, pid }).await;
        });
    }
}

/// Resolves `host:port`. Prefers an address of the same family as this node's.
async fn find(threads: &Semaphore, address: &str, own: SocketAddr) -> Option<SocketAddr> {
    if let Ok(address) = address.parse() {
        return Some(address);
    }
    let _turn = threads.acquire().await.ok()?;
    let found: Vec<_> = tokio::net::lookup_host(address).await.ok()?.collect();
    let alike = found.iter().find(|found| found.is_ipv4() == own.is_ipv4());
    alike.or(found.first()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn host_names_are_resolved() {
        let threads = Semaphore::new(1);
        let own: SocketAddr = "127.0.0.1:5050".parse().unwrap();
        let of = async |text: &str| find(&threads, text, own).await;
        assert_eq!(of("10.0.0.1:5050").await, Some("10.0.0.1:5050".parse().unwrap()));
        assert_eq!(of("localhost:5051").await, Some("127.0.0.1:5051".parse().unwrap()));
        for nothing in ["", "localhost", "no such host:5050"] {
            assert_eq!(of(nothing).await, None, "{nothing}");
        }
    }
}
