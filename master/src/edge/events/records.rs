//! Encoding of events.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::wire::v1::master::response::get_agents;
use protocol::wire::v1::master::{Event, event};
use protocol::wire::{self, Format, convert, recordio};
use protocol::{AgentId, FrameworkId};

use crate::core::{Change, Master};
use crate::edge::usage::AgentUsage;
use crate::edge::view_rights::ViewRights;
use crate::edge::{messages, mirror};

/// An event, encoded on demand in each format.
#[derive(Debug)]
pub(super) struct EventRecords {
    event: Option<Event>,
    json: Option<Bytes>,
    protobuf: Option<Bytes>,
}

impl EventRecords {
    /// Creates the event for a change. It is empty if the change is not published, or its subject no longer exists.
    pub(super) fn of(master: &Master, change: &Change) -> Self {
        Self { event: event_of(master, change), json: None, protobuf: None }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.event.is_none()
    }

    /// Returns the encoded record.
    pub(super) fn in_format(&mut self, format: Format) -> Bytes {
        let made = match format {
            Format::Json => &mut self.json,
            Format::Protobuf => &mut self.protobuf,
        };
        let event = &self.event;
        made.get_or_insert_with(|| event.as_ref().map_or_else(Bytes::new, |event| record(format, event)))
            .clone()
    }
}

/// Agents and frameworks that were added and removed within a turn. Neither event is published.
#[derive(Debug, Default)]
pub(super) struct SkippedEvents {
    agents: BTreeSet<AgentId>,
    frameworks: BTreeSet<FrameworkId>,
}

impl SkippedEvents {
    /// Returns whether to skip a change; `empty` means that it has no event.
    pub(super) fn skips(&mut self, change: &Change, empty: bool) -> bool {
        match change {
            Change::AgentAdded(id) if empty => {
                self.agents.insert(id.clone());
            }
            Change::FrameworkAdded(id) if empty => {
                self.frameworks.insert(id.clone());
            }
            Change::AgentRemoved(id) => return empty || self.agents.remove(id),
            Change::FrameworkRemoved(info) => {
                return empty || info.id.as_ref().is_some_and(|id| self.frameworks.remove(id));
            }
            _ => {}
        }
        empty
    }
}

/// Returns an encoded heartbeat.
pub(crate) fn heartbeat(format: Format) -> Bytes {
    record(format, &Event { r#type: Some(event::Type::Heartbeat.into()), ..Event::default() })
}

fn record(format: Format, event: &Event) -> Bytes {
    recordio::record(&wire::encode(format, event))
}

/// Returns the record for an added agent if it has resources of roles that a subscriber may not see.
pub(super) fn restricted_agent(
    master: &Master,
    change: &Change,
    rights: &ViewRights,
    format: Format,
) -> Option<Bytes> {
    let Change::AgentAdded(id) = change else { return None };
    let agent = master.agents().get(id)?;
    let (view, hidden) = rights.agent(&mirror::agent_view(master, agent))?;
    let usage = AgentUsage::of(master, agent).without_roles(&hidden);
    Some(record(format, &agent_added(messages::agent(&view, &usage))))
}

fn agent_added(agent: get_agents::Agent) -> Event {
    let agent_added = Some(event::AgentAdded { agent });
    Event { r#type: Some(event::Type::AgentAdded.into()), agent_added, ..Event::default() }
}

fn event_of(master: &Master, change: &Change) -> Option<Event> {
    let of = |kind: event::Type| Event { r#type: Some(kind.into()), ..Event::default() };
    Some(match change {
        Change::TaskAdded(task) => {
            let role = messages::role_of(master, task);
            let added = event::TaskAdded { task: messages::task(task, &role) };
            Event { task_added: Some(added), ..of(event::Type::TaskAdded) }
        }
        Change::TaskUpdated { task, status } => {
            let updated = event::TaskUpdated {
                framework_id: (&task.framework_id).into(),
                status: convert::task_status_to_wire(status),
                state: task.state.number().into(),
            };
            Event { task_updated: Some(updated), ..of(event::Type::TaskUpdated) }
        }
        Change::AgentAdded(id) => {
            let agent = master.agents().get(id)?;
            agent_added(messages::agent(&mirror::agent_view(master, agent), &AgentUsage::of(master, agent)))
        }
        Change::AgentRemoved(id) => {
            let removed = event::AgentRemoved { agent_id: id.into() };
            Event { agent_removed: Some(removed), ..of(event::Type::AgentRemoved) }
        }
        Change::FrameworkAdded(id) => {
            let framework = messages::framework_event(master, id)?;
            let added = event::FrameworkAdded { framework };
            Event { framework_added: Some(added), ..of(event::Type::FrameworkAdded) }
        }
        Change::FrameworkUpdated(id) => {
            let framework = messages::framework_event(master, id)?;
            let updated = event::FrameworkUpdated { framework };
            Event { framework_updated: Some(updated), ..of(event::Type::FrameworkUpdated) }
        }
        Change::FrameworkRemoved(info) => {
            let removed = event::FrameworkRemoved { framework_info: convert::framework_info_to_wire(info) };
            Event { framework_removed: Some(removed), ..of(event::Type::FrameworkRemoved) }
        }
        Change::FrameworkState(_)
        | Change::FrameworkForgotten(_)
        | Change::FrameworkRestored(_)
        | Change::AgentUpdated(_)
        | Change::AgentMoved(_)
        | Change::TaskMoved(..)
        | Change::Executor(..)
        | Change::Offer(..)
        | Change::Roles
        | Change::Maintenance => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_is_not_published_without_its_addition() {
        let added = |id: &str| Change::AgentAdded(id.into());
        let removed = |id: &str| Change::AgentRemoved(id.into());
        let mut untold = SkippedEvents::default();
        assert!(!untold.skips(&removed("a"), false));
        assert!(untold.skips(&added("a"), true));
        assert!(untold.skips(&removed("a"), false));
        assert!(!untold.skips(&added("b"), false));
        assert!(!untold.skips(&removed("b"), false));
        let framework = protocol::FrameworkInfo { id: Some("f".into()), ..protocol::FrameworkInfo::new("f") };
        assert!(untold.skips(&Change::FrameworkAdded("f".into()), true));
        assert!(untold.skips(&Change::FrameworkRemoved(framework.clone()), false));
        assert!(!untold.skips(&Change::FrameworkRemoved(framework), false));
    }
}
