//! Each term has at most one leader.

use std::collections::BTreeMap;

use libactor::sim::SimEvent;
use libactor::{Pid, Time};

use super::Invariant;
use crate::message::GroupMessage;
use crate::{Message, SimulatedCluster};

/// Checks that no two masters lead in the same term.
#[derive(Debug, Default)]
pub struct OneLeaderPerTerm {
    /// The replica that considers itself the leader, by term.
    elected: BTreeMap<u64, Pid>,
    /// The replica that has started a master machine, by term.
    started: BTreeMap<u64, Pid>,
}

impl Invariant for OneLeaderPerTerm {
    fn observe(&mut self, _now: Time, event: &SimEvent<'_, Message>) {
        if let SimEvent::Sent { from, message: Message::Group(GroupMessage::Lead { term, .. }), .. } = event {
            let other = self.started.insert(*term, (*from).clone());
            assert_eq!(other, None, "{from} starts to lead in term {term}, which has a leader");
        }
    }

    fn check(&mut self, cluster: &SimulatedCluster) {
        for (pid, replica) in cluster.replicas() {
            let status = replica.machine().status();
            if status.leader == Some(status.id) {
                let leader = self.elected.entry(status.term).or_insert_with(|| pid.clone());
                assert_eq!(leader, pid, "two replicas lead in term {}", status.term);
            }
        }
    }
}
