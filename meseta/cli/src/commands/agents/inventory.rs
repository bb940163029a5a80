//! Agents of a cluster: the registered ones as the leading master lists them, and the others as its registry
//! holds them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::Context as _;
use api::ErrorCode;
use api::jobs::{AgentNotices, ConditionNotice, OutageNotice, QuarantineNotice};
use api::mesos::{AgentSummary, Amounts, DrainPhase, DrainSummary, RegistryAgent, RegistryAgents};
use client::Client;
use protocol::AgentId;
use protocol::conditions::ConditionKind;

use crate::exit::{not_found, usage};
use crate::output::single_line;
use crate::output::units::date;

/// Number of agents that the message about an ambiguous name lists.
const MAX_EXAMPLES: usize = 5;

/// All agents that the leading master knows.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Inventory {
    /// Agents that are registered or may reregister.
    pub agents: BTreeMap<AgentId, KnownAgent>,
    /// Agents that are marked gone.
    pub gone: BTreeSet<AgentId>,
    pub outages: Vec<OutageNotice>,
}

/// An agent that is registered or may reregister. Its text is the ID with the host name, for messages.
#[derive(Clone, Debug, PartialEq)]
pub struct KnownAgent {
    pub id: AgentId,
    /// Absent if the registry no longer has it.
    pub hostname: Option<String>,
    /// Absent if the registry no longer has it.
    pub port: Option<u16>,
    /// The release of a registered agent of Meseta.
    pub version: Option<String>,
    pub connection: AgentConnection,
    /// Whether an operator has deactivated the agent.
    pub deactivated: bool,
    pub drain: Option<DrainSummary>,
    /// The complaint of the agent's health program.
    pub health_problem: Option<String>,
    pub quarantine: Option<QuarantineNotice>,
    /// The most serious condition is first. Empty if the scheduler of jobs does not respond.
    pub conditions: Vec<ConditionNotice>,
    /// The first service that the agent's drain waits for.
    pub awaited_move: Option<String>,
    /// Number of tasks that have not terminated. Absent unless the agent is registered.
    pub tasks: Option<u64>,
    pub total: Amounts,
    pub used: Amounts,
    pub attributes: Amounts,
}

/// Connection of an agent to the leading master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgentConnection {
    /// Registered, and its resources are offered.
    Active,
    /// Registered, but disconnected or not offered.
    Inactive,
    /// Not registered since the master was elected, and not yet timed out.
    Awaited,
    Unreachable,
}

/// Agents that a command needs to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InventoryScope {
    All,
    /// Only the registered agents if ACLs hide the registry from this user.
    Visible,
}

impl Inventory {
    /// Reads the agents from the leading master.
    ///
    /// # Errors
    /// No master leads, or the user may not see these agents.
    pub fn read(client: &Client, scope: InventoryScope) -> anyhow::Result<Self> {
        let mut inventory = Self::read_without_notices(client, scope)?;
        // Operators need the list most when something is broken, so it must not depend on the scheduler of jobs.
        if let Ok(notices) = client.without_retries().agent_notices() {
            inventory.add_notices(notices);
        }
        Ok(inventory)
    }

    /// Like [`Self::read`], but does not ask the scheduler of jobs for conditions, quarantines and outages.
    ///
    /// # Errors
    /// No master leads, or the user may not see these agents.
    pub fn read_without_notices(client: &Client, scope: InventoryScope) -> anyhow::Result<Self> {
        let registered = client.summary().context("cannot list the agents")?.agents;
        let registry = match client.registry_agents() {
            Err(error) if error.code() == ErrorCode::Forbidden && scope == InventoryScope::Visible => {
                RegistryAgents::default()
            }
            registry => registry.context("cannot read the registry")?,
        };
        Ok(Self::new(registered, registry))
    }

    /// Adds the conditions, quarantines and outages that the scheduler of jobs has reported.
    pub fn add_notices(&mut self, notices: AgentNotices) {
        self.outages = notices.outages;
        for notice in notices.conditions {
            // Users who may not read the registry learn of absent agents only here.
            if !self.gone.contains(&notice.agent_id)
                && let Some(absent) = KnownAgent::of_notice(&notice)
            {
                self.agents.entry(absent.id.clone()).or_insert(absent);
            }
            if let Some(agent) = self.agents.get_mut(&notice.agent_id) {
                agent.conditions.push(notice);
            }
        }
        for notice in notices.quarantines {
            if let Some(agent) = self.agents.get_mut(&notice.agent_id) {
                agent.quarantine = Some(notice);
            }
        }
        for notice in notices.moves {
            if let Some(agent) = self.agents.get_mut(&notice.agent_id) {
                agent.awaited_move.get_or_insert(notice.message);
            }
        }
    }

    fn new(registered: Vec<AgentSummary>, registry: RegistryAgents) -> Self {
        let registered = registered.into_iter().map(KnownAgent::registered);
        let awaited =
            registry.admitted.into_iter().map(|agent| KnownAgent::absent(agent, AgentConnection::Awaited));
        let unreachable = registry
            .unreachable
            .into_iter()
            .map(|agent| KnownAgent::absent(agent, AgentConnection::Unreachable));
        let mut agents = BTreeMap::new();
        for agent in registered.chain(awaited).chain(unreachable) {
            agents.entry(agent.id.clone()).or_insert(agent);
        }
        Self { agents, gone: registry.gone.into_iter().collect(), outages: Vec::new() }
    }

    /// Finds an agent by its ID or the short form of that, the start or end of its ID (`S3` or `3`), its host
    /// name or the number in that, or `host:port`.
    ///
    /// # Errors
    /// No agent matches, or several do.
    pub fn find(&self, name: &str) -> anyhow::Result<&KnownAgent> {
        if let Some(agent) = self.agents.get(&AgentId::from(name)) {
            return Ok(agent);
        }
        let found: Vec<&KnownAgent> = self.agents.values().filter(|agent| agent.matches(name)).collect();
        match found[..] {
            [agent] => Ok(agent),
            [] => Err(not_found(format!("unknown host '{name}'; 'meseta host list' lists all hosts"))),
            _ => {
                let examples: Vec<String> =
                    found.iter().take(MAX_EXAMPLES).map(ToString::to_string).collect();
                let more = if found.len() > examples.len() { ", ..." } else { "" };
                Err(usage(format!(
                    "'{name}' matches {} hosts ({}{more}); give one of these IDs",
                    found.len(),
                    examples.join(", "),
                )))
            }
        }
    }
}

/// Returns 7 for `node-07.example.org`, and nothing for IP addresses.
fn number_of(host: &str) -> Option<u16> {
    let name = host.split('.').next().filter(|_| host.parse::<std::net::IpAddr>().is_err())?;
    name.rsplit(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok()
}

impl KnownAgent {
    fn registered(agent: AgentSummary) -> Self {
        Self {
            tasks: Some(agent.active_tasks()),
            id: agent.id,
            hostname: Some(agent.hostname),
            port: Some(agent.port),
            connection: if agent.active { AgentConnection::Active } else { AgentConnection::Inactive },
            deactivated: agent.deactivated,
            drain: agent.drain_info,
            version: agent.meseta_version,
            health_problem: agent.health_problem,
            quarantine: None,
            conditions: Vec::new(),
            awaited_move: None,
            total: agent.resources,
            used: agent.used_resources,
            attributes: agent.attributes,
        }
    }

    /// Returns the agent of a condition that shows its absence.
    fn of_notice(notice: &ConditionNotice) -> Option<Self> {
        let connection = match notice.kind {
            ConditionKind::Unreachable => AgentConnection::Unreachable,
            ConditionKind::Disconnected | ConditionKind::Maintenance | ConditionKind::OtherRelease => {
                AgentConnection::Awaited
            }
            _ => return None,
        };
        let agent = RegistryAgent {
            id: notice.agent_id.clone(),
            hostname: notice.hostname.clone(),
            port: notice.port,
            deactivated: false,
            drain_info: None,
        };
        Some(Self::absent(agent, connection))
    }

    fn absent(agent: RegistryAgent, connection: AgentConnection) -> Self {
        Self {
            id: agent.id,
            hostname: agent.hostname,
            port: agent.port,
            connection,
            deactivated: agent.deactivated,
            drain: agent.drain_info,
            version: None,
            health_problem: None,
            quarantine: None,
            conditions: Vec::new(),
            awaited_move: None,
            tasks: None,
            total: Amounts::default(),
            used: Amounts::default(),
            attributes: Amounts::default(),
        }
    }

    fn matches(&self, name: &str) -> bool {
        let id = self.id.as_str();
        let hostname = self.hostname.as_deref();
        if hostname == Some(name) || self.host().as_deref() == Some(name) || self.id.abbreviated() == name {
            return true;
        }
        match name.parse::<u16>() {
            // A short number means the end of an ID, even if the random start of another one matches. People who
            // say 'agent 7' may also mean node-7. If that is not the agent S7, the name is ambiguous.
            Ok(number) => id.ends_with(&format!("-S{name}")) || hostname.and_then(number_of) == Some(number),
            Err(_) => (!name.is_empty() && id.starts_with(name)) || id.ends_with(&format!("-{name}")),
        }
    }

    /// Returns the host name and the port as `host:port`, if they are known.
    pub fn host(&self) -> Option<String> {
        Some(format!("{}:{}", self.hostname.as_ref()?, self.port?))
    }

    /// Returns whether the agent is registered with the leading master.
    pub fn is_registered(&self) -> bool {
        matches!(self.connection, AgentConnection::Active | AgentConnection::Inactive)
    }

    /// Returns the progress of the agent's drain, if an operator has requested one.
    pub fn drain_phase(&self) -> Option<DrainPhase> {
        self.drain.as_ref().map(|drain| drain.state)
    }

    pub fn condition(&self, kind: ConditionKind) -> Option<&ConditionNotice> {
        self.conditions.iter().find(|condition| condition.kind == kind)
    }

    /// Reports whether an operator has started the maintenance of the host, and has not ended it.
    pub fn is_in_maintenance(&self) -> bool {
        self.conditions.first().is_some_and(|condition| condition.kind == ConditionKind::Maintenance)
    }

    /// Explains the state of an agent that is not simply active.
    pub fn reason(&self) -> Option<String> {
        let absences = [ConditionKind::OtherRelease, ConditionKind::Disconnected, ConditionKind::Unreachable];
        if let Some(condition) = absences.into_iter().find_map(|kind| self.condition(kind)) {
            return Some(single_line(&condition.reason));
        }
        let quarantine = self.quarantine.as_ref();
        let quarantine =
            quarantine.map(|notice| format!("until {}: {}", date(Some(notice.until)), notice.reason));
        let reason = self.awaited_move.as_ref().or(self.health_problem.as_ref()).or(quarantine.as_ref());
        let condition = self.conditions.first();
        let reason = reason.or(condition.map(|condition| &condition.reason))?;
        // Operators drain a host in order to repair its GPU, and still need to know which one.
        match self.condition(ConditionKind::Degraded).filter(|degraded| degraded.reason != *reason) {
            Some(degraded) => Some(single_line(&format!("{reason}; {}", degraded.reason))),
            None => Some(single_line(reason)),
        }
    }

    /// Returns the state that the table shows.
    pub fn state(&self) -> String {
        let setting = match self.drain_phase() {
            Some(DrainPhase::Drained) => Some("drained"),
            Some(DrainPhase::Draining) => Some("draining"),
            None if self.deactivated => Some("deactivated"),
            None if self.connection != AgentConnection::Active => None,
            None if self.health_problem.is_some() => Some("unhealthy"),
            None if self.quarantine.is_some() => Some("quarantined"),
            None if self.condition(ConditionKind::Overdue).is_some() => Some("active, overdue"),
            None => self.condition(ConditionKind::Degraded).map(|_| "active, degraded"),
        };
        let connection = match self.connection {
            AgentConnection::Active => return setting.unwrap_or("active").to_owned(),
            _ if self.condition(ConditionKind::OtherRelease).is_some() => "other release",
            AgentConnection::Inactive => return setting.unwrap_or("disconnected").to_owned(),
            AgentConnection::Awaited if self.is_in_maintenance() => "maintenance",
            AgentConnection::Awaited => "awaited",
            AgentConnection::Unreachable => "unreachable",
        };
        setting.map_or_else(|| connection.to_owned(), |setting| format!("{connection}, {setting}"))
    }
}

impl fmt::Display for KnownAgent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.hostname {
            Some(host) => write!(f, "{} on {}", self.id, single_line(host)),
            None => write!(f, "{}", self.id),
        }
    }
}

#[cfg(test)]
pub mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns an active agent with two tasks, a drained, an awaited and an unreachable one.
    pub fn inventory() -> Inventory {
        let slave = |id: &str, host: &str, more: Value| {
            let mut slave = json!({
                "id": id, "hostname": host, "port": 5051, "active": true, "deactivated": false,
                "attributes": { "rack": "r1", "level": 3.0 }, "meseta_version": "0.2.0",
                "resources": { "cpus": 4.0, "mem": 1024.0, "disk": 0.0, "gpus": 2.0, "ports": "[1-9]" },
                "used_resources": { "cpus": 0.5, "mem": 64.0, "disk": 0.0, "gpus": 1.0 },
                "TASK_RUNNING": 2, "TASK_FINISHED": 7,
            });
            let fields = slave.as_object_mut().unwrap();
            fields.extend(more.as_object().unwrap().clone());
            slave
        };
        let config = json!({ "mark_gone": false, "max_grace_period": { "nanoseconds": 5_000_000_000_u64 } });
        let drained = json!({
            "active": false, "deactivated": true, "TASK_RUNNING": 0, "attributes": {}, "used_resources": {},
            "drain_info": { "state": "DRAINED", "config": config },
        });
        let summary = json!({ "slaves": [
            slave("3f-S0", "h1", json!({})),
            slave("3f-S1", "h2", drained),
        ] });
        let info = json!({ "id": { "value": "3f-S10" }, "hostname": "h2", "port": 5052 });
        let registry = json!({
            "slaves": { "slaves": [
                { "info": { "id": { "value": "3f-S0" }, "hostname": "h1", "port": 5051 } },
                { "info": info, "deactivated": true },
            ] },
            "unreachable": { "slaves": [
                { "id": { "value": "3f-S2" }, "drain_info": { "state": "DRAINING", "config": {} }, "deactivated": true },
            ] },
            "gone": { "slaves": [{ "id": { "value": "3f-S3" } }] },
            "meseta": { "unreachable_agents": [{ "id": { "value": "3f-S2" }, "hostname": "h3", "port": 5051 }] },
        });
        let summary: api::mesos::ClusterSummary = serde_json::from_value(summary).unwrap();
        Inventory::new(summary.agents, serde_json::from_value(registry).unwrap())
    }

    #[test]
    fn registered_agents_are_combined_with_those_of_the_registry() {
        let inventory = inventory();
        let states: Vec<_> =
            inventory.agents.iter().map(|(id, agent)| (id.as_str(), agent.state())).collect();
        let expected = [
            ("3f-S0", "active"),
            ("3f-S1", "drained"),
            ("3f-S2", "unreachable, draining"),
            ("3f-S10", "awaited, deactivated"),
        ];
        assert_eq!(states, expected.map(|(id, state)| (id, state.to_owned())));
        assert_eq!(inventory.agents[&AgentId::from("3f-S0")].tasks, Some(2));
        assert!(inventory.gone.contains(&AgentId::from("3f-S3")));
        assert!(serde_json::from_str::<api::mesos::ClusterSummary>("{}").is_err());
    }

    #[test]
    fn agents_are_found_by_id_host_or_a_unique_part_of_the_id() {
        let inventory = inventory();
        for (name, id) in [
            ("3f-S1", Ok("3f-S1")),
            ("S1", Ok("3f-S1")),
            ("S0", Ok("3f-S0")),
            ("3f-S10", Ok("3f-S10")),
            ("h1", Ok("3f-S0")),
            ("h2:5052", Ok("3f-S10")),
            ("h2", Err("'h2' matches 2 hosts (3f-S1 on h2, 3f-S10 on h2); give one of these IDs")),
            ("3f", Err("'3f' matches 4 hosts")),
            ("S3", Err("unknown host 'S3'")),
            ("10", Ok("3f-S10")),
            ("1", Err("'1' matches 2 hosts (3f-S0 on h1, 3f-S1 on h2)")),
            ("3", Ok("3f-S2")),
            ("4", Err("unknown host '4'")),
        ] {
            match (inventory.find(name), id) {
                (Ok(found), Ok(id)) => assert_eq!(found.id.as_str(), id, "{name}"),
                (Err(error), Err(expected)) => {
                    assert!(error.to_string().contains(expected), "{name}: {error}")
                }
                (found, _) => panic!("{name}: {found:?}"),
            }
        }
    }

    #[test]
    fn user_without_the_registry_sees_absent_hosts() {
        let condition = json!({
            "agent_id": "3f-S7", "hostname": "h7", "port": 5051, "kind": "unreachable", "reason": "silent", "since": 1.0,
        });
        let conditions = vec![serde_json::from_value(condition).unwrap()];
        let mut inventory = Inventory::default();
        inventory.add_notices(AgentNotices { conditions, ..AgentNotices::default() });
        let agent = inventory.find("h7").unwrap();
        assert_eq!(agent.connection, AgentConnection::Unreachable);
        assert_eq!(agent.conditions.len(), 1);
    }

    #[test]
    fn host_in_maintenance_is_listed_without_an_agent() {
        let condition = json!({
            "agent_id": "3f-S7", "hostname": "h7", "port": 5051, "kind": "maintenance", "reason": "down", "since": 1.0,
        });
        let conditions = vec![serde_json::from_value(condition).unwrap()];
        let mut inventory = inventory();
        inventory.add_notices(AgentNotices { conditions, ..AgentNotices::default() });
        assert_eq!(inventory.find("h7").unwrap().state(), "maintenance");
    }
}
