//! Follows the master's reports about impaired hosts: stores their conditions, and retains the hosts that are away.

use std::collections::BTreeSet;

use api::cluster::{AgentCapacity, ClusterUpdate, ImpairedHost, ObservedCondition};
use libactor::Time;
use protocol::conditions::{ConditionKind, HostCondition};
use protocol::{AgentId, UnixTime};

use super::{Fleet, Host, ip_of};
use crate::limits::{MAX_HOST_RECORD_BYTES, MAX_INVENTORY_BYTES};
use crate::store::{HostRecord, Table, Tables, record_bytes};

pub(super) type HostTable = Table<AgentId, HostRecord>;

/// Replaces the record of a host, and persists it if there is room.
fn store_record(records: &mut HostTable, id: &AgentId, record: HostRecord) {
    if record_bytes(id, &record) <= MAX_HOST_RECORD_BYTES && records.total_bytes() < MAX_INVENTORY_BYTES {
        records.insert(id.clone(), record);
    } else {
        tracing::warn!(agent_id = %id, "host record not stored: it is too large, or too many hosts have conditions");
        records.insert_in_memory(id.clone(), record);
    }
}

/// Returns the new record of a host, if its conditions have changed. Those that it has already retain their times.
fn changed_record(
    records: &HostTable,
    id: &AgentId,
    described: &AgentCapacity,
    ip: String,
    report: &ImpairedHost,
    now: UnixTime,
) -> Option<HostRecord> {
    let old = records.get(id).map_or(&[][..], |record| &record.conditions);
    let with_time = |new: &ObservedCondition| {
        let stored = old.iter().find(|one| one.kind == new.kind).map(|one| one.since);
        HostCondition::new(new.kind, &new.reason, stored.or(new.since).unwrap_or(now).min(now))
    };
    // The last complaints of an agent may explain why it is away.
    let retained = old.iter().filter(|one| !report.is_registered && one.kind.is_reported_by_agent());
    let conditions: Vec<HostCondition> =
        retained.cloned().chain(report.conditions.iter().map(with_time)).collect();
    (conditions != old).then(|| HostRecord {
        info: described.info.clone(),
        gpus: described.gpus.clone(),
        conditions,
        ip,
    })
}

impl Fleet {
    /// Applies the impaired hosts of an update. Its agents must follow later, so that those that leave are still described.
    pub(crate) fn update_inventory(
        &mut self,
        records: &mut HostTable,
        update: &mut ClusterUpdate,
        now: Time,
    ) {
        let mut reports = std::mem::take(&mut update.impaired_hosts);
        if update.is_complete {
            self.down_machines = std::mem::take(&mut update.down_machines);
            let removed = self.hosts.keys().filter(|id| !update.agents.contains_key(*id));
            for id in records.keys().chain(self.absent.keys()).chain(removed) {
                reports.entry(id.clone()).or_default();
            }
        }
        for (id, mut report) in reports {
            self.overdue.remove(&id);
            self.in_maintenance.remove(&id);
            if report.is_none() && update.agents.get(&id).is_none_or(Option::is_none) {
                report = self.maintenance_report(records, &id);
                self.in_maintenance.extend(report.is_some().then(|| id.clone()));
            }
            let Some(report) = report else {
                self.absent.remove(&id);
                records.remove(&id);
                continue;
            };
            let current = update.agents.get(&id).cloned().flatten();
            let described = current.unwrap_or_else(|| self.last_description(records, &id, &report));
            let ip = self.last_ip(records, &id);
            // A new leader knows nothing about the host yet, so the stored conditions remain.
            if !report.conditions.is_empty()
                && let Some(record) =
                    changed_record(records, &id, &described, ip, &report, UnixTime(now.as_nanos()))
            {
                store_record(records, &id, record);
            }
            if report.conditions.iter().any(|one| one.kind == ConditionKind::Overdue) {
                self.overdue.insert(id.clone());
            }
            if report.is_registered {
                self.absent.remove(&id);
            } else {
                self.absent.insert(id.clone(), Host::new(id, described, Vec::new()));
            }
        }
        self.end_maintenance(records, update, now);
    }

    /// Describes the hardware of a host from the newest source that has it.
    fn last_description(&self, records: &HostTable, id: &AgentId, report: &ImpairedHost) -> AgentCapacity {
        let mut described = AgentCapacity::idle(report.info.clone(), String::new());
        described.connected = false;
        if let Some(host) = self.hosts.get(id).or_else(|| self.absent.get(id)) {
            described.info = host.capacity.info.clone();
            described.gpus.clone_from(&host.capacity.gpus);
        } else if let Some(record) = records.get(id) {
            described.info = record.info.clone();
            described.gpus.clone_from(&record.gpus);
        }
        described
    }

    /// Returns the IP address of a host from the newest source that has it, or else an empty string.
    fn last_ip(&self, records: &HostTable, id: &AgentId) -> String {
        match self.hosts.get(id) {
            Some(host) => ip_of(&host.capacity.address),
            None => records.get(id).map(|record| record.ip.clone()).unwrap_or_default(),
        }
    }

    /// Returns the hosts that are away, without those that have returned as new agents.
    fn absent_hosts(&self) -> impl Iterator<Item = &Host> {
        let by_name = self.by_value("hostname");
        let mut listed = BTreeSet::new();
        self.absent.values().filter(move |host| {
            let mut namesakes = by_name.get(&host.info().hostname).into_iter().flatten();
            !namesakes.any(|id| self.hosts[id].info().port == host.info().port)
                && listed.insert((&host.info().hostname, host.info().port))
        })
    }

    /// Returns all hosts of the cluster, including those that are away.
    pub(crate) fn inventory(&self) -> impl Iterator<Item = &Host> {
        self.all().chain(self.absent_hosts())
    }

    /// Returns the hosts of the inventory that accept no tasks at present.
    pub(crate) fn closed_hosts(&self) -> impl Iterator<Item = &Host> {
        self.closed.iter().map(|id| &self.hosts[id]).chain(self.absent_hosts())
    }

    pub(crate) fn is_absent(&self, host: &Host) -> bool {
        !host.capacity.connected && self.absent.contains_key(&host.id)
    }

    /// Returns a host as it will be after its return, if its agent still has the usual time to find a new leader.
    pub(crate) fn expected_host(&self, host: &Host, tables: &Tables) -> Option<Host> {
        use ConditionKind::{Disconnected, Maintenance, OtherRelease, Unreachable};
        let conditions = tables.conditions_of(&host.id);
        let is_away = conditions
            .iter()
            .any(|one| matches!(one.kind, Disconnected | Unreachable | Maintenance | OtherRelease));
        if is_away || !self.is_absent(host) {
            return None;
        }
        let capacity = AgentCapacity { connected: true, ..host.capacity.clone() };
        let mut expected = Host::new(host.id.clone(), capacity, self.bookings_on(&host.id).to_vec());
        expected.is_usable = !conditions.iter().any(|one| one.kind.blocks_tasks());
        Some(expected)
    }

    /// Reports whether any agent still has the usual time to find a new leader.
    pub(crate) fn expects_hosts(&self, tables: &Tables) -> bool {
        self.absent_hosts().any(|host| self.expected_host(host, tables).is_some())
    }

    /// Returns the agents on which a step hangs.
    pub(crate) fn overdue_agents(&self) -> impl Iterator<Item = &AgentId> {
        self.overdue.iter()
    }
}
