//! Changes of teams and users. Every master applies them to its registry, with the same result.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::{Role, TeamName};
use serde::{Deserialize, Serialize};

use crate::directory::{Directory, MAX_USERS, covers_host_name, is_ordinary_account};
use crate::policy::{AccessPolicy, Rules};
use crate::provider_login::{CHOSEN_NAME_SUFFIX, ProviderLogin};
use crate::shared_teams::TeamField;
use crate::team::{QueueLimits, Right, Team, User};

/// Maximum number of shared teams. Every agent receives the list.
pub const MAX_TEAMS: usize = 10_000;
/// Maximum number of members of a team. Larger teams use the groups of an identity provider.
pub const MAX_MEMBERS: usize = 1000;
/// Maximum length of the name of a user, in bytes.
const MAX_USER_BYTES: usize = 128;

/// A change of the [`AccessPolicy`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum PolicyChange {
    /// Stores the flags of the leading master.
    SetRules(Rules),
    /// Creates a shared team, and those of its members that are no users yet.
    CreateTeam { name: TeamName, team: Team },
    /// Replaces the settings of a team, unless another change has come first.
    UpdateTeam { name: TeamName, expected: Team, team: Team },
    /// Removes a shared team.
    RemoveTeam { name: TeamName },
    /// Creates a user, changes one, or brings a removed one back.
    AddUser {
        name: String,
        /// Absent: as before, and for a new user the account of the same name.
        account: Option<String>,
        /// Shared teams that the user joins.
        teams: BTreeMap<TeamName, Right>,
        /// The new limits in the queue. Absent: as before.
        queue: Option<QueueLimits>,
    },
    /// Removes a user from all teams. The registry also revokes the user's tokens.
    RemoveUser { name: String },
    /// Records a login at the identity provider. The registry also stores its token.
    LogIn(ProviderLogin),
    /// Reserves the name of a principal without a record, before its last token is revoked.
    Abandon { principal: String },
}

/// Reason why a change had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyRejection {
    #[error("a team or a user has this name already: choose another one")]
    NameTaken,
    #[error(
        "the name of a team has at most 40 lowercase letters and digits, with a single '-', '_' or '.' between them"
    )]
    InvalidTeamName,
    #[error(
        "the name of a user starts with a letter or digit, has at most {MAX_USER_BYTES} letters, digits and '.-_@', \
         and is not that of a team"
    )]
    InvalidUserName,
    #[error(
        "an account must be the name of a Unix user other than root; for root, grant the privilege 'root'"
    )]
    InvalidAccount,
    #[error("there is no such team: 'meseta team list' shows all")]
    UnknownTeam,
    #[error("a member was removed from the cluster: 'meseta auth user add --restore' brings a user back")]
    RemovedMember,
    #[error("the team was changed at the same time: repeat the request")]
    Outdated,
    #[error("a personal team has no members, groups or further roles: create a shared team")]
    PersonalTeam,
    #[error(
        "a team needs a role that is not '*' or 'users', and neither above nor below the role of another team"
    )]
    RoleTaken,
    #[error("another team has one of these host names or ports: remove it there first")]
    RouteTaken,
    #[error(
        "a cluster has at most {MAX_TEAMS} teams and {MAX_USERS} users, and a team {MAX_MEMBERS} members"
    )]
    TooMany,
    #[error(
        "this user was removed from the cluster: an administrator can undo that with 'meseta auth user add --restore'"
    )]
    RemovedUser,
    #[error("this user has logged in too often: try again in ten minutes")]
    TooManyLogins,
    #[error(
        "anybody can still choose this name at the identity provider: let the person run 'meseta auth login' first"
    )]
    NoLoginYet,
}

impl AccessPolicy {
    /// Applies a change completely, or not at all.
    ///
    /// # Errors
    /// The reason why nothing has changed.
    pub fn apply(&mut self, change: &PolicyChange) -> Result<(), PolicyRejection> {
        let mut directory = Directory::clone(&self.directory);
        match change {
            PolicyChange::SetRules(rules) => self.rules = Arc::new(rules.clone()),
            PolicyChange::CreateTeam { name, team } => directory.create_team(name, team)?,
            PolicyChange::UpdateTeam { name, expected, team } => {
                directory.update_team(name, expected, team)?
            }
            PolicyChange::RemoveTeam { name } => {
                directory.teams.remove(name).ok_or(PolicyRejection::UnknownTeam)?;
                directory.removed_teams.insert(name.clone());
            }
            PolicyChange::AddUser { name, account, teams, queue } => {
                directory.add_user(name, account.as_deref(), teams)?;
                if let Some(queue) = queue {
                    directory.users.update(name, |user| user.queue = *queue);
                }
            }
            PolicyChange::RemoveUser { name } => directory.remove_user(name)?,
            PolicyChange::LogIn(login) => directory.log_in(login)?,
            PolicyChange::Abandon { principal } => {
                // A revocation must not fail.
                if directory.abandoned_teams.len() < MAX_USERS {
                    directory.abandoned_teams.insert(TeamName::personal(principal));
                }
            }
        }
        if directory.teams.len() > MAX_TEAMS || directory.users.len() > MAX_USERS {
            return Err(PolicyRejection::TooMany);
        }
        self.directory = Arc::new(directory);
        Ok(())
    }
}

impl Directory {
    fn create_team(&mut self, name: &TeamName, team: &Team) -> Result<(), PolicyRejection> {
        if !name.suits_shared_team() {
            return Err(PolicyRejection::InvalidTeamName);
        }
        if name.is_reserved() || self.teams.contains_key(name) || self.users.contains_key(name.as_str()) {
            return Err(PolicyRejection::NameTaken);
        }
        self.removed_teams.remove(name);
        self.abandoned_teams.remove(name);
        self.install_shared_team(name, team)
    }

    fn update_team(&mut self, name: &TeamName, expected: &Team, team: &Team) -> Result<(), PolicyRejection> {
        if self.team(name) != expected {
            return Err(PolicyRejection::Outdated);
        }
        if self.teams.contains_key(name) {
            return self.install_shared_team(name, team);
        }
        self.check_grants(name, team)?;
        if *name == TeamName::users() {
            self.personal_defaults = team.clone();
        } else {
            if self.users.get(name.as_str()).is_none_or(|user| user.is_removed) {
                return Err(PolicyRejection::UnknownTeam);
            }
            self.users.update(name.as_str(), |user| user.personal_team = Some(Box::new(team.clone())));
        }
        if team.members.is_empty() && team.groups.is_empty() && team.roles.is_empty() {
            Ok(())
        } else {
            Err(PolicyRejection::PersonalTeam)
        }
    }

    fn install_shared_team(&mut self, name: &TeamName, team: &Team) -> Result<(), PolicyRejection> {
        self.check_grants(name, team)?;
        let reserved = [Role::default(), Role::from(TeamName::users().as_str())];
        let is_taken = |role: &Role| {
            reserved.iter().any(|other| role.is_in(other)) || self.teams.is_role_taken(role, name)
        };
        if team.roles.is_empty() || team.roles.iter().any(is_taken) {
            return Err(PolicyRejection::RoleTaken);
        }
        if team.members.len() > MAX_MEMBERS {
            return Err(PolicyRejection::TooMany);
        }
        self.teams.insert(name.clone(), team.clone());
        for member in team.members.keys() {
            self.check_grantee(member)?;
            if self.is_removed(member) || self.has_left(member) {
                return Err(PolicyRejection::RemovedMember);
            }
            if !self.users.contains_key(member) {
                self.ensure_user(member)?;
            }
        }
        Ok(())
    }

    fn check_grants(&self, name: &TeamName, team: &Team) -> Result<(), PolicyRejection> {
        if !team.accounts.iter().all(|account| is_ordinary_account(account)) {
            return Err(PolicyRejection::InvalidAccount);
        }
        if !team.has_routes() {
            return Ok(());
        }
        let overlaps = |other: &String| {
            team.host_names.iter().any(|own| covers_host_name(own, other) || covers_host_name(other, own))
        };
        for (_, other) in self.teams.with_routes().filter(|(other, _)| *other != name) {
            if other.host_names.iter().any(overlaps) || !other.ports.intersection(&team.ports).is_empty() {
                return Err(PolicyRejection::RouteTaken);
            }
        }
        Ok(())
    }

    /// Creates the record of a user if there is none. It has the account that the principal had without a record.
    pub(crate) fn ensure_user(&mut self, name: &str) -> Result<(), PolicyRejection> {
        let personal = TeamName::personal(name);
        let is_team = self.teams.contains_key(&personal) || self.removed_teams.contains(&personal);
        if name.len() > MAX_USER_BYTES || personal.as_str() != name || is_team {
            return Err(PolicyRejection::InvalidUserName);
        }
        if !self.users.contains_key(name) {
            self.abandoned_teams.remove(&personal);
            let account = self.account(name).map(str::to_owned);
            self.users.set(name.to_owned(), Some(User { account, ..User::default() }));
        }
        Ok(())
    }

    fn add_user(
        &mut self,
        name: &str,
        account: Option<&str>,
        teams: &BTreeMap<TeamName, Right>,
    ) -> Result<(), PolicyRejection> {
        self.check_grantee(name)?;
        self.ensure_user(name)?;
        if account.is_some_and(|account| !is_ordinary_account(account)) {
            return Err(PolicyRejection::InvalidAccount);
        }
        self.users.update(name, |user| {
            if user.is_removed && !name.ends_with(CHOSEN_NAME_SUFFIX) {
                // The person may have another account at the identity provider by now.
                user.identity = None;
            }
            user.is_removed = false;
            if let Some(account) = account {
                user.account = Some(account.to_owned());
            }
        });
        for (team, right) in teams {
            self.teams.update(team, |team| {
                team.members.insert(name.to_owned(), *right);
            })?;
            if self.team(team).members.len() > MAX_MEMBERS {
                return Err(PolicyRejection::TooMany);
            }
        }
        Ok(())
    }

    fn remove_user(&mut self, name: &str) -> Result<(), PolicyRejection> {
        self.ensure_user(name)?;
        self.users.update(name, |user| {
            user.is_removed = true;
            user.groups.clear();
            user.personal_team = None;
        });
        let teams: Vec<TeamName> = self.teams.with(TeamField::Member, name).cloned().collect();
        for team in teams {
            self.teams.update(&team, |team| {
                team.members.remove(name);
            })?;
        }
        Ok(())
    }
}
