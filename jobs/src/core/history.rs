//! Retention of ended jobs, tasks and versions.

use std::collections::BTreeSet;

use libactor::Time;
use protocol::FrameworkId;

use super::{Alarm, Instance, Jobs, job_of, key, parent_of};
use crate::limits::{HISTORY_BYTES, MAX_ENDED_TASKS, MAX_JOBS, MAX_VERSIONS, RETRY_INTERVAL, SWEEP_INTERVAL};

/// Number of launches after which the ended tasks of a job are counted again.
const TRIM_INTERVAL: u64 = 50;

impl Jobs {
    /// Returns the most recently launched task of a job that has failed, or whose launch has.
    pub(crate) fn last_failure(&self, name: &str) -> Option<&Instance> {
        self.tables.ended.of(name).rev().map(|(_, task)| task).find(|task| task.failed || task.launch_failed)
    }

    /// Adds a task to the history. Failed tasks stay longer than others.
    pub(super) fn archive(&mut self, task_key: &str, task: Instance) {
        self.tables.ended.insert(task_key.to_owned(), task);
        let name = job_of(task_key);
        if !task_key[name.len() + 1..].parse().is_ok_and(|serial: u64| serial.is_multiple_of(TRIM_INTERVAL)) {
            return;
        }
        let mut ended: Vec<_> = self.tables.ended.of(name).collect();
        ended.sort_by_key(|(_, task)| task.failed);
        let surplus = ended.iter().take(ended.len().saturating_sub(MAX_ENDED_TASKS));
        for key in surplus.map(|(key, _)| (*key).clone()).collect::<Vec<_>>() {
            self.tables.ended.remove(&key);
        }
    }

    pub(super) fn trim_versions(&mut self, name: &str) {
        let used: BTreeSet<u64> =
            self.tasks(name).map(|task| task.version).chain(self.tables.jobs[name].stable).collect();
        let old = self.tables.versions.of(name).rev().skip(MAX_VERSIONS).map(|(_, version)| version.number);
        for number in old.filter(|number| !used.contains(number)).collect::<Vec<_>>() {
            self.tables.versions.remove(&key(name, number));
        }
    }

    /// Removes an ended job with its runs.
    pub(super) fn forget(&mut self, name: &str) {
        let runs: Vec<String> = self.runs(name).into_iter().map(|(run, _)| run.clone()).collect();
        runs.iter().for_each(|run| self.forget(run));
        self.tables.ended.keys_of(name).iter().for_each(|key| drop(self.tables.ended.remove(key)));
        self.tables.versions.keys_of(name).iter().for_each(|key| drop(self.tables.versions.remove(key)));
        self.tables.jobs.remove(name);
        self.wake_dependents(name);
    }

    /// Returns the time before which history is removed. If space is short, that is the older half of it.
    fn horizon(&self) -> Time {
        let expired = if self.trusts_clock() { self.now - self.history } else { Time::default() };
        if self.stored_bytes <= HISTORY_BYTES && self.tables.jobs.len() <= MAX_JOBS / 2 {
            return expired;
        }
        let of_tasks = self.tables.ended.values().filter_map(|task| task.ended_at);
        let mut ends: Vec<Time> =
            self.tables.jobs.values().filter_map(|job| job.ended_at).chain(of_tasks).collect();
        ends.sort_unstable();
        ends.get(ends.len() / 2).map_or(expired, |median| expired.max(*median))
    }

    pub(super) fn schedule_sweep(&mut self) {
        self.timers.set(Alarm::Sweep, self.now + self.history.clamp(RETRY_INTERVAL, SWEEP_INTERVAL));
    }

    pub(super) fn sweep(&mut self) {
        self.schedule_sweep();
        let horizon = self.horizon();
        let is_old = |end: Option<Time>| end.is_some_and(|end| end <= horizon);
        let waiting = self.tables.jobs.iter().filter(|(_, job)| !job.released && job.result.is_none());
        let awaited: BTreeSet<_> =
            waiting.flat_map(|(name, _)| &self.current(name).spec.after).map(|after| &after.job).collect();
        let old = self.tables.jobs.iter().filter(|(name, job)| {
            is_old(job.ended_at) && !awaited.contains(name) && self.tables.volumes.of(name).next().is_none()
        });
        old.map(|(name, _)| name.clone()).collect::<Vec<_>>().iter().for_each(|name| self.forget(name));
        self.tables.ended.retain(|task| !is_old(task.ended_at));
        self.tables.abandoned.retain(|task| self.subscriptions.contains_key(&task.framework_id));
        // The master shows the ended tasks of a framework, and thus their logs, as long as that exists.
        let names = self.tables.jobs.keys().filter(|name| parent_of(name).is_none());
        let of_volumes = self.tables.volumes.values().map(|claim| claim.tenant.clone());
        let tenants: BTreeSet<_> = names.map(|name| self.current(name).tenant()).chain(of_volumes).collect();
        let tasks = self.tables.tasks.values().chain(self.tables.ended.values());
        let used: BTreeSet<FrameworkId> = tasks.map(|task| task.framework_id.clone()).collect();
        for id in self.subscriptions.keys().cloned().collect::<Vec<_>>() {
            let subscription = &self.subscriptions[&id];
            let is_needed = used.contains(&id)
                || !subscription.queue.is_empty()
                || tenants.contains(&self.tables.frameworks[id.as_str()]);
            if is_needed || !subscription.connected {
                self.reconcile_all(&id)
            } else {
                self.remove_framework(&id)
            }
        }
    }
}
