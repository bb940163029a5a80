//! Conversion of Marathon's apps into job files.

use std::sync::LazyLock;

use jobs::core::{JobOrigin, Submission};
use jobs::http::DefaultUser;
use serde_json::{Map, Value, json};

use super::{Fault, resolve};
use crate::ApiCall;
use crate::json::{fields, items, merged, text};
use crate::limits::MAX_SECRET_SOURCE_BYTES;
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

pub(super) fn nonzero(number: &Value) -> Option<u64> {
    number.as_u64().filter(|number| *number > 0)
}

/// Converts `[field, operator, value]`.
pub(crate) fn constraint(words: &Value) -> String {
    let word = |word: &Value| if word.is_number() { word.to_string() } else { text(word).to_owned() };
    items(words).iter().map(word).collect::<Vec<_>>().join(" ").trim_end().to_owned()
}

pub(crate) fn fetch(file: &Value) -> Value {
    let names = ["destPath", "output_file", "output"].map(|field| text(&file[field]));
    let output = names.into_iter().find(|name| !name.is_empty());
    json!({
        "uri": file["uri"],
        "extract": file["extract"],
        "executable": file["executable"],
        "cache": file["cache"],
        "output_file": output,
    })
}

pub(crate) fn docker_parameters(docker: &Value) -> Value {
    items(&docker["parameters"])
        .iter()
        .map(|one| format!("{}={}", text(&one["key"]), text(&one["value"])))
        .collect()
}

pub(crate) fn volume(volume: &Value) -> Value {
    json!({
        "path": volume["containerPath"],
        "host_path": volume["hostPath"],
        "size": volume["persistent"]["size"],
        "read_only": volume["mode"] != "RW",
    })
}

/// Returns the name of the cluster's secret for the field `secret` of a variable or volume.
pub(crate) fn secret<'a>(service: &'a Value, user: &Value) -> Result<Option<&'a str>, Fault> {
    let Some(name) = user["secret"].as_str() else { return Ok(None) };
    let source = service["secrets"][name]["source"].as_str();
    if source.is_some_and(|source| source.len() > MAX_SECRET_SOURCE_BYTES) {
        let problem =
            format!("a source must be the name of a secret, with at most {MAX_SECRET_SOURCE_BYTES} bytes");
        return Err(Fault::invalid("/secrets", &problem));
    }
    source
        .map(Some)
        .ok_or_else(|| Fault::invalid("/secrets", &format!("references an undefined secret '{name}'")))
}

/// Returns the fields `env` and `secrets` of a job file.
pub(crate) fn environment(service: &Value, variables: &Value) -> Result<Value, Fault> {
    let mut plain = Map::new();
    let mut secrets = Map::new();
    for (name, value) in fields(variables) {
        match secret(service, value)? {
            Some(source) => secrets.insert(name.clone(), source.into()),
            None if value.is_string() => plain.insert(name.clone(), value.clone()),
            None => return Err(Fault::invalid(&format!("/env/{name}"), "error.expected.jsstring")),
        };
    }
    Ok(json!({ "env": plain, "secrets": secrets }))
}

pub(super) fn check_timing(check: &Value) -> Value {
    json!({
        "delay": check["delaySeconds"],
        "interval": check["intervalSeconds"],
        "timeout": check["timeoutSeconds"],
        "grace": check["gracePeriodSeconds"],
        "failures": check["maxConsecutiveFailures"],
    })
}

/// Adds the policies for updates and unreachable tasks to a job file.
pub(super) fn with_strategies(file: Value, upgrade: &Value, unreachable: &Value) -> Result<Value, Fault> {
    let share = |name: &str| {
        let share = upgrade[name].as_f64().filter(|share| (0.0..=1.0).contains(share));
        share.ok_or_else(|| Fault::invalid(&format!("/upgradeStrategy/{name}"), "must be between 0 and 1"))
    };
    let min = share("minimumHealthCapacity")?;
    let surge = share("maximumOverCapacity")?;
    let is_exclusive =
        file["single"] == true || items(&file["volumes"]).iter().any(|volume| volume["size"].is_number());
    let percent = |share: f64| format!("{:.3}%", share * 100.0);
    let update = json!({
        // The default falls back to one instance at a time where Marathon would wait forever.
        "min_healthy": (min < 1.0 && !is_exclusive).then(|| percent(min)),
        "max_surge": percent(surge),
        "min_healthy_time": u32::from(file["health"].is_null()),
        "deadline": DEADLINE_SECONDS + file["health"]["grace"].as_u64().unwrap_or(0),
        "auto_rollback": false,
    });
    let is_balanced = fields(&file["labels"]).any(|(name, _)| name.starts_with("HAPROXY_"));
    let file = merged(file, json!({ "shutdown_delay": (!is_balanced).then_some(0) }));
    let replace_after =
        if unreachable == "disabled" { &json!("3650d") } else { &unreachable["inactiveAfterSeconds"] };
    Ok(merged(
        file,
        json!({
            "type": "service",
            "update": update,
            "replace_after": (!is_exclusive).then_some(replace_after),
        }),
    ))
}

fn ports(app: &Value) -> Value {
    let port = |(index, port): (usize, &Value)| {
        json!({
            "name": port["name"].as_str().map_or_else(|| format!("port{index}"), Into::into),
            "host_port": nonzero(&port["hostPort"]).or(nonzero(&port["port"]).filter(|_| app["requirePorts"] == true)),
            "container_port": nonzero(&port["containerPort"]),
            "service_port": nonzero(&port["servicePort"]).or(nonzero(&port["port"])),
            "protocol": port["protocol"],
            "labels": port["labels"],
        })
    };
    items(&app["portDefinitions"])
        .iter()
        .chain(items(&app["container"]["portMappings"]))
        .enumerate()
        .map(port)
        .collect()
}

fn health(check: &Value, ports: &Value) -> Result<Value, Fault> {
    let index = check["portIndex"].as_u64().unwrap_or(0) as usize;
    let protocol = text(&check["protocol"]);
    let path = format!("/{}", text(&check["path"]).trim_start_matches('/'));
    let port = check.get("port").or(ports[index].get("name"));
    let port = || {
        port.ok_or_else(|| Fault::invalid("/healthChecks(0)", "Health check port indices must address an element of the ports array or container port mappings."))
    };
    let mut probe = match protocol.trim_start_matches("MESOS_") {
        "HTTP" => json!({ "http": path, "port": port()? }),
        "HTTPS" => json!({ "https": path, "port": port()? }),
        "TCP" => json!({ "port": port()? }),
        "COMMAND" => json!({ "command": text(&check["command"]["value"]) }),
        _ => return Err(unknown_word("/healthChecks(0)/protocol")),
    };
    if matches!(protocol, "HTTP" | "HTTPS" | "TCP") {
        probe["delay"] = check["intervalSeconds"].as_u64().min(Some(FIRST_PROBE_SECONDS)).into();
    }
    Ok(merged(check_timing(check), probe))
}

fn job_file(app: &Value, name: &str, network: Option<String>) -> Result<Value, Fault> {
    let docker = &app["container"]["docker"];
    let ports = ports(app);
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
    let volumes = items(&app["container"]["volumes"])
        .iter()
        .map(|one| Ok(merged(volume(one), json!({ "secret": secret(app, one)? }))));
    let readiness = app["readinessChecks"].get(0).map(|check| {
        let statuses = check.get("httpStatusCodesForReady").cloned().unwrap_or(json!([200]));
        json!({
            "http": check["path"],
            "port": check["portName"],
            "interval": check["intervalSeconds"],
            "timeout": check["timeoutSeconds"],
            "statuses": statuses,
        })
    });
    let file = json!({
        "name": name,
        "command": shell.map(Value::from).or(args.filter(|_| docker.is_null()).cloned()),
        "args": args.filter(|_| docker.is_object()),
        "image": docker["image"],
        "force_pull": docker["forcePullImage"],
        "pull_secret": secret(app, &docker["pullConfig"])?,
        "docker": uses_docker.then(|| json!({
            "privileged": docker["privileged"],
            "parameters": docker_parameters(docker),
        })),
        "network": network,
        "user": app["user"],
        "role": app["role"].as_str().filter(|role| *role != "*"),
        "instances": app["instances"],
        "resources": { "cpus": app["cpus"], "mem": app["mem"], "disk": app["disk"], "gpus": app["gpus"] },
        "constraints": items(&app["constraints"]).iter().map(constraint).collect::<Value>(),
        "labels": app["labels"],
        "fetch": items(&app["fetch"]).iter().map(fetch).collect::<Value>(),
        "volumes": volumes.collect::<Result<Value, Fault>>()?,
        "health": app["healthChecks"].get(0).map(|check| health(check, &ports)).transpose()?,
        "readiness": readiness,
        "ports": ports,
        "kill_grace": app["taskKillGracePeriodSeconds"],
        "single": app["labels"]["MARATHON_SINGLE_INSTANCE_APP"] == "true",
        "restart": { "delay": app["backoffSeconds"], "factor": app["backoffFactor"], "max_delay": app["maxLaunchDelaySeconds"] },
    });
    with_strategies(
        merged(file, environment(app, &app["env"])?),
        &app["upgradeStrategy"],
        &app["unreachableStrategy"],
    )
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
        // A task has one check of each kind.
        for kind in ["healthChecks", "readinessChecks"] {
            self.ignored.extend((1..items(&app[kind]).len()).map(|index| format!("{path}/{kind}({index})")));
            app[kind] = items(&app[kind]).iter().take(1).cloned().collect();
        }
        if let Some(check) = app["healthChecks"].get_mut(0).filter(|check| check["protocol"] != "COMMAND") {
            let defaults = json!({
                "portIndex": check["port"].is_null().then_some(0),
                "path": text(&check["protocol"]).contains("HTTP").then_some("/"),
            });
            *check = merged(defaults, check.take());
        }
        let app = crate::json::without_nulls(app);
        Ok(self.submission(job_file(&app, &name, network)?, JobOrigin::App(app.to_string()), default_user)?)
    }
}
