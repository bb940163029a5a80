//! The certificate authority in the work directory of a master.

use std::io::{self, IsTerminal};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use access::audit::AuditLog;
use access::join_tokens::{JoinTokenFiles, JoinTokens};
use access::messages::MASTER;
use anyhow::{Result, anyhow};
use libactor::login::Token;
use libactor::security::{Authority, NodeRole, SecurityError, join, read_authority, write_authority};
use libactor::{Node, detect};
use tokio::time::timeout;

use super::admission::TokenAdmission;
use super::membership::Membership;
use crate::node::policy::DaemonPolicy;
use crate::node::{RENEWAL_INTERVAL, security_directory};

/// Lifetime of the certificates of nodes. They are renewed when two thirds of it have passed.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(90 * 86_400);
/// Interval between attempts to get the authority from another master.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Time for a master to send the authority.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The same if this master creates a new authority unless there is one already. It must not start much later
/// because of masters that are not running.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(300);
/// Number of times that the first master asks the others before it creates a new authority.
const SEARCH_ATTEMPTS: u32 = 3;
/// Number of failed attempts after which a message is logged.
const ATTEMPTS_BEFORE_WARNING: u32 = 20;

/// Gives a master its certificate, and lets it issue those of others. The first master of a cluster creates
/// the authority, and the others get it from that one. Returns the admission of other nodes, unless the
/// cluster is open.
///
/// # Errors
/// Another master rejects this one, or a file cannot be read or written.
pub async fn protect(
    node: &Node,
    policy: Option<&Arc<DaemonPolicy>>,
    hostname: &str,
    membership: &Membership,
    join_token: Option<Token>,
    work_dir: &Path,
) -> Result<Option<TokenAdmission>> {
    let Some(policy) = policy else {
        tracing::warn!("everyone who reaches this master controls the cluster, because of --insecure");
        return Ok(None);
    };
    let directory = security_directory(work_dir)?;
    let audit = Arc::new(AuditLog::open(&work_dir.join("audit.log"))?);
    policy.accounts.set_tokens_complete(false);
    policy.set_audit_log(audit.clone());
    let authority = match read_authority(&directory)? {
        Some(authority) => authority,
        None => {
            let authority = find_authority(node, hostname, membership, join_token).await?;
            write_authority(&directory, &authority)?;
            authority
        }
    };
    let authority = Arc::new(authority);
    let names = own_names(node, hostname);
    let issue = {
        let authority = authority.clone();
        let node = node.clone();
        move || {
            let now = node.clock().now();
            let own = authority.issue_own(MASTER, &names, now, CERTIFICATE_LIFETIME)?;
            node.security().set_certificate(own)
        }
    };
    let mut checked_at = node.clock().now();
    issue()?;
    let tokens = JoinTokenFiles::open(&directory, &authority)?;
    announce(node, &tokens, &authority);
    let admission = TokenAdmission::new(authority.clone(), tokens, audit, policy.clone());
    node.security().serve_as_authority(authority, Arc::new(admission.clone()), CERTIFICATE_LIFETIME);
    let node = node.clone();
    tokio::task::spawn_local(async move {
        loop {
            tokio::select! {
                () = node.clock().sleep(RENEWAL_INTERVAL) => {}
                () = node.clock().was_set(checked_at) => {}
            }
            checked_at = node.clock().now();
            let certificate = node.security().certificate();
            let is_due = certificate.is_none_or(|own| own.identity().is_due(checked_at));
            if is_due && let Err(error) = issue() {
                tracing::error!(%error, "cannot renew the certificate of this master");
            }
        }
    });
    Ok(Some(admission))
}

/// Returns the authority of the cluster. The first master creates it, unless another one has it: the first
/// one may have lost its work directory.
async fn find_authority(
    node: &Node,
    hostname: &str,
    membership: &Membership,
    token: Option<Token>,
) -> Result<Authority> {
    let masters = membership.other_masters();
    let is_created = membership.is_first() && token.is_none();
    if masters.is_empty() {
        return Ok(Authority::create(node.clock().now())?);
    }
    let role = NodeRole { role: MASTER.to_owned(), token, names: own_names(node, hostname), directory: None };
    let request_timeout = if is_created { SEARCH_TIMEOUT } else { REQUEST_TIMEOUT };
    for attempt in 1.. {
        let problem = match request_authority(&masters, &role, request_timeout).await {
            Ok(authority) => return Ok(authority),
            Err(NoAuthority::Rejected(error)) => return Err(error),
            Err(NoAuthority::Unavailable(problem)) => problem,
        };
        if is_created && attempt == SEARCH_ATTEMPTS {
            break;
        }
        if attempt == ATTEMPTS_BEFORE_WARNING {
            tracing::warn!(
                problem,
                "waiting for the master that creates the certificate authority: the one with the lowest ID"
            );
        }
        node.clock().sleep(RETRY_INTERVAL).await;
    }
    Ok(Authority::create(node.clock().now())?)
}

/// Why no other master has sent the authority.
enum NoAuthority {
    /// This master may not join the cluster.
    Rejected(anyhow::Error),
    /// No master has responded yet. Contains the last problem.
    Unavailable(String),
}

/// Asks each of these masters once for the authority.
async fn request_authority(
    masters: &[String],
    role: &NodeRole,
    request_timeout: Duration,
) -> Result<Authority, NoAuthority> {
    let rejected = |problem: String| NoAuthority::Rejected(anyhow!(problem));
    let mut problem = String::new();
    for master in masters {
        let address = master.parse::<detect::Address>().map_err(|error| rejected(error.to_string()))?;
        let Some(address) = detect::resolve(&address).await.unwrap_or_default().into_iter().next() else {
            problem = format!("{master}: unknown host");
            continue;
        };
        match timeout(request_timeout, join::request(address, role)).await {
            Ok(Ok(joined)) => {
                let missing = || {
                    rejected(format!(
                        "{master} has not sent the cluster's authority; use the token for masters"
                    ))
                };
                return joined.authority.ok_or_else(missing);
            }
            Ok(Err(error @ SecurityError::Rejected(_))) => {
                return Err(rejected(format!("cannot join the cluster: {error}; set --join_token")));
            }
            Ok(Err(error)) => problem = error.to_string(),
            Err(_) => problem = format!("{master}: no response in time"),
        }
    }
    Err(NoAuthority::Unavailable(problem))
}

/// Returns the host names and addresses under which clients know this process.
fn own_names(node: &Node, hostname: &str) -> Vec<String> {
    let mut names = vec![
        node.address().ip().to_string(),
        "localhost".to_owned(),
        "127.0.0.1".to_owned(),
        hostname.to_owned(),
    ];
    names.sort();
    names.dedup();
    names
}

/// Logs how nodes and people log in if other hosts can reach this master.
fn announce(node: &Node, tokens: &JoinTokenFiles, authority: &Authority) {
    if node.bound_address().ip().is_loopback() {
        return;
    }
    // Log files are read by more people than may add agents.
    let token = if io::stderr().is_terminal() {
        JoinTokens::new(authority, tokens.generation()).agent.to_string()
    } else {
        format!("$(cat {})", tokens.agent_token().display())
    };
    tracing::info!("agents join with: meseta agent --master={} --join_token={token}", node.address());
    tracing::info!(
        "people and frameworks log in with tokens: meseta token create --master={} --principal=NAME --role=viewer",
        node.address()
    );
}
