//! Decides which teams pay when the disk runs out. Accesses no file.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use protocol::TeamName;

/// The excess of each team: its use of the disk beyond its requests, in bytes or in inodes.
#[derive(Clone, Debug, Default)]
pub struct DiskBalance {
    pub excess: BTreeMap<TeamName, u64>,
    /// Teams that have taken much of the space that was left when the disk became tight.
    pub(crate) growing: BTreeSet<TeamName>,
    /// The size of the disk.
    pub capacity: u64,
}

impl DiskBalance {
    pub fn excess_of(&self, team: &TeamName) -> u64 {
        self.excess.get(team).copied().unwrap_or(0)
    }

    /// Returns the teams that may have to pay, the largest first.
    ///
    /// The largest team may have nothing to give, because the agent never deletes a volume. The next one pays in its place
    /// only if it and all smaller teams together have more, so that one large team costs the small ones nothing.
    pub fn payers(&self) -> Vec<&TeamName> {
        let mut payers = Vec::from_iter(self.excess.keys().filter(|team| !self.spares(team)));
        payers.sort_by_key(|team| Reverse(self.excess_of(team)));
        payers
    }

    /// Reports whether a team loses nothing, because larger teams have filled the disk.
    pub fn spares(&self, team: &TeamName) -> bool {
        self.relief(team) > 0
    }

    /// Returns the share of the disk that a team need not answer for, in millionths.
    pub fn relief_millionths(&self, team: &TeamName) -> u64 {
        let share =
            (u128::from(self.relief(team)) * 1_000_000).checked_div(self.capacity.into()).unwrap_or(0);
        u64::try_from(share).unwrap_or(u64::MAX)
    }

    /// Returns the excess of the larger teams if that spares a team, or else zero.
    fn relief(&self, team: &TeamName) -> u64 {
        let own = self.excess_of(team);
        let all = self.excess.values().copied();
        let larger = all.clone().filter(|other| *other > own).fold(0, u64::saturating_add);
        let rest = all.filter(|other| *other <= own).fold(0, u64::saturating_add);
        if larger > rest && !self.growing.contains(team) { larger } else { 0 }
    }
}

impl DiskBalance {
    /// Returns the balance of a disk with a capacity of 100, for tests.
    pub fn of(teams: &[(&str, u64)]) -> Self {
        let excess = teams.iter().map(|(team, excess)| (TeamName::personal(team), *excess)).collect();
        Self { excess, growing: BTreeSet::new(), capacity: 100 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payers(balance: &DiskBalance) -> Vec<&str> {
        balance.payers().into_iter().map(TeamName::as_str).collect()
    }

    #[test]
    fn small_teams_pay_only_if_they_have_more_than_the_large_ones() {
        assert_eq!(payers(&DiskBalance::of(&[("a", 20), ("b", 60), ("c", 20)])), ["b"]);
        assert_eq!(payers(&DiskBalance::of(&[("a", 25), ("b", 30), ("c", 20)])), ["b", "a"]);
        assert_eq!(payers(&DiskBalance::of(&[("a", 1)])), ["a"]);
    }

    #[test]
    fn large_team_does_not_shield_one_that_takes_the_rest() {
        let mut balance = DiskBalance::of(&[("a", 1), ("b", 60), ("c", 38)]);
        balance.growing.insert(TeamName::personal("c"));
        assert_eq!(payers(&balance), ["b", "c"]);
        assert_eq!(balance.relief_millionths(&TeamName::personal("a")), 980_000);
    }
}
