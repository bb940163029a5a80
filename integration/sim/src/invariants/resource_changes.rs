//! An agent has exactly the reservations and volumes of its finished operations, whatever has crashed.
//!
//! Each operation has one outcome, and its framework receives no other. In a quiet cluster no operation is pending, the master
//! has the totals of the agents, and each volume has a directory. The simulated disk checks that directories exist while
//! containers use them.

use std::collections::BTreeMap;

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use protocol::messages::{AgentCall, AgentEvent, Event, OperationOutcome, OperationResult};
use protocol::{AgentId, OperationId, OperationState, Resource, ResourceChange, Resources, Uuid};

use super::{Invariant, ensure};
use crate::agent_disk::volume_ids;
use crate::{Message, SimulatedCluster};

/// Follows all operations, from messages alone.
#[derive(Debug, Default)]
pub struct ResourceChanges {
    /// The operations that masters have sent, with their agents.
    sent: BTreeMap<Uuid, (Pid, ResourceChange)>,
    outcomes: BTreeMap<Uuid, OperationOutcome>,
    /// The resources of agents before the operations in `sent`.
    initial: BTreeMap<Pid, Resources>,
    /// The resources with which agents have last requested an ID, and the IDs that they got. Requests may be repeated.
    announced: BTreeMap<Pid, Resources>,
    ids: BTreeMap<Pid, AgentId>,
    /// Terminal states that agents or masters have reported.
    states: BTreeMap<OperationId, OperationState>,
}

impl ResourceChanges {
    fn result_sent(&mut self, result: &OperationResult) {
        let first = *self.outcomes.entry(result.uuid).or_insert(result.outcome);
        assert_eq!(first, result.outcome, "{result:?} is the second outcome");
        if let Some(id) = &result.operation_id {
            self.state_sent(id, result.outcome.into());
        }
    }

    fn state_sent(&mut self, id: &OperationId, state: OperationState) {
        use OperationState::{Dropped, Error, Failed, Finished};
        if matches!(state, Finished | Failed | Dropped | Error) {
            let first = *self.states.entry(id.clone()).or_insert(state);
            assert_eq!(first, state, "operation {id} has two terminal states");
        }
    }

    /// An agent with a new ID never reports the operations that were pending when it was removed.
    fn registered(&mut self, agent: &Pid, id: &AgentId) {
        let is_new = self.ids.insert(agent.clone(), id.clone()).as_ref() != Some(id);
        let Some(total) = self.announced.get(agent).filter(|_| is_new) else { return };
        if self.sent.iter().any(|(uuid, (pid, _))| pid == agent && !self.outcomes.contains_key(uuid)) {
            self.sent.retain(|_, (pid, _)| pid != agent);
            self.initial.insert(agent.clone(), total.clone());
        }
    }

    fn finished(&self) -> impl Iterator<Item = &(Pid, ResourceChange)> {
        let finished = self.outcomes.iter().filter(|(_, outcome)| **outcome == OperationOutcome::Finished);
        finished.filter_map(|(uuid, _)| self.sent.get(uuid))
    }

    /// Returns the reservations and volumes that result if each finished operation of an agent is applied once.
    fn expected(&self, agent: &Pid) -> Resources {
        let mut added = self.initial.get(agent).cloned().unwrap_or_default();
        let mut removed = Resources::new();
        for (_, change) in self.finished().filter(|(pid, _)| pid == agent) {
            let conversion = change.conversion().expect("a finished change must be valid");
            added += conversion.converted;
            removed += conversion.consumed;
        }
        (added - removed).filtered(Resource::is_dynamically_reserved)
    }
}

impl Invariant for ResourceChanges {
    fn observe(&mut self, _now: Time, event: &SimEvent<'_, Message>) {
        let SimEvent::Sent { from, to, message } = event else { return };
        match message {
            Message::AgentEvent(AgentEvent::ApplyOperation { operation }) => {
                self.sent.insert(operation.uuid, ((*to).clone(), operation.change.clone()));
            }
            Message::Agent(AgentCall::OperationStatus { result, .. }) => self.result_sent(result),
            Message::Agent(AgentCall::Register { agent, .. }) => {
                drop(self.announced.insert((*from).clone(), agent.resources.clone()))
            }
            Message::AgentEvent(AgentEvent::Registered { agent_id, .. }) => self.registered(to, agent_id),
            Message::Agent(AgentCall::Reregister { operations, .. }) => {
                operations.iter().for_each(|result| self.result_sent(result));
            }
            message => {
                if let Some(Event::OperationUpdate(status)) = message.event() {
                    self.state_sent(&status.operation_id, status.state);
                }
            }
        }
    }

    fn converged(&self, cluster: &SimulatedCluster) -> Result<(), String> {
        let master = cluster.master().ok_or("not exactly one master leads")?.machine();
        for (pid, host) in cluster.agents() {
            let total = &host.machine().config().info.resources;
            let known = host.machine().id().and_then(|id| master.agents().get(id));
            let known = known.ok_or_else(|| format!("{pid} is not registered with the master"))?;
            for operation in &known.operations {
                let abandoned = operation.framework_id.as_ref().is_some_and(|id| !cluster.is_current(id));
                ensure!(operation.result.is_some() && abandoned, "{pid} still has {operation:?}");
            }
            ensure!(
                known.info.resources == *total,
                "{pid} has {total}, but {} at the master",
                known.info.resources
            );
            let found = total.filtered(Resource::is_dynamically_reserved);
            let expected = self.expected(pid);
            ensure!(found == expected, "{pid} has {found}, but its operations result in {expected}");
            let directories = host.disk().directories();
            ensure!(
                directories == volume_ids(total),
                "{pid} has {total}, but the directories {directories:?}"
            );
        }
        Ok(())
    }

    fn counters(&self) -> Vec<(&'static str, u64)> {
        let mut counters = BTreeMap::new();
        for (_, change) in self.finished() {
            *counters.entry(change.kind().name()).or_default() += 1;
        }
        counters.into_iter().collect()
    }
}
