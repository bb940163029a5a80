//! Conversion of Marathon's pods into jobs. The first container becomes the main task, and the others
//! its sidecars.

use std::sync::LazyLock;

use api::job_file::limits::{MAX_LIST_ITEMS, MAX_SPEC_BYTES};
use api::job_file::{CheckSpec, JobSpec, PortSpec, Scale, ServiceSpec, Sidecar, TaskTemplate, VolumeSpec};
use jobs::core::{JobOrigin, Refusal, Submission};
use jobs::http::DefaultUser;
use serde_json::{Value, json};

use super::app_file::{
    check_timing, constraints, environment, fetch, network, nonzero, resource_limits, resources, role,
    secret, with_strategies,
};
use super::{Fault, resolve};
use crate::ApiCall;
use crate::json::{items, merged, read, read_each, text};
use crate::limits::MAX_SIDECARS_BYTES;
use crate::restarts::backoff;
use crate::shape::{conform, template};

static POD: LazyLock<Value> = LazyLock::new(|| template(include_str!("pod.json")));

fn volume(pod: &Value, mount: &Value) -> Result<VolumeSpec, Fault> {
    let volume = items(&pod["volumes"]).iter().find(|volume| volume["name"] == mount["name"]);
    let volume =
        volume.ok_or_else(|| Fault::invalid("/volumes", &format!("there is no volume {}", mount["name"])))?;
    let is_scratch = ["host", "secret", "persistent"].iter().all(|source| volume[source].is_null());
    Ok(VolumeSpec {
        path: read(&mount["mountPath"])?,
        read_only: mount["readOnly"] == true,
        host_path: read(&volume["host"])?,
        size: read(&volume["persistent"]["size"])?,
        secret: secret(pod, volume)?,
        shared: is_scratch.then(|| text(&volume["name"]).to_owned()),
        ..VolumeSpec::default()
    })
}

fn health(check: &Value) -> Result<Box<CheckSpec>, Refusal> {
    let mut probe = Box::new(check_timing(check)?);
    let path = if check["http"]["scheme"] == "HTTPS" { &mut probe.https } else { &mut probe.http };
    *path = read(&check["http"]["path"])?;
    probe.port = read(check["http"].get("endpoint").unwrap_or(&check["tcp"]["endpoint"]))?;
    probe.command = read(&check["exec"]["command"]["shell"])?;
    Ok(probe)
}

fn container(pod: &Value, container: &Value) -> Result<TaskTemplate, Fault> {
    let command = &container["exec"]["command"];
    if container["image"]["kind"].as_str().is_some_and(|kind| !kind.eq_ignore_ascii_case("docker")) {
        return Err(Fault::invalid("/containers", "Meseta supports only images of the kind DOCKER"));
    }
    Ok(TaskTemplate {
        limits: resource_limits(&container["resourceLimits"])?.into(),
        tty: container["tty"] == true,
        command: read(command.get("shell").unwrap_or(&command["argv"]))?,
        image: read(&container["image"]["id"])?,
        resources: resources(&container["resources"])?,
        fetch: items(&container["artifacts"]).iter().map(fetch).collect(),
        volumes: read_each(&container["volumeMounts"], |mount| volume(pod, mount))?,
        health: container.get("healthCheck").map(health).transpose()?,
        ..environment(pod, &merged(pod["environment"].clone(), container["environment"].clone()))?
    })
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
fn sidecars(pod: &Value, containers: &[Value]) -> Result<Vec<Sidecar>, Fault> {
    let mut sidecars = Vec::new();
    let mut bytes = 0;
    for one in containers {
        let TaskTemplate {
            command, image, resources, fetch, volumes, health, env, secrets, tty, limits, ..
        } = container(pod, one)?;
        let name = read(&one["name"])?;
        let sidecar = Sidecar {
            name,
            command,
            image,
            resources,
            fetch,
            volumes,
            health,
            env,
            secrets,
            tty,
            limits: (*limits).clone(),
            ..Sidecar::default()
        };
        bytes += json!(sidecar).to_string().len();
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

fn port(endpoint: &Value) -> Result<PortSpec, Refusal> {
    let protocols: Vec<&str> = items(&endpoint["protocol"]).iter().map(text).collect();
    Ok(PortSpec {
        name: read(&endpoint["name"])?,
        host_port: nonzero(&endpoint["hostPort"])?,
        container_port: nonzero(&endpoint["containerPort"])?,
        protocol: (!protocols.is_empty()).then(|| protocols.join(",")),
        labels: read(&endpoint["labels"])?,
        ..PortSpec::default()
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
        let endpoints = containers.iter().flat_map(|container| items(&container["endpoints"]));
        let graces = containers.iter().filter_map(|one| one["lifecycle"]["killGracePeriodSeconds"].as_f64());
        let task = TaskTemplate {
            user: text(&pod["user"]).to_owned(),
            labels: read(&pod["labels"])?,
            network,
            ports: endpoints.map(port).collect::<Result<_, _>>()?,
            sidecars: sidecars(&pod, others)?,
            share_cgroups: pod["legacySharedCgroups"] == true && !others.is_empty(),
            force_pull: containers.iter().any(|container| container["image"]["forcePull"] == true),
            kill_grace: read(&graces.reduce(f64::max).into())?,
            ..container(&pod, first)?
        };
        let mut job = JobSpec { name: name.into(), task, ..JobSpec::default() };
        let words = |rule: &Value| json!([rule["fieldName"], rule["operator"], rule["value"]]);
        let rules: Vec<Value> = items(&scheduling["placement"]["constraints"]).iter().map(words).collect();
        job.placement.constraints = constraints(&rules)?;
        job.placement.role = role(&pod, &scheduling["placement"]["acceptedResourceRoles"])?;
        let delays = &scheduling["backoff"];
        job.lifecycle.restart =
            backoff(&delays["backoff"], &delays["backoffFactor"], &delays["maxLaunchDelay"])?.into();
        let scale = Scale::Fixed(read(&pod["scaling"]["instances"])?);
        let service = ServiceSpec { scale, ..ServiceSpec::default() };
        let job = with_strategies(job, service, &scheduling["upgrade"], &scheduling["unreachableStrategy"])?;
        Ok(self.submission(job, JobOrigin::Pod(pod.to_string()), DefaultUser::Submitter(None))?)
    }
}
