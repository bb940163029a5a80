//! `meseta host demand`: the tasks that need further agents, and the idle agents.

use api::scaling::{AgentNeed, AgentTie, IdleAgent};
use client::Client;

use crate::output::units::{age, megabytes, optional, short_agent_id, size};
use crate::output::{Listing, single_line};

fn requirements(need: &AgentNeed) -> String {
    let mut parts = need.constraints.clone();
    parts.extend(need.gpu_type.iter().map(|model| format!("GPU type {model}")));
    parts.extend(need.gpu_mem_bytes.map(|bytes| format!("{} per GPU", size(bytes))));
    parts.extend(need.ports.iter().map(|port| format!("port {port}")));
    if !need.partitions.is_empty() {
        parts.push(format!("partition {}", need.partitions.join(" or ")));
    }
    parts.extend(need.closed_partitions.iter().map(|name| format!("not partition {name}")));
    if need.nodes > 1 {
        parts.push(format!("gang of {} agents", need.nodes));
    }
    if need.exclusive {
        parts.push("whole agents".to_owned());
    }
    parts.join("; ")
}

fn describe_idle(agent: &IdleAgent) -> String {
    let verdict = match agent.needed_for {
        None => "and can be removed",
        Some(AgentTie::Volumes) => "but has persistent volumes",
        Some(AgentTie::Reservations) => "but has reserved resources",
        Some(AgentTie::Results) => "but has results that nobody has fetched",
        Some(AgentTie::Output) => "but has the output of a batch job that nobody has read",
        Some(AgentTie::Queue) => "but a waiting job will use it",
    };
    let id = short_agent_id(agent.agent_id.as_str());
    single_line(&format!(
        "agent {id} ({}) has been idle for {}, {verdict}",
        agent.host,
        age(Some(agent.since))
    ))
}

pub(super) fn listing(client: &Client) -> anyhow::Result<Listing> {
    let demand = client.agent_demand()?;
    let mut listing =
        Listing::new(&["JOB", "TASKS", "CPUS", "MEM", "GPUS", "WAITING", "REQUIRES"], &["RESOURCES"]);
    for need in &demand.needs {
        let cells = [
            optional(need.job.as_ref()),
            need.tasks.to_string(),
            need.resources.cpus.to_string(),
            megabytes(need.resources.mem),
            need.resources.gpus.to_string(),
            age(Some(need.since)),
            requirements(need),
            need.resources.all.clone(),
        ];
        listing.push(cells, need);
    }
    if demand.settling {
        listing
            .notes
            .push("the demand is unknown while agents return after a failover or a restore".to_owned());
    } else if demand.needs.is_empty() {
        listing.notes.push("no task waits for a further agent".to_owned());
    }
    listing.notes.extend(demand.idle.iter().map(describe_idle));
    Ok(listing.within(&demand, "needs"))
}
