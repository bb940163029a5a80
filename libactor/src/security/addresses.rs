//! Addresses of connected nodes. A certificate can name an address that belongs to another node, so two connected nodes never
//! have the same one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio_util::sync::CancellationToken;

use crate::sync::lock;

/// Nodes with a certificate that are connected, by address.
#[derive(Default)]
pub(super) struct HeldAddresses(Mutex<BTreeMap<SocketAddr, Holder>>);

struct Holder {
    node: String,
    connections: usize,
    /// Cancelled when another node gets the address.
    lost: CancellationToken,
}

/// Address of a connected node. Dropping it releases the address when the node has no further connection.
pub(crate) struct HeldAddress {
    all: Arc<HeldAddresses>,
    address: SocketAddr,
    lost: CancellationToken,
}

impl HeldAddresses {
    /// Records a connection of a node. If another node has the address, the one that connects from there (`is_proven`) gets
    /// it: a host may have joined again under another name.
    pub(super) fn hold(
        self: &Arc<Self>,
        address: SocketAddr,
        node: &str,
        is_proven: bool,
    ) -> Option<HeldAddress> {
        let mut all = lock(&self.0);
        if let Some(other) = all.get(&address).filter(|holder| holder.node != node) {
            if !is_proven {
                return None;
            }
            other.lost.cancel();
            all.remove(&address);
        }
        let holder = all.entry(address).or_insert_with(|| Holder {
            node: node.to_owned(),
            connections: 0,
            lost: CancellationToken::new(),
        });
        holder.connections += 1;
        let lost = holder.lost.clone();
        Some(HeldAddress { all: self.clone(), address, lost })
    }
}

impl HeldAddress {
    /// Waits until another node has the address.
    pub(crate) async fn lost(&self) {
        self.lost.cancelled().await;
    }
}

impl Drop for HeldAddress {
    fn drop(&mut self) {
        let mut all = lock(&self.all.0);
        // Otherwise, the record belongs to another node.
        if !self.lost.is_cancelled()
            && let Some(holder) = all.get_mut(&self.address)
        {
            holder.connections -= 1;
            if holder.connections == 0 {
                all.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_nodes_never_have_the_same_address() {
        let all = Arc::<HeldAddresses>::default();
        let address = "10.0.0.2:5051".parse().unwrap();
        let own = all.hold(address, "a", true).unwrap();
        let second = all.hold(address, "a", false).unwrap();
        assert!(all.hold(address, "b", false).is_none(), "b only claims the address");
        drop(own);
        assert!(all.hold(address, "b", false).is_none(), "a is still connected");
        let other = all.hold(address, "b", true).unwrap();
        assert!(second.lost.is_cancelled() && !other.lost.is_cancelled());
        drop(second);
        assert!(all.hold(address, "a", false).is_none(), "b is connected");
        drop(other);
        assert!(lock(&all.0).is_empty());
    }
}
