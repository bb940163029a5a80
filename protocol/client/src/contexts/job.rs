//! The cluster of the job in which this process runs.

use libactor::login::Token;
use protocol::job_access::{CREDENTIALS_VARIABLE, MASTERS_VARIABLE, TOKEN_VARIABLE, find_credential};

use super::{Contexts, SavedCluster, VARIABLE};

/// The masters and the token that the scheduler has given to a job with steps.
#[derive(Clone, Debug)]
pub(crate) struct EnclosingJob {
    pub(crate) masters: Vec<String>,
    pub(crate) token: Option<Token>,
}

impl EnclosingJob {
    /// Returns `None` outside of such a job.
    pub(crate) fn from_environment() -> Option<Self> {
        let masters = std::env::var(MASTERS_VARIABLE).ok().filter(|masters| !masters.is_empty())?;
        let stored = || {
            find_credential(
                &std::fs::read_to_string(std::env::var_os(CREDENTIALS_VARIABLE)?).ok()?,
                TOKEN_VARIABLE,
            )
        };
        let token = std::env::var(TOKEN_VARIABLE).ok().or_else(stored).and_then(|text| text.parse().ok());
        Some(Self { masters: masters.split(',').map(str::to_owned).collect(), token })
    }

    /// Returns the user's context for the job's cluster. The user may have switched to another cluster since the
    /// submission, and the same job number there must not be cancelled.
    pub(super) fn context_in(&self, all: &Contexts) -> Option<String> {
        let authority = self.token.as_ref().and_then(Token::fingerprint);
        let is_own = |saved: &SavedCluster| {
            let token = saved.token.as_ref().and_then(|text| text.parse::<Token>().ok());
            (authority.is_some() && token.as_ref().and_then(Token::fingerprint) == authority)
                || saved.masters.iter().any(|master| self.masters.contains(master))
        };
        let named = std::env::var(VARIABLE).ok().filter(|name| all.contexts.contains_key(name));
        let mut names = all.current.iter().chain(all.contexts.keys());
        named.or_else(|| names.find(|name| all.get(name).is_ok_and(is_own)).cloned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_ignores_a_current_context_of_another_cluster() {
        let text = "current='other'\ncontexts.other.masters=['b:1']\ncontexts.own.masters=['a:1']";
        let all: Contexts = toml::from_str(text).unwrap();
        let job = |master: &str| EnclosingJob { masters: vec![master.to_owned()], token: None };
        assert_eq!(job("a:1").context_in(&all).as_deref(), Some("own"));
        assert_eq!(job("c:1").context_in(&all), None);
    }
}
