//! Acknowledged changes are in the registry of every later leader, unless a later operation has undone them.
//!
//! An operation counts as soon as it is proposed, because it may be committed although its leader is deposed.

use std::collections::{BTreeMap, BTreeSet};

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use master::core::{OperatorRequest, Response};
use protocol::messages::{AgentEvent, Event};
use protocol::{AgentId, FrameworkId, Role};
use registry::{Drain, Operation, State};

use super::Invariant;
use crate::Message;
use crate::message::GroupMessage;

/// Checks that acknowledged changes of the registry are durable.
#[derive(Debug, Default)]
pub struct RegistryDurability {
    agents: BTreeSet<AgentId>,
    gone: BTreeSet<AgentId>,
    frameworks: BTreeSet<FrameworkId>,
    removed: BTreeSet<FrameworkId>,
    deactivated: BTreeMap<AgentId, bool>,
    drains: BTreeMap<AgentId, Drain>,
    weights: BTreeMap<Role, AcknowledgedWeight>,
    /// The master that was elected last.
    leader: Option<Pid>,
}

#[derive(Debug, Default)]
struct AcknowledgedWeight {
    acknowledged: Option<u64>,
    /// Weights that were proposed after the acknowledged one.
    proposed: Vec<u64>,
}

impl Invariant for RegistryDurability {
    fn observe(&mut self, _now: Time, event: &SimEvent<'_, Message>) {
        let SimEvent::Sent { from, to, message } = event else { return };
        match message {
            // A deposed master confirms the agents that it knows without asking the registry.
            Message::AgentEvent(AgentEvent::Reregistered { .. }) if self.leader.as_ref() != Some(*from) => {}
            Message::AgentEvent(
                AgentEvent::Registered { agent_id, .. } | AgentEvent::Reregistered { agent_id, .. },
            ) => {
                self.agents.insert(agent_id.clone());
            }
            Message::OperatorResponse { request, response: Response::Done | Response::Accepted } => {
                self.request_completed(request)
            }
            Message::Group(GroupMessage::Propose { operations, .. }) => {
                operations.iter().for_each(|operation| self.proposed(operation));
            }
            Message::Group(GroupMessage::Lead { state, .. }) => {
                self.leader = Some((*to).clone());
                self.leader_elected(state);
            }
            message => {
                if let Some(Event::Subscribed { framework_id, .. }) = message.event() {
                    self.frameworks.insert(framework_id.clone());
                }
            }
        }
    }
}

impl RegistryDurability {
    fn request_completed(&mut self, request: &OperatorRequest) {
        match request {
            OperatorRequest::UpdateWeights { weights } => {
                for (role, set) in weights {
                    let weight = self.weights.entry(role.clone()).or_default();
                    weight.acknowledged = Some(*set);
                    if let Some(index) = weight.proposed.iter().position(|proposed| proposed == set) {
                        weight.proposed.drain(..=index);
                    }
                }
            }
            OperatorRequest::MarkAgentGone { agent_id } => {
                self.agents.remove(agent_id);
                self.gone.insert(agent_id.clone());
            }
            OperatorRequest::DeactivateAgent { agent_id } => self.set_deactivated(agent_id, true),
            OperatorRequest::ReactivateAgent { agent_id } => self.set_deactivated(agent_id, false),
            OperatorRequest::DrainAgent { agent_id, drain } => {
                self.set_deactivated(agent_id, true);
                self.drains.insert(agent_id.clone(), drain.clone());
            }
            OperatorRequest::Teardown { .. }
            | OperatorRequest::KillTask { .. }
            | OperatorRequest::ConfirmRecovery(_)
            | OperatorRequest::UpdateQuotas { .. }
            | OperatorRequest::ChangeResources { .. }
            | OperatorRequest::ReplaceReservations { .. }
            | OperatorRequest::UpdateSchedule { .. }
            | OperatorRequest::StartMaintenance { .. }
            | OperatorRequest::StopMaintenance { .. } => {}
        }
    }

    fn set_deactivated(&mut self, agent_id: &AgentId, deactivated: bool) {
        self.deactivated.insert(agent_id.clone(), deactivated);
    }

    fn proposed(&mut self, operation: &Operation) {
        match operation {
            Operation::DeactivateAgent { agent_id } => drop(self.deactivated.remove(agent_id)),
            Operation::ReactivateAgent { agent_id } | Operation::DrainAgent { agent_id, .. } => {
                self.deactivated.remove(agent_id);
                self.drains.remove(agent_id);
            }
            Operation::RemoveAgent { agent_id } | Operation::MarkAgentGone { agent_id, .. } => {
                self.agents.remove(agent_id);
            }
            Operation::Prune { unreachable, gone } => {
                self.agents.retain(|id| !unreachable.contains(id));
                self.gone.retain(|id| !gone.contains(id));
            }
            Operation::RemoveFramework { framework_id, .. } => {
                self.frameworks.remove(framework_id);
            }
            Operation::UpdateWeights { weights } => {
                for (role, set) in weights {
                    self.weights.entry(role.clone()).or_default().proposed.push(*set);
                }
            }
            _ => {}
        }
    }

    /// Checks the registry with which a new leader starts.
    fn leader_elected(&mut self, state: &State) {
        for id in &self.agents {
            let is_stored = state.admitted.contains_key(id) || state.unreachable.contains_key(id);
            assert!(is_stored, "agent {id} was acknowledged, but is not in the registry");
        }
        let operator_settings = |id: &AgentId| {
            let admitted = state.admitted.get(id).map(|agent| &agent.settings);
            admitted.or_else(|| state.unreachable.get(id).map(|agent| &agent.settings))
        };
        for (id, drain) in &self.drains {
            let stored = operator_settings(id)
                .map(|settings| settings.drain.clone().map(|drain| Drain { drained: false, ..drain }));
            let agrees = stored.as_ref().is_none_or(|stored| stored.as_ref() == Some(drain));
            assert!(agrees, "agent {id} must be drained as {drain:?}, but the registry has {stored:?}");
        }
        for (id, deactivated) in &self.deactivated {
            if let Some(settings) = operator_settings(id) {
                let agrees = settings.deactivated == *deactivated;
                assert!(
                    agrees,
                    "agent {id} must have deactivated={deactivated}, but the registry has {settings:?}"
                );
            }
        }
        for id in &self.gone {
            assert!(state.gone.contains_key(id), "agent {id} was marked gone, but not in the registry");
        }
        for id in self.frameworks.iter() {
            assert!(
                state.frameworks.contains_key(id),
                "framework {id} was acknowledged, but is not in the registry"
            );
        }
        for id in &self.removed {
            assert!(
                state.removed_frameworks.contains_key(id),
                "framework {id} was removed, but not in the registry"
            );
        }
        self.removed.extend(state.removed_frameworks.keys().cloned());
        // A removal that was proposed, but is not in this registry, is lost and excuses nothing any more.
        self.frameworks.extend(state.frameworks.keys().cloned());
        self.agents.extend(state.admitted.keys().chain(state.unreachable.keys()).cloned());
        for (role, weight) in &mut self.weights {
            let set = state.weights.get(role).copied();
            let may = set == weight.acknowledged || set.is_some_and(|set| weight.proposed.contains(&set));
            assert!(may, "the weight of {role} is {set:?}, but {weight:?} was acknowledged");
            *weight = AcknowledgedWeight { acknowledged: set, proposed: Vec::new() };
        }
    }
}
