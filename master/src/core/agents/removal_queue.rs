//! The queue for `--agent_removal_rate_limit`.

use std::collections::{BTreeSet, VecDeque};

use libactor::Time;
use protocol::AgentId;

/// Agents that wait for their turn to become unreachable.
#[derive(Clone, Debug, Default)]
pub(in crate::core) struct RemovalQueue {
    waiting: BTreeSet<AgentId>,
    /// In order. Entries of agents that are no longer in `waiting` are skipped.
    order: VecDeque<AgentId>,
    /// Earliest time for the next one.
    pub(super) next: Time,
}

impl RemovalQueue {
    pub(in crate::core) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(in crate::core) fn waiting(&self) -> &BTreeSet<AgentId> {
        &self.waiting
    }

    /// Returns whether the agent was waiting.
    pub(super) fn remove(&mut self, id: &AgentId) -> bool {
        self.waiting.remove(id)
    }

    pub(super) fn push(&mut self, id: AgentId) {
        if self.order.len() > 2 * self.waiting.len() {
            let mut seen = BTreeSet::new();
            let waiting = &self.waiting;
            self.order.retain(|id| waiting.contains(id) && seen.insert(id.clone()));
        }
        self.order.push_back(id.clone());
        self.waiting.insert(id);
    }

    pub(super) fn pop(&mut self) -> Option<AgentId> {
        while let Some(id) = self.order.pop_front() {
            if self.waiting.remove(&id) {
                return Some(id);
            }
        }
        None
    }
}
