//! The ledgers that the agents report after a restore.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::recovery::Ledger;
use protocol::{AgentId, Task};

/// Maximum number of pages of all ledgers together: about 500 MB if all are full.
const MAX_PAGES: usize = 750_000;

/// The reports of the agents, with the tasks that have ended since.
#[derive(Debug, Default)]
pub(super) struct Ledgers(BTreeMap<AgentId, Arc<Ledger>>);

impl Ledgers {
    pub(super) fn get(&self, id: &AgentId) -> Option<&Arc<Ledger>> {
        self.0.get(id)
    }

    /// Stores the newest pages of a ledger, as many as each agent of the cluster can have.
    pub(super) fn insert(&mut self, id: &AgentId, mut ledger: Ledger, agent_count: usize) {
        while ledger.pages.len() > MAX_PAGES / agent_count.max(1)
            && let Some((_, page)) = ledger.pages.pop_first()
        {
            ledger.dropped_until = ledger.dropped_until.max(page.entries.iter().map(|entry| entry.at).max());
        }
        self.0.insert(id.clone(), Arc::new(ledger));
    }

    /// Returns whether the agent had a ledger.
    pub(super) fn remove(&mut self, id: &AgentId) -> bool {
        self.0.remove(id).is_some()
    }

    /// Adds a task to the ledger of its agent, if the task has ended.
    pub(super) fn record_end(&mut self, task: &Task) {
        if task.state.is_terminal()
            && let Some(ledger) = self.0.get_mut(&task.agent_id)
        {
            Arc::make_mut(ledger).record(task);
        }
    }
}
