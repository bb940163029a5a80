//! The names of the containers' cgroups. A cgroup has the ID of the container that has created it, and cgroup v2 cannot be
//! renamed. So a task that runs in the container of an earlier one has cgroups with another name than its own ID.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::sync::lock;
use protocol::ContainerId;
use serde::{Deserialize, Serialize};

/// The cgroups that a container has taken over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedCgroups {
    pub name: ContainerId,
    /// The CPU time of the earlier tasks.
    pub cpu_time: Duration,
}

/// The exceptions to the rule that a container has cgroups of its own. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct CgroupNames(Arc<Mutex<NameTable>>);

#[derive(Debug, Default)]
struct NameTable {
    used: BTreeMap<ContainerId, UsedCgroups>,
    /// The containers that are ending, and whose cgroups stay for a further task.
    retained: BTreeSet<ContainerId>,
}

impl CgroupNames {
    /// Returns the name of a container's cgroups.
    pub fn of(&self, container_id: &ContainerId) -> String {
        lock(&self.0).used.get(container_id).map_or(container_id, |used| &used.name).as_str().to_owned()
    }

    /// Returns the earlier use of a container's cgroups, if they had any.
    pub fn earlier_use(&self, container_id: &ContainerId) -> Option<UsedCgroups> {
        lock(&self.0).used.get(container_id).cloned()
    }

    pub fn assign(&self, container_id: &ContainerId, cgroups: UsedCgroups) {
        lock(&self.0).used.insert(container_id.clone(), cgroups);
    }

    /// Prevents that the end of a container removes its cgroups.
    pub fn retain(&self, container_id: &ContainerId) {
        lock(&self.0).retained.insert(container_id.clone());
    }

    pub fn is_retained(&self, container_id: &ContainerId) -> bool {
        lock(&self.0).retained.contains(container_id)
    }

    /// Must follow the cleanup of every container.
    pub fn forget(&self, container_id: &ContainerId) {
        let mut table = lock(&self.0);
        table.used.remove(container_id);
        table.retained.remove(container_id);
    }
}
