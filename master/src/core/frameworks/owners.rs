//! The limits of a framework's tasks apply to each owner for whom it acts. Otherwise, one team's tasks could use up the
//! room of another team, or evict its ended and unreachable tasks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use protocol::team::{SUBMITTER_LABEL, TEAM_LABEL};
use protocol::validate::Invalid;
use protocol::{Label, Task, TaskInfo};

use super::Framework;

/// The owner as the labels of a task name it. Unlike [`protocol::Owner`], it does not depend on the description of the
/// framework, and needs no memory for tasks without such labels.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedOwner(Option<Box<[Option<String>; 2]>>);

impl NamedOwner {
    pub(in crate::core) fn of(labels: &[Label]) -> Self {
        let value = |key| labels.iter().find(|label| label.key == key)?.value.clone();
        let values = [TEAM_LABEL, SUBMITTER_LABEL].map(value);
        Self(values.iter().any(Option::is_some).then(|| Box::new(values)))
    }
}

impl Framework {
    pub(super) fn count_task(&mut self, task: &Task) {
        *self.task_counts.entry(NamedOwner::of(&task.labels)).or_default() += 1;
    }

    pub(super) fn discount_task(&mut self, task: &Task) {
        if let Entry::Occupied(mut count) = self.task_counts.entry(NamedOwner::of(&task.labels)) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }

    /// Returns the number of an owner's tasks whose end the framework has not acknowledged.
    pub(in crate::core) fn task_count(&self, owner: &NamedOwner) -> usize {
        self.task_counts.get(owner).copied().unwrap_or(0)
    }

    /// Checks that no owner has more than `max_tasks` after some launches.
    ///
    /// # Errors
    /// The reason for the framework.
    pub(in crate::core) fn check_room<'a>(
        &self,
        tasks: impl IntoIterator<Item = &'a TaskInfo>,
        max_tasks: usize,
    ) -> Result<(), Invalid> {
        let mut counts: BTreeMap<NamedOwner, usize> = BTreeMap::new();
        for task in tasks {
            *counts.entry(NamedOwner::of(&task.labels)).or_default() += 1;
        }
        for (owner, count) in counts {
            let room = max_tasks.saturating_sub(self.task_count(&owner));
            if count > room {
                return Err(Invalid(format!("The framework may have {room} more tasks, not {count}")));
            }
        }
        Ok(())
    }
}
