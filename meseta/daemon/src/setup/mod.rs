//! `meseta cluster init` and `meseta host join`: turn a server into a member of a cluster. `meseta host leave` undoes that.
//!
//! Both commands only do what an operator could do by hand, and keep no state of their own. The keys in the work directories
//! show which cluster a host belongs to, so both can be repeated after a failure or an interruption.
//!
//! They edit the configuration files, call `systemctl`, and use the existing tokens and the existing call that adds a
//! master. They never delete a work directory.
//!
//! The address stays readable. `TOKEN@HOST:PORT` is one word to copy, and works with every join token. The token
//! names the certificate authority of the cluster, so `meseta host join` verifies the master before it changes the
//! host.
//!
//! The printed token expires after a day, unlike the tokens in the work directory of a master. A joining host stores
//! it only until its daemon is ready.
//!
//! The daemon redeems the token. A trial by the command would consume one of the token's limited uses. The command
//! therefore shows the daemon's warnings while it waits.

mod init;
mod join;
mod leave;
mod service;
mod settings;
mod systemd;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use access::messages::AGENT;
use anyhow::{Context as _, Result, ensure};
use api::masters::Member;
use api::tokens::CreateToken;
use clap::Args;
use client::{Client, Cluster};
use libactor::detect::local_ip_towards;
use libactor::login::{Fingerprint, Token};
use libactor::security::join::authority_of;

pub use self::init::InitFlags;
pub use self::join::JoinHostFlags;
pub use self::leave::LeaveFlags;
use self::service::HostService;
use crate::flags::parsers::{ip_address, positive_duration};
use crate::process::block_on_as_client;

/// Lifetime of the token for the agent on a master's host, which uses it at once.
const OWN_TOKEN_LIFETIME: Duration = Duration::from_secs(3600);

/// The flags that both commands have.
#[derive(Debug, Args)]
struct HostFlags {
    /// IP address that other hosts use to reach this one (default: detected from the routing table).
    #[arg(long, value_name = "ADDRESS", value_parser = host_address)]
    ip: Option<IpAddr>,
    /// Run an agent alongside the master, so that this host also runs tasks.
    #[arg(long, default_value_t = true)]
    agent: bool,
    /// Where batch jobs work by default: 'shared' if all hosts share the users' file systems, 'upload' to copy the
    /// users' projects, or 'sandbox' for an empty directory. A master that joins uses the value of its cluster (default: sandbox).
    #[arg(long, value_name = "PLACE", value_parser = ["shared", "upload", "sandbox"])]
    workplace: Option<String>,
    /// Time to wait for each daemon to become ready.
    #[arg(long, value_name = "DURATION", default_value = "1mins", value_parser = positive_duration)]
    timeout: Duration,
}

impl HostFlags {
    fn set_workplace(&self, master: &mut HostService<'_>) -> Result<()> {
        self.workplace.clone().map_or(Ok(()), |place| master.set("workplace", place))
    }

    /// Gives the master a fixed address. By default, that is the address from which this host reaches `destination`.
    fn set_master_address(&self, master: &mut HostService<'_>, destination: &str) -> Result<()> {
        if let Some(ip) = self.ip {
            // A recovery gives a new host its keys, but no address.
            let set = if master.has_flag("ip") { HostService::set_identity } else { HostService::set };
            return set(master, "ip", ip.to_string());
        }
        let has_address =
            ["ip", "ip_discovery_command", "advertise_ip"].into_iter().any(|name| master.has_flag(name));
        if has_address || master.authority()?.is_some() {
            return Ok(());
        }
        let destination = [destination.parse()?];
        let ip = block_on_as_client(async { Ok(local_ip_towards(&destination).await) })?;
        let ip =
            ip.context("cannot detect the address of this host, which has no default route; set --ip")?;
        master.set_identity("ip", ip.to_string())
    }

    /// Returns a client that logs in as root at the master of this host, whatever context or token root has stored.
    fn connect(&self, masters: Vec<String>) -> Client {
        Client::new(Cluster { masters, token: None }).with_leader_timeout(self.timeout)
    }

    fn start_agent(
        &self,
        agent: &mut HostService<'_>,
        masters: Vec<String>,
        token: Option<&Token>,
    ) -> Result<()> {
        agent.set("master", masters)?;
        if let Some(ip) = self.ip {
            agent.set("ip", ip.to_string())?;
        }
        agent.start(token, self.timeout)?;
        agent.await_ready(self.timeout)
    }

    /// Starts the agent on the host of a master, unless the operator wants none.
    fn start_agent_beside_master(&self, agent: &mut HostService<'_>, client: &Client) -> Result<()> {
        if !self.agent {
            return Ok(());
        }
        let token = match agent.authority()? {
            Some(_) => None,
            None => Some(create_agent_token(client, OWN_TOKEN_LIFETIME, Some(1))?),
        };
        self.start_agent(agent, addresses_of_masters(client)?, token.as_ref())
    }
}

fn host_address(text: &str) -> Result<IpAddr> {
    let ip = ip_address(text)?;
    ensure!(!ip.is_unspecified(), "expected one of the addresses of this host");
    Ok(ip)
}

fn create_agent_token(client: &Client, lifetime: Duration, uses: Option<u32>) -> Result<Token> {
    let request = CreateToken {
        principal: None,
        role: AGENT.to_owned(),
        lifetime_secs: Some(lifetime.as_secs()),
        never_expires: false,
        uses,
        attributes: None,
    };
    Ok(client.create_token(&request).context("cannot create a token for agents")?.token.parse()?)
}

fn members(client: &Client) -> Result<Vec<Member>> {
    let status = client.status().context("cannot list the masters")?;
    Ok(status.newest().context("no master has reported its status")?.masters.clone())
}

fn addresses_of_masters(client: &Client) -> Result<Vec<String>> {
    Ok(members(client)?.into_iter().map(|member| member.address).collect())
}

/// Checks that the master at an address has an authority, or a successor of it.
fn verify_authority(master: SocketAddr, authority: &Fingerprint) -> Result<()> {
    block_on_as_client(async { Ok(authority_of(master, authority).await?) })?;
    Ok(())
}
