//! A kill that has reached the leading master ends its task, even if the framework never repeats it.
//!
//! Mesos forgets a kill in three cases, and so may this cluster: its master no longer leads before the agent has it, the
//! agent exits before its executor has it, or the executor's connection breaks at that moment. While an agent is unreachable,
//! the master responds with the task's state, and the framework must repeat the kill later.

use std::collections::BTreeMap;
use std::time::Duration;

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use protocol::messages::{AgentCall, AgentEvent, Call, Event, ExecutorEvent};
use protocol::{TaskId, TaskState};

use super::{Invariant, ensure};
use crate::history::SharedHistory;
use crate::{Message, SimulatedCluster};

/// Time in which an agent that turns to another master may ignore messages of the previous one.
const SWITCHING_TIME: Duration = Duration::from_secs(5);

/// Checks that kills are not lost.
#[derive(Debug)]
pub struct Kills {
    history: SharedHistory,
    agents: BTreeMap<TaskId, Pid>,
    /// The master to which each agent has turned last. It ignores the kills of all others.
    followed: BTreeMap<Pid, Pid>,
    /// The actor that must act next for each kill, and since when.
    pending: BTreeMap<TaskId, (Pid, Time)>,
}

impl Kills {
    pub fn new(history: SharedHistory) -> Self {
        Self { history, agents: BTreeMap::new(), followed: BTreeMap::new(), pending: BTreeMap::new() }
    }

    fn message_delivered(&mut self, now: Time, from: &Pid, to: &Pid, message: &Message) {
        match message {
            Message::AgentEvent(AgentEvent::KillTask { task_id, .. }) => {
                if let Some(pending) = self.pending.get_mut(task_id).filter(|(actor, _)| actor == from)
                    && self.followed.get(to) == Some(from)
                {
                    *pending = (to.clone(), now);
                }
            }
            Message::ExecutorEvent(ExecutorEvent::Kill { task_id, .. }) => {
                self.pending.insert(task_id.clone(), (to.clone(), now));
            }
            message => {
                let history = self.history.borrow();
                let Some(Call::Kill { task_id, agent_id, .. }) = history.valid_call(from, to, message) else {
                    return;
                };
                let Some(agent) = self.agents.get(task_id) else { return };
                let registration = history.registration(to, agent);
                let same = registration
                    .is_some_and(|registration| agent_id.as_ref().is_none_or(|id| *id == registration.id));
                if same {
                    self.pending.entry(task_id.clone()).or_insert_with(|| (to.clone(), now));
                }
            }
        }
    }

    fn message_sent(&mut self, now: Time, from: &Pid, to: &Pid, message: &Message) {
        match message {
            Message::AgentEvent(AgentEvent::RunTask { task, .. }) => {
                self.agents.extend(task.containers().iter().map(|one| (one.task_id.clone(), to.clone())));
            }
            Message::ExecutorEvent(ExecutorEvent::Kill { task_id, .. })
            | Message::ExecutorStream { event: Some(ExecutorEvent::Kill { task_id, .. }), .. } => {
                self.pending.remove(task_id);
            }
            Message::Agent(AgentCall::Register { .. }) => {
                drop(self.followed.insert(from.clone(), to.clone()))
            }
            Message::Agent(AgentCall::Reregister { .. }) => {
                self.followed.insert(from.clone(), to.clone());
                self.pending.retain(|_, (actor, since)| actor != from || now.since(*since) > SWITCHING_TIME);
            }
            message => {
                if let Some(Event::Update(status)) = message.event()
                    && status.state == TaskState::Unreachable
                    && self.pending.get(&status.task_id).is_some_and(|(actor, _)| actor == from)
                {
                    self.pending.remove(&status.task_id);
                }
            }
        }
    }
}

impl Invariant for Kills {
    fn observe(&mut self, now: Time, event: &SimEvent<'_, Message>) {
        match event {
            SimEvent::Sent { from, to, message } => self.message_sent(now, from, to, message),
            SimEvent::Delivered { from, to, message } => self.message_delivered(now, from, to, message),
            SimEvent::Started { pid } => self.pending.retain(|_, (actor, _)| actor != *pid),
            SimEvent::Ended { process } => self.pending.retain(|_, (actor, _)| actor.address() != *process),
        }
    }

    fn converged(&self, cluster: &SimulatedCluster) -> Result<(), String> {
        for (_, agent) in cluster.agents() {
            for framework in agent.machine().frameworks().values() {
                for (task_id, task) in framework.tasks.iter().filter(|(_, task)| !task.state.is_terminal()) {
                    let pending = self.pending.get(task_id);
                    ensure!(
                        pending.is_none(),
                        "{task_id} is {}, though its framework has killed it; {pending:?} must act",
                        task.state
                    );
                }
            }
        }
        Ok(())
    }
}
