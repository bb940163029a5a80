//! Explains why a task waits: whether an agent is large enough for it, and if not, what is missing.

use protocol::{Resource, Resources, Role};
use serde_json::Value;

/// Agent that can get tasks.
struct Candidate {
    /// Total resources that the role may use.
    total: Resources,
    /// Part of `total` that no task uses.
    free: Resources,
    /// Whether an operator has deactivated or drained the agent.
    deactivated: bool,
}

/// Explains why a task that needs these resources waits for an offer. `page` is the leading master's page `/slaves`. Returns
/// `None` if an agent has enough free resources: then only the master knows why it does not offer them.
///
/// # Errors
/// The page can't be parsed.
pub fn explain(page: &str, required: &Resources, role: &Role) -> Result<Option<String>, String> {
    let page: Value = serde_json::from_str(page).map_err(|error| error.to_string())?;
    let slaves = page["slaves"].as_array().ok_or("the master's response has no 'slaves'")?;
    let registered = slaves.iter().filter(|slave| slave["active"] == true || slave["deactivated"] == true);
    let agents = registered.map(|slave| parse(slave, role)).collect::<Result<Vec<_>, _>>()?;
    if agents.is_empty() {
        return Ok(Some("the cluster has no agents; waiting for one".to_owned()));
    }
    let large: Vec<_> = agents.iter().filter(|agent| agent.total.find(required, role).is_some()).collect();
    let usable = large.iter().filter(|agent| !agent.deactivated).count();
    if large.iter().any(|agent| !agent.deactivated && agent.free.find(required, role).is_some()) {
        return Ok(None);
    }
    Ok(Some(if usable > 0 {
        let agents = agents.len();
        format!(
            "all large agents are busy: a task needs {required}, which {usable} of {agents} agents have in total; waiting until \
             one has enough free resources"
        )
    } else if !large.is_empty() {
        format!("the only agents that have {required} are deactivated or drained; waiting for one")
    } else {
        format!(
            "no agent can ever run the task: {}; waiting for a larger agent, interrupt to give up",
            missing(&agents, required, role)
        )
    }))
}

/// Returns the main causes in an answer of the master's endpoint `/explain`. Agents that are too small or busy are no news.
pub fn causes(answer: &Value) -> String {
    let causes = answer["explanations"][0]["causes"].as_array().into_iter().flatten();
    let causes = causes.filter(|cause| cause["cause"] != "AGENT_TOO_SMALL" && cause["cause"] != "IN_USE");
    causes.filter_map(|cause| cause["text"].as_str()).take(3).collect::<Vec<_>>().join(" ")
}

fn parse(slave: &Value, role: &Role) -> Result<Candidate, String> {
    let parse = |value: &Value| Resources::from_json(&value.to_string()).map_err(|error| error.to_string());
    let mut total = parse(&slave["unreserved_resources_full"])?;
    for reserved in slave["reserved_resources_full"].as_object().into_iter().flat_map(|roles| roles.values())
    {
        total += parse(reserved)?.allocatable_to(role);
    }
    let free = total.clone() - parse(&slave["used_resources_full"])?;
    let deactivated = slave["deactivated"] == true || !slave["drain_info"].is_null();
    Ok(Candidate { total, free, deactivated })
}

/// Lists the required resources that no agent has, with the largest amounts.
fn missing(agents: &[Candidate], required: &Resources, role: &Role) -> String {
    let has_no_agent = |resource: &&Resource| {
        let one: Resources = [(*resource).clone()].into_iter().collect();
        !agents.iter().any(|agent| agent.total.find(&one, role).is_some())
    };
    let missing: Vec<String> =
        required.iter().filter(has_no_agent).map(|resource| describe(agents, resource)).collect();
    match missing.is_empty() {
        true => format!("it needs {required}, which no agent has together"),
        false => missing.join(", and "),
    }
}

fn describe(agents: &[Candidate], resource: &Resource) -> String {
    let needed: Resources = [resource.clone()].into_iter().collect();
    let name = &resource.name;
    let available = agents.iter().map(|agent| agent.total.filtered(|other| other.name == *name));
    match available.filter(|total| !total.is_empty()).max_by_key(|total| total.scalar(name)) {
        Some(largest) => {
            format!("it needs {needed}, but the most that an agent has is {largest}")
        }
        None => format!("it needs {needed}, but no agent has any {name}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn agent(resources: &str, used: &str, deactivated: bool) -> Value {
        let resources: Resources = resources.parse().unwrap();
        let unreserved = resources.filtered(|one| one.reservations.is_empty());
        let reserved = resources.filtered(|one| !one.reservations.is_empty());
        json!({
            "active": !deactivated, "deactivated": deactivated, "unreserved_resources_full": unreserved.to_json(),
            "reserved_resources_full": { "prod": reserved.to_json() },
            "used_resources_full": used.parse::<Resources>().unwrap().to_json(),
        })
    }

    #[test]
    fn busy_and_impossible_are_told_apart() {
        let agents = [
            agent("cpus:4;mem:100;ports:[1-9]", "cpus:0.5;mem:10", false),
            agent("cpus:1;mem:900;cpus(prod):8", "cpus(prod):1", false),
            agent("cpus:2;mem:5000", "", true),
        ];
        let explain = |agents: &[Value], required: &str, role: &str| {
            let page = json!({ "slaves": agents }).to_string();
            explain(&page, &required.parse().unwrap(), &Role::from(role))
                .unwrap()
                .unwrap_or("ask the master".to_owned())
        };
        for (required, role, expected) in [
            (
                "cpus:4;mem:50",
                "*",
                "all large agents are busy: a task needs cpus:4;mem:50, which 1 of 3 agents have",
            ),
            ("cpus:3.5;mem:90", "*", "ask the master"),
            ("cpus:9;mem:50", "prod", "which 1 of 3 agents have in total"),
            ("cpus:1;mem:5000", "*", "the only agents that have cpus:1;mem:5000 are deactivated or drained"),
            (
                "cpus:64;mem:50",
                "*",
                "no agent can ever run the task: it needs cpus:64, but the most that an agent has is cpus:4",
            ),
            ("gpus:1", "*", "no agent can ever run the task: it needs gpus:1, but no agent has any gpus"),
            ("cpus:4;mem:900", "*", "it needs cpus:4;mem:900, which no agent has together"),
            ("ports:[8-10]", "*", "it needs ports:[8-10], but the most that an agent has is ports:[1-9]"),
        ] {
            let explanation = explain(&agents, required, role);
            assert!(explanation.contains(expected), "{explanation}");
        }
        assert_eq!(explain(&[], "cpus:1", "*"), "the cluster has no agents; waiting for one");
    }
}
