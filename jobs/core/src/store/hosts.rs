//! The inventory of the hosts that have conditions. The registry describes the other hosts, so they need no record.

use std::sync::Arc;

use libactor::Time;
use protocol::conditions::{ConditionKind, HostCondition};
use protocol::gpus::GpuStock;
use protocol::{AgentId, AgentInfo, UnixTime};
use serde::{Deserialize, Serialize};

use super::records::Tables;
use crate::time::format_briefly;

/// A host with conditions. The record remains until the host recovers, or an operator removes it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HostRecord {
    /// The last description, by which jobs are admitted while the host is away.
    pub(crate) info: Arc<AgentInfo>,
    /// Empty if the host has no GPUs, or has failed together with the leader that knew their models.
    pub(crate) gpus: Vec<GpuStock>,
    pub(crate) conditions: Vec<HostCondition>,
    /// The last IP address of the agent, by which a maintenance may name the host. Empty if it is unknown.
    #[serde(default)]
    pub(crate) ip: String,
}

impl HostRecord {
    pub(crate) fn condition(&self, kind: ConditionKind) -> Option<&HostCondition> {
        self.conditions.iter().find(|one| one.kind == kind)
    }
}

impl Tables {
    /// Returns the conditions of a host, the most serious one first.
    pub fn conditions_of(&self, id: &AgentId) -> Vec<HostCondition> {
        let mut conditions = self.hosts.get(id).map(|host| host.conditions.clone()).unwrap_or_default();
        // A quarantine has a table of its own, because its record outlasts the condition as a probation.
        if let Some(quarantine) = self.quarantines.get(id).filter(|one| !one.is_probation) {
            let since = UnixTime((quarantine.until - quarantine.length).as_nanos());
            conditions.push(HostCondition::new(ConditionKind::Quarantined, "launches keep failing", since));
        }
        conditions.sort_by_key(|one| ConditionKind::ALL.iter().rev().position(|kind| *kind == one.kind));
        conditions
    }

    /// Returns the conditions of all hosts.
    pub fn conditions(&self) -> impl Iterator<Item = (&AgentId, HostCondition)> {
        let further = self.quarantines.keys().filter(|id| !self.hosts.contains_key(*id));
        let ids = self.hosts.keys().chain(further);
        ids.flat_map(|id| self.conditions_of(id).into_iter().map(move |condition| (id, condition)))
    }

    /// Returns the most serious condition that keeps tasks off a host.
    pub(crate) fn blocking_condition(&self, id: &AgentId) -> Option<HostCondition> {
        self.conditions_of(id).into_iter().find(|one| one.kind.blocks_tasks())
    }

    /// Returns the condition of a host on which a step hangs.
    pub(crate) fn overdue_condition(&self, id: &AgentId) -> Option<HostCondition> {
        self.conditions_of(id).into_iter().find(|one| one.kind == ConditionKind::Overdue)
    }

    /// Returns the rest of a sentence about a host that accepts no tasks.
    pub(crate) fn describe_closed_host(&self, id: &AgentId) -> String {
        let Some(HostCondition { kind, reason, since }) = self.blocking_condition(id) else {
            return "accepts no tasks at present".to_owned();
        };
        let since = format_briefly(Time::from_nanos(since.0));
        if kind.is_reported_by_agent() {
            format!("has been {kind} since {since} ({reason})")
        } else if kind == ConditionKind::OtherRelease {
            reason
        } else if kind == ConditionKind::Maintenance {
            format!("has been down for maintenance since {since}")
        } else {
            format!("has been {kind} since {since}")
        }
    }
}
