//! The documents of Docker's Engine API, as far as the agent uses them. The daemon treats `null` like a missing field.

use std::collections::BTreeMap;
use std::io;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::provisioner::image::manifest::RuntimeDefaults;

/// Converts a request for the HTTP client.
pub(super) fn encode(request: &impl Serialize) -> io::Result<Value> {
    Ok(serde_json::to_value(request)?)
}

/// Converts a response of the HTTP client.
pub(super) fn decode<T: DeserializeOwned>(response: Value) -> io::Result<T> {
    Ok(serde_json::from_value(response)?)
}

/// Body of the request that creates a container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct CreateRequest {
    pub(super) image: String,
    pub(super) hostname: Option<String>,
    pub(super) user: Option<String>,
    pub(super) working_dir: Option<String>,
    pub(super) stop_signal: Option<String>,
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) cmd: Option<Vec<String>>,
    pub(super) env: Option<Vec<String>>,
    pub(super) labels: Option<BTreeMap<String, String>>,
    pub(super) exposed_ports: Option<BTreeMap<String, Empty>>,
    pub(super) host_config: HostConfig,
    pub(super) networking_config: Option<NetworkingConfig>,
}

/// The value of each entry in a set.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Empty {}

/// The limits of a container, which are also the body of a request that updates them. Memory is in bytes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct DockerLimits {
    pub(super) cpu_shares: Option<i64>,
    pub(super) cpu_quota: Option<i64>,
    pub(super) memory: Option<i64>,
    pub(super) memory_swap: Option<i64>,
    pub(super) pids_limit: Option<i64>,
}

/// The settings of a container that depend on its host.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct HostConfig {
    #[serde(flatten)]
    pub(super) limits: DockerLimits,
    pub(super) cpu_period: Option<i64>,
    pub(super) cpuset_cpus: Option<String>,
    pub(super) cgroup_parent: Option<String>,
    pub(super) memory_swappiness: Option<i64>,
    pub(super) oom_kill_disable: Option<bool>,
    pub(super) ulimits: Option<Vec<Ulimit>>,
    pub(super) privileged: bool,
    pub(super) cap_add: Option<Vec<String>>,
    pub(super) cap_drop: Option<Vec<String>>,
    pub(super) group_add: Option<Vec<String>>,
    pub(super) security_opt: Option<Vec<String>>,
    pub(super) devices: Option<Vec<DeviceMapping>>,
    pub(super) ipc_mode: Option<String>,
    pub(super) pid_mode: Option<String>,
    pub(super) userns_mode: Option<String>,
    #[serde(rename = "UTSMode")]
    pub(super) uts_mode: Option<String>,
    pub(super) sysctls: Option<BTreeMap<String, String>>,
    pub(super) network_mode: Option<String>,
    pub(super) port_bindings: Option<BTreeMap<String, Vec<PortBinding>>>,
    pub(super) extra_hosts: Option<Vec<String>>,
    pub(super) dns: Option<Vec<String>>,
    pub(super) dns_options: Option<Vec<String>>,
    pub(super) dns_search: Option<Vec<String>>,
    pub(super) binds: Option<Vec<String>>,
    pub(super) mounts: Option<Vec<DockerMount>>,
    pub(super) tmpfs: Option<BTreeMap<String, String>>,
    pub(super) shm_size: Option<i64>,
    pub(super) readonly_rootfs: Option<bool>,
    pub(super) volume_driver: Option<String>,
    pub(super) init: Option<bool>,
    pub(super) runtime: Option<String>,
    pub(super) log_config: Option<LogConfig>,
}

/// The daemon's own log of a container's output.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct LogConfig {
    #[serde(rename = "Type")]
    pub(super) driver: Option<String>,
    pub(super) config: Option<BTreeMap<String, String>>,
}

/// A resource limit of processes; -1 stands for no limit.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Ulimit {
    pub(super) name: String,
    pub(super) soft: i64,
    pub(super) hard: i64,
}

/// A device file of the host in a container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct DeviceMapping {
    pub(super) path_on_host: String,
    pub(super) path_in_container: String,
    pub(super) cgroup_permissions: String,
}

/// A port of the host that leads to one of the container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct PortBinding {
    pub(super) host_port: String,
}

/// A path of the host, or a volume that Docker manages.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct DockerMount {
    #[serde(rename = "Type")]
    pub(super) kind: MountKind,
    pub(super) source: String,
    pub(super) target: String,
    pub(super) read_only: bool,
    pub(super) volume_options: Option<VolumeOptions>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) bind_options: Option<BindOptions>,
}

/// The options of a [`DockerMount`] with a path of the host.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct BindOptions {
    /// Whether the daemon creates a missing source. Daemons before Docker 23 ignore this.
    pub(super) create_mountpoint: bool,
}

/// The origin of the files of a [`DockerMount`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum MountKind {
    Bind,
    Volume,
}

/// Settings of a volume that Docker manages.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct VolumeOptions {
    pub(super) driver_config: DriverConfig,
}

/// The driver of a volume, with its options.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct DriverConfig {
    pub(super) name: Option<String>,
    pub(super) options: Option<BTreeMap<String, String>>,
}

/// The networks of a new container by their names.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct NetworkingConfig {
    pub(super) endpoints_config: BTreeMap<String, EndpointConfig>,
}

/// Settings of a container in one network.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct EndpointConfig {
    #[serde(rename = "IPAMConfig")]
    pub(super) ipam_config: IpamConfig,
}

/// The addresses that a container requests.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct IpamConfig {
    #[serde(rename = "IPv4Address")]
    pub(super) ipv4_address: Option<String>,
    #[serde(rename = "IPv6Address")]
    pub(super) ipv6_address: Option<String>,
}

/// Body of the request that prepares a command in a running container.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ExecRequest {
    pub(super) cmd: Vec<String>,
    pub(super) env: Vec<String>,
    pub(super) attach_stdout: bool,
    pub(super) attach_stderr: bool,
}

/// Body of the request that starts such a command.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ExecStart {
    pub(super) detach: bool,
}

/// Selects the containers of a listing.
#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) struct ListFilters {
    pub(super) label: Vec<String>,
}

/// An object that the daemon has created or listed.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Summary {
    pub(super) id: String,
    pub(super) labels: Option<BTreeMap<String, String>>,
}

/// The description of an image.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ImageDetails {
    pub(super) repo_digests: Option<Vec<String>>,
    pub(super) config: Option<RuntimeDefaults>,
    /// The origins of the image. Only the containerd image store reports them, since Docker 29.2.
    identity: Option<ImageIdentity>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ImageIdentity {
    build: Option<Vec<IgnoredAny>>,
    pull: Option<Vec<IgnoredAny>>,
}

impl ImageDetails {
    /// Reports whether the image may have come from a registry. The containerd image store gives a digest also to the
    /// images that were built on the host.
    pub(super) fn is_from_registry(&self) -> bool {
        let has_any = |records: &Option<Vec<IgnoredAny>>| records.as_ref().is_some_and(|all| !all.is_empty());
        let is_built = self.identity.as_ref().is_some_and(|own| has_any(&own.build) && !has_any(&own.pull));
        !is_built && self.repo_digests.as_ref().is_some_and(|digests| !digests.is_empty())
    }
}

/// One line of the progress of a pull.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct PullEvent {
    pub(super) error: Option<String>,
    pub(super) status: Option<String>,
    pub(super) progress_detail: Option<ProgressDetail>,
}

/// The progress of one layer, in bytes.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ProgressDetail {
    pub(super) current: Option<u64>,
}

/// The description of a container.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ContainerDetails {
    pub(super) id: Option<String>,
    pub(super) state: ProcessState,
    /// Decoded only for the stop signal, because Podman describes some of its fields differently.
    pub(super) config: Value,
    pub(super) host_config: Option<NetworkModeConfig>,
    pub(super) network_settings: Option<JoinedNetworks>,
}

/// The state of a container, or of a command in it.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ProcessState {
    pub(super) status: Option<String>,
    pub(super) pid: Option<i32>,
    pub(super) exit_code: Option<i64>,
    #[serde(rename = "OOMKilled")]
    pub(super) oom_killed: Option<bool>,
}

/// The part of the host configuration that names the network.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct NetworkModeConfig {
    pub(super) network_mode: Option<String>,
}

/// The networks of a running container by their names.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct JoinedNetworks {
    pub(super) networks: Option<BTreeMap<String, Option<JoinedNetwork>>>,
}

/// The addresses of a container in one network.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct JoinedNetwork {
    #[serde(rename = "IPAddress")]
    pub(super) ip_address: Option<String>,
    #[serde(rename = "GlobalIPv6Address")]
    pub(super) global_ipv6_address: Option<String>,
}

#[cfg(test)]
mod tests {
    #[test]
    fn image_that_was_built_on_the_host_is_recognized_in_both_image_stores() {
        for (details, expected) in [
            (r#"{"RepoDigests": []}"#, false),
            (r#"{"RepoDigests": ["a@b"]}"#, true),
            (r#"{"RepoDigests": ["a@b"], "Identity": {}}"#, true),
            (r#"{"RepoDigests": ["a@b"], "Identity": {"Build": [{"Ref": "x"}]}}"#, false),
            (r#"{"RepoDigests": ["a@b"], "Identity": {"Pull": [{"Repository": "a"}]}}"#, true),
        ] {
            let parsed: super::ImageDetails = serde_json::from_str(details).unwrap();
            assert_eq!(parsed.is_from_registry(), expected, "{details}");
        }
    }
}
