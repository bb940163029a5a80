//! Imports Mesos's `TaskGroupInfo` as a job. A field that a job file cannot express is an error.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use api::job_file::limits::MAX_LIST_ITEMS;
use api::job_file::{
    CheckSpec, CommandLine, FetchSpec, JobFile, PortSpec, Sidecar, TaskLimits, TaskSize, VolumeSpec, Written,
};
use protocol::notation::Span;
use protocol::pod::{MemberPolicy, Purpose, Readiness};
use protocol::resources::Value;
use protocol::wire::v1::volume::source::sandbox_path;
use protocol::wire::{self, Format, convert, v1};
use protocol::{Resource, Resources};

/// The settings that a job has once for all its containers.
#[derive(PartialEq)]
struct GroupSettings {
    kill_grace: Option<Duration>,
    time_limit: Option<Duration>,
    labels: BTreeMap<String, String>,
}

struct Member {
    container: Sidecar,
    settings: GroupSettings,
    ports: Vec<PortSpec>,
}

/// Converts a group in JSON. Its first main task that must not fail becomes the job's own container.
pub(super) fn import(text: &str) -> anyhow::Result<JobFile> {
    ensure!(
        text.trim_start().starts_with('{'),
        "expected a TaskGroupInfo in JSON; for a job file, use 'submit FILE' or 'run --job_file=FILE'"
    );
    let group = wire::decode::<v1::TaskGroupInfo>(Format::Json, text.as_bytes())?;
    let mut members = Vec::new();
    for task in group.tasks {
        let id = task.task_id.value.clone();
        members.push(import_task(task).with_context(|| format!("task '{id}'"))?);
    }
    let ports = members.iter().flat_map(|member| member.ports.clone()).collect();
    let position = members.iter().position(|member| member.container.main && !member.container.may_fail);
    let Member { container: own, settings, .. } =
        members.remove(position.context("the group needs a main task whose failure ends it")?);
    for Member { container, settings: other, .. } in &members {
        let name = &container.name;
        ensure!(
            *other == settings,
            "task '{name}': kill_policy, max_completion_time and labels must be the same for all tasks"
        );
        ensure!(
            own.user.is_none() || container.user.is_some(),
            "task '{name}' needs a user, as '{}' has",
            own.name
        );
    }
    let span =
        |duration: Option<Duration>| duration.map(|duration| Written::new(&Span(duration))).transpose();
    Ok(JobFile {
        command: own.command,
        image: own.image,
        user: own.user.unwrap_or_default(),
        tty: own.tty,
        resources: own.resources,
        limits: own.limits.into(),
        env: own.env,
        secrets: own.secrets,
        fetch: own.fetch,
        volumes: own.volumes,
        health: own.health,
        ready: own.ready,
        ports,
        kill_grace: span(settings.kill_grace)?,
        time_limit: span(settings.time_limit)?,
        labels: settings.labels,
        share_cgroups: !members.is_empty(),
        sidecars: members.into_iter().map(|member| member.container).collect(),
        ..JobFile::default()
    })
}

fn reject(field: &str, is_set: bool) -> anyhow::Result<()> {
    ensure!(!is_set, "a job cannot express '{field}'; remove it, or launch the group with a framework");
    Ok(())
}

fn import_task(task: v1::TaskInfo) -> anyhow::Result<Member> {
    reject("executor", task.executor.is_some())?;
    reject("data", task.data.is_some())?;
    reject("discovery", task.discovery.is_some())?;
    let labels = convert::labels(task.labels);
    let policy = convert::member_policy(MemberPolicy::default(), &labels).map_err(anyhow::Error::msg)?;
    reject("meseta.pod.readiness=health_check", policy.readiness == Some(Readiness::HealthCheck))?;
    ensure!(
        task.check.is_some() == policy.readiness.is_some(),
        "'check' and the label meseta.pod.readiness=check need each other"
    );
    let mut container = Sidecar {
        name: task.task_id.value,
        init: policy.purpose == Purpose::Init,
        main: policy.purpose == Purpose::Main,
        may_fail: policy.may_fail,
        limits: import_limits(task.limits)?,
        health: task.health_check.as_ref().map(import_health_check).transpose()?.map(Box::new),
        ready: task.check.as_ref().map(import_check).transpose()?.map(Box::new),
        ..Sidecar::default()
    };
    let resources = convert::resources(&task.resources).map_err(anyhow::Error::msg)?;
    let ports = import_resources(&resources, &mut container.resources)?;
    import_command(task.command.unwrap_or_default(), &mut container)?;
    if let Some(info) = task.container {
        import_container(info, &mut container)?;
    }
    let own_labels = labels.into_iter().filter(|label| !label.key.starts_with("meseta.pod."));
    let duration = |info: Option<v1::DurationInfo>| {
        info.map(|info| convert::duration(info).context("a duration is negative")).transpose()
    };
    let settings = GroupSettings {
        kill_grace: duration(task.kill_policy.and_then(|policy| policy.grace_period))?,
        time_limit: duration(task.max_completion_time)?,
        labels: own_labels.map(|label| (label.key, label.value.unwrap_or_default())).collect(),
    };
    Ok(Member { container, settings, ports })
}

/// Sets the amounts of a task that are among the resources. Returns the ports.
pub(super) fn import_resources(resources: &Resources, size: &mut TaskSize) -> anyhow::Result<Vec<PortSpec>> {
    let mut ports = Vec::new();
    for resource in resources.iter() {
        let name = &*resource.name;
        ensure!(
            *resource == Resource::new(name, resource.value.clone()),
            "a job cannot select reserved or revocable {name}; use --role, and 'volumes' in a job file"
        );
        match &resource.value {
            Value::Scalar(amount) => match name {
                "cpus" => size.cpus = Written::new(amount)?,
                "mem" => size.mem = amount.to_string().parse()?,
                "disk" => size.disk = amount.to_string().parse()?,
                "gpus" => size.gpus = amount.to_string().parse()?,
                _ => size.custom.extend([(name.to_owned(), Written::new(amount)?)]),
            },
            Value::Ranges(ranges) if name == "ports" => {
                ensure!(
                    ranges.count() <= MAX_LIST_ITEMS as u64,
                    "a job can have at most {MAX_LIST_ITEMS} ports"
                );
                for number in ranges.iter().flat_map(|(first, last)| first..=last) {
                    let number = u16::try_from(number).with_context(|| format!("{number} is not a port"))?;
                    ports.push(PortSpec { host_port: Some(number), ..PortSpec::default() });
                }
            }
            Value::Ranges(_) | Value::Set(_) => bail!("a job cannot use '{name}', which is not an amount"),
        }
    }
    Ok(ports)
}

fn import_limits(limits: BTreeMap<String, v1::value::Scalar>) -> anyhow::Result<TaskLimits> {
    let mut imported = TaskLimits::default();
    for (name, limit) in limits {
        match name.as_str() {
            "cpus" => imported.cpus = Some(limit.value.to_string().parse()?),
            "mem" => imported.mem = Some(limit.value.to_string().parse()?),
            _ => reject(&format!("limits.{name}"), true)?,
        }
    }
    Ok(imported)
}

fn import_command(command: v1::CommandInfo, container: &mut Sidecar) -> anyhow::Result<()> {
    let uses_shell = command.shell();
    reject("command.arguments", !command.arguments.is_empty() && (uses_shell || command.value.is_none()))?;
    container.command = command.value.map(|value| {
        if uses_shell {
            return CommandLine::Shell(value);
        }
        // The first argument is only the name under which the program sees itself.
        CommandLine::Words(std::iter::once(value).chain(command.arguments.into_iter().skip(1)).collect())
    });
    container.user = command.user;
    for variable in command.environment.unwrap_or_default().variables {
        match variable.secret {
            Some(secret) => container.secrets.insert(variable.name, secret_name(secret)?),
            None => container.env.insert(variable.name, variable.value.unwrap_or_default()),
        };
    }
    for uri in command.uris {
        container.fetch.push(FetchSpec {
            executable: uri.executable(),
            extract: (!uri.extract()).then_some(false),
            cache: uri.cache(),
            output_file: uri.output_file,
            uri: uri.value,
        });
    }
    Ok(())
}

fn secret_name(secret: v1::Secret) -> anyhow::Result<String> {
    let reference = secret.reference.filter(|reference| reference.key.is_none());
    Ok(reference
        .context("a secret must be a reference without a key; store it with 'meseta secret set'")?
        .name)
}

fn import_container(info: v1::ContainerInfo, container: &mut Sidecar) -> anyhow::Result<()> {
    reject("container.docker", info.docker.is_some())?;
    reject("container.hostname", info.hostname.is_some())?;
    reject("container.network_infos", !info.network_infos.is_empty())?;
    reject("container.rlimit_info", info.rlimit_info.is_some())?;
    let mut linux = info.linux_info.unwrap_or_default();
    if linux.share_cgroups.take() == Some(false) && container.limits.mem.is_none() {
        // In a job, a container gets cgroups of its own by having a limit.
        container.limits.mem = Some(container.resources.mem.clone());
    }
    reject("container.linux_info", linux != v1::LinuxInfo::default())?;
    container.tty = info.tty_info.is_some();
    let mesos = info.mesos.unwrap_or_default();
    reject("container.mesos.read_only", mesos.read_only == Some(true))?;
    reject("container.mesos.working_dir", mesos.working_dir.is_some())?;
    if let Some(image) = mesos.image {
        reject("container.mesos.image.cached", !image.cached())?;
        let docker = image.docker.context("the image must have the type DOCKER")?;
        reject("container.mesos.image.docker.config", docker.config.is_some())?;
        reject("container.mesos.image.docker.credential", docker.credential.is_some())?;
        container.image = Some(docker.name);
    }
    container.volumes = info.volumes.into_iter().map(import_volume).collect::<Result<_, _>>()?;
    Ok(())
}

fn import_volume(volume: v1::Volume) -> anyhow::Result<VolumeSpec> {
    reject("container.volumes.image", volume.image.is_some())?;
    let mut spec = VolumeSpec {
        read_only: volume.mode() == v1::volume::Mode::Ro,
        path: volume.container_path,
        host_path: volume.host_path,
        ..VolumeSpec::default()
    };
    let Some(source) = volume.source else { return Ok(spec) };
    if source.r#type() == v1::volume::source::Type::Tmpfs {
        spec.tmpfs = true;
    } else if let Some(secret) = source.secret {
        spec.secret = Some(secret_name(secret)?);
    } else if let Some(path) = source.sandbox_path.filter(|path| path.r#type() == sandbox_path::Type::Parent)
    {
        spec.shared = Some(path.path);
    } else if let Some(path) = source.host_path.filter(|path| path.mount_propagation.is_none()) {
        spec.host_path = Some(path.path);
    } else {
        reject("container.volumes.source", true)?;
    }
    Ok(spec)
}

fn seconds(seconds: f64) -> anyhow::Result<Written<Span>> {
    Ok(seconds.to_string().parse()?)
}

fn shell_text(command: &v1::CommandInfo) -> anyhow::Result<String> {
    let plain = v1::CommandInfo { value: command.value.clone(), shell: command.shell, ..Default::default() };
    ensure!(command.shell() && *command == plain, "the command of a check must be a plain shell command");
    Ok(command.value().to_owned())
}

fn import_health_check(check: &v1::HealthCheck) -> anyhow::Result<CheckSpec> {
    let port = check.http.as_ref().map(|http| http.port).or(check.tcp.as_ref().map(|tcp| tcp.port));
    let mut spec = CheckSpec {
        command: check.command.as_ref().map(shell_text).transpose()?,
        port: port.map(|port| port.to_string().parse()).transpose()?,
        delay: seconds(check.delay_seconds())?,
        interval: seconds(check.interval_seconds())?,
        timeout: seconds(check.timeout_seconds())?,
        grace: seconds(check.grace_period_seconds())?,
        failures: check.consecutive_failures(),
        ..CheckSpec::default()
    };
    let protocols =
        [check.http.as_ref().map(|http| http.protocol()), check.tcp.as_ref().map(|tcp| tcp.protocol())];
    reject("health_check.protocol", protocols.contains(&Some(v1::network_info::Protocol::IPv6)))?;
    if let Some(http) = &check.http {
        let path = http.path.as_deref().unwrap_or("/");
        spec.statuses.clone_from(&http.statuses);
        match http.scheme.as_deref().unwrap_or("http") {
            "http" => spec.http = Some(path.to_owned()),
            "https" => spec.https = Some(path.to_owned()),
            "grpc" => spec.grpc = Some(path.trim_start_matches('/').to_owned()),
            other => bail!("unknown scheme '{other}' of a health check"),
        }
    }
    Ok(spec)
}

fn import_check(check: &v1::CheckInfo) -> anyhow::Result<CheckSpec> {
    let port = check.http.as_ref().map(|http| http.port).or(check.tcp.as_ref().map(|tcp| tcp.port));
    Ok(CheckSpec {
        command: check.command.as_ref().map(|probe| shell_text(&probe.command)).transpose()?,
        http: check.http.as_ref().map(|http| http.path.as_deref().unwrap_or("/").to_owned()),
        port: port.map(|port| port.to_string().parse()).transpose()?,
        delay: seconds(check.delay_seconds())?,
        interval: seconds(check.interval_seconds())?,
        timeout: seconds(check.timeout_seconds())?,
        ..CheckSpec::default()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn task(name: &str, fields: &Value) -> Value {
        let mut task = json!({
            "name": name, "task_id": { "value": name }, "agent_id": { "value": "" }, "command": { "value": "true" },
            "resources": [
                { "name": "cpus", "type": "SCALAR", "scalar": { "value": 0.5 } },
                { "name": "mem", "type": "SCALAR", "scalar": { "value": 64 } },
            ],
        });
        task.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        task
    }

    fn kind(name: &str) -> Value {
        json!({ "labels": { "labels": [{ "key": "meseta.pod.kind", "value": name }] } })
    }

    #[test]
    fn first_main_task_becomes_the_container_of_the_job() {
        let web = json!({
            "command": { "shell": false, "value": "/bin/server", "arguments": ["server", "-v"] },
            "container": { "type": "MESOS", "mesos": { "image": { "type": "DOCKER", "docker": { "name": "app" } } } },
            "health_check": { "type": "HTTP", "http": { "port": 80, "path": "/up" } },
            "limits": { "mem": { "value": 256 } },
        });
        let tasks = [task("setup", &kind("init")), task("web", &web), task("other", &json!({}))];
        let expected = r#"
            command = ["/bin/server", "-v"]
            image = "app"
            resources = { cpus = 0.5, mem = 64 }
            limits = { mem = 256 }
            health = { http = "/up", port = 80, delay = 15, interval = 10, timeout = 20, grace = 10 }
            share_cgroups = true
            sidecars = [
                { name = "setup", init = true, command = "true", resources = { cpus = 0.5, mem = 64 } },
                { name = "other", main = true, command = "true", resources = { cpus = 0.5, mem = 64 } },
            ]"#;
        let imported = import(&json!({ "tasks": tasks }).to_string()).unwrap();
        assert_eq!(imported, JobFile::parse_incomplete(expected).unwrap());
    }

    #[test]
    fn fields_that_a_job_lacks_are_named() {
        for (fields, expected) in [
            (json!({ "data": "AA==" }), "task 'b': a job cannot express 'data'"),
            (json!({ "container": { "type": "MESOS", "rlimit_info": {} } }), "'container.rlimit_info'"),
            (json!({ "max_completion_time": { "nanoseconds": 1 } }), "must be the same for all tasks"),
            (kind("helper"), "Unknown label 'meseta.pod.kind=helper'"),
        ] {
            let group = json!({ "tasks": [task("a", &json!({})), task("b", &fields)] });
            let error = format!("{:#}", import(&group.to_string()).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
        let group = json!({ "tasks": [task("a", &kind("sidecar"))] });
        assert!(import(&group.to_string()).unwrap_err().to_string().contains("needs a main task"));
    }
}
