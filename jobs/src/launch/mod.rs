//! The Mesos tasks for an instance of a job. They are written in the JSON of the scheduler API, and converted as those of any client.

mod environment;

use std::collections::BTreeMap;

use protocol::wire::{self, WireMessage, convert};
use protocol::{KillPolicy, Operation, Resources, TaskInfo};
use serde_json::{Value, json};

use crate::core::{Instance, JobVersion, parent_of};
use crate::json::{merged, without_nulls};
use crate::spec::{CheckSpec, CommandLine, JobSpec, Sidecar, VolumeSpec};

/// The label of a task that names its job. The runs of a scheduled job have the name of that job.
pub const JOB_LABEL: &str = "meseta.job";
/// The variable with the time for which a run was scheduled.
pub(crate) const SCHEDULED_AT: &str = "MESETA_SCHEDULED_AT";
/// Separates the name of a sidecar from the ID of its main task.
pub(crate) const SIDECAR_SEPARATOR: char = '+';
/// Resources of the executor of a task with sidecars.
const POD_EXECUTOR: &str = "cpus:0.01;mem:32;disk:1";

/// The members of a gang.
#[derive(Debug)]
pub(crate) struct Peers {
    /// Host names in the order of the ranks, separated by commas.
    pub(crate) hosts: String,
    pub(crate) leader_ip: String,
    pub(crate) leader_port: u16,
}

/// An instance that is about to be launched.
pub(crate) struct TaskContext<'a> {
    pub(crate) version: &'a JobVersion,
    pub(crate) task: &'a Instance,
    /// Number of failed attempts.
    pub(crate) attempt: u32,
    pub(crate) peers: Option<&'a Peers>,
}

/// Returns the first part of the IDs of a job's tasks.
pub(crate) fn task_id_start(job: &str) -> String {
    job.replace('/', "_").replace(':', "-")
}

/// Returns the scalar resources of the main task, and then those of the sidecars and their executor.
pub(crate) fn sizes(spec: &JobSpec) -> Vec<Resources> {
    let sidecars = spec.sidecars.iter().map(|sidecar| sidecar.resources.resources());
    let executor = spec.sidecars.first().map(|_| POD_EXECUTOR.parse().expect("the constant must be valid"));
    [spec.resources.resources()].into_iter().chain(sidecars).chain(executor).collect()
}

/// Returns the place of a persistent volume in the sandbox. An absolute path is a further mount of it.
pub(crate) fn sandbox_path(volume: &VolumeSpec, number: usize) -> String {
    if volume.path.starts_with('/') { format!("volume-{number}") } else { volume.path.clone() }
}

/// Returns the launch of an instance with resources in the order of [`sizes`].
///
/// # Errors
/// The job has values that Mesos's messages do not allow.
pub(crate) fn operation(context: &TaskContext<'_>, parts: Vec<Resources>) -> Result<Operation, String> {
    let JobSpec { command, image, env, secrets, fetch, volumes, health, sidecars, .. } =
        context.version.spec.clone();
    let main = Sidecar { command, image, env, secrets, fetch, volumes, health, ..Sidecar::default() };
    let mut parts = parts.into_iter();
    let tasks = [&main]
        .into_iter()
        .chain(&sidecars)
        .zip(&mut parts)
        .map(|(container, resources)| context.task(container, resources));
    let tasks = tasks.collect::<Result<_, _>>()?;
    let Some(resources) = parts.next() else { return Ok(Operation::Launch { tasks }) };
    let (mut executor, problem) = convert::executor_info(decode(json!({
        "type": "DEFAULT",
        "executor_id": { "value": context.task.id },
        "framework_id": { "value": context.task.framework_id },
        "container": context.networks().map(|networks| json!({ "type": "MESOS", "network_infos": networks })),
    }))?);
    executor.resources = resources;
    problem.map_or(Ok(Operation::LaunchGroup { executor, tasks }), Err)
}

/// Returns a launch with made-up IDs and ports, for validation and for decisions about permissions.
pub(crate) fn example(spec: &JobSpec) -> Result<Operation, String> {
    let version =
        JobVersion { spec: spec.clone(), sets_image_user: !spec.user.is_empty(), ..JobVersion::default() };
    let ports: Vec<u16> = (1..).take(spec.ports.len()).collect();
    let mut parts = sizes(spec);
    parts[0] += port_resources(&ports);
    let task =
        Instance { ports, ..Instance::new("task".into(), "framework".into(), "agent".into(), &version) };
    operation(&TaskContext { version: &version, task: &task, attempt: 0, peers: None }, parts)
}

/// Returns ports as unreserved resources.
pub(crate) fn port_resources(ports: &[u16]) -> Resources {
    let ranges = ports.iter().map(|port| (u64::from(*port), u64::from(*port))).collect();
    protocol::Resource::new("ports", protocol::resources::Value::Ranges(ranges)).into()
}

/// Applies the master's rules for tasks, so that a user learns of a violation at the submission.
pub(crate) fn validate(spec: &JobSpec) -> Result<(), String> {
    let result = match example(spec)? {
        Operation::LaunchGroup { executor, tasks } => protocol::validate::group(&executor, &tasks),
        launch => launch.tasks().iter().try_for_each(protocol::validate::task),
    };
    result.map_err(|invalid| invalid.0)
}

fn decode<M: WireMessage>(message: Value) -> Result<M, String> {
    wire::decode_object(without_nulls(message).to_string().as_bytes()).map_err(|error| error.to_string())
}

fn labels(labels: &BTreeMap<String, String>) -> Value {
    json!({ "labels": labels.iter().map(|(key, value)| json!({ "key": key, "value": value })).collect::<Value>() })
}

fn secret(name: &str) -> Value {
    json!({ "type": "REFERENCE", "reference": { "name": name } })
}

fn volumes(volumes: &[VolumeSpec], is_pod: bool) -> Vec<Value> {
    let in_sandbox =
        |kind, path: &str| json!({ "type": "SANDBOX_PATH", "sandbox_path": { "type": kind, "path": path } });
    let mut numbers = 0..;
    let volume = |volume: &VolumeSpec| {
        let source = match volume {
            VolumeSpec { secret: Some(name), .. } => json!({ "type": "SECRET", "secret": secret(name) }),
            VolumeSpec { shared: Some(name), .. } => {
                in_sandbox(if is_pod { "PARENT" } else { "SELF" }, &format!("shared-{name}"))
            }
            VolumeSpec { size: Some(_), path, .. } => {
                in_sandbox("SELF", &Some(sandbox_path(volume, numbers.next()?)).filter(|own| own != path)?)
            }
            VolumeSpec { tmpfs: true, .. } => json!({ "type": "TMPFS" }),
            _ => Value::Null,
        };
        let mode = if volume.read_only || volume.secret.is_some() { "RO" } else { "RW" };
        Some(
            json!({ "mode": mode, "container_path": volume.path, "host_path": volume.host_path, "source": source }),
        )
    };
    volumes.iter().filter_map(volume).collect()
}

impl TaskContext<'_> {
    /// Returns the task for a sidecar, or the main task for a container without a name.
    fn task(&self, container: &Sidecar, resources: Resources) -> Result<TaskInfo, String> {
        let (spec, is_main) = (&self.version.spec, container.name.is_empty());
        let job = parent_of(&spec.name).unwrap_or(&spec.name);
        let mut name = task_name(job);
        let (mut id, mut own_labels) = (self.task.id.to_string(), spec.labels.clone());
        own_labels.insert(JOB_LABEL.to_owned(), job.to_owned());
        if !is_main {
            (id, name) =
                (format!("{id}{SIDECAR_SEPARATOR}{}", container.name), format!("{}.{name}", container.name));
            own_labels.insert(
                "meseta.pod.kind".to_owned(),
                if container.init { "init" } else { "sidecar" }.to_owned(),
            );
        }
        let task = convert::task_info(decode(json!({
            "name": name,
            "task_id": { "value": id },
            "agent_id": { "value": self.task.agent_id },
            "command": self.command(container),
            "container": self.container(container),
            "labels": labels(&own_labels),
            "health_check": container.health.as_ref().map(|check| self.check(check, true)),
            "check": spec.readiness.as_ref().filter(|_| is_main).map(|check| self.check(check, false)),
            "discovery": (is_main && !spec.ports.is_empty()).then(|| self.discovery(&name)),
        }))?);
        Ok(TaskInfo {
            resources,
            kill_policy: spec.kill_grace.as_ref().map(|grace| KillPolicy { grace_period: Some(grace.0) }),
            max_completion_time: spec.time_limit.as_ref().filter(|_| is_main).map(|limit| limit.0),
            ..task
        })
    }

    fn command(&self, container: &Sidecar) -> Value {
        let (spec, mut variables, mut steps) = (&self.version.spec, self.variables(), String::new());
        variables.extend(container.env.clone());
        if container.name.is_empty() {
            for (number, (name, text)) in spec.scripts.iter().enumerate() {
                let (variable, path) =
                    (format!("MESETA_SCRIPT_{number}"), format!("\"$MESOS_SANDBOX/{name}\""));
                steps += &format!(
                    "printf %s \"${variable}\" >{path} && chmod +x {path} || exit 126\nunset {variable}\n"
                );
                variables.insert(variable, text.clone());
            }
            // An image may have no shell, so its container sets the directory.
            if let Some(directory) =
                spec.cwd.as_ref().filter(|_| spec.image.is_none() || spec.docker.is_some())
            {
                steps += "cd -- \"$MESETA_CWD\" || exit 126\n";
                variables.insert("MESETA_CWD".to_owned(), directory.clone());
            } else if !steps.is_empty() && spec.cwd.is_none() {
                steps += "cd \"$MESOS_SANDBOX\" || exit 126\n";
            }
        }
        // Unlike the arguments of other containers, those of Docker do not start with the name of the program.
        let name_words = usize::from(spec.docker.is_some());
        let program = match &container.command {
            Some(CommandLine::Shell(text)) => json!({ "value": steps + text }),
            Some(CommandLine::Words(words)) if steps.is_empty() => {
                json!({ "shell": false, "value": words.first(), "arguments": words.get(name_words..) })
            }
            Some(CommandLine::Words(words)) => {
                let shell = ["sh", "-c", &(steps + "exec \"$@\""), "sh"].map(str::to_owned);
                json!({ "shell": false, "value": "/bin/sh", "arguments": ([&shell[name_words..], words].concat()) })
            }
            None => json!({ "shell": false, "arguments": container.name.is_empty().then_some(&spec.args) }),
        };
        let plain = variables.iter().map(|(name, value)| json!({ "name": name, "value": value }));
        let secrets = container
            .secrets
            .iter()
            .map(|(name, source)| json!({ "name": name, "type": "SECRET", "secret": secret(source) }));
        let uris = container.fetch.iter().map(|file| {
            json!({ "value": file.uri, "executable": file.executable, "extract": file.extract, "cache": file.cache, "output_file": file.output_file })
        });
        // A container without an image has the user of its framework.
        let user = (self.version.sets_image_user && container.image.is_some()).then_some(&spec.user);
        merged(
            program,
            json!({ "user": user, "environment": { "variables": plain.chain(secrets).collect::<Value>() }, "uris": uris.collect::<Value>() }),
        )
    }

    /// Returns the ports that the task listens on.
    fn inner_ports(&self) -> Vec<u16> {
        self.version
            .spec
            .ports
            .iter()
            .zip(&self.task.ports)
            .map(|(port, host)| port.container_port.unwrap_or(*host))
            .collect()
    }

    fn port_mappings(&self) -> Value {
        let ports = self.version.spec.ports.iter().zip(&self.task.ports).zip(self.inner_ports());
        let mappings = ports.flat_map(|((port, host), inner)| {
            port.protocols().map(
                move |protocol| json!({ "host_port": host, "container_port": inner, "protocol": protocol }),
            )
        });
        mappings.collect()
    }

    fn networks(&self) -> Option<Value> {
        Some(json!([{ "name": self.version.spec.network.as_ref()?, "port_mappings": self.port_mappings() }]))
    }

    fn container(&self, container: &Sidecar) -> Option<Value> {
        let (spec, is_pod) = (&self.version.spec, !self.version.spec.sidecars.is_empty());
        let volumes = volumes(&container.volumes, is_pod);
        let pinned = container.image.as_ref().and_then(|name| self.version.digests.pinned_name(name));
        // A digest names one build forever, so the registry need not be reachable if the agent has that build.
        let force_pull = spec.force_pull && pinned.is_none();
        let image = pinned.or_else(|| container.image.clone());
        if let Some(docker) = &spec.docker {
            let mode = match spec.network.as_deref() {
                None => "HOST",
                Some("bridge") => "BRIDGE",
                Some("none") => "NONE",
                Some(_) => "USER",
            };
            let parameters = docker.parameters.iter().map(|text| text.split_once('=').unwrap_or((text, "")));
            return Some(json!({
                "type": "DOCKER",
                "volumes": volumes,
                "network_infos": (mode == "USER").then(|| json!([{ "name": spec.network }])),
                "docker": {
                    "image": image,
                    "network": mode,
                    "port_mappings": spec.network.as_ref().map(|_| self.port_mappings()),
                    "privileged": docker.privileged,
                    "parameters": parameters.map(|(key, value)| json!({ "key": key, "value": value })).collect::<Value>(),
                    "force_pull_image": force_pull,
                },
            }));
        }
        let image = image.map(|name| {
            let docker = json!({ "name": name, "config": spec.pull_secret.as_deref().map(secret) });
            json!({
                "image": { "type": "DOCKER", "docker": docker, "cached": !force_pull },
                "read_only": spec.read_only.then_some(true),
                "working_dir": spec.cwd.as_ref().filter(|_| container.name.is_empty()),
            })
        });
        (is_pod || image.is_some() || spec.network.is_some() || !volumes.is_empty()).then(|| {
            json!({
                "type": "MESOS",
                "volumes": volumes,
                "mesos": image,
                "network_infos": self.networks().filter(|_| !is_pod),
                "linux_info": is_pod.then(|| json!({ "share_cgroups": false })),
            })
        })
    }

    fn check(&self, check: &CheckSpec, is_health: bool) -> Value {
        let port = self.version.spec.port_of(check, &self.inner_ports());
        let probe = match (&check.command, check.http.as_ref().or(check.https.as_ref())) {
            (Some(command), _) if is_health => json!({ "type": "COMMAND", "command": { "value": command } }),
            (Some(command), _) => {
                json!({ "type": "COMMAND", "command": { "command": { "value": command } } })
            }
            (_, Some(path)) => {
                json!({ "type": "HTTP", "http": { "scheme": check.https.as_ref().map(|_| "https"), "port": port, "path": path } })
            }
            _ => json!({ "type": "TCP", "tcp": { "port": port } }),
        };
        let timing = json!({
            "delay_seconds": check.delay.0.as_secs_f64(),
            "interval_seconds": check.interval.0.as_secs_f64(),
            "timeout_seconds": check.timeout.0.as_secs_f64(),
            "grace_period_seconds": is_health.then_some(check.grace.0.as_secs_f64()),
            "consecutive_failures": is_health.then_some(if check.failures == 0 { u32::MAX } else { check.failures }),
        });
        merged(probe, timing)
    }

    fn discovery(&self, name: &str) -> Value {
        let ports = self.version.spec.ports.iter().zip(&self.task.ports).flat_map(|(port, number)| {
            port.protocols().map(move |protocol| json!({ "number": number, "name": port.name, "protocol": protocol, "labels": labels(&port.labels) }))
        });
        json!({ "visibility": "FRAMEWORK", "name": name, "ports": { "ports": ports.collect::<Value>() } })
    }
}

/// Returns the name of a job's tasks, from which DNS names are derived. Source: Marathon.
pub(crate) fn task_name(job: &str) -> String {
    job.rsplit('/').collect::<Vec<_>>().join(".")
}
