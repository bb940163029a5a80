//! Claims: a framework that waits for a gang is granted exactly the resources that the master has planned for it.
//!
//! A claim is served at the framework's turn, within the quotas of its role. It comes first only after other frameworks have
//! declined its resources several times: idle frameworks have the lowest shares, and could pass them around forever.

use std::collections::BTreeMap;

use protocol::{AgentId, FrameworkId, Resources, Role};
use smallvec::SmallVec;

use super::Grant;
use super::agent::{Agent, GangClaim};
use super::bits::Bits;
use super::hierarchical::{Hierarchical, RoleState};

/// Number of declined offers of its resources after which a claim comes first. Not in Mesos.
const MAX_DECLINES: u8 = 3;

impl Hierarchical {
    /// Replaces the claims of a framework in a role. `None` means that it no longer waits for a gang.
    pub(super) fn claim(
        &mut self,
        id: &FrameworkId,
        role: &Role,
        claims: Option<BTreeMap<AgentId, Resources>>,
    ) {
        let Some((role, client)) = self.client_slots(id, role) else { return };
        let declines = self.declines_of(role, client);
        let was_claimant = self.drop_claims(role, client);
        let is_claimant = claims.is_some();
        let mut claimed = Vec::new();
        for (agent_id, missing) in claims.into_iter().flatten() {
            let Some(&agent) = self.agent_slots.get(&agent_id) else { continue };
            let declines = declines.get(&agent).copied().unwrap_or(0);
            self.agents[agent].claims.push(GangClaim { role, client, missing, declines });
            self.wake(agent);
            claimed.push(agent);
        }
        let state = &mut self.roles[role];
        let holder = &mut state.sorter[client];
        holder.claimed = claimed;
        if is_claimant {
            state.claimants.insert(client);
            self.claimants += 1;
        }
        if is_claimant != was_claimant {
            let framework = holder.framework;
            self.wake_parked |= was_claimant;
            self.set_demand(framework, self.frameworks[framework].demand.clone());
        }
    }

    /// Returns the agents on which the claims of a client have been declined, and how often. A new plan keeps these numbers.
    fn declines_of(&self, role: u32, client: u32) -> BTreeMap<u32, u8> {
        let declines = |slot: &u32| {
            let mut claims = self.agents.find(*slot)?.claims.iter();
            let claim = claims.find(|claim| (claim.role, claim.client) == (role, client))?;
            (claim.declines > 0).then_some((*slot, claim.declines))
        };
        self.roles[role].sorter[client].claimed.iter().filter_map(declines).collect()
    }

    /// Counts declined resources of an agent for the claims that need any of them.
    pub(super) fn count_decline(&mut self, agent: u32, declined: &Resources) {
        for claim in &mut self.agents[agent].claims {
            if !claim.missing.intersection(declined).is_empty() {
                claim.declines = MAX_DECLINES.min(claim.declines + 1);
                if claim.declines == MAX_DECLINES {
                    self.overdue.insert(agent);
                }
            }
        }
    }

    /// Serves the claims whose resources were declined too often, before any framework has its turn.
    pub(super) fn serve_overdue_claims(&mut self) -> Vec<Grant> {
        let mut grants = Vec::new();
        for slot in std::mem::take(&mut self.overdue).to_vec() {
            let claims =
                self.agents.find(slot).filter(|agent| agent.active).map(|agent| agent.claims.clone());
            for claim in claims.into_iter().flatten().filter(|claim| claim.declines == MAX_DECLINES) {
                let agent = &self.agents[slot];
                let allowed = self.part_for(agent, claim.role);
                let grant = Grant {
                    framework_id: self.roles[claim.role].sorter.name(claim.client).clone(),
                    role: self.tree.name(claim.role).clone(),
                    agent_id: agent.id.clone(),
                    resources: claim.missing.intersection(allowed.as_ref().unwrap_or(&agent.free)),
                };
                if !grant.resources.is_empty() {
                    self.record_grant(&grant);
                    grants.push(grant);
                }
            }
        }
        grants
    }

    /// Removes all claims of a client. Returns whether it was waiting for a gang.
    pub(super) fn drop_claims(&mut self, role: u32, client: u32) -> bool {
        let state = &mut self.roles[role];
        for agent in std::mem::take(&mut state.sorter[client].claimed) {
            if self.agents.find(agent).is_some() {
                self.agents[agent].claims.retain(|claim| (claim.role, claim.client) != (role, client));
            }
        }
        let was_claimant = state.claimants.contains(client);
        state.claimants.remove(client);
        self.claimants -= usize::from(was_claimant);
        was_claimant
    }
}

impl RoleState {
    /// Whether all active frameworks of the role wait for gangs that need nothing of this agent.
    #[inline]
    pub(super) fn claims_only_others(&self, role: u32, agent: &Agent) -> bool {
        self.claimants.words() > 0
            && agent.claims.iter().all(|claim| claim.role != role || claim.missing.is_empty())
            && self.sorter.are_all_active_in(&self.claimants)
    }

    /// Returns the first client that claims a part of an offer, with that part, unless `rival` comes before it.
    #[inline]
    pub(super) fn pick_claim(
        &self,
        role: u32,
        agent: &Agent,
        offer: &Resources,
        rival: Option<u32>,
    ) -> Option<(u32, Resources)> {
        agent.claims.first()?;
        let claims = agent.claims.iter().filter(|claim| claim.role == role);
        let parts = claims.map(|claim| (claim.client, claim.missing.intersection(offer)));
        let mut parts: SmallVec<_, 1> = parts.filter(|(_, part)| !part.is_empty()).collect();
        if parts.is_empty() || (parts.len() == 1 && rival.is_none() && self.sorter.is_active(parts[0].0)) {
            return parts.pop();
        }
        let mut among = Bits::default();
        parts.iter().map(|(client, _)| *client).chain(rival).for_each(|client| among.insert(client));
        let first = self.sorter.pick(Some(&among), &[])?;
        parts.into_iter().find(|(client, _)| *client == first)
    }
}

impl Agent {
    /// Whether any gang still waits for resources of this agent.
    pub(super) fn has_open_claims(&self) -> bool {
        self.claims.iter().any(|claim| !claim.missing.is_empty())
    }

    /// Subtracts a grant from the claim of a client, if it has one.
    pub(super) fn reduce_claim(&mut self, role: u32, client: u32, granted: &Resources) {
        if let Some(claim) = self.claims.iter_mut().find(|claim| (claim.role, claim.client) == (role, client))
        {
            claim.missing -= granted;
            claim.declines = 0;
        }
    }
}
