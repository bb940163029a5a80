//! The masters after a recovery: those of the old cluster stop, and those with empty disks become voters.

use libactor::Pid;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};

use super::Replica;
use crate::replication::{Body, Output, Parcel};
use crate::{ClusterId, MemberId};

impl Replica {
    /// Handles a parcel between two generations of a cluster, and returns whether it is one. The older master stops.
    /// The IDs of the two masters do not matter, because a recovery can assign others.
    pub(super) fn fence(&mut self, from: &Pid, parcel: &Parcel, out: &mut Vec<Output>) -> bool {
        let Some((ours, theirs)) = self.identity.cluster.zip(parcel.cluster) else { return false };
        if theirs.supersedes(ours) {
            out.push(Output::Superseded { successor: theirs });
            let message = format!(
                "The cluster was recovered without this master, so its registry is outdated. To let it join again, run: \
                 meseta cluster master repair --work_dir=DIR --from-peer={}",
                from.address()
            );
            self.end(message, true, out);
            return true;
        }
        let is_outdated = ours.supersedes(theirs);
        if is_outdated && !matches!(parcel.body, Body::NotWanted { .. }) {
            self.reject(
                from,
                "its registry is from before the recovery of the cluster",
                Some(parcel.from),
                out,
            );
        }
        is_outdated
    }

    /// Lets a learner of a recovered cluster vote once it has caught up, if it takes the place of a former master
    /// with the same ID.
    pub(super) fn promote_awaited_master(&mut self) {
        let leads = self.leader_term.as_ref().is_some_and(|term| term.announced);
        let is_changing = self.change.is_some()
            || self.node.raft.has_pending_conf()
            || !self.members.voters_outgoing.is_empty();
        if !leads || is_changing || !self.identity.cluster.is_some_and(ClusterId::is_recovered) {
            return;
        }
        let is_ready = |id: &MemberId| {
            let has_known_disk = self.state.masters.get(id).is_some_and(|member| member.disk.is_some());
            has_known_disk && self.state.former_masters.contains_key(id) && self.has_caught_up(*id)
        };
        let Some(id) = self.members.learners.iter().copied().map(MemberId).find(is_ready) else { return };
        let single =
            ConfChangeSingle { change_type: ConfChangeType::AddNode, node_id: id.0, ..Default::default() };
        let change = ConfChangeV2 { changes: vec![single].into(), ..Default::default() };
        match self.node.propose_conf_change(Vec::new(), change) {
            Ok(()) => tracing::info!(%id, "master has caught up, and becomes a voter"),
            Err(error) => tracing::debug!(%id, %error, "cannot promote a master yet"),
        }
    }
}
