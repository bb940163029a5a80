//! A program that supplies the ACLs of a cluster: `--authorizers`.
//!
//! The program prints all ACLs instead of making single decisions. `access::decide` is pure: machines call it, and
//! one page of state calls it for every task, so it cannot wait for a program. The ACLs reach the agents through the
//! registry, as those of `--acls` do. After `MAX_FAILURES` failed calls in a row, all actions that ACLs control are
//! denied, except the registration of agents, because a rejected agent ends its tasks.

use std::sync::Arc;
use std::time::Duration;

use access::{Acls, SharedPolicy};
use anyhow::{Result, ensure};
use containerizer::extension::Plugin;
use libactor::Clock;
use serde_json::{Map, Value};

use super::flags::MasterFlags;
use crate::flags::{InvalidFlag, invalid};

/// Number of failed calls in a row after which the last ACLs no longer apply.
const MAX_FAILURES: u32 = 6;
/// The list that still applies then. A rejected agent would kill its tasks.
const REGISTER_AGENTS: &str = "register_agents";
/// The entry of that list which permits all agents. They still need their certificates.
const ANY_AGENT: &str = r#"{"principals": {"type": "ANY"}, "agents": {"type": "ANY"}}"#;
const PERMISSIVE: &str = "permissive";

/// The authorizer of a master, with its last answer.
pub(super) struct Authorizer {
    program: Plugin,
    interval: Duration,
    acls: Acls,
    /// The ACLs that apply after too many failures.
    closed: Acls,
    failures: u32,
}

impl Authorizer {
    /// Finds the program, if the flags name one.
    pub(super) fn find(flags: &MasterFlags) -> Result<Option<Self>, InvalidFlag> {
        let authorizer = flags.authorizer_program().map(|path| Self::new(path, flags));
        authorizer.transpose().map_err(|problem| invalid("authorizers", problem))
    }

    fn new(path: &str, flags: &MasterFlags) -> Result<Self> {
        let program = Plugin::find(path)?;
        ensure!(!flags.logins.insecure, "with --insecure, no client is restricted");
        ensure!(flags.permissions.acls.is_none(), "the program replaces --acls; remove one of them");
        let closed = close(&Map::new())?;
        Ok(Self { program, interval: flags.authorizer_interval, acls: closed.clone(), closed, failures: 0 })
    }

    /// Calls the program, and returns the ACLs that apply from now on.
    pub(super) async fn refresh(&mut self) -> Acls {
        if let Err(error) = self.call().await {
            self.failures = self.failures.saturating_add(1);
            if self.failures >= MAX_FAILURES {
                self.acls = self.closed.clone();
            }
            if self.acls == self.closed {
                tracing::error!(%error, "authorizer failed; denying all actions that ACLs control");
            } else {
                tracing::warn!(%error, "authorizer failed; its last ACLs still apply");
            }
        }
        self.acls.clone()
    }

    async fn call(&mut self) -> Result<()> {
        let program = self.program.clone();
        let output =
            tokio::task::spawn_blocking(move || program.call("acls", &Value::Object(Map::new()))).await??;
        let acls = output.to_string().parse()?;
        self.closed = close(&serde_json::from_value(output)?)?;
        self.acls = acls;
        self.failures = 0;
        Ok(())
    }

    /// Keeps the ACLs of a master current. Must run on the thread of its replica, which changes the policy too.
    pub(super) async fn follow(mut self, policy: SharedPolicy, clock: Clock) {
        loop {
            clock.sleep(self.interval).await;
            let acls = self.refresh().await;
            let mut current = policy.current();
            if current.rules.acls != acls {
                Arc::make_mut(&mut current.rules).acls = acls;
                policy.set(current);
                tracing::info!("ACLs replaced");
            }
        }
    }
}

/// Returns ACLs that decide about agents as an answer does, and deny everything else.
fn close(answer: &Map<String, Value>) -> Result<Acls> {
    let mut entries = answer.get(REGISTER_AGENTS).and_then(Value::as_array).cloned().unwrap_or_default();
    if answer.get(PERMISSIVE) != Some(&Value::Bool(false)) {
        entries.push(ANY_AGENT.parse()?);
    }
    let closed =
        Map::from_iter([(PERMISSIVE.to_owned(), false.into()), (REGISTER_AGENTS.to_owned(), entries.into())]);
    Ok(Value::Object(closed).to_string().parse()?)
}
