//! The limits of what a team can store. All of its records count, but its history makes room for new ones.

use api::job_file::{JobId, JobKind};
use libactor::Time;
use protocol::TeamName;
use protocol::limits::MAX_TASK_BYTES;

use super::submissions::is_scaling;
use crate::core::Jobs;
use crate::core::answers::Refusal;
use crate::core::store::{
    AppGroup, Attempt, ChargedRecord, EnvironmentKey, JobRecord, JobVersion, TaskKey, VersionKey,
    record_bytes,
};
use crate::limits::{
    ADMIN_RESERVE_BYTES, CROWDED_BYTES, GANG_HOST_BYTES, HISTORY_BYTES, MAX_GANG_BYTES, MAX_JOBS,
    MAX_STORED_BYTES, MIN_HISTORY, RECENT_WORK_BYTES, SWEEP_INTERVAL,
};

/// A record that no decision needs any more.
enum HistoryKey {
    Task(TaskKey),
    Version(VersionKey),
    /// An ended job with its last version.
    Job(JobId),
    Environment(EnvironmentKey),
}

struct HistoryItem {
    key: HistoryKey,
    at: Time,
    bytes: u64,
}

fn total_bytes(items: &[HistoryItem]) -> u64 {
    items.iter().map(|item| item.bytes).sum()
}

/// The effect of a request on the records of its team.
#[derive(Default)]
struct Growth {
    jobs: u64,
    added_bytes: u64,
    replaced_bytes: u64,
}

impl Jobs {
    /// Reports whether a version only reduces the number of an active job's tasks. No limit or grant prevents that.
    pub(super) fn is_shrinking(&self, version: &JobVersion) -> bool {
        let spec = &version.spec;
        let Some(old) = self.find_current(&spec.name).filter(|_| self.is_active(&spec.name)) else {
            return false;
        };
        if old.template != version.template || old.origin != version.origin {
            return false;
        }
        if let Some((before, after)) = old.spec.array.as_ref().zip(spec.array.as_ref()) {
            let mut limited = old.spec.clone();
            limited.array.clone_from(&spec.array);
            return limited == *spec && after.limit.unwrap_or(u32::MAX) <= before.limit.unwrap_or(u32::MAX);
        }
        spec.size() <= old.spec.size() && is_scaling(&old.spec, spec)
    }

    /// Returns the size that counts towards the limits of the whole store. Compiled patterns can exceed its real size.
    fn charged_bytes(&self) -> u64 {
        self.stored_bytes.max(self.tables.versions.total_bytes())
    }

    fn byte_limit(&self, team: &TeamName) -> u64 {
        if team.is_default() {
            return CROWDED_BYTES;
        }
        let own = self.policy.directory.team(team).limits.stored_bytes;
        let equal_part = CROWDED_BYTES / self.tables.jobs.teams().len().max(1) as u64;
        if self.charged_bytes() > CROWDED_BYTES { own.min(equal_part) } else { own }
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
        let reserve = if self.serves_admin { ADMIN_RESERVE_BYTES } else { 0 };
        if self.charged_bytes() > MAX_STORED_BYTES + reserve {
            let problem = "the store of the scheduler is full; an administrator must remove jobs";
            return Err(Refusal::Conflict(problem.to_owned()));
        }
        if self.serves_admin {
            return Ok(());
        }
        versions.iter().try_for_each(|version| check_gang_size(version, self.environment_bytes(version)))?;
        self.check_volume_count(team, versions)?;
        self.check_job_count(team, growth.jobs)?;
        self.check_bytes(team, &growth)
    }

    /// Refuses a job whose volumes alone exceed the limit of its team. The master would reject them one by one.
    fn check_volume_count(&self, team: &TeamName, versions: &[JobVersion]) -> Result<(), Refusal> {
        let limit = self.policy.directory.team(team).limits.reservations;
        let exceeds_limit = |version: &JobVersion| {
            let count = u64::from(version.spec.size()) * version.spec.persistent_volumes().count() as u64;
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
        if further > 0 && count - self.history_index.ended.of(team).len() as u64 > limit {
            return Err(Refusal::Conflict(format!(
                "the team '{team}' can have at most {limit} unfinished jobs and groups; stop jobs, use arrays, or ask an \
                 administrator for a higher limit"
            )));
        }
        Ok(())
    }

    fn check_bytes(&self, team: &TeamName, growth: &Growth) -> Result<(), Refusal> {
        let limit = self.byte_limit(team);
        let bytes = self.tables.bytes_in(team) + growth.added_bytes - growth.replaced_bytes;
        if bytes > limit && bytes - limit > total_bytes(&self.history_of(team)) {
            return Err(Refusal::Conflict(format!(
                "the jobs of the team '{team}' can have at most {limit} bytes; stop jobs, download large files with \
                 'fetch', or ask an administrator for a higher limit"
            )));
        }
        Ok(())
    }

    /// Lets the continuing tasks of a job refer to its new version if the team is over its limit. Otherwise each step of
    /// scaling down, which is always accepted, could retain one more version.
    pub(super) fn release_equal_versions(&mut self, version: &JobVersion) {
        let name = &version.spec.name;
        let team = name.team();
        if self.tables.bytes_in(&team) > self.byte_limit(&team) {
            let is_equal = |task: &Attempt| {
                task.template == version.template
                    && self.version(name, task.version).principal == version.principal
            };
            for key in self.tables.tasks.keys_of_where(name, is_equal) {
                self.tables.tasks.edit(&key).version = version.number;
            }
        }
    }

    /// Returns the records of a team that can be removed. A job follows its tasks and its older versions.
    fn history_of(&self, team: &TeamName) -> Vec<HistoryItem> {
        let tables = &self.tables;
        // The client of an attached job has yet to read its results.
        let is_unread = |name: &JobId, end: Time| {
            self.now < end + SWEEP_INTERVAL
                && self.find_current(name).is_some_and(|version| version.lease.is_some())
        };
        let mut items = Vec::new();
        for key in tables.ended.keys_in(team) {
            if let Some(at) = tables.ended[key].ended_at().filter(|end| !is_unread(&key.job, *end)) {
                items.push(HistoryItem {
                    key: HistoryKey::Task(key.clone()),
                    at,
                    bytes: tables.ended.bytes_of(key),
                });
            }
        }
        for name in self.history_index.revised.of(team) {
            let used = self.tables.used_versions(name);
            for (key, version) in
                tables.versions.of(name).filter(|(_, version)| !used.contains(&version.number))
            {
                let bytes = tables.versions.bytes_of(key);
                items.push(HistoryItem { key: HistoryKey::Version(key.clone()), at: version.at, bytes });
            }
        }
        for name in self.history_index.ended.of(team).filter(|name| !self.is_needed(name)) {
            if let Some(at) = tables.jobs[name].ended_at.filter(|end| !is_unread(name, *end)) {
                let keys =
                    self.tables.used_versions(name).into_iter().map(|number| VersionKey::new(name, number));
                let bytes =
                    tables.jobs.bytes_of(name) + keys.map(|key| tables.versions.bytes_of(&key)).sum::<u64>();
                items.push(HistoryItem { key: HistoryKey::Job(name.clone()), at, bytes });
            }
        }
        for (key, last_use) in self.idle_environments(team) {
            let bytes = tables.environments.bytes_of(&key);
            items.push(HistoryItem {
                key: HistoryKey::Environment(key),
                at: last_use.unwrap_or_default(),
                bytes,
            });
        }
        items
    }

    /// Removes the oldest of these records until they have at most this size.
    fn retain_newest(&mut self, mut items: Vec<HistoryItem>, max_bytes: u64) {
        items.sort_by_key(|item| item.at);
        let mut bytes = total_bytes(&items);
        for item in items {
            if bytes <= max_bytes {
                break;
            }
            bytes -= item.bytes;
            match item.key {
                HistoryKey::Task(key) => drop(self.tables.ended.remove(&key)),
                HistoryKey::Version(key) => drop(self.tables.versions.remove(&key)),
                HistoryKey::Job(name) => self.forget(&name),
                HistoryKey::Environment(key) => drop(self.tables.environments.remove(&key)),
            }
        }
    }

    /// Removes the oldest history of a team that is over its limit. It frees an eighth more, so that this is rare.
    pub(super) fn trim_history(&mut self, team: &TeamName) {
        let limit = self.byte_limit(team);
        let bytes = self.tables.bytes_in(team);
        if bytes > limit {
            let items = self.history_of(team);
            let needed = bytes - total_bytes(&items);
            self.retain_newest(items, (limit - limit / 8).saturating_sub(needed));
        }
    }

    /// Removes the older part of a team's ended work from memory. Accounting has the records of its tasks.
    pub(super) fn trim_ended_work(&mut self, team: &TeamName) {
        if team.is_default() {
            self.retain_newest(self.history_of(team), HISTORY_BYTES);
        }
        let mut items = self.history_of(team);
        items.retain(|item| {
            let is_over = |name: &JobId| {
                let Some(version) = self.find_current(name) else { return true };
                let is_unread = version.lease.is_some_and(|lease| self.now < item.at + lease);
                item.at + MIN_HISTORY <= self.now && !is_unread
            };
            // Failures explain an active job. Users roll back to old versions, and start stopped services again.
            match &item.key {
                HistoryKey::Task(key) => {
                    is_over(&key.job) && !(self.tables.ended[key].has_failed() && self.is_active(&key.job))
                }
                HistoryKey::Version(_) | HistoryKey::Environment(_) => false,
                HistoryKey::Job(name) => is_over(name) && self.current(name).spec.kind() == JobKind::Batch,
            }
        });
        self.retain_newest(items, RECENT_WORK_BYTES);
    }

    pub(in crate::core) fn trim_grown_teams(&mut self) {
        for team in std::mem::take(&mut self.grown) {
            self.trim_history(&team);
        }
    }
}

/// Refuses a gang whose launch would need too much of the master's memory.
fn check_gang_size(version: &JobVersion, environment_bytes: u64) -> Result<(), Refusal> {
    let spec = &version.spec;
    let nodes = u64::from(spec.nodes.unwrap_or(0));
    if nodes == 0 {
        return Ok(());
    }
    let containers = nodes * (1 + spec.sidecars.len() as u64);
    let bytes =
        containers * (record_bytes(&spec.name, version) + environment_bytes + nodes * GANG_HOST_BYTES);
    if bytes > MAX_GANG_BYTES {
        return Err(Refusal::Invalid(format!(
            "the descriptions of the {containers} containers of '{}' exceed {MAX_GANG_BYTES} bytes together; use fewer \
             nodes or sidecars, or download large files with 'fetch'",
            spec.name
        )));
    }
    // The addresses are unknown until the launch, and can fill the description of each member.
    let needs = spec.file_needs();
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
