//! Secrets from another store: `--secret_resolver`. Source: Mesos, `SecretResolver`.
//!
//! The shell cannot wait for a program when it sends a task to an agent. So the values are fetched while the launch waits
//! for the hooks, and remain in memory for a moment. The shell looks them up by the owner that the machine has authorized.
//!
//! Delaying the message to the agent instead would let a kill or a reregistration overtake it. Agents do not call the
//! resolver, because each would need a credential for all teams.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use libactor::sync::lock;
use libactor::turns::Turns;
use libactor::{Clock, Time};
use protocol::{ExecutorInfo, Owner, SecretText, TaskInfo};
use serde::{Deserialize, Serialize};

use crate::edge::hook::{Hook, HookError};

/// Start of the names of external secrets. The names of stored secrets have no colon.
pub(crate) const PREFIX: &str = "external:";
/// Time for which an answer, or a failure, is used for further launches.
const FRESH_FOR: Duration = Duration::from_secs(10);
/// Time after which an answer is removed. The launch for which it was fetched has reached the machine by then.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// Maximum number of names that one owner can use within [`KEPT_FOR`].
const MAX_NAMES_PER_OWNER: usize = 256;
/// Maximum length of a name, in bytes.
const MAX_NAME_BYTES: usize = 512;

/// Reason why a task cannot get an external secret.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum ResolveError {
    #[error("the master has no --secret_resolver")]
    NoResolver,
    #[error("it does not exist, or the team may not read it")]
    Denied,
    #[error("the resolver has failed; an administrator finds the cause in the master's log")]
    Failed,
    #[error(
        "the master is too busy, the name has more than {MAX_NAME_BYTES} bytes, or the submitter uses more than {MAX_NAMES_PER_OWNER} names a minute"
    )]
    NotFetched,
}

/// The input of the event `resolve`.
#[derive(Serialize)]
struct ResolveInput<'a> {
    #[serde(flatten)]
    owner: &'a Owner,
    names: &'a [String],
}

/// The output of the event `resolve`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResolveOutput {
    secrets: BTreeMap<String, SecretText>,
}

#[derive(Debug)]
struct FetchedSecret {
    value: Result<SecretText, ResolveError>,
    fetched_at: Time,
}

#[derive(Debug)]
struct SecretResolver {
    program: Arc<dyn Hook>,
    clock: Clock,
    fetched: Mutex<BTreeMap<Owner, BTreeMap<String, FetchedSecret>>>,
}

/// The resolver of a master, with its recent answers. The default has no resolver.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExternalSecrets(Option<Arc<SecretResolver>>);

impl ExternalSecrets {
    /// Starts the task that removes old answers, if there is a program.
    pub(crate) fn start(program: Option<Arc<dyn Hook>>, clock: &Clock) -> Self {
        let Some(program) = program else { return Self(None) };
        let resolver = Arc::new(SecretResolver { program, clock: clock.clone(), fetched: Mutex::default() });
        let weak = Arc::downgrade(&resolver);
        libactor::task::spawn(async move {
            while let Some(resolver) = weak.upgrade() {
                resolver.clock.sleep(FRESH_FOR).await;
                resolver.expire();
            }
        });
        Self(Some(resolver))
    }

    pub(crate) fn has_resolver(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the names of the external secrets of a task and of its group's executor, without the prefix.
    pub(crate) fn names_in(task: &TaskInfo, executor: Option<&ExecutorInfo>) -> BTreeSet<String> {
        const VALID: &str = "an empty value is valid for every secret";
        let mut names = BTreeSet::new();
        let mut collect = |name: &str| {
            names.extend(
                name.strip_prefix(PREFIX).filter(|name| name.len() <= MAX_NAME_BYTES).map(str::to_owned),
            );
            Ok(Bytes::new())
        };
        task.clone().reveal_secrets(&mut collect).expect(VALID);
        if let Some(executor) = executor {
            executor.clone().reveal_secrets(&mut collect).expect(VALID);
        }
        names
    }

    /// Fetches the secrets that have no fresh answer, with one call for each owner. `running` limits the calls.
    pub(crate) async fn fetch(
        &self,
        wanted: BTreeMap<Owner, BTreeSet<String>>,
        running: &Turns<Option<String>>,
    ) {
        let Some(resolver) = self.0.clone() else { return };
        for (owner, names) in wanted {
            let names = resolver.stale(&owner, names);
            if names.is_empty() {
                continue;
            }
            let permit = running.acquire(owner.submitter.clone()).await;
            let resolver = resolver.clone();
            let fetch = tokio::task::spawn_blocking(move || {
                resolver.refresh(owner, names);
                drop(permit);
            });
            if let Err(error) = fetch.await {
                tracing::warn!(%error, "secret resolver failed");
            }
        }
    }

    /// Returns a value that was fetched for this owner.
    pub(crate) fn value(&self, name: &str, owner: &Owner) -> Result<Bytes, ResolveError> {
        let fetched = lock(&self.0.as_ref().ok_or(ResolveError::NoResolver)?.fetched);
        let secret = fetched.get(owner).and_then(|own| own.get(name)).ok_or(ResolveError::NotFetched)?;
        Ok(Bytes::copy_from_slice(secret.value.clone()?.reveal().as_bytes()))
    }
}

impl SecretResolver {
    /// Selects the names that must be fetched, as far as the owner has room for them.
    fn stale(&self, owner: &Owner, names: BTreeSet<String>) -> Vec<String> {
        let now = self.clock.now();
        let mut fetched = lock(&self.fetched);
        let own = fetched.entry(owner.clone()).or_default();
        let (mut stale, new): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| own.contains_key(name));
        stale.retain(|name| now.since(own[name].fetched_at) >= FRESH_FOR);
        stale.extend(new.into_iter().take(MAX_NAMES_PER_OWNER.saturating_sub(own.len())));
        stale
    }

    /// Calls the program, and replaces its earlier answers, also by a failure. Blocks.
    fn refresh(&self, owner: Owner, names: Vec<String>) {
        let mut output = self.call(&ResolveInput { owner: &owner, names: &names });
        if let Err(error) = &output {
            tracing::warn!(team = %owner.team, %error, "secret resolver failed");
        }
        let fetched_at = self.clock.now();
        let mut fetched = lock(&self.fetched);
        let own = fetched.entry(owner).or_default();
        for name in names {
            let value = match &mut output {
                Ok(output) => output.secrets.remove(&name).ok_or(ResolveError::Denied),
                Err(_) => Err(ResolveError::Failed),
            };
            if own.len() < MAX_NAMES_PER_OWNER || own.contains_key(&name) {
                own.insert(name, FetchedSecret { value, fetched_at });
            }
        }
    }

    fn call(&self, input: &ResolveInput<'_>) -> Result<ResolveOutput, HookError> {
        let output = self.program.call("resolve", &serde_json::to_value(input)?)?;
        // The parser's error would quote the output.
        ResolveOutput::deserialize(output)
            .map_err(|_| r#"the output is not {"secrets": {"NAME": "VALUE"}}"#.into())
    }

    fn expire(&self) {
        let now = self.clock.now();
        lock(&self.fetched).retain(|_, own| {
            own.retain(|_, secret| now.since(secret.fetched_at) < KEPT_FOR);
            !own.is_empty()
        });
    }
}
