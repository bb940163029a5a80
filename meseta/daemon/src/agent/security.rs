//! The certificate of an agent, and the key for the tokens of its executors.

use std::io;
use std::path::Path;
use std::sync::Arc;

use access::login::{CramKey, JwtKey};
use access::messages::AGENT;
use libactor::Node;
use libactor::detect::Leader;
use libactor::security::{NodeRole, read_certificate, write_private};
use tokio::sync::watch;

use super::audit::AuditLog;
use super::policy::DaemonPolicy;
use super::{RENEWAL_INTERVAL, directory};
use crate::commands::{CommandError, daemon};
use crate::flags::{FlagError, Flags};
use crate::runtime::ListenConfig;

/// Minimum length of the secret in `--jwt_secret_key`.
const MIN_SECRET_BYTES: usize = 16;

/// Returns whether the agent may follow masters of Apache Mesos on other hosts.
pub fn accepts_mesos(flags: &Flags) -> bool {
    match flags.is_set("mesos_masters") {
        true => flags.switch("mesos_masters"),
        false => flags.switch("insecure") || flags.text("credential").is_some_and(|file| !file.is_empty()),
    }
}

/// Reads the login for masters of Apache Mesos.
pub fn credential(flags: &Flags) -> Result<Option<CramKey>, FlagError> {
    let Some(location) = flags.text("credential").filter(|file| !file.is_empty()) else { return Ok(None) };
    match super::credentials::read_credential(location).as_deref() {
        Ok([only]) => Ok(Some(CramKey::new(&only.principal, &only.secret))),
        Ok(_) => Err(flags.invalid("credential", "the file must contain exactly one principal")),
        Err(error) => Err(flags.invalid("credential", error.to_string())),
    }
}

/// Protects the node that an agent is about to open. Returns the key that signs the tokens of executors.
///
/// # Errors
/// A file cannot be read or written, or `--join_token` is not valid.
pub fn protect(
    listen: &mut ListenConfig,
    flags: &Flags,
    work_dir: &Path,
) -> Result<Option<JwtKey>, CommandError> {
    let directory = directory(work_dir)?;
    let key = JwtKey::new(&executor_secret(flags, &directory)?);
    listen.policy = DaemonPolicy::of_agent(flags, key.clone())?;
    if listen.policy.is_none() {
        tracing::warn!("everyone who reaches this agent can run commands on it, because of --insecure");
        return Ok(None);
    }
    if let Some(policy) = &listen.policy {
        policy.accounts.set_tokens_complete(false);
        policy.set_audit_log(Arc::new(AuditLog::open(&work_dir.join("audit.log"))?));
    }
    let mut names = vec![daemon::hostname(flags)];
    names.extend(
        listen
            .advertise_ip
            .iter()
            .chain([&listen.ip])
            .filter(|ip| !ip.is_unspecified())
            .map(ToString::to_string),
    );
    let token = listen.join_token.take();
    listen.role = Some(NodeRole { role: AGENT.to_owned(), token, names, directory: Some(directory) });
    Ok(Some(key))
}

/// Uses the certificate that the agent got before, and renews it in time. Follows the tokens and revoked nodes of the cluster.
///
/// # Errors
/// The certificate cannot be read.
pub fn keep_certificate(
    node: &Node,
    policy: Option<Arc<DaemonPolicy>>,
    work_dir: &Path,
    mut master: watch::Receiver<Option<Leader>>,
) -> Result<(), CommandError> {
    // An expired certificate explains why the agent cannot log in, and is valid again if a wrong clock is corrected.
    if let Some(certificate) = read_certificate(&directory(work_dir)?)? {
        node.security().set_certificate(certificate)?;
    }
    let access = ::agent::access::follow(node, master.clone())?;
    let mut first = access.clone();
    super::access::follow(node, policy, access, async move {
        // An error means that the agent is ending.
        let _ = first.changed().await;
    });
    let node = node.clone();
    tokio::task::spawn_local(async move {
        loop {
            let leader = master.borrow_and_update().clone();
            let now = node.clock().now();
            if let Some(leader) = leader
                && let Err(error) = node.security().renew(leader.pid.address(), now).await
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
    Ok(())
}

/// Returns the secret that signs the tokens of executors. It survives restarts, because executors do.
fn executor_secret(flags: &Flags, directory: &Path) -> Result<Vec<u8>, CommandError> {
    if let Some(path) = flags.text("jwt_secret_key").filter(|path| !path.is_empty()) {
        let path = path.trim_start_matches("file://");
        let secret = std::fs::read(path);
        let secret = secret.map_err(|error| flags.invalid("jwt_secret_key", format!("{path}: {error}")))?;
        if secret.trim_ascii().len() < MIN_SECRET_BYTES {
            let problem =
                format!("{path} has fewer than {MIN_SECRET_BYTES} bytes, so tokens could be forged");
            return Err(flags.invalid("jwt_secret_key", problem).into());
        }
        return Ok(secret);
    }
    let path = directory.join("executor.key");
    match std::fs::read(&path) {
        Ok(secret) if secret.len() >= 32 => return Ok(secret),
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(format!("{}: {error}", path.display()).into()),
    }
    let random = || libactor::entropy().ok_or("the system provides no random numbers").map(u128::to_ne_bytes);
    let secret = [random()?, random()?].concat();
    write_private(&path, &secret)?;
    Ok(secret)
}
