//! The certificate authority in the work directory of a master.

use std::io::{self, IsTerminal};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use access::audit::AuditLog;
use access::join_tokens::AGENT_TOKEN_FILE;
use access::keyring::Keyring;
use access::master_keys::MasterKeys;
use access::messages::MASTER;
use anyhow::{Context as _, Result, anyhow, ensure};
use clap::Args;
use libactor::limits::CONNECT_TIMEOUT;
use libactor::login::Token;
use libactor::security::{Authority, NodeRole, SecurityError, join, read_authority};
use libactor::{Node, detect};

use super::MasterFlags;
use super::admission::TokenAdmission;
use super::inquiry::{Inquiry, NoAnswer};
use super::membership::Membership;
use crate::flags::{InvalidFlag, invalid};
use crate::node::policy::DaemonPolicy;
use crate::node::security_directory;

/// Interval between attempts to get the authority from another master.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Time for a master to accept a connection, if this one creates a new authority unless there is one already. It must
/// not start much later because of hosts that are down.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(300);
/// Number of times that the first master asks the others before it creates a new authority.
const SEARCH_ATTEMPTS: u32 = 3;
/// Number of failed attempts after which a message is logged.
const ATTEMPTS_BEFORE_WARNING: u32 = 20;

/// Flags for the authority of a master that has none yet.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Security")]
pub struct AuthorityFlags {
    /// CA certificate for a new cluster in PEM format, followed by its issuer chain (default: generate one).
    #[arg(long, value_name = "FILE")]
    authority_certificate: Option<PathBuf>,
    /// Private key of --authority_certificate, in PEM format.
    #[arg(long, value_name = "FILE")]
    authority_key: Option<PathBuf>,
    /// Generate a new certificate authority if this master has lost its keys; you must then run 'meseta cluster keys trust'
    /// on each agent.
    #[arg(long)]
    new_authority: bool,
}

impl AuthorityFlags {
    /// Checks that the flags fit together. The files are only needed at the first start.
    ///
    /// # Errors
    /// A flag would have no effect.
    pub fn check(&self, is_insecure: bool) -> Result<(), InvalidFlag> {
        match (&self.authority_certificate, &self.authority_key) {
            (Some(_), None) => Err(invalid("authority_certificate", "it needs --authority_key")),
            (None, Some(_)) => Err(invalid("authority_key", "it needs --authority_certificate")),
            (Some(_), _) if is_insecure => {
                Err(invalid("authority_certificate", "--insecure uses no certificates"))
            }
            _ if is_insecure && self.new_authority => {
                Err(invalid("new_authority", "--insecure uses no certificates"))
            }
            _ => Ok(()),
        }
    }

    fn supplied(&self, node: &Node) -> Result<Option<Authority>, InvalidFlag> {
        let (Some(certificate), Some(key)) = (&self.authority_certificate, &self.authority_key) else {
            return Ok(None);
        };
        let read = |flag, path| std::fs::read_to_string(path).map_err(|error| invalid(flag, error));
        let certificate = read("authority_certificate", certificate)?;
        let authority = Authority::supplied(&certificate, &read("authority_key", key)?, node.clock().now());
        authority.map(Some).map_err(|error| invalid("authority_certificate", error))
    }

    fn warn_if_unused(&self, node: &Node, used: &Authority) {
        match self.supplied(node) {
            Ok(Some(supplied)) if supplied.certificate() != used.certificate() => tracing::warn!(
                "--authority_certificate is not used: the cluster has another authority; 'meseta cluster keys rotate' replaces it"
            ),
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "continuing with the stored authority"),
        }
    }
}

/// Gives a master its certificate, and lets it issue those of others. The first master of a cluster creates
/// the authority, and the others get it from that one. Returns the admission of other nodes, unless the
/// cluster is open.
///
/// # Errors
/// Another master rejects this one, or a file cannot be read or written.
pub async fn protect(
    node: &Node,
    inquiry: &Inquiry,
    policy: Option<&Arc<DaemonPolicy>>,
    hostname: &str,
    membership: &Membership,
    join_token: Option<Token>,
    flags: &MasterFlags,
) -> Result<Option<TokenAdmission>> {
    let Some(policy) = policy else {
        tracing::warn!("everyone who reaches this master controls the cluster, because of --insecure");
        return Ok(None);
    };
    let work_dir = std::path::absolute(&flags.work_dir)?;
    let flags = &flags.authority;
    let directory = security_directory(&work_dir)?;
    let audit_path = work_dir.join("audit.log");
    policy.accounts.set_tokens_complete(false);
    let keyring = match Keyring::read(&directory).with_context(|| directory.display().to_string())? {
        Some(keyring) => {
            if flags.new_authority {
                tracing::warn!("--new_authority is not used: this master has its keys; remove the flag");
            }
            keyring
        }
        None => {
            // Only a master with keys opens the audit log.
            let has_lost_keys = audit_path.exists();
            Keyring::new(
                obtain_authority(node, inquiry, hostname, membership, join_token, flags, has_lost_keys)
                    .await?,
            )
        }
    };
    if matches!(read_authority(&directory), Ok(Some(copy)) if copy.certificate() != keyring.authority.certificate())
    {
        tracing::warn!(
            "authority.crt differs from keyring.json, and is overwritten; 'meseta cluster keys rotate' replaces the authority"
        );
    }
    flags.warn_if_unused(node, &keyring.authority);
    let keys =
        Arc::new(MasterKeys::new(node.clone(), directory.clone(), own_names(node, hostname), keyring)?);
    let audit = Arc::new(AuditLog::open(&audit_path)?);
    policy.set_audit_log(audit.clone());
    let admission = TokenAdmission::new(keys.clone(), audit, policy.clone());
    keys.serve(Arc::new(admission.clone()), policy.accounts.clone())?;
    announce(node, &keys, &directory);
    Ok(Some(admission))
}

/// Returns the authority for a master that has none. The first master creates it, unless another one has it: the first
/// one may have lost its work directory.
async fn obtain_authority(
    node: &Node,
    inquiry: &Inquiry,
    hostname: &str,
    membership: &Membership,
    token: Option<Token>,
    flags: &AuthorityFlags,
    has_lost_keys: bool,
) -> Result<Authority> {
    // A token leads to the current authority, which may have replaced the supplied one.
    let is_alone = membership.other_masters().is_empty();
    if (token.is_none() || is_alone || flags.new_authority)
        && let Some(supplied) = flags.supplied(node)?
    {
        return Ok(supplied);
    }
    if !flags.new_authority {
        if has_lost_keys && token.is_some() {
            tracing::warn!(
                "this master has lost its keys, and requests them from the others; see 'meseta help operations/recovery'"
            );
        }
        let may_give_up = token.is_none() && (membership.is_first() || has_lost_keys);
        if let Some(found) = find_authority(node, inquiry, hostname, membership, token, may_give_up).await? {
            return Ok(found);
        }
        ensure!(
            !has_lost_keys,
            "this master has lost its keys. Start it with the --join_token of another master, or restore them with \
             'meseta cluster master recover --keys_only'. If no copy is left, start one master with --new_authority"
        );
    }
    Ok(Authority::create(node.clock().now())?)
}

/// Requests the authority from the other masters, until one sends it or this master may give up.
async fn find_authority(
    node: &Node,
    inquiry: &Inquiry,
    hostname: &str,
    membership: &Membership,
    token: Option<Token>,
    may_give_up: bool,
) -> Result<Option<Authority>> {
    let masters = membership.other_masters();
    if masters.is_empty() {
        return Ok(None);
    }
    let role = NodeRole {
        role: MASTER.to_owned(),
        token,
        password: None,
        names: own_names(node, hostname),
        directory: None,
    };
    let connect_timeout = if may_give_up { SEARCH_TIMEOUT } else { CONNECT_TIMEOUT };
    for attempt in 1.. {
        let problem = match request_authority(inquiry, &masters, &role, connect_timeout).await {
            Ok(authority) => return Ok(Some(authority)),
            Err(NoAuthority::Rejected(error)) => return Err(error),
            Err(NoAuthority::Unavailable(problem)) => problem,
        };
        if may_give_up && attempt >= SEARCH_ATTEMPTS && matches!(problem, NoAnswer::Absent(_)) {
            break;
        }
        if attempt == ATTEMPTS_BEFORE_WARNING {
            tracing::warn!(
                %problem,
                "waiting for the master that creates the certificate authority: the one with the lowest ID"
            );
        }
        node.clock().sleep(RETRY_INTERVAL).await;
    }
    Ok(None)
}

/// Why no other master has sent the authority.
enum NoAuthority {
    /// This master may not join the cluster.
    Rejected(anyhow::Error),
    /// No master has responded yet. Contains the problem of a silent one, or else the last problem.
    Unavailable(NoAnswer),
}

/// Asks each of these masters once for the authority.
async fn request_authority(
    inquiry: &Inquiry,
    masters: &[String],
    role: &NodeRole,
    connect_timeout: Duration,
) -> Result<Authority, NoAuthority> {
    let mut problem = NoAnswer::Absent(String::new());
    for master in masters {
        let address = master.parse::<detect::Address>();
        let address = address.map_err(|error| NoAuthority::Rejected(anyhow!("{error}")))?;
        let address = detect::resolve(&address).await.unwrap_or_default().into_iter().next();
        match inquiry.ask(master, address, connect_timeout, async |at| decision(at, role).await).await {
            Ok(decided) => return decided.map_err(NoAuthority::Rejected),
            Err(NoAnswer::Absent(_)) if matches!(problem, NoAnswer::Silent(_)) => {}
            Err(latest) => problem = latest,
        }
    }
    Err(NoAuthority::Unavailable(problem))
}

/// Returns the authority of a master, or its reason to reject this one. Fails if that master has not decided.
async fn decision(master: SocketAddr, role: &NodeRole) -> Result<Result<Authority>, SecurityError> {
    match join::request(master, role).await {
        Ok(joined) => Ok(joined.authority.with_context(|| {
            format!("{master} has not sent the cluster's authority; use the token for masters")
        })),
        Err(error @ SecurityError::Rejected(_)) => {
            Ok(Err(anyhow!("cannot join the cluster: {error}; set --join_token")))
        }
        Err(error) => Err(error),
    }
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
fn announce(node: &Node, keys: &MasterKeys, directory: &Path) {
    if node.bound_address().ip().is_loopback() {
        return;
    }
    // Log files are read by more people than may add agents.
    let token = if io::stderr().is_terminal() {
        keys.join_tokens(0).agent.to_string()
    } else {
        format!("$(cat {})", directory.join(AGENT_TOKEN_FILE).display())
    };
    tracing::info!("agents join with: meseta agent --master={} --join_token={token}", node.address());
    tracing::info!(
        "people and frameworks log in with tokens: meseta auth token create --master={} --principal=NAME --role=viewer",
        node.address()
    );
}
