//! Retention of ended jobs, tasks and versions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use api::usage::MeasuredUse;
use libactor::Time;
use protocol::{TaskStatus, TeamName};

use super::dependencies::same_indices;
use super::submissions::prerequisites;
use super::updates::{has_ended, is_repeated_later};
use super::{Alarm, Instance, Jobs, TaskKey, VersionKey};
use crate::limits::{MAX_ENDED_ATTACHED, MAX_ENDED_TASKS, MAX_VERSIONS, RETRY_INTERVAL, SWEEP_INTERVAL};

/// Number of launches after which the ended tasks of a job are counted again.
const TRIM_INTERVAL: u64 = 50;

/// Some jobs of each team.
#[derive(Debug, Default)]
pub(super) struct JobsByTeam(BTreeMap<TeamName, BTreeSet<JobId>>);

impl JobsByTeam {
    fn insert(&mut self, name: &JobId) {
        self.0.entry(name.team()).or_default().insert(name.clone());
    }

    fn remove(&mut self, name: &JobId) {
        let team = name.team();
        if self.0.get_mut(&team).is_some_and(|names| names.remove(name) && names.is_empty()) {
            self.0.remove(&team);
        }
    }

    pub(super) fn of(&self, team: &TeamName) -> impl ExactSizeIterator<Item = &JobId> {
        self.0.get(team).map(BTreeSet::iter).unwrap_or_default()
    }

    fn all(&self) -> impl Iterator<Item = &JobId> {
        self.0.values().flatten()
    }
}

/// A job that the current version of another one names in `after`, or as a parent.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Prerequisite {
    job: JobId,
    follower: JobId,
}

/// Finds the removable records without a scan of the waiting jobs.
#[derive(Debug, Default)]
pub(super) struct HistoryIndex {
    pub(super) ended: JobsByTeam,
    /// The jobs that may have older versions.
    pub(super) revised: JobsByTeam,
    prerequisites: BTreeSet<Prerequisite>,
}

impl HistoryIndex {
    /// Returns the jobs that name a job in `after`, or as a parent.
    pub(super) fn followers(&self, name: &JobId) -> impl Iterator<Item = &JobId> {
        let first = Prerequisite { job: name.clone(), follower: JobId::default() };
        self.prerequisites.range(first..).take_while(move |link| link.job == *name).map(|link| &link.follower)
    }
}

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
    pub(super) fn index_history(&mut self) {
        for name in self.tables.jobs.keys_where(|_| true) {
            self.work_on(&name, |jobs| jobs.index_job(&name));
        }
    }

    /// Adds a job to the index, after it has got a version or has ended.
    pub(super) fn index_job(&mut self, name: &JobId) {
        let _focus = self.focus_on(name);
        let version = self.current(name).clone();
        let index = &mut self.history_index;
        if self.tables.jobs[name].ended_at.is_some() {
            index.ended.insert(name);
        }
        if version.number > 1 {
            index.revised.insert(name);
        }
        for job in prerequisites(&version.spec) {
            index.prerequisites.insert(Prerequisite { job: job.clone(), follower: name.clone() });
        }
    }

    /// Removes a job from the index, before it gets another version or is removed.
    pub(super) fn unindex_job(&mut self, name: &JobId) {
        let Some(version) = self.find_current(name).cloned() else { return };
        let index = &mut self.history_index;
        index.ended.remove(name);
        index.revised.remove(name);
        for job in prerequisites(&version.spec) {
            index.prerequisites.remove(&Prerequisite { job: job.clone(), follower: name.clone() });
        }
    }

    pub(super) fn check_history_index(&self) {
        let mut indexed: Vec<JobId> = self.history_index.ended.all().cloned().collect();
        indexed.sort();
        indexed.retain(|name| !self.is_marked(name));
        let mut ended = self.tables.jobs.keys_where(|job| job.ended_at.is_some());
        ended.retain(|name| !self.is_marked(name));
        assert_eq!(indexed, ended, "the index must have the ended jobs");
    }

    /// Returns the most recently launched task of a job that has failed, or whose launch has.
    pub fn last_failure(&self, name: &JobId) -> Option<&Instance> {
        self.tables.ended.of(name).rev().map(|(_, task)| task).find(|task| task.failed || task.launch_failed)
    }

    /// Adds a task to the accounting, and to the history. Failed tasks stay longer than others.
    pub(super) fn archive(&mut self, key: &TaskKey, mut task: Instance) {
        // The time limit, the class and the priority can change while a task continues.
        let current = self.current(&key.job);
        let own = self.find_version(&key.job, task.version);
        let version = own
            .filter(|own| own.template != current.template || own.principal != current.principal)
            .unwrap_or(current);
        let record = crate::usage::record(&self.tables.jobs[&key.job], version, &task, self.now);
        self.tables.outbox.push(record);
        task.final_report = None;
        task.element = Default::default();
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
        let used = self.used_versions(name);
        let old = self.tables.versions.of(name).rev().skip(MAX_VERSIONS).map(|(_, version)| version.number);
        let unused: Vec<u64> = old.filter(|number| !used.contains(number)).collect();
        for number in unused {
            self.tables.versions.remove(&VersionKey::new(name, number));
        }
    }

    /// Removes an ended job with its runs.
    pub(super) fn forget(&mut self, name: &JobId) {
        let _focus = self.focus_on(name);
        for run in self.runs(name) {
            self.forget(&run);
        }
        self.work_on(name, |jobs| jobs.unindex_job(name));
        self.discard_unreadable(name);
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
        if self.recovery_hold().is_some() {
            return self.sweep_framework();
        }
        let horizon = if self.trusts_clock() { self.now - self.history } else { Time::default() };
        let is_old = |end: Option<Time>| end.is_some_and(|end| end <= horizon);
        let teams: Vec<TeamName> = self.tables.jobs.teams().cloned().collect();
        for team in &teams {
            self.stop_orphans(team);
            self.trim_history(team);
            self.trim_ended_work(team);
        }
        let old = self.history_index.ended.all().filter(|name| is_old(self.tables.jobs[*name].ended_at));
        let mut removable: Vec<JobId> = old.cloned().collect();
        removable.extend(self.surplus_attached_jobs());
        for name in removable {
            if !self.is_needed(&name) {
                self.forget(&name);
            }
        }
        self.tables.ended.retain(|task| !is_old(task.ended_at));
        self.tables.abandoned.retain(|task| self.tables.frameworks.contains_key(&task.framework_id));
        self.sweep_environments();
        self.sweep_faults();
        self.sweep_receivers();
        self.sweep_framework();
    }

    /// Reports whether an ended job must stay, because it has volumes, must not run again, or another job still waits for it.
    pub(super) fn is_needed(&self, name: &JobId) -> bool {
        let is_waiting = |follower: &JobId| {
            let follows_indices = same_indices(&self.current(follower).spec).next().is_some();
            self.is_active(follower) && (!self.tables.jobs[follower].released || follows_indices)
        };
        self.history_index.followers(name).any(is_waiting)
            || self.is_finished_member(name)
            || self.has_volumes(name)
    }

    /// Returns the ended attached jobs beyond the newest ones of each owner. A client that was disconnected
    /// may still ask for the result, so each job stays at least for the length of its lease.
    fn surplus_attached_jobs(&self) -> Vec<JobId> {
        let mut ended: Vec<_> =
            self.history_index.ended.all().map(|name| (name, &self.tables.jobs[name])).collect();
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
