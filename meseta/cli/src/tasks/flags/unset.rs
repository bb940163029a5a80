//! `--unset`: removes a setting from a stored job, so that its default applies again.

use api::job_file::JobFile;
use serde_json::Value;

use crate::exit::invalid_flag;

/// The flags whose fields have other names, with those fields.
const FIELDS_OF_FLAGS: [(&str, &str); 18] = [
    ("account", "queue.account"),
    ("comment", "queue.comment"),
    ("constraint", "constraints"),
    ("cpus", "resources.cpus"),
    ("file", "fetch"),
    ("gpu_mem", "resources.gpu_mem"),
    ("gpus", "resources.gpus"),
    ("host_port", "ports"),
    ("kill_grace_period", "kill_grace"),
    ("mem", "resources.mem"),
    ("mem_limit", "limits.mem"),
    ("partition", "queue.partitions"),
    ("publish", "ports"),
    ("pull", "force_pull"),
    ("qos", "queue.qos"),
    ("secret_env", "secrets"),
    ("time_zone", "schedule.time_zone"),
    ("volume", "volumes"),
];
/// The fields by which a user can name an entry of a list.
const ENTRY_KEYS: [&str; 8] =
    ["name", "path", "host_path", "service_port", "host_port", "output_file", "uri", "to"];
/// The fields that identify a job.
const FIXED_FIELDS: [&str; 3] = ["application", "name", "type"];

fn has_key(entry: &Value, key: &str) -> bool {
    let number = key.parse::<u64>().ok();
    let mut values = ENTRY_KEYS.iter().map(|field| &entry[field]).chain([entry]);
    values.any(|value| value == key || (number.is_some() && value.as_u64() == number))
}

/// Removes the field or the entry at a path with dots. Returns whether it has existed.
fn remove(value: &mut Value, path: &str) -> bool {
    if let Value::Array(entries) = value {
        let before = entries.len();
        entries.retain(|entry| !has_key(entry, path));
        return entries.len() < before;
    }
    let Value::Object(fields) = value else { return false };
    // The name of a variable or of a label can contain dots.
    if fields.remove(path).is_some() {
        return true;
    }
    let Some((first, rest)) = path.split_once('.') else { return false };
    fields.get_mut(first).is_some_and(|inner| remove(inner, rest))
}

/// Returns a job without a setting, which is named by its flag or by its field.
pub(super) fn without(job: &JobFile, setting: &str) -> anyhow::Result<JobFile> {
    let (first, rest) = setting.split_at(setting.find('.').unwrap_or(setting.len()));
    let first = first.replace('-', "_");
    let of_flag = FIELDS_OF_FLAGS.iter().find(|(flag, _)| *flag == first);
    let field = of_flag.map_or(first.as_str(), |(_, field)| field);
    let mut json = job.to_pruned_json();
    if FIXED_FIELDS.contains(&field) || !remove(&mut json, &format!("{field}{rest}")) {
        let problem = format!(
            "the job has no such setting to remove; 'meseta job file {}' shows its settings, and env.NAME names a variable",
            job.name
        );
        return Err(invalid_flag("unset", setting, problem));
    }
    JobFile::parse_incomplete(&json.to_string()).map_err(|error| invalid_flag("unset", setting, error))
}
