//! The roles of the framework, and their requests for offers.
//!
//! The master accepts launches and reservations only in the roles of the framework, and limits their number. So the roles
//! are a cache: the framework always has those that the last pass has used, and as many others as fit. No job waits for a role.
//!
//! The scheduler subscribes to at most 900 roles, and one pass may use up to 450 roles, subscribed or not. Before the
//! scheduler sends the launches of a pass, it adds their roles to its subscription, and drops other roles if it needs
//! room.

use std::collections::{BTreeMap, BTreeSet};

use api::jobs::WaitReason;
use libactor::Time;
use protocol::messages::Call;
use protocol::{OfferConstraints, Owner, Role, TeamName};

use super::Subscription;
use crate::answers::Wait;
use crate::limits::{MAX_OWN_ROLES, MAX_ROLES};

/// The state of one of the framework's roles.
#[derive(Debug, Default)]
pub(crate) struct SubscribedRole {
    /// The time of the last offer.
    offered_at: Option<Time>,
    is_revived: bool,
}

/// The reasons to have a role, the most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RoleNeed {
    /// An operation on a volume or a launch with a network disk is pending.
    Storage,
    /// Jobs wait, and may need turns against other frameworks.
    Waiting,
    Running,
}

/// The use of a role by an owner. The lowest ones are subscribed first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RoleUse {
    need: RoleNeed,
    /// Number of earlier uses by the same team, so that each team gets one role before any gets two.
    turn: usize,
    is_new: bool,
    pub(crate) role: Role,
    owner: Owner,
}

impl Subscription {
    /// Chooses the roles of the framework. Returns whether they have changed.
    pub(crate) fn choose_roles(&mut self, required: &BTreeSet<Role>, mut uses: Vec<RoleUse>) -> bool {
        let mut turns: BTreeMap<TeamName, usize> = BTreeMap::new();
        for one in &mut uses {
            let turn = turns.entry(one.owner.team.clone()).or_default();
            one.turn = *turn;
            *turn += 1;
        }
        uses.sort();
        let mut chosen = required.clone();
        chosen.insert(Role::default());
        let mut counts: BTreeMap<&Owner, usize> = BTreeMap::new();
        for RoleUse { role, owner, .. } in &uses {
            let count = counts.entry(owner).or_default();
            if chosen.len() < MAX_ROLES && (owner.submitter.is_none() || *count < MAX_OWN_ROLES) {
                *count += usize::from(chosen.insert(role.clone()));
            }
        }

        self.has_stale_roles = false;
        let has_changed = !self.roles.keys().eq(&chosen);
        self.roles.retain(|role, _| chosen.contains(role));
        for role in chosen {
            self.roles.entry(role).or_default();
        }

        has_changed
    }

    /// Reports whether the framework has no room for a role that it needs.
    pub(crate) fn lacks_room_for(&self, required: &BTreeSet<Role>) -> bool {
        self.roles.len() >= MAX_ROLES && !required.iter().all(|role| self.has_role(role))
    }

    /// Adds roles in place of others, without a new choice among all waiting jobs. Returns whether the roles have changed.
    pub(crate) fn exchange_roles(&mut self, required: &BTreeSet<Role>, storage: &[RoleUse]) -> bool {
        let missing: Vec<&Role> = required.iter().filter(|role| !self.has_role(role)).collect();
        let storage: BTreeSet<&Role> = storage.iter().map(|one| &one.role).collect();
        let mut spare: Vec<_> =
            self.roles.iter().filter(|(role, _)| !role.is_default() && !required.contains(*role)).collect();
        spare.sort_by_key(|(role, state)| (storage.contains(role), state.is_revived));
        let dropped: Vec<Role> =
            spare.into_iter().take(missing.len()).map(|(role, _)| role.clone()).collect();
        for (old, new) in dropped.iter().zip(missing) {
            self.roles.remove(old);
            self.roles.insert(new.clone(), SubscribedRole::default());
        }
        !dropped.is_empty()
    }

    /// Notes that the framework needs a role.
    pub(crate) fn want_role(&mut self, role: &Role) {
        self.has_stale_roles |= !self.roles.contains_key(role);
    }

    /// Notes that a job waits in a role, which the framework gets in advance if it has room.
    pub(crate) fn expect_role(&mut self, role: &Role) {
        if self.roles.len() < MAX_ROLES {
            self.want_role(role);
        }
    }

    /// Revives the roles that compete with other frameworks, and suppresses the others.
    pub(crate) fn request_offers(&mut self, contested: &BTreeSet<Role>) -> Vec<Call> {
        let mut calls = Vec::new();
        if !self.connected {
            return calls;
        }
        let mut revived = BTreeSet::new();
        let mut suppressed = BTreeSet::new();
        for (role, state) in &mut self.roles {
            let has_demand = contested.contains(role);
            let was_revived = std::mem::replace(&mut state.is_revived, has_demand);
            if has_demand && !was_revived {
                revived.insert(role.clone());
            } else if was_revived && !has_demand {
                suppressed.insert(role.clone());
            }
        }
        if !suppressed.is_empty() {
            calls.push(Call::Suppress { roles: suppressed });
        }
        if !revived.is_empty() {
            calls.push(Call::Revive { roles: revived });
        }
        calls
    }

    /// Explains why the master has rejected the framework.
    pub(crate) fn explain_rejection(&self) -> Option<Wait> {
        let message = format!("the master rejects the job's framework: {}", self.error.as_ref()?);
        Some(Wait::new(WaitReason::FrameworkRejected, message))
    }

    pub(crate) fn role_use(&self, role: &Role, owner: Owner, need: RoleNeed) -> RoleUse {
        RoleUse { need, turn: 0, is_new: !self.has_role(role), role: role.clone(), owner }
    }

    pub(crate) fn has_role(&self, role: &Role) -> bool {
        self.roles.contains_key(role)
    }

    pub(crate) fn clear_roles(&mut self) {
        self.roles.clear();
    }

    pub(crate) fn has_stale_roles(&self) -> bool {
        self.has_stale_roles
    }

    pub(crate) fn reconsider_roles(&mut self) {
        self.has_stale_roles = true;
    }

    pub(crate) fn note_offer(&mut self, role: &Role, now: Time) {
        if let Some(role) = self.roles.get_mut(role) {
            role.offered_at = Some(now);
        }
    }

    pub(crate) fn last_offer(&self, role: &Role) -> Option<Time> {
        self.roles.get(role)?.offered_at
    }

    pub(crate) fn repeat_description(&mut self) {
        self.must_describe = true;
    }

    /// Returns the update of the framework, if the master may lack the present description.
    pub(crate) fn next_description(&mut self) -> Option<Call> {
        if !std::mem::take(&mut self.must_describe) {
            return None;
        }
        let suppressed = self.roles.iter().filter(|(_, state)| !state.is_revived);
        Some(Call::UpdateFramework {
            framework: self.description(self.id()?),
            suppressed_roles: suppressed.map(|(role, _)| role.clone()).collect(),
            offer_constraints: OfferConstraints::default(),
        })
    }
}
