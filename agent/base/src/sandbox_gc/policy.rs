//! Decides which sandboxes are removed, and when.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use libactor::Time;
use protocol::task::SandboxRelease;
use protocol::{ContainerId, TeamName};

use super::claim::SandboxClaim;
use crate::disk_ledger::balance::DiskBalance;

/// A share in millionths.
pub(super) type Millionths = u64;
const ONE: Millionths = 1_000_000;

/// Running and completed runs, with their sandboxes.
#[derive(Debug, Default)]
pub(super) struct Policy {
    delay: Duration,
    headroom: Millionths,
    /// Running runs and their sandboxes. `None` if a scan has yet to find the sandbox.
    running: BTreeMap<ContainerId, Option<PathBuf>>,
    completed: BTreeMap<ContainerId, CompletedRun>,
    /// The completed runs that have files without a claim, in the order of their ends.
    by_end: BTreeSet<(Time, ContainerId)>,
    /// The same runs in their groups.
    plain: BTreeMap<SandboxGroup, BTreeSet<(Time, ContainerId)>>,
    /// The claims of the running and completed runs that have one.
    claims: BTreeMap<ContainerId, SandboxClaim>,
    /// The completed runs among those, by the time at which their claim next shrinks.
    by_expiry: BTreeSet<(Time, ContainerId)>,
    /// The running and completed runs in which a task has failed.
    failed: BTreeSet<ContainerId>,
    /// The teams of the running and completed runs, unless that is `default`.
    teams: BTreeMap<ContainerId, TeamName>,
}

/// The sandboxes whose number is limited together. Successful tasks must not displace the output of a failed one.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SandboxGroup {
    team: TeamName,
    has_failed: bool,
}

/// A sandbox that is to be removed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Removal {
    pub(super) container_id: ContainerId,
    pub(super) sandbox: PathBuf,
    pub(super) spares_output: bool,
}

/// A completed run whose sandbox still exists.
#[derive(Debug)]
struct CompletedRun {
    ended_at: Time,
    /// When this agent process learned of it.
    known_since: Time,
    sandbox: PathBuf,
    /// Whether only the output is left.
    is_trimmed: bool,
}

/// Minimum time that a sandbox is kept which a scan has found, unless the disk is full. Its age may be wrong,
/// because the clock was set between the end of the run and the start of the agent. Not in Mesos.
const MIN_RETENTION: Duration = Duration::from_secs(3600);

/// Maximum number of completed sandboxes in a [`SandboxGroup`]. Each takes memory, inodes, and time when the agent
/// starts. Not in Mesos.
const MAX_SANDBOXES_OF_GROUP: usize = 50_000;

impl Policy {
    /// Creates a policy from `--gc_delay` and `--gc_disk_headroom`.
    pub(super) fn new(delay: Duration, headroom: Millionths) -> Self {
        Self { delay, headroom: headroom.min(ONE), ..Self::default() }
    }

    /// Returns how long a sandbox is kept at this disk usage. Source: Mesos's `slave.cpp`, `age`.
    pub(super) fn max_age(&self, usage: Millionths) -> Duration {
        let share = ONE.saturating_sub(self.headroom).saturating_sub(usage.min(ONE));
        let nanos = self.delay.as_nanos() * u128::from(share) / u128::from(ONE);
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Marks a run as running: it has started, or it continues after a restart of the agent.
    pub(super) fn run_started(&mut self, container_id: ContainerId, sandbox: Option<PathBuf>) {
        self.take_completed(&container_id);
        self.running.insert(container_id, sandbox);
    }

    /// Reports whether a run has neither been started nor been found before.
    pub(super) fn is_unknown(&self, container_id: &ContainerId) -> bool {
        !self.running.contains_key(container_id) && !self.completed.contains_key(container_id)
    }

    pub(super) fn assign(&mut self, container_id: ContainerId, team: TeamName) {
        if !team.is_default() && !self.completed.contains_key(&container_id) {
            self.teams.insert(container_id, team);
        }
    }

    pub(super) fn team(&self, container_id: &ContainerId) -> TeamName {
        self.teams.get(container_id).cloned().unwrap_or_default()
    }

    /// Protects the contents of a run that has not been completed, or is about to be found.
    pub(super) fn claim(&mut self, container_id: ContainerId, claim: SandboxClaim) {
        if !claim.is_empty() && !self.completed.contains_key(&container_id) {
            self.claims.insert(container_id, claim);
        }
    }

    pub(super) fn release(&mut self, container_id: &ContainerId, release: SandboxRelease) {
        let Some(claim) = self.claims.get(container_id).map(|claim| claim.after(release)) else { return };
        let completed = self.take_completed(container_id);
        self.claims.remove(container_id);
        self.claim(container_id.clone(), claim);
        if let Some(run) = completed {
            self.add_completed(container_id.clone(), run);
        }
    }

    /// Releases the results and the output whose time has ended.
    pub(super) fn expire_claims(&mut self, now: Time) {
        while let Some((_, container_id)) = self.by_expiry.first().filter(|(at, _)| *at <= now).cloned() {
            let has_results = self.claims[&container_id].has_results;
            self.release(
                &container_id,
                if has_results { SandboxRelease::Results } else { SandboxRelease::All },
            );
        }
    }

    /// Returns the time at which the claim of a completed run next shrinks.
    fn expiry(&self, container_id: &ContainerId, run: &CompletedRun) -> Option<Time> {
        let claim = self.claims.get(container_id)?;
        let time = if claim.has_results { self.delay } else { claim.output_time? };
        Some((run.ended_at + time).max(run.known_since + time.min(MIN_RETENTION)))
    }

    /// Records that a task has failed in a running or completed run.
    pub(super) fn task_failed(&mut self, container_id: ContainerId) {
        if self.is_unknown(&container_id) {
            return;
        }
        let completed = self.take_completed(&container_id);
        self.failed.insert(container_id.clone());
        if let Some(run) = completed {
            self.add_completed(container_id, run);
        }
    }

    fn group(&self, container_id: &ContainerId) -> SandboxGroup {
        SandboxGroup { team: self.team(container_id), has_failed: self.failed.contains(container_id) }
    }

    /// Marks a run as completed. Returns its sandbox, or `None` if the path is unknown and must be found by a scan.
    pub(super) fn run_ended(&mut self, container_id: ContainerId, at: Time) -> Option<PathBuf> {
        let sandbox = self.running.remove(&container_id)??;
        let run = CompletedRun { ended_at: at, known_since: at, sandbox: sandbox.clone(), is_trimmed: false };
        self.add_completed(container_id, run);
        Some(sandbox)
    }

    /// Adds a sandbox that a scan has found. If its run is not running, it counts as completed since the modification
    /// time. A modification time in the future counts as now: the clock was ahead when the run ended.
    pub(super) fn sandbox_found(
        &mut self,
        container_id: ContainerId,
        sandbox: PathBuf,
        modified: Time,
        now: Time,
    ) {
        if let Some(path) = self.running.get_mut(&container_id) {
            *path = Some(sandbox);
            return;
        }
        if !self.completed.contains_key(&container_id) {
            let ended_at = now.locate(modified).min(now);
            let run = CompletedRun { ended_at, known_since: now, sandbox, is_trimmed: false };
            self.add_completed(container_id, run);
        }
    }

    fn add_completed(&mut self, container_id: ContainerId, run: CompletedRun) {
        if self.claims.get(&container_id).is_none_or(|claim| !claim.has_results && !run.is_trimmed) {
            let group = self.group(&container_id);
            self.plain.entry(group).or_default().insert((run.ended_at, container_id.clone()));
            self.by_end.insert((run.ended_at, container_id.clone()));
        }
        if let Some(expiry) = self.expiry(&container_id, &run) {
            self.by_expiry.insert((expiry, container_id.clone()));
        }
        self.completed.insert(container_id, run);
    }

    fn take_completed(&mut self, container_id: &ContainerId) -> Option<CompletedRun> {
        let run = self.completed.remove(container_id)?;
        let key = (run.ended_at, container_id.clone());
        self.by_end.remove(&key);
        if let Some(expiry) = self.expiry(container_id, &run) {
            self.by_expiry.remove(&(expiry, container_id.clone()));
        }
        if let Entry::Occupied(mut of_group) = self.plain.entry(self.group(container_id)) {
            of_group.get_mut().remove(&key);
            if of_group.get().is_empty() {
                of_group.remove();
            }
        }
        Some(run)
    }

    /// Returns the number of sandboxes that wait to be removed.
    pub(super) fn pending(&self) -> usize {
        self.completed.len()
    }

    /// Returns the next sandbox that exceeds its maximum age.
    /// For a team that is spared, the excess of the larger teams does not count as usage.
    pub(super) fn due(&self, now: Time, usage: Millionths, balance: &DiskBalance) -> Option<Removal> {
        let mut usages = BTreeMap::new();
        let mut is_due = |container_id: &ContainerId| {
            let own_usage = |team: &TeamName| usage.saturating_sub(balance.relief_millionths(team));
            let usage = *usages.entry(self.team(container_id)).or_insert_with_key(own_usage);
            let max_age = self.max_age(usage);
            let run = &self.completed[container_id];
            now.since(run.ended_at) >= max_age && now.since(run.known_since) >= max_age.min(MIN_RETENTION)
        };
        let mut candidates = self.older_than(now, self.max_age(usage));
        candidates.find(|container_id| is_due(container_id)).map(|container_id| self.removal(container_id))
    }

    /// Returns the oldest sandbox of a group that has too many.
    pub(super) fn surplus(&self) -> Option<Removal> {
        let (_, oldest) = self.plain.values().find(|runs| runs.len() > MAX_SANDBOXES_OF_GROUP)?.first()?;
        Some(self.removal(oldest))
    }

    /// Reports whether a completed run would be removed from an empty disk too.
    pub(super) fn has_expired(&self, container_id: &ContainerId, now: Time) -> bool {
        now.since(self.completed[container_id].ended_at) >= self.delay
            || self.surplus().is_some_and(|removal| removal.container_id == *container_id)
    }

    /// Returns the oldest sandbox of a minimum age of the largest paying team that has one.
    pub(super) fn oldest(&self, now: Time, min_age: Duration, balance: &DiskBalance) -> Option<Removal> {
        let removable = || self.older_than(now, min_age);
        let oldest = if balance.excess.is_empty() {
            removable().next()
        } else {
            balance.payers().into_iter().find_map(|team| removable().find(|id| self.team(id) == *team))
        };
        oldest.map(|container_id| self.removal(container_id))
    }

    /// Like [`Self::oldest`] without a minimum age, but considers only these teams.
    pub(super) fn oldest_of(
        &self,
        now: Time,
        teams: &BTreeSet<TeamName>,
        balance: &DiskBalance,
    ) -> Option<Removal> {
        let mut teams = Vec::from_iter(teams.iter().filter(|team| !balance.spares(team)));
        teams.sort_by_key(|team| Reverse(balance.excess_of(team)));
        let removable = || self.older_than(now, Duration::ZERO);
        let oldest = teams.into_iter().find_map(|team| removable().find(|id| self.team(id) == *team));
        oldest.map(|container_id| self.removal(container_id))
    }

    /// Whether less of the disk is free than `--gc_disk_headroom` demands.
    pub(super) fn lacks_headroom(&self, usage: Millionths) -> bool {
        usage >= self.max_usage()
    }

    /// Returns the usage at which the headroom begins.
    pub(super) fn max_usage(&self) -> Millionths {
        ONE - self.headroom
    }

    fn older_than(&self, now: Time, age: Duration) -> impl Iterator<Item = &ContainerId> {
        let old = self.by_end.iter().take_while(move |(ended_at, _)| now.since(*ended_at) >= age);
        old.map(|(_, container_id)| container_id)
    }

    fn removal(&self, container_id: &ContainerId) -> Removal {
        Removal {
            container_id: container_id.clone(),
            sandbox: self.completed[container_id].sandbox.clone(),
            spares_output: self.claims.contains_key(container_id),
        }
    }

    /// Records that a sandbox was reduced to its output.
    pub(super) fn trimmed(&mut self, container_id: &ContainerId) {
        if let Some(run) = self.take_completed(container_id) {
            self.add_completed(container_id.clone(), CompletedRun { is_trimmed: true, ..run });
        }
    }

    /// Forgets a sandbox that was removed.
    pub(super) fn removed(&mut self, container_id: &ContainerId) {
        self.take_completed(container_id);
        self.claims.remove(container_id);
        self.failed.remove(container_id);
        self.teams.remove(container_id);
    }

    /// Restarts the age of a sandbox that could not be removed, so that it is retried later.
    pub(super) fn removal_failed(&mut self, container_id: &ContainerId, now: Time) {
        if let Some(run) = self.take_completed(container_id) {
            self.add_completed(container_id.clone(), CompletedRun { ended_at: now, ..run });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn no_teams() -> DiskBalance {
        DiskBalance::default()
    }

    fn removal(container_id: &str, sandbox: &str) -> Option<Removal> {
        Some(Removal { container_id: container_id.into(), sandbox: sandbox.into(), spares_output: false })
    }

    #[test]
    fn fuller_disk_reduces_the_maximum_age() {
        let policy = Policy::new(100 * HOUR, 100_000);
        for (usage, hours) in [(0, 90), (500_000, 40), (900_000, 0), (1_000_000, 0), (u64::MAX, 0)] {
            assert_eq!(policy.max_age(usage), hours * HOUR, "{usage}");
        }
        assert_eq!(Policy::new(HOUR, u64::MAX).max_age(0), Duration::ZERO);
    }

    #[test]
    fn oldest_completed_sandbox_is_removed_first() {
        let mut policy = Policy::new(10 * HOUR, 0);
        let start = Time::default();
        policy.sandbox_found("found".into(), "f".into(), start + HOUR, start + HOUR);
        policy.run_started("a".into(), Some("x/a".into()));
        policy.run_started("b".into(), None);
        policy.sandbox_found("b".into(), "b".into(), start, start);
        assert_eq!(policy.run_ended("a".into(), start + 2 * HOUR), Some("x/a".into()));
        assert_eq!(policy.run_ended("unknown".into(), start), None);
        assert_eq!(policy.pending(), 2);
        assert_eq!(policy.due(start + 10 * HOUR, 0, &no_teams()), None);
        assert_eq!(policy.due(start + 12 * HOUR, 0, &no_teams()), removal("found", "f"));
        policy.removed(&"found".into());
        assert_eq!(policy.due(start + 12 * HOUR, 0, &no_teams()), removal("a", "x/a"));
        policy.removal_failed(&"a".into(), start + 12 * HOUR);
        assert_eq!(policy.due(start + 12 * HOUR, 0, &no_teams()), None);
        assert_eq!(policy.due(start + 12 * HOUR, 1_000_000, &no_teams()), removal("a", "x/a"));
        policy.run_started("a".into(), None);
        assert_eq!(
            policy.due(start + 99 * HOUR, 1_000_000, &no_teams()),
            None,
            "running sandboxes are never removed"
        );
    }

    #[test]
    fn full_disk_costs_no_results_or_output_until_their_release_or_their_time() {
        let mut policy = Policy::new(10 * HOUR, 100_000);
        let start = Time::default();
        let next = |policy: &mut Policy, now| {
            policy.expire_claims(now);
            let removal = policy.oldest(now, Duration::ZERO, &no_teams());
            assert_eq!(removal, policy.due(now, 1_000_000, &no_teams()));
            removal.map(|removal| (removal.container_id.to_string(), removal.spares_output))
        };
        for name in ["fetched", "unfetched"] {
            policy.claim(name.into(), SandboxClaim { has_results: true, output_time: Some(5 * HOUR) });
            policy.sandbox_found(name.into(), name.into(), start, start);
        }
        assert_eq!(next(&mut policy, start + 2 * HOUR), None);
        policy.release(&"fetched".into(), SandboxRelease::Results);
        assert_eq!(next(&mut policy, start + 2 * HOUR), Some(("fetched".to_owned(), true)));
        policy.trimmed(&"fetched".into());
        assert_eq!(next(&mut policy, start + 4 * HOUR), None);
        assert_eq!(next(&mut policy, start + 5 * HOUR), Some(("fetched".to_owned(), false)));
        policy.removed(&"fetched".into());
        assert_eq!(next(&mut policy, start + 9 * HOUR), None);
        assert_eq!(next(&mut policy, start + 10 * HOUR), Some(("unfetched".to_owned(), false)));
        policy.removed(&"unfetched".into());
        assert!(policy.claims.is_empty() && policy.by_expiry.is_empty());
    }

    #[test]
    fn sandboxes_of_a_small_team_outlast_a_disk_that_another_has_filled() {
        let mut policy = Policy::new(100 * HOUR, 100_000);
        let start = Time::default();
        for (team, end) in [("small", start), ("large", start + HOUR)] {
            policy.assign(team.into(), TeamName::personal(team));
            policy.sandbox_found(team.into(), team.into(), end, end);
        }
        let balance = DiskBalance::of(&[("small", 1), ("large", 80)]);
        let next = |policy: &Policy, now| {
            [policy.due(now, 1_000_000, &balance), policy.oldest(now, Duration::ZERO, &balance)]
        };
        assert_eq!(next(&policy, start + 2 * HOUR), [removal("large", "large"), removal("large", "large")]);
        policy.removed(&"large".into());
        assert_eq!(next(&policy, start + 69 * HOUR), [None, None]);
        assert_eq!(next(&policy, start + 70 * HOUR), [removal("small", "small"), None]);
    }

    #[test]
    fn overdrawn_team_costs_another_paying_team_no_sandbox() {
        let mut policy = Policy::new(HOUR, 100_000);
        let now = Time::default();
        for team in ["a", "b"] {
            policy.assign(team.into(), TeamName::personal(team));
            policy.sandbox_found(team.into(), team.into(), now, now);
        }
        let mut balance = DiskBalance::of(&[("a", 3), ("b", 90)]);
        balance.growing.insert(TeamName::personal("a"));
        let overdrawn = BTreeSet::from([TeamName::personal("b")]);
        assert_eq!(policy.oldest_of(now, &overdrawn, &balance), removal("b", "b"));
        policy.removed(&"b".into());
        assert_eq!(policy.oldest_of(now, &overdrawn, &balance), None);
    }

    #[test]
    fn flood_of_short_tasks_displaces_no_results_failures_or_sandboxes_of_other_teams() {
        let mut policy = Policy::new(100 * HOUR, 0);
        let start = Time::default();
        policy.assign("other".into(), TeamName::personal("other"));
        policy.claim("results".into(), SandboxClaim { has_results: true, output_time: None });
        for name in ["other", "results", "failed"] {
            policy.sandbox_found(name.into(), name.into(), start, start);
        }
        policy.task_failed("failed".into());
        for number in 0..=MAX_SANDBOXES_OF_GROUP {
            assert_eq!(policy.surplus(), None);
            policy.sandbox_found(number.to_string().into(), "x".into(), start + HOUR, start + HOUR);
        }
        assert_eq!(policy.surplus(), removal("0", "x"));
        policy.removed(&"0".into());
        assert_eq!(policy.surplus(), None);
    }

    #[test]
    fn wrong_clock_removes_no_sandbox_at_once() {
        let mut policy = Policy::new(10 * HOUR, 0);
        // The agent starts with a clock that is a thousand hours ahead.
        let start = Time::default() + 1000 * HOUR;
        policy.sandbox_found("a".into(), "a".into(), Time::default(), start);
        assert_eq!(policy.due(start + HOUR / 2, 0, &no_teams()), None);
        assert!(policy.due(start + HOUR / 2, 1_000_000, &no_teams()).is_some(), "the disk is full");
        assert!(policy.due(start + HOUR, 0, &no_teams()).is_some());
        // The clock was ahead when the run ended, and is right now.
        policy.removed(&"a".into());
        policy.sandbox_found("b".into(), "b".into(), start + 1000 * HOUR, start);
        assert!(
            policy.due(start + 10 * HOUR, 0, &no_teams()).is_some(),
            "it is not kept for a thousand hours"
        );
    }
}
