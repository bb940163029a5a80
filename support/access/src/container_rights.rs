//! Everything in the description of a container by which a task gains rights.
//!
//! Fields count whatever the type of the container or volume is, so that the decision does not depend on which of them
//! an agent reads. URIs need no right, because agents fetch them as the task's account.

use std::fmt;

use protocol::container::{is_privileged_parameter, is_time_zone_volume};
use protocol::container_options::{ContainerOptions, DEFAULT_CAPABILITIES, is_harmless_sysctl};
use protocol::wire::v1::capability_info::Capability;
use protocol::wire::v1::container_info::DockerInfo;
use protocol::wire::v1::r_limit_info::RLimit;
use protocol::wire::v1::r_limit_info::r_limit::Type as LimitType;
use protocol::wire::v1::{ContainerInfo, Image, LinuxInfo, Volume, linux_info, mount_propagation};

use crate::acls::is_below;
use crate::action::{Action, ActionKind};
use crate::policy::AccessPolicy;

/// A right that a container requests.
#[derive(Debug)]
pub(crate) enum ContainerRight<'a> {
    /// A name such as `NET_ADMIN`.
    Capability(String),
    HostPath(&'a str),
    Device(&'a str),
    RaisedLimit(&'a str),
    Image(&'a str),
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
            Self::Privileged(feature) => write!(f, "run a privileged container, as one with {feature} is"),
        }
    }
}

/// Returns all rights that a container requests.
pub(crate) fn requests<'a>(policy: &AccessPolicy, container: &'a ContainerInfo) -> Vec<ContainerRight<'a>> {
    let mut all = Vec::new();
    all.extend(container.linux_info.iter().flat_map(of_linux));
    // Docker would create a directory in the place of a missing file.
    let needs_rights = |volume: &&Volume| container.docker.is_some() || !is_time_zone_volume(volume);
    all.extend(container.volumes.iter().filter(needs_rights).flat_map(of_volume));
    all.extend(container.docker.iter().flat_map(of_docker));
    all.extend(container.mesos.iter().flat_map(|mesos| &mesos.image).flat_map(of_image));
    if policy.separates_teams() {
        all.extend(between_teams(container));
    }
    all
}

/// Returns the rights that the options of a container request.
pub(crate) fn of_options(options: &ContainerOptions) -> Vec<ContainerRight<'_>> {
    if options.privileged {
        return vec![ContainerRight::Privileged("the field 'privileged'")];
    }
    let mut capabilities = options.added_capabilities();
    // Agents add MKNOD, which is one of Docker's defaults, only in a user namespace.
    capabilities.retain(|one| !DEFAULT_CAPABILITIES.contains(one) && *one != Capability::Mknod);
    if !options.sysctls.keys().all(|name| is_harmless_sysctl(name)) {
        capabilities.insert(Capability::NetAdmin);
    }
    let named = capabilities.into_iter().map(|one| ContainerRight::Capability(one.as_str_name().to_owned()));
    named.chain(options.devices.values().flat_map(|path| of_path(path))).collect()
}

/// Returns the rights that everybody has in Mesos's model of permissions.
fn between_teams(container: &ContainerInfo) -> Vec<ContainerRight<'_>> {
    let limits = container.rlimit_info.iter().flat_map(|info| &info.rlimits);
    let raised = limits.filter(|limit| is_raised(limit));
    let mut all =
        Vec::from_iter(raised.map(|limit| ContainerRight::RaisedLimit(limit.r#type().as_str_name())));
    // A profile of the agent may allow more than the default one.
    if container
        .linux_info
        .iter()
        .flat_map(|linux| &linux.seccomp)
        .any(|seccomp| seccomp.profile_name.is_some())
    {
        all.push(ContainerRight::Privileged("another seccomp profile"));
    }
    // Clients may still send to an address that a container of another team has had.
    let mut addresses = container.network_infos.iter().flat_map(|network| &network.ip_addresses);
    if addresses.any(|address| address.ip_address.is_some()) {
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

fn of_linux(linux: &LinuxInfo) -> Vec<ContainerRight<'_>> {
    let sets = [&linux.capability_info, &linux.bounding_capabilities, &linux.effective_capabilities];
    let capabilities = sets.into_iter().flatten().flat_map(|set| set.capabilities());
    let mut all =
        Vec::from_iter(capabilities.map(|one| ContainerRight::Capability(one.as_str_name().to_owned())));
    if linux.share_pid_namespace() || linux.ipc_mode() == linux_info::IpcMode::ShareParent {
        all.push(ContainerRight::Privileged("shared namespaces"));
    }
    if linux.seccomp.as_ref().is_some_and(|seccomp| seccomp.unconfined()) {
        all.push(ContainerRight::Privileged("no seccomp profile"));
    }
    all
}

fn of_volume(volume: &Volume) -> Vec<ContainerRight<'_>> {
    let mut all = Vec::from_iter(volume.image.iter().flat_map(of_image));
    let of_source = volume.source.iter().flat_map(|source| &source.host_path).map(|source| &source.path);
    for path in of_source.chain(&volume.host_path) {
        all.extend(of_path(path));
    }
    let propagation = volume.source.as_ref().and_then(|source| source.host_path.as_ref()?.mount_propagation);
    if propagation.unwrap_or_default().mode() == mount_propagation::Mode::Bidirectional {
        all.push(ContainerRight::Privileged("mounts that propagate to the host"));
    }
    // Volumes of plugins belong to no team, and options of Docker's driver `local` mount any path of the host.
    if volume.source.iter().any(|source| source.docker_volume.is_some() || source.csi_volume.is_some()) {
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
    let docker = image.docker.iter().map(|docker| &docker.name);
    docker.chain(image.appc.iter().map(|appc| &appc.name)).map(|name| ContainerRight::Image(name))
}

fn of_docker(docker: &DockerInfo) -> Vec<ContainerRight<'_>> {
    let mut all = vec![ContainerRight::Image(&docker.image)];
    if docker.privileged() {
        all.push(ContainerRight::Privileged("the field 'privileged'"));
    }
    if docker.volume_driver.is_some() {
        all.push(ContainerRight::Privileged("a volume of a plugin"));
    }
    for parameter in docker.parameters.iter().filter(|parameter| is_privileged_parameter(&parameter.key)) {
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
        use protocol::wire::v1::volume::Source;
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
