//! The differences between two versions of the [`AccessState`], which the leading master sends to the agents.

use std::sync::Arc;

use libactor::publish::Published;
use protocol::{TeamName, UnixTime};
use serde::{Deserialize, Serialize};

use crate::keyring::ClusterKeys;
use crate::{AccessPolicy, AccessState, AccessToken, Directory, Rules, Team, User};

/// The new content of one part of the [`AccessState`]. Large contents are shared, because each agent's update has a copy of the edit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessEdit {
    /// Adds, replaces or removes a token.
    Token {
        /// The public part of the token.
        id: String,
        /// Absent if the token was removed.
        token: Option<AccessToken>,
    },
    /// Adds, extends or removes the revocation of a node.
    RevokedNode {
        /// The name in the node's certificate.
        name: String,
        /// The end of the revocation. Absent if the revocation was removed.
        until: Option<UnixTime>,
    },
    /// Adds, replaces or removes a shared team.
    Team {
        /// The name of the team.
        name: TeamName,
        /// All settings of the team. Absent if the team was removed.
        team: Option<Arc<Team>>,
    },
    /// Marks a team as removed, or lifts that mark.
    RemovedTeam {
        /// The name of the team.
        name: TeamName,
        /// `false` if the team was created again.
        is_removed: bool,
    },
    /// Adds, replaces or deletes the record of a user.
    User {
        /// The user's principal.
        name: String,
        /// Absent if there is no record, as after a restore. A removed user still has one.
        user: Option<Arc<User>>,
    },
    /// Replaces the default settings of personal teams.
    PersonalDefaults(Arc<Team>),
    /// Replaces the rules of the policy, with their ACLs.
    Rules(Arc<Rules>),
    /// Replaces the generation of the tokens with which nodes join.
    JoinGeneration(u64),
    /// Replaces the keys of the cluster.
    Keys(Arc<ClusterKeys>),
    /// Marks a personal team as abandoned, or lifts that mark.
    AbandonedTeam {
        /// The name of the team.
        name: TeamName,
        /// `false` if the name was given away on purpose.
        is_abandoned: bool,
    },
}

impl Published for AccessState {
    type Edit = AccessEdit;

    fn edits_since(&self, older: &Self) -> Vec<AccessEdit> {
        // The patterns are complete, so that a new field cannot be forgotten.
        let Self { tokens, revoked_nodes, join_generation, policy, keys } = self;
        let AccessPolicy { rules, directory, local_acls: _ } = policy;
        let mut edits = directory_edits(directory, &older.policy.directory);
        for (id, token) in tokens.differences(&older.tokens) {
            edits.push(AccessEdit::Token { id: id.clone(), token: token.cloned() });
        }
        for (name, until) in revoked_nodes.differences(&older.revoked_nodes) {
            edits.push(AccessEdit::RevokedNode { name: name.clone(), until: until.copied() });
        }
        if *rules != older.policy.rules {
            edits.push(AccessEdit::Rules(rules.clone()));
        }
        if *join_generation != older.join_generation {
            edits.push(AccessEdit::JoinGeneration(*join_generation));
        }
        if *keys != older.keys {
            edits.push(AccessEdit::Keys(Arc::new(keys.clone())));
        }
        edits
    }

    fn apply(&mut self, edit: AccessEdit) {
        let directory = &mut self.policy.directory;
        match edit {
            AccessEdit::Token { id, token } => self.tokens.set(id, token),
            AccessEdit::RevokedNode { name, until } => {
                self.revoked_nodes.set(name, until);
            }
            AccessEdit::Team { name, team: Some(team) } => {
                Arc::make_mut(directory).teams.insert(name, Arc::unwrap_or_clone(team))
            }
            AccessEdit::Team { name, team: None } => {
                Arc::make_mut(directory).teams.remove(&name);
            }
            AccessEdit::RemovedTeam { name, is_removed: true } => {
                Arc::make_mut(directory).removed_teams.insert(name);
            }
            AccessEdit::RemovedTeam { name, is_removed: false } => {
                Arc::make_mut(directory).removed_teams.remove(&name);
            }
            AccessEdit::AbandonedTeam { name, is_abandoned: true } => {
                Arc::make_mut(directory).abandoned_teams.insert(name);
            }
            AccessEdit::AbandonedTeam { name, is_abandoned: false } => {
                Arc::make_mut(directory).abandoned_teams.remove(&name);
            }
            AccessEdit::User { name, user } => {
                Arc::make_mut(directory).users.set(name, user.map(Arc::unwrap_or_clone))
            }
            AccessEdit::PersonalDefaults(team) => {
                Arc::make_mut(directory).personal_defaults = Arc::unwrap_or_clone(team)
            }
            AccessEdit::Rules(rules) => self.policy.rules = rules,
            AccessEdit::JoinGeneration(generation) => self.join_generation = generation,
            AccessEdit::Keys(keys) => self.keys = Arc::unwrap_or_clone(keys),
        }
    }
}

fn directory_edits(directory: &Directory, older: &Directory) -> Vec<AccessEdit> {
    let Directory { teams, users, personal_defaults, removed_teams, abandoned_teams } = directory;
    let mut edits = Vec::new();
    for (name, team) in teams.differences(&older.teams) {
        edits.push(AccessEdit::Team { name: name.clone(), team: team.cloned() });
    }
    for name in removed_teams.symmetric_difference(&older.removed_teams) {
        edits.push(AccessEdit::RemovedTeam { name: name.clone(), is_removed: removed_teams.contains(name) });
    }
    for name in abandoned_teams.symmetric_difference(&older.abandoned_teams) {
        edits.push(AccessEdit::AbandonedTeam {
            name: name.clone(),
            is_abandoned: abandoned_teams.contains(name),
        });
    }
    for (name, user) in users.differences(&older.users) {
        edits.push(AccessEdit::User { name: name.clone(), user: user.cloned().map(Arc::new) });
    }
    if *personal_defaults != older.personal_defaults {
        edits.push(AccessEdit::PersonalDefaults(Arc::new(personal_defaults.clone())));
    }
    edits
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared_map::VISITED_ENTRIES;
    use crate::{PolicyChange, Right, TokenHash};

    pub(crate) fn token(role: &str, expires: Option<UnixTime>) -> AccessToken {
        AccessToken {
            hash: TokenHash([1; 32]),
            principal: "p".into(),
            role: role.into(),
            created: UnixTime(1),
            expires,
            remaining_uses: None,
        }
    }

    /// Returns a state with this many teams, users and tokens.
    pub(crate) fn state_of_size(count: usize) -> AccessState {
        let mut state = AccessState::default();
        for number in 0..count {
            let members = [(format!("user{number}"), Right::Manage)].into();
            let team = Team { members, roles: vec![format!("r{number}").into()], ..Team::default() };
            let name = format!("team{number}").parse().unwrap();
            state.policy.apply(&PolicyChange::CreateTeam { name, team }).unwrap();
            state.tokens.insert(format!("token{number}"), token("viewer", Some(UnixTime(u64::MAX))));
        }
        state
    }

    #[test]
    fn edits_turn_each_state_into_each_other() {
        let mut changed = state_of_size(3);
        changed.policy.apply(&PolicyChange::RemoveTeam { name: "team1".parse().unwrap() }).unwrap();
        changed.policy.apply(&PolicyChange::RemoveUser { name: "user2".into() }).unwrap();
        changed
            .policy
            .apply(&PolicyChange::SetRules(Rules { forbids_root: true, ..Rules::default() }))
            .unwrap();
        Arc::make_mut(&mut changed.policy.directory).personal_defaults.accounts.insert("shared".into());
        changed.tokens.insert("token0".into(), token("admin", None));
        changed.revoked_nodes.insert("node".into(), UnixTime(5));
        changed.join_generation = 1;
        changed.keys.generation = 1;
        let states = [AccessState::default(), state_of_size(2), changed];
        for older in &states {
            for newer in &states {
                let mut patched = older.clone();
                for edit in newer.edits_since(older) {
                    patched.apply(edit);
                }
                assert_eq!(patched, *newer);
                patched.policy.directory.teams.check();
                patched.policy.directory.users.check();
                patched.tokens.check();
            }
        }
    }

    #[test]
    fn copies_of_an_edit_share_the_team() {
        let state = state_of_size(1);
        let edits = state.edits_since(&AccessState::default());
        let AccessEdit::Team { name, team: Some(team) } = edits[0].clone() else { panic!("{edits:?}") };
        assert!(std::ptr::eq(&*team, state.policy.directory.team(&name)));
    }

    #[test]
    fn changed_teams_are_found_without_visiting_all() {
        let older = state_of_size(5000).policy;
        let mut newer = older.clone();
        newer.apply(&PolicyChange::RemoveTeam { name: "team3".parse().unwrap() }).unwrap();
        newer.apply(&PolicyChange::RemoveUser { name: "user7".into() }).unwrap();
        VISITED_ENTRIES.set(0);
        let changed = newer.directory.changed_teams(&older.directory);
        assert!(VISITED_ENTRIES.get() < 3000, "{}", VISITED_ENTRIES.get());
        assert_eq!(changed.iter().map(TeamName::as_str).collect::<Vec<_>>(), ["team3", "team7", "user7"]);
    }

    #[test]
    fn change_of_one_user_and_token_costs_little_work_and_few_bytes() {
        let older = state_of_size(10_000);
        let older_part = older.for_agents();
        let mut newer = older.clone();
        newer.policy.apply(&PolicyChange::RemoveUser { name: "user7".into() }).unwrap();
        newer.tokens.remove("token7");
        newer.tokens.insert("join".into(), token("agent", None));
        VISITED_ENTRIES.set(0);
        let part = newer.for_agents_after(&older, &older_part);
        let edits = part.edits_since(&older_part);
        assert!(VISITED_ENTRIES.get() < 3000, "{}", VISITED_ENTRIES.get());
        assert_eq!(edits.len(), 3);
        assert!(libactor::message_size(&edits) < 1000);
        assert_eq!(part, newer.for_agents());
    }
}
