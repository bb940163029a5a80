//! Invariants over all replicas, checked outside of them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use protocol::{AgentId, UnixTime};

use super::host::pid;
use crate::replication::Replica;
use crate::{MemberId, Operation, State, codec};

#[derive(Debug, Default)]
pub(super) struct CommitLedger {
    /// Operations that were reported as committed.
    pub(super) acknowledged: BTreeSet<AgentId>,
    proposed: u64,
    /// Proposals of each term that have not been reported as committed.
    open: BTreeMap<(MemberId, u64), VecDeque<Operation>>,
    leaders: BTreeMap<u64, MemberId>,
    /// Hash of the registry by the generation of the cluster and the index.
    registries: BTreeMap<(u64, u64), u64>,
    pub(super) ended: BTreeMap<MemberId, (String, bool)>,
}

impl CommitLedger {
    /// Records a new leader. Each term has at most one, and its registry has every acknowledged operation.
    pub(super) fn leads(&mut self, id: MemberId, term: u64, state: &State) {
        let other = self.leaders.insert(term, id);
        assert!(other.is_none(), "{id} leads in term {term}, and {other:?} did");
        assert_eq!(self.leaders.keys().next_back(), Some(&term), "leads begin in the order of their terms");
        let lost: Vec<_> = self.acknowledged.iter().filter(|id| !state.gone.contains_key(id)).collect();
        assert!(lost.is_empty(), "{id} leads in term {term} without {lost:?}");
        self.open.insert((id, term), VecDeque::new());
    }

    pub(super) fn deposed(&mut self, id: MemberId, term: u64) {
        assert!(self.open.remove(&(id, term)).is_some(), "a lead that ends had begun");
    }

    pub(super) fn leading(&self) -> Option<(MemberId, u64)> {
        self.open.keys().max_by_key(|(_, term)| *term).copied()
    }

    pub(super) fn propose(&mut self, id: MemberId, term: u64) -> Operation {
        self.proposed += 1;
        let agent_id = AgentId::from(format!("P{}", self.proposed));
        let operation = Operation::MarkAgentGone { agent_id, since: UnixTime(self.proposed) };
        self.open.get_mut(&(id, term)).expect("who proposes leads").push_back(operation.clone());
        operation
    }

    /// Checks that operations are reported in the order of their proposal, and only in the term that proposed them.
    pub(super) fn committed(&mut self, id: MemberId, term: u64, operations: &[Operation]) {
        let open = self.open.get_mut(&(id, term)).expect("who is told leads");
        for operation in operations {
            assert_eq!(open.pop_front().as_ref(), Some(operation), "in the order of proposing");
            if let Operation::MarkAgentGone { agent_id, .. } = operation {
                self.acknowledged.insert(agent_id.clone());
            }
        }
    }

    /// Checks that replicas with the same applied index have identical bytes.
    pub(super) fn applied(&mut self, replica: &Replica) {
        let hash = crc32fast::hash(&codec::encode_state(replica.state()));
        let generation = replica.state().cluster.map_or(0, |cluster| cluster.lineage().generation);
        let place = self.registries.entry((generation, replica.applied())).or_insert(u64::from(hash));
        assert_eq!(*place, u64::from(hash), "{:?} differs at {}", replica.identity().id, replica.applied());
    }

    /// Forgets the open proposals of a process that has exited.
    pub(super) fn gone(&mut self, process: SocketAddr) {
        self.open.retain(|(id, _), _| pid(id.0).address() != process);
    }

    /// Forgets the open proposals of a member that has crashed.
    pub(super) fn crashed(&mut self, id: MemberId) {
        self.open.retain(|(other, _), _| *other != id);
    }

    pub(super) fn read(&self, state: &Arc<State>, least: &BTreeSet<AgentId>) {
        assert!(
            least.iter().all(|id| state.gone.contains_key(id)),
            "a read has all that was acknowledged before it"
        );
    }
}
