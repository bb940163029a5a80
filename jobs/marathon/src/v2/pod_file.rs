//! Conversion of Marathon's pods into job files. The first container becomes the main task, and the others
//! its sidecars.

use std::sync::LazyLock;

use api::job_file::limits::{MAX_LIST_ITEMS, MAX_SPEC_BYTES};
use jobs::core::{JobOrigin, Submission};
use jobs::http::DefaultUser;
use serde_json::{Value, json};

use super::app_file::{
    check_timing, constraint, environment, fetch, network, nonzero, secret, with_strategies,
};
use super::{Fault, resolve};
use crate::ApiCall;
use crate::json::{items, merged, text};
use crate::limits::MAX_SIDECARS_BYTES;
use crate::shape::{conform, template};

static POD: LazyLock<Value> = LazyLock::new(|| template(include_str!("pod.json")));

fn volume(pod: &Value, mount: &Value) -> Result<Value, Fault> {
    let volume = items(&pod["volumes"]).iter().find(|volume| volume["name"] == mount["name"]);
    let volume =
        volume.ok_or_else(|| Fault::invalid("/volumes", &format!("there is no volume {}", mount["name"])))?;
    let is_scratch = ["host", "secret", "persistent"].iter().all(|source| volume[source].is_null());
    Ok(json!({
        "path": mount["mountPath"],
        "read_only": mount["readOnly"],
        "host_path": volume["host"],
        "size": volume["persistent"]["size"],
        "secret": secret(pod, volume)?,
        "shared": is_scratch.then_some(&volume["name"]),
    }))
}

fn container(pod: &Value, container: &Value) -> Result<Value, Fault> {
    let health = container.get("healthCheck").map(|check| {
        let scheme = if check["http"]["scheme"] == "HTTPS" { "https" } else { "http" };
        let port = check["http"].get("endpoint").or(check["tcp"].get("endpoint"));
        merged(
            check_timing(check),
            json!({
                scheme: check["http"]["path"],
                "port": port,
                "command": check["exec"]["command"]["shell"],
            }),
        )
    });
    let command = &container["exec"]["command"];
    let fields = json!({
        "name": container["name"],
        "command": command.get("shell").or(command.get("argv")),
        "image": container["image"]["id"],
        "resources": container["resources"],
        "fetch": items(&container["artifacts"]).iter().map(fetch).collect::<Value>(),
        "volumes": items(&container["volumeMounts"]).iter().map(|mount| volume(pod, mount)).collect::<Result<Value, _>>()?,
        "health": health,
    });
    Ok(merged(
        fields,
        environment(pod, &merged(pod["environment"].clone(), container["environment"].clone()))?,
    ))
}

fn too_large() -> Fault {
    let problem = format!(
        "the pod has more than {MAX_SPEC_BYTES} bytes, with its variables and volumes in each container: download \
         large files with 'artifacts'"
    );
    Fault::invalid("/", &problem)
}

/// Rejects a pod that cannot become a valid job, before its parts are compared and copied.
fn check_size(pod: &Value) -> Result<(), Fault> {
    let containers = items(&pod["containers"]);
    let max_containers = MAX_LIST_ITEMS + 1;
    let has_many_mounts = containers.iter().any(|one| items(&one["volumeMounts"]).len() > MAX_LIST_ITEMS);
    if containers.len() > max_containers || has_many_mounts {
        let problem = format!("can have at most {max_containers} entries, each with {MAX_LIST_ITEMS} mounts");
        return Err(Fault::invalid("/containers", &problem));
    }
    if pod.to_string().len() > MAX_SPEC_BYTES {
        return Err(too_large());
    }
    Ok(())
}

/// Translates containers until they are too large. Each one repeats the variables and volumes of the pod.
fn sidecars(pod: &Value, containers: &[Value]) -> Result<Vec<Value>, Fault> {
    let mut sidecars = Vec::new();
    let mut bytes = 0;
    for one in containers {
        let sidecar = container(pod, one)?;
        bytes += sidecar.to_string().len();
        if bytes > MAX_SIDECARS_BYTES {
            return Err(too_large());
        }
        sidecars.push(sidecar);
    }
    Ok(sidecars)
}

/// Rejects the mounts of persistent volumes that a job cannot express: it creates a volume for each mount of
/// its main task.
fn check_persistent_mounts(pod: &Value) -> Result<(), Fault> {
    for volume in items(&pod["volumes"]).iter().filter(|volume| !volume["persistent"].is_null()) {
        let count = |container: &Value| {
            items(&container["volumeMounts"]).iter().filter(|mount| mount["name"] == volume["name"]).count()
        };
        let mut counts = items(&pod["containers"]).iter().map(count);
        if counts.next() > Some(1) || counts.any(|count| count > 0) {
            let problem = format!(
                "the persistent volume {} can be mounted only once, in the first container",
                volume["name"]
            );
            return Err(Fault::invalid("/containers", &problem));
        }
    }
    Ok(())
}

fn port(endpoint: &Value) -> Value {
    let protocols: Vec<&str> = items(&endpoint["protocol"]).iter().map(text).collect();
    json!({
        "name": endpoint["name"],
        "host_port": nonzero(&endpoint["hostPort"]),
        "container_port": nonzero(&endpoint["containerPort"]),
        "protocol": (!protocols.is_empty()).then(|| protocols.join(",")),
        "labels": endpoint["labels"],
    })
}

impl ApiCall<'_> {
    pub(super) fn read_pod(&mut self, pod: &Value) -> Result<Submission, Fault> {
        let mut pod = conform(pod, &POD, "", &mut self.ignored)?;
        let name = resolve("", text(&pod["id"]))?;
        let network = network(&mut pod)?;
        pod["id"] = format!("/{name}").into();
        check_size(&pod)?;
        check_persistent_mounts(&pod)?;
        let containers = items(&pod["containers"]);
        let scheduling = &pod["scheduling"];
        let (first, others) =
            containers.split_first().ok_or_else(|| Fault::invalid("/containers", "must not be empty"))?;
        let constraints = items(&scheduling["placement"]["constraints"])
            .iter()
            .map(|one| constraint(&json!([one["fieldName"], one["operator"], one["value"]])));
        let backoff = &scheduling["backoff"];
        let file = json!({
            "name": name,
            "user": pod["user"],
            "role": pod["role"].as_str().filter(|role| *role != "*"),
            "labels": pod["labels"],
            "network": network,
            "instances": pod["scaling"]["instances"],
            "constraints": constraints.collect::<Value>(),
            "ports": containers.iter().flat_map(|container| items(&container["endpoints"])).map(port).collect::<Value>(),
            "sidecars": sidecars(&pod, others)?,
            "force_pull": containers.iter().any(|container| container["image"]["forcePull"] == true),
            "kill_grace": containers.iter().filter_map(|container| container["lifecycle"]["killGracePeriodSeconds"].as_f64()).reduce(f64::max),
            "restart": { "delay": backoff["backoff"], "factor": backoff["backoffFactor"], "max_delay": backoff["maxLaunchDelay"] },
        });
        let file = with_strategies(
            merged(container(&pod, first)?, file),
            &scheduling["upgrade"],
            &scheduling["unreachableStrategy"],
        )?;
        Ok(self.submission(file, JobOrigin::Pod(pod.to_string()), DefaultUser::Submitter(None))?)
    }
}
