//! Agents that frameworks cannot have, whatever their resources are.
//!
//! The constraints of a framework are evaluated once for each agent. An allocation cycle only reads one bit.

use std::sync::Arc;

use protocol::{AgentInfo, Role};

use super::FrameworkDemand;
use super::agent::Exclusions;
use super::hierarchical::Hierarchical;

impl FrameworkDemand {
    /// Returns whether the framework can never have an agent for a role. `home` is the region of the master.
    pub(super) fn excludes(&self, role: &Role, agent: &AgentInfo, home: Option<&str>) -> bool {
        self.excludes_region(agent, home) || self.constraints.exclude(role, agent)
    }

    /// Returns whether an agent is in a region that the framework cannot use.
    pub(super) fn excludes_region(&self, agent: &AgentInfo, home: Option<&str>) -> bool {
        let region = agent.domain.as_ref().map(|domain| domain.region.as_str());
        region.is_some() && home.is_some() && region != home && !self.region_aware
    }

    /// Returns whether there may be agents that the framework cannot have for a role.
    fn excludes_any(&self, role: &Role, home: Option<&str>) -> bool {
        self.roles.contains(role) && (self.constraints.any(role) || (home.is_some() && !self.region_aware))
    }
}

impl Hierarchical {
    /// Sets the description of an agent, and evaluates the constraints of all frameworks for it.
    pub(super) fn describe(&mut self, slot: u32, info: Arc<AgentInfo>) {
        let mut exclusions = Exclusions::default();
        let home = self.config.region.as_deref();
        for (role, state) in self.roles.iter() {
            let name = self.tree.name(role);
            for (client, framework) in &state.constrained {
                let demand = self.frameworks[*framework].demand.as_ref();
                let excluded = demand.is_some_and(|demand| demand.excludes(name, &info, home));
                exclusions.set(role, *client, excluded);
            }
        }
        let agent = &mut self.agents[slot];
        agent.exclusions = exclusions;
        agent.info = Some(info);
        self.wake(slot);
    }

    /// Evaluates the constraints of a framework in a role for all agents. `before` is the previous demand.
    pub(super) fn constrain(
        &mut self,
        framework: u32,
        role: u32,
        client: u32,
        before: Option<&FrameworkDemand>,
    ) {
        let name = self.tree.name(role);
        let home = self.config.region.as_deref();
        let any = |demand: &&FrameworkDemand| demand.excludes_any(name, home);
        let rules = |demand: &FrameworkDemand| (demand.region_aware, demand.constraints.clone());
        let demand = self.frameworks[framework].demand.as_ref().filter(any);
        let before = before.filter(any);
        if demand.map(rules) == before.map(rules) {
            return;
        }
        let constrained = &mut self.roles[role].constrained;
        match demand {
            Some(_) => constrained.insert(client, framework),
            None => constrained.remove(&client),
        };
        for slot in self.agent_slots.values() {
            let agent = &mut self.agents[*slot];
            let excluded = agent
                .info
                .as_ref()
                .is_some_and(|info| demand.is_some_and(|one| one.excludes(name, info, home)));
            self.wake_parked |= agent.exclusions.set(role, client, excluded);
        }
    }

    /// Checks that the stored exclusions are those that the constraints demand.
    pub(super) fn check_exclusions(&self) {
        let home = self.config.region.as_deref();
        for (role, state) in self.roles.iter() {
            let name = self.tree.name(role);
            for (client, holder) in state.sorter.iter() {
                let demand = self.frameworks[holder.framework].demand.as_ref();
                let demand = demand.filter(|demand| demand.roles.contains(name));
                for (_, agent) in self.agents.iter() {
                    let expected = agent
                        .info
                        .as_ref()
                        .zip(demand)
                        .is_some_and(|(info, one)| one.excludes(name, info, home));
                    let excluded = agent.exclusions.of(role).is_some_and(|bits| bits.contains(client));
                    assert_eq!(excluded, expected, "constraints of {} for {}", holder.framework, agent.id);
                }
            }
        }
    }
}
