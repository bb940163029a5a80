//! The roles of the framework, and their requests for offers.
//!
//! The framework has the roles of the jobs that wait or run. The master rejects a description as a whole, so a role
//! that it would not accept is left out, and only the jobs in that role wait.

use std::collections::{BTreeMap, BTreeSet};

use libactor::Time;
use protocol::messages::Call;
use protocol::{AgentId, OfferConstraints, Owner, Role, TeamName, validate};

use super::gangs::GangRequest;
use super::lanes::{LaneId, LaneKind};
use super::{Capacity, Jobs, Output};
use crate::limits::{MAX_OWN_ROLES, MAX_ROLES};

/// The state of one of the framework's roles.
#[derive(Debug, Default)]
pub(super) struct SubscribedRole {
    /// The time at which offers were last used or declined.
    pub(super) offered_at: Option<Time>,
    pub(super) gang: Option<GangRequest>,
    /// Whether declined offers may have become useful.
    pub(super) must_revive: bool,
    /// Whether the waiting gangs or the agents may have changed.
    pub(super) must_review_gangs: bool,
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
        let is_listed = self.listed_roles.is_empty() || role.is_default() || self.listed_roles.contains(role);
        let has_team =
            || self.policy.separates_teams() && !self.policy.directory.team_of_role(role).is_default();
        (is_listed || has_team()) && validate::role(role).is_ok()
    }

    pub(super) fn set_listed_roles(&mut self, roles: BTreeSet<Role>) {
        self.subscription.has_stale_roles |= roles != self.listed_roles;
        self.listed_roles = roles;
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
        for (id, lane) in self.lanes.iter() {
            uses.insert(new(&id.role, id.owner.clone(), lane.waiting.is_empty()));
        }
        for (_, claim) in self.tables.released_volumes() {
            let owner = Owner { submitter: claim.reserver.principal.clone(), ..Owner::default() };
            uses.insert(new(&claim.reserver.role, owner, false));
        }
        uses.into_iter().filter(|one| self.is_permitted(&one.role)).collect()
    }

    /// Chooses the roles of the framework. Returns whether they have changed.
    pub(super) fn choose_roles(&mut self) -> bool {
        let mut uses = if self.is_retiring() { Vec::new() } else { self.role_uses() };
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
            let new = SubscribedRole { must_review_gangs: true, ..SubscribedRole::default() };
            subscription.roles.entry(role).or_insert(new);
        }
        has_changed
    }

    /// Notes that a role needs other offers than before.
    pub(super) fn want_offers(&mut self, role: &Role, kind: LaneKind) {
        match (self.subscription.roles.get_mut(role), kind) {
            (Some(role), LaneKind::Tasks) => role.must_revive = true,
            (Some(role), LaneKind::Gangs) => role.must_review_gangs = true,
            (None, _) => self.subscription.has_stale_roles = true,
        }
    }

    /// Sends the description of the framework, if the master lacks the present one.
    fn update_roles(&mut self) {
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

    /// Revives the roles that need resources, suppresses the others, and requests gangs.
    pub(super) fn request_offers(&mut self) {
        if !self.subscription.connected || self.is_retiring() {
            return;
        }
        self.update_roles();
        let of_volumes: BTreeSet<&Role> =
            self.tables.released_volumes().map(|(_, claim)| &claim.reserver.role).collect();
        let mut revived = BTreeSet::new();
        let mut suppressed = BTreeSet::new();
        let mut with_gangs = Vec::new();
        for (role, state) in &mut self.subscription.roles {
            let has_demand =
                self.lanes.waiting_in(role, LaneKind::Tasks).next().is_some() || of_volumes.contains(role);
            let must_revive = std::mem::take(&mut state.must_revive);
            let was_revived = std::mem::replace(&mut state.is_revived, has_demand);
            if has_demand && (must_revive || !was_revived) {
                revived.insert(role.clone());
            } else if was_revived && !has_demand {
                suppressed.insert(role.clone());
            }
            if std::mem::take(&mut state.must_review_gangs) {
                with_gangs.push(role.clone());
            }
        }
        if !suppressed.is_empty() {
            self.held.push(Output::Call(Call::Suppress { roles: suppressed }));
        }
        if !revived.is_empty() {
            self.held.push(Output::Call(Call::Revive { roles: revived }));
        }
        for role in with_gangs {
            self.request_gang(&role);
        }
    }

    pub(super) fn update_agents(&mut self, agents: BTreeMap<AgentId, Capacity>) {
        let has_changed = !agents.keys().eq(self.agents.keys());
        self.agents = agents;
        self.cluster_size.take();
        self.stale.extend(self.tables.jobs.keys_where(|job| job.rollout.is_some()));
        self.forget_destroyed_volumes();
        self.subscription.has_stale_roles |= self.subscription.lacks_roles;
        let mut waiting: Vec<LaneId> = Vec::new();
        for (role, state) in &mut self.subscription.roles {
            state.must_revive |= has_changed;
            state.must_review_gangs = true;
            waiting.extend(self.lanes.waiting_in(role, LaneKind::Tasks).map(|(id, _)| id.clone()));
        }
        for id in waiting {
            let reserved = self.agent_to_reserve(&id);
            if std::mem::replace(&mut self.lanes.entry(&id).reserved, reserved.clone()) != reserved {
                self.want_offers(&id.role, id.kind);
            }
        }
    }
}
