//! Decides when a volume is due for a backup, and records the results. The crate `meseta-backup` copies the files.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use access::{Right, Subject};
use api::job_file::{BackupSpec, JobId};
use api::volumes::{VolumeAddress, VolumeSummary, to_bytes};
use libactor::Time;
use protocol::private_text::digest_of;
use protocol::volumes::{ACCOUNT_IN_ARCHIVE, IMAGE_USER_IN_ARCHIVE};
use protocol::{FrameworkId, TaskId, TaskState, TeamName};

use super::inventory::address;
use super::persistent::volume_id;
use super::{VolumeEditor, VolumeMemory, VolumeView};
use crate::limits::{BACKUP_RETRY_INTERVAL, MAX_MESSAGE_CHARS};
use crate::store::{VolumeClaim, VolumeKey};

/// Identifies the backups of a volume. It remains the same when the volume is moved or created again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupSeries {
    /// The team that may read the backups.
    pub team: TeamName,
    /// A name that is unique within the team.
    pub volume: String,
}

/// The result of listing the storage of backups.
#[derive(Clone, Debug)]
pub struct StoredBackups {
    /// The start of the listing, in seconds since 1970. It may lack the backups that have ended since.
    pub listed_at: u64,
    /// The start of the newest backup of each examined series, in seconds since 1970, if it has any.
    pub newest: BTreeMap<BackupSeries, Option<u64>>,
}

/// The time of a volume's last good backup, according to the storage.
pub(crate) struct BackupCorrection {
    key: VolumeKey,
    number: usize,
    succeeded_at: Option<u64>,
}

/// A backup that should start now.
#[derive(Clone, Debug)]
pub struct DueBackup {
    /// The series that gets the backup.
    pub series: BackupSeries,
    /// The volume to copy.
    pub address: VolumeAddress,
    /// The size of the volume, or else of its agent's disks, in bytes. The team `default` has no limit, and gets the
    /// largest number.
    pub capacity_bytes: u64,
    /// The subject with whose rights the files are read.
    pub subject: Subject,
    /// Absent if the job has no command for backups, or no task.
    pub command: Option<BackupCommand>,
    /// Whether tasks may change the files during the copy.
    pub is_live: bool,
    /// The start of this volume's first backup, in seconds since 1970. Earlier ones belong to a former volume.
    pub first_at: u64,
    pub(crate) job: JobId,
    pub(crate) label: String,
    /// The end of the previous try, in seconds since 1970.
    pub(crate) tried_at: Option<u64>,
    key: VolumeKey,
    number: usize,
    started_at: u64,
}

/// The command that makes a copy consistent.
#[derive(Clone, Debug)]
pub struct BackupCommand {
    /// The line for the shell.
    pub text: String,
    /// Present if the command writes the archive: the name that marks the owners of its files.
    pub archive_owners: Option<&'static str>,
    /// The framework of the task.
    pub framework_id: FrameworkId,
    /// The task in whose container the command runs.
    pub task_id: TaskId,
}

/// A volume with data, for which an active job requests backups.
pub(crate) struct ProtectedVolume<'v> {
    /// The name or the path in the job file, with the instance.
    pub(crate) label: String,
    pub(crate) spec: &'v BackupSpec,
    key: VolumeKey,
    number: usize,
    claim: &'v VolumeClaim,
}

pub(super) fn unix_seconds(time: Time) -> u64 {
    time.as_nanos() / 1_000_000_000
}

fn command_of(spec: &BackupSpec) -> Option<&String> {
    spec.archive.as_ref().or(spec.command.as_ref())
}

impl ProtectedVolume<'_> {
    /// Returns the time since the start of the last good backup.
    pub(crate) fn age(&self, now: Time) -> Option<Duration> {
        let at = self.claim.backups.get(&self.number)?.succeeded_at?;
        Some(Duration::from_secs(unix_seconds(now).saturating_sub(at)))
    }

    fn problem(&self) -> Option<&str> {
        self.claim.backups.get(&self.number)?.problem.as_deref()
    }

    fn is_due(&self, now: Time) -> bool {
        let Some(record) = self.claim.backups.get(&self.number) else { return true };
        // A time in the future must not suspend the schedule.
        let has_passed = |at: u64, pause: Duration| unix_seconds(now).abs_diff(at) >= pause.as_secs();
        match record.succeeded_at {
            Some(at) if record.problem.is_none() && !record.is_outdated => has_passed(at, self.spec.every.0),
            _ => has_passed(record.tried_at, self.spec.every.0.min(BACKUP_RETRY_INTERVAL)),
        }
    }
}

impl<'v> VolumeView<'v> {
    /// Returns the series of a volume that belongs to a job or has a name.
    pub fn series_of(&self, volume: &VolumeSummary) -> Option<BackupSeries> {
        let (_, number) = volume.address.volume_id.rsplit_once('-')?;
        self.series(&VolumeKey::of_summary(volume)?, number.parse().ok()?)
    }

    fn series(&self, key: &VolumeKey, number: usize) -> Option<BackupSeries> {
        let mut series = match key {
            VolumeKey::Named(name) => BackupSeries { team: name.team(), volume: name.base().to_owned() },
            VolumeKey::Instance { job, position } => {
                BackupSeries { team: job.team(), volume: format!("{}#{position}#{number}", job.base()) }
            }
            VolumeKey::Released(_) => return None,
        };
        let claim = self.tables.volumes.get(key)?;
        if let Some(record) = claim.backups.get(&number) {
            series.volume.clone_from(&record.series);
        } else if !self.policy.separates_teams()
            && let Some(creator) = &claim.reserver.principal
        {
            // Without teams, another user can take the name of a removed volume.
            series.volume = format!("{} of {creator}", series.volume);
        }
        Some(series)
    }

    /// Returns the volumes whose backups follow the schedule of this job.
    pub(crate) fn protected_volumes(&self, name: &JobId) -> Vec<ProtectedVolume<'v>> {
        let mut volumes = self.requested_backups(name);
        volumes.retain(|volume| !self.has_better_backup(volume));
        volumes
    }

    fn requested_backups(&self, name: &JobId) -> Vec<ProtectedVolume<'v>> {
        let mut found = Vec::new();
        if name.is_run() || !self.tables.is_active(name) {
            return found;
        }
        let job = &self.tables.current(name).spec;
        for volume in &job.task.volumes {
            if let Some(spec) = &volume.backup
                && let Some(full) = job.volume_name(volume)
                && let Some(claim) = self.named_claim(&full)
            {
                let label = full.base().to_owned();
                found.push(ProtectedVolume { label, spec, key: VolumeKey::Named(full), number: 0, claim });
            }
        }
        for (number, (volume, _)) in job.task.persistent_volumes().enumerate() {
            let Some(spec) = &volume.backup else { continue };
            for key in self.tables.volumes.keys_of(name) {
                let VolumeKey::Instance { position, .. } = &key else { continue };
                let label = format!("{} of instance {position}", volume.path);
                found.push(ProtectedVolume { label, spec, number, claim: &self.tables.volumes[&key], key });
            }
        }
        found.retain(|volume| volume.claim.created);
        found
    }

    /// Returns the backups that a job needs now.
    pub(crate) fn due_backups(&self, name: &JobId, now: Time) -> Vec<DueBackup> {
        let due = self.protected_volumes(name).into_iter().filter(|volume| volume.is_due(now));
        due.filter_map(|volume| self.describe_backup(name, volume, now)).collect()
    }

    /// Reports whether another running job has a command for a volume, so that a plain copy must not take its turn.
    fn has_better_backup(&self, volume: &ProtectedVolume<'_>) -> bool {
        let Some(name) = volume.key.name().filter(|_| command_of(volume.spec).is_none()) else {
            return false;
        };
        // A service that is between two tasks would start to write during the copy.
        let runs = |job: &JobId| {
            let spec = &self.tables.current(job).spec;
            self.tables.tasks.has_any(job) || (spec.service().is_some() && spec.size() > 0)
        };
        let mut others =
            self.volume_users(name).into_iter().filter(runs).flat_map(|job| self.requested_backups(&job));
        others.any(|other| other.key == volume.key && command_of(other.spec).is_some())
    }

    fn describe_backup(&self, name: &JobId, volume: ProtectedVolume<'_>, now: Time) -> Option<DueBackup> {
        let ProtectedVolume { label, spec, key, number, claim } = volume;
        let users = self.tasks_with(&claim.agent_id, &[key.clone()].into());
        let own = users.iter().find(|task| task.job == *name).map(|key| &self.tables.tasks[key]);
        // A new database may still be creating its files.
        let tried_at = claim.backups.get(&number).map(|record| record.tried_at);
        let is_starting = own.is_some_and(|task| {
            task.state != TaskState::Running || (tried_at.is_none() && !task.is_serving())
        });
        if is_starting || claim.is_being_replaced || !self.fleet.is_connected(&claim.agent_id) {
            return None;
        }
        // Only a named volume has the IDs that its container sees.
        let task = &self.tables.current(name).spec.task;
        let has_image_ids = key.name().is_some() && task.image.is_some() && !task.runtime.privileged;
        let owners = if has_image_ids { IMAGE_USER_IN_ARCHIVE } else { ACCOUNT_IN_ARCHIVE };
        // If a private text is lost, its reference fails as an unknown command.
        let reveal = |text: &String| {
            let private =
                digest_of(text).and_then(|digest| self.tables.environments.private_text(name, digest));
            private.unwrap_or(text).to_owned()
        };
        let command = own.zip(command_of(spec).map(reveal)).map(|(task, text)| BackupCommand {
            text,
            archive_owners: spec.archive.as_ref().map(|_| owners),
            framework_id: task.framework_id.clone(),
            task_id: task.id.clone(),
        });
        let resources = &self.fleet.agent(&claim.agent_id)?.info.resources;
        let id = volume_id(&claim.id, number);
        let role = &claim.reserver.role;
        let has_size = resources.find_volume(role, &id).is_some_and(|volume| !volume.is_unlimited_volume());
        let capacity = if has_size { resources.volume_size(role, &id) } else { resources.disk() };
        Some(DueBackup {
            capacity_bytes: if name.team().is_default() { u64::MAX } else { to_bytes(capacity) },
            series: self.series(&key, number)?,
            address: address(&claim.agent_id, role.clone(), id),
            subject: self.backup_subject(name),
            is_live: command_of(spec).is_none() || command.is_some(),
            command,
            first_at: claim
                .backups
                .get(&number)
                .and_then(|record| record.first_at)
                .unwrap_or(unix_seconds(now)),
            job: name.clone(),
            label,
            key,
            number,
            tried_at,
            started_at: unix_seconds(now),
        })
    }

    /// Returns the team of a job. While the submitter is a member, it stands in, because the job may use its account.
    fn backup_subject(&self, name: &JobId) -> Subject {
        let submitter = self.tables.current(name).subject();
        let team = name.team();
        let directory = &self.policy.directory;
        let has_left = |principal| directory.right(principal, &team) < Some(Right::Deploy);
        let is_shared = self.policy.separates_teams() && directory.teams.contains_key(&team);
        if is_shared && submitter.principal.as_deref().is_some_and(has_left) {
            Subject::of_team(&team)
        } else {
            submitter
        }
    }

    /// Returns the records that disagree with the storage.
    pub(crate) fn backup_corrections(&self, stored: &StoredBackups) -> Vec<BackupCorrection> {
        let mut corrections = Vec::new();
        for (key, claim) in self.tables.volumes.iter() {
            for (number, record) in
                claim.backups.iter().filter(|(_, record)| record.tried_at < stored.listed_at)
            {
                let Some((series, first_at)) = self.series(key, *number).zip(record.first_at) else {
                    continue;
                };
                let Some(newest) = stored.newest.get(&series) else { continue };
                let succeeded_at = newest.filter(|at| *at >= first_at);
                // The time in the name of a backup can be a little later than its recorded start.
                if succeeded_at < record.succeeded_at
                    || succeeded_at.is_some() != record.succeeded_at.is_some()
                {
                    corrections.push(BackupCorrection { key: key.clone(), number: *number, succeeded_at });
                }
            }
        }
        corrections
    }

    /// Returns the series of the existing volumes. An adopted volume has backups without a record of them.
    pub fn backup_series(&self) -> BTreeSet<BackupSeries> {
        let mut all = BTreeSet::new();
        for (key, claim) in self.tables.volumes.iter() {
            let owner =
                if let VolumeKey::Instance { job, .. } = key { self.tables.find_current(job) } else { None };
            let count = owner.map_or(1, |version| version.spec.task.persistent_volumes().count());
            let numbers = claim.backups.keys().copied().chain(0..count);
            all.extend(numbers.filter_map(|number| self.series(key, number)));
        }
        all
    }

    /// Describes the backups of the least protected volume of a job.
    pub(crate) fn backup_notice(&self, memory: &VolumeMemory, name: &JobId, now: Time) -> Option<String> {
        let risk = |volume: &ProtectedVolume<'_>| {
            (volume.problem().is_some(), volume.age(now).unwrap_or(Duration::MAX))
        };
        let volume = self.protected_volumes(name).into_iter().max_by_key(risk)?;
        let state = match volume.age(now).map(|age| age.as_secs() / 60) {
            Some(_) if memory.are_backups_unreadable => {
                "may have no backup, because the masters cannot read their storage".to_owned()
            }
            Some(0) => "was backed up less than a minute ago".to_owned(),
            Some(minutes @ ..120) => format!("was backed up {minutes}m ago"),
            Some(minutes) => format!("was backed up {}h ago", minutes / 60),
            None if volume
                .claim
                .backups
                .get(&volume.number)
                .is_some_and(|record| record.first_at.is_some()) =>
            {
                "has no backup that the masters can find".to_owned()
            }
            None => "has no backup yet".to_owned(),
        };
        let problem = volume.problem().map(|problem| format!("; the last try has failed: {problem}"));
        Some(format!("the volume {} {state}{}", volume.label, problem.unwrap_or_default()))
    }
}

impl VolumeEditor<'_> {
    /// Changes the time of the last good backup, from which the schedule derives the next one.
    pub(crate) fn correct_backup(
        &mut self,
        BackupCorrection { key, number, succeeded_at }: BackupCorrection,
    ) {
        tracing::warn!(volume = ?key, ?succeeded_at, "the stored backups of a volume differ from its record");
        self.tables.volumes.edit(&key).backups.entry(number).or_default().succeeded_at = succeeded_at;
    }

    /// Records the end of a backup. Returns whether the backups have begun or ceased to fail.
    pub(crate) fn record_backup(&mut self, backup: &DueBackup, problem: Option<&str>) -> bool {
        let VolumeAddress { agent_id, role, volume_id: id } = &backup.address;
        if self.tables.volumes.get(&backup.key).is_none_or(|claim| volume_id(&claim.id, backup.number) != *id)
        {
            return false;
        }
        let record = self.tables.volumes.edit(&backup.key).backups.entry(backup.number).or_default();
        let has_changed = record.problem.is_some() != problem.is_some();
        record.series.clone_from(&backup.series.volume);
        record.tried_at = unix_seconds(self.now);
        record.is_outdated = false;
        record.problem = problem.map(|text| text.chars().take(MAX_MESSAGE_CHARS).collect());
        if problem.is_none() {
            record.first_at = Some(backup.first_at);
            record.succeeded_at = Some(backup.started_at);
        }
        if let Some(agent) = self.fleet.agent(agent_id) {
            record.size_bytes = record.size_bytes.max(to_bytes(agent.info.resources.volume_size(role, id)));
        }
        has_changed
    }
}
