//! Protection of a scheduler's node.

use std::net::IpAddr;
use std::sync::Arc;

use libactor::detect::{Address, resolve};
use libactor::login::{Password, Token};
use libactor::security::{NodeRole, Policy, Security};
use logins::contexts::{ContextError, Contexts};
use logins::{TOKEN_VARIABLE, find_token};
use protocol::roles::{self, CLIENT};
use tokio::time::timeout;

use crate::limits::CONTEXT_LOOKUP_TIMEOUT;

/// Accepts messages of masters only.
struct SchedulerPolicy;

impl Policy for SchedulerPolicy {
    fn accepts(&self, role: &str, message: &str) -> bool {
        roles::may_send(role, message)
    }
}

/// The source of a scheduler's login.
#[derive(Default)]
pub(crate) struct LoginSource {
    /// Takes precedence over the tokens of this user.
    pub(crate) token: Option<Token>,
    /// Takes precedence over the saved tokens of this user.
    pub(crate) password: Option<Password>,
    pub(crate) ignores_contexts: bool,
}

impl LoginSource {
    async fn find(self, masters: &[Address]) -> Option<Token> {
        if self.token.is_some() {
            return self.token;
        }
        let has_variable = std::env::var_os(TOKEN_VARIABLE).is_some_and(|token| !token.is_empty());
        if !has_variable && self.password.is_some() {
            return None;
        }
        if !has_variable && !self.ignores_contexts {
            match saved_token(masters).await {
                Ok(Some(token)) => return Some(token),
                Ok(None) => {}
                Err(problem) => {
                    // Any other token could belong to another principal than the user has meant.
                    tracing::warn!("{problem}");
                    return None;
                }
            }
        }
        find_token().inspect_err(|problem| tracing::warn!("{problem}")).ok()?
    }
}

/// Returns the token of a context for these masters. The selected context comes first.
async fn saved_token(masters: &[Address]) -> Result<Option<Token>, ContextError> {
    let all = Contexts::load()?;
    let selected = all.selected();
    if let Some(name) = &selected {
        all.get(name)?;
    }
    let mut contexts: Vec<_> = all.contexts.iter().collect();
    contexts.sort_by_key(|(name, _)| Some(*name) != selected.as_ref());
    for (name, saved) in contexts {
        let addresses: Vec<Address> = saved.masters.iter().filter_map(|master| master.parse().ok()).collect();
        if timeout(CONTEXT_LOOKUP_TIMEOUT, share_a_master(&addresses, masters)).await == Ok(true) {
            let invalid =
                |error| ContextError::InvalidToken(format!("the token of the context '{name}': {error}"));
            return saved.token.as_deref().map(str::parse::<Token>).transpose().map_err(invalid);
        }
    }
    Ok(None)
}

/// Reports whether two lists have a master in common, perhaps under different names.
async fn share_a_master(saved: &[Address], masters: &[Address]) -> bool {
    if saved.iter().any(|address| masters.contains(address)) {
        return true;
    }
    let mut resolved = Vec::new();
    for master in masters {
        resolved.extend(resolve(master).await.unwrap_or_default());
    }
    for address in saved {
        if resolve(address).await.is_ok_and(|all| all.iter().any(|one| resolved.contains(one))) {
            return true;
        }
    }
    false
}

/// Returns the protection of a scheduler that listens at an address.
pub(crate) async fn of_scheduler(login: LoginSource, masters: &[Address], ip: IpAddr) -> Security {
    logins::ADVICE.install();
    let password = login.password.clone();
    let token = login.find(masters).await;
    let role =
        NodeRole { role: CLIENT.to_owned(), token, password, names: vec![ip.to_string()], directory: None };
    Security::closed(Arc::new(SchedulerPolicy), Some(role), None)
}
