//! Limits the number of concurrent fetcher processes.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use protocol::FrameworkId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of concurrent fetcher processes per framework. More would share the same network card and
/// disk. Not in Mesos.
const MAX_PROCESSES_PER_FRAMEWORK: usize = 8;
/// Maximum number of concurrent fetcher processes of all frameworks. High enough that a framework with slow
/// servers does not delay the others. Not in Mesos.
const MAX_PROCESSES: usize = 8 * MAX_PROCESSES_PER_FRAMEWORK;

/// The places for fetcher processes of all frameworks.
pub(super) struct Slots {
    all: Arc<Semaphore>,
    /// Semaphores of the frameworks that are fetching or waiting to.
    by_framework: BTreeMap<FrameworkId, Weak<Semaphore>>,
}

/// The places that one framework can use.
pub(super) struct FrameworkSlots {
    own: Arc<Semaphore>,
    all: Arc<Semaphore>,
}

/// Permission to run one fetcher process, until it is dropped.
pub(super) struct Slot {
    _own: OwnedSemaphorePermit,
    _all: OwnedSemaphorePermit,
}

impl Slots {
    pub(super) fn new() -> Self {
        Self { all: Arc::new(Semaphore::new(MAX_PROCESSES)), by_framework: BTreeMap::new() }
    }

    pub(super) fn of_framework(&mut self, framework_id: &FrameworkId) -> FrameworkSlots {
        self.by_framework.retain(|_, semaphore| semaphore.strong_count() > 0);
        let existing = self.by_framework.get(framework_id).and_then(Weak::upgrade);
        let own = existing.unwrap_or_else(|| Arc::new(Semaphore::new(MAX_PROCESSES_PER_FRAMEWORK)));
        self.by_framework.insert(framework_id.clone(), Arc::downgrade(&own));
        FrameworkSlots { own, all: self.all.clone() }
    }
}

impl FrameworkSlots {
    pub(super) async fn acquire(&self) -> Slot {
        let own = self.own.clone().acquire_owned().await.expect("the semaphore is never closed");
        let all = self.all.clone().acquire_owned().await.expect("the semaphore is never closed");
        Slot { _own: own, _all: all }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn framework_with_slow_servers_does_not_delay_others() {
        let mut slots = Slots::new();
        let [slow, other] = ["slow", "other"].map(|name| slots.of_framework(&name.into()));
        let mut held = Vec::new();
        for _ in 0..MAX_PROCESSES_PER_FRAMEWORK {
            held.push(slow.acquire().await);
        }
        let mut next = Box::pin(slow.acquire());
        tokio::select! {
            biased;
            _ = &mut next => panic!("all slots of the framework are taken"),
            slot = other.acquire() => drop(slot),
        }
        held.pop();
        held.push(next.as_mut().await);
        drop(next);
        drop(held);
        drop(slow);
        slots.of_framework(&"other".into());
        assert_eq!(slots.by_framework.len(), 1, "idle frameworks are removed");
    }
}
