//! Programs that check the logins of HTTP clients: `--http_authenticators`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use access::{Level, TEAM_PREFIX};
use anyhow::{Result, anyhow, ensure};
use containerizer::extension::Plugin;
use libactor::login::SecretHash;
use libactor::sync::lock;
use libactor::{Identity, Time};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// Time for which an accepted login is not checked again.
const VALIDITY: Duration = Duration::from_secs(60);
const MAX_ACCEPTED: usize = 4096;
/// Maximum number of checks at a time. Further logins are rejected.
const MAX_CHECKS: usize = 16;

/// The input of an authenticator.
#[derive(Serialize)]
struct LoginAttempt {
    /// Value of the HTTP header.
    authorization: String,
    source: IpAddr,
}

/// The output of an authenticator. It rejects a login by naming no principal.
#[derive(Deserialize)]
struct LoginVerdict {
    principal: Option<String>,
    role: Option<String>,
}

/// The programs that check logins, with the logins that they have accepted recently.
pub struct Authenticators {
    programs: Vec<Plugin>,
    checks: Arc<Semaphore>,
    /// Accepted logins by their hash, with the time of the check.
    accepted: Mutex<BTreeMap<[u8; 32], (Identity, Time)>>,
}

impl Authenticators {
    /// Finds the programs at these paths. Returns `None` if there are no paths.
    pub(super) fn find<'a>(paths: impl Iterator<Item = &'a str>) -> Result<Option<Arc<Self>>> {
        let programs = paths.map(Plugin::find).collect::<Result<Vec<_>, _>>();
        let programs = programs.map_err(|problem| anyhow!("{problem}"))?;
        if programs.is_empty() {
            return Ok(None);
        }
        let checks = Arc::new(Semaphore::new(MAX_CHECKS));
        Ok(Some(Arc::new(Self { programs, checks, accepted: Mutex::default() })))
    }

    /// Returns the identity of a login that was accepted recently.
    pub(super) fn recall(&self, login: &str, source: IpAddr, now: Time) -> Option<Identity> {
        let (identity, at) = lock(&self.accepted).get(&key(login, source))?.clone();
        (now.since(at) < VALIDITY).then_some(identity)
    }

    pub(super) fn check(
        self: Arc<Self>,
        login: &str,
        source: IpAddr,
        now: Time,
    ) -> Option<JoinHandle<Option<Identity>>> {
        let permit = self.checks.clone().try_acquire_owned().ok()?;
        let key = key(login, source);
        let attempt = LoginAttempt { authorization: login.to_owned(), source };
        Some(tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let identity = self.programs.iter().find_map(|program| {
                let result = authenticate(program, &attempt);
                result.inspect_err(|error| tracing::warn!(%error, "authenticator failed")).ok()?
            })?;
            tracing::info!(%source, %identity, "login accepted by an authenticator");
            let mut accepted = lock(&self.accepted);
            if accepted.len() >= MAX_ACCEPTED {
                accepted.clear();
            }
            accepted.insert(key, (identity.clone(), now));
            Some(identity)
        }))
    }
}

fn key(login: &str, source: IpAddr) -> [u8; 32] {
    *SecretHash::of(&format!("{source} {login}")).as_bytes()
}

/// Asks one program for the identity of a client. Returns `None` if the program rejects the login.
fn authenticate(program: &Plugin, attempt: &LoginAttempt) -> Result<Option<Identity>> {
    let input = serde_json::to_value(attempt)?;
    let output = program.call("authenticate", &input).map_err(|problem| anyhow!("{problem}"))?;
    identity_in(output)
}

/// Reads the output of an authenticator.
fn identity_in(output: serde_json::Value) -> Result<Option<Identity>> {
    let Some(verdict) = Option::<LoginVerdict>::deserialize(output)? else { return Ok(None) };
    let Some(principal) = verdict.principal.filter(|name| !name.is_empty()) else { return Ok(None) };
    ensure!(
        !principal.starts_with(TEAM_PREFIX),
        "principals that start with '{TEAM_PREFIX}' stand for teams"
    );
    let level = verdict.role.unwrap_or_default().parse::<Level>().map_err(|problem| anyhow!("{problem}"))?;
    Ok(Some(Identity::verified(level.name(), Some(principal))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authenticator_cannot_name_the_principal_of_a_team() {
        let identity_of =
            |principal| identity_in(serde_json::json!({ "principal": principal, "role": "framework" }));
        assert!(identity_of("ann").unwrap().is_some());
        assert!(identity_of("team:red").is_err());
    }
}
