//! The keys and tokens of jobs with steps, of actor services and of the ingress.
//!
//! The containers of one run of a job share a key. Step servers accept only that key, so a job can enter its own
//! containers and no others. The job also gets a token with which it can inspect, signal, requeue and stop itself at
//! the masters.
//!
//! The scheduler derives both from a random secret of its term, and sends them as secret variables with values. They
//! have no name by which another task could request them. The key is stored only in the job's sandboxes. The task's
//! record, which is written before the launch anyway, holds the hash of the token. So a token depends on no key of
//! the cluster, and ends with that record.
//!
//! `jobs/src/shell/logins.rs` verifies tokens on the leader, and lists the paths that accept them.
//! `jobs/src/http/own_job.rs` then narrows the submitter's rights to the job. A standby master responds with 503, so
//! the client tries the others.

use api::job_file::{JobKind, JobSpec};
use libactor::login::{Fingerprint, Token};
use protocol::Operation;
use protocol::job_access::{KEY_VARIABLE, MASTERS_VARIABLE, OPEN_CLUSTER_VARIABLE, TOKEN_VARIABLE};
use protocol::secret::{SecretText, SecretVariable};

use crate::store::{JobVersion, Tables};

/// The facts with which commands inside a job reach the masters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MasterContact {
    /// Addresses as `host:port`, separated by commas.
    pub masters: String,
    /// The certificate authority of the cluster, if it has one.
    pub authority: Option<Fingerprint>,
    /// Whether the masters can verify the tokens of this scheduler.
    pub accepts_tokens: bool,
}

/// Derives keys and tokens from a secret that exists only in the memory of one term.
#[derive(Debug, Default)]
pub struct CredentialIssuer {
    /// Absent in simulations, whose credentials need not be secret.
    pub secret: Option<Token>,
    pub(crate) contact: MasterContact,
    issued: u64,
}

impl CredentialIssuer {
    fn derive(&mut self) -> Token {
        self.issued += 1;
        let secret = self.secret.as_ref().map_or("", Token::secret);
        Token::derive(secret.as_bytes(), &self.issued.to_string())
    }

    /// Adds a common key and separate tokens to the launches of one run. The hashes of the tokens become part of
    /// the new task records, so they need no write of their own.
    pub(crate) fn issue_credentials(
        &mut self,
        tables: &mut Tables,
        version: &JobVersion,
        operations: &mut [Operation],
    ) {
        // Any launch creates the key, so that backups have it before the first task needs it.
        if self.contact.accepts_tokens {
            for id in tables.frameworks.keys_where(|framework| framework.token_key.is_none()) {
                tables.frameworks.edit(&id).token_key = Some(*self.derive().secret_hash().as_bytes());
            }
        }
        if version.spec.steps().is_none()
            && version.spec.ingress().is_none()
            && !version.spec.task.serves_actors()
        {
            return;
        }
        let key = self.derive();
        for operation in operations {
            let (Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. }) = operation else {
                continue;
            };
            let task = &mut tasks[0];
            let command = task.command.as_mut().expect("the task of a job must have a command");
            command.secrets.push(secret_variable(KEY_VARIABLE, key.secret()));
            command.environment.0.push((MASTERS_VARIABLE.to_owned(), self.contact.masters.clone()));
            if !self.contact.accepts_tokens {
                command.environment.0.push((OPEN_CLUSTER_VARIABLE.to_owned(), "1".to_owned()));
                continue;
            }
            let mut token = self.derive();
            if let Some(authority) = &self.contact.authority {
                token = token.with_fingerprint(authority.clone());
            }
            command.secrets.push(secret_variable(TOKEN_VARIABLE, &token.to_string()));
            let task_key = tables.task_keys()[&task.task_id].clone();
            tables.tasks.edit(&task_key).token_hash = Some(Box::new(*token.secret_hash().as_bytes()));
            if let Some(origin) = &mut task.supervision.origin {
                origin.grants.token = tables.sign_token(version, &tables.tasks[&task_key]);
            }
        }
    }
}

fn secret_variable(name: &str, value: &str) -> SecretVariable {
    SecretVariable { name: name.to_owned(), reference: None, value: Some(SecretText::new(value)) }
}

/// Reports whether a job is a script that uses only its account and the shared file system. Teammates cannot
/// influence such a job, and the job reaches no secrets, volumes or ports of its team.
pub fn is_plain_script(spec: &JobSpec) -> bool {
    spec.steps().is_some()
        && spec.kind() == JobKind::Batch
        && spec.task.is_shared()
        && spec.task.image.is_none()
        && spec.task.pull_secret.is_none()
        && spec.task.sidecars.is_empty()
        && spec.task.secrets.is_empty()
        && spec.task.files.is_empty()
        && spec.task.volumes.is_empty()
        && spec.task.fetch.is_empty()
        && spec.task.ports.is_empty()
}
