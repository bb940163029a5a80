//! Holds: the resources that planning frameworks reserve on named agents with REQUEST.
//!
//! Before each allocation, the unused part of a hold becomes a held offer, so that the allocator cannot grant it. All holds
//! of a framework have one place in the order of arrival, and an earlier framework takes resources away from a later one.
//! So two frameworks never wait for each other. Between a hold and a gang, priorities decide before the arrival does.

use std::collections::{BTreeMap, BTreeSet};

use allocator::Grant;
use protocol::limits::MAX_TASKS_IN_CALL;
use protocol::messages::Request;
use protocol::validate::Invalid;
use protocol::{AgentId, FrameworkId, Resources, Role};

use super::ranking::{Ranking, Victims};
use super::request::{check_plain, role_of};
use super::{GangId, Gangs};
use crate::core::Master;
use crate::core::agents::Agent;
use crate::core::agents::table::Agents;
use crate::core::offers::{OfferRecord, Taker};
use crate::core::turn::Turn;

/// The holds of all frameworks.
#[derive(Debug, Default)]
pub(super) struct Holds {
    frameworks: BTreeMap<FrameworkId, FrameworkHolds>,
    /// Agents whose holds must be filled again before the next allocation.
    changed: BTreeSet<AgentId>,
    /// Agents on which the preemption of tasks completes a hold.
    preempting: BTreeMap<AgentId, Vec<Shortage>>,
}

#[derive(Debug)]
struct FrameworkHolds {
    /// Renewed when the framework requests more, or uses a whole hold. It could otherwise stay first forever.
    arrival: u64,
    agents: BTreeMap<AgentId, Hold>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Hold {
    role: Role,
    resources: Resources,
}

/// The resources that tasks must release for a hold.
#[derive(Debug)]
struct Shortage {
    holder: GangId,
    missing: Resources,
}

/// A hold on a registered agent.
struct AgentHold {
    holder: GangId,
    arrival: u64,
    /// The requested amounts among the resources of the agent.
    wanted: Resources,
}

impl Holds {
    pub(super) fn is_empty(&self) -> bool {
        self.frameworks.is_empty()
    }

    pub(super) fn is_preempting(&self) -> bool {
        !self.preempting.is_empty()
    }

    /// Returns the role in which a framework has a hold on an agent.
    pub(super) fn role(&self, id: &FrameworkId, agent_id: &AgentId) -> Option<&Role> {
        Some(&self.frameworks.get(id)?.agents.get(agent_id)?.role)
    }

    fn on(&self, agent: &Agent) -> Vec<AgentHold> {
        let mut holds = Vec::new();
        for (id, own) in &self.frameworks {
            let Some(Hold { role, resources }) = own.agents.get(&agent.id) else { continue };
            let found =
                agent.unused().find(resources, role).or_else(|| agent.info.resources.find(resources, role));
            let wanted = found.unwrap_or_else(|| resources.clone());
            holds.push(AgentHold { holder: GangId::new(id, role), arrival: own.arrival, wanted });
        }
        holds.sort_by_key(|hold| hold.arrival);
        holds
    }
}

impl Gangs {
    /// Moves a framework behind all other holders. The next regular allocation applies that to all agents.
    pub(in crate::core) fn renew_arrival(&mut self, id: &FrameworkId) {
        let arrival = self.next_arrival();
        if let Some(own) = self.holds.frameworks.get_mut(id) {
            own.arrival = arrival;
        }
    }

    /// Reports whether a direct launch is as large as its framework's hold on the agent.
    pub(in crate::core) fn uses_whole_hold(&self, launch: &Grant) -> bool {
        let own = self.holds.frameworks.get(&launch.framework_id);
        let hold = own.and_then(|own| own.agents.get(&launch.agent_id));
        hold.is_some_and(|hold| launch.resources.find(&hold.resources, &launch.role).is_some())
    }

    /// Lets the next allocation fill the holds on an agent.
    pub(in crate::core) fn review_holds_on(&mut self, agent_id: &AgentId) {
        let holds = &mut self.holds;
        if holds.frameworks.values().any(|own| own.agents.contains_key(agent_id)) {
            holds.changed.insert(agent_id.clone());
        }
    }

    /// Lets the next allocation fill all holds. They also depend on quotas, gangs and the age of offers.
    pub(in crate::core) fn review_all_holds(&mut self) {
        let holds = &mut self.holds;
        holds.changed.extend(holds.frameworks.values().flat_map(|own| own.agents.keys().cloned()));
    }

    pub(super) fn choose_victims_of_holds(
        &self,
        ranking: &Ranking<'_>,
        agents: &Agents,
        victims: &mut Victims,
    ) {
        for (agent_id, shortages) in &self.holds.preempting {
            let Some(agent) = agents.get(agent_id) else { continue };
            for Shortage { holder, missing } in shortages {
                ranking.choose_victims(holder, agent, missing, victims);
            }
        }
    }

    fn gang_precedes(&self, ranking: &Ranking<'_>, id: &GangId, hold: &AgentHold) -> bool {
        ranking.gang_outranks(id, &hold.holder.framework_id, &hold.holder.role)
            || (self.waiting[id].arrival < hold.arrival
                && !ranking.gang_outranks(&hold.holder, &id.framework_id, &id.role))
    }

    /// Returns the resources of an agent that gangs claim before a hold.
    fn left_to_gangs(&self, ranking: &Ranking<'_>, hold: &AgentHold, agent_id: &AgentId) -> Resources {
        let claims = self.waiting.iter().filter_map(|(id, gang)| {
            gang.claims.get(agent_id).filter(|_| self.gang_precedes(ranking, id, hold))
        });
        claims.sum()
    }

    /// Returns the resources of an agent that are reserved before a gang.
    pub(super) fn left_to_holds(&self, ranking: &Ranking<'_>, id: &GangId, agent: &Agent) -> Resources {
        let holds = self.holds.on(agent).into_iter();
        holds.filter(|hold| !self.gang_precedes(ranking, id, hold)).map(|hold| hold.wanted).sum()
    }
}

impl Master {
    /// Replaces the holds of a framework.
    ///
    /// # Errors
    /// The reason for the framework. Its previous holds remain.
    pub(super) fn request_holds(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        requests: Vec<Request>,
    ) -> Result<(), Invalid> {
        if requests.len() > MAX_TASKS_IN_CALL {
            return Err(Invalid(format!("A framework can reserve at most {MAX_TASKS_IN_CALL} agents")));
        }
        let mut agents = BTreeMap::new();
        for request in requests {
            let role = role_of(&self.frameworks()[id], std::slice::from_ref(&request), "a reservation")?;
            check_plain(&request.resources, "reservation")?;
            let hold = Hold { role, resources: request.resources };
            if request.agent_id.is_none_or(|agent_id| agents.insert(agent_id, hold).is_some()) {
                return Err(Invalid(
                    "Each reservation must name an agent that no other one names".to_owned(),
                ));
            }
        }
        self.replace_holds(turn, id, agents);
        Ok(())
    }

    /// Cancels the holds of a framework, except for those in some roles.
    pub(super) fn retain_holds(&mut self, turn: &mut Turn<'_>, id: &FrameworkId, roles: &BTreeSet<Role>) {
        let Some(own) = self.gangs.holds.frameworks.get(id) else { return };
        let mut agents = own.agents.clone();
        agents.retain(|_, hold| roles.contains(&hold.role));
        self.replace_holds(turn, id, agents);
    }

    fn replace_holds(&mut self, turn: &mut Turn<'_>, id: &FrameworkId, agents: BTreeMap<AgentId, Hold>) {
        let previous = self.gangs.holds.frameworks.remove(id);
        let previous = previous.unwrap_or(FrameworkHolds { arrival: 0, agents: BTreeMap::new() });
        for (agent_id, hold) in &previous.agents {
            if agents.get(agent_id) != Some(hold) {
                self.release_hold(turn, id, agent_id);
                self.gangs.holds.changed.insert(agent_id.clone());
            }
        }
        let mut has_grown = false;
        for (agent_id, hold) in &agents {
            if previous.agents.get(agent_id).is_none_or(|old| !old.resources.contains(&hold.resources)) {
                has_grown = true;
                self.gangs.holds.changed.insert(agent_id.clone());
            }
        }
        if agents != previous.agents {
            self.allocate_released(turn.now);
        }
        if !agents.is_empty() {
            self.gangs.holds.frameworks.insert(id.clone(), FrameworkHolds { agents, ..previous });
        }
        if has_grown {
            self.gangs.renew_arrival(id);
        }
    }

    fn release_hold(&mut self, turn: &mut Turn<'_>, id: &FrameworkId, agent_id: &AgentId) {
        for offer_id in self.offers_on(agent_id, |offer| offer.held && offer.framework_id == *id) {
            self.rescind(turn, &offer_id);
        }
    }

    /// Fills the holds on the agents that have changed. Returns the number of these agents.
    pub(super) fn fill_holds(&mut self, turn: &mut Turn<'_>) -> usize {
        let changed = std::mem::take(&mut self.gangs.holds.changed);
        for agent_id in &changed {
            self.fill_holds_on(turn, agent_id);
        }
        changed.len()
    }

    /// Fills the holds on an agent before a direct launch, if the launch could take resources from another holder.
    pub(in crate::core) fn fill_holds_of_others(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        agent_id: &AgentId,
    ) {
        if self.gangs.holds.frameworks.keys().any(|holder| holder != id) {
            self.fill_holds_on(turn, agent_id);
        }
    }

    fn fill_holds_on(&mut self, turn: &mut Turn<'_>, agent_id: &AgentId) {
        self.gangs.holds.preempting.remove(agent_id);
        let Some(agent) = self.agents.get(agent_id) else { return };
        let mut unused = agent.unused();
        let mut grants = Vec::new();
        for hold in self.gangs.holds.on(agent) {
            let GangId { framework_id, role } = hold.holder.clone();
            let mut resources = Resources::new();
            if self.allocator.admits(&framework_id, &role, agent_id) {
                resources = hold.wanted.intersection(
                    &(unused.clone() - self.gangs.left_to_gangs(&self.ranking(), &hold, agent_id)),
                );
                if let Some(shortage) = self.preemptible_shortage(&hold, agent, &unused) {
                    self.gangs.holds.preempting.entry(agent_id.clone()).or_default().push(shortage);
                }
            }
            unused -= &resources;
            grants.push(Grant { framework_id, role, agent_id: agent_id.clone(), resources });
        }
        for grant in &mut grants {
            for offer_id in
                self.offers_on(agent_id, |offer| offer.held && offer.framework_id == grant.framework_id)
            {
                let held = self.offers()[&offer_id].resources.clone();
                self.reduce_offer(turn, &offer_id, &(held.clone() - grant.resources.clone()));
                grant.resources -= &held;
            }
        }
        for grant in grants {
            self.enlarge_hold(turn, grant);
        }
    }

    /// Holds as much of a grant as is free or can be rescinded, unless a quota denies it.
    fn enlarge_hold(&mut self, turn: &mut Turn<'_>, mut grant: Grant) {
        grant.resources = grant.resources.intersection(&self.obtainable(turn.now, &grant, Taker::Hold));
        if grant.resources.is_empty() {
            return;
        }
        let agent = &self.agents()[&grant.agent_id];
        let offered = grant.resources.clone() - (agent.unused() - agent.offered.clone());
        if self.make_room_in_quotas(turn, &grant, &offered, Taker::Hold).is_err() {
            return;
        }
        self.obtain(turn, &grant, Taker::Hold);
        if self.allocator.denied_by_quotas(&grant.role, &grant.resources, &Resources::new()).is_some() {
            return;
        }
        self.allocator.assign(&grant);
        let is_own = |offer: &OfferRecord| offer.held && offer.framework_id == grant.framework_id;
        if let Some(offer_id) = self.offers_on(&grant.agent_id, is_own).pop() {
            self.enlarge_offer(turn, offer_id, &grant.resources);
        } else {
            let offer_id = self.offers.next_id(&self.info.id);
            self.add_offer(turn, offer_id, grant);
        }
    }

    /// Returns the resources that a hold lacks, if preemption can release all of them.
    fn preemptible_shortage(&self, hold: &AgentHold, agent: &Agent, unused: &Resources) -> Option<Shortage> {
        let missing = hold.wanted.clone() - unused.clone();
        if missing.is_empty() {
            return None;
        }
        let evictable: Resources =
            self.ranking().evictable_tasks(&hold.holder, agent).map(|one| &one.task.resources).sum();
        let is_possible = evictable.contains(&missing)
            && self.allocator.denied_by_quotas(&hold.holder.role, &missing, &missing).is_none();
        is_possible.then(|| Shortage { holder: hold.holder.clone(), missing })
    }
}
