//! Changes agents: the calls to the leading master, and messages for its responses.

use std::time::Duration;

use serde_json::{Value, json};

use super::super::CommandError;
use super::arguments::AgentChange;
use super::inventory::{Agent, AgentConnection};
use super::{InventoryScope, read_inventory};
use crate::exit::ExitError;
use crate::master_client::{MasterClient, Request, Response};
use crate::output::Progress;
use crate::tasks::short_agent_id;

/// Response of the master to REACTIVATE_AGENT for an agent that is active already. This happens also if the command repeats
/// a call whose first response was lost.
const ALREADY_ACTIVE: &str = "Agent is not deactivated";

/// Changes one agent. Returns a message that describes the effect.
///
/// # Errors
/// The master rejects the change, or no master leads.
pub async fn change(
    client: &mut MasterClient,
    id: &str,
    agent: &Agent,
    change: &AgentChange,
) -> Result<String, CommandError> {
    let request = Request::Post { path: "/api/v1", body: call(id, change).to_string() };
    let response = client.ask_leader(&request).await?;
    let name = agent.describe(id);
    match response.status {
        200 => Ok(describe_effect(&name, agent, change)),
        _ if response.body == ALREADY_ACTIVE => Ok(format!("agent {name} is already active")),
        _ => Err(ExitError::of_http(response.status, describe_rejection(id, &name, &response)).into()),
    }
}

fn call(id: &str, change: &AgentChange) -> Value {
    let id = json!({ "value": id });
    match change {
        AgentChange::Drain { max_grace_period, mark_gone, .. } => {
            let mut drain = json!({ "agent_id": id, "mark_gone": mark_gone });
            if let Some(grace) = max_grace_period {
                drain["max_grace_period"] =
                    json!({ "seconds": grace.as_secs(), "nanos": grace.subsec_nanos() });
            }
            json!({ "type": "DRAIN_AGENT", "drain_agent": drain })
        }
        AgentChange::Deactivate => {
            json!({ "type": "DEACTIVATE_AGENT", "deactivate_agent": { "agent_id": id } })
        }
        AgentChange::Reactivate => {
            json!({ "type": "REACTIVATE_AGENT", "reactivate_agent": { "agent_id": id } })
        }
        AgentChange::Gone => json!({ "type": "MARK_AGENT_GONE", "mark_agent_gone": { "agent_id": id } }),
    }
}

fn describe_effect(name: &str, agent: &Agent, change: &AgentChange) -> String {
    match change {
        AgentChange::Drain { .. } if !agent.is_registered() => {
            format!("agent {name} is not connected; it is no longer offered, and drains when it reregisters")
        }
        AgentChange::Drain { .. } => match agent.tasks.unwrap_or_default() {
            0 => format!("agent {name} is draining; it runs no tasks"),
            tasks => format!("agent {name} is draining; {} to end", count_tasks(tasks)),
        },
        AgentChange::Deactivate => {
            format!("agent {name} is deactivated; its tasks continue, and it is no longer offered")
        }
        AgentChange::Reactivate if agent.is_registered() => format!("agent {name} is reactivated"),
        AgentChange::Reactivate => format!("agent {name} is reactivated; it is offered when it reregisters"),
        AgentChange::Gone => {
            format!("agent {name} is marked gone; its tasks are lost, and its ID can't be reused")
        }
    }
}

fn count_tasks(tasks: u64) -> String {
    if tasks == 1 { "1 task".to_owned() } else { format!("{tasks} tasks") }
}

fn describe_rejection(id: &str, name: &str, response: &Response) -> String {
    let reason = response.body.trim();
    match (response.status, reason) {
        (400, "Agent is still in the DRAINING state") => format!(
            "agent {name} is still draining and can be reactivated only afterwards; 'meseta agents drain {id} --wait' waits \
             for it. Frameworks that do not acknowledge the final status of their tasks delay it"
        ),
        (400, "Unknown agent") | (404, _) => {
            format!("agent {name} was removed in the meantime; 'meseta agents' lists all agents")
        }
        (409, _) => format!("agent {name} was removed during the request; there is nothing left to do"),
        (401 | 403, _) => format!("not authorized to change agent {name}: {reason}"),
        (501, _) => format!("the master does not support this: {reason}"),
        (status, _) => format!("the master rejects the change of agent {name}: {status} {reason}"),
    }
}

/// Waits until an agent is drained, and marked gone if that was requested.
///
/// # Errors
/// The agent was reactivated or removed, no master leads, or `timeout` has passed.
pub async fn wait_until_drained(
    client: &mut MasterClient,
    id: &str,
    name: &str,
    timeout: Duration,
) -> Result<String, CommandError> {
    let start = client.clock.now();
    let (mut progress, mut total) = (Progress::logged(super::COMMAND.name), 0);
    loop {
        let inventory = read_inventory(client, InventoryScope::All).await?;
        if inventory.gone.contains(id) {
            return Ok(format!("agent {name} is drained and marked gone"));
        }
        let Some(agent) = inventory.agents.get(id) else {
            return Err(format!("agent {name} was removed before it was drained").into());
        };
        let Some(drain) = &agent.drain else {
            return Err(format!("agent {name} was reactivated by another operator").into());
        };
        if drain.drained && drain.config["mark_gone"] != true {
            return Ok(format!("agent {name} is drained"));
        }
        let (reported, left) = (drain_progress(agent), agent.tasks.unwrap_or_default());
        total = left.max(total);
        progress.update(&format!("{}: {reported}", agent.describe(&short_agent_id(id))), total - left, total);
        if client.clock.now().since(start) >= timeout {
            return Err(format!(
                "timed out: agent {name} is still draining ({reported}) and continues to do so"
            )
            .into());
        }
        client.pause().await;
    }
}

fn drain_progress(agent: &Agent) -> String {
    match (agent.connection, agent.tasks.unwrap_or_default()) {
        (AgentConnection::Awaited | AgentConnection::Unreachable, _) => {
            "not connected, drains when it reregisters".to_owned()
        }
        (AgentConnection::Active | AgentConnection::Inactive, 0) => {
            "all tasks have ended, waiting for frameworks to acknowledge it".to_owned()
        }
        (AgentConnection::Active | AgentConnection::Inactive, tasks) => {
            format!("{} left", count_tasks(tasks))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::inventory::tests::inventory;
    use super::*;

    #[test]
    fn calls_use_the_operator_api() {
        let grace = Some(Duration::from_millis(1500));
        let drain = AgentChange::Drain { max_grace_period: grace, mark_gone: true, wait: false };
        let expected = json!({
            "type": "DRAIN_AGENT",
            "drain_agent": {
                "agent_id": { "value": "S0" }, "mark_gone": true,
                "max_grace_period": { "seconds": 1, "nanos": 500_000_000 },
            },
        });
        assert_eq!(call("S0", &drain), expected);
        assert_eq!(call("S0", &AgentChange::Gone)["mark_agent_gone"]["agent_id"]["value"], "S0");
    }

    #[test]
    fn effects_and_rejections_are_described() {
        let agents = inventory().agents;
        let drain = AgentChange::Drain { max_grace_period: None, mark_gone: false, wait: false };
        let effect =
            |id: &str, change: &AgentChange| describe_effect(&agents[id].describe(id), &agents[id], change);
        assert_eq!(effect("3f-S0", &drain), "agent 3f-S0 on h1 is draining; 2 tasks to end");
        assert!(effect("3f-S2", &drain).starts_with("agent 3f-S2 on h3 is not connected"));
        let rejection = |status, body: &str| {
            describe_rejection("S0", "S0 on h1", &Response { status, body: body.into() })
        };
        let draining = rejection(400, "Agent is still in the DRAINING state");
        assert!(draining.contains("'meseta agents drain S0 --wait'"), "{draining}");
        let removed = rejection(409, "Agent removed while processing the call");
        assert!(removed.contains("nothing left to do"), "{removed}");
        assert!(rejection(418, "tea").contains("418 tea"));
        assert_eq!(drain_progress(&agents["3f-S0"]), "2 tasks left");
        assert!(drain_progress(&agents["3f-S2"]).contains("drains when it reregisters"));
    }
}
