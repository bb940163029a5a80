//! Conversion of an agent's resources: reservations and persistent volumes.

use protocol::{AgentId, FrameworkId, Resources, Role};

use super::hierarchical::Hierarchical;

impl Hierarchical {
    /// Replaces resources of an agent by others with the same amounts, also in the allocation of their owner. Keeps the
    /// agent's filters, because nobody can have more than before.
    pub(super) fn convert_resources(
        &mut self,
        agent_id: &AgentId,
        owner: Option<(&FrameworkId, &Role)>,
        from: &Resources,
        to: &Resources,
    ) {
        let Some(&agent) = self.agent_slots.get(agent_id) else { return };
        let converted = |resources: &Resources| resources.clone() - from.clone() + to.clone();
        let held = owner.and_then(|(framework_id, role)| {
            let framework = *self.framework_slots.get(framework_id)?;
            let held = self.agents[agent].allocation(framework, self.tree.slot(role)?)?;
            Some((framework, role, converted(held)))
        });
        self.names.register(to);
        let state = &mut self.agents[agent];
        let before = state.total.clone();
        let before_vector = *state.total_vector;
        let total = converted(&before);
        state.set_total(total.clone(), &self.names);
        self.totals.replace(&before_vector, &state.total_vector);
        self.use_reservations(&before, &total);
        match held {
            Some((framework, role, held)) => self.set_allocation(agent, framework, role, held),
            None => self.wake(agent),
        }
    }
}
