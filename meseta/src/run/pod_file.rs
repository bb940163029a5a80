//! Files that describe a task group: in TOML as `docs/pods.md` explains, or Mesos's `TaskGroupInfo` in JSON.

use std::collections::BTreeMap;

use protocol::pod::{KIND_LABEL, ON_FAILURE_LABEL, READINESS_LABEL};
use protocol::wire::{self, Format, WireMessage, convert, v1};
use protocol::{CommandInfo, Label, Resources, TaskInfo};
use serde::Deserialize;
use serde_json::{Value, json};

use super::PodSpec;
use super::networks::networks;

/// Resources of a task that names none.
const DEFAULT_RESOURCES: &str = "cpus:0.1;mem:128";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct GroupFile {
    hostname: Option<String>,
    network: Option<String>,
    /// Ports of the agent and of the pod, such as `31000:80`.
    #[serde(default)]
    publish: Vec<String>,
    /// Path at which all tasks see the same empty directory.
    scratch: Option<String>,
    task: Vec<TaskTable>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TaskTable {
    name: String,
    command: Option<CommandValue>,
    image: Option<String>,
    kind: Option<String>,
    on_failure: Option<String>,
    resources: Option<String>,
    limits: Option<String>,
    user: Option<String>,
    #[serde(default)]
    env: BTreeMap<String, String>,
    #[serde(default)]
    tty: bool,
    ready: Option<CheckTable>,
    health: Option<CheckTable>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a shell command, or a list with a program and its arguments")]
enum CommandValue {
    Shell(String),
    Argv(Vec<String>),
}

/// A check. Times are in seconds.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CheckTable {
    command: Option<String>,
    http: Option<u16>,
    tcp: Option<u16>,
    grpc: Option<u16>,
    path: Option<String>,
    interval: Option<f64>,
    timeout: Option<f64>,
    grace_period: Option<f64>,
    failures: Option<u32>,
}

/// Parses and validates the text of a file.
pub fn parse(text: &str) -> Result<PodSpec, String> {
    if text.trim_start().starts_with('{') {
        let group = wire::decode::<v1::TaskGroupInfo>(Format::Json, text.as_bytes())
            .map_err(|error| error.to_string())?;
        return PodSpec::new(group.tasks.into_iter().map(convert::task_info).collect(), None);
    }
    let file: GroupFile = toml::from_str(text).map_err(|error| {
        let line =
            text.bytes().take(error.span().unwrap_or_default().start).filter(|byte| *byte == b'\n').count();
        format!("line {}: {}", line + 1, error.message())
    })?;
    let convert = |task: &TaskTable| {
        task.to_task(file.scratch.as_deref()).map_err(|error| format!("task '{}': {error}", task.name))
    };
    let tasks = file.task.iter().map(convert).collect::<Result<_, _>>()?;
    let mut ports = Resources::new();
    let network_infos =
        networks(file.network.as_deref().into_iter(), file.publish.iter().map(String::as_str), &mut ports)
            .map_err(|problem| format!("publish: {problem}"))?;
    let container = message(&json!({ "type": "MESOS", "hostname": file.hostname }))?;
    Ok(PodSpec::new(tasks, Some(v1::ContainerInfo { network_infos, ..container }))?.with_ports(&ports))
}

/// Converts JSON to a message of Mesos, without the fields that are null.
fn message<M: WireMessage>(value: &Value) -> Result<M, String> {
    wire::decode(Format::Json, value.to_string().as_bytes()).map_err(|error| error.to_string())
}

impl TaskTable {
    fn to_task(&self, scratch: Option<&str>) -> Result<TaskInfo, String> {
        let mut command = match &self.command {
            Some(CommandValue::Shell(text)) => CommandInfo::shell(text),
            Some(CommandValue::Argv(all)) => CommandInfo::argv(all.first().cloned().unwrap_or_default(), all),
            None => CommandInfo::argv("", [""; 0]),
        };
        command.environment.0.extend(self.env.clone());
        command.user.clone_from(&self.user);
        let parse = |text: &str| Resources::parse(text).map_err(|error| error.to_string());
        let resources = parse(self.resources.as_deref().unwrap_or(DEFAULT_RESOURCES))?;
        let mut task = TaskInfo::command(self.name.as_str(), "".into(), resources, command);
        let readiness = self.ready.as_ref().map(|_| "check".to_owned());
        for (key, value) in
            [(KIND_LABEL, &self.kind), (ON_FAILURE_LABEL, &self.on_failure), (READINESS_LABEL, &readiness)]
        {
            task.labels.extend(value.is_some().then(|| Label { key: key.to_owned(), value: value.clone() }));
        }
        let source =
            json!({ "type": "SANDBOX_PATH", "sandbox_path": { "type": "PARENT", "path": "scratch" } });
        let container = json!({
            "type": "MESOS",
            "mesos": self.image.as_ref().map(|name| json!({ "image": { "type": "DOCKER", "docker": { "name": name } } })),
            "volumes": Vec::from_iter(scratch.map(|path| json!({ "mode": "RW", "container_path": path, "source": source }))),
            "linux_info": self.limits.as_ref().map(|_| json!({ "share_cgroups": false })),
            "tty_info": self.tty.then(|| json!({})),
        });
        let limits = parse(self.limits.as_deref().unwrap_or_default())?;
        let limit = |name: &str| (name.to_owned(), v1::value::Scalar { value: limits.scalar(name).as_f64() });
        task.set_unread(v1::TaskInfo {
            container: Some(message(&container)?),
            check: self.ready.as_ref().map(CheckTable::to_check).transpose()?,
            health_check: self.health.as_ref().map(CheckTable::to_health_check).transpose()?,
            limits: limits.iter().map(|one| limit(&one.name)).collect(),
            ..Default::default()
        });
        Ok(task)
    }
}

impl CheckTable {
    /// Returns the fields that both kinds of checks have.
    fn fields(&self, default_interval: f64) -> Result<Value, String> {
        let mut fields = match (&self.command, self.http, self.tcp, self.grpc, &self.path) {
            (Some(text), None, None, None, None) => {
                json!({ "type": "COMMAND", "command": { "value": text } })
            }
            (None, Some(port), None, None, path) => {
                json!({ "type": "HTTP", "http": { "port": port, "path": path } })
            }
            (None, None, Some(port), None, None) => json!({ "type": "TCP", "tcp": { "port": port } }),
            (None, None, None, Some(port), path) => {
                json!({ "type": "HTTP", "http": { "scheme": "grpc", "port": port, "path": path } })
            }
            _ => {
                return Err(
                    "a check needs one of command, http, tcp and grpc; only http and grpc have a path".into(),
                );
            }
        };
        fields["delay_seconds"] = 0.into();
        fields["interval_seconds"] = self.interval.unwrap_or(default_interval).into();
        fields["timeout_seconds"] = self.timeout.into();
        Ok(fields)
    }

    fn to_check(&self) -> Result<v1::CheckInfo, String> {
        if self.grpc.is_some() || self.grace_period.is_some() || self.failures.is_some() {
            return Err("only 'health' can have grpc, grace_period and failures".into());
        }
        let mut fields = self.fields(1.0)?;
        if let Some(command) = fields.get_mut("command") {
            *command = json!({ "command": command.take() });
        }
        message(&fields)
    }

    fn to_health_check(&self) -> Result<v1::HealthCheck, String> {
        Ok(v1::HealthCheck {
            grace_period_seconds: self.grace_period,
            consecutive_failures: self.failures,
            ..message(&self.fields(10.0)?)?
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documented_group_is_valid() {
        let page = include_str!("../../../docs/pods.md");
        parse(page.split_once("```toml\n").unwrap().1.split_once("```").unwrap().0).unwrap();
    }

    #[test]
    fn mistakes_in_group_files_are_explained() {
        for (line, error) in [
            ("comand = 'x'", "line 4: unknown field `comand`"),
            ("kind = 'helper'", "Unknown label 'meseta.pod.kind=helper'"),
            ("kind = 'sidecar'", "add a main task"),
            ("limits = 'mem:1'", "greater than or equal to the memory request"),
            ("health = { tcp = 1, http = 2 }", "a check needs one of"),
            ("kind = 'init'\nready = { tcp = 1 }", "must not be an init task"),
            ("[[task]]\nname = 'a'\ncommand = 'x'", "two tasks are named 'a'"),
        ] {
            let found = parse(&format!("[[task]]\nname = 'a'\ncommand = 'true'\n{line}")).unwrap_err();
            assert!(found.contains(error), "{found}");
        }
    }
}
