//! Programs that check the logins of HTTP clients: `--http_authenticators`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use access::Level;
use agent::containerizer::extension::Plugin;
use libactor::login::SecretHash;
use libactor::sync::lock;
use libactor::{Identity, Time};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::flags::{FlagError, Flags};

/// Time for which an accepted login is not checked again.
const VALIDITY: Duration = Duration::from_secs(60);
const MAX_ACCEPTED: usize = 4096;
/// Maximum number of checks at a time. Further logins are rejected.
const MAX_CHECKS: usize = 16;

pub(super) struct Authenticators {
    programs: Vec<Plugin>,
    checks: Arc<Semaphore>,
    /// Accepted logins by their hash, with the time of the check.
    accepted: Mutex<BTreeMap<[u8; 32], (Identity, Time)>>,
}

impl Authenticators {
    /// Returns the programs of the flag, if it names any.
    pub(super) fn from_flags(flags: &Flags) -> Result<Option<Arc<Self>>, FlagError> {
        let paths =
            flags.list("http_authenticators").into_iter().filter(|name| !["basic", "jwt"].contains(name));
        let programs = paths.map(Plugin::find).collect::<Result<Vec<_>, _>>();
        match programs.map_err(|problem| flags.invalid("http_authenticators", problem))? {
            programs if programs.is_empty() => Ok(None),
            _ if flags.switch("insecure") => {
                Err(flags.invalid("http_authenticators", "with --insecure, nobody has to log in"))
            }
            programs => Ok(Some(Arc::new(Self {
                programs,
                checks: Arc::new(Semaphore::new(MAX_CHECKS)),
                accepted: Mutex::default(),
            }))),
        }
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
        let (key, input) = (key(login, source), json!({"authorization": login, "source": source}));
        Some(tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let identity = self.programs.iter().find_map(|program| {
                let result = program.call("authenticate", &input).and_then(|output| identity(&output));
                result.inspect_err(|error| tracing::warn!(error, "authenticator failed")).ok()?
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

fn identity(output: &Value) -> Result<Option<Identity>, String> {
    let Some(principal) = output["principal"].as_str().filter(|name| !name.is_empty()) else {
        return Ok(None);
    };
    let level: Level = output["role"].as_str().unwrap_or_default().parse()?;
    Ok(Some(Identity::verified(level.name(), Some(principal.to_owned()))))
}
