//! The environments of submitters. They have a table of their own, which only launches read.
//!
//! A team stores equal content once. The jobs of a sweep often differ in a short variable, while search paths and shell
//! functions take most of the space, so short and long variables are separate records.

use std::collections::BTreeMap;

use api::job_file::JobId;
use api::jobs::SubmitterEnvironment;
use libactor::Time;
use protocol::TeamName;
use ring::digest::{SHA256, digest};

use super::submissions::Submission;
use crate::core::Jobs;
use crate::core::answers::Refusal;
use crate::core::store::{EnvironmentKey, EnvironmentReference, JobResult, JobVersion};

/// Minimum length of a long value, in bytes.
const LONG_VALUE_BYTES: usize = 64;
/// Length of a digest, in bytes.
const DIGEST_BYTES: usize = 20;
const MISSING: &str = "the environment of its submitter is no longer stored; submit the job again";

/// The records for the environment of a request, by their digests.
#[derive(Debug, Default)]
pub struct EnvironmentParts(BTreeMap<String, SubmitterEnvironment>);

impl Submission {
    /// Lets the job inherit an environment. Returns the records for [`Jobs::submit_with`].
    ///
    /// # Errors
    /// The environment is invalid, or the job does not work in a shared directory.
    pub fn inherit(
        &mut self,
        environment: Option<SubmitterEnvironment>,
    ) -> Result<EnvironmentParts, Refusal> {
        let mut parts = EnvironmentParts::default();
        let Some(environment) = environment else { return Ok(parts) };
        environment.validate().map_err(|error| Refusal::Invalid(error.to_string()))?;
        if !self.spec.is_shared() {
            return Err(Refusal::Invalid("'environment' needs a job with workplace = \"shared\"".to_owned()));
        }
        let (long, short): (BTreeMap<_, _>, BTreeMap<_, _>) =
            environment.variables.into_iter().partition(|(_, value)| value.len() >= LONG_VALUE_BYTES);
        for variables in [long, short].into_iter().filter(|variables| !variables.is_empty()) {
            let part = SubmitterEnvironment { variables, umask: None };
            let hash = digest(&SHA256, &part.to_json());
            parts.0.insert(
                hash.as_ref()[..DIGEST_BYTES].iter().map(|byte| format!("{byte:02x}")).collect(),
                part,
            );
        }
        let digests = parts.0.keys().cloned().collect();
        self.environment = Some(Box::new(EnvironmentReference { digests, umask: environment.umask }));
        Ok(parts)
    }
}

impl JobVersion {
    fn environment_keys(&self) -> impl Iterator<Item = EnvironmentKey> {
        let digests = self.environment.iter().flat_map(|environment| &environment.digests);
        digests.map(|digest| EnvironmentKey { team: self.spec.name.team(), digest: digest.clone() })
    }
}

impl Jobs {
    /// Submits a job together with the records of its environment.
    ///
    /// # Errors
    /// As [`Self::submit`].
    pub fn submit_with(&mut self, submission: Submission, parts: EnvironmentParts) -> Result<(), Refusal> {
        let name = submission.spec.name.clone();
        let mut added = Vec::new();
        for (digest, part) in parts.0 {
            let key = EnvironmentKey { team: name.team(), digest };
            if !self.tables.environments.contains_key(&key) {
                self.tables.environments.insert(key.clone(), part);
                added.push(key);
            }
        }
        let result = self.submit(vec![submission]);
        for key in added {
            if !self
                .find_current(&name)
                .is_some_and(|version| version.environment_keys().any(|own| own == key))
            {
                self.tables.environments.remove(&key);
            }
        }
        result
    }

    /// Returns the parts of the environment that the tasks of a version inherit.
    pub(in crate::core) fn environment_of(&self, version: &JobVersion) -> Vec<&SubmitterEnvironment> {
        version.environment_keys().filter_map(|key| self.tables.environments.get(&key)).collect()
    }

    /// Returns the stored size of a version's environment, in bytes.
    pub(in crate::core) fn environment_bytes(&self, version: &JobVersion) -> u64 {
        let table = &self.tables.environments;
        version.environment_keys().filter(|key| table.contains_key(key)).map(|key| table.bytes_of(&key)).sum()
    }

    /// Reports whether a job can launch tasks with its whole environment. A record may be damaged, or may have left the
    /// history before a restart. Such a job fails once its running tasks have ended.
    pub(in crate::core) fn require_environment(&mut self, name: &JobId) -> bool {
        let is_complete =
            self.current(name).environment_keys().all(|key| self.tables.environments.contains_key(&key));
        if !is_complete && !self.tables.tasks.has_any(name) {
            self.decide(name, JobResult::Failed, MISSING.to_owned());
        }
        is_complete
    }

    /// Returns the records of a team that no unfinished job needs, each with the time of its last use. That time is
    /// absent if no version refers to the record.
    pub(super) fn idle_environments(&self, team: &TeamName) -> BTreeMap<EnvironmentKey, Option<Time>> {
        let mut idle: BTreeMap<_, Option<Time>> =
            self.tables.environments.keys_in(team).map(|key| (key.clone(), None)).collect();
        for key in self.tables.versions.keys_in(team) {
            if idle.is_empty() {
                break;
            }
            let version = &self.tables.versions[key];
            for part in version.environment_keys() {
                let job = self.tables.jobs.get(&key.job).filter(|job| job.version == key.number);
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
    pub(super) fn sweep_environments(&mut self) {
        let teams: Vec<TeamName> = self.tables.environments.teams().cloned().collect();
        for team in teams {
            for (key, _) in
                self.idle_environments(&team).into_iter().filter(|(_, last_use)| last_use.is_none())
            {
                self.tables.environments.remove(&key);
            }
        }
    }

    pub(in crate::core) fn check_environments(&self) {
        for (key, version) in self.tables.versions.iter().filter(|(key, _)| !self.is_unreadable(&key.job)) {
            assert!(
                version.environment.is_none() || version.spec.is_shared(),
                "{key} must not inherit variables"
            );
        }
    }
}
