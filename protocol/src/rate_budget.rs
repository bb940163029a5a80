//! Limits the rates at which teams use what they share, such as a link between two daemons.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::TeamName;

/// Rate at which a team may send, in bytes per second. It is a small part of a link of 1 Gbit/s.
const BYTES_PER_SECOND: u64 = 8 << 20;
/// Least cost of a message, in bytes. It allows 2,048 messages per second.
const MIN_MESSAGE_BYTES: u64 = 4 << 10;
/// Time by which a team may be ahead of its rate.
const BURST: Duration = Duration::from_secs(1);

/// Limits the rate of some work for each key. The cost of work is the time in which the rate allows it.
/// `now` is the time since any fixed moment. This is the generic cell rate algorithm.
#[derive(Clone, Debug)]
pub struct RateBudgets<K> {
    /// The time at which each key has paid for its work, on the caller's clock.
    paid_at: BTreeMap<K, Duration>,
}

impl<K> Default for RateBudgets<K> {
    fn default() -> Self {
        Self { paid_at: BTreeMap::new() }
    }
}

impl<K: Clone + Ord> RateBudgets<K> {
    /// Returns the time by which a key is ahead of its rate.
    pub fn debt(&self, key: &K, now: Duration) -> Duration {
        self.paid_at.get(key).map_or(Duration::ZERO, |paid_at| paid_at.saturating_sub(now))
    }

    /// Adds to the debt of a key.
    pub fn charge(&mut self, key: &K, cost: Duration, now: Duration) {
        let paid_at = now + self.debt(key, now) + cost;
        if self.paid_at.insert(key.clone(), paid_at).is_none() {
            self.paid_at.retain(|_, paid_at| *paid_at > now);
        }
    }

    /// Charges any cost if the debt is below `burst`. Returns `false` otherwise.
    pub fn admit(&mut self, key: &K, cost: Duration, burst: Duration, now: Duration) -> bool {
        let has_room = self.debt(key, now) < burst;
        if has_room {
            self.charge(key, cost, now);
        }
        has_room
    }
}

/// Limits the messages that each team's frameworks and executors send to each other, because they share their links
/// with launches and status updates.
#[derive(Clone, Debug, Default)]
pub struct MessageBudgets(RateBudgets<TeamName>);

impl MessageBudgets {
    /// Charges a message to a team, or returns `false` if the team has used its budget. `now` is the time since any
    /// fixed moment. A message of any size passes if the team has no debt.
    pub fn admit(&mut self, team: &TeamName, bytes: usize, now: Duration) -> bool {
        let cost = Duration::from_secs(MIN_MESSAGE_BYTES.max(bytes as u64)) / BYTES_PER_SECOND as u32;
        self.0.admit(team, cost, BURST, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_of_one_team_is_limited_and_costs_other_teams_nothing() {
        let flooding = TeamName::personal("red");
        let other = TeamName::personal("blue");
        let mut budgets = MessageBudgets::default();
        let mut admitted = |team: &TeamName, bytes: usize, seconds: u64| {
            (0..10_000).filter(|_| budgets.admit(team, bytes, Duration::from_secs(seconds))).count()
        };
        assert_eq!(admitted(&flooding, 1 << 20, 0), 8);
        assert_eq!(admitted(&other, 12 << 20, 0), 1);
        assert_eq!(admitted(&flooding, 1 << 20, 1), 8);
        assert!((2048..=2049).contains(&admitted(&flooding, 1, 100)));
    }
}
