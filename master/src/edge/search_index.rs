//! Indexes with which a search finds the tasks of one name, job or agent.
//!
//! They contain hashes instead of names, so an entry of a task takes 24 bytes. A search must verify what it finds.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use access::SharedMap;
use protocol::{AgentId, Task, TaskId};

use super::sandboxes::found_tasks::names_of;

/// Follows the name of a job in the IDs of its tasks.
pub(super) const NAME_END: char = '.';

/// A value by which something can be found.
#[derive(Clone, Copy, Hash)]
pub(super) enum SearchKey<'a> {
    /// The name of a task, of its job, or of a host.
    Name(&'a str),
    /// The last part of an agent's ID, which all of its forms have.
    Agent(&'a str),
}

impl<'a> SearchKey<'a> {
    /// Returns the key for any form of an agent's ID.
    pub(super) fn agent(id: &'a str) -> Self {
        Self::Agent(id.rsplit('-').next().unwrap_or_default())
    }

    fn hashed(self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

/// IDs by the hashes of their keys. Copies are cheap.
#[derive(Clone, Debug)]
pub(super) struct SearchIndex<Id>(SharedMap<(u64, Id), ()>);

impl<Id> Default for SearchIndex<Id> {
    fn default() -> Self {
        Self(SharedMap::default())
    }
}

impl<Id: Ord + Clone> SearchIndex<Id> {
    /// Returns the IDs that may have a key.
    pub(super) fn find(&self, key: SearchKey<'_>) -> impl Iterator<Item = &Id> + use<'_, Id> {
        self.0.paired_with(key.hashed())
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    fn replace(&mut self, id: &Id, before: &BTreeSet<u64>, now: &BTreeSet<u64>) {
        for hash in before.difference(now) {
            self.0.remove(&(*hash, id.clone()));
        }
        for hash in now.difference(before) {
            self.0.insert((*hash, id.clone()), ());
        }
    }
}

impl SearchIndex<AgentId> {
    /// Replaces the host name of an agent; `None` means that the agent did not or does not exist.
    pub(super) fn replace_host(&mut self, id: &AgentId, before: Option<&str>, now: Option<&str>) {
        if before != now {
            let hashes =
                |host: Option<&str>| BTreeSet::from_iter(host.map(|host| SearchKey::Name(host).hashed()));
            self.replace(id, &hashes(before), &hashes(now));
        }
    }
}

impl SearchIndex<TaskId> {
    /// Replaces the keys of the tasks with one ID. An active and a completed task can have the same.
    pub(super) fn replace_tasks<'a>(
        &mut self,
        id: &TaskId,
        before: impl IntoIterator<Item = &'a Task>,
        now: impl IntoIterator<Item = &'a Task>,
    ) {
        self.replace(id, &hashes_of(before), &hashes_of(now));
    }

    /// Adds the keys of a task.
    pub(super) fn add_task(&mut self, task: &Task) {
        self.replace_tasks(&task.task_id, [], [task]);
    }
}

/// Omits the names that a task's ID starts with, as it does for most jobs. The order of the IDs serves as their index.
fn hashes_of<'a>(tasks: impl IntoIterator<Item = &'a Task>) -> BTreeSet<u64> {
    let mut hashes = BTreeSet::new();
    for task in tasks {
        hashes.insert(SearchKey::agent(task.agent_id.as_str()).hashed());
        for name in names_of(task) {
            let rest = task.task_id.as_str().strip_prefix(name);
            if !rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(NAME_END)) {
                hashes.insert(SearchKey::Name(name).hashed());
            }
        }
    }
    hashes
}
