//! Compares the launches and errors of job files with the recordings in `tests/golden/launches`.

use std::path::Path;

use api::job_file::{JobFile, JobSpec};
use protocol::Operation;
use protocol::wire::{self, Format, WireMessage, convert};
use serde::Serialize;
use serde_json::Value;

#[test]
fn job_files_launch_as_recorded() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/launches");
    crate::golden::scripts(&folder, 1, |_| describe);
}

#[test]
fn persistent_volume_with_an_invalid_relative_path_is_refused() {
    let validate = |path: &str| {
        let volume = serde_json::json!({ "path": path, "size": "1G" });
        let file =
            serde_json::json!({ "name": "db", "type": "service", "command": "x", "volumes": [volume] });
        super::validate(&JobSpec::parse(&file.to_string()).unwrap())
    };
    validate("data/db").unwrap();
    for path in ["a".repeat(5000), ["a"; 40].join("/"), "data\n".to_owned()] {
        assert_eq!(validate(&path).unwrap_err().field, "volumes.path");
    }
}

/// Returns the error of a job file, or its launch: Mesos's messages, and the instructions that they have no fields for.
fn describe(file: &str) -> Vec<String> {
    let spec = match JobSpec::parse(file) {
        Ok(spec) => spec,
        Err(error) => return vec![format!("  invalid: {}", error.to_string().lines().next().unwrap())],
    };
    assert_eq!(Ok(spec.to_file()), JobFile::parse(file), "the conversion must lose nothing");
    if let Err(error) = super::validate(&spec) {
        return vec![format!("  refused: {error}")];
    }
    let launch = super::example(&spec);
    let mut lines = Vec::new();
    if let Operation::LaunchGroup { executor, .. } = &launch {
        lines.push(format!("  executor: {}", json(&convert::executor_info_to_wire(executor, None, true))));
    }
    for task in launch.tasks() {
        lines.push(format!("  task: {}", json(&convert::task_info_to_wire(task, true))));
        lines.extend(changes("supervision", &task.supervision));
        lines.extend(changes("needs", &*task.needs));
        lines.extend(changes("execution", &task.execution));
    }
    lines
}

/// Returns a line for each field that differs from its default.
fn changes<T: Default + Serialize>(name: &str, value: &T) -> Vec<String> {
    differences(name, &serde_json::json!(value), &serde_json::json!(T::default()))
}

fn differences(path: &str, value: &Value, default: &Value) -> Vec<String> {
    match value {
        _ if value == default => Vec::new(),
        Value::Object(fields) if default.is_object() => fields
            .iter()
            .flat_map(|(name, field)| differences(&format!("{path}.{name}"), field, &default[name]))
            .collect(),
        _ => vec![format!("    {path}: {value}")],
    }
}

fn json(message: &impl WireMessage) -> String {
    String::from_utf8(wire::encode(Format::Json, message)).unwrap()
}
