//! Messages from agents.

use libactor::Pid;
use protocol::AgentId;
use protocol::messages::{AgentCall, AgentEvent, Event};

use super::reregistration::Reregistration;
use super::validate;
use crate::core::Master;
use crate::core::turn::Turn;
use registry::AgentNode;

impl Master {
    /// Handles a message from an agent.
    pub(in crate::core) fn agent_call(
        &mut self,
        turn: &mut Turn<'_>,
        from: Pid,
        node: Option<AgentNode>,
        call: AgentCall,
    ) {
        match call {
            AgentCall::Register { agent, version } => self.register_agent(turn, from, node, agent, version),
            AgentCall::Reregister {
                agent: info,
                version,
                executors,
                tasks,
                frameworks,
                operations,
                stamp,
            } => {
                let agent = Reregistration {
                    pid: from,
                    node,
                    info,
                    version,
                    executors,
                    tasks,
                    frameworks,
                    operations,
                    stamp,
                };
                self.reregister_agent(turn, agent);
            }
            call if self.is_from_other_node(&from, node.as_ref()) => {
                let call = validate::name_of(&call);
                tracing::warn!(%from, call, "ignoring a call: its sender has another key than the agent at this address");
                self.counters.count("invalid_agent_calls");
            }
            AgentCall::Pong => self.pong(&from),
            call => self.registered_agent_call(turn, &from, call),
        }
    }

    /// Reports whether a sender is certainly not the agent that is registered at its address. Several hosts can have the same
    /// address if they are behind NAT.
    fn is_from_other_node(&mut self, from: &Pid, node: Option<&AgentNode>) -> bool {
        let known = node.and_then(|_| self.registry.node(&self.agents.sender(from)?.id));
        AgentNode::differ(known, node)
    }

    /// Handles the messages that only registered agents may send. An agent that is leaving is ignored.
    fn registered_agent_call(&mut self, turn: &mut Turn<'_>, from: &Pid, call: AgentCall) {
        let Some(agent) = self.agents.sender(from).filter(|agent| !agent.leaving) else {
            let call = validate::name_of(&call);
            tracing::warn!(%from, call, "ignoring a call from an agent that is not registered");
            self.counters.count("invalid_agent_calls");
            return;
        };
        agent.responded = true;
        let id = agent.id.clone();
        match call {
            AgentCall::Register { .. } | AgentCall::Reregister { .. } | AgentCall::Pong => {}
            AgentCall::Update(update) => self.status_update(turn, &id, update),
            AgentCall::Message { framework_id, executor_id, data } => {
                let event = Event::Message { agent_id: id, executor_id, data };
                self.executor_message(turn, &framework_id, event);
            }
            AgentCall::ExecutorExited { framework_id, executor_id, status } => {
                self.executor_exited(turn, &id, &framework_id, executor_id, status);
            }
            AgentCall::Ledger(ledger) => self.ledger_reported(turn, &id, ledger),
            AgentCall::Conditions(conditions) => self.update_conditions(turn, &id, &conditions),
            AgentCall::Unregister => self.unregister_agent(turn, &id),
            AgentCall::UpdateResources { total, gpus } => {
                self.set_gpu_stocks(&id, gpus);
                self.update_resources(turn, &id, total);
            }
            AgentCall::OperationStatus { result, total } => {
                self.operation_result(turn, &id, result);
                self.set_total(turn, &id, total);
            }
            AgentCall::History { frameworks, tasks } => self.restore_history(turn, &id, frameworks, tasks),
        }
    }

    /// Sends a message to an agent if it is connected.
    pub(in crate::core) fn send_to_agent(&self, turn: &mut Turn<'_>, id: &AgentId, event: AgentEvent) {
        if let Some(agent) = self.agents.connected(id) {
            turn.send_to_agent(agent.pid.clone(), event);
        }
    }
}
