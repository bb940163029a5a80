//! Each status update reaches its framework at least once, and the updates of a task arrive in order.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use protocol::messages::{AgentCall, AgentEvent, Call, Event, SchedulerCall};
use protocol::{FrameworkId, Task, TaskId, Uuid};

use super::{Invariant, ensure};
use crate::framework::FollowedMasters;
use crate::history::{Excuse, SharedHistory};
use crate::{GroupMessage, Message, SimulatedCluster};

/// Tracks updates on their way from agents to frameworks.
#[derive(Debug, Default)]
pub struct StatusUpdates {
    history: SharedHistory,
    followed_masters: FollowedMasters,
    streams: BTreeMap<TaskId, UpdateStream>,
    /// Tasks with an update that a master has acknowledged on behalf of the framework.
    undelivered: Vec<(FrameworkId, TaskId)>,
    /// Number of the first entries of `undelivered` that stem from earlier leaders.
    inherited: usize,
    /// Tasks among these that an agent has presented to a later leader as active.
    revived: BTreeSet<TaskId>,
    /// The updates that masters have acknowledged on behalf of a framework.
    acknowledged_by_master: BTreeSet<Uuid>,
    /// Frameworks that checkpoint: their updates survive a crash of the agent.
    checkpointing: BTreeSet<FrameworkId>,
}

#[derive(Debug, Default)]
struct UpdateStream {
    /// Updates in the order in which they were first sent.
    sent: Vec<SentUpdate>,
    delivered: BTreeSet<Uuid>,
    /// Index of the newest update that the framework has received.
    newest_delivered: usize,
    acknowledged: BTreeSet<Uuid>,
}

#[derive(Debug)]
struct SentUpdate {
    uuid: Uuid,
    framework_id: FrameworkId,
    /// The agent that must deliver the update; `None` once the update was lost with the agent.
    agent: Option<Pid>,
}

impl UpdateStream {
    fn has_sent(&self, uuid: Uuid) -> bool {
        self.sent.iter().any(|sent| sent.uuid == uuid)
    }
}

impl Invariant for StatusUpdates {
    fn observe(&mut self, _now: Time, event: &SimEvent<'_, Message>) {
        match event {
            SimEvent::Sent { from, message: Message::Agent(AgentCall::Update(update)), .. } => {
                let uuid = update.status.uuid.expect("an agent's update must have a UUID");
                let stream = self.streams.entry(update.status.task_id.clone()).or_default();
                if stream.sent.iter().all(|sent| sent.uuid != uuid) {
                    let framework_id = update.framework_id.clone();
                    stream.sent.push(SentUpdate { uuid, framework_id, agent: Some((*from).clone()) });
                }
            }
            // The agent has lost its state and registers as a new one.
            SimEvent::Sent { from, message: Message::Agent(AgentCall::Register { .. }), .. } => {
                self.agent_ended(from.address(), true);
            }
            SimEvent::Sent { message: Message::Group(GroupMessage::Lead { .. }), .. } => {
                self.inherited = self.undelivered.len();
            }
            SimEvent::Delivered { message: Message::Agent(AgentCall::Reregister { tasks, .. }), .. } => {
                self.agent_reregistered(tasks);
            }
            SimEvent::Sent { message, .. } => {
                if let Message::AgentEvent(AgentEvent::RunTask { framework, .. }) = message {
                    self.checkpointing.extend(framework.id.clone().filter(|_| framework.checkpoint));
                }
                if let Some(SchedulerCall { call: Call::Acknowledge { task_id, uuid, .. }, .. }) =
                    message.scheduler_call()
                {
                    // Some frameworks acknowledge updates that do not exist.
                    if let Some(stream) = self.streams.get_mut(task_id).filter(|it| it.has_sent(*uuid)) {
                        assert!(
                            stream.delivered.contains(uuid),
                            "{uuid} of {task_id} is acknowledged before its delivery"
                        );
                        stream.acknowledged.insert(*uuid);
                    }
                }
            }
            SimEvent::Delivered { message: Message::AgentEvent(event), .. } => {
                if let AgentEvent::Acknowledge { framework_id, task_id, uuid } = event
                    && let Some(stream) = self.streams.get(task_id).filter(|it| it.has_sent(*uuid))
                    && !stream.acknowledged.contains(uuid)
                {
                    self.acknowledged_by_master.insert(*uuid);
                    self.undelivered.push((framework_id.clone(), task_id.clone()));
                }
            }
            SimEvent::Delivered { from, to, message } => {
                let event = message.followed_event(from, to, &self.followed_masters.borrow()).cloned();
                if let Some(Event::Update(status)) = event
                    && let Some(uuid) = status.uuid
                {
                    self.delivered(&status.task_id, uuid);
                }
            }
            SimEvent::Ended { process } => self.agent_ended(*process, false),
            _ => {}
        }
    }

    fn converged(&self, cluster: &SimulatedCluster) -> Result<(), String> {
        // A framework that has received a terminal state does not need the earlier updates.
        for (framework_id, task_id) in &self.undelivered {
            let obsolete = !cluster.is_current(framework_id)
                || cluster.is_trusting(framework_id)
                || cluster.is_terminal_to_framework(task_id)
                || self.revived.contains(task_id);
            ensure!(obsolete, "an update of {task_id} was acknowledged, but not by its framework");
        }
        let must_be_delivered = |sent: &SentUpdate| {
            let acknowledged_by_master = self.acknowledged_by_master.contains(&sent.uuid);
            sent.agent.is_some() && !acknowledged_by_master && cluster.is_current(&sent.framework_id)
        };
        for (task_id, stream) in &self.streams {
            for sent in stream.sent.iter().filter(|sent| must_be_delivered(sent)) {
                let delivered =
                    stream.delivered.contains(&sent.uuid) || cluster.is_terminal_to_framework(task_id);
                ensure!(delivered, "update {} of {task_id} has not reached its framework", sent.uuid);
            }
        }
        Ok(())
    }
}

impl StatusUpdates {
    pub fn new(history: SharedHistory, followed_masters: FollowedMasters) -> Self {
        Self { history, followed_masters, ..Self::default() }
    }

    /// A new leader does not know which tasks the previous one has reported as terminated: this is not in the registry.
    fn agent_reregistered(&mut self, tasks: &[Task]) {
        for task in tasks.iter().filter(|task| !task.state.is_terminal()) {
            let is_inherited = self.undelivered[..self.inherited].iter().any(|(_, id)| *id == task.task_id);
            if is_inherited && self.revived.insert(task.task_id.clone()) {
                self.history.borrow().excuse(Excuse::TaskRevived);
            }
        }
    }

    /// Handles the end of an agent's process, or the loss of its whole state.
    fn agent_ended(&mut self, process: SocketAddr, state_lost: bool) {
        for sent in self.streams.values_mut().flat_map(|stream| &mut stream.sent) {
            let lost = state_lost || !self.checkpointing.contains(&sent.framework_id);
            if lost && sent.agent.as_ref().is_some_and(|agent| agent.address() == process) {
                sent.agent = None;
            }
        }
    }

    fn delivered(&mut self, task_id: &TaskId, uuid: Uuid) {
        let stream = self.streams.entry(task_id.clone()).or_default();
        let index = stream.sent.iter().position(|sent| sent.uuid == uuid);
        let Some(index) = index else { panic!("no agent has sent update {uuid} of {task_id}") };
        if stream.delivered.insert(uuid) {
            assert!(index >= stream.newest_delivered, "update {uuid} of {task_id} arrives after a later one");
            stream.newest_delivered = index;
        }
    }
}
