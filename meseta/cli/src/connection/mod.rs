//! The flags that select a cluster, and the addresses in them.

use std::str::FromStr;
use std::sync::OnceLock;
use std::time::Duration;

use clap::Args;
use client::{Client, Cluster, ConfiguredCluster, Selection};
use libactor::detect::{Address, AddressError};
use protocol::notation::Span;
use zookeeper::{LookupError, ZooKeeperUrl};

use crate::output::print_error;

/// Default time for which a command looks for the leader: longer than an election takes.
pub const DEFAULT_MASTER_TIMEOUT: Duration = Duration::from_secs(30);

/// A function that returns the masters in the configuration of this host's agent, if this user can read one.
pub type ConfiguredMasters = fn() -> Option<ConfiguredCluster>;

/// Only the daemons can read their configuration, so the program provides this function.
static CONFIGURED_MASTERS: OnceLock<ConfiguredMasters> = OnceLock::new();

/// Lets commands that name no cluster use that of this host's agent. Only the first call has an effect.
pub fn use_configured_masters(function: ConfiguredMasters) {
    CONFIGURED_MASTERS.get_or_init(|| function);
}

fn configured_masters() -> Option<ConfiguredCluster> {
    CONFIGURED_MASTERS.get()?()
}

/// The flags of all commands that connect to a cluster.
#[derive(Clone, Debug, Default, Args)]
pub struct ConnectionArgs {
    /// Addresses of the masters; one is enough [default: MESETA_MASTER, the context's masters, or the master on this host]
    #[arg(long, value_name = "HOST:PORT,...", help_heading = "Cluster")]
    pub master: Option<MasterList>,
    /// Cluster and login to use [default: MESETA_CONTEXT, or the current context]
    #[arg(long, value_name = "CONTEXT", help_heading = "Cluster")]
    pub context: Option<String>,
    /// How long to look for a leader; if set, keep trying even when no master is running [default: 30s]
    #[arg(long, value_name = "DURATION", help_heading = "Cluster")]
    pub master_timeout: Option<Span>,
}

impl ConnectionArgs {
    /// Returns the masters and the login that the flags select.
    ///
    /// # Errors
    /// The context does not exist, the token is invalid, or several masters run on this host.
    pub fn cluster(&self) -> anyhow::Result<Cluster> {
        Ok(Cluster::select(Selection {
            masters: self.master.clone().map(|masters| masters.0),
            context: self.context.clone(),
            configured_masters,
        })?)
    }

    /// Returns a client for the cluster. It sends no request yet.
    ///
    /// # Errors
    /// As for [`Self::cluster`].
    pub fn connect(&self) -> anyhow::Result<Client> {
        let client = Client::new(self.cluster()?).with_configured_cluster(configured_masters);
        Ok(match self.master_timeout {
            Some(timeout) => client.with_leader_timeout(timeout.0),
            None => client
                .with_leader_timeout(DEFAULT_MASTER_TIMEOUT)
                .failing_fast(|delay| print_error("", delay)),
        })
    }
}

/// Addresses of masters as `host:port`. Never empty. Parsing a `zk://` address asks its servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MasterList(pub Vec<String>);

/// Reason why a text is not a list of masters.
#[derive(Debug, thiserror::Error)]
pub enum InvalidMasterList {
    #[error("expected HOST:PORT, or several separated by commas")]
    Syntax,
    #[error(transparent)]
    Url(#[from] AddressError),
    #[error(transparent)]
    Lookup(#[from] LookupError),
}

impl FromStr for MasterList {
    type Err = InvalidMasterList;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(url) = ZooKeeperUrl::parse(text)? {
            return Ok(Self(look_up(&url)?.iter().map(ToString::to_string).collect()));
        }
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        let addresses = parts.map(|part| parse_address(part.strip_prefix("master@").unwrap_or(part)));
        let addresses: Option<Vec<String>> = addresses.collect();
        addresses.filter(|addresses| !addresses.is_empty()).map(Self).ok_or(InvalidMasterList::Syntax)
    }
}

/// Returns the masters behind a `zk://` address. Masters without a leader do not answer, but commands must still
/// reach them to show why.
fn look_up(url: &ZooKeeperUrl) -> Result<Vec<Address>, LookupError> {
    match url.lookup_blocking() {
        Err(error @ LookupError::Unanswered(_)) if !url.fallback_masters().is_empty() => {
            print_error("", &format!("{url}: {error}. Trying port 5050 on these hosts."));
            Ok(url.fallback_masters())
        }
        result => result,
    }
}

/// Parses an address of the form `HOST:PORT`.
pub fn parse_address(text: &str) -> Option<String> {
    (!text.contains('@') && text.parse::<Address>().is_ok()).then(|| text.to_ascii_lowercase())
}
