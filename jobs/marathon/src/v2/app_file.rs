//! Conversion of Marathon's apps into jobs.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use api::job_file::{
    CheckSpec, CommandLine, Constraint, DockerSpec, FetchSpec, JobSpec, PortSpec, Scale, ServiceSpec,
    TaskLimits, TaskSize, TaskTemplate, UpdatePolicy, VolumeSpec, Workload, Written, read_constraints,
};
use jobs::core::{JobOrigin, Refusal, Submission};
use jobs::http::DefaultUser;
use serde_json::{Value, json};

use super::{Fault, resolve};
use crate::ApiCall;
use crate::json::{fields, items, merged, read, read_each, text};
use crate::limits::MAX_SECRET_SOURCE_BYTES;
use crate::restarts::backoff;
use crate::shape::{conform, template};

static APP: LazyLock<Value> = LazyLock::new(|| template(include_str!("app.json")));

/// Time that an update may make no progress, besides the grace period of the health check, in seconds.
const DEADLINE_SECONDS: u64 = 600;
/// Delay of the first probe for the protocols that Marathon checked itself, in seconds. Source: Marathon.
const FIRST_PROBE_SECONDS: u64 = 5;

/// Rewrites the fields of versions before 1.5 in an object, so that a partial update replaces their
/// successors.
pub(super) fn modernize(mut app: Value) -> Result<Value, Fault> {
    if !app.is_object() {
        return Err(Fault::invalid("/", "error.expected.jsobject"));
    }
    for (old, new, key) in [("uris", "fetch", "uri"), ("ports", "portDefinitions", "port")] {
        let given = items(&app[old]);
        let current = items(&app[new]);
        if current.is_empty() && app[old].is_array() {
            app[new] = given.iter().map(|item| json!({ key: item })).collect();
        } else if !given.is_empty() && !given.iter().eq(current.iter().map(|item| &item[key])) {
            return Err(Fault::invalid("/", &format!("You cannot specify both {old} and {new}")));
        }
    }
    let docker = app["container"]["docker"].clone();
    if !items(&docker["portMappings"]).is_empty() {
        app["container"]["portMappings"] = docker["portMappings"].clone();
    }
    let network = match text(&docker["network"]) {
        "BRIDGE" => json!({ "mode": "container/bridge" }),
        "NONE" => json!({ "mode": "container", "name": "none" }),
        mode if mode == "USER" || app["ipAddress"].is_object() => {
            json!({ "mode": "container", "name": app["ipAddress"]["networkName"] })
        }
        "HOST" => json!({ "mode": "host" }),
        "" => return Ok(app),
        _ => return Err(unknown_word("/container/docker/network")),
    };
    if items(&app["networks"]).is_empty() {
        app["networks"] = json!([network]);
    }
    Ok(app)
}

pub(crate) fn unknown_word(path: &str) -> Fault {
    crate::shape::ShapeError { path: path.to_owned(), problem: "error.unknown.enum.literal".to_owned() }
        .into()
}

/// Returns the name of the network of an app or pod, which gets the default if it has none.
pub(crate) fn network(service: &mut Value) -> Result<Option<String>, Fault> {
    if items(&service["networks"]).is_empty() {
        service["networks"] = json!([{ "mode": "host" }]);
    }
    let [network] = items(&service["networks"]) else {
        return Err(Fault::invalid("/networks", "Meseta supports one network"));
    };
    match (text(&network["mode"]), network["name"].as_str()) {
        ("host", _) => Ok(None),
        ("container/bridge", _) => Ok(Some("bridge".to_owned())),
        ("container", name) => Ok(Some(name.unwrap_or("bridge").to_owned())),
        _ => Err(unknown_word("/networks(0)/mode")),
    }
}

pub(super) fn nonzero(number: &Value) -> Result<Option<u16>, Refusal> {
    Ok(read::<Option<u16>>(number)?.filter(|number| *number > 0))
}

/// Converts constraints of the form `[field, operator, value]`.
pub(crate) fn constraints(rules: &[Value]) -> Result<Vec<Written<Constraint>>, Refusal> {
    let word = |word: &Value| if word.is_number() { word.to_string() } else { text(word).to_owned() };
    let line = |rule| items(rule).iter().map(word).collect::<Vec<_>>().join(" ").trim_end().to_owned();
    read_constraints(rules.iter().map(line).collect::<Value>())
        .map_err(|error| Refusal::Invalid(error.to_string()))
}

pub(crate) fn resources(size: &Value) -> Result<TaskSize, Refusal> {
    Ok(TaskSize {
        cpus: read(&size["cpus"])?,
        mem: read(&size["mem"])?,
        disk: read(&size["disk"])?,
        gpus: read::<Option<_>>(&size["gpus"])?.unwrap_or_default(),
        ..TaskSize::default()
    })
}

pub(super) fn resource_limits(limits: &Value) -> Result<TaskLimits, Fault> {
    if fields(limits).any(|(_, limit)| !limit.is_number()) {
        return Err(Fault::invalid(
            "/resourceLimits",
            "Meseta supports only numbers: replace 'unlimited' with an amount",
        ));
    }
    Ok(TaskLimits { cpus: read(&limits["cpus"])?, mem: read(&limits["mem"])? })
}

/// Returns the role of an app or pod. A job takes both unreserved resources and those of its role, so any other choice
/// of `accepted` roles is rejected.
pub(super) fn role(service: &Value, accepted: &Value) -> Result<Option<String>, Fault> {
    let role = service["role"].as_str().filter(|role| *role != "*");
    let usable: BTreeSet<&str> = role.into_iter().chain(["*"]).collect();
    let accepted: BTreeSet<&str> = items(accepted).iter().map(text).collect();
    if !accepted.is_empty() && accepted != usable {
        let problem = "Meseta uses both unreserved resources and those of 'role', so remove this field. For unreserved \
                       resources only, remove 'role' too. For the agents of one role only, set 'role' and add a \
                       constraint on an attribute of those agents";
        return Err(Fault::invalid("/acceptedResourceRoles", problem));
    }
    Ok(role.map(str::to_owned))
}

/// Sets the command of a task from the fields `cmd` and `args`. The entrypoint of an image gets the arguments.
pub(crate) fn command_line(mut task: TaskTemplate, source: &Value) -> TaskTemplate {
    let words: Vec<String> = items(&source["args"]).iter().map(|word| text(word).to_owned()).collect();
    match text(&source["cmd"]) {
        "" if task.image.is_some() || words.is_empty() => task.args = words,
        "" => task.command = Some(CommandLine::Words(words)),
        shell => task.command = Some(CommandLine::Shell(shell.to_owned())),
    }
    task
}

pub(crate) fn fetch(file: &Value) -> FetchSpec {
    let names = ["destPath", "output_file", "output"].map(|field| text(&file[field]));
    FetchSpec {
        uri: text(&file["uri"]).to_owned(),
        extract: file["extract"].as_bool(),
        executable: file["executable"] == true,
        cache: file["cache"] == true,
        output_file: names.into_iter().find(|name| !name.is_empty()).map(str::to_owned),
    }
}

pub(crate) fn docker_settings(docker: &Value) -> DockerSpec {
    let parameter = |one: &Value| format!("{}={}", text(&one["key"]), text(&one["value"]));
    let parameters = items(&docker["parameters"]).iter().map(parameter).collect();
    DockerSpec { privileged: docker["privileged"] == true, parameters }
}

pub(crate) fn volume(volume: &Value) -> Result<VolumeSpec, Refusal> {
    Ok(VolumeSpec {
        path: read(&volume["containerPath"])?,
        host_path: read(&volume["hostPath"])?,
        size: read(&volume["persistent"]["size"])?,
        read_only: volume["mode"] != "RW",
        ..VolumeSpec::default()
    })
}

/// Converts volumes that may hold the secrets of a service.
pub(crate) fn volumes(service: &Value, list: &Value) -> Result<Vec<VolumeSpec>, Fault> {
    read_each(list, |one| Ok(VolumeSpec { secret: secret(service, one)?, ..volume(one)? }))
}

/// Returns the name of the cluster's secret for the field `secret` of a variable or volume.
pub(crate) fn secret(service: &Value, user: &Value) -> Result<Option<String>, Fault> {
    let Some(name) = user["secret"].as_str() else { return Ok(None) };
    let source = service["secrets"][name]["source"].as_str();
    if source.is_some_and(|source| source.len() > MAX_SECRET_SOURCE_BYTES) {
        let problem =
            format!("a source must be the name of a secret, with at most {MAX_SECRET_SOURCE_BYTES} bytes");
        return Err(Fault::invalid("/secrets", &problem));
    }
    source
        .map(|source| Some(source.to_owned()))
        .ok_or_else(|| Fault::invalid("/secrets", &format!("references an undefined secret '{name}'")))
}

/// Returns a task that has only variables and secrets.
pub(crate) fn environment(service: &Value, variables: &Value) -> Result<TaskTemplate, Fault> {
    let mut task = TaskTemplate::default();
    for (name, value) in fields(variables) {
        match secret(service, value)? {
            Some(source) => task.secrets.insert(name.clone(), source),
            None if value.is_string() => task.env.insert(name.clone(), text(value).to_owned()),
            None => return Err(Fault::invalid(&format!("/env/{name}"), "error.expected.jsstring")),
        };
    }
    Ok(task)
}

pub(super) fn check_timing(check: &Value) -> Result<CheckSpec, Refusal> {
    Ok(CheckSpec {
        delay: read(&check["delaySeconds"])?,
        interval: read(&check["intervalSeconds"])?,
        timeout: read(&check["timeoutSeconds"])?,
        grace: read(&check["gracePeriodSeconds"])?,
        failures: read(&check["maxConsecutiveFailures"])?,
        ..CheckSpec::default()
    })
}

/// Makes a job a service, with the policies for updates and unreachable tasks.
pub(super) fn with_strategies(
    mut job: JobSpec,
    mut service: ServiceSpec,
    upgrade: &Value,
    unreachable: &Value,
) -> Result<JobSpec, Fault> {
    let share = |name: &str| {
        let share = upgrade[name].as_f64().filter(|share| (0.0..=1.0).contains(share));
        share.ok_or_else(|| Fault::invalid(&format!("/upgradeStrategy/{name}"), "must be between 0 and 1"))
    };
    let min = share("minimumHealthCapacity")?;
    let surge = share("maximumOverCapacity")?;
    let percent = |share: f64| format!("{:.3}%", share * 100.0).parse();
    let grace = job.task.health.as_ref().map(|check| check.grace.0.as_secs());
    *service.update = UpdatePolicy {
        // The default falls back to one instance at a time where Marathon would wait forever.
        min_healthy: (min < 1.0 && !job.is_exclusive()).then(|| percent(min)).transpose()?,
        max_surge: percent(surge)?,
        min_healthy_time: if grace.is_some() { "0" } else { "1" }.parse()?,
        deadline: (DEADLINE_SECONDS + grace.unwrap_or(0)).to_string().parse()?,
        auto_rollback: false,
        ..UpdatePolicy::default()
    };
    if !job.task.labels.keys().any(|name| name.starts_with("HAPROXY_")) {
        service.shutdown_delay = Some("0".parse()?);
    }
    if !job.is_exclusive() {
        job.lifecycle.replace_after = if unreachable == "disabled" {
            Some("3650d".parse()?)
        } else {
            read(&unreachable["inactiveAfterSeconds"])?
        };
    }
    Ok(JobSpec { workload: Workload::Service(service), ..job })
}

fn ports(app: &Value) -> Result<Vec<PortSpec>, Refusal> {
    let port = |(index, port): (usize, &Value)| {
        let number = nonzero(&port["port"])?;
        Ok(PortSpec {
            name: Some(port["name"].as_str().map_or_else(|| format!("port{index}"), Into::into)),
            host_port: nonzero(&port["hostPort"])?.or(number.filter(|_| app["requirePorts"] == true)),
            container_port: nonzero(&port["containerPort"])?,
            service_port: nonzero(&port["servicePort"])?.or(number),
            protocol: read(&port["protocol"])?,
            labels: read(&port["labels"])?,
            ..PortSpec::default()
        })
    };
    let all = items(&app["portDefinitions"]).iter().chain(items(&app["container"]["portMappings"]));
    all.enumerate().map(port).collect()
}

fn health(check: &Value, ports: &[PortSpec]) -> Result<Box<CheckSpec>, Fault> {
    let index = check["portIndex"].as_u64().unwrap_or(0) as usize;
    let protocol = text(&check["protocol"]);
    let path = format!("/{}", text(&check["path"]).trim_start_matches('/'));
    let mut probe = Box::new(check_timing(check)?);
    match protocol.trim_start_matches("MESOS_") {
        "HTTP" => probe.http = Some(path),
        "HTTPS" => probe.https = Some(path),
        "TCP" => {}
        "COMMAND" => probe.command = Some(text(&check["command"]["value"]).to_owned()),
        _ => return Err(unknown_word("/healthChecks(0)/protocol")),
    }
    if probe.command.is_none() {
        let port = check.get("port").map(Value::to_string).or_else(|| ports.get(index)?.name.clone());
        let problem = "Health check port indices must address an element of the ports array or container port mappings.";
        probe.port = Some(port.ok_or_else(|| Fault::invalid("/healthChecks(0)", problem))?.parse()?);
    }
    if matches!(protocol, "HTTP" | "HTTPS" | "TCP") {
        probe.delay = probe.interval.0.as_secs().min(FIRST_PROBE_SECONDS).to_string().parse()?;
    }
    Ok(probe)
}

fn readiness(check: &Value) -> Result<Box<CheckSpec>, Refusal> {
    Ok(Box::new(CheckSpec {
        http: read(&check["path"])?,
        port: read(&check["portName"])?,
        interval: read(&check["intervalSeconds"])?,
        timeout: read(&check["timeoutSeconds"])?,
        statuses: check.get("httpStatusCodesForReady").map_or(Ok(vec![200]), read)?,
        ..CheckSpec::default()
    }))
}

fn job(app: &Value, name: &str, network: Option<String>) -> Result<JobSpec, Fault> {
    let docker = &app["container"]["docker"];
    let ports = ports(app)?;
    let shell = app["cmd"].as_str().filter(|text| !text.is_empty());
    let args = Some(&app["args"]).filter(|args| !items(args).is_empty());
    if shell.is_some() == args.is_some() && (shell.is_some() || docker.is_null()) {
        return Err(Fault::invalid(
            "/",
            "AppDefinition must either contain one of 'cmd' or 'args', and/or a 'container'.",
        ));
    }
    let uses_docker = docker.is_object()
        && (app["container"]["type"] == "DOCKER"
            || docker["privileged"] == true
            || !items(&docker["parameters"]).is_empty());
    let task = TaskTemplate {
        image: read(&docker["image"])?,
        force_pull: docker["forcePullImage"] == true,
        pull_secret: secret(app, &docker["pullConfig"])?,
        docker: uses_docker.then(|| docker_settings(docker)),
        network,
        user: text(&app["user"]).to_owned(),
        resources: resources(app)?,
        limits: resource_limits(&app["resourceLimits"])?.into(),
        tty: app["tty"] == true,
        labels: read(&app["labels"])?,
        fetch: items(&app["fetch"]).iter().map(fetch).collect(),
        volumes: volumes(app, &app["container"]["volumes"])?,
        health: app["healthChecks"].get(0).map(|check| health(check, &ports)).transpose()?,
        ports,
        kill_grace: read(&app["taskKillGracePeriodSeconds"])?,
        ..environment(app, &app["env"])?
    };
    let mut job = JobSpec { name: name.into(), task: command_line(task, app), ..JobSpec::default() };
    job.placement.role = role(app, &app["acceptedResourceRoles"])?;
    job.placement.constraints = constraints(items(&app["constraints"]))?;
    job.lifecycle.single = app["labels"]["MARATHON_SINGLE_INSTANCE_APP"] == "true";
    job.lifecycle.restart =
        backoff(&app["backoffSeconds"], &app["backoffFactor"], &app["maxLaunchDelaySeconds"])?.into();
    let service = ServiceSpec {
        scale: Scale::Fixed(read(&app["instances"])?),
        readiness: app["readinessChecks"].get(0).map(readiness).transpose()?,
        ..ServiceSpec::default()
    };
    with_strategies(job, service, &app["upgradeStrategy"], &app["unreachableStrategy"])
}

impl ApiCall<'_> {
    /// Converts a [modernized](modernize) app whose ID is relative to a group. `path` is its place in the
    /// body.
    pub(super) fn read_app(
        &mut self,
        app: &Value,
        group: &str,
        path: &str,
        default_user: DefaultUser<'_>,
    ) -> Result<Submission, Fault> {
        let mut app = conform(app, &APP, path, &mut self.ignored)?;
        let name = resolve(group, text(&app["id"]))?;
        let network = network(&mut app)?;
        app["id"] = format!("/{name}").into();
        if !matches!(text(&app["executor"]), "" | "//cmd") {
            return Err(Fault::invalid(
                "/executor",
                "custom executors are not supported by Meseta: remove it",
            ));
        }
        let unused = if network.is_some() { "/portDefinitions" } else { "/container/portMappings" };
        if app.pointer_mut(unused).is_some_and(|ports| !items(&ports.take()).is_empty()) {
            self.ignored.push(format!("{path}{unused}"));
        }
        if network.is_none() && app["portDefinitions"].is_null() {
            app["portDefinitions"] =
                json!([{ "port": 0, "protocol": "tcp", "name": "default", "labels": {} }]);
        }
        if app["unreachableStrategy"].is_null() {
            app["unreachableStrategy"] = json!({ "inactiveAfterSeconds": 0, "expungeAfterSeconds": 0 });
        }
        for kind in ["healthChecks", "readinessChecks"] {
            if items(&app[kind]).len() > 1 {
                let problem = "Meseta runs one check of each kind: combine them, or remove all but one";
                return Err(Fault::invalid(&format!("{path}/{kind}"), problem));
            }
        }
        if let Some(check) = app["healthChecks"].get_mut(0).filter(|check| check["protocol"] != "COMMAND") {
            let defaults = json!({
                "portIndex": check["port"].is_null().then_some(0),
                "path": text(&check["protocol"]).contains("HTTP").then_some("/"),
            });
            *check = merged(defaults, check.take());
        }
        let app = crate::json::without_nulls(app);
        Ok(self.submission(job(&app, &name, network)?, JobOrigin::App(app.to_string()), default_user)?)
    }
}
