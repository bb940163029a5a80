//! Changes agents: the calls to the leading master, and messages for their results.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use api::ErrorCode;
use api::mesos::DrainPhase;
use api::tasks::TaskQuery;
use client::{Client, ClientError};
use protocol::conditions::ConditionKind;
use protocol::notation::counted;

use super::inventory::{AgentConnection, Inventory, InventoryScope, KnownAgent};
use crate::exit::not_found;
use crate::output::{Progress, single_line, units};

/// A change that an operator requests for an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgentChange {
    /// Ends the agent's tasks and offers it no more.
    Drain {
        /// Upper limit for the grace periods of the tasks.
        max_grace_period: Option<Duration>,
        /// Marks the agent gone once it is drained.
        mark_gone: bool,
    },
    /// Stops offering the agent's resources.
    Deactivate,
    /// Undoes a drain, a deactivation or a quarantine. Without any of these, returns failed GPUs to service.
    Reactivate,
    /// Marks the agent gone: its tasks are lost, and its ID is not admitted again.
    Gone,
}

/// Changes one agent. Returns a message that describes the effect.
///
/// # Errors
/// Maintenance has ended the agent, the master rejects the change, or no master leads.
pub fn apply(client: &Client, agent: &KnownAgent, change: AgentChange) -> anyhow::Result<String> {
    let mut effect = request_change(client, agent, change)?;
    let is_degraded = agent.condition(ConditionKind::Degraded).is_some();
    if change == AgentChange::Reactivate && is_degraded && !restores_gpus(agent) {
        effect += "; a failed GPU returns to service after its reset, or if you repeat this command when the agent is active";
    }
    Ok(effect)
}

fn request_change(client: &Client, agent: &KnownAgent, change: AgentChange) -> anyhow::Result<String> {
    check_maintenance(agent)?;
    if change == AgentChange::Reactivate {
        if agent.quarantine.is_some() {
            client.lift_quarantine(&agent.id).map_err(|error| describe_rejection(agent, error))?;
        }
        let needs_master = agent.deactivated || restores_gpus(agent);
        if !needs_master && let Some(problem) = &agent.health_problem {
            bail!("agent {agent} gets tasks again when this problem is solved: {}", single_line(problem));
        }
        if !needs_master && agent.quarantine.is_some() {
            return Ok(format!("agent {agent} is no longer in quarantine"));
        }
    }
    let is_drain = matches!(change, AgentChange::Drain { .. });
    let agent = &if is_drain { without_resident_tasks(client, agent) } else { agent.clone() };
    let volumes = match change {
        AgentChange::Drain { mark_gone: true, .. } => describe_volumes(client, agent, change)?,
        // These changes give up no data, so they must also work without the scheduler.
        AgentChange::Drain { .. } | AgentChange::Gone => {
            describe_volumes(client, agent, change).unwrap_or_default()
        }
        AgentChange::Deactivate | AgentChange::Reactivate => String::new(),
    };
    if matches!(change, AgentChange::Drain { mark_gone: true, .. }) {
        ensure!(
            volumes.is_empty(),
            "agent {agent} has volumes, which --mark_gone would lose; drain it without that flag, move them, and then mark it gone"
        );
        let demand = client::if_served(client.agent_demand())?.unwrap_or_default();
        ensure!(
            !demand.with_unfetched_data.contains(&agent.id),
            "agent {agent} has batch jobs whose results or output nobody has fetched, which --mark_gone would lose; drain it \
             without that flag, and mark it gone when 'meseta host demand' reports that it can be removed"
        );
    }
    let result = match change {
        AgentChange::Drain { max_grace_period, mark_gone } => {
            client.drain_agent(&agent.id, max_grace_period, mark_gone)
        }
        AgentChange::Deactivate => client.deactivate_agent(&agent.id),
        AgentChange::Reactivate => client.reactivate_agent(&agent.id),
        AgentChange::Gone => client.mark_agent_gone(&agent.id),
    };
    match result {
        Ok(()) => Ok(describe_effect(agent, change) + &volumes),
        // Mesos's API has one status for several reasons, so the present state of the agent must show which
        // one applies.
        Err(error) if error.code() == ErrorCode::InvalidRequest => {
            let inventory = Inventory::read(client, InventoryScope::Visible)?;
            explain_invalid(agent, inventory.agents.get(&agent.id), change, error)
        }
        Err(error) => Err(describe_rejection(agent, error)),
    }
}

/// Reports whether a reactivation of the agent concerns its GPUs, because it has nothing else to undo.
fn restores_gpus(agent: &KnownAgent) -> bool {
    agent.connection == AgentConnection::Active
        && !agent.deactivated
        && agent.quarantine.is_none()
        && agent.condition(ConditionKind::Degraded).is_some()
}

/// Rejects an agent that maintenance has ended. Its host is still listed, but the master no longer knows the agent.
fn check_maintenance(agent: &KnownAgent) -> anyhow::Result<()> {
    ensure!(
        !agent.is_in_maintenance(),
        "cannot change agent {agent}: its host is down for maintenance; run 'meseta host maintenance stop' for \
         the host, and then start its agent. Without an agent, the host leaves the list an hour later"
    );
    ensure!(
        agent.condition(ConditionKind::Maintenance).is_none(),
        "cannot change agent {agent}: it has not been started after its maintenance; start it on its host. \
         Otherwise, the host leaves the list by itself an hour after the end of the maintenance"
    );
    Ok(())
}

/// Returns an agent whose number of tasks omits those of services for every agent, which outlast a drain.
fn without_resident_tasks(client: &Client, agent: &KnownAgent) -> KnownAgent {
    let query = TaskQuery { agent: Some(agent.id.to_string()), ..TaskQuery::default() };
    // The number only appears in messages, so a failed search must not prevent the drain.
    let found = client.find_tasks(&query).map(|list| list.tasks).unwrap_or_default();
    let resident = found.iter().filter(|task| task.resident).count();
    KnownAgent { tasks: agent.tasks.map(|tasks| tasks.saturating_sub(resident as u64)), ..agent.clone() }
}

/// Names the volumes of jobs that remain on an agent.
fn describe_volumes(client: &Client, agent: &KnownAgent, change: AgentChange) -> Result<String, ClientError> {
    // A cluster need not have a scheduler of jobs.
    let mut volumes = client::if_served(client.clone().with_team(None).volumes(None))?.unwrap_or_default();
    volumes.retain(|one| one.address.agent_id == agent.id && (one.job.is_some() || one.name.is_some()));
    let mut text = String::new();
    for volume in volumes {
        let id = &volume.address.volume_id;
        let advice = match volume.backed_up_at {
            _ if change != AgentChange::Gone => {
                format!("stays there; if the host is retired, run 'meseta volume move {id}'")
            }
            Some(at) => format!(
                "is lost; its jobs wait for 'meseta volume restore {id}' (backup of {})",
                units::date(Some(at as f64))
            ),
            None => "is lost, and has no backup; its jobs wait for 'meseta restart --replace_lost_volumes'"
                .to_owned(),
        };
        text.push('\n');
        text += &single_line(&format!("the volume {} {advice}", volume.label()));
    }
    Ok(text)
}

fn describe_effect(agent: &KnownAgent, change: AgentChange) -> String {
    match change {
        AgentChange::Drain { .. } if !agent.is_registered() => {
            format!("agent {agent} is not connected; it gets no new tasks, and drains when it reregisters")
        }
        AgentChange::Drain { .. } => match agent.tasks.unwrap_or_default() {
            0 => format!("agent {agent} is draining; it has no tasks to end"),
            tasks => format!("agent {agent} is draining; {} to end", counted(tasks as usize, "task")),
        },
        AgentChange::Deactivate => {
            format!("agent {agent} is deactivated; its tasks continue, and it gets no new ones")
        }
        AgentChange::Reactivate if restores_gpus(agent) => format!(
            "agent {agent} is active, and its GPUs return to service; 'meseta host list' shows any that still do not \
             respond or are occupied"
        ),
        AgentChange::Reactivate if agent.drain_phase() == Some(DrainPhase::Draining) => {
            format!("agent {agent} is reactivated; it no longer drains")
        }
        AgentChange::Reactivate if agent.is_registered() => format!("agent {agent} is reactivated"),
        AgentChange::Reactivate => format!("agent {agent} is reactivated; it gets tasks when it reregisters"),
        AgentChange::Gone => {
            format!(
                "agent {agent} is marked gone; any tasks on it are lost. If it starts again, it joins with a new ID; \
                 to prevent that, stop it for good, on a server with 'meseta host leave'"
            )
        }
    }
}

/// Interprets a change that the master calls invalid. `now` is the state of the agent afterwards.
fn explain_invalid(
    agent: &KnownAgent,
    now: Option<&KnownAgent>,
    change: AgentChange,
    error: ClientError,
) -> anyhow::Result<String> {
    let now = now.with_context(|| removed_meanwhile(agent))?;
    if change == AgentChange::Reactivate {
        match now.drain_phase() {
            // This is also the result of a repeated call whose first response was lost.
            None if !now.deactivated => return Ok(format!("agent {agent} is already active")),
            Some(DrainPhase::Draining) => bail!(
                "agent {agent} is still draining and can be reactivated only afterwards ({}): a drain can be cancelled \
                 only while it waits for services to move. 'meseta host drain {} --wait' waits for its end",
                drain_progress(now),
                agent.id
            ),
            None | Some(DrainPhase::Drained) => {}
        }
    }
    Err(describe_rejection(agent, error))
}

fn removed_meanwhile(agent: &KnownAgent) -> String {
    format!("agent {agent} was removed in the meantime; 'meseta host list' lists all hosts")
}

fn describe_rejection(agent: &KnownAgent, error: ClientError) -> anyhow::Error {
    let context = match error.code() {
        ErrorCode::NotFound => return not_found(removed_meanwhile(agent)),
        ErrorCode::Conflict => {
            return anyhow!("agent {agent} was removed during the request; there is nothing left to do");
        }
        ErrorCode::Unauthenticated | ErrorCode::Forbidden => {
            format!("not authorized to change agent {agent}")
        }
        ErrorCode::NotImplemented => "the master does not support this".to_owned(),
        _ => format!("cannot change agent {agent}"),
    };
    anyhow::Error::from(error).context(context)
}

/// Waits until an agent is drained, and marked gone if that was requested. Returns a message about the result.
///
/// # Errors
/// The agent was reactivated or removed, no master leads, or `timeout` has passed.
pub fn wait_until_drained(client: &Client, agent: &KnownAgent, timeout: Duration) -> anyhow::Result<String> {
    let start = client.clock().now();
    let mut progress = Progress::logged("host");
    let mut total = 0;
    let short_name = KnownAgent { id: agent.id.abbreviated().into(), ..agent.clone() }.to_string();
    loop {
        let inventory = Inventory::read(client, InventoryScope::All)?;
        if inventory.gone.contains(&agent.id) {
            return Ok(format!("agent {agent} is drained and marked gone"));
        }
        let Some(now) = inventory.agents.get(&agent.id) else {
            bail!("agent {agent} was removed before it was drained");
        };
        let Some(drain) = &now.drain else { bail!("agent {agent} was reactivated by another operator") };
        if drain.state == DrainPhase::Drained && !drain.config.mark_gone {
            return Ok(format!("agent {agent} is drained"));
        }
        let now = without_resident_tasks(client, now);
        let reported = drain_progress(&now);
        let left = now.tasks.unwrap_or_default();
        total = left.max(total);
        progress.update(&format!("{short_name}: {reported}"), total - left, total);
        ensure!(
            client.clock().now().since(start) < timeout,
            "timed out: agent {agent} is still draining ({reported}) and continues to do so"
        );
        client.pause();
    }
}

fn drain_progress(agent: &KnownAgent) -> String {
    match agent.tasks {
        None => "not connected, drains when it reregisters".to_owned(),
        Some(0) => "all tasks have ended, waiting for frameworks to acknowledge it".to_owned(),
        Some(tasks) => match &agent.awaited_move {
            Some(service) => format!("{} left; {}", counted(tasks as usize, "task"), single_line(service)),
            None => format!("{} left", counted(tasks as usize, "task")),
        },
    }
}

#[cfg(test)]
mod tests {
    use api::ApiError;

    use super::super::inventory::tests::inventory;
    use super::*;

    fn rejected(code: ErrorCode) -> ClientError {
        ClientError::Rejected(ApiError::new(code, "tea"))
    }

    #[test]
    fn effects_and_rejections_are_described() {
        let inventory = inventory();
        let busy = inventory.find("S0").unwrap();
        let unreachable = inventory.find("S2").unwrap();
        let drain = AgentChange::Drain { max_grace_period: None, mark_gone: false };
        assert_eq!(describe_effect(busy, drain), "agent 3f-S0 on h1 is draining; 2 tasks to end");
        assert!(describe_effect(unreachable, drain).starts_with("agent 3f-S2 on h3 is not connected"));
        assert!(describe_effect(unreachable, AgentChange::Reactivate).ends_with("it no longer drains"));
        let rejection = |code| format!("{:#}", describe_rejection(busy, rejected(code)));
        assert!(rejection(ErrorCode::Conflict).contains("nothing left to do"));
        assert_eq!(rejection(ErrorCode::Internal), "cannot change agent 3f-S0 on h1: tea");
        assert_eq!(drain_progress(busy), "2 tasks left");
        assert!(drain_progress(unreachable).contains("drains when it reregisters"));
    }

    #[test]
    fn agent_that_maintenance_has_ended_cannot_be_changed() {
        let rejection = |kinds: &[&str]| {
            let mut agent = inventory().find("S10").unwrap().clone();
            for kind in kinds {
                let notice =
                    serde_json::json!({ "agent_id": "3f-S10", "kind": kind, "reason": "", "since": 1.0 });
                agent.conditions.push(serde_json::from_value(notice).unwrap());
            }
            check_maintenance(&agent).err().map(|error| error.to_string())
        };
        assert!(rejection(&["maintenance"]).unwrap().contains("'meseta host maintenance stop'"));
        assert!(rejection(&["disconnected", "maintenance"]).unwrap().contains("leaves the list by itself"));
        assert_eq!(rejection(&["disconnected"]), None);
    }

    #[test]
    fn state_of_the_agent_explains_a_rejected_reactivation() {
        let inventory = inventory();
        let explain = |name, exists: bool| {
            let agent = inventory.find(name).unwrap();
            let error = rejected(ErrorCode::InvalidRequest);
            explain_invalid(agent, exists.then_some(agent), AgentChange::Reactivate, error)
        };
        assert_eq!(explain("S0", true).unwrap(), "agent 3f-S0 on h1 is already active");
        assert!(explain("S2", true).unwrap_err().to_string().contains("'meseta host drain 3f-S2 --wait'"));
        assert!(explain("S0", false).unwrap_err().to_string().contains("was removed in the meantime"));
    }
}
