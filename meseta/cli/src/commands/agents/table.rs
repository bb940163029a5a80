//! Shows the agents, as a table or as JSON.

use serde_json::{Map, Value, json};

use super::inventory::{Agent, Inventory};
use crate::output::Listing;
use crate::output::units::items;

/// Resources that have a column in the table. JSON has them all.
const RESOURCES: [&str; 4] = ["cpus", "mem", "disk", "gpus"];

/// Formats the agents as a table for operators.
pub fn listing(inventory: &Inventory) -> Listing {
    let headings = ["ID", "HOST", "STATE", "TASKS", "CPUS", "MEM", "DISK", "GPUS", "ATTRIBUTES"];
    let mut listing = Listing::new(&headings, &[]);
    for ((id, agent), json) in inventory.agents.iter().zip(items(&json(inventory))) {
        listing.push(row(id, agent), json.clone());
    }
    listing
}

fn row(id: &str, agent: &Agent) -> Vec<String> {
    let missing = || "-".to_owned();
    let host = agent.host.as_ref().map_or_else(missing, |(host, port)| format!("{host}:{port}"));
    let mut cells = vec![id.to_owned(), host, agent.state()];
    cells.push(agent.tasks.map_or_else(missing, |tasks| tasks.to_string()));
    cells.extend(RESOURCES.map(|name| {
        let amount =
            |resources: &Map<String, Value>| resources.get(name).and_then(Value::as_f64).unwrap_or_default();
        let (used, total) = (amount(&agent.used), amount(&agent.total));
        if used == 0.0 && total == 0.0 { missing() } else { format!("{used}/{total}") }
    }));
    let attribute = |(name, value): (&String, &Value)| match value {
        Value::String(text) => format!("{name}:{text}"),
        Value::Number(number) => format!("{name}:{}", number.as_f64().unwrap_or_default()),
        other => format!("{name}:{other}"),
    };
    let attributes: Vec<_> = agent.attributes.iter().map(attribute).collect();
    cells.push(if attributes.is_empty() { missing() } else { attributes.join(";") });
    cells
}

/// Formats the agents as JSON for scripts.
fn json(inventory: &Inventory) -> Value {
    let agents = inventory.agents.iter().map(|(id, agent)| {
        let drain = agent.drain.as_ref().map(|drain| {
            json!({
                "drained": drain.drained,
                "mark_gone": drain.config["mark_gone"] == true,
                "max_grace_period_seconds":
                    drain.config["max_grace_period"]["nanoseconds"].as_u64().map(|nanos| nanos as f64 / 1e9),
            })
        });
        json!({
            "id": id,
            "hostname": agent.host.as_ref().map(|(host, _)| host),
            "port": agent.host.as_ref().map(|(_, port)| port),
            "state": agent.state(),
            "registered": agent.is_registered(),
            "deactivated": agent.deactivated,
            "drain": drain,
            "tasks": agent.tasks,
            "resources": { "total": agent.total, "used": agent.used },
            "attributes": agent.attributes,
        })
    });
    Value::Array(agents.collect())
}

#[cfg(test)]
mod tests {
    use super::super::inventory::tests::inventory;
    use super::*;

    #[test]
    fn agents_are_shown_as_a_table() {
        let expected = "\
ID      HOST     STATE                  TASKS  CPUS   MEM      DISK  GPUS  ATTRIBUTES
3f-S0   h1:5051  active                 2      0.5/4  64/1024  -     1/2   level:3;rack:r1
3f-S1   h2:5051  drained                0      0/4    0/1024   -     0/2   -
3f-S10  h2:5052  awaited, deactivated   -      -      -        -     -     -
3f-S2   h3:5051  unreachable, draining  -      -      -        -     -     -
";
        assert_eq!(listing(&inventory()).text(), expected);
    }

    #[test]
    fn agents_are_shown_as_json() {
        let list = json(&inventory());
        assert_eq!(list[0]["resources"]["total"]["ports"], "[1-9]");
        assert_eq!(list[0]["drain"], Value::Null);
        let drain = json!({ "drained": true, "mark_gone": false, "max_grace_period_seconds": 5.0 });
        assert_eq!((&list[1]["drain"], &list[1]["registered"]), (&drain, &json!(true)));
        assert_eq!(
            (&list[3]["hostname"], &list[3]["state"]),
            (&json!("h3"), &json!("unreachable, draining"))
        );
    }
}
