//! The roles of the framework, and their requests for offers.
//!
//! The framework has the roles of the jobs that wait or run. The master rejects a description as a whole, so a role
//! that it would not accept is left out, and only the jobs in that role wait.

use std::collections::{BTreeMap, BTreeSet};

use libactor::Time;
use protocol::messages::Call;
use protocol::{OfferConstraints, Owner, Role, TeamName, validate};

use super::{Jobs, Output};
use crate::limits::{MAX_OWN_ROLES, MAX_ROLES};

/// The state of one of the framework's roles.
#[derive(Debug, Default)]
pub(super) struct SubscribedRole {
    /// The time of the last offer.
    pub(super) offered_at: Option<Time>,
    is_revived: bool,
}

/// The use of a role by an owner. The lowest ones are subscribed first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RoleUse {
    /// Whether no offer is needed at present.
    is_idle: bool,
    /// Number of earlier uses by the same team, so that each team gets one role before any gets two.
    turn: usize,
    is_new: bool,
    role: Role,
    owner: Owner,
}

impl Jobs {
    /// Reports whether the master accepts a role. The roles of teams need not be listed.
    pub(super) fn is_permitted(&self, role: &Role) -> bool {
        let listed = &self.queue.roles.listed;
        let is_listed = listed.is_empty() || role.is_default() || listed.contains(role);
        let has_team =
            || self.policy.separates_teams() && !self.policy.directory.team_of_role(role).is_default();
        (is_listed || has_team()) && validate::role(role).is_ok()
    }

    fn role_uses(&self) -> Vec<RoleUse> {
        let new = |role: &Role, owner, is_idle| RoleUse {
            is_idle,
            turn: 0,
            is_new: !self.subscription.roles.contains_key(role),
            role: role.clone(),
            owner,
        };
        let mut uses = BTreeSet::new();
        for one in self.queue.roles_of_owners() {
            uses.insert(new(one.role, one.owner.clone(), !one.is_waiting));
        }
        for (_, claim) in self.tables.released_volumes() {
            let owner = Owner { submitter: claim.reserver.principal.clone(), ..Owner::default() };
            uses.insert(new(&claim.reserver.role, owner, false));
        }
        for volume in self.volume_orders.keys() {
            let team = self.policy.directory.team_of_role(&volume.role);
            uses.insert(new(&volume.role, Owner { team, submitter: None }, false));
        }
        uses.into_iter().filter(|one| self.is_permitted(&one.role)).collect()
    }

    /// Chooses the roles of the framework. Returns whether they have changed.
    pub(super) fn choose_roles(&mut self) -> bool {
        let mut uses = self.role_uses();
        let mut turns: BTreeMap<TeamName, usize> = BTreeMap::new();
        for one in &mut uses {
            let turn = turns.entry(one.owner.team.clone()).or_default();
            one.turn = *turn;
            *turn += 1;
        }
        uses.sort();
        let mut chosen = BTreeSet::from([Role::default()]);
        let mut counts: BTreeMap<&Owner, usize> = BTreeMap::new();
        for RoleUse { role, owner, .. } in &uses {
            let count = counts.entry(owner).or_default();
            if chosen.len() < MAX_ROLES && (owner.submitter.is_none() || *count < MAX_OWN_ROLES) {
                *count += usize::from(chosen.insert(role.clone()));
            }
        }
        let subscription = &mut self.subscription;
        subscription.has_stale_roles = false;
        subscription.lacks_roles = uses.iter().any(|one| !chosen.contains(&one.role));
        let has_changed = !subscription.roles.keys().eq(&chosen);
        subscription.roles.retain(|role, _| chosen.contains(role));
        for role in chosen {
            subscription.roles.entry(role).or_default();
        }
        self.queue.needs_pass |= has_changed;
        has_changed
    }

    /// Notes that the framework needs a role.
    pub(super) fn want_role(&mut self, role: &Role) {
        self.subscription.has_stale_roles |= !self.subscription.roles.contains_key(role);
    }

    /// Sends the description of the framework, if the master lacks the present one.
    pub(super) fn update_roles(&mut self) {
        if !self.subscription.connected {
            return;
        }
        let Some(id) = self.subscription.id.clone() else { return };
        // The master stores each change, and limits those that wait for that. One change for each write stays below
        // that limit.
        let has_changed = self.subscription.has_stale_roles && self.writing.is_none() && self.choose_roles();
        self.must_write |= has_changed;
        if std::mem::take(&mut self.subscription.must_describe) || has_changed {
            let suppressed = self.subscription.roles.iter().filter(|(_, state)| !state.is_revived);
            self.held.push(Output::Call(Call::UpdateFramework {
                framework: self.description(&id),
                suppressed_roles: suppressed.map(|(role, _)| role.clone()).collect(),
                offer_constraints: OfferConstraints::default(),
            }));
        }
    }

    /// Revives the roles that compete with other frameworks, and suppresses the others.
    pub(super) fn request_offers(&mut self) {
        if !self.subscription.connected {
            return;
        }
        let contested = self.contested_roles();
        let mut revived = BTreeSet::new();
        let mut suppressed = BTreeSet::new();
        for (role, state) in &mut self.subscription.roles {
            let has_demand = contested.contains(role);
            let was_revived = std::mem::replace(&mut state.is_revived, has_demand);
            if has_demand && !was_revived {
                revived.insert(role.clone());
            } else if was_revived && !has_demand {
                suppressed.insert(role.clone());
            }
        }
        if !suppressed.is_empty() {
            self.held.push(Output::Call(Call::Suppress { roles: suppressed }));
        }
        if !revived.is_empty() {
            self.held.push(Output::Call(Call::Revive { roles: revived }));
        }
    }
}
