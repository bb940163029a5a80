//! Agents of a cluster: the registered ones as the leading master lists them, and the others as its registry holds them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::commands::CommandError;
use crate::exit::{not_found, usage};
use crate::tasks::short_agent_id;

/// Non-terminal task states, as `/state-summary` counts them.
const ACTIVE_TASK_STATES: [&str; 4] = ["TASK_STAGING", "TASK_STARTING", "TASK_RUNNING", "TASK_KILLING"];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Inventory {
    /// Agents that are registered or may reregister, by ID.
    pub agents: BTreeMap<String, Agent>,
    /// IDs of agents that are marked gone.
    pub gone: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Agent {
    /// Host name and port. `None` if the registry no longer has them.
    pub host: Option<(String, u64)>,
    pub connection: AgentConnection,
    /// Whether an operator has deactivated the agent.
    pub deactivated: bool,
    pub drain: Option<Drain>,
    /// Number of tasks that have not terminated. `None` unless the agent is registered.
    pub tasks: Option<u64>,
    /// Total resources by name, as numbers or ranges.
    pub total: Map<String, Value>,
    /// Used resources by name.
    pub used: Map<String, Value>,
    pub attributes: Map<String, Value>,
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

#[derive(Clone, Debug, PartialEq)]
pub struct Drain {
    /// Whether all tasks have ended.
    pub drained: bool,
    /// Drain configuration, as the master reports it.
    pub config: Value,
}

impl Inventory {
    /// Parses the pages `/state-summary` and `/registrar(1)/registry` of the leading master.
    ///
    /// # Errors
    /// A page is not JSON or lacks required fields.
    pub fn parse(summary: &str, registry: &str) -> Result<Self, String> {
        let parse = |text: &str| {
            let value = serde_json::from_str::<Value>(text);
            value.map_err(|error| format!("the master's response is not valid JSON: {error}"))
        };
        let (summary, registry) = (parse(summary)?, parse(registry)?);
        let mut inventory = Self::default();
        let slaves = summary["slaves"].as_array().ok_or("the master's response has no 'slaves'")?;
        for slave in slaves {
            let id = slave["id"].as_str().ok_or("the master's response has an agent without an ID")?;
            inventory.agents.insert(id.to_owned(), Agent::registered(slave));
        }
        let entries = |list: &str| {
            registry.pointer(list).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
        };
        let mut add = |entry: &Value, id: &str, connection| {
            if let Some(id) = entry.pointer(id).and_then(Value::as_str) {
                let agents = &mut inventory.agents;
                agents.entry(id.to_owned()).or_insert_with(|| Agent::unregistered(entry, connection));
            }
        };
        for entry in entries("/slaves/slaves") {
            add(entry, "/info/id/value", AgentConnection::Awaited);
        }
        for entry in entries("/unreachable/slaves") {
            add(entry, "/id/value", AgentConnection::Unreachable);
        }
        for entry in entries("/meseta/unreachable_agents") {
            let agent = entry.pointer("/id/value").and_then(Value::as_str);
            if let Some(agent) = agent.and_then(|id| inventory.agents.get_mut(id)) {
                agent.host = agent.host.take().or_else(|| host(entry));
            }
        }
        let gone = entries("/gone/slaves").iter().filter_map(|entry| entry.pointer("/id/value")?.as_str());
        inventory.gone = gone.map(ToOwned::to_owned).collect();
        Ok(inventory)
    }

    /// Finds an agent by its ID or the short form of that, the start or end of its ID (`S3` or `3`), its host name or the number in that, or `host:port`.
    ///
    /// # Errors
    /// No agent matches, or several do.
    pub fn find(&self, name: &str) -> Result<&str, CommandError> {
        if let Some((id, _)) = self.agents.get_key_value(name) {
            return Ok(id);
        }
        // A short number means the end of an ID, even if the random start of another one matches.
        let is_number = name.parse::<u16>().is_ok();
        let suffix = if is_number { format!("-S{name}") } else { format!("-{name}") };
        let matches = |(id, agent): &(&String, &Agent)| {
            let host = agent.host.as_ref();
            // People who say 'agent 7' may mean node-7. If that is not the agent S7, the name is ambiguous.
            let host = host.is_some_and(|(host, port)| {
                (is_number && number_of(host) == name.parse().ok())
                    || host == name
                    || format!("{host}:{port}") == name
            });
            let is_start = !is_number && !name.is_empty() && id.starts_with(name);
            host || is_start || id.ends_with(&suffix) || short_agent_id(id) == name
        };
        let found: Vec<_> = self.agents.iter().filter(matches).collect();
        match found.as_slice() {
            [(id, _)] => Ok(id),
            [] => Err(not_found(format!("unknown agent '{name}'; 'meseta agents' lists all agents"))),
            many => {
                let names: Vec<_> = many.iter().take(5).map(|(id, agent)| agent.describe(id)).collect();
                let more = if many.len() > names.len() { ", ..." } else { "" };
                Err(usage(format!(
                    "'{name}' matches {} agents ({}{more}); give more of the ID, or the host name",
                    many.len(),
                    names.join(", ")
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

impl Agent {
    fn registered(slave: &Value) -> Self {
        let object = |name: &str| slave[name].as_object().cloned().unwrap_or_default();
        let tasks = ACTIVE_TASK_STATES.iter().filter_map(|state| slave[*state].as_u64()).sum();
        Self {
            host: host(slave),
            connection: if slave["active"] == true {
                AgentConnection::Active
            } else {
                AgentConnection::Inactive
            },
            deactivated: slave["deactivated"] == true,
            drain: Drain::parse(slave),
            tasks: Some(tasks),
            total: object("resources"),
            used: object("used_resources"),
            attributes: object("attributes"),
        }
    }

    fn unregistered(entry: &Value, connection: AgentConnection) -> Self {
        Self {
            host: host(&entry["info"]),
            connection,
            deactivated: entry["deactivated"] == true,
            drain: Drain::parse(entry),
            tasks: None,
            total: Map::new(),
            used: Map::new(),
            attributes: Map::new(),
        }
    }

    /// Returns the ID together with the host name, for messages.
    pub fn describe(&self, id: &str) -> String {
        match &self.host {
            Some((host, _)) => format!("{id} on {host}"),
            None => id.to_owned(),
        }
    }

    pub fn is_registered(&self) -> bool {
        matches!(self.connection, AgentConnection::Active | AgentConnection::Inactive)
    }

    /// Returns the state that the table shows.
    pub fn state(&self) -> String {
        let setting = match (&self.drain, self.deactivated) {
            (Some(Drain { drained: true, .. }), _) => Some("drained"),
            (Some(_), _) => Some("draining"),
            (None, true) => Some("deactivated"),
            (None, false) => None,
        };
        let connection = match self.connection {
            AgentConnection::Active => return setting.unwrap_or("active").to_owned(),
            AgentConnection::Inactive => return setting.unwrap_or("disconnected").to_owned(),
            AgentConnection::Awaited => "awaited",
            AgentConnection::Unreachable => "unreachable",
        };
        setting.map_or_else(|| connection.to_owned(), |setting| format!("{connection}, {setting}"))
    }
}

impl Drain {
    fn parse(entry: &Value) -> Option<Self> {
        let info = entry["drain_info"].as_object()?;
        let drained = info.get("state").is_some_and(|state| state == "DRAINED");
        Some(Self { drained, config: info.get("config").cloned().unwrap_or_default() })
    }
}

fn host(info: &Value) -> Option<(String, u64)> {
    Some((info["hostname"].as_str()?.to_owned(), info["port"].as_u64()?))
}

#[cfg(test)]
pub mod tests {
    use serde_json::json;

    use super::*;

    /// Returns an active agent with two tasks, a drained, an awaited and an unreachable one.
    pub fn inventory() -> Inventory {
        let slave = |id: &str, host: &str, more: Value| {
            let mut slave = json!({
                "id": id, "hostname": host, "port": 5051, "active": true, "deactivated": false,
                "attributes": { "rack": "r1", "level": 3.0 },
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
        Inventory::parse(&summary.to_string(), &registry.to_string()).unwrap()
    }

    #[test]
    fn registered_agents_are_combined_with_those_of_the_registry() {
        let inventory = inventory();
        let states: Vec<_> =
            inventory.agents.iter().map(|(id, agent)| (id.as_str(), agent.state())).collect();
        let expected = [
            ("3f-S0", "active"),
            ("3f-S1", "drained"),
            ("3f-S10", "awaited, deactivated"),
            ("3f-S2", "unreachable, draining"),
        ];
        assert_eq!(states, expected.map(|(id, state)| (id, state.to_owned())));
        assert_eq!(inventory.agents["3f-S0"].tasks, Some(2));
        assert!(inventory.gone.contains("3f-S3"));
        assert!(Inventory::parse("{}", "{}").is_err() && Inventory::parse("oops", "{}").is_err());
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
            ("h2", Err("'h2' matches 2 agents (3f-S1 on h2, 3f-S10 on h2)")),
            ("3f", Err("'3f' matches 4 agents")),
            ("S3", Err("unknown agent 'S3'")),
            ("10", Ok("3f-S10")),
            ("1", Err("'1' matches 2 agents (3f-S0 on h1, 3f-S1 on h2)")),
            ("3", Ok("3f-S2")),
            ("4", Err("unknown agent '4'")),
        ] {
            match (inventory.find(name), id) {
                (Ok(found), Ok(id)) => assert_eq!(found, id, "{name}"),
                (Err(error), Err(expected)) => {
                    assert!(error.to_string().contains(expected), "{name}: {error}")
                }
                (found, _) => panic!("{name}: {found:?}"),
            }
        }
    }
}
