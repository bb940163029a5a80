//! The environments of submitters. They have a table of their own, which only launches read.
//!
//! A team stores equal content once for each account. The jobs of a sweep often differ in a short variable, while search paths and shell
//! functions take most of the space, so short and long variables are separate records.

use std::collections::BTreeMap;
use std::fmt;

use api::jobs::SubmitterEnvironment;
use protocol::TeamName;
use protocol::private_text::{DIGEST_BYTES, digest_of};
use ring::hmac;

use super::submissions::Submission;
use crate::answers::Refusal;
use crate::store::{EnvironmentKey, EnvironmentReference, Tables, holder_of};

/// Minimum length of a long value, in bytes.
const LONG_VALUE_BYTES: usize = 64;

/// The secret of the digests that name private records. Without it, a digest would confirm a guessed password.
#[derive(Clone, Copy, Default)]
pub struct DigestKey(pub [u8; 32]);

impl fmt::Debug for DigestKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DigestKey(..)")
    }
}

/// The private records that arrive with a submission, by their digests.
#[derive(Clone, Debug, Default)]
pub struct EnvironmentParts(BTreeMap<String, SubmitterEnvironment>);

impl EnvironmentParts {
    /// Adds a record of a submission's team and account, and returns its digest.
    pub(super) fn add(
        &mut self,
        team: &TeamName,
        account: &str,
        variables: BTreeMap<String, String>,
        key: DigestKey,
    ) -> String {
        let content =
            serde_json::to_vec(&(team, account, &variables)).expect("the names of variables must be texts");
        let hash = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key.0), &content);
        self.add_as(
            hash.as_ref()[..DIGEST_BYTES].iter().map(|byte| format!("{byte:02x}")).collect(),
            variables,
        )
    }

    /// Adds a record whose digest is known, and returns that digest.
    pub(super) fn add_as(&mut self, digest: String, variables: BTreeMap<String, String>) -> String {
        self.0.insert(digest.clone(), SubmitterEnvironment { variables, ..SubmitterEnvironment::default() });
        digest
    }

    pub(super) fn value(&self, digest: &str, name: &str) -> Option<&str> {
        self.0.get(digest)?.variables.get(name).map(String::as_str)
    }

    pub(super) fn contains(&self, digest: &str) -> bool {
        self.0.contains_key(digest)
    }
}

impl Submission {
    /// Returns the private text for which a reference stands, if that text has arrived with the submission.
    pub(super) fn private_text(&self, reference: &str) -> Option<&str> {
        self.private_text_with(digest_of(reference)?)
    }

    /// Returns the private text with a digest, if that text has arrived with the submission.
    pub(super) fn private_text_with(&self, digest: &str) -> Option<&str> {
        self.parts.value(digest, &holder_of(&self.spec.name))
    }

    /// Lets the job inherit an environment.
    ///
    /// # Errors
    /// The environment is invalid, or the job does not work in a shared directory.
    pub fn inherit(
        &mut self,
        environment: Option<SubmitterEnvironment>,
        key: DigestKey,
    ) -> Result<(), Refusal> {
        let Some(environment) = environment else { return Ok(()) };
        environment.validate().map_err(|error| Refusal::Invalid(error.to_string()))?;
        if !self.spec.task.is_shared() {
            return Err(Refusal::Invalid("'environment' needs a job with workplace = \"shared\"".to_owned()));
        }
        let team = self.spec.name.team();
        let (long, short): (BTreeMap<_, _>, BTreeMap<_, _>) =
            environment.variables.into_iter().partition(|(_, value)| value.len() >= LONG_VALUE_BYTES);
        let parts = [long, short].into_iter().filter(|variables| !variables.is_empty());
        let digests =
            parts.map(|variables| self.parts.add(&team, &self.spec.task.user, variables, key)).collect();
        let group = environment.group;
        self.environment = Some(Box::new(EnvironmentReference { digests, umask: environment.umask, group }));
        Ok(())
    }

    /// Stores the private records that the job's team lacks, and returns their keys.
    pub(crate) fn store_parts(&self, tables: &mut Tables) -> Vec<EnvironmentKey> {
        let mut added = Vec::new();
        for (digest, part) in &self.parts.0 {
            let key = EnvironmentKey { team: self.spec.name.team(), digest: digest.clone() };
            if !tables.environments.contains_key(&key) {
                tables.environments.insert(key.clone(), part.clone());
                added.push(key);
            }
        }
        added
    }
}
