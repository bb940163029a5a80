//! An agent becomes unreachable only if it was silent for the whole ping timeout, or has not returned in time after
//! its process exited or its master changed. A fault must explain why it did not return.
//!
//! An agent gives up its ID only if a master has shut it down. Other invariants excuse what an agent with a new ID has lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use protocol::AgentId;
use protocol::messages::{AgentCall, AgentEvent};
use registry::Operation;

use super::Invariant;
use crate::Message;
use crate::history::SharedHistory;
use crate::message::GroupMessage;

/// Pings that an agent must miss, times the interval between them.
const PING_TIMEOUT: Duration = Duration::from_secs(75);
/// Shortest outage that can keep an agent from returning in time: it repeats its registration with a growing delay.
const SHORTEST_OUTAGE: Duration = Duration::from_secs(3);

/// Checks that every unreachable agent has a cause.
#[derive(Debug, Default)]
pub struct AgentLosses {
    history: SharedHistory,
    /// Time in which a disconnected agent must return.
    reregister_timeout: Duration,
    /// The agent that has most recently received each ID.
    agents: BTreeMap<AgentId, Pid>,
    /// The agents that have used their ID, so that it is stored.
    identified: BTreeSet<Pid>,
    /// The agents that a master has shut down, until they ask for a new ID.
    dismissed: BTreeSet<Pid>,
}

impl AgentLosses {
    pub fn new(history: SharedHistory, reregister_timeout: Duration) -> Self {
        Self { history, reregister_timeout, ..Self::default() }
    }

    fn unreachable(&self, now: Time, master: &Pid, id: &AgentId) {
        let history = self.history.borrow();
        let Some(term_start) = history.term_start(master).filter(|_| history.leads(master)) else { return };
        let registered = history.registered(master, id);
        let gone_since = match registered {
            Some((_, registration)) => match registration.disconnected {
                Some(since) => since,
                None => {
                    let silent = now.since(registration.last_message);
                    assert!(silent >= PING_TIMEOUT, "agent {id} is unreachable after {silent:?} of silence");
                    return;
                }
            },
            None => term_start,
        };
        let waited = now.since(gone_since);
        // The pings that an agent has missed before its link ended count too.
        let is_silent = registered.is_some_and(|(_, agent)| now.since(agent.last_message) >= PING_TIMEOUT);
        assert!(is_silent || waited >= self.reregister_timeout, "agent {id} had only {waited:?} to return");
        let Some(agent) = self.agents.get(id) else { return };
        let agent = agent.address();
        let master = master.address();
        let window = self.reregister_timeout + Duration::from_secs(20);
        let outage = history.faults.longest_outage(agent, master, gone_since - window, now);
        assert!(
            outage >= SHORTEST_OUTAGE,
            "agent {id} is unreachable, but its longest outage took {outage:?}"
        );
        let exited = history.faults.ends_since(agent, gone_since - window) > 0;
        assert!(
            exited || registered.is_none() || outage >= PING_TIMEOUT,
            "agent {id} is unreachable after an outage of {outage:?}"
        );
    }
}

impl Invariant for AgentLosses {
    fn observe(&mut self, now: Time, event: &SimEvent<'_, Message>) {
        if let SimEvent::Delivered { to, message: Message::AgentEvent(AgentEvent::Shutdown { .. }), .. } =
            event
        {
            self.dismissed.insert((*to).clone());
        }
        let SimEvent::Sent { from, to, message } = event else { return };
        match message {
            Message::Agent(AgentCall::Reregister { .. } | AgentCall::Update(_)) => {
                self.identified.insert((*from).clone());
            }
            Message::Agent(AgentCall::Register { .. }) => {
                assert!(
                    !self.identified.contains(*from) || self.dismissed.contains(*from),
                    "{from} has lost its ID without a cause"
                );
                self.identified.remove(*from);
                self.dismissed.remove(*from);
            }
            Message::AgentEvent(
                AgentEvent::Registered { agent_id, .. } | AgentEvent::Reregistered { agent_id, .. },
            ) => {
                self.agents.insert(agent_id.clone(), (*to).clone());
            }
            Message::Group(GroupMessage::Propose { operations, .. }) => {
                for operation in operations {
                    if let Operation::MarkAgentUnreachable { agent_id, .. } = operation {
                        self.unreachable(now, from, agent_id);
                    }
                }
            }
            _ => {}
        }
    }
}
