//! The certificate of an agent, and the key for the tokens of its executors.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use access::audit::AuditLog;
use access::credentials::{Credential, read_credential};
use access::messages::AGENT;
use anyhow::Result;
use clap::Args;
use libactor::detect::Leader;
use libactor::login::{Password, Token};
use libactor::security::{NodeRole, read_certificate};
use libactor::{Node, Time};
use tokio::sync::watch;

use super::signing::SigningKeys;
use crate::flags::parsers::SecretFile;
use crate::flags::{InvalidFlag, invalid};
use crate::node::listen::ListenConfig;
use crate::node::logins::LoginFlags;
use crate::node::policy::{DaemonPolicy, LoginRules};
use crate::node::{RENEWAL_INTERVAL, security_directory};

/// Minimum length of the secret in `--jwt_secret_key`.
const MIN_SECRET_BYTES: usize = 16;

/// Flags for the logins of the agent and of its executors, and for masters of Apache Mesos.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Security")]
pub struct AgentSecurityFlags {
    /// Reject executors without a token, even if they run in their task's container.
    #[arg(long)]
    authenticate_http_executors: bool,
    /// File with the secret that signs the tokens of executors (default: one in the work directory).
    #[arg(long, value_name = "FILE", alias = "executor_secret_key")]
    jwt_secret_key: Option<SecretFile>,
    /// Also accept Apache Mesos masters, which are trusted by address alone (default: on with --insecure).
    #[arg(long)]
    mesos_masters: Option<bool>,
    /// File with a principal and its password from the masters' --credentials; an alternative to --join_token.
    #[arg(long, value_name = "FILE")]
    credential: Option<SecretFile>,
}

impl AgentSecurityFlags {
    /// Returns whether the agent may follow masters of Apache Mesos on other hosts. Anybody can pose as such a master, and
    /// would get a digest of the password, so a password alone does not allow that.
    pub fn accepts_mesos(&self, is_insecure: bool) -> bool {
        self.mesos_masters.unwrap_or(is_insecure)
    }

    /// Reads the principal and the password of the agent.
    ///
    /// # Errors
    /// The file is not valid.
    pub fn credential(&self) -> Result<Option<Credential>, InvalidFlag> {
        let Some(path) = SecretFile::path(&self.credential) else { return Ok(None) };
        match read_credential(path).as_deref() {
            Ok([only]) => Ok(Some(only.clone())),
            Ok(_) => Err(invalid("credential", "the file must contain exactly one principal")),
            Err(error) => Err(invalid("credential", error)),
        }
    }

    /// Protects the node that an agent is about to open. Returns the key that signs the tokens of executors,
    /// unless the agent is open to everyone.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn protect(
        &self,
        listen: &mut ListenConfig,
        logins: &LoginFlags,
        hostname: String,
        token: Option<Token>,
        work_dir: &Path,
    ) -> Result<Option<SigningKeys>> {
        let directory = security_directory(work_dir)?;
        let keys = match SecretFile::path(&self.jwt_secret_key) {
            Some(path) => SigningKeys::supplied(supplied_secret(path)?),
            None => SigningKeys::open(&directory)?,
        };
        let mut rules = LoginRules::new("agent");
        rules.protected.executors = self.authenticate_http_executors;
        rules.executor_key = Some(keys.key());
        listen.policy = logins.policy(|| Ok(rules))?;
        let Some(policy) = &listen.policy else {
            tracing::warn!("everyone who reaches this agent can run commands on it, because of --insecure");
            return Ok(None);
        };
        policy.accounts.set_tokens_complete(false);
        policy.set_audit_log(Arc::new(AuditLog::open(&work_dir.join("audit.log"))?));
        let addresses = listen.advertise_ip.iter().chain([&listen.ip]).filter(|ip| !ip.is_unspecified());
        let names = [hostname].into_iter().chain(addresses.map(ToString::to_string)).collect();
        let password = self.credential()?.map(|own| Password::new(&own.principal, own.secret.as_bytes()));
        listen.role =
            Some(NodeRole { role: AGENT.to_owned(), token, password, names, directory: Some(directory) });
        Ok(Some(keys))
    }
}

/// Age at which an agent renews its certificate. Its host can then be off for the rest of the certificate's lifetime.
const RENEWAL_AGE: Duration = Duration::from_secs(86_400);

/// Returns the time as of which the need for a renewal is judged. Each certificate is due just before its end.
fn renewal_horizon(validity: Range<Time>, now: Time) -> Time {
    let today = now.time_of_day();
    if today.since(validity.start) < RENEWAL_AGE {
        return now;
    }
    now + validity.end.since(today).saturating_sub(RENEWAL_INTERVAL)
}

/// Uses the certificate that the agent got before, and renews it in time. Follows the tokens and revoked
/// nodes of the cluster, and returns them with its policy.
///
/// # Errors
/// The certificate cannot be read.
pub fn keep_certificate(
    node: &Node,
    policy: Option<Arc<DaemonPolicy>>,
    work_dir: &Path,
    mut master: watch::Receiver<Option<Leader>>,
) -> Result<watch::Receiver<Arc<access::AccessState>>> {
    // An expired certificate explains why the agent cannot log in, and is valid again if a wrong clock is
    // corrected.
    if let Some(certificate) = read_certificate(&security_directory(work_dir)?)? {
        node.security().set_certificate(certificate)?;
    }
    let state = agent::access::follow(node, master.clone())?;
    if let Some(policy) = policy {
        crate::login::host::serve_on_agent(node, master.clone())?;
        let mut first = state.clone();
        access::follow::follow(node, policy.accounts.clone(), state.clone(), async move {
            // An error means that the agent is ending.
            let _ = first.changed().await;
        });
    }
    let node = node.clone();
    libactor::task::spawn_local(async move {
        loop {
            let leader = master.borrow_and_update().clone();
            let now = node.clock().now();
            if let Some(leader) = leader
                && let Some(own) = node.security().certificate()
                && let horizon = renewal_horizon(own.identity().from..own.identity().until, now)
                && let Err(error) = node.security().renew(leader.pid.address(), horizon).await
            {
                tracing::warn!(%error, "cannot renew the certificate of this agent; trying again");
            }
            // No leader is known at the start, and the certificate may expire within the interval.
            tokio::select! {
                () = node.clock().sleep(RENEWAL_INTERVAL) => {}
                () = node.clock().was_set(now) => {}
                Ok(()) = master.changed() => {}
            }
        }
    });
    Ok(state)
}

/// Reads the file of `--jwt_secret_key`.
fn supplied_secret(path: &str) -> Result<Vec<u8>, InvalidFlag> {
    let secret =
        std::fs::read(path).map_err(|error| invalid("jwt_secret_key", format!("{path}: {error}")))?;
    if secret.trim_ascii().len() < MIN_SECRET_BYTES {
        let problem = format!("{path} has fewer than {MIN_SECRET_BYTES} bytes, so tokens could be forged");
        return Err(invalid("jwt_secret_key", problem));
    }
    Ok(secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_gives_no_digest_of_its_password_to_an_unproven_master() {
        let flags = |mesos_masters| AgentSecurityFlags {
            authenticate_http_executors: false,
            jwt_secret_key: None,
            mesos_masters,
            credential: Some("/password".parse().unwrap()),
        };
        assert!(!flags(None).accepts_mesos(false));
        assert!(flags(Some(true)).accepts_mesos(false));
    }

    #[test]
    fn certificate_is_renewed_daily_but_never_mistaken_for_an_expired_one() {
        let day = |number| Time::default() + RENEWAL_AGE * number;
        let horizon = |today| renewal_horizon(day(10)..day(100), day(today));
        for today in [0, 10, 100, 200] {
            assert_eq!(horizon(today), day(today));
        }
        for today in [11, 99] {
            assert!((day(99)..day(100)).contains(&horizon(today)));
        }
    }
}
