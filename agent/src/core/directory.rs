//! The agent's copy of the directory of the network `cluster`.

use std::sync::Arc;

use protocol::FrameworkId;
use protocol::directory::{DIRECTORY_EXECUTOR, DirectoryReceipt, DirectoryUpdate, NetworkDirectory};
use protocol::messages::AgentCall;

use super::{Agent, Output};

/// A directory with the digest by which the scheduler names it.
#[derive(Clone, Debug, Default)]
pub(super) struct ReceivedDirectory {
    digest: Option<u64>,
    content: Arc<NetworkDirectory>,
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
}

impl Agent {
    /// Returns the directory, once this process has received one.
    pub fn directory(&self) -> Option<&Arc<NetworkDirectory>> {
        self.directory.digest.map(|_| &self.directory.content)
    }

    pub(super) fn update_directory(
        &mut self,
        framework_id: FrameworkId,
        update: &[u8],
        out: &mut Vec<Output>,
    ) {
        let digest = match serde_json::from_slice(update) {
            Ok(update) => self.directory.apply(update),
            Err(error) => {
                tracing::warn!(%error, "ignoring an invalid directory of the network");
                return;
            }
        };
        let Some(to) = self.master().cloned() else { return };
        let data =
            serde_json::to_vec(&DirectoryReceipt { digest }).expect("a receipt must be valid JSON").into();
        let call = AgentCall::Message { framework_id, executor_id: DIRECTORY_EXECUTOR.into(), data };
        out.push(Output::ToMaster { to, call });
    }
}
