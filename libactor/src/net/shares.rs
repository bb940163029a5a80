//! The parts of a node's limits that single users can take. The [policy](crate::security::Policy::share_of) assigns
//! clients to shares.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::Identity;
use crate::limits::{SHARE_CONNECTIONS, SHARE_MESSAGE_BYTES};
use crate::sync::lock;

/// The purpose of the permits for the messages that a share has in mailboxes.
pub(super) const MESSAGES: &str = "messages";

/// The shares that are in use.
pub(crate) struct Shares {
    /// Connections of all shares together. The rest is left to the clients without a share.
    connections: Arc<Semaphore>,
    connections_of_one: usize,
    limits: Arc<Mutex<LimitTable>>,
}

/// Semaphores by the name of their share and by their purpose. Each one exists while it has users or permits.
type LimitTable = HashMap<(Arc<str>, &'static str), Weak<Semaphore>>;

/// A request or connection that counts against a share until it is dropped.
pub(crate) struct Charge {
    share: Arc<str>,
    limits: Arc<Mutex<LimitTable>>,
    permits: Vec<OwnedSemaphorePermit>,
}

impl Shares {
    /// Divides three quarters of the connections of a node.
    pub(super) fn new(max_connections: usize) -> Self {
        let shared = (max_connections - max_connections / 4).min(Semaphore::MAX_PERMITS);
        Self {
            connections: Arc::new(Semaphore::new(shared)),
            connections_of_one: SHARE_CONNECTIONS.min(shared.div_ceil(2)),
            limits: Arc::default(),
        }
    }

    /// Returns access to the limits of a share, without counting a connection.
    pub(crate) fn empty_charge(&self, name: String) -> Charge {
        Charge { share: name.into(), limits: self.limits.clone(), permits: Vec::new() }
    }

    /// Counts a request or connection. Returns `None` if this share, or all together, have too many.
    pub(crate) fn charge(&self, name: String) -> Option<Charge> {
        let mut charge = self.empty_charge(name);
        charge.hold(charge.limit("connections", self.connections_of_one).try_acquire_owned().ok()?);
        charge.hold(self.connections.clone().try_acquire_owned().ok()?);
        Some(charge)
    }
}

impl crate::Node {
    /// Reads no messages of a client's [share](crate::security::Policy::share_of) for some time, so that TCP slows down
    /// the client. Does nothing for a client without a share.
    pub fn pause_messages(&self, identity: &Identity, source: IpAddr, pause: Duration) {
        let Some(share) = self.security().policy().and_then(|policy| policy.share_of(identity, source))
        else {
            return;
        };
        let limit = self.connections().shares.empty_charge(share).limit(MESSAGES, SHARE_MESSAGE_BYTES);
        let end = self.clock().sleep(pause);
        crate::task::spawn(async move {
            // Later messages wait behind this request, even before it is granted.
            let occupy = async {
                let _all = limit.acquire_many(SHARE_MESSAGE_BYTES as u32).await;
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = end => {}
                () = occupy => {}
            }
        });
    }
}

impl Charge {
    /// Returns the share's permits for one purpose. The first call sets their number.
    pub(crate) fn limit(&self, purpose: &'static str, permits: usize) -> Arc<Semaphore> {
        let create = || Arc::new(Semaphore::new(permits.min(Semaphore::MAX_PERMITS)));
        let mut limits = lock(&self.limits);
        if limits.len() == limits.capacity() {
            limits.retain(|_, limit| limit.strong_count() > 0);
        }
        let entry = limits.entry((self.share.clone(), purpose)).or_default();
        let limit = entry.upgrade().unwrap_or_else(create);
        *entry = Arc::downgrade(&limit);
        limit
    }

    /// Releases a permit together with this charge.
    pub(crate) fn hold(&mut self, permit: OwnedSemaphorePermit) {
        self.permits.push(permit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_leaves_connections_to_others_and_all_leave_some_to_administrators() {
        let shares = Shares::new(8);
        let take_all = |name: &str| std::iter::from_fn(|| shares.charge(name.into())).collect::<Vec<_>>();
        let taken = ["alice", "bob", "carol"].map(take_all);
        assert_eq!(taken.each_ref().map(Vec::len), [3, 3, 0]);
        drop(taken);
        assert_eq!(take_all("carol").len(), 3);
    }

    #[test]
    fn unused_shares_are_forgotten() {
        let shares = Shares::new(8);
        for number in 0..1000 {
            shares.charge(number.to_string()).unwrap();
        }
        assert!(lock(&shares.limits).len() < 10);
    }

    #[test]
    fn permits_count_after_their_connection_has_ended() {
        let shares = Shares::new(8);
        let take = || shares.charge("alice".into()).unwrap().limit("messages", 1).try_acquire_owned();
        let _waiting = take().unwrap();
        assert!(take().is_err());
    }
}
