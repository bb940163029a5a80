//! Limits the number of concurrent fetcher processes.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use protocol::{FrameworkId, TeamName};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of concurrent fetcher processes per [`FetchClient`]. More would share the same network card and
/// disk. Not in Mesos.
const MAX_PROCESSES_PER_CLIENT: usize = 8;
/// Maximum number of concurrent fetcher processes of all clients. High enough that a client with slow
/// servers does not delay the others. Not in Mesos.
const MAX_PROCESSES: usize = 8 * MAX_PROCESSES_PER_CLIENT;

/// The party to which fetcher processes are charged.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum FetchClient {
    Team(TeamName),
    /// A framework of the team `default`.
    Framework(FrameworkId),
}

/// The places for fetcher processes of all clients.
pub(super) struct Slots {
    all: Arc<Semaphore>,
    /// Semaphores of the clients that are fetching or waiting to.
    by_client: BTreeMap<FetchClient, Weak<Semaphore>>,
}

/// The places that one client can use.
pub(super) struct ClientSlots {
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
        Self { all: Arc::new(Semaphore::new(MAX_PROCESSES)), by_client: BTreeMap::new() }
    }

    pub(super) fn of_client(&mut self, team: &TeamName, framework_id: &FrameworkId) -> ClientSlots {
        let client = if team.is_default() {
            FetchClient::Framework(framework_id.clone())
        } else {
            FetchClient::Team(team.clone())
        };
        self.by_client.retain(|_, semaphore| semaphore.strong_count() > 0);
        let existing = self.by_client.get(&client).and_then(Weak::upgrade);
        let own = existing.unwrap_or_else(|| Arc::new(Semaphore::new(MAX_PROCESSES_PER_CLIENT)));
        self.by_client.insert(client, Arc::downgrade(&own));
        ClientSlots { own, all: self.all.clone() }
    }
}

impl ClientSlots {
    pub(super) async fn acquire(&self) -> Slot {
        let own = self.own.clone().acquire_owned().await.expect("the semaphore is never closed");
        let all = self.all.clone().acquire_owned().await.expect("the semaphore is never closed");
        Slot { _own: own, _all: all }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_belong_to_teams_and_not_to_their_frameworks() {
        let mut slots = Slots::new();
        let [first, second, other] = [("a", "jobs"), ("a", "own"), ("b", "jobs")]
            .map(|(team, framework)| slots.of_client(&TeamName::personal(team), &framework.into()));
        assert!(Arc::ptr_eq(&first.own, &second.own));
        assert!(!Arc::ptr_eq(&first.own, &other.own));
    }

    #[tokio::test]
    async fn framework_with_slow_servers_does_not_delay_others() {
        let mut slots = Slots::new();
        let [slow, other] = ["slow", "other"].map(|name| slots.of_client(&TeamName::default(), &name.into()));
        let mut held = Vec::new();
        for _ in 0..MAX_PROCESSES_PER_CLIENT {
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
        slots.of_client(&TeamName::default(), &"other".into());
        assert_eq!(slots.by_client.len(), 1, "idle frameworks are removed");
    }
}
