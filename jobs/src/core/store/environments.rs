//! The records with the environments of submitters, which versions share.

use std::collections::BTreeMap;

use api::jobs::SubmitterEnvironment;
use libactor::Time;
use protocol::TeamName;

use super::cluster::EnvironmentKey;
use super::job::JobVersion;
use super::records::Tables;

impl JobVersion {
    pub(in crate::core) fn environment_keys(&self) -> impl Iterator<Item = EnvironmentKey> {
        let digests = self.environment.iter().flat_map(|environment| &environment.digests);
        digests.map(|digest| EnvironmentKey { team: self.spec.name.team(), digest: digest.clone() })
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

    /// Removes the environments of the jobs that have left the history.
    pub(in crate::core) fn sweep_environments(&mut self) {
        let teams: Vec<TeamName> = self.environments.teams().cloned().collect();
        for team in teams {
            for (key, _) in
                self.idle_environments(&team).into_iter().filter(|(_, last_use)| last_use.is_none())
            {
                self.environments.remove(&key);
            }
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
