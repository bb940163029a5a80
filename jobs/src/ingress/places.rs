//! The places for waiting connections, which all teams share at one copy of the ingress.

use std::collections::BTreeMap;
use std::sync::Mutex;

use libactor::sync::lock;
use protocol::TeamName;
use tokio::sync::oneshot;

/// A limited number of places. When all are taken, the team with the most yields its newest one.
#[derive(Debug)]
pub(super) struct SharedPlaces {
    capacity: usize,
    taken: Mutex<TakenPlaces>,
}

#[derive(Debug, Default)]
struct TakenPlaces {
    last_serial: u64,
    /// Dropping a sender displaces its connection.
    by_team: BTreeMap<TeamName, BTreeMap<u64, oneshot::Sender<()>>>,
}

/// The place of one connection, until it is dropped.
pub(super) struct WaitingPlace<'a> {
    places: &'a SharedPlaces,
    team: &'a TeamName,
    serial: u64,
    displacement: oneshot::Receiver<()>,
}

impl SharedPlaces {
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, taken: Mutex::default() }
    }

    /// Returns a place, unless all are taken and no other team has more than its share.
    pub(super) fn take<'a>(&'a self, team: &'a TeamName) -> Option<WaitingPlace<'a>> {
        let mut taken = lock(&self.taken);
        if taken.by_team.values().map(BTreeMap::len).sum::<usize>() >= self.capacity {
            let own = taken.by_team.get(team).map_or(0, BTreeMap::len);
            let largest = taken.by_team.values_mut().max_by_key(|places| places.len());
            largest.filter(|places| places.len() > own + 1)?.pop_last();
        }
        taken.last_serial += 1;
        let serial = taken.last_serial;
        let (sender, displacement) = oneshot::channel();
        taken.by_team.entry(team.clone()).or_default().insert(serial, sender);
        Some(WaitingPlace { places: self, team, serial, displacement })
    }
}

impl WaitingPlace<'_> {
    /// Completes when another team has received the place.
    pub(super) async fn displaced(&mut self) {
        (&mut self.displacement).await.expect_err("nothing must be sent to a place");
    }
}

impl Drop for WaitingPlace<'_> {
    fn drop(&mut self) {
        let mut taken = lock(&self.places.taken);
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
    fn team_with_the_most_places_yields_until_the_shares_are_even() {
        let places = SharedPlaces::new(4);
        let [greedy, modest] = ["greedy", "modest"].map(|name| name.parse::<TeamName>().unwrap());
        let mut first: Vec<_> = std::iter::from_fn(|| places.take(&greedy)).collect();
        let second: Vec<_> = std::iter::from_fn(|| places.take(&modest)).collect();
        let displaced: Vec<_> =
            first.iter_mut().map(|place| place.displaced().now_or_never().is_some()).collect();
        assert_eq!(displaced, [false, false, true, true]);
        assert_eq!(second.len(), 2);
        assert!(places.take(&greedy).is_none());
        drop(second);
        assert!(places.take(&greedy).is_some());
    }
}
