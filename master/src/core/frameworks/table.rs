//! The states of a framework, and every transition between them.
//!
//! ```text
//!   Subscribe
//!      │
//!      ▼    SubscribeFramework           scheduler disconnects
//!   PENDING ──────────────────► SUBSCRIBED ──────────────────► DISCONNECTED ◄── recovered from the registry,
//!      ▲                         │  │                            │    │          or discovered on an agent
//!      └── Subscribe ────────────┘  │ Teardown                   │    │
//!      ▲                            ▼                            │    │
//!      │                         REMOVED ◄── failover timeout ───┘    │
//!      └── Subscribe ─────────────────────────────────────────────────┘
//! ```
//! Arrows with the name of an operation are taken when the registry has committed it. If the registry holds
//! the framework's description already, a subscription takes effect at once. A framework that is known from
//! agents alone is never removed by a timeout, since nobody knows how long its scheduler has been away.
//!
//! | state | where it is stored |
//! |---|---|
//! | PENDING | `pending`; a framework that subscribes again is in `known` as well |
//! | SUBSCRIBED, DISCONNECTED | `known`, with or without the scheduler's `pid` |
//! | REMOVED | in the registry (`removing` until it has recorded the removal); the last ones also in `completed` |

use std::collections::{BTreeMap, BTreeSet};

use access::shares::position_to_evict;
use libactor::Pid;
use protocol::{AgentId, FrameworkId, FrameworkInfo, MasterId, Owner};

use super::Framework;
use super::pending::PendingSubscription;
use crate::core::bounded_map::BoundedMap;
use registry::State;

/// The frameworks of a master.
#[derive(Debug)]
pub(in crate::core) struct Frameworks {
    known: BTreeMap<FrameworkId, Framework>,
    completed: BoundedMap<FrameworkId, Framework>,
    /// Subscriptions and descriptions that the registry has not committed yet.
    pub(super) pending: BTreeMap<FrameworkId, PendingSubscription>,
    /// Removed frameworks, until the registry has recorded the removal, with the agents that must shut them down then.
    removing: BTreeMap<FrameworkId, BTreeSet<AgentId>>,
    /// Frameworks by scheduler, subscribed or expected.
    by_pid: BTreeMap<Pid, FrameworkId>,
    next_number: u64,
    /// Size of the descriptions of frameworks that have disconnected since the idle ones were last counted, in bytes.
    pub(super) uncounted_bytes: usize,
}

impl Frameworks {
    pub(in crate::core) fn new(max_completed: usize) -> Self {
        Self {
            known: BTreeMap::new(),
            completed: BoundedMap::new(max_completed),
            pending: BTreeMap::new(),
            removing: BTreeMap::new(),
            by_pid: BTreeMap::new(),
            next_number: 0,
            uncounted_bytes: 0,
        }
    }

    pub(in crate::core) fn all(&self) -> &BTreeMap<FrameworkId, Framework> {
        &self.known
    }

    pub(in crate::core) fn all_mut(&mut self) -> impl Iterator<Item = &mut Framework> {
        self.known.values_mut()
    }

    pub(in crate::core) fn completed(&self) -> &BoundedMap<FrameworkId, Framework> {
        &self.completed
    }

    pub(in crate::core) fn get(&self, id: &FrameworkId) -> Option<&Framework> {
        self.known.get(id)
    }

    pub(in crate::core) fn get_mut(&mut self, id: &FrameworkId) -> Option<&mut Framework> {
        self.known.get_mut(id)
    }

    /// Reports whether a framework is known or about to subscribe.
    pub(in crate::core) fn contains(&self, id: &FrameworkId) -> bool {
        self.known.contains_key(id) || self.pending.contains_key(id)
    }

    /// Reports whether the registry has yet to commit a subscription or description.
    pub(in crate::core) fn is_pending(&self, id: &FrameworkId) -> bool {
        self.pending.contains_key(id)
    }

    /// Returns the framework that a scheduler is subscribed as, or will be.
    pub(super) fn of_scheduler(&self, pid: &Pid) -> Option<&FrameworkId> {
        self.by_pid.get(pid)
    }

    /// Reports whether a scheduler is subscribed as a framework.
    pub(in crate::core) fn is_subscribed(&self, id: &FrameworkId, pid: &Pid) -> bool {
        self.known.get(id).is_some_and(|framework| framework.pid.as_ref() == Some(pid))
    }

    /// Reports whether a scheduler will be subscribed as this framework when the registry has committed its
    /// subscription.
    pub(in crate::core) fn expects_scheduler(&self, id: &FrameworkId) -> bool {
        self.pending.get(id).is_some_and(|pending| pending.pid().is_some())
    }

    /// Reports whether the registry is about to commit a change of a framework.
    pub(super) fn contains_pending(&self, id: &FrameworkId) -> bool {
        self.pending.contains_key(id)
    }

    /// Reports whether a framework was removed, so that its ID cannot subscribe again. The IDs that this
    /// master has assigned are known forever, others as long as the registry remembers them.
    pub(in crate::core) fn is_removed(&self, registry: &State, master: &MasterId, id: &FrameworkId) -> bool {
        if self.contains(id) {
            return false;
        }
        let number = id
            .as_str()
            .strip_prefix(master.as_str())
            .and_then(|rest| rest.strip_prefix('-'))
            .and_then(|number| number.parse::<u64>().ok());
        self.completed.contains_key(id)
            || self.removing.contains_key(id)
            || registry.removed_frameworks.contains_key(id)
            || number.is_some_and(|number| number < self.next_number)
    }

    /// Reports whether there are `max` frameworks, pending ones included.
    pub(super) fn is_full(&self, max: usize) -> bool {
        let new = || self.pending.keys().filter(|id| !self.known.contains_key(id)).count();
        // The new ones are counted only if they can matter.
        self.known.len() + self.pending.len() >= max && self.known.len() + new() >= max
    }

    /// Drops a removed framework from the history.
    pub(in crate::core) fn forget(&mut self, id: &FrameworkId) {
        self.completed.remove(id);
    }

    /// Returns the descriptions of all frameworks, pending ones included.
    pub(in crate::core) fn descriptions(&self) -> impl Iterator<Item = &FrameworkInfo> {
        let new = self.pending.iter().filter(|(id, _)| !self.known.contains_key(*id));
        self.known.values().map(|framework| &framework.info).chain(new.map(|(_, pending)| &*pending.info))
    }

    /// Returns the descriptions that the frameworks have once all pending changes are committed.
    pub(in crate::core) fn newest_descriptions(&self) -> impl Iterator<Item = &FrameworkInfo> {
        let unchanged = self.known.iter().filter(|(id, _)| !self.pending.contains_key(*id));
        unchanged
            .map(|(_, framework)| &framework.info)
            .chain(self.pending.values().map(|pending| &*pending.info))
    }

    /// Returns an ID that no framework has had. A scheduler may have chosen the next ones for itself.
    pub(super) fn assign_id(&mut self, registry: &State, master: &MasterId) -> FrameworkId {
        loop {
            let id = FrameworkId::from(format!("{master}-{:04}", self.next_number));
            let is_free = !self.contains(&id) && !self.is_removed(registry, master, &id);
            self.next_number += 1;
            if is_free {
                return id;
            }
        }
    }

    /// (new) → SUBSCRIBED, DISCONNECTED
    pub(super) fn insert(&mut self, framework: Framework) {
        if let Some(pid) = &framework.pid {
            self.by_pid.insert(pid.clone(), framework.id.clone());
        }
        self.known.insert(framework.id.clone(), framework);
    }

    /// (new), SUBSCRIBED, DISCONNECTED → PENDING: a scheduler waits to be subscribed. Returns whether it has
    /// to be linked.
    pub(super) fn expect_scheduler(&mut self, id: &FrameworkId, pid: Pid) -> bool {
        self.by_pid.insert(pid, id.clone()).is_none()
    }

    /// PENDING, DISCONNECTED → SUBSCRIBED. Returns the scheduler that was subscribed before.
    pub(super) fn connect(&mut self, id: &FrameworkId, pid: Pid) -> Option<Pid> {
        let framework = self.known.get_mut(id)?;
        let previous = framework.pid.replace(pid.clone()).filter(|previous| *previous != pid);
        if let Some(previous) = &previous {
            self.by_pid.remove(previous);
        }
        self.by_pid.insert(pid, id.clone());
        previous
    }

    /// Stops expecting a scheduler. Returns whether it has to be unlinked: it may be subscribed already.
    pub(super) fn dismiss(&mut self, id: &FrameworkId, pid: &Pid) -> bool {
        !self.is_subscribed(id, pid) && self.by_pid.remove(pid).is_some()
    }

    /// SUBSCRIBED → DISCONNECTED. Handles the exit of a scheduler, and returns its framework.
    pub(super) fn disconnect(&mut self, pid: &Pid) -> Option<FrameworkId> {
        let id = self.by_pid.remove(pid)?;
        if let Some(pending) = self.pending.get_mut(&id).filter(|pending| pending.pid() == Some(pid)) {
            pending.take_pid();
        }
        Some(id)
    }

    /// SUBSCRIBED, DISCONNECTED → REMOVED. Returns the framework, and the scheduler that was subscribed.
    pub(super) fn take(&mut self, id: &FrameworkId) -> Option<(Framework, Option<Pid>)> {
        let mut framework = self.known.remove(id)?;
        let pid = framework.pid.take();
        if let Some(pid) = &pid {
            self.by_pid.remove(pid);
        }
        Some((framework, pid))
    }

    /// Adds a removed framework to the completed ones. Returns the ID of a dropped one, which is the oldest of the team
    /// with the most.
    pub(super) fn complete(&mut self, framework: Framework) -> Option<FrameworkId> {
        let mut evicted = None;
        if self.completed.is_full() {
            let teams =
                self.completed.by_age().chain([&framework]).map(|one| Owner::of_framework(&one.info).team);
            let oldest = position_to_evict(teams).and_then(|position| self.completed.by_age().nth(position));
            evicted = oldest.map(|oldest| oldest.id.clone());
        }
        if let Some(id) = &evicted {
            self.completed.remove(id);
        }
        self.completed.insert(framework.id.clone(), framework).or(evicted)
    }

    /// Returns a removed framework. If an earlier master has removed it, it is restored, unless there is no room.
    pub(in crate::core) fn restore_removed(
        &mut self,
        id: &FrameworkId,
        restore: impl FnOnce() -> Framework,
    ) -> Option<&mut Framework> {
        if !self.completed.contains_key(id) && !self.completed.is_full() {
            self.completed.insert(id.clone(), restore());
        }
        self.completed.get_mut(id)
    }

    /// The registry is going to record the removal of a framework.
    pub(super) fn start_removal(&mut self, id: &FrameworkId) {
        self.removing.entry(id.clone()).or_default();
    }

    /// Returns the agents that must shut a framework down when the registry has recorded its removal. Absent if no
    /// removal is waiting for the registry.
    pub(super) fn agents_to_notify(&mut self, id: &FrameworkId) -> Option<&mut BTreeSet<AgentId>> {
        self.removing.get_mut(id)
    }

    /// The registry has recorded the removal of a framework. Returns the agents that must shut it down.
    pub(super) fn finish_removal(&mut self, id: &FrameworkId) -> BTreeSet<AgentId> {
        self.removing.remove(id).unwrap_or_default()
    }

    /// Panics if the tables contradict each other.
    pub(in crate::core) fn check(&self, registry: &State, max_pending: usize) {
        for (pid, id) in &self.by_pid {
            let pending = self.pending.get(id).and_then(PendingSubscription::pid);
            assert!(
                self.is_subscribed(id, pid) || pending == Some(pid),
                "framework {id}: does not have scheduler {pid}"
            );
        }
        for (id, framework) in &self.known {
            assert_eq!(framework.info.id.as_ref(), Some(id), "framework {id}: has another ID");
            assert!(!self.completed.contains_key(id), "framework {id}: was removed and is back");
            if let Some(pid) = &framework.pid {
                assert_eq!(self.by_pid.get(pid), Some(id), "framework {id}: not found by its scheduler");
            }
        }
        for (id, pending) in &self.pending {
            pending.check(id, max_pending);
            if let Some(pid) = pending.pid() {
                assert_eq!(self.by_pid.get(pid), Some(id), "framework {id}: not found by its next scheduler");
            }
        }
        for id in self.known.keys().chain(self.pending.keys()) {
            let removed = registry.removed_frameworks.contains_key(id) || self.removing.contains_key(id);
            assert!(!removed, "framework {id}: was removed and is back");
        }
    }
}
