//! The slots for waiting connections, which all teams share at one copy of the ingress.

use std::collections::BTreeMap;
use std::sync::Mutex;

use libactor::sync::lock;
use protocol::TeamName;
use tokio::sync::oneshot;

/// A limited number of slots. When all are in use, the team with the most connections loses its newest one.
#[derive(Debug)]
pub(super) struct SharedSlots {
    capacity: usize,
    taken: Mutex<TakenSlots>,
}

#[derive(Debug, Default)]
struct TakenSlots {
    last_serial: u64,
    /// Dropping a sender displaces its connection.
    by_team: BTreeMap<TeamName, BTreeMap<u64, oneshot::Sender<()>>>,
}

/// The slot of one connection, until it is dropped.
pub(super) struct WaitingSlot<'a> {
    slots: &'a SharedSlots,
    team: &'a TeamName,
    serial: u64,
    displacement: oneshot::Receiver<()>,
}

impl SharedSlots {
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, taken: Mutex::default() }
    }

    /// Returns a slot, unless all are taken and no other team has more than its share.
    pub(super) fn take<'a>(&'a self, team: &'a TeamName) -> Option<WaitingSlot<'a>> {
        let mut taken = lock(&self.taken);
        if taken.by_team.values().map(BTreeMap::len).sum::<usize>() >= self.capacity {
            let own = taken.by_team.get(team).map_or(0, BTreeMap::len);
            let largest = taken.by_team.values_mut().max_by_key(|slots| slots.len());
            largest.filter(|slots| slots.len() > own + 1)?.pop_last();
        }
        taken.last_serial += 1;
        let serial = taken.last_serial;
        let (sender, displacement) = oneshot::channel();
        taken.by_team.entry(team.clone()).or_default().insert(serial, sender);
        Some(WaitingSlot { slots: self, team, serial, displacement })
    }
}

impl WaitingSlot<'_> {
    /// Completes when another team has received the slot.
    pub(super) async fn displaced(&mut self) {
        (&mut self.displacement).await.expect_err("nothing must be sent to a slot");
    }
}

impl Drop for WaitingSlot<'_> {
    fn drop(&mut self) {
        let mut taken = lock(&self.slots.taken);
        let Some(own) = taken.by_team.get_mut(self.team) else { return };
        own.remove(&self.serial);
        if own.is_empty() {
            taken.by_team.remove(self.team);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn team_with_the_most_slots_yields_until_the_shares_are_even() {
        let slots = SharedSlots::new(4);
        let [greedy, modest] = ["greedy", "modest"].map(|name| name.parse::<TeamName>().unwrap());
        let mut first: Vec<_> = std::iter::from_fn(|| slots.take(&greedy)).collect();
        let second: Vec<_> = std::iter::from_fn(|| slots.take(&modest)).collect();
        let displaced: Vec<_> =
            first.iter_mut().map(|slot| slot.displaced().now_or_never().is_some()).collect();
        assert_eq!(displaced, [false, false, true, true]);
        assert_eq!(second.len(), 2);
        assert!(slots.take(&greedy).is_none());
        drop(second);
        assert!(slots.take(&greedy).is_some());
    }
}
