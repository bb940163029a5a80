//! Retention of ended jobs, tasks and versions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use api::usage::MeasuredUse;
use libactor::Time;
use protocol::{TaskStatus, TeamName};

use super::updates::{has_ended, is_repeated_later};
use super::{Alarm, Instance, Jobs, TaskKey, VersionKey};
use crate::limits::{MAX_ENDED_ATTACHED, MAX_ENDED_TASKS, MAX_VERSIONS, RETRY_INTERVAL, SWEEP_INTERVAL};

/// Number of launches after which the ended tasks of a job are counted again.
const TRIM_INTERVAL: u64 = 50;

impl Instance {
    /// Retains the time and the measurements of a terminal update for the accounting record.
    pub(super) fn note_end(&mut self, status: &TaskStatus) {
        if !has_ended(status.state) || is_repeated_later(status) {
            return;
        }
        let report = self.final_report.get_or_insert_default();
        report.at = status.timestamp.map(|time| Time::from_nanos(time.0).max(report.at.unwrap_or_default()));
        if let Some(used) = MeasuredUse::of(status).filter(|used| used.cpu_ms >= report.used.cpu_ms) {
            report.used = used;
        }
    }
}

impl Jobs {
    /// Returns the most recently launched task of a job that has failed, or whose launch has.
    pub fn last_failure(&self, name: &JobId) -> Option<&Instance> {
        self.tables.ended.of(name).rev().map(|(_, task)| task).find(|task| task.failed || task.launch_failed)
    }

    /// Adds a task to the accounting, and to the history. Failed tasks stay longer than others.
    pub(super) fn archive(&mut self, key: &TaskKey, mut task: Instance) {
        let version = self.find_version(&key.job, task.version).unwrap_or_else(|| self.current(&key.job));
        let record = crate::usage::record(&self.tables.jobs[&key.job], version, &task, self.now);
        self.tables.outbox.push(record);
        task.final_report = None;
        self.tables.ended.insert(key.clone(), task);
        if !key.serial.is_multiple_of(TRIM_INTERVAL) {
            return;
        }
        let mut keys = self.tables.ended.keys_of(&key.job);
        keys.sort_by_cached_key(|key| self.tables.ended[key].failed);
        keys.truncate(keys.len().saturating_sub(MAX_ENDED_TASKS));
        for key in keys {
            self.tables.ended.remove(&key);
        }
    }

    pub(super) fn trim_versions(&mut self, name: &JobId) {
        let used: BTreeSet<u64> =
            self.tasks(name).map(|task| task.version).chain(self.tables.jobs[name].stable).collect();
        let old = self.tables.versions.of(name).rev().skip(MAX_VERSIONS).map(|(_, version)| version.number);
        let unused: Vec<u64> = old.filter(|number| !used.contains(number)).collect();
        for number in unused {
            self.tables.versions.remove(&VersionKey::new(name, number));
        }
    }

    /// Removes an ended job with its runs.
    pub(super) fn forget(&mut self, name: &JobId) {
        for run in self.runs(name) {
            self.forget(&run);
        }
        self.tables.ended.remove_all_of(name);
        self.tables.versions.remove_all_of(name);
        self.tables.jobs.remove(name);
        self.catalog.remove(name);
        self.claims.release(name);
        self.wake_dependents(name);
    }

    pub(super) fn schedule_sweep(&mut self) {
        self.timers.set(Alarm::Sweep, self.now + self.history.clamp(RETRY_INTERVAL, SWEEP_INTERVAL));
    }

    pub(super) fn sweep(&mut self) {
        self.schedule_sweep();
        let horizon = if self.trusts_clock() { self.now - self.history } else { Time::default() };
        let is_old = |end: Option<Time>| end.is_some_and(|end| end <= horizon);
        let teams: Vec<TeamName> = self.tables.jobs.teams().cloned().collect();
        let mut awaited = BTreeSet::new();
        for team in &teams {
            self.stop_orphans(team);
            self.trim_history(team);
            awaited.extend(self.awaited_jobs(team));
        }
        let mut removable = self.tables.jobs.keys_where(|job| is_old(job.ended_at));
        removable.extend(self.surplus_attached_jobs());
        for name in removable {
            if !awaited.contains(&name) && !self.tables.volumes.has_any(&name) {
                self.forget(&name);
            }
        }
        self.tables.ended.retain(|task| !is_old(task.ended_at));
        self.tables.abandoned.retain(|task| self.tables.frameworks.contains_key(&task.framework_id));
        self.sweep_framework();
    }

    /// Returns the jobs of a team that others still wait for.
    pub(super) fn awaited_jobs(&self, team: &TeamName) -> BTreeSet<JobId> {
        let jobs = self.tables.jobs.names_in(team, "").map(|name| (name, &self.tables.jobs[name]));
        let waiting = jobs.filter(|(_, job)| !job.released && job.is_active());
        waiting.flat_map(|(name, _)| &self.current(name).spec.after).map(|after| after.job.clone()).collect()
    }

    /// Returns the ended attached jobs beyond the newest ones of each owner. A client that was disconnected
    /// may still ask for the result, so each job stays at least for the length of its lease.
    fn surplus_attached_jobs(&self) -> Vec<JobId> {
        let mut ended: Vec<_> = self.tables.jobs.iter().filter(|(_, job)| job.ended_at.is_some()).collect();
        ended.sort_by_key(|(_, job)| Reverse(job.ended_at));
        let mut counts: BTreeMap<Option<&str>, usize> = BTreeMap::new();
        let mut surplus = Vec::new();
        for (name, job) in ended {
            let Some(lease) = self.current(name).lease else { continue };
            let count = counts.entry(job.owner.as_deref()).or_default();
            *count += 1;
            if *count > MAX_ENDED_ATTACHED && job.ended_at.is_some_and(|end| end + lease <= self.now) {
                surplus.push(name.clone());
            }
        }
        surplus
    }
}
