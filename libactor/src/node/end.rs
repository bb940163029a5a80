//! Waiting for the end of actors, and stopping them behind their queued messages.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::join_all;

use super::Node;
use crate::Pid;
use crate::actor::{Accepted, ActorEntry, FINISH, Finish};
use crate::sync::read;

impl Node {
    /// Waits until an actor of any node has ended: until its name is free again, its process has died, or its node does not
    /// respond. Returns at once if there is no such actor.
    ///
    /// # Cancel safety
    /// The future can be dropped at any time.
    pub async fn ended(&self, pid: &Pid) {
        // Not an actor: nothing can be sent to it, but it can have links.
        let watcher =
            ActorEntry::new(("", self.address()), self.next_number(), 1, Arc::new(Accepted::default()));
        let _unlink = DropLinks { node: self, incarnation: watcher.incarnation };
        self.link(&watcher, pid);
        let mut notices = VecDeque::new();
        poll_fn(|task| {
            watcher.mailbox.take(&mut notices, task);
            if notices.is_empty() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Lets an actor of this node handle the messages that are in its mailbox now, then stops it, and returns when it has
    /// ended. Later messages are dropped. Returns `false` if there is no such actor.
    ///
    /// # Cancel safety
    /// If the future is dropped, the actor may stop nevertheless.
    pub async fn finish(&self, name: &str) -> bool {
        let Some(entry) = self.entry(name) else { return false };
        // An error means that the actor has stopped by itself.
        let _ = entry.mailbox.send(FINISH, Finish).await;
        self.ended(&entry.pid).await;
        true
    }

    /// Shuts the node down as [`Node::shutdown`] does, but first lets all actors handle the messages that are in their
    /// mailboxes now, for at most `limit` of the node's clock.
    pub async fn shutdown_gracefully(&self, limit: Duration) {
        self.readiness().set_stopping();
        let entries: Vec<_> = read(&self.0.actors).values().cloned().collect();
        let finished = join_all(entries.iter().map(|entry| async {
            // An error means that the actor has stopped by itself.
            let _ = entry.mailbox.send(FINISH, Finish).await;
            self.ended(&entry.pid).await;
        }));
        tokio::select! {
            _ = finished => {}
            () = self.clock().sleep(limit) => {
                tracing::warn!("some actors of {} did not handle all messages in time", self.address());
            }
        }
        self.shutdown().await;
    }
}

/// Guard that removes the links of a waiting task.
struct DropLinks<'a> {
    node: &'a Node,
    incarnation: u64,
}

impl Drop for DropLinks<'_> {
    fn drop(&mut self) {
        self.node.drop_links_of(self.incarnation);
    }
}
