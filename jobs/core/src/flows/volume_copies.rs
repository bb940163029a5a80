//! The backups, restores and moves of volumes.

use api::events::EventKind;
use api::job_file::{JobId, JobKind};
use api::volumes::{
    ReplacementRequest, ReplacementStage, ReplacementStep, VolumeDestination, VolumeReplacement,
    VolumeSummary, to_amount,
};
use protocol::{Resource, Resources};

use crate::Jobs;
use crate::answers::Refusal;
use crate::fleet::Host;
use crate::launch::size_of_task;
use crate::placement::Placer;
use crate::store::{JobUse, StopCause};
use crate::volumes::{DueBackup, Replacement, VolumeBundle};

impl Jobs {
    /// Returns the backups that should start, the most neglected first. If jobs share a volume, one with a command precedes.
    pub fn due_backups(&mut self) -> Vec<DueBackup> {
        self.volumes.has_backup_service = true;
        let mut due = Vec::new();
        for name in self.tables.jobs_with(JobUse::Backups) {
            let _focus = self.focus.on(name);
            if !self.tables.is_frozen(name) && !self.recovery().suspends(name) {
                due.extend(self.volume_view().due_backups(name, self.clock.now()));
            }
        }
        due.sort_by_key(|backup| {
            (
                backup.tried_at,
                backup.command.is_none(),
                self.current(&backup.job).spec.kind() != JobKind::Service,
            )
        });
        due
    }

    /// Records the end of a backup. The team is notified when the backups begin or cease to fail.
    pub fn record_backup(&mut self, backup: &DueBackup, problem: Option<&str>) {
        let has_changed = self.edit_volumes(|volumes| volumes.record_backup(backup, problem));
        let DueBackup { job, label, .. } = backup;
        if !self.tables.jobs.contains_key(job) {
            return;
        }
        self.touch_job(job);
        if !has_changed {
            return;
        }
        if let Some(problem) = problem {
            self.record_event_as(
                job,
                EventKind::Degraded,
                &format!("cannot back up the volume {label}: {problem:.500}"),
            );
        } else {
            self.record_event_as(
                job,
                EventKind::Recovered,
                &format!("has a new backup of the volume {label}"),
            );
        }
    }

    /// Describes the backups of the least protected volume of a job.
    pub(crate) fn backup_notice(&self, name: &JobId) -> Option<String> {
        self.volume_view().backup_notice(&self.volumes, name, self.clock.now())
    }

    /// Returns the jobs that mount a volume.
    pub fn jobs_of_volume(&self, volume: &VolumeSummary) -> Result<Vec<JobId>, Refusal> {
        Ok(self.volume_view().bundle_of(volume, false)?.jobs.into_iter().collect())
    }

    /// Takes a step in the replacement of a volume.
    ///
    /// # Errors
    /// The volume cannot be replaced now, no agent has room, or the replacement has ended.
    pub fn replace_volume(
        &mut self,
        volume: &VolumeSummary,
        request: &ReplacementRequest,
    ) -> Result<VolumeReplacement, Refusal> {
        self.edit_volumes(|volumes| volumes.advance_replacements());
        let replacement = match (self.volumes.replacement(request), request.step) {
            (Some(started), _) => started.clone(),
            (None, ReplacementStep::Plan | ReplacementStep::Start) => {
                self.plan_replacement(volume, request)?
            }
            (None, _) => {
                let problem = "the copy was cancelled by a timeout or a new leader; run the command again";
                return Err(Refusal::Conflict(problem.to_owned()));
            }
        };
        let state = self.volume_view().describe_replacement(&replacement);
        match request.step {
            ReplacementStep::Plan => {}
            ReplacementStep::Start | ReplacementStep::Continue => {
                if state.stage == ReplacementStage::Stopping {
                    for key in
                        self.volume_view().tasks_with(&replacement.bundle.agent_id, &replacement.bundle.keys)
                    {
                        self.stop_task(&key, StopCause::Move);
                    }
                }
                self.edit_volumes(|volumes| volumes.hold_replacement(&request.volume, replacement));
            }
            ReplacementStep::Finish if state.stage == ReplacementStage::Copying => {
                self.edit_volumes(|volumes| volumes.finish_replacement(&request.volume));
            }
            ReplacementStep::Finish => {
                return Err(Refusal::Conflict(
                    "the new volumes are not available, or the old ones are in use".to_owned(),
                ));
            }
            ReplacementStep::Cancel => {
                self.edit_volumes(|volumes| volumes.cancel_replacement(&request.volume))
            }
        }
        Ok(state)
    }

    fn plan_replacement(
        &mut self,
        volume: &VolumeSummary,
        request: &ReplacementRequest,
    ) -> Result<Replacement, Refusal> {
        let salt = self.random.next_u64();
        let present = &volume.address.agent_id;
        let is_wanted = |host: &&Host| match &request.destination {
            VolumeDestination::Nearest if self.fleet.accepts_tasks(present) => host.id == *present,
            VolumeDestination::Nearest | VolumeDestination::Elsewhere => host.id != *present,
            VolumeDestination::Agent(name) => host.info().hostname == *name || host.id.is_named(name),
        };
        let mut hosts: Vec<&Host> = self.fleet.all_usable().filter(is_wanted).collect();
        let leaves = hosts.iter().any(|host| host.id != *present);
        let mut bundle = self.volume_view().bundle_of(volume, leaves)?;
        bundle.grow(to_amount(request.growth_bytes));
        self.check_replaceable(&bundle)?;
        let mut needed = Resources::from(Resource::scalar("disk", bundle.size()));
        if leaves {
            needed += self.retain_suitable(&bundle, &mut hosts);
        }
        let role = &volume.address.role;
        hosts.retain(|host| host.free.find(&needed, role).is_some());
        let host = hosts.into_iter().max_by_key(|host| host.free.disk()).ok_or_else(|| {
            Refusal::Conflict(format!(
                "the volume {} needs an active agent that suits its jobs and has {needed} free; add one, or choose another with --to",
                volume.label()
            ))
        })?;
        Ok(self.volume_view().plan_replacement(bundle, host, request.id, salt))
    }

    /// Retains the agents on which all jobs of a bundle may run. Returns the resources of the active services.
    fn retain_suitable(&self, bundle: &VolumeBundle, hosts: &mut Vec<&Host>) -> Resources {
        let sites = self.sites();
        let mut needed = Resources::new();
        for name in &bundle.jobs {
            let version = self.current(name);
            // The volumes of the other instances bind these instances even while they have no tasks.
            let mut placer = Placer::new(&sites, version, []);
            for (_, claim) in self.tables.volumes.of(name).filter(|(key, _)| !bundle.keys.contains(*key)) {
                if let Some(host) = self.fleet.get(&claim.agent_id) {
                    placer.count(host, true);
                }
            }
            let size = size_of_task(&version.spec);
            hosts.retain(|host| {
                placer.check_abilities(&sites, host).is_ok()
                    && placer.check_constraints(host).is_ok()
                    && sites.partition_on(&version.spec, host.info()).is_ok()
                    && host.total.find(&size, &version.spec.role()).is_some()
            });
            if version.spec.kind() == JobKind::Service && self.is_active(name) {
                needed += size;
            }
        }
        needed
    }

    fn check_replaceable(&self, bundle: &VolumeBundle) -> Result<(), Refusal> {
        let refuse = |problem: String| Err(Refusal::Conflict(problem));
        if bundle.keys.iter().any(|key| self.tables.volumes[key].is_being_replaced) {
            return refuse(
                "the volume is being moved or restored; if that command was interrupted, wait a minute"
                    .to_owned(),
            );
        }
        // The records may lack a task that uses the volumes.
        if self.recovery().hold().is_some() {
            return refuse(
                "the cluster is being recovered; run 'meseta cluster recovery confirm' first".to_owned(),
            );
        }
        if let Some(name) = bundle.jobs.iter().find(|name| self.tables.is_frozen(name)) {
            return refuse(format!(
                "'{name}' mounts the volume, and is set aside; see 'meseta status {name}'"
            ));
        }
        for key in self.volume_view().tasks_with(&bundle.agent_id, &bundle.keys) {
            let task = &self.tables.tasks[&key];
            if !self.fleet.is_connected(&bundle.agent_id) {
                return refuse(format!(
                    "{} may still run on {}; turn that host off, and run 'meseta host gone {}'",
                    task.id, task.host, task.agent_id
                ));
            }
            if self.current(&key.job).spec.kind() != JobKind::Service {
                return refuse(format!("'{}' uses the volume; wait for that job, or stop it", key.job));
            }
        }
        Ok(())
    }
}
