//! Signs the hashes of tasks' tokens, so that agents can return them after a restore, but cannot invent any.

use protocol::recovery::SignedTokenHash;
use ring::hmac::{self, HMAC_SHA256};

use super::attempt::Attempt;
use super::job::JobVersion;
use super::records::Tables;

fn statement(version: &JobVersion, task: &Attempt, hash: &[u8; 32]) -> Vec<u8> {
    let parts = (&version.spec.name, &version.principal, &task.id, &task.agent_id, hash);
    serde_json::to_vec(&parts).expect("texts and numbers must have a form in JSON")
}

impl Tables {
    fn token_key(&self, task: &Attempt) -> Option<hmac::Key> {
        Some(hmac::Key::new(HMAC_SHA256, &self.frameworks.get(&task.framework_id)?.token_key?))
    }

    /// Signs the hash of a task's token, if the task has one.
    pub(crate) fn sign_token(&self, version: &JobVersion, task: &Attempt) -> Option<SignedTokenHash> {
        let hash = *task.token_hash.as_deref()?;
        let signature = hmac::sign(&self.token_key(task)?, &statement(version, task, &hash));
        Some(SignedTokenHash { hash, signature: signature.as_ref().try_into().ok()? })
    }

    /// Returns the hash of a token that was issued for this task.
    pub(crate) fn verify_token(
        &self,
        version: &JobVersion,
        task: &Attempt,
        token: Option<SignedTokenHash>,
    ) -> Option<[u8; 32]> {
        let SignedTokenHash { hash, signature } = token?;
        hmac::verify(&self.token_key(task)?, &statement(version, task, &hash), &signature).ok()?;
        Some(hash)
    }
}
