//! Retains the hosts that are down for maintenance. As in Mesos, the master removes their agents, so only the stored records
//! still describe these hosts.
//!
//! ```text
//!   registered ── machine goes down ──► Maintenance ── machine is up ──► also Disconnected ──► record removed
//! ```
//!
//! The record is removed when the host has a new agent, or after [`RETURN_FROM_MAINTENANCE`]. The master no longer knows the old
//! agent, so the end of the maintenance is also the operator's way to remove such a host.

use std::collections::BTreeSet;

use api::cluster::{ClusterUpdate, ImpairedHost, ObservedCondition};
use libactor::Time;
use protocol::AgentId;
use protocol::conditions::ConditionKind;

use super::inventory::HostTable;
use super::{Fleet, ip_of};
use crate::limits::RETURN_FROM_MAINTENANCE;
use crate::store::HostRecord;

impl Fleet {
    /// Reports whether a host is on a machine that is down.
    fn is_down(&self, hostname: &str, ip: &str) -> bool {
        self.down_machines.iter().any(|machine| {
            (machine.hostname.is_empty() || machine.hostname.eq_ignore_ascii_case(hostname))
                && (machine.ip.is_empty() || machine.ip == ip)
        })
    }

    /// Describes the host of an agent that the master has removed, if maintenance was the reason.
    pub(super) fn maintenance_report(&self, records: &HostTable, id: &AgentId) -> Option<ImpairedHost> {
        let condition =
            |kind, reason: &str| ObservedCondition { kind, reason: reason.to_owned(), since: None };
        let mut conditions = vec![condition(ConditionKind::Maintenance, "down for maintenance")];
        if let Some(host) = self.hosts.get(id) {
            let is_down = self.is_down(&host.info().hostname, &ip_of(&host.capacity.address));
            let info = host.capacity.info.clone();
            return is_down.then_some(ImpairedHost { info, is_registered: false, conditions });
        }
        let record =
            records.get(id).filter(|record| record.condition(ConditionKind::Maintenance).is_some())?;
        if !self.is_down(&record.info.hostname, &record.ip) {
            conditions.push(condition(ConditionKind::Disconnected, "not started after its maintenance"));
        }
        Some(ImpairedHost { info: record.info.clone(), is_registered: false, conditions })
    }

    /// Removes the records of the hosts that have new agents in an update, or have had enough time to start them.
    pub(super) fn end_maintenance(&mut self, records: &mut HostTable, update: &ClusterUpdate, now: Time) {
        if self.in_maintenance.is_empty() {
            return;
        }
        let agents = update.agents.values().flatten();
        let registered: BTreeSet<_> = agents.map(|agent| (&agent.info.hostname, agent.info.port)).collect();
        let is_over = |record: &HostRecord| {
            let awaited = record.condition(ConditionKind::Disconnected);
            registered.contains(&(&record.info.hostname, record.info.port))
                || awaited.is_some_and(|one| Time::from_nanos(one.since.0) + RETURN_FROM_MAINTENANCE <= now)
        };
        let ended: Vec<AgentId> =
            self.in_maintenance.iter().filter(|id| records.get(*id).is_none_or(is_over)).cloned().collect();
        for id in &ended {
            self.in_maintenance.remove(id);
            self.absent.remove(id);
            records.remove(id);
        }
    }
}
