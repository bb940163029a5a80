//! The limits of what a team can store. All of its records count, but its history makes room for new ones.

use std::collections::BTreeSet;

use api::job_file::JobId;
use protocol::TeamName;
use protocol::limits::{MAX_TASK_BYTES, MAX_TASKS_IN_CALL};

use super::Admission;
use super::submissions::is_scaling;
use crate::answers::Refusal;
use crate::limits::{
    ADMIN_RESERVE_BYTES, GANG_HOST_BYTES, MAX_GANG_BYTES, MAX_JOBS, MAX_LISTED_HOSTS, MAX_STORED_BYTES,
    MAX_TEAM_RUNS_PER_MINUTE,
};
use crate::store::{AppGroup, ChargedRecord, JobRecord, JobVersion, VersionKey, record_bytes};

/// The effect of a request on the records of its team.
#[derive(Default)]
struct Growth {
    jobs: u64,
    added_bytes: u64,
    replaced_bytes: u64,
}

impl Admission<'_> {
    /// Reports whether a version only reduces the number of an active job's tasks. No limit or grant prevents that.
    pub(super) fn is_shrinking(&self, version: &JobVersion) -> bool {
        let spec = &version.spec;
        let Some(old) = self.tables.active_version(&spec.name) else {
            return false;
        };
        if old.template != version.template || old.origin != version.origin {
            return false;
        }
        if let Some((before, after)) = old.spec.array().zip(spec.array()) {
            let mut limited = old.spec.clone();
            if let Some(batch) = limited.batch_mut() {
                batch.array = Some(after.clone());
            }
            return limited == *spec && after.limit.unwrap_or(u32::MAX) <= before.limit.unwrap_or(u32::MAX);
        }
        spec.size() <= old.spec.size() && is_scaling(&old.spec, spec)
    }

    /// Checks that a team can store new versions, together with new or changed groups.
    ///
    /// # Errors
    /// The team would exceed one of its limits, or the store is full.
    pub fn check_room<'a>(
        &self,
        team: &TeamName,
        versions: &[JobVersion],
        groups: impl IntoIterator<Item = (JobId, &'a AppGroup)>,
    ) -> Result<(), Refusal> {
        let mut growth = Growth::default();
        for version in versions.iter().filter(|version| !self.is_shrinking(version)) {
            let name = &version.spec.name;
            growth.added_bytes += record_bytes(&VersionKey::new(name, version.number), version);
            growth.added_bytes += version.memory_charge();
            if let Some(job) = self.tables.jobs.get(name).filter(|job| job.ended_at.is_none()) {
                growth.replaced_bytes += self.tables.versions.bytes_of(&VersionKey::new(name, job.version));
            } else {
                growth.jobs += 1;
                growth.added_bytes += record_bytes(name, &JobRecord::default());
            }
        }
        for (name, group) in groups {
            let old = self.tables.groups.get(&name);
            growth.jobs += u64::from(old.is_none());
            let old_bytes = old.map_or(0, |old| record_bytes(&name, old));
            growth.added_bytes += record_bytes(&name, group).saturating_sub(old_bytes);
        }
        if growth.added_bytes == 0 {
            return Ok(());
        }
        let reserve = if self.requester.is_admin { ADMIN_RESERVE_BYTES } else { 0 };
        if self.retention.charged_bytes() > MAX_STORED_BYTES + reserve {
            let problem = "the store of the scheduler is full; an administrator must remove jobs";
            return Err(Refusal::Conflict(problem.to_owned()));
        }
        if self.requester.is_admin {
            return Ok(());
        }
        versions
            .iter()
            .try_for_each(|version| check_gang_size(version, self.tables.environment_bytes(version)))?;
        self.check_volume_count(team, versions)?;
        self.check_run_rate(team, versions)?;
        self.check_job_count(team, growth.jobs)?;
        self.check_bytes(team, &growth)
    }

    /// Limits the short intervals of a team. Each run costs as much as a submission, but no limit on requests sees it.
    fn check_run_rate(&self, team: &TeamName, versions: &[JobVersion]) -> Result<(), Refusal> {
        let rate = |version: &JobVersion| {
            version.spec.schedule().filter(|schedule| !schedule.paused)?.interval.as_ref()?.runs_per_minute()
        };
        let added: u64 = versions.iter().filter_map(rate).sum();
        if added == 0 || team.is_default() {
            return Ok(());
        }
        let replaced: BTreeSet<&JobId> = versions.iter().map(|version| &version.spec.name).collect();
        let others = self.catalog.schedules_in(team).filter(|name| !replaced.contains(name));
        let present: u64 = others.filter_map(|name| rate(self.tables.active_version(name)?)).sum();
        if added + present <= MAX_TEAM_RUNS_PER_MINUTE {
            return Ok(());
        }
        Err(Refusal::Conflict(format!(
            "the intervals below a minute of the team '{team}' can start at most {MAX_TEAM_RUNS_PER_MINUTE} runs in \
             a minute together; use longer intervals, or a service with a loop"
        )))
    }

    /// Refuses a job whose volumes alone exceed the limit of its team. The master would reject them one by one.
    fn check_volume_count(&self, team: &TeamName, versions: &[JobVersion]) -> Result<(), Refusal> {
        let limit = self.policy.directory.team(team).limits.reservations;
        let exceeds_limit = |version: &JobVersion| {
            let count =
                u64::from(version.spec.size()) * version.spec.task.persistent_volumes().count() as u64;
            count > limit && !self.is_shrinking(version)
        };
        if !team.is_default() && versions.iter().any(exceeds_limit) {
            return Err(Refusal::Conflict(format!(
                "the team '{team}' can have at most {limit} volumes; use fewer instances, or ask an \
                 administrator to raise --max_reservations"
            )));
        }
        Ok(())
    }

    fn check_job_count(&self, team: &TeamName, further: u64) -> Result<(), Refusal> {
        let limit = if team.is_default() { MAX_JOBS } else { self.policy.directory.team(team).limits.jobs };
        let jobs = &self.tables.jobs;
        let count = jobs.count_in(team) + self.tables.groups.count_in(team) + further;
        if further > 0 && count - self.retention.count_ended_jobs(team) > limit {
            return Err(Refusal::Conflict(format!(
                "the team '{team}' can have at most {limit} unfinished jobs and groups; stop jobs, use arrays, or ask an \
                 administrator for a higher limit"
            )));
        }
        Ok(())
    }

    fn check_bytes(&self, team: &TeamName, growth: &Growth) -> Result<(), Refusal> {
        let limit = self.retention.byte_limit(team);
        let bytes = self.tables.bytes_in(team) + growth.added_bytes - growth.replaced_bytes;
        if bytes > limit && bytes - limit > self.retention.removable_bytes(team) {
            return Err(Refusal::Conflict(format!(
                "the jobs of the team '{team}' can have at most {limit} bytes; stop jobs, download large files with \
                 'fetch', or ask an administrator for a higher limit"
            )));
        }
        Ok(())
    }
}

/// Refuses a gang whose launch would need too much of the master's memory.
fn check_gang_size(version: &JobVersion, environment_bytes: u64) -> Result<(), Refusal> {
    let spec = &version.spec;
    let Some(gang) = spec.gang() else { return Ok(()) };
    let nodes = u64::from(gang.nodes);
    let containers = nodes * (1 + spec.task.sidecars.len() as u64);
    if containers > MAX_TASKS_IN_CALL as u64 {
        return Err(Refusal::Invalid(format!(
            "'{}' has {containers} containers, but at most {MAX_TASKS_IN_CALL} can start together; use fewer nodes or \
             sidecars",
            spec.name
        )));
    }
    let host_bytes = if gang.nodes <= MAX_LISTED_HOSTS { nodes * GANG_HOST_BYTES } else { 0 };
    let bytes = containers * (record_bytes(&spec.name, version) + environment_bytes + host_bytes);
    if bytes > MAX_GANG_BYTES {
        return Err(Refusal::Invalid(format!(
            "the descriptions of the {containers} containers of '{}' exceed {MAX_GANG_BYTES} bytes together; use fewer \
             nodes or sidecars, pass on fewer variables with --export, or download large files with 'fetch'",
            spec.name
        )));
    }
    // The addresses are unknown until the launch, and can fill the description of each member.
    let needs = spec.task.file_needs();
    let has_addresses = !needs.services.is_empty() || !needs.instances.is_empty();
    if has_addresses && bytes + nodes * MAX_TASK_BYTES as u64 > MAX_GANG_BYTES {
        return Err(Refusal::Invalid(format!(
            "the addresses for the {nodes} nodes of '{}' could exceed {MAX_GANG_BYTES} bytes together; use fewer \
             nodes, or remove service() and instances() from its templates",
            spec.name
        )));
    }
    Ok(())
}
