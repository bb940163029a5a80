//! Writes a job file as the flags of `meseta submit`. A field that the file leaves out gets no flag, so each way to
//! submit a job uses its own defaults.

use serde_json::Value;

/// The fields that have a flag of their own. A field of a table is written as `TABLE.FIELD`.
const FLAGS: &[(&str, &str)] = &[
    ("after", "after"),
    ("array", "array"),
    ("command", "command"),
    ("constraints", "constraint"),
    ("end_with_rank_0", "end_with_rank_0"),
    ("env", "env"),
    ("instances", "instances"),
    ("kill_grace", "kill_grace_period"),
    ("name", "name"),
    ("nodes", "nodes"),
    ("prefer", "prefer"),
    ("priority", "priority"),
    ("queue.comment", "comment"),
    ("queue.exclusive", "exclusive"),
    ("queue.no_requeue", "no_requeue"),
    ("queue.singleton", "singleton"),
    ("resources.cpus", "cpus"),
    ("resources.mem", "mem"),
    ("results", "results"),
    ("retries", "retries"),
    ("schedule.interval", "every"),
    ("secrets", "secret_env"),
    ("steps", "steps"),
    ("time_limit", "time_limit"),
    ("title", "title"),
];

/// Returns the flags for the fields of a job file, unless a field has none.
pub(crate) fn flags_of(fields: &Value) -> Option<Vec<String>> {
    let mut words = Vec::new();
    for (name, value) in fields.as_object()? {
        // The type follows from other flags.
        if name != "type" {
            add_field(name, value, &mut words)?;
        }
    }
    if fields["type"] == "service" && fields.get("instances").is_none() {
        words.push("--instances=1".to_owned());
    }
    Some(words)
}

fn add_field(name: &str, value: &Value, words: &mut Vec<String>) -> Option<()> {
    if let Some((_, flag)) = FLAGS.iter().find(|(field, _)| *field == name) {
        add_flag(flag, value, words);
        return Some(());
    }
    for (inner, value) in value.as_object()? {
        add_field(&format!("{name}.{inner}"), value, words)?;
    }
    Some(())
}

fn add_flag(flag: &str, value: &Value, words: &mut Vec<String>) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| add_flag(flag, item, words)),
        Value::Bool(true) => words.push(format!("--{flag}")),
        Value::Object(table) if table.is_empty() => words.push(format!("--{flag}")),
        Value::String(text) => words.push(format!("--{flag}={text}")),
        Value::Null | Value::Bool(false) | Value::Number(_) | Value::Object(_) => {
            words.push(format!("--{flag}={value}"));
        }
    }
}
