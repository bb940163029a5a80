//! Recent events of the current term, in bounded memory.

use std::collections::BTreeSet;
use std::sync::Arc;

use access::SharedMap;
use libactor::Time;
use protocol::{AgentId, AgentInfo, FrameworkId, TaskId, TaskState};

use super::measurements::UseHistory;
use crate::core::agents::Draining;
use crate::core::{Change, Master};

/// Maximum number of events of tasks, and of all other events. The limits are separate, so that many short tasks do not
/// displace the loss of an agent.
pub(super) const MAX_EVENTS: u64 = 10_000;
/// Maximum length of a name or message in an event or a row, in characters.
const MAX_TEXT_CHARS: usize = 200;

/// Events, and the states of agents from which they follow. Copying it is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timeline {
    /// Number of turns in which the visible state has changed.
    pub(super) version: u64,
    of_tasks: EventRing,
    others: EventRing,
    /// Registered and unreachable agents. The registry limits their number.
    pub(super) agents: SharedMap<AgentId, KnownAgent>,
    /// The agents that the scheduler of jobs has last reported as being in quarantine.
    pub(super) quarantined: Arc<BTreeSet<AgentId>>,
    pub(super) measured: UseHistory,
}

#[derive(Clone, Debug)]
pub(super) struct KnownAgent {
    pub(super) state: &'static str,
    /// Absent if the agent has become unreachable before this term.
    pub(super) info: Option<Arc<AgentInfo>>,
}

#[derive(Clone, Debug, Default)]
struct EventRing {
    events: SharedMap<u64, Arc<TimelineEvent>>,
    next: u64,
}

#[derive(Debug, Default)]
pub(super) struct TimelineEvent {
    pub(super) at: Time,
    /// `task`, `agent`, `framework` or `cluster`.
    pub(super) kind: &'static str,
    /// New state of the subject.
    pub(super) state: &'static str,
    pub(super) name: String,
    pub(super) message: String,
    pub(super) task: Option<TaskId>,
    pub(super) agent: Option<AgentId>,
    pub(super) framework: Option<FrameworkId>,
}

impl TimelineEvent {
    fn new(at: Time, kind: &'static str, name: &str, state: &'static str) -> Self {
        Self { at, kind, state, name: shorten(name).to_owned(), ..Self::default() }
    }

    fn of_task(at: Time, task: &protocol::Task, state: TaskState, message: Option<&str>) -> Self {
        Self {
            message: shorten(message.unwrap_or_default()).to_owned(),
            task: Some(task.task_id.clone()),
            agent: Some(task.agent_id.clone()),
            framework: Some(task.framework_id.clone()),
            ..Self::new(at, "task", &task.name, state.name())
        }
    }
}

impl Timeline {
    /// Starts the events of a term.
    pub(crate) fn new(master: &Master, now: Time) -> Self {
        let unreachable = KnownAgent { state: "unreachable", info: None };
        let agents = master.unreachable_agents().map(|(id, _)| (id.clone(), unreachable.clone())).collect();
        let mut timeline = Self { agents, ..Self::default() };
        timeline.push(TimelineEvent::new(
            now,
            "cluster",
            &format!("Master {}", master.info().hostname),
            "elected",
        ));
        timeline
    }

    /// Records the changes of a turn.
    pub(crate) fn record(&mut self, master: &Master, changes: &[Change], now: Time) {
        self.version += u64::from(!changes.is_empty());
        for change in changes {
            if let Some(event) = self.event_of(master, change, now) {
                self.push(event);
            }
        }
    }

    /// Makes all live pages compute their results again, because the rights of their readers may have changed.
    pub(crate) fn invalidate_results(&mut self) {
        self.version += 1;
    }

    pub(super) fn events(&self) -> impl Iterator<Item = &TimelineEvent> {
        self.others.events.values().chain(self.of_tasks.events.values()).map(|event| &**event)
    }

    fn push(&mut self, event: TimelineEvent) {
        let ring = if event.task.is_some() { &mut self.of_tasks } else { &mut self.others };
        if let Some(oldest) = ring.next.checked_sub(MAX_EVENTS) {
            ring.events.remove(&oldest);
        }
        ring.events.insert(ring.next, Arc::new(event));
        ring.next += 1;
    }

    fn event_of(&mut self, master: &Master, change: &Change, now: Time) -> Option<TimelineEvent> {
        let of_framework = |id: Option<&FrameworkId>, name: &str, state| TimelineEvent {
            framework: id.cloned(),
            ..TimelineEvent::new(now, "framework", name, state)
        };
        match change {
            // Tasks in other states are added when their agents return after a failover.
            Change::TaskAdded(task) if task.state == TaskState::Staging => {
                Some(TimelineEvent::of_task(now, task, task.state, None))
            }
            Change::TaskUpdated { task, status } => {
                Some(TimelineEvent::of_task(now, task, status.state, status.message.as_deref()))
            }
            Change::AgentAdded(id)
            | Change::AgentUpdated(id)
            | Change::AgentRemoved(id)
            | Change::AgentMoved(id) => self.update_agent(master, id, now),
            Change::FrameworkAdded(id) | Change::FrameworkUpdated(id) | Change::FrameworkState(id) => {
                let framework = master.frameworks().get(id)?;
                let state = match change {
                    _ if framework.recovered => "recovered",
                    _ if framework.pid.is_none() => "disconnected",
                    Change::FrameworkState(_) => return None,
                    Change::FrameworkAdded(_) => "subscribed",
                    _ => "updated",
                };
                Some(of_framework(Some(id), &framework.info.name, state))
            }
            Change::FrameworkRemoved(info) => Some(of_framework(info.id.as_ref(), &info.name, "completed")),
            Change::Roles => Some(TimelineEvent::new(now, "cluster", "Quotas and weights", "updated")),
            Change::Maintenance => Some(TimelineEvent::new(now, "cluster", "Maintenance", "updated")),
            _ => None,
        }
    }

    /// Stores the state of an agent, and returns an event if it has changed.
    fn update_agent(&mut self, master: &Master, id: &AgentId, now: Time) -> Option<TimelineEvent> {
        let known = self.agents.get(id);
        let agent = master.agents().get(id);
        let state = match agent {
            Some(agent) => Some(agent_state(
                agent.connected,
                master.is_deactivated(agent),
                master.draining(agent).as_ref(),
            )),
            None => master.is_unreachable(id).then_some("unreachable"),
        };
        if known.map(|known| known.state) == state {
            return None;
        }
        let info = agent.map(|agent| agent.info.clone()).or_else(|| known?.info.clone());
        let name = info.as_ref().map_or(id.as_str(), |info| &info.hostname);
        let event = TimelineEvent::new(now, "agent", name, state.unwrap_or("removed"));
        match state {
            Some(state) => self.agents.insert(id.clone(), KnownAgent { state, info }),
            None => self.agents.remove(id),
        };
        Some(TimelineEvent { agent: Some(id.clone()), ..event })
    }
}

/// Returns the state of a registered agent.
pub(super) fn agent_state(connected: bool, deactivated: bool, draining: Option<&Draining>) -> &'static str {
    match draining {
        _ if !connected => "disconnected",
        Some(draining) if draining.drain.drained => "drained",
        Some(_) => "draining",
        None if deactivated => "deactivated",
        None => "active",
    }
}

/// Returns the start of a text that a framework has chosen.
pub(super) fn shorten(text: &str) -> &str {
    text.char_indices().nth(MAX_TEXT_CHARS).map_or(text, |(end, _)| &text[..end])
}
