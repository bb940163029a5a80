//! The agent's copy of the directory of the network `cluster`.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::FrameworkId;
use protocol::directory::{DIRECTORY_EXECUTOR, DirectoryReceipt, DirectoryUpdate, NetworkDirectory};
use protocol::messages::AgentCall;

/// A directory with the digest by which the scheduler names it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReceivedDirectory {
    digest: Option<u64>,
    content: Arc<NetworkDirectory>,
    /// The sender of the last update.
    scheduler: Option<FrameworkId>,
    blocked_ports: BTreeSet<u16>,
}

impl ReceivedDirectory {
    /// Returns the new digest, unless the update is for another directory.
    fn apply(&mut self, update: DirectoryUpdate) -> Option<u64> {
        if self.digest == Some(update.digest) {
            return self.digest;
        }
        if update.base.is_some() && update.base != self.digest {
            return None;
        }
        self.digest = Some(update.digest);
        update.apply(Arc::make_mut(&mut self.content));
        self.digest
    }

    pub(crate) fn content(&self) -> Option<&Arc<NetworkDirectory>> {
        self.digest.map(|_| &self.content)
    }

    /// Applies an update in JSON, and returns the receipt for the scheduler unless the update is invalid.
    pub(crate) fn receive(&mut self, framework_id: FrameworkId, update: &[u8]) -> Option<AgentCall> {
        let update = serde_json::from_slice(update)
            .inspect_err(|error| tracing::warn!(%error, "ignoring an invalid directory of the network"));
        let digest = self.apply(update.ok()?);
        self.scheduler = Some(framework_id);
        self.receipt(digest)
    }

    /// Returns the receipt that reports these ports, unless no scheduler has sent a directory yet.
    pub(crate) fn set_blocked_ports(&mut self, ports: BTreeSet<u16>) -> Option<AgentCall> {
        self.blocked_ports = ports;
        self.receipt(self.digest)
    }

    fn receipt(&self, digest: Option<u64>) -> Option<AgentCall> {
        let framework_id = self.scheduler.clone()?;
        let receipt = DirectoryReceipt { digest, blocked_ports: self.blocked_ports.clone() };
        let data = serde_json::to_vec(&receipt).expect("a receipt must be valid JSON").into();
        Some(AgentCall::Message { framework_id, executor_id: DIRECTORY_EXECUTOR.into(), data })
    }
}
