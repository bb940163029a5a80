//! The environments of submitters. They have a table of their own, which only launches read.
//!
//! A team stores equal content once. The jobs of a sweep often differ in a short variable, while search paths and shell
//! functions take most of the space, so short and long variables are separate records.

use std::collections::BTreeMap;

use api::jobs::SubmitterEnvironment;
use protocol::TeamName;
use ring::digest::{SHA256, digest};

use super::submissions::Submission;
use crate::answers::Refusal;
use crate::store::{EnvironmentKey, EnvironmentReference, Tables};

/// Minimum length of a long value, in bytes.
const LONG_VALUE_BYTES: usize = 64;
/// Length of a digest, in bytes.
const DIGEST_BYTES: usize = 20;

/// The records for the environment of a request, by their digests.
#[derive(Debug, Default)]
pub struct EnvironmentParts(BTreeMap<String, SubmitterEnvironment>);

impl Submission {
    /// Lets the job inherit an environment. Returns the records for `Jobs::submit_with`.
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
        if !self.spec.task.is_shared() {
            return Err(Refusal::Invalid("'environment' needs a job with workplace = \"shared\"".to_owned()));
        }
        let (long, short): (BTreeMap<_, _>, BTreeMap<_, _>) =
            environment.variables.into_iter().partition(|(_, value)| value.len() >= LONG_VALUE_BYTES);
        for variables in [long, short].into_iter().filter(|variables| !variables.is_empty()) {
            let part = SubmitterEnvironment { variables, ..SubmitterEnvironment::default() };
            let hash = digest(&SHA256, &part.to_json());
            parts.0.insert(
                hash.as_ref()[..DIGEST_BYTES].iter().map(|byte| format!("{byte:02x}")).collect(),
                part,
            );
        }
        let digests = parts.0.keys().cloned().collect();
        let group = environment.group;
        self.environment = Some(Box::new(EnvironmentReference { digests, umask: environment.umask, group }));
        Ok(parts)
    }
}

impl EnvironmentParts {
    /// Stores the parts that a team lacks, and returns their keys.
    pub(crate) fn store(self, tables: &mut Tables, team: &TeamName) -> Vec<EnvironmentKey> {
        let mut added = Vec::new();
        for (digest, part) in self.0 {
            let key = EnvironmentKey { team: team.clone(), digest };
            if !tables.environments.contains_key(&key) {
                tables.environments.insert(key.clone(), part);
                added.push(key);
            }
        }
        added
    }
}
