//! Tasks terminate as their executor has reported. Once an agent has acknowledged a terminal update to the
//! executor, the framework receives this update and no other, even if the agent crashes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use libactor::Time;
use libactor::sim::SimEvent;
use protocol::messages::{AgentCall, AgentEvent, Event, ExecutorEvent};
use protocol::{FrameworkId, TaskId, TaskState, TaskStatus, Uuid};

use super::Invariant;
use crate::Message;
use crate::framework::FollowedMasters;
use crate::message::reported_statuses;

/// Checks the terminal states that frameworks receive.
#[derive(Debug, Default)]
pub struct TaskOutcomes {
    followed_masters: FollowedMasters,
    /// Terminal updates that executors have reported.
    reported: BTreeMap<Uuid, (FrameworkId, TaskId, TaskState)>,
    /// Terminal updates that agents have acknowledged to executors, and the agent.
    acknowledged: BTreeMap<TaskId, (SocketAddr, Uuid, TaskState)>,
    /// Frameworks that checkpoint: their tasks survive a crash of the agent.
    checkpointing: BTreeSet<FrameworkId>,
}

impl TaskOutcomes {
    pub fn new(followed_masters: FollowedMasters) -> Self {
        Self { followed_masters, ..Self::default() }
    }

    fn executor_reported(&mut self, framework_id: &FrameworkId, status: &TaskStatus) {
        if let (true, Some(uuid)) = (status.state.is_terminal(), status.uuid) {
            self.reported.insert(uuid, (framework_id.clone(), status.task_id.clone(), status.state));
        }
    }

    fn framework_received(&self, status: &TaskStatus) {
        let by_agent = status.uuid.is_some() && status.state.is_terminal();
        let Some((_, uuid, outcome)) = self.acknowledged.get(&status.task_id).filter(|_| by_agent) else {
            return;
        };
        let same = status.uuid == Some(*uuid);
        assert!(same, "{} is {outcome} according to its agent, but {status:?} is reported", status.task_id);
    }
}

impl Invariant for TaskOutcomes {
    fn observe(&mut self, _now: Time, event: &SimEvent<'_, Message>) {
        match event {
            SimEvent::Sent {
                message: Message::Executor(call) | Message::ExecutorHttpCall { call, .. },
                ..
            } => {
                for status in reported_statuses(call) {
                    self.executor_reported(&call.framework_id, status);
                }
            }
            SimEvent::Sent { message: Message::AgentEvent(event), .. } => match event {
                AgentEvent::RunTask { framework, .. } => {
                    let id = framework.id.clone().filter(|_| framework.checkpoint);
                    self.checkpointing.extend(id);
                }
                // The agent forgets the task.
                AgentEvent::Acknowledge { task_id, uuid, .. } => {
                    self.acknowledged
                        .retain(|id, (_, acknowledged, _)| id != task_id || acknowledged != uuid);
                }
                _ => {}
            },
            // The agent has lost its state and registers as a new one.
            SimEvent::Sent { from, message: Message::Agent(AgentCall::Register { .. }), .. } => {
                self.acknowledged.retain(|_, (agent, ..)| *agent != from.address());
            }
            SimEvent::Sent { from, message, .. } => {
                let event = match message {
                    Message::ExecutorEvent(event) | Message::ExecutorStream { event: Some(event), .. } => {
                        event
                    }
                    _ => return,
                };
                if let ExecutorEvent::Acknowledged { uuid, .. } = event
                    && let Some((_, task_id, outcome)) = self.reported.get(uuid)
                {
                    self.acknowledged.entry(task_id.clone()).or_insert((from.address(), *uuid, *outcome));
                }
            }
            SimEvent::Delivered { from, to, message } => {
                if let Some(Event::Update(status)) =
                    message.followed_event(from, to, &self.followed_masters.borrow())
                {
                    self.framework_received(status);
                }
            }
            SimEvent::Ended { process } => {
                let reported = &self.reported;
                let checkpointing = &self.checkpointing;
                self.acknowledged.retain(|_, (agent, uuid, _)| {
                    agent != process || reported.get(uuid).is_some_and(|(id, ..)| checkpointing.contains(id))
                });
            }
            SimEvent::Started { .. } => {}
        }
    }
}
