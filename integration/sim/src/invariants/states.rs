//! Task states change legally from the framework's point of view, and terminal states are final.

use std::collections::BTreeMap;

use libactor::Time;
use libactor::sim::SimEvent;
use protocol::messages::Event;
use protocol::{Reason, TaskId, TaskState, TaskStatus, Uuid};

use super::Invariant;
use crate::Message;
use crate::framework::FollowedMasters;

/// Checks the task states that frameworks receive.
#[derive(Debug)]
pub struct TaskStates {
    followed_masters: FollowedMasters,
    tasks: BTreeMap<TaskId, ReportedTask>,
}

impl TaskStates {
    pub fn new(followed_masters: FollowedMasters) -> Self {
        Self { followed_masters, tasks: BTreeMap::new() }
    }
}

#[derive(Debug, Default)]
struct ReportedTask {
    /// The newest state that an agent has reported.
    state: Option<TaskState>,
    updates: BTreeMap<Uuid, TaskState>,
    /// The terminal state that a master has reported on its own, if it is final.
    ended_by_master: Option<TaskState>,
}

impl Invariant for TaskStates {
    fn observe(&mut self, _now: Time, event: &SimEvent<'_, Message>) {
        match event {
            SimEvent::Delivered { from, to, message } => {
                let followed_masters = self.followed_masters.borrow();
                let Some(Event::Update(status)) = message.followed_event(from, to, &followed_masters) else {
                    return;
                };
                let task = self.tasks.entry(status.task_id.clone()).or_default();
                match status.uuid {
                    Some(uuid) => task.agent_update(uuid, status),
                    None => task.master_update(status),
                }
            }
            // A new leader does not know which tasks the previous one has reported as terminated: this is not
            // in the registry.
            SimEvent::Started { pid } if pid.name() == "master" => {
                self.tasks.values_mut().for_each(|task| task.ended_by_master = None);
            }
            _ => {}
        }
    }
}

impl ReportedTask {
    /// Checks an update with a UUID, which comes from the task's agent. It may be repeated.
    fn agent_update(&mut self, uuid: Uuid, status: &TaskStatus) {
        let id = &status.task_id;
        let state = status.state;
        if let Some(previous) = self.updates.insert(uuid, state) {
            assert_eq!(previous, state, "update {uuid} of {id} has changed");
            return;
        }
        if let Some(previous) = self.state.replace(state) {
            // An agent answers each reconciliation of a task that it does not know with a new update.
            let repeated = previous == state && status.reason == Some(Reason::Reconciliation);
            assert!(repeated || previous.may_become(state), "{id} changes from {previous} to {state}");
        }
        if let Some(end) = self.ended_by_master {
            assert!(state.is_terminal(), "{id} changes from {end}, which a master has reported, to {state}");
        }
    }

    /// Checks an update without a UUID, which a master sends on its own: for a reconciliation, or for a task
    /// that never reached an agent or whose agent is lost. Its state may be older or newer, but a terminated
    /// task must not become active.
    fn master_update(&mut self, status: &TaskStatus) {
        let id = &status.task_id;
        let state = status.state;
        if let Some(previous) = self.state.filter(|state| state.is_terminal()) {
            let may = state.is_terminal() || state == TaskState::Unknown;
            assert!(may, "{id} changes from {previous} to {state}, which a master reports");
        }
        // Frameworks without PARTITION_AWARE receive TASK_LOST for an unreachable or unknown task, which may come back.
        let is_uncertain = status.unreachable_time.is_some() || status.reason == Some(Reason::Reconciliation);
        if state.is_terminal() && !(state == TaskState::Lost && is_uncertain) {
            self.ended_by_master = Some(state);
        }
    }
}
