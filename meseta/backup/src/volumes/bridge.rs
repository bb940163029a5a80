//! Lets a thread that compresses and encrypts use the connections of the node.

use std::io;

use libactor::Node;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::limits::COPY_STALL;

#[derive(Clone)]
pub(super) struct NodeBridge {
    pub(super) node: Node,
    runtime: Handle,
}

impl NodeBridge {
    /// Call it on the node's thread.
    pub(super) fn new(node: &Node) -> Self {
        Self { node: node.clone(), runtime: Handle::current() }
    }

    /// Runs a future on the node's runtime, and blocks for a limited time until it has ended.
    pub(super) fn wait<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        let (sender, result) = oneshot::channel();
        self.runtime.spawn(async move { drop(sender.send(tokio::time::timeout(COPY_STALL, work).await)) });
        let outcome = result.blocking_recv().map_err(|_| io::Error::other("the master is stopping"))?;
        outcome.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "the copy has stalled"))
    }
}
