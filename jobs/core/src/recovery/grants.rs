//! The disks, secrets, files and tokens that tasks have got since the restored state.

use std::collections::BTreeMap;

use api::job_file::{ChangeReaction, JobId, ServiceSpec};
use api::recovery::{DifferenceKind, StateDifference};
use protocol::recovery::{HoldCause, Work};
use protocol::stable_hash;

use super::RecoveryView;
use super::evidence::Stray;
use super::findings::submitted_at;
use crate::store::{Attempt, TaskKey, VolumeKey};
use crate::volumes::ReportedDisk;

impl RecoveryView<'_> {
    /// Returns the disk of the last task of each instance, if the records lack that task. `is_restored`: the job has
    /// launched nothing since the recovery, so that a report may replace a record.
    pub(crate) fn reported_disks(&self, name: &JobId, is_restored: bool) -> Vec<ReportedDisk> {
        let job = &self.tables.jobs[name];
        let spec = &self.tables.current(name).spec;
        if spec.task.disk().is_none() || name.is_run() || !job.is_active() {
            return Vec::new();
        }
        let mut by_age = BTreeMap::new();
        let mut add = |work: &Work, serial: u64, disk: ReportedDisk| {
            let recorded = self.tables.disks.get(&VolumeKey::of_instance(name, disk.position));
            let is_newer = if work.tag == job.tag {
                serial > job.launched
            } else {
                submitted_at(work) >= job.submitted_at
            };
            let is_believed = match recorded {
                Some(recorded) => is_restored && is_newer && self.volumes.holder_of(recorded).is_none(),
                None => is_restored || self.could_run_on(spec, &disk.agent_id),
            };
            if is_believed && disk.position < spec.size() {
                by_age.insert((work.epoch, work.submitted_at, serial), disk);
            }
        };
        for user in self.memory.runs_of(name).iter().chain([name]) {
            for end in self.memory.ends(user) {
                let Some(origin) = end.entry.disk else { continue };
                let disk =
                    ReportedDisk { position: end.entry.position, agent_id: end.agent_id.clone(), origin };
                add(end.work, end.entry.serial, disk);
            }
            for (agent_id, task) in self.memory.survivors(user) {
                if let Some(disk) = ReportedDisk::of(agent_id, &task.origin) {
                    add(&task.origin.work, task.origin.serial, disk);
                }
            }
        }
        let newest: BTreeMap<_, _> = by_age.into_values().map(|disk| (disk.position, disk)).collect();
        newest.into_values().collect()
    }

    /// Reports whether all tasks of a job have a newer value of a secret than the one with this stamp.
    pub(crate) fn has_newer_secret(&self, name: &JobId, secret: &str, stamp: u64) -> bool {
        let count = self.tasks_with_newer_secret(name, secret, stamp);
        count > 0
            && count == self.tables.tasks(name).filter(|task| !self.has_ended_unnoticed(name, task)).count()
    }

    fn tasks_with_newer_secret(&self, name: &JobId, secret: &str, stamp: u64) -> usize {
        let newer = self.memory.survivors(name).filter(|(_, task)| {
            task.origin.grants.secrets.get(&stable_hash(secret)).is_some_and(|own| *own > stamp)
                && self.tables.task_keys().contains_key(&task.id)
        });
        newer.count()
    }

    /// Returns the adopted instances that have an older value of a secret than other instances, if the service has no
    /// record of the update that was replacing them.
    pub(crate) fn tasks_with_replaced_secrets(&self, name: &JobId) -> Vec<TaskKey> {
        let reacts = |service: &ServiceSpec| service.on_change != ChangeReaction::Ignore;
        if !self.has_flag(name, |own| own.is_fresh)
            || !self.tables.current(name).spec.service().is_some_and(reacts)
        {
            return Vec::new();
        }
        let adopted = || {
            self.memory.survivors(name).filter_map(|(_, task)| {
                let key = self.tables.task_keys().get(&task.id).filter(|key| key.job == *name)?;
                Some((key, &task.origin.grants.secrets))
            })
        };
        let mut newest = BTreeMap::new();
        for (secret, stamp) in adopted().flat_map(|(_, secrets)| secrets) {
            let known = newest.entry(secret).or_insert(stamp);
            *known = stamp.max(*known);
        }
        let outdated =
            adopted().filter(|(_, secrets)| secrets.iter().any(|(secret, stamp)| stamp < newest[secret]));
        outdated.map(|(key, _)| key.clone()).collect()
    }

    fn has_ended_unnoticed(&self, name: &JobId, task: &Attempt) -> bool {
        self.hold().is_some() && self.has_vanished(name, task)
    }

    /// Reports whether running tasks may have got files after the restored state. A rewrite leaves no trace in the
    /// reports of the agents.
    pub(crate) fn may_have_newer_files(&self, name: &JobId) -> bool {
        self.tables.active_spec(name).is_some_and(|spec| spec.rewrites_files() && !spec.task.files.is_empty())
            && self.tables.tasks.has_any(name)
            && self.memory.last.is_some_and(|hold| hold.cause != HoldCause::NoState)
    }

    pub(super) fn grant_differences(&self, name: &JobId, adoptable: &[Stray]) -> Vec<StateDifference> {
        let mut list = Vec::new();
        let mut add =
            |finding: &str, consequence: &str| list.push(DifferenceKind::Job.of(name, finding, consequence));
        let is_doubtful = self.hold().is_some() && self.may_have_newer_files(name);
        if is_doubtful && self.has_flag(name, |own| own.is_submitted) {
            add(
                "may have newer secrets in its files than the restored state",
                "its files are rewritten; first set the secrets that have changed",
            );
        } else if is_doubtful || self.tables.tasks(name).any(|task| task.keeps_files) {
            add(
                "may have newer files than the restored state",
                "its running tasks get no new files until you set the secrets that have changed, and submit its current file",
            );
        }
        for (secret, stamp) in self.tables.jobs[name].inputs.iter().flat_map(|inputs| &inputs.secrets) {
            if self.tasks_with_newer_secret(name, secret, *stamp) > 0 {
                add(
                    &format!("has started with a newer value of the secret '{secret}' than the restored one"),
                    "new tasks get the restored value until you set the secret again",
                );
            }
        }
        if adoptable.iter().any(|stray| self.record_for(name, stray.clone()).has_lost_token) {
            add("has tasks whose tokens these masters cannot verify", "commands in these tasks need a login");
        }
        list
    }
}
