//! The records with the environments of submitters, which versions share, with the private texts of jobs, and with the
//! keys of uploads.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobSpec, TaskTemplate};
use api::jobs::SubmitterEnvironment;
use libactor::Time;
use protocol::TeamName;
use protocol::upload::ChunkHash;

use super::cluster::EnvironmentKey;
use super::job::JobVersion;
use super::records::Tables;
use super::table::Table;

/// The name under which a record has the key of an upload. No job can have this name.
pub(crate) const UPLOAD_KEY: &str = "upload key";
/// The same for the hash of its plain content.
pub(crate) const UPLOAD_CONTENT: &str = "upload content";

/// Returns the digest of the record with the key of an upload, for the account of a task.
pub(crate) fn upload_digest(task: &TaskTemplate, upload: ChunkHash) -> String {
    ChunkHash::of(format!("{upload}{}", task.user).as_bytes()).to_string()
}

/// Returns the name under which a record has a private text of a job. A run uses the texts of its parent.
pub(crate) fn holder_of(job: &JobId) -> String {
    job.parent().as_ref().unwrap_or(job).base().to_owned()
}

fn key_in(job: &JobId, digest: &str) -> EnvironmentKey {
    EnvironmentKey { team: job.team(), digest: digest.to_owned() }
}

impl Table<EnvironmentKey, SubmitterEnvironment> {
    /// Returns a private text of a job, unless its record is lost or belongs to another job.
    pub(crate) fn private_text(&self, job: &JobId, digest: &str) -> Option<&str> {
        self.get(&key_in(job, digest))?.variables.get(&holder_of(job)).map(String::as_str)
    }
}

impl JobVersion {
    fn inherited_digests(&self) -> impl Iterator<Item = &str> {
        self.environment.iter().flat_map(|environment| &environment.digests).map(String::as_str)
    }

    /// Returns the keys of the records with the version's environment and with its private texts.
    pub(crate) fn required_environment_keys(&self) -> impl Iterator<Item = EnvironmentKey> {
        let digests = BTreeSet::from_iter(self.inherited_digests().chain(self.spec.sealed_digests()));
        digests.into_iter().map(|digest| key_in(&self.spec.name, digest))
    }

    /// Returns the same keys, and one for each upload. Only a sealed upload has a record.
    pub(crate) fn environment_keys(&self) -> impl Iterator<Item = EnvironmentKey> {
        let task = &self.spec.task;
        let uploads = BTreeSet::from_iter(task.uploads()).into_iter();
        let of_uploads = uploads.map(move |upload| key_in(&self.spec.name, &upload_digest(task, upload)));
        self.required_environment_keys().chain(of_uploads)
    }
}

impl Tables {
    /// Returns the parts of the environment that the tasks of a version inherit.
    pub(crate) fn environment_of(&self, version: &JobVersion) -> Vec<&SubmitterEnvironment> {
        version
            .inherited_digests()
            .filter_map(|digest| self.environments.get(&key_in(&version.spec.name, digest)))
            .collect()
    }

    /// Returns the private texts of a version by their digests.
    pub(crate) fn private_texts_of<'a>(&'a self, version: &'a JobVersion) -> BTreeMap<&'a str, &'a str> {
        let find = |digest| Some((digest, self.environments.private_text(&version.spec.name, digest)?));
        version.spec.sealed_digests().filter_map(find).collect()
    }

    /// Returns the keys that a job's account has for the job's uploads.
    pub(crate) fn upload_keys_of(&self, spec: &JobSpec) -> BTreeMap<ChunkHash, &str> {
        let find = |upload| Some((upload, self.upload_secret(spec, upload, UPLOAD_KEY)?));
        spec.task.uploads().filter_map(find).collect()
    }

    /// Returns the hash of the plain content of a sealed upload, if a job's account has its key.
    pub(crate) fn upload_content(&self, spec: &JobSpec, upload: ChunkHash) -> Option<&str> {
        self.upload_secret(spec, upload, UPLOAD_CONTENT)
    }

    fn upload_secret(&self, spec: &JobSpec, upload: ChunkHash, name: &str) -> Option<&str> {
        let record = self.environments.get(&key_in(&spec.name, &upload_digest(&spec.task, upload)))?;
        record.variables.get(name).map(String::as_str)
    }

    /// Returns the stored size of a version's environment, in bytes.
    pub(crate) fn environment_bytes(&self, version: &JobVersion) -> u64 {
        let table = &self.environments;
        version.environment_keys().filter(|key| table.contains_key(key)).map(|key| table.bytes_of(&key)).sum()
    }

    /// Returns the records of a team that no unfinished job needs, each with the time of its last use. That time is
    /// absent if no version refers to the record. `past` lists each job of the team once that has ended or has older versions.
    pub(crate) fn idle_environments<'a>(
        &self,
        team: &TeamName,
        past: impl IntoIterator<Item = &'a JobId>,
    ) -> BTreeMap<EnvironmentKey, Option<Time>> {
        let mut past_uses: BTreeMap<EnvironmentKey, Vec<Time>> = BTreeMap::new();
        for (key, version) in past.into_iter().flat_map(|name| self.versions.of(name)) {
            // A restart or a rollback can bring back any version of a service. The next deployment of an application
            // compares its content with that of a finished member.
            if version.spec.service().is_some() || self.is_finished_member(&key.job) {
                continue;
            }
            let job = self.jobs.get(&key.job).filter(|job| job.version == key.number);
            let Some(used_until) = job.map_or(Some(version.at), |job| job.ended_at) else { continue };
            for part in version.environment_keys() {
                past_uses.entry(part).or_default().push(used_until);
            }
        }
        let mut idle = BTreeMap::new();
        for key in self.environments.keys_in(team) {
            let times = past_uses.remove(key).unwrap_or_default();
            if times.len() == self.count_environment_uses(key) {
                idle.insert(key.clone(), times.into_iter().max());
            }
        }
        idle
    }

    /// Removes the environments of a team's jobs that have left the history.
    pub(crate) fn sweep_environments(&mut self, team: &TeamName) {
        self.remove_unused_environments(self.environments.keys_in(team).cloned().collect());
    }

    /// Removes those of these records to which no version refers.
    pub(crate) fn remove_unused_environments(&mut self, keys: Vec<EnvironmentKey>) {
        for key in keys {
            if self.count_environment_uses(&key) == 0 {
                self.environments.remove(&key);
            }
        }
    }

    pub(crate) fn check_environments(&self) {
        for (key, version) in self.versions.iter().filter(|(key, _)| !self.is_unreadable(&key.job)) {
            assert!(
                version.environment.is_none() || version.spec.task.is_shared(),
                "{key} must not inherit variables"
            );
        }
    }
}
