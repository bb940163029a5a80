//! Warnings about jobs that need a feature which all agents lack. Placement does not depend on them.
//!
//! An agent's report can be out of date, for example after somebody has installed slirp4netns, so it must not block a
//! job.

use std::path::Path;

use api::job_file::JobSpec;
use protocol::container::{BRIDGE_NETWORK, HOST_NETWORK};
use protocol::features::{FIRST_UNPRIVILEGED_PORT, HostFeature, MissingFeatures, needs_docker_daemon};

use super::Sites;

fn requires_daemon(spec: &JobSpec) -> bool {
    let Some(docker) = &spec.task.docker else { return false };
    let mut parameters = docker.parameters.iter().map(|text| text.split_once('=').unwrap_or((text, "")));
    docker.privileged || parameters.any(|(key, value)| needs_docker_daemon(key, value))
}

fn daemon_for(spec: &JobSpec) -> HostFeature {
    if spec.name.team().is_default() { HostFeature::DockerDaemon } else { HostFeature::DockerForTeams }
}

/// Reports whether a team's job works directly in the `/tmp` of its host, or writes its output there.
fn needs_host_tmp(spec: &JobSpec) -> bool {
    let is_tmp = |path: &Path| ["/tmp", "/var/tmp"].map(Path::new).contains(&path);
    let mut outputs = spec.streams().into_iter().flat_map(|files| files.stdout.iter().chain(&files.stderr));
    let names_tmp = spec.task.cwd.as_deref().map(Path::new).is_some_and(is_tmp)
        || outputs.any(|file| Path::new(&file.to_string()).parent().is_some_and(is_tmp));
    names_tmp && spec.task.image.is_none() && !spec.name.team().is_default()
}

/// Returns the features that a job needs on an agent.
fn needed_features(spec: &JobSpec) -> Vec<HostFeature> {
    let limits = || spec.task.sidecars.iter().map(|sidecar| &sidecar.limits).chain([&*spec.task.limits]);
    let mut volumes = spec.task.all_volumes();
    let network = spec.task.network.as_deref().unwrap_or(HOST_NETWORK);
    let mut fixed_ports = spec.task.ports.iter().filter_map(|port| port.host_port);
    let has_low_port = fixed_ports.any(|port| port < FIRST_UNPRIVILEGED_PORT);
    let needs = [
        (daemon_for(spec), requires_daemon(spec)),
        (HostFeature::HostTmp, needs_host_tmp(spec)),
        (HostFeature::Images, spec.task.images().next().is_some()),
        (HostFeature::Slirp, network == BRIDGE_NETWORK),
        (HostFeature::TunDevice, network == BRIDGE_NETWORK),
        (HostFeature::Bridge, network == BRIDGE_NETWORK),
        (HostFeature::CpuLimit, limits().any(|limits| limits.cpus.is_some())),
        (HostFeature::MemoryLimit, limits().any(|limits| limits.mem.is_some())),
        (HostFeature::HostPaths, volumes.any(|volume| volume.host_path.is_some())),
        (HostFeature::LowPorts, spec.task.image.is_some() && network == HOST_NETWORK && has_low_port),
    ];
    needs.into_iter().filter_map(|(feature, is_needed)| is_needed.then_some(feature)).collect()
}

/// Reports whether an agent cannot provide a feature to a job. A Docker daemon provides some features itself.
fn is_lacking(feature: HostFeature, spec: &JobSpec, missing: MissingFeatures) -> bool {
    let runs_in_docker = spec.task.docker.is_some()
        && !missing.contains(HostFeature::DockerDaemon)
        && !missing.contains(daemon_for(spec));
    let is_limit = matches!(feature, HostFeature::CpuLimit | HostFeature::MemoryLimit);
    // An agent of an earlier release reports only that it has no daemon at all.
    let lacks_daemon = feature == HostFeature::DockerForTeams && missing.contains(HostFeature::DockerDaemon);
    (missing.contains(feature) || lacks_daemon) && (is_limit || !runs_in_docker)
}

fn remedy(feature: HostFeature) -> &'static str {
    match feature {
        HostFeature::Images => {
            "images need an agent that runs as root with 'docker' in --image_providers, \
             or 'meseta local' on a host that allows user namespaces"
        }
        HostFeature::DockerDaemon => {
            "'privileged' or one of its Docker parameters needs an agent with 'docker' in --containerizers"
        }
        HostFeature::DockerForTeams => {
            "'privileged' or one of its Docker parameters needs an agent with 'docker' in --containerizers, \
             and with --docker_for_teams"
        }
        HostFeature::HostTmp => {
            "a directory or an output file directly in /tmp needs an agent with --allow_host_tmp; otherwise, use a \
             directory such as /tmp/project"
        }
        HostFeature::Bridge => {
            "the network 'bridge' and container ports need an agent that runs as root, \
             or user namespaces and slirp4netns for a local cluster; otherwise, let the task listen on $PORT"
        }
        HostFeature::Slirp => {
            "without root, networks need the program slirp4netns; install it, and restart the local cluster"
        }
        HostFeature::TunDevice => {
            "without root, networks need access to /dev/net/tun; run 'sudo modprobe tun' and \
             'sudo chmod 666 /dev/net/tun', and restart the local cluster"
        }
        HostFeature::Nftables => {
            "the network 'cluster' needs network namespaces and nftables; run 'sudo modprobe nf_tables', or make the \
             agent's own container privileged, and restart the agent"
        }
        HostFeature::CpuLimit => {
            "a limit of CPUs needs the isolator 'cgroups/cpu', which needs root; otherwise, remove the limit"
        }
        HostFeature::MemoryLimit => {
            "a limit of memory needs the isolator 'cgroups/mem', which needs root; otherwise, remove the limit"
        }
        HostFeature::HostPaths => "a host path needs the isolator 'filesystem/linux', which needs root",
        HostFeature::LowPorts => {
            "an image cannot listen on a port below 1024 in the host's network; use the network 'bridge'"
        }
    }
}

impl Sites<'_> {
    /// Reports whether any agent can join the network `cluster`.
    pub(crate) fn has_cluster_network(&self) -> bool {
        self.fleet
            .all()
            .any(|host| self.network.check_network_on(self.tables, &host.id, &host.capacity).is_ok())
    }

    /// Explains why agents cannot join the network `cluster`, and what would change that.
    pub(crate) fn explain_missing_network(&self) -> String {
        let mut remedies = Vec::new();
        for feature in [HostFeature::Slirp, HostFeature::TunDevice, HostFeature::Nftables] {
            if self.fleet.all().any(|host| host.capacity.missing_features.contains(feature)) {
                remedies.push(remedy(feature));
            }
        }
        if remedies.is_empty() {
            remedies.push(
                "the network 'cluster' needs an agent of Meseta with an IPv4 address and root; for a local cluster \
                 without root, allow user namespaces as 'meseta help start/laptop' describes",
            );
        }
        remedies.join("; also, ")
    }

    /// Returns a warning about a service with a published port, if the agents lack the network that would serve it.
    pub(crate) fn explain_unserved_port(&self, spec: &JobSpec) -> Option<String> {
        let port = spec.task.ports.iter().find_map(|port| port.service_port)?;
        let is_unserved = self.volumes.policy.separates_teams()
            && self.fleet.usable_agents() > 0
            && !self.has_cluster_network();
        is_unserved.then(|| {
            format!(
                "the hosts cannot publish port {port}: {}; then submit the job with --network=cluster",
                self.explain_missing_network()
            )
        })
    }

    /// Returns the rest of a sentence about a job, if each usable agent lacks a feature that the job needs.
    pub(crate) fn explain_missing_feature(&self, spec: &JobSpec) -> Option<String> {
        let needed = needed_features(spec);
        let mut remedies = Vec::new();
        for host in self.fleet.all_usable() {
            let missing = host.capacity.missing_features;
            let lacking = needed.iter().find(|feature| is_lacking(**feature, spec, missing))?;
            if !remedies.contains(&remedy(*lacking)) {
                remedies.push(remedy(*lacking));
            }
        }
        (!remedies.is_empty()).then(|| format!("would fail on every host: {}", remedies.join("; also, ")))
    }
}
