//! The records with the environments of submitters, which versions share.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::jobs::SubmitterEnvironment;
use libactor::Time;
use protocol::TeamName;

use super::cluster::EnvironmentKey;
use super::indexes::{RecordIndex, count_down};
use super::job::JobVersion;
use super::keys::VersionKey;
use super::records::Tables;

impl JobVersion {
    pub(in crate::core) fn environment_keys(&self) -> impl Iterator<Item = EnvironmentKey> {
        let digests = self.environment.iter().flat_map(|environment| &environment.digests);
        digests.map(|digest| EnvironmentKey { team: self.spec.name.team(), digest: digest.clone() })
    }
}

/// Number of the versions that refer to each part of an environment.
#[derive(Debug, Default, PartialEq)]
pub struct EnvironmentUses(BTreeMap<EnvironmentKey, usize>);

impl RecordIndex<VersionKey, Arc<JobVersion>> for EnvironmentUses {
    type Facts = Vec<EnvironmentKey>;

    fn facts(version: &Arc<JobVersion>) -> Self::Facts {
        version.environment_keys().collect()
    }

    fn add(&mut self, _: &VersionKey, parts: Self::Facts) {
        for part in parts {
            *self.0.entry(part).or_default() += 1;
        }
    }

    fn remove(&mut self, _: &VersionKey, parts: Self::Facts) {
        for part in parts {
            count_down(&mut self.0, &part);
        }
    }
}

impl Tables {
    /// Returns the parts of the environment that the tasks of a version inherit.
    pub(in crate::core) fn environment_of(&self, version: &JobVersion) -> Vec<&SubmitterEnvironment> {
        version.environment_keys().filter_map(|key| self.environments.get(&key)).collect()
    }

    /// Returns the stored size of a version's environment, in bytes.
    pub(in crate::core) fn environment_bytes(&self, version: &JobVersion) -> u64 {
        let table = &self.environments;
        version.environment_keys().filter(|key| table.contains_key(key)).map(|key| table.bytes_of(&key)).sum()
    }

    /// Returns the records of a team that no unfinished job needs, each with the time of its last use. That time is
    /// absent if no version refers to the record.
    pub(in crate::core) fn idle_environments(
        &self,
        team: &TeamName,
    ) -> BTreeMap<EnvironmentKey, Option<Time>> {
        let mut idle: BTreeMap<_, Option<Time>> =
            self.environments.keys_in(team).map(|key| (key.clone(), None)).collect();
        for key in self.versions.keys_in(team) {
            if idle.is_empty() {
                break;
            }
            let version = &self.versions[key];
            for part in version.environment_keys() {
                let job = self.jobs.get(&key.job).filter(|job| job.version == key.number);
                let used_until = job.map_or(Some(version.at), |job| job.ended_at);
                if used_until.is_none() {
                    idle.remove(&part);
                } else if let Some(last_use) = idle.get_mut(&part) {
                    *last_use = used_until.max(*last_use);
                }
            }
        }
        idle
    }

    /// Removes the environments of a team's jobs that have left the history.
    pub(in crate::core) fn sweep_environments(&mut self, team: &TeamName) {
        let is_unused = |key: &&EnvironmentKey| !self.versions.summary().0.contains_key(*key);
        let unused: Vec<EnvironmentKey> =
            self.environments.keys_in(team).filter(is_unused).cloned().collect();
        for key in unused {
            self.environments.remove(&key);
        }
    }

    pub(in crate::core) fn check_environments(&self) {
        for (key, version) in self.versions.iter().filter(|(key, _)| !self.is_unreadable(&key.job)) {
            assert!(
                version.environment.is_none() || version.spec.task.is_shared(),
                "{key} must not inherit variables"
            );
        }
    }
}
