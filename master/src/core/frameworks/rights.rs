//! The effects of a change of teams and users on the frameworks.

use std::sync::Arc;

use access::Directory;
use protocol::Owner;

use crate::core::turn::Turn;
use crate::core::{Master, PeerState};

impl Master {
    /// Applies new teams and users. A scheduler that could not subscribe now is disconnected, and its tasks continue
    /// for its failover timeout. The frameworks of a team that no longer exists are removed.
    pub(in crate::core) fn update_directory(&mut self, turn: &mut Turn<'_>, directory: Arc<Directory>) {
        if !self.permissions.policy().separates_teams() {
            self.permissions.set_directory(directory);
            return;
        }
        // An administrator's scheduler can have a principal that never had any rights.
        let denied_before = self.permissions.denied_frameworks(&self.frameworks);
        self.permissions.set_directory(directory);
        for (id, reason) in self.permissions.denied_frameworks(&self.frameworks) {
            let Some(framework) = self.frameworks.get(&id) else { continue };
            let is_orphan =
                self.permissions.policy().directory.is_dissolved(&Owner::of_framework(&framework.info).team);
            let is_newly_denied = !denied_before.contains_key(&id);
            if let Some(pid) = framework.pid.clone().filter(|_| is_orphan || is_newly_denied) {
                tracing::info!(framework_id = %id, %reason, "scheduler disconnected: its rights were withdrawn");
                self.reject_scheduler(turn, &id, &pid, &reason.0);
                turn.unlink(pid.clone());
                self.scheduler_disconnected(turn, &pid, PeerState::Exited);
            }
            if is_orphan && self.frameworks.contains(&id) && !self.is_on_hold() {
                self.remove_framework(turn, &id);
            }
        }
    }
}
