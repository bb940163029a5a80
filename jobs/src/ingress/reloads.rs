//! Charges the reloads of HAProxy to the teams that cause them. Each reload can leave a process behind.
//!
//! A reload is caused by the teams whose parts of the configuration have changed. A team can cause ten reloads at
//! once, and then one in ten seconds; the team `default` has no limit. If the previous processes are more than 128,
//! or use more than 3 GB, the team that has caused the most of them pays. The copy first kills a process that has
//! only that team's streams, and otherwise a recent process.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use libactor::Time;
use protocol::TeamName;
use protocol::rate_budget::RateBudgets;

use super::limits::{KEEP_ALIVE, MAX_DRAINING, MAX_DRAINING_BYTES, RELOAD_BURST, RELOAD_INTERVAL};

/// Number of streams by which two processes must differ for one to count as busier.
const BUSY_STREAMS: u64 = 100;

/// The teams whose changes need a reload. `None` stands for a change that no served port explains.
pub(super) type ReloadCauses = BTreeSet<Option<TeamName>>;

/// A hash of each team's part of the configuration.
pub(super) type TeamLayouts = BTreeMap<TeamName, u64>;

/// Limits the rate of each team's reloads.
#[derive(Debug, Default)]
pub(super) struct ReloadPacing {
    /// The parts that the active process has.
    applied: TeamLayouts,
    budgets: RateBudgets<Option<TeamName>>,
}

impl ReloadPacing {
    /// Returns the teams whose parts differ from those of the active process.
    pub(super) fn changed_teams(&self, wanted: &TeamLayouts) -> ReloadCauses {
        let all = wanted.keys().chain(self.applied.keys());
        all.filter(|team| wanted.get(*team) != self.applied.get(*team)).cloned().map(Some).collect()
    }

    fn has_room(&self, team: &Option<TeamName>, now: Time) -> bool {
        self.budgets.debt(team, now.since(Time::default())) + RELOAD_INTERVAL
            <= RELOAD_INTERVAL * RELOAD_BURST
    }

    /// Reports whether one of these teams may cause a reload. The changes of the others come along for free.
    pub(super) fn permits(&self, causes: &ReloadCauses, now: Time) -> bool {
        causes.iter().any(|team| self.has_room(team, now))
    }

    /// Charges a reload that has succeeded. The team `default` pays nothing.
    pub(super) fn charge(&mut self, causes: &ReloadCauses, now: Time) {
        for team in causes.iter().filter(|team| !team.as_ref().is_some_and(TeamName::is_default)) {
            if self.has_room(team, now) {
                self.budgets.charge(team, RELOAD_INTERVAL, now.since(Time::default()));
            }
        }
    }

    pub(super) fn set_applied(&mut self, layouts: TeamLayouts) {
        self.applied = layouts;
    }
}

/// The facts about a previous process that decide whether it is killed.
#[derive(Debug)]
pub(super) struct RetiredLoad {
    pub(super) retired_at: Time,
    /// The causes of the reload that has replaced the process.
    pub(super) causes: ReloadCauses,
    /// Number of open streams, for each team that has any.
    pub(super) streams: BTreeMap<TeamName, u64>,
    pub(super) memory_bytes: u64,
}

/// Returns the position of the process to kill, if the previous processes exceed their limits.
///
/// The team that has caused the most of them pays, if possible with its own streams. Otherwise a new process ends
/// rather than an old one of similar load, because that team can open streams to other teams' services in every process.
pub(super) fn process_to_kill(processes: &[RetiredLoad], now: Time) -> Option<usize> {
    let memory_bytes: u64 = processes.iter().map(|process| process.memory_bytes).sum();
    if processes.len() <= MAX_DRAINING && memory_bytes <= MAX_DRAINING_BYTES {
        return None;
    }
    let mut counts = BTreeMap::new();
    for team in processes.iter().flat_map(|process| &process.causes) {
        *counts.entry(team).or_insert(0_usize) += 1;
    }
    let payer = counts.into_iter().max_by_key(|(_, count)| *count).map_or(&None, |(team, _)| team);
    let harm = |process: &RetiredLoad| {
        let has_others = process.streams.keys().any(|team| Some(team) != payer.as_ref());
        let streams: u64 = process.streams.values().sum();
        let load = if has_others { streams / BUSY_STREAMS } else { streams };
        // The ordinary requests of a process end soon after its reload.
        let has_requests = streams > 0 && now.since(process.retired_at) <= KEEP_ALIVE;
        (has_others, !process.causes.contains(payer), has_requests, load, Reverse(process.retired_at))
    };
    (0..processes.len()).min_by_key(|position| harm(&processes[*position]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ingress::limits::POLL_INTERVAL;

    fn causes(teams: &[&str]) -> ReloadCauses {
        teams.iter().map(|team| Some(team.parse().unwrap())).collect()
    }

    #[test]
    fn frequent_reloads_delay_only_the_team_that_causes_them() {
        let mut pacing = ReloadPacing::default();
        let mut now = Time::default();
        let mut reloads = 0;
        for _ in 0..1000 {
            now = now + POLL_INTERVAL;
            if pacing.permits(&causes(&["eve"]), now) {
                pacing.charge(&causes(&["eve"]), now);
                reloads += 1;
            }
            assert!(pacing.permits(&causes(&["default"]), now));
            pacing.charge(&causes(&["default"]), now);
        }
        assert_eq!(reloads, RELOAD_BURST + 39);
        assert!(!pacing.permits(&causes(&["eve"]), now));
        assert!(pacing.permits(&causes(&["bob", "eve"]), now));
    }

    #[test]
    fn reloads_of_one_team_do_not_end_the_lone_stream_of_another() {
        let process = |number: u32, team: &str, streams| RetiredLoad {
            retired_at: Time::default() + RELOAD_INTERVAL * number,
            causes: causes(&["eve"]),
            streams: [(team.parse().unwrap(), streams)].into(),
            memory_bytes: MAX_DRAINING_BYTES / 30,
        };
        let now = Time::default() + RELOAD_INTERVAL * 30;
        let mut busy: Vec<_> = (0..=30).map(|number| process(number, "bob", 10_000)).collect();
        busy[3] = process(3, "bob", 1);
        assert_eq!(process_to_kill(&busy, now), Some(3));
        for target in ["eve", "bob"] {
            let mut processes = vec![process(0, "bob", 1)];
            processes.extend((1..=30).map(|number| process(number, target, 5)));
            assert_eq!(process_to_kill(&processes[..30], now), None);
            assert_eq!(process_to_kill(&processes, now), Some(26), "{target}");
        }
    }
}
