//! Flags for images, Docker, networks and volume plugins.

use std::path::{PathBuf, absolute};
use std::time::Duration;

use agent::containerizer::docker::DockerSettings;
use agent::containerizer::image::{ImageSettings, Logins};
use agent::containerizer::network::NetworkSettings;
use agent::containerizer::provisioner::{ProvisionerSettings, SANDBOX_DIRECTORY};
use serde::Deserialize;
use serde_json::Value;

use super::mesos_flags::names;
use crate::flags::{Flag, FlagError, FlagGroup, FlagKind, Flags};

pub(super) const IMAGES: FlagGroup = FlagGroup {
    title: "Images and Docker",
    flags: &[
        Flag::new(
            "image_providers",
            FlagKind::Text("NAME"),
            "Either 'docker' for Docker and OCI images, which need no daemon, or 'none'",
        )
        .default_value("docker"),
        Flag::new(
            "docker_registry",
            FlagKind::Text("URL,..."),
            "Registries, mirrors or directories with archives, in order, for images that name no registry",
        )
        .default_value("https://registry-1.docker.io"),
        Flag::new(
            "insecure_registries",
            FlagKind::Text("HOST:PORT,..."),
            "Registries on other hosts that may be used without TLS",
        ),
        Flag::new(
            "docker_config",
            FlagKind::Secret("FILE"),
            "Logins for registries: Docker's config.json, or its content; it may name credential helpers",
        ),
        Flag::new(
            "docker_store_dir",
            FlagKind::Text("DIR"),
            "Directory for images (default: 'images' in the work directory)",
        ),
        Flag::new(
            "image_gc_config",
            FlagKind::Text("JSON"),
            "When unused images are removed (default: while less than a tenth of the disk is free)",
        ),
        Flag::new(
            "sandbox_directory",
            FlagKind::Text("PATH"),
            "Path of the sandbox in a container with an image",
        )
        .default_value(SANDBOX_DIRECTORY),
        Flag::new(
            "user_namespaces",
            FlagKind::OneOf(&["auto", "on", "off"]),
            "Whether the users of images, also root, are users without rights on the host",
        )
        .default_value("auto"),
        Flag::new(
            "user_namespace_first_id",
            FlagKind::Number,
            "First of the 65536 user and group IDs of the host that images get",
        )
        .default_value("1879048192"),
        Flag::new(
            "seccomp_config_dir",
            FlagKind::Text("DIR"),
            "Directory with seccomp profiles in Docker's format",
        ),
        Flag::new(
            "seccomp_profile_name",
            FlagKind::Text("FILE"),
            "Profile for all containers that name none (default: a built-in one, for images)",
        ),
        Flag::new(
            "containerizers",
            FlagKind::Text("NAME,..."),
            "With 'docker,mesos', a Docker daemon runs the containers of type DOCKER",
        )
        .default_value("mesos"),
        Flag::new("docker_socket", FlagKind::Text("PATH"), "Socket of Docker or Podman")
            .default_value("/var/run/docker.sock"),
        Flag::new("docker_timeout", FlagKind::Duration, "Fail a request if Docker is silent for this long")
            .default_value("1mins"),
        Flag::new(
            "docker_kill_orphans",
            FlagKind::Switch,
            "Remove Docker containers of this agent of which it has no record",
        )
        .default_value("true"),
    ],
};

pub(super) const NETWORKS: FlagGroup = FlagGroup {
    title: "Networks and volume plugins",
    flags: &[
        Flag::new("bridge_subnet", FlagKind::Text("CIDR"), "Addresses of the built-in network 'bridge'")
            .default_value("10.213.0.0/22"),
        Flag::new(
            "bridge_mtu",
            FlagKind::Number,
            "MTU of containers on the bridge, in bytes (default: the smallest MTU of the host's interfaces)",
        ),
        Flag::new(
            "network_cni_config_dir",
            FlagKind::Text("DIR"),
            "Directory with the configurations of CNI networks",
        ),
        Flag::new("network_cni_plugins_dir", FlagKind::Text("DIR:..."), "Directories with CNI plugins")
            .default_value("/opt/cni/bin:/usr/lib/cni:/usr/libexec/cni"),
        Flag::new(
            "default_container_dns",
            FlagKind::Text("JSON"),
            "Name servers for networks of containers (default: those of the host)",
        ),
        Flag::new(
            "csi_plugin_config_dir",
            FlagKind::Text("DIR"),
            "Directory with descriptions of running CSI plugins",
        ),
    ],
};

/// The value of `--image_gc_config`. Source: Mesos.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ImageGcConfig {
    image_disk_headroom: f64,
    image_disk_watch_interval: Option<WatchInterval>,
    #[serde(default)]
    excluded_images: Vec<Value>,
}

#[derive(Deserialize)]
struct WatchInterval {
    nanoseconds: u64,
}

pub(super) fn settings(flags: &Flags) -> Result<ProvisionerSettings, FlagError> {
    let text = |name| flags.text(name).unwrap_or_default();
    let has = |flag, wanted: &str| names(text(flag)).any(|name| name.eq_ignore_ascii_case(wanted));
    for (flag, known) in
        [("containerizers", &["mesos", "docker"][..]), ("image_providers", &["docker", "none", "appc"])]
    {
        if text(flag).is_empty() || names(&text(flag).to_lowercase()).any(|name| !known.contains(&name)) {
            return Err(flags.invalid(flag, format!("expected {} or {}", known[0], known[1])));
        }
    }
    if has("image_providers", "appc") {
        tracing::warn!("'appc' in --image_providers has no effect; tasks with such images are rejected");
    }
    if !text("sandbox_directory").trim_end_matches('/').starts_with('/') {
        return Err(flags.invalid("sandbox_directory", "expected an absolute path"));
    }
    let timeout = flags.duration("docker_timeout").filter(|timeout| !timeout.is_zero());
    let docker = DockerSettings {
        socket: path(flags, "docker_socket")?.unwrap_or_default(),
        timeout: timeout.ok_or_else(|| flags.invalid("docker_timeout", "must not be zero"))?,
        kill_orphans: flags.switch("docker_kill_orphans"),
    };
    let first_id = flags.parsed("user_namespace_first_id").filter(|id| (65_536..=2_000_000_000).contains(id));
    Ok(ProvisionerSettings {
        provides_images: has("image_providers", "docker"),
        images: images(flags)?,
        docker: has("containerizers", "docker").then_some(docker),
        docker_only: !has("containerizers", "mesos"),
        networks: NetworkSettings {
            config_dir: path(flags, "network_cni_config_dir")?,
            plugin_dirs: text("network_cni_plugins_dir").split(':').flat_map(absolute).collect(),
            bridge_subnet: text("bridge_subnet")
                .parse()
                .map_err(|problem: &str| flags.invalid("bridge_subnet", problem))?,
            bridge_mtu: bridge_mtu(flags)?,
            dns: document(flags, "default_container_dns", |bytes| serde_json::from_slice(bytes))?
                .unwrap_or_default(),
        },
        csi_config_dir: path(flags, "csi_plugin_config_dir")?,
        sandbox_directory: text("sandbox_directory").into(),
        user_namespaces: (!has("user_namespaces", "auto")).then(|| has("user_namespaces", "on")),
        first_id: first_id
            .ok_or_else(|| flags.invalid("user_namespace_first_id", "expected 65536 to 2000000000"))?,
        seccomp_dir: path(flags, "seccomp_config_dir")?,
        seccomp_profile: flags.text("seccomp_profile_name").map(Into::into),
        seccomp_for_all: has("isolation", "linux/seccomp") || flags.text("seccomp_profile_name").is_some(),
    })
}

fn bridge_mtu(flags: &Flags) -> Result<Option<u32>, FlagError> {
    if flags.text("bridge_mtu").is_none() {
        return Ok(None);
    }
    let mtu = flags.parsed("bridge_mtu").filter(|mtu| (576..=65_535).contains(mtu));
    mtu.map(Some).ok_or_else(|| flags.invalid("bridge_mtu", "expected 576 to 65535"))
}

fn images(flags: &Flags) -> Result<ImageSettings, FlagError> {
    let list = |name| names(flags.text(name).unwrap_or_default()).map(String::from).collect();
    let mut settings = ImageSettings {
        store_dir: path(flags, "docker_store_dir")?,
        registries: list("docker_registry"),
        insecure_registries: list("insecure_registries"),
        logins: document(flags, "docker_config", Logins::parse)?.unwrap_or_default(),
        ..ImageSettings::default()
    };
    let is_unknown = |source: &String| {
        source.split_once("://").is_some_and(|(scheme, _)| !["http", "https"].contains(&scheme))
    };
    if settings.registries.is_empty() || settings.registries.iter().any(is_unknown) {
        return Err(flags.invalid("docker_registry", "expected URLs with http or https, or absolute paths"));
    }
    flags.assign_duration("fetcher_stall_timeout", &mut settings.stall_timeout);
    let Some(config) =
        document(flags, "image_gc_config", |bytes| serde_json::from_slice::<ImageGcConfig>(bytes))?
    else {
        return Ok(settings);
    };
    settings.disk_headroom = config.image_disk_headroom;
    settings.watch_interval = config
        .image_disk_watch_interval
        .map_or(settings.watch_interval, |interval| Duration::from_nanos(interval.nanoseconds));
    let excluded =
        config.excluded_images.iter().map(|image| image["docker"]["name"].as_str().map(String::from));
    settings.excluded_images = excluded
        .collect::<Option<_>>()
        .ok_or_else(|| flags.invalid("image_gc_config", "an excluded image needs 'docker.name'"))?;
    if !(0.0..=1.0).contains(&settings.disk_headroom) || settings.watch_interval.is_zero() {
        return Err(
            flags.invalid("image_gc_config", "expected a headroom from 0 to 1, and an interval above 0")
        );
    }
    Ok(settings)
}

fn path(flags: &Flags, name: &'static str) -> Result<Option<PathBuf>, FlagError> {
    let path = flags.text(name).map(|text| absolute(text.trim_start_matches("unix://")));
    path.transpose().map_err(|error| flags.invalid(name, error.to_string()))
}

/// Parses a flag whose value is JSON, or the path of a file with it.
fn document<T, E: ToString>(
    flags: &Flags,
    name: &'static str,
    parse: impl Fn(&[u8]) -> Result<T, E>,
) -> Result<Option<T>, FlagError> {
    let Some(text) = flags.text(name) else { return Ok(None) };
    let bytes = if text.trim_start().starts_with('{') { Ok(text.into()) } else { std::fs::read(text) };
    let bytes = bytes.map_err(|error| flags.invalid(name, error.to_string()))?;
    parse(&bytes).map(Some).map_err(|error| flags.invalid(name, error.to_string()))
}
