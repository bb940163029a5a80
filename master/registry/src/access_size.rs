//! The limit on the size of all teams, users and tokens.
//!
//! The leader checks it before it proposes a change. Replicas must not check it when they apply one, because releases
//! may measure different sizes.

use std::sync::{Arc, OnceLock};

use access::{AccessState, Directory, PolicyChange, Team};
use libactor::message_size;
use libactor::publish::Published;

use crate::limits::{MAX_BYTES_FOR_GRANTS, MAX_BYTES_FOR_LOGINS, MAX_BYTES_FOR_SETTINGS};
use crate::{AccessChange, State};

/// A change would make the [`AccessState`] too large.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the teams, users and tokens of the cluster are too large together: an administrator must remove teams, \
     members or tokens"
)]
pub struct AccessTooLarge;

/// One version of the [`AccessState`]. It is measured at most once.
#[derive(Debug, Default)]
pub struct MeasuredAccess {
    access: Arc<AccessState>,
    bytes: OnceLock<usize>,
    /// A size that the state does not exceed: that of an older version, and of all edits since.
    upper_bound: Option<usize>,
}

impl MeasuredAccess {
    /// Wraps a state without measuring it yet.
    pub fn new(access: Arc<AccessState>) -> Self {
        Self { access, bytes: OnceLock::new(), upper_bound: None }
    }

    /// Wraps a newer version, which needs no measurement while it is far from the limits.
    #[must_use]
    pub fn advance(&self, access: Arc<AccessState>) -> Self {
        let upper_bound =
            self.known_bound().map(|bytes| bytes + message_size(&access.edits_since(&self.access)));
        Self { upper_bound, ..Self::new(access) }
    }

    fn known_bound(&self) -> Option<usize> {
        self.bytes.get().copied().or(self.upper_bound)
    }

    /// Checks that the state has room for a change.
    ///
    /// # Errors
    /// The change enlarges the state beyond the limit for its kind.
    pub fn check(&self, change: &AccessChange) -> Result<(), AccessTooLarge> {
        let Some(limit) = size_limit(change, &self.access.policy.directory) else { return Ok(()) };
        if self.known_bound().is_some_and(|bytes| bytes + message_size(change) <= limit) {
            return Ok(());
        }
        let bytes = *self.bytes.get_or_init(|| message_size(&*self.access));
        if bytes + message_size(change) <= limit {
            return Ok(());
        }
        // The change may also free space. For example, a login removes the expired tokens of all logins.
        let mut trial = State { access: self.access.clone(), ..State::default() };
        if trial.change_access(change).is_err() {
            // The replicas reject the change with its real reason. The margin covers a race with another proposal.
            return Ok(());
        }
        let fits = message_size(&*trial.access) <= limit.max(bytes);
        if fits { Ok(()) } else { Err(AccessTooLarge) }
    }
}

/// Returns the size up to which a change may enlarge the state, or `None` if it is never refused.
fn size_limit(change: &AccessChange, directory: &Directory) -> Option<usize> {
    match change {
        AccessChange::Policy(change) => policy_size_limit(change, directory),
        AccessChange::CreateToken { .. } => Some(MAX_BYTES_FOR_SETTINGS),
        AccessChange::RevokeNode { .. }
        | AccessChange::RevokeToken { .. }
        | AccessChange::UseToken { .. }
        | AccessChange::RotateJoinTokens
        | AccessChange::SetSecret { .. }
        | AccessChange::RemoveSecret { .. }
        | AccessChange::Hosts(_)
        | AccessChange::Keys(_) => None,
    }
}

fn policy_size_limit(change: &PolicyChange, directory: &Directory) -> Option<usize> {
    match change {
        PolicyChange::CreateTeam { .. } => Some(MAX_BYTES_FOR_GRANTS),
        PolicyChange::UpdateTeam { expected, team, .. } => {
            Some(if adds_grants(expected, team) { MAX_BYTES_FOR_GRANTS } else { MAX_BYTES_FOR_SETTINGS })
        }
        PolicyChange::AddUser { name, teams, .. } => {
            let joins = teams.keys().any(|team| !directory.team(team).members.contains_key(name));
            let is_grant = joins || !directory.users.contains_key(name);
            Some(if is_grant { MAX_BYTES_FOR_GRANTS } else { MAX_BYTES_FOR_SETTINGS })
        }
        PolicyChange::LogIn(login) => {
            let user = directory.users.get(&login.name);
            let keeps_groups = user.is_none_or(|user| user.groups.is_subset(&login.groups));
            keeps_groups.then_some(MAX_BYTES_FOR_LOGINS)
        }
        PolicyChange::SetRules(_)
        | PolicyChange::RemoveTeam { .. }
        | PolicyChange::RemoveUser { .. }
        | PolicyChange::Abandon { .. } => None,
    }
}

/// Ignores the settings in which a longer value can withdraw rights, such as images, paths and limits.
fn adds_grants(old: &Team, new: &Team) -> bool {
    new.members.keys().any(|name| !old.members.contains_key(name))
        || new.groups.keys().any(|name| !old.groups.contains_key(name))
        || new.roles.iter().any(|role| !old.roles.iter().any(|other| role.is_in(other)))
        || !new.accounts.is_subset(&old.accounts)
        || !new.capabilities.is_subset(&old.capabilities)
        || !new.networks.is_subset(&old.networks)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use access::{AccessToken, ProviderIdentity, ProviderLogin, Right, TokenHash};
    use protocol::UnixTime;

    use super::*;

    fn commit(state: &mut State, change: PolicyChange) -> Result<(), AccessTooLarge> {
        let change = AccessChange::Policy(Box::new(change));
        MeasuredAccess::new(state.access.clone()).check(&change)?;
        state.change_access(&change).unwrap();
        Ok(())
    }

    fn log_in_at(state: &mut State, at: u64) -> Result<(), AccessTooLarge> {
        let token = AccessToken {
            hash: TokenHash([1; 32]),
            principal: "p".into(),
            role: "viewer".into(),
            created: UnixTime(at),
            expires: Some(UnixTime(at + 5)),
            remaining_uses: None,
        };
        let login = ProviderLogin {
            name: "p".into(),
            identity: ProviderIdentity::new("issuer", "1"),
            groups: BTreeSet::new(),
            account: None,
            token: Some((format!("login{at}"), token)),
        };
        commit(state, PolicyChange::LogIn(login))
    }

    fn update_team(state: &mut State, change: impl FnOnce(&mut Team)) -> Result<(), AccessTooLarge> {
        let name = "ml".parse().unwrap();
        let expected = state.access.policy.directory.team(&name).clone();
        let mut team = expected.clone();
        change(&mut team);
        commit(state, PolicyChange::UpdateTeam { name, expected, team })
    }

    fn grow_to(state: &mut State, bytes: usize) {
        let name = "n".repeat(bytes - message_size(&*state.access));
        Arc::make_mut(&mut state.access).revoked_nodes.insert(name, UnixTime(1));
    }

    #[test]
    fn growing_state_refuses_grants_then_logins_but_never_removals() {
        let member = |name: &str| [(name.to_owned(), Right::View)];
        let mut state = State::default();
        let team = Team { roles: vec!["ml".into()], members: member("ann").into(), ..Team::default() };
        commit(&mut state, PolicyChange::CreateTeam { name: "ml".parse().unwrap(), team }).unwrap();

        grow_to(&mut state, MAX_BYTES_FOR_GRANTS);
        assert_eq!(update_team(&mut state, |team| team.members.extend(member("bob"))), Err(AccessTooLarge));
        log_in_at(&mut state, 0).unwrap();
        log_in_at(&mut state, 1).unwrap();

        grow_to(&mut state, MAX_BYTES_FOR_LOGINS);
        assert_eq!(log_in_at(&mut state, 2), Err(AccessTooLarge));
        assert_eq!(log_in_at(&mut state, 9), Ok(()), "expired tokens must make room");

        let revocation = AccessChange::RevokeNode { name: "n".into(), at: UnixTime(1), until: UnixTime(2) };
        MeasuredAccess::new(state.access.clone()).check(&revocation).unwrap();
        commit(&mut state, PolicyChange::RemoveUser { name: "eve".into() }).unwrap();
        update_team(&mut state, |team| team.images.extend(["only".to_owned()])).unwrap();

        grow_to(&mut state, MAX_BYTES_FOR_SETTINGS);
        assert_eq!(
            update_team(&mut state, |team| team.images.extend(["more".to_owned()])),
            Err(AccessTooLarge)
        );
        update_team(&mut state, |team| team.members.clear()).unwrap();
    }

    #[test]
    fn state_is_measured_again_only_near_a_limit() {
        let change = AccessChange::Policy(Box::new(PolicyChange::CreateTeam {
            name: "ml".parse().unwrap(),
            team: Team { roles: vec!["ml".into()], ..Team::default() },
        }));
        let mut state = State::default();
        let mut measured = MeasuredAccess::new(state.access.clone());
        measured.check(&change).unwrap();
        for at in 0..5 {
            log_in_at(&mut state, at).unwrap();
            measured = measured.advance(state.access.clone());
            measured.check(&change).unwrap();
            assert_eq!(measured.bytes.get(), None);
            assert!(measured.upper_bound >= Some(message_size(&*state.access)));
        }
        grow_to(&mut state, MAX_BYTES_FOR_GRANTS);
        assert_eq!(measured.advance(state.access.clone()).check(&change), Err(AccessTooLarge));
    }
}
