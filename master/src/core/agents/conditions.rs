//! The conditions of hosts: those that agents report, and those that follow from the connection and the registry.
//! The feed carries them to the scheduler of jobs, which stores them with their times. Not in Mesos.

use std::sync::Arc;

use api::cluster::{ImpairedHost, ObservedCondition};
use protocol::conditions::{ConditionKind, HostCondition};
use protocol::{AgentId, AgentInfo, Resources};

use super::Agent;
use crate::core::turn::Turn;
use crate::core::{Change, Master};

/// Source: Slurm, whose `sinfo` shows this reason.
const NOT_RESPONDING: &str = "not responding";

impl Agent {
    /// Returns the agent's own reason to accept no tasks.
    pub fn health_problem(&self) -> Option<&String> {
        self.conditions.iter().find(|one| one.kind.blocks_tasks()).map(|one| &one.reason)
    }

    /// Reports whether some GPUs of the agent are out of service.
    pub(super) fn is_degraded(&self) -> bool {
        self.conditions.iter().any(|one| one.kind == ConditionKind::Degraded)
    }
}

impl Master {
    /// Replaces the conditions that an agent has reported.
    pub(super) fn update_conditions(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        reported: &[HostCondition],
    ) {
        let kinds = ConditionKind::ALL.into_iter().filter(|kind| kind.is_reported_by_agent());
        let conditions: Vec<HostCondition> = kinds
            .filter_map(|kind| reported.iter().find(|one| one.kind == kind))
            .map(|one| HostCondition::new(one.kind, &one.reason, one.since))
            .collect();
        let Some(agent) = self.agents.get_mut(id).filter(|agent| agent.conditions != conditions) else {
            return;
        };
        tracing::info!(agent_id = %id, ?conditions, "agent health changed");
        agent.conditions = conditions;
        turn.changed(Change::AgentUpdated(id.clone()));
        self.update_offering(turn, id);
    }

    /// Describes a member of the cluster, unless it is registered and has no condition.
    pub(in crate::core) fn impaired_host(&self, id: &AgentId) -> Option<ImpairedHost> {
        let agent = self.agents.get(id);
        let mut conditions = Vec::new();
        let mut add = |kind, reason: &str, since| {
            conditions.push(ObservedCondition { kind, reason: reason.to_owned(), since })
        };
        let refusal = self.refused_agents.get(id);
        if let Some(release) = refusal {
            add(ConditionKind::OtherRelease, &release.reason(), None);
        }
        let info = if let Some(agent) = agent {
            for own in &agent.conditions {
                add(own.kind, &own.reason, Some(own.since));
            }
            if !agent.connected && refusal.is_none() {
                add(ConditionKind::Disconnected, NOT_RESPONDING, None);
            }
            agent.info.clone()
        } else if let Some(admitted) = self.registry.admitted.get(id) {
            if self.silent_hosts.is_late(id) {
                add(ConditionKind::Disconnected, NOT_RESPONDING, None);
            } else if refusal.is_none() {
                return Some(ImpairedHost { info: admitted.info.clone(), is_registered: false, conditions });
            }
            admitted.info.clone()
        } else {
            let record = self.registry.unreachable.get(id)?;
            let host = record.host.as_ref()?;
            add(ConditionKind::Unreachable, NOT_RESPONDING, Some(record.since));
            Arc::new(AgentInfo::new(host.name.clone(), host.port, Resources::new()))
        };
        if self.registry.drain(id).is_some() {
            add(ConditionKind::Draining, "being drained", None);
        } else if self.registry.is_deactivated(id) {
            add(ConditionKind::Deactivated, "deactivated", None);
        }
        (!conditions.is_empty()).then_some(ImpairedHost { info, is_registered: agent.is_some(), conditions })
    }
}
