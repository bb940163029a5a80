//! Retention of ended jobs, tasks and versions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use libactor::Time;
use protocol::TeamName;

use super::submissions::prerequisites;
use crate::core::Jobs;
use crate::core::alarms::Alarm;
use crate::core::reconcile::same_indices;
use crate::core::store::{Attempt, TaskKey, VersionKey};
use crate::limits::{MAX_ENDED_ATTACHED, MAX_ENDED_TASKS, MAX_VERSIONS, RETRY_INTERVAL, SWEEP_INTERVAL};

/// Number of launches after which the ended tasks of a job are counted again.
const TRIM_INTERVAL: u64 = 50;

/// Some jobs of each team.
#[derive(Debug, Default)]
pub(in crate::core) struct JobsByTeam(BTreeMap<TeamName, BTreeSet<JobId>>);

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

    pub(crate) fn of(&self, team: &TeamName) -> impl ExactSizeIterator<Item = &JobId> {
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
pub(in crate::core) struct HistoryIndex {
    pub(crate) ended: JobsByTeam,
    /// The jobs that may have older versions.
    pub(crate) revised: JobsByTeam,
    prerequisites: BTreeSet<Prerequisite>,
}

impl HistoryIndex {
    /// Returns the jobs that name a job in `after`, or as a parent.
    pub(crate) fn followers(&self, name: &JobId) -> impl Iterator<Item = &JobId> {
        let first = Prerequisite { job: name.clone(), follower: JobId::default() };
        self.prerequisites.range(first..).take_while(move |link| link.job == *name).map(|link| &link.follower)
    }
}

impl Jobs {
    pub(in crate::core) fn index_history(&mut self) {
        for name in self.tables.jobs.keys_where(|_| true) {
            self.work_on(&name, |jobs| jobs.index_job(&name));
        }
    }

    /// Adds a job to the index, after it has got a version or has ended.
    pub(in crate::core) fn index_job(&mut self, name: &JobId) {
        let _focus = self.focus.on(name);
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

    pub(in crate::core) fn check_history_index(&self) {
        let mut indexed: Vec<JobId> = self.history_index.ended.all().cloned().collect();
        indexed.sort();
        indexed.retain(|name| !self.tables.is_marked(name));
        let mut ended = self.tables.jobs.keys_where(|job| job.ended_at.is_some());
        ended.retain(|name| !self.tables.is_marked(name));
        assert_eq!(indexed, ended, "the index must have the ended jobs");
    }

    /// Adds a task to the accounting, and to the history. Failed tasks stay longer than others.
    pub(in crate::core) fn archive(&mut self, key: &TaskKey, mut task: Attempt) {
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
        keys.sort_by_cached_key(|key| self.tables.ended[key].has_failed());
        keys.truncate(keys.len().saturating_sub(MAX_ENDED_TASKS));
        for key in keys {
            self.tables.ended.remove(&key);
        }
    }

    pub(super) fn trim_versions(&mut self, name: &JobId) {
        let used = self.tables.used_versions(name);
        let old = self.tables.versions.of(name).rev().skip(MAX_VERSIONS).map(|(_, version)| version.number);
        let unused: Vec<u64> = old.filter(|number| !used.contains(number)).collect();
        for number in unused {
            self.tables.versions.remove(&VersionKey::new(name, number));
        }
    }

    /// Removes an ended job with its runs.
    pub(in crate::core) fn forget(&mut self, name: &JobId) {
        let _focus = self.focus.on(name);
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

    pub(in crate::core) fn schedule_sweep(&mut self) {
        self.timers.set(Alarm::Sweep, self.now + self.history.clamp(RETRY_INTERVAL, SWEEP_INTERVAL));
    }

    pub(in crate::core) fn sweep(&mut self) {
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
        self.tables.ended.retain(|task| !is_old(task.ended_at()));
        self.tables.abandoned.retain(|task| self.tables.frameworks.contains_key(&task.framework_id));
        self.sweep_environments();
        self.sweep_faults();
        let directory = self.policy.directory.clone();
        self.event_writer().sweep_receivers(|team| directory.is_dissolved(team));
        self.sweep_framework();
    }

    /// Reports whether an ended job must stay, because it has volumes, must not run again, or another job still waits for it.
    pub(in crate::core) fn is_needed(&self, name: &JobId) -> bool {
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
