//! Everything in the description of a container by which a task gains rights.
//!
//! Fields count whatever the type of the container or volume is, so that the decision does not depend on which of them
//! an agent reads. The patterns name every field, as in [`task_rights`](super::task_rights).

use std::fmt;

use protocol::container::{
    BRIDGE_NETWORK, CLUSTER_NETWORK, HOST_NETWORK, NO_NETWORK, is_privileged_parameter, is_time_zone_volume,
};
use protocol::container_options::{ContainerOptions, DEFAULT_CAPABILITIES, is_harmless_sysctl};
use protocol::wire::v1::capability_info::Capability;
use protocol::wire::v1::container_info::{DockerInfo, MesosInfo};
use protocol::wire::v1::r_limit_info::RLimit;
use protocol::wire::v1::r_limit_info::r_limit::Type as LimitType;
use protocol::wire::v1::volume::Source;
use protocol::wire::v1::{
    ContainerInfo, Image, LinuxInfo, NetworkInfo, SeccompInfo, Volume, linux_info, mount_propagation,
};

use crate::acls::is_below;
use crate::action::{Action, ActionKind};
use crate::policy::AccessPolicy;

/// The networks that Meseta provides. It separates the teams in them, or they are those of the host.
const BUILT_IN_NETWORKS: [&str; 4] = [HOST_NETWORK, NO_NETWORK, BRIDGE_NETWORK, CLUSTER_NETWORK];

/// A right that a container requests.
#[derive(Debug)]
pub(crate) enum ContainerRight<'a> {
    /// A name such as `NET_ADMIN`.
    Capability(String),
    HostPath(&'a str),
    Device(&'a str),
    RaisedLimit(&'a str),
    Image(&'a str),
    /// A network of a CNI plugin or of Docker.
    Network(&'a str),
    /// Describes the feature that makes the container privileged.
    Privileged(&'static str),
}

impl ContainerRight<'_> {
    /// Returns the action that a container of this user performs.
    pub(crate) fn action<'a>(&'a self, user: &'a str) -> Action<'a> {
        match self {
            Self::Capability(name) => Action::on(ActionKind::RequestCapability, name),
            Self::HostPath(path) => Action::on(ActionKind::MountHostPath, path),
            Self::Device(_) => Action::all(ActionKind::UseDevice),
            Self::RaisedLimit(_) => Action::all(ActionKind::RaiseLimits),
            Self::Image(name) => Action::on(ActionKind::UseImage, name),
            Self::Network(name) => Action::on(ActionKind::JoinNetwork, name),
            Self::Privileged(_) => Action::on(ActionKind::RunPrivileged, user),
        }
    }
}

/// Completes the sentence 'Not authorized to'.
impl fmt::Display for ContainerRight<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Capability(name) => write!(f, "request the capability '{name:.200}'"),
            Self::HostPath(path) => write!(f, "mount the path '{path:.200}' of the host"),
            Self::Device(path) => write!(f, "use the device '{path:.200}'"),
            Self::RaisedLimit(name) => write!(f, "raise the resource limit '{name:.200}'"),
            // The query of a URL may be a signature.
            Self::Image(name) => write!(f, "use the image '{:.200}'", name.split('?').next().unwrap_or(name)),
            Self::Network(name) => write!(f, "join the network '{name:.200}'"),
            Self::Privileged(feature) => write!(f, "run a privileged container, as one with {feature} is"),
        }
    }
}

/// Returns all rights that a container requests.
pub(crate) fn requests<'a>(policy: &AccessPolicy, container: &'a ContainerInfo) -> Vec<ContainerRight<'a>> {
    let ContainerInfo {
        linux_info,
        volumes,
        docker,
        mesos,
        rlimit_info,
        network_infos,
        // These stay within the container.
        r#type: _,
        hostname: _,
        tty_info: _,
    } = container;
    let mut all = Vec::new();
    all.extend(linux_info.iter().flat_map(|linux| of_linux(policy, linux)));
    // Docker would create a directory in the place of a missing file.
    let needs_rights = |volume: &&Volume| docker.is_some() || !is_time_zone_volume(volume);
    all.extend(volumes.iter().filter(needs_rights).flat_map(of_volume));
    all.extend(docker.iter().flat_map(of_docker));
    if let Some(MesosInfo { image, read_only: _, working_dir: _ }) = mesos {
        all.extend(image.iter().flat_map(of_image));
    }
    // In Mesos's model of permissions, everybody has the other rights.
    if policy.separates_teams() {
        let raised = rlimit_info.iter().flat_map(|info| &info.rlimits).filter(|limit| is_raised(limit));
        all.extend(raised.map(|limit| ContainerRight::RaisedLimit(limit.r#type().as_str_name())));
        all.extend(network_infos.iter().flat_map(of_network));
    }
    all
}

/// Returns the rights that the options of a container request.
pub(crate) fn of_options(options: &ContainerOptions) -> Vec<ContainerRight<'_>> {
    let ContainerOptions {
        privileged,
        sysctls,
        devices,
        // `added_capabilities` combines these.
        cap_add: _,
        cap_drop: _,
        // These stay within the container.
        docker_defaults: _,
        init: _,
        extra_hosts: _,
        dns: _,
        dns_search: _,
        group_add: _,
        stop_signal: _,
        pids_limit: _,
        seeds: _,
    } = options;
    if *privileged {
        return vec![ContainerRight::Privileged("the field 'privileged'")];
    }
    let mut capabilities = options.added_capabilities();
    // Agents add MKNOD, which is one of Docker's defaults, only in a user namespace.
    capabilities.retain(|one| !DEFAULT_CAPABILITIES.contains(one) && *one != Capability::Mknod);
    if !sysctls.keys().all(|name| is_harmless_sysctl(name)) {
        capabilities.insert(Capability::NetAdmin);
    }
    let named = capabilities.into_iter().map(|one| ContainerRight::Capability(one.as_str_name().to_owned()));
    named.chain(devices.values().flat_map(|path| of_path(path))).collect()
}

fn of_network(network: &NetworkInfo) -> Vec<ContainerRight<'_>> {
    let NetworkInfo {
        name,
        ip_addresses,
        // Only plugins read these, and their networks need a grant.
        groups: _,
        labels: _,
        // Each port of the host must be among the task's resources.
        port_mappings: _,
    } = network;
    let mut all = Vec::new();
    // Meseta cannot separate the teams in a network that others have created.
    if let Some(name) = name.as_deref().filter(|name| !BUILT_IN_NETWORKS.contains(name)) {
        all.push(ContainerRight::Network(name));
    }
    // Clients may still send to an address that a container of another team has had.
    if ip_addresses.iter().any(|address| address.ip_address.is_some()) {
        all.push(ContainerRight::Privileged("a chosen IP address"));
    }
    all
}

/// Returns whether a limit exceeds the hard limit that processes usually have. Masters do not know those of the agents.
fn is_raised(limit: &RLimit) -> bool {
    use LimitType::*;
    // Source: the defaults of Linux. Those for processes and signals depend on the memory; these are for 1 GB.
    let usual = match limit.r#type() {
        Unknown | RlmtNice | RlmtRtprio => 0,
        // Source: systemd. Tasks inherit this limit from their agent anyway.
        RlmtNofile => 524_288,
        RlmtNproc | RlmtSigpending => 4096,
        RlmtMemlock => 8 << 20,
        RlmtMsgqueue => 819_200,
        RlmtAs | RlmtCore | RlmtCpu | RlmtData | RlmtFsize | RlmtLocks | RlmtRss | RlmtRttime | RlmtStack => {
            u64::MAX - 1
        }
    };
    limit.hard.is_none_or(|hard| hard > usual)
}

fn of_linux<'a>(policy: &AccessPolicy, linux: &'a LinuxInfo) -> Vec<ContainerRight<'a>> {
    let LinuxInfo {
        capability_info,
        bounding_capabilities,
        effective_capabilities,
        share_pid_namespace,
        seccomp,
        ipc_mode,
        // These divide the memory and the CPUs of the task.
        shm_size: _,
        share_cgroups: _,
    } = linux;
    let sets = [capability_info, bounding_capabilities, effective_capabilities];
    let capabilities = sets.into_iter().flatten().flat_map(|set| set.capabilities());
    let mut all =
        Vec::from_iter(capabilities.map(|one| ContainerRight::Capability(one.as_str_name().to_owned())));
    if *share_pid_namespace == Some(true) || *ipc_mode == Some(linux_info::IpcMode::ShareParent.into()) {
        all.push(ContainerRight::Privileged("shared namespaces"));
    }
    if let Some(SeccompInfo { unconfined, profile_name }) = seccomp {
        if *unconfined == Some(true) {
            all.push(ContainerRight::Privileged("no seccomp profile"));
        }
        // A profile of the agent may allow more than the default one. In Mesos's model, everybody may choose it.
        if profile_name.is_some() && policy.separates_teams() {
            all.push(ContainerRight::Privileged("another seccomp profile"));
        }
    }
    all
}

fn of_volume(volume: &Volume) -> Vec<ContainerRight<'_>> {
    let Volume { image, host_path, source, mode: _, container_path: _ } = volume;
    let mut all = Vec::from_iter(image.iter().flat_map(of_image));
    all.extend(host_path.iter().flat_map(|path| of_path(path)));
    all.extend(source.iter().flat_map(of_source));
    all
}

fn of_source(source: &Source) -> Vec<ContainerRight<'_>> {
    let Source {
        host_path,
        docker_volume,
        csi_volume,
        // Secrets are revealed with the rights of the owner.
        secret: _,
        // These stay within the task's sandbox and memory.
        r#type: _,
        sandbox_path: _,
        tmpfs: _,
    } = source;
    let mut all = Vec::new();
    if let Some(host_path) = host_path {
        all.extend(of_path(&host_path.path));
        if host_path.mount_propagation.unwrap_or_default().mode() == mount_propagation::Mode::Bidirectional {
            all.push(ContainerRight::Privileged("mounts that propagate to the host"));
        }
    }
    // Volumes of plugins belong to no team, and options of Docker's driver `local` mount any path of the host.
    if docker_volume.is_some() || csi_volume.is_some() {
        all.push(ContainerRight::Privileged("a volume of a plugin"));
    }
    all
}

/// Returns the rights for the source of a volume. A relative path is in the sandbox, unless it has `..`.
fn of_path(path: &str) -> Vec<ContainerRight<'_>> {
    let mut all = Vec::new();
    if path.starts_with('/') || path.split('/').any(|part| part == "..") {
        all.push(ContainerRight::HostPath(path));
        if is_below(path, "/dev") || (is_below("/dev", path) && !is_below("/dev/shm", path)) {
            all.push(ContainerRight::Device(path));
        }
    }
    all
}

fn of_image(image: &Image) -> impl Iterator<Item = ContainerRight<'_>> {
    let Image { docker, appc, r#type: _, cached: _ } = image;
    let names = docker.iter().map(|docker| &docker.name).chain(appc.iter().map(|appc| &appc.name));
    names.map(|name| ContainerRight::Image(name))
}

fn of_docker(docker: &DockerInfo) -> Vec<ContainerRight<'_>> {
    let DockerInfo {
        image,
        privileged,
        volume_driver,
        parameters,
        // The name of a network of the type USER is among the container's `network_infos`.
        network: _,
        // Each port of the host must be among the task's resources.
        port_mappings: _,
        force_pull_image: _,
    } = docker;
    let mut all = vec![ContainerRight::Image(image)];
    if *privileged == Some(true) {
        all.push(ContainerRight::Privileged("the field 'privileged'"));
    }
    if volume_driver.is_some() {
        all.push(ContainerRight::Privileged("a volume of a plugin"));
    }
    for parameter in parameters.iter().filter(|parameter| is_privileged_parameter(&parameter.key)) {
        all.push(ContainerRight::Privileged("a Docker parameter that reaches the host"));
        let value = parameter.value.as_str();
        match parameter.key.as_str() {
            "cap-add" => all
                .push(ContainerRight::Capability(value.to_uppercase().trim_start_matches("CAP_").to_owned())),
            "device" => all.push(ContainerRight::Device(value)),
            "ulimit" => all.push(ContainerRight::RaisedLimit(value)),
            "volume" => all.extend(value.split_once(':').into_iter().flat_map(|(source, _)| of_path(source))),
            _ => {}
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use protocol::TeamName;
    use protocol::wire::{Format, decode};
    use serde_json::{Value, json};

    use super::*;
    use crate::launch::{authorize_container, requests_privileges};
    use crate::{Level, Subject};

    /// Containers with the kinds of the actions that they request.
    fn examples() -> Vec<(Value, Vec<ActionKind>)> {
        use ActionKind::*;
        let volume = |field: &str, source: Value| json!({"volumes": [{"mode": "RO", "container_path": "v", field: source}]});
        let path = |path: &str| volume("host_path", json!(path));
        let limit = |limit: Value| json!({"rlimit_info": {"rlimits": [limit]}});
        let parameter = |key: &str, value: &str| json!({"docker": {"image": "a", "parameters": [{"key": key, "value": value}]}});
        let image = json!({"type": "DOCKER", "docker": {"name": "a"}});
        vec![
            (path("data"), vec![]),
            (path("a/../.."), vec![MountHostPath]),
            (path("/dev/shm"), vec![MountHostPath]),
            (path("//dev/sda"), vec![MountHostPath, UseDevice]),
            (path("/"), vec![MountHostPath, UseDevice]),
            (json!({"mesos": {"image": image}}), vec![UseImage]),
            (volume("image", image), vec![UseImage]),
            (limit(json!({"type": "RLMT_NOFILE", "soft": 65535, "hard": 65535})), vec![]),
            (limit(json!({"type": "RLMT_NOFILE", "soft": 64, "hard": 524_289})), vec![RaiseLimits]),
            (limit(json!({"type": "RLMT_RTPRIO", "soft": 0, "hard": 1})), vec![RaiseLimits]),
            (limit(json!({"type": "RLMT_MEMLOCK"})), vec![RaiseLimits]),
            (json!({"linux_info": {"seccomp": {"profile_name": "lax"}}}), vec![RunPrivileged]),
            (json!({"network_infos": [{"ip_addresses": [{"ip_address": "10.0.0.1"}]}]}), vec![RunPrivileged]),
            (json!({"docker": {"image": "a", "volume_driver": "local"}}), vec![UseImage, RunPrivileged]),
            (json!({"network_infos": [{"name": "cluster"}, {"name": "bridge"}]}), vec![]),
            (json!({"network_infos": [{"name": "bridge"}, {"name": "storage"}]}), vec![JoinNetwork]),
            (parameter("env", "A=b"), vec![UseImage]),
            (parameter("cap-add", "all"), vec![UseImage, RunPrivileged, RequestCapability]),
            (parameter("device", "/dev/sda"), vec![UseImage, RunPrivileged, UseDevice]),
            (parameter("volume", "/etc:/a"), vec![UseImage, RunPrivileged, MountHostPath]),
        ]
    }

    #[test]
    fn each_way_to_gain_rights_needs_a_grant() {
        let policy = AccessPolicy::default();
        let team = TeamName::personal("bob");
        let bob = Subject { level: Some(Level::Framework), principal: Some("bob".to_owned()) };
        for (mut json, expected) in examples() {
            json["type"] = json!("MESOS");
            let container = decode(Format::Json, json.to_string().as_bytes()).unwrap();
            let kinds =
                Vec::from_iter(requests(&policy, &container).iter().map(|one| one.action("bob").kind));
            assert_eq!(kinds, expected, "{json}");
            let needs_grant = expected.iter().any(|kind| *kind != ActionKind::UseImage);
            assert_eq!(requests_privileges(&policy, &container), needs_grant, "{json}");
            let denial = authorize_container(&policy, &bob, &team, "bob", &container).err();
            assert_eq!(
                denial.map(|denial| denial.0.contains("meseta team add")),
                needs_grant.then_some(true),
                "{json}"
            );
        }
    }

    #[test]
    fn options_need_rights_only_beyond_the_defaults() {
        use ActionKind::*;
        for (json, expected) in [
            (json!({"cap_drop": ["ALL"], "cap_add": ["CHOWN", "MKNOD"]}), vec![]),
            (json!({"sysctls": {"net.core.somaxconn": "9"}}), vec![]),
            (json!({"sysctls": {"net.ipv4.ip_forward": "1"}}), vec![RequestCapability]),
            (json!({"cap_add": ["net_raw"]}), vec![RequestCapability]),
            (json!({"devices": {"/dev/a": "/dev/sda"}}), vec![MountHostPath, UseDevice]),
            (json!({"privileged": true}), vec![RunPrivileged]),
        ] {
            let options = serde_json::from_value(json).unwrap();
            let kinds = Vec::from_iter(of_options(&options).iter().map(|one| one.action("bob").kind));
            assert_eq!(kinds, expected, "{options:?}");
        }
    }

    #[test]
    fn only_reading_the_time_zone_needs_no_grant() {
        for (source, target, mode, needs_grant) in [
            ("/etc/localtime", "/etc/localtime", "RO", false),
            ("/etc/timezone", "/etc/timezone", "RO", false),
            ("/etc/localtime", "/etc/localtime", "RW", true),
            ("/etc/shadow", "/etc/localtime", "RO", true),
            ("/etc/shadow", "/etc/shadow", "RO", true),
        ] {
            let volume = json!({"host_path": source, "container_path": target, "mode": mode});
            let json = json!({"type": "MESOS", "volumes": [volume]});
            let container = decode(Format::Json, json.to_string().as_bytes()).unwrap();
            assert_eq!(requests_privileges(&AccessPolicy::default(), &container), needs_grant, "{json}");
        }
    }

    #[test]
    fn propagation_to_the_host_is_privileged() {
        use protocol::wire::v1::MountPropagation;
        use protocol::wire::v1::volume::source::HostPath;

        let mode = Some(mount_propagation::Mode::Bidirectional as i32);
        let host_path =
            Some(HostPath { path: "/data".into(), mount_propagation: Some(MountPropagation { mode }) });
        let volume = Volume { source: Some(Source { host_path, ..Source::default() }), ..Volume::default() };
        assert!(matches!(
            of_volume(&volume)[..],
            [ContainerRight::HostPath(_), ContainerRight::Privileged(_)]
        ));
    }
}
