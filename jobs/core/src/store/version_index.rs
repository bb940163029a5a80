//! Finds the few jobs that use a volume, a secret or a segment, among the many jobs of their team.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use api::job_file::JobId;
use protocol::TeamName;

use super::cluster::EnvironmentKey;
use super::indexes::{RecordIndex, count_down};
use super::job::JobVersion;
use super::keys::VersionKey;
use super::records::Tables;

/// Something that a version uses, and by which its job can be found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JobUse {
    /// The named volume with this full name.
    NamedVolume(JobId),
    /// Any volume of the team that binds a task to an agent.
    Volumes(TeamName),
    /// The backup of any volume.
    Backups,
    /// A secret that a field of a team's job names.
    Secret(TeamName, String),
    /// Files or ports of a team's job. Their templates and routes can name further secrets.
    IndirectSecrets(TeamName),
    /// Named segments of the team's network.
    Segments(TeamName),
}

fn uses_of(version: &JobVersion) -> BTreeSet<JobUse> {
    let task = &version.spec.task;
    let team = || version.spec.name.team();
    let mut uses: BTreeSet<JobUse> =
        version.spec.named_volumes().into_iter().map(JobUse::NamedVolume).collect();
    if task.is_bound() {
        uses.insert(JobUse::Volumes(team()));
    }
    if task.volumes.iter().any(|volume| volume.backup.is_some()) {
        uses.insert(JobUse::Backups);
    }
    for secret in task.startup_secrets().chain(&task.pull_secret) {
        uses.insert(JobUse::Secret(team(), secret.clone()));
    }
    if !task.files.is_empty() || !task.ports.is_empty() {
        uses.insert(JobUse::IndirectSecrets(team()));
    }
    if !task.network_access.segments.is_empty() {
        uses.insert(JobUse::Segments(team()));
    }
    uses
}

/// The index of the table of versions.
#[derive(Debug, Default, PartialEq)]
pub struct VersionIndex {
    /// Number of the versions that refer to each part of an environment.
    environments: BTreeMap<EnvironmentKey, usize>,
    users: BTreeMap<JobUse, BTreeSet<VersionKey>>,
}

/// The indexed properties of a version.
#[derive(Debug, PartialEq)]
pub struct IndexedVersion {
    environment: Vec<EnvironmentKey>,
    uses: BTreeSet<JobUse>,
}

impl RecordIndex<VersionKey, Arc<JobVersion>> for VersionIndex {
    type Facts = IndexedVersion;

    fn facts(version: &Arc<JobVersion>) -> Self::Facts {
        IndexedVersion { environment: version.environment_keys().collect(), uses: uses_of(version) }
    }

    fn add(&mut self, key: &VersionKey, facts: Self::Facts) {
        for part in facts.environment {
            *self.environments.entry(part).or_default() += 1;
        }
        for used in facts.uses {
            self.users.entry(used).or_default().insert(key.clone());
        }
    }

    fn remove(&mut self, key: &VersionKey, facts: Self::Facts) {
        for part in facts.environment {
            count_down(&mut self.environments, &part);
        }
        for used in facts.uses {
            if self.users.get_mut(&used).is_some_and(|keys| keys.remove(key) && keys.is_empty()) {
                self.users.remove(&used);
            }
        }
    }
}

impl Tables {
    /// Returns the existing jobs of which any retained version has a use, in ascending order. They include ended jobs.
    pub(crate) fn jobs_with(&self, used: JobUse) -> impl Iterator<Item = &JobId> {
        let mut start = Bound::Unbounded;
        let names = std::iter::from_fn(move || {
            let index = self.versions.summary();
            let key = index.users.get(&used)?.range((start.as_ref(), Bound::Unbounded)).next()?;
            self.versions.count_visits(1);
            start = Bound::Excluded(VersionKey::new(&key.job, u64::MAX));
            Some(key.job.clone())
        });
        names.filter_map(|name| self.jobs.get_key_value(&name)).map(|(name, _)| name)
    }

    /// Returns the number of the versions that refer to a part of an environment.
    pub(super) fn count_environment_uses(&self, part: &EnvironmentKey) -> usize {
        self.versions.summary().environments.get(part).copied().unwrap_or(0)
    }
}
