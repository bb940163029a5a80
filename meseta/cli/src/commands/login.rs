//! `meseta auth login` and `meseta auth logout`. The person confirms a login in any browser, so it also works over SSH.

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use api::ErrorCode;
use api::login::{DeviceLogin, DeviceProgress, LOGOUT, Logout};
use api::tokens::CreatedToken;
use clap::Args;
use client::contexts::{Contexts, SavedCluster};
use client::{Client, Cluster, LoginClient, PresentedAuthority};
use libactor::login::{Fingerprint, Token};

use super::context::{add_members, parse_hosts};
use crate::connection::{ConnectionArgs, DEFAULT_MASTER_TIMEOUT, MasterList};
use crate::output::units::date;
use crate::output::{print, print_error, printable};

/// Seconds by which the pauses grow when the provider demands it. Source: RFC 8628.
const SLOW_DOWN_SECS: u64 = 5;
/// Variables that have precedence over the current context.
const OVERRIDING_VARIABLES: [&str; 3] = ["MESETA_TOKEN", "MESETA_MASTER", "MESOS_MASTER"];

/// Arguments of `meseta auth login`.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// Addresses of the masters; one is enough [default: the context's masters]
    #[arg(value_name = "HOST[:PORT],...", value_parser = parse_hosts)]
    hosts: Option<MasterList>,
    /// Addresses of the masters, as an alternative to the argument
    #[arg(long, value_name = "HOST:PORT,...")]
    master: Option<MasterList>,
    /// Context to save the login in [default: the context for these masters, or a new one]
    #[arg(long, value_name = "CONTEXT")]
    context: Option<String>,
    /// Fingerprint of the cluster's certificate authority [default: ask at the first login]
    #[arg(long, value_name = "FINGERPRINT")]
    authority: Option<Fingerprint>,
}

/// Arguments of `meseta auth logout`.
#[derive(Debug, Args)]
pub struct LogoutArgs {
    /// Context to log out of [default: the current one]
    #[arg(long, value_name = "CONTEXT")]
    context: Option<String>,
}

impl LoginArgs {
    pub(super) fn run(self) -> Result<ExitCode> {
        let contexts = Contexts::load()?;
        let named = self.hosts.or(self.master);
        let name = self.context.or_else(|| contexts.selected().filter(|_| named.is_none()));
        let mut masters = match named {
            Some(masters) => masters.0,
            None => ConnectionArgs { context: name.clone(), ..ConnectionArgs::default() }.cluster()?.masters,
        };
        let first = masters.first().context("the context has no masters; name one")?;
        let known = contexts.contexts.iter().find(|(_, saved)| saved.masters.contains(first));
        let name = name.unwrap_or_else(|| known.map_or(first, |(name, _)| name).clone());
        let stored = || known?.1.token.as_ref()?.parse::<Token>().ok()?.fingerprint().cloned();
        let authority = match self.authority.or_else(stored) {
            Some(authority) => authority,
            None => confirm(at_any(&masters, LoginClient::authority_of)?)?,
        };
        let client = at_any(&masters, |master| LoginClient::connect(master, &authority))?;
        let login = client.start()?;
        print(&format!(
            "Open {} in a browser, and confirm the code {}\n",
            printable(&login.url),
            printable(&login.user_code)
        ));
        let CreatedToken { description, token } = wait_for_person(&client, &login)?;
        // Without the other masters, the context still works while the named ones run.
        if let Ok(status) =
            Client::new(Cluster { masters: masters.clone(), token: Some(token.parse()?) }).status()
        {
            add_members(&mut masters, status);
        }
        Contexts::update(|all| {
            all.contexts.insert(name.clone(), SavedCluster { masters, token: Some(token) });
            all.current = Some(name.clone());
            Ok(())
        })?;
        let user = printable(&description.principal);
        print(&format!(
            "logged in as {user} until {}; commands use the context {name}\n",
            date(description.expires)
        ));
        for variable in OVERRIDING_VARIABLES.into_iter().filter(|name| std::env::var_os(name).is_some()) {
            print_error("auth login", &format!("unset {variable}, or commands will not use this login"));
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Returns the result of the first master that answers, or the error of the last one.
fn at_any<T>(masters: &[String], ask: impl Fn(&str) -> Result<T, client::ClientError>) -> Result<T> {
    let (last, others) = masters.split_last().context("name a master")?;
    Ok(others.iter().find_map(|master| ask(master).ok()).map_or_else(|| ask(last), Ok)?)
}

/// Lets the person check an unknown authority, as SSH does with the key of a host.
fn confirm(PresentedAuthority { fingerprint, is_verified }: PresentedAuthority) -> Result<Fingerprint> {
    if is_verified {
        return Ok(fingerprint);
    }
    ensure!(
        io::stdin().is_terminal(),
        "this host does not know the cluster; if your administrator confirms it, add --authority={fingerprint}"
    );
    print(&format!(
        "The cluster has the fingerprint {fingerprint}.\nIs this the one that your administrator has published? [y/N]\n"
    ));
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    ensure!(matches!(answer.trim(), "y" | "Y" | "yes"), "the fingerprint is not confirmed");
    Ok(fingerprint)
}

#[allow(clippy::disallowed_methods, reason = "the provider is polled, and the command has no runtime")]
fn wait_for_person(client: &LoginClient, login: &DeviceLogin) -> Result<CreatedToken> {
    let mut pause_secs = login.interval_secs.max(1);
    let mut left_secs = login.lifetime_secs;
    while left_secs >= pause_secs {
        std::thread::sleep(Duration::from_secs(pause_secs));
        left_secs -= pause_secs;
        match client.poll(&login.poll) {
            Ok(DeviceProgress::Confirmed(token)) => return Ok(token),
            Ok(DeviceProgress::Pending { slow_down: true }) => pause_secs += SLOW_DOWN_SECS,
            Ok(DeviceProgress::Pending { slow_down: false }) => {}
            Err(error) if error.is_unreachable() => {
                print_error("auth login", &format!("{error}; still trying"))
            }
            Err(error) => return Err(error.into()),
        }
    }
    bail!("the code has expired; run 'meseta auth login' again")
}

impl LogoutArgs {
    pub(super) fn run(self) -> Result<ExitCode> {
        let contexts = Contexts::load()?;
        let name = self
            .context
            .or_else(|| contexts.selected())
            .context("no context is selected; name one with --context")?;
        let saved = contexts.get(&name)?;
        let Some(token) = &saved.token else { bail!("the context {name} has no login") };
        let cluster = Cluster { masters: saved.masters.clone(), token: Some(token.parse()?) };
        let client = Client::new(cluster).with_leader_timeout(DEFAULT_MASTER_TIMEOUT);
        let outcome =
            match client.failing_fast(|delay| print_error("auth logout", delay)).post(LOGOUT, &api::Empty {})
            {
                Ok(Logout { id: Some(_) }) => "its token is revoked",
                Ok(Logout { id: None }) => "its token is from an administrator, so other copies stay valid",
                Err(error) if error.code() == ErrorCode::Unauthenticated => "its token was no longer valid",
                Err(error) => {
                    return Err(error)
                        .context("cannot revoke the token ('meseta auth context rm' only forgets it)");
                }
            };
        Contexts::update(|all| {
            all.contexts.entry(name.clone()).and_modify(|saved| saved.token = None);
            Ok(())
        })?;
        print(&format!("logged out of the context {name}; {outcome}\n"));
        Ok(ExitCode::SUCCESS)
    }
}
