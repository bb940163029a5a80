//! `meseta host join`: adds this server to a cluster.

use std::io::{self, BufRead as _, Read as _};
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::process::ExitCode;
use std::str::FromStr;

use anyhow::{Context as _, Result, bail, ensure};
use api::masters::{MemberId, MemberRole};
use clap::Args;
use cli::connection::MasterList;
use cli::exit::{ExitError, UNREACHABLE, usage};
use cli::output::{print, print_progress};
use client::membership::{Change, Until};
use libactor::login::{Fingerprint, Token};

use super::service::{HostService, RESET_GUIDE};
use super::{HostFlags, addresses_of_masters, members, systemd, verify_authority};
use crate::config::DaemonKind;
use crate::master::founding;
use crate::program::Program;

/// Maximum size of the line on standard input, in bytes.
const MAX_INPUT_BYTES: u64 = 4096;

/// Set up this server as another host of an existing cluster.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct JoinHostFlags {
    /// Token and master address, as printed by 'meseta cluster init'; use - to read them from standard input.
    // The parser of arguments would repeat an invalid value, including its secret, in the error.
    #[arg(value_name = "TOKEN@HOST:PORT")]
    invitation: String,
    /// Also run a master, with a new ID or that of a replaced master; requires a token with the 'master' role.
    #[arg(long, value_name = "ID")]
    as_master: Option<MemberId>,
    #[command(flatten)]
    host: HostFlags,
}

/// A token, and the masters that accept it.
#[derive(Debug)]
struct Invitation {
    token: Token,
    authority: Fingerprint,
    /// Addresses as `host:port`. Never empty.
    masters: Vec<String>,
}

impl FromStr for Invitation {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let Some((token, masters)) = text.trim().split_once('@') else {
            bail!("expected a token and the address of a master, such as TOKEN@10.0.0.1:5050");
        };
        let token: Token = token.parse().context("the text before the @ is not a token")?;
        let authority = token.fingerprint().context("the token is incomplete; copy all three parts")?.clone();
        let MasterList(masters) = masters.parse().context("the text after the @ is not an address")?;
        Ok(Self { token, authority, masters })
    }
}

impl Invitation {
    fn read(argument: &str) -> Result<Self> {
        let mut text = String::new();
        if argument == "-" {
            io::stdin().lock().take(MAX_INPUT_BYTES).read_line(&mut text).context("cannot read the token")?;
        } else {
            text.push_str(argument);
        }
        text.parse().map_err(|error| usage(format!("{error:#}")))
    }

    /// Returns the first master that proves that it belongs to the cluster of the token.
    fn find_master(&self) -> Result<SocketAddr> {
        let mut problems = Vec::new();
        let mut addresses = Vec::new();
        for master in &self.masters {
            match master.to_socket_addrs() {
                Ok(resolved) => addresses.extend(resolved),
                Err(error) => problems.push(format!("{master}: {error}")),
            }
        }
        for address in addresses {
            match verify_authority(address, &self.authority) {
                Ok(()) => return Ok(address),
                Err(error) => problems.push(error.to_string()),
            }
        }
        let message = format!(
            "cannot find the cluster of this token: {}. Check the address, and that no firewall blocks its port",
            problems.join("; ")
        );
        Err(ExitError::new(UNREACHABLE, message).into())
    }
}

impl JoinHostFlags {
    /// Configures and starts an agent, and on request a master, and waits until they belong to the cluster.
    ///
    /// # Errors
    /// The user is not root, the host has no systemd or belongs to another cluster, or the cluster does not admit the host.
    pub fn run(self, program: &Program) -> Result<ExitCode> {
        if !self.host.agent && self.as_master.is_none() {
            return Err(usage("--no-agent needs --as_master, or this host would run nothing"));
        }
        if self.host.workplace.is_some() && self.as_master.is_none() {
            return Err(usage("--workplace is a setting of masters; add --as_master, or remove it"));
        }
        let invitation = Invitation::read(&self.invitation)?;
        systemd::prepare()?;
        let mut master = HostService::load(DaemonKind::Master, program)?;
        let mut agent = HostService::load(DaemonKind::Agent, program)?;
        let contact = invitation.find_master()?;
        let is_foreign = |service: &HostService<'_>| -> Result<bool> {
            Ok(service.authority()?.is_some_and(|own| verify_authority(contact, &own).is_err()))
        };
        if is_foreign(&master)? {
            return Err(master.in_another_cluster());
        }
        if is_foreign(&agent)? {
            // After the loss of all keys, the agent trusts the old authority until a majority of the masters have joined.
            if self.as_master.is_none() || !founding::has_registry(master.work_dir()) {
                return Err(agent.in_another_cluster());
            }
            ensure!(
                !self.host.agent,
                "the agent of this host trusts another certificate authority; if the cluster has a new one, add --no-agent, \
                 and see 'meseta help operations/recovery'"
            );
        }
        if let Some(id) = self.as_master {
            self.host.set_master_address(&mut master, &contact.to_string())?;
            self.host.set_workplace(&mut master)?;
            self.add_master(id, &invitation, &mut master, &mut agent)?;
        } else {
            self.host.start_agent(&mut agent, invitation.masters, Some(&invitation.token))?;
            print("\nThis host has joined the cluster. To see it, run this on the host of a master:\n");
            print("  sudo meseta host list\n");
        }
        Ok(ExitCode::SUCCESS)
    }

    fn add_master(
        &self,
        id: MemberId,
        invitation: &Invitation,
        master: &mut HostService<'_>,
        agent: &mut HostService<'_>,
    ) -> Result<()> {
        let timeout = self.host.timeout;
        master.set_identity("id", i64::try_from(id.0).context("the ID is too large")?)?;
        master.set("join", invitation.masters.clone())?;
        master.start(Some(&invitation.token), timeout)?;

        let client = self.host.connect(invitation.masters.clone());
        let address = master.public_address().to_string();
        // After 'meseta cluster master replace', the leader is adding this master already, and rejects any other change.
        let is_changing =
            || client.status().map(|status| status.leader().is_some_and(|one| one.change.is_some()));
        client
            .poll(timeout, is_changing, |result| matches!(result, Ok(true)))
            .context("cannot list the masters")?;
        let known = members(&client)?.into_iter().find(|member| member.id == id && member.address == address);
        if known.is_none_or(|member| member.role == MemberRole::Learner) {
            let report = |progress: &str| print_progress("host join", progress);
            let added = client.change_members(&Change::Add { id, address }, timeout, Until::Done, report);
            if let Err(error) = added {
                bail!(
                    "cannot add master {id}: {error}. Repeat this command to try again; to start over with \
                     another ID, see {RESET_GUIDE}"
                );
            }
        }
        // Until it was added, the master has warned that it has no leader.
        master.skip_warnings()?;
        master.await_ready(timeout)?;
        self.host.start_agent_beside_master(agent, &client)?;

        let masters = addresses_of_masters(&client)?;
        print(&format!("\nThis host has joined the cluster, which now has {} masters.\n", masters.len()));
        if masters.len() == 2 {
            print("Add a third master soon: a cluster of two stops when either of them fails.\n");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invitation_has_a_token_and_masters() {
        let token = Token::generate().unwrap().with_fingerprint(Fingerprint::of_certificate(b"authority"));
        let invitation = Invitation::read(&format!("{token}@one:5050,[::1]:5050\n")).unwrap();
        assert_eq!(invitation.token, token);
        assert_eq!(invitation.masters, ["one:5050", "[::1]:5050"]);
    }

    #[test]
    fn errors_name_the_wrong_part_but_not_the_secret() {
        let short = Token::generate().unwrap();
        let token = short.clone().with_fingerprint(Fingerprint::of_certificate(b"authority"));
        for (text, expected) in [
            (token.to_string(), "such as TOKEN@"),
            (format!("{token}@"), "after the @"),
            (format!("{token}x@one:5050"), "before the @"),
            (format!("{short}@one:5050"), "incomplete"),
        ] {
            let message = Invitation::read(&text).unwrap_err().to_string();
            assert!(message.contains(expected) && !message.contains(token.secret()), "{message}");
        }
    }
}
