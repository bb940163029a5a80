//! Flags for images, Docker, networks and volume plugins.

use std::path::{PathBuf, absolute};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::{Args, ValueEnum};
use containerizer::docker::DockerSettings;
use containerizer::extension::Plugin;
use containerizer::image::{ImageBackend, ImageSettings, Logins};
use containerizer::network::{Ipv6Prefix, NetworkSettings, Subnet};
use containerizer::provisioner::{ProvisionerSettings, SANDBOX_DIRECTORY};
use serde::Deserialize;

use crate::flags::parsers::{Names, SecretText, duration, positive_duration};
use crate::flags::{InvalidFlag, invalid};

/// Flags for the images of containers, and for Docker's daemon.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Images and Docker")]
pub struct ImageFlags {
    /// Set to 'docker' to run Docker and OCI images (no daemon is needed), or 'none' to disable images.
    #[arg(long, value_name = "NAME", default_value = "docker", value_parser = image_providers)]
    #[arg(alias = "provisioners")]
    image_providers: Names,
    /// Where to look for images whose names include no registry: a list of registries, mirrors or archive
    /// directories, tried in order.
    #[arg(long, value_name = "URL,...", default_value = "https://registry-1.docker.io")]
    #[arg(value_parser = registries)]
    docker_registry: Names,
    /// Registries on other hosts that may be used without TLS, or with any certificate.
    #[arg(long, value_name = "HOST:PORT,...")]
    insecure_registries: Option<Names>,
    /// Registry credentials, as the path or contents of a Docker config.json; credential helpers are supported.
    #[arg(long, value_name = "FILE")]
    docker_config: Option<SecretText>,
    /// Directory for images (default: 'images' in the work directory).
    #[arg(long, value_name = "DIR", value_parser = absolute_path)]
    docker_store_dir: Option<PathBuf>,
    /// How containers get the files of their image; 'auto' uses overlayfs where it works, and copies them otherwise.
    #[arg(long, value_name = "NAME", default_value = "auto")]
    image_provisioner_backend: BackendName,
    /// Ignore the entrypoint, command, variables and working directory of images in containers of type MESOS.
    #[arg(long)]
    docker_ignore_runtime: bool,
    /// When to remove unused images (default: when less than 10% of the disk is free).
    #[arg(long, value_name = "JSON")]
    image_gc_config: Option<String>,
    /// Path of the sandbox in a container with an image.
    #[arg(long, value_name = "PATH", default_value = SANDBOX_DIRECTORY, value_parser = sandbox_directory)]
    #[arg(alias = "docker_sandbox_directory")]
    sandbox_directory: PathBuf,
    /// Whether to map all users in an image, including root, to unprivileged users on the host.
    #[arg(long, value_name = "NAME", default_value = "auto")]
    user_namespaces: UserNamespaceMode,
    /// Start of the range of host user and group IDs reserved for images; each team gets 65536 IDs.
    #[arg(long, value_name = "N", default_value = "1879048192", value_parser = first_id)]
    user_namespace_first_id: u32,
    /// Directory with seccomp profiles in Docker's format.
    #[arg(long, value_name = "DIR", value_parser = absolute_path)]
    seccomp_config_dir: Option<PathBuf>,
    /// Seccomp profile for containers that do not specify one (default: a built-in profile for containers with
    /// images).
    #[arg(long, value_name = "FILE")]
    seccomp_profile_name: Option<String>,
    /// Run all images in gVisor, which keeps tasks away from the host's kernel. The value is the path of 'runsc'.
    #[arg(long, value_name = "PROGRAM")]
    oci_runtime: Option<String>,
    /// With 'docker,mesos', a Docker daemon runs the containers of type DOCKER.
    #[arg(long, value_name = "NAME,...", default_value = "mesos", value_parser = containerizers)]
    containerizers: Names,
    /// Let that daemon also run the containers of teams, which then reach the unpublished ports of other teams
    /// (default: only those of the team 'default').
    #[arg(long)]
    docker_for_teams: bool,
    /// Socket of Docker or Podman.
    #[arg(long, value_name = "PATH", default_value = "/var/run/docker.sock", value_parser = absolute_path)]
    #[arg(alias = "docker_sock")]
    docker_socket: PathBuf,
    /// Fail a request if Docker does not respond for this long.
    #[arg(long, value_name = "DURATION", default_value = "1mins", value_parser = positive_duration)]
    docker_timeout: Duration,
    /// Remove Docker containers that this agent started but no longer tracks.
    #[arg(long, default_value_t = true)]
    docker_kill_orphans: bool,
    /// How long an exited container stays in Docker, where you can inspect it.
    #[arg(long, value_name = "DURATION", default_value = "0secs", value_parser = duration)]
    docker_remove_delay: Duration,
}

/// The values of `--image_provisioner_backend`.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum BackendName {
    Auto,
    Overlay,
    Copy,
    #[value(hide = true)]
    Aufs,
    #[value(hide = true)]
    Bind,
}

impl BackendName {
    fn backend(self) -> Option<ImageBackend> {
        match self {
            Self::Auto => None,
            Self::Overlay => Some(ImageBackend::Overlay),
            Self::Copy => Some(ImageBackend::Copy),
            Self::Aufs | Self::Bind => {
                tracing::warn!("--image_provisioner_backend: 'aufs' and 'bind' are treated as 'auto'");
                None
            }
        }
    }
}

/// The values of `--user_namespaces`.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum UserNamespaceMode {
    Auto,
    On,
    Off,
}

impl ImageFlags {
    /// Returns the settings of the provisioner. `isolation` is the value of `--isolation`, and
    /// `stall_timeout` the time after which a download without data fails.
    ///
    /// # Errors
    /// A file that a flag names is not valid.
    pub fn settings(
        &self,
        networks: &NetworkFlags,
        isolation: &Names,
        stall_timeout: Duration,
    ) -> Result<ProvisionerSettings, InvalidFlag> {
        if self.image_providers.contains("appc") {
            tracing::warn!("'appc' in --image_providers has no effect; tasks with such images are rejected");
        }
        if self.docker_for_teams && !self.containerizers.contains("docker") {
            return Err(invalid("docker_for_teams", "it needs 'docker' in --containerizers"));
        }
        let docker = DockerSettings {
            socket: self.docker_socket.clone(),
            timeout: self.docker_timeout,
            kill_orphans: self.docker_kill_orphans,
            remove_delay: self.docker_remove_delay,
            admits_teams: self.docker_for_teams,
        };
        Ok(ProvisionerSettings {
            provides_images: self.image_providers.contains("docker"),
            images: self.store_settings(stall_timeout)?,
            ignores_runtime: self.docker_ignore_runtime,
            docker: self.containerizers.contains("docker").then_some(docker),
            docker_only: !self.containerizers.contains("mesos"),
            networks: networks.settings(isolation)?,
            csi_config_dir: networks.csi_plugin_config_dir.clone(),
            sandbox_directory: self.sandbox_directory.clone(),
            user_namespaces: match self.user_namespaces {
                UserNamespaceMode::Auto => None,
                UserNamespaceMode::On => Some(true),
                UserNamespaceMode::Off => Some(false),
            },
            first_id: self.user_namespace_first_id,
            shares_rdma: networks.infiniband_for_teams,
            seccomp_dir: self.seccomp_config_dir.clone(),
            seccomp_profile: self.seccomp_profile_name.clone(),
            seccomp_for_all: isolation.contains("linux/seccomp") || self.seccomp_profile_name.is_some(),
            oci_runtime: self.oci_runtime().map_err(|problem| invalid("oci_runtime", problem))?,
        })
    }

    fn oci_runtime(&self) -> Result<Option<PathBuf>> {
        let Some(path) = &self.oci_runtime else { return Ok(None) };
        ensure!(
            path.starts_with('/') && path.ends_with("/runsc"),
            "name gVisor's 'runsc' by its absolute path; other runtimes are not supported"
        );
        Plugin::find(path)?;
        ensure!(
            !self.containerizers.contains("docker"),
            "Docker's daemon would bypass it; remove 'docker' from --containerizers"
        );
        ensure!(!matches!(self.user_namespaces, UserNamespaceMode::Off), "it needs --user_namespaces");
        ensure!(self.seccomp_profile_name.is_none(), "it cannot apply --seccomp_profile_name");
        Ok(Some(path.into()))
    }

    fn store_settings(&self, stall_timeout: Duration) -> Result<ImageSettings, InvalidFlag> {
        let mut settings = ImageSettings {
            backend: self.image_provisioner_backend.backend(),
            store_dir: self.docker_store_dir.clone(),
            registries: self.docker_registry.0.clone(),
            insecure_registries: Names::of(&self.insecure_registries).to_vec(),
            stall_timeout,
            ..ImageSettings::default()
        };
        if let Some(SecretText(text)) = &self.docker_config {
            settings.logins = document("docker_config", text, Logins::parse)?;
        }
        let Some(text) = &self.image_gc_config else { return Ok(settings) };
        let config: ImageGcConfig = document("image_gc_config", text, |bytes| serde_json::from_slice(bytes))?;
        settings.disk_headroom = config.image_disk_headroom;
        if let Some(interval) = config.image_disk_watch_interval {
            settings.watch_interval = Duration::from_nanos(interval.nanoseconds);
        }
        let excluded = config.excluded_images.into_iter().map(|image| image.docker?.name);
        settings.excluded_images = excluded
            .collect::<Option<_>>()
            .ok_or_else(|| invalid("image_gc_config", "an excluded image needs 'docker.name'"))?;
        if !(0.0..=1.0).contains(&settings.disk_headroom) || settings.watch_interval.is_zero() {
            return Err(invalid(
                "image_gc_config",
                "expected a headroom from 0 to 1, and an interval above 0",
            ));
        }
        Ok(settings)
    }
}

/// The value of `--image_gc_config`. Source: Mesos.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ImageGcConfig {
    image_disk_headroom: f64,
    image_disk_watch_interval: Option<WatchInterval>,
    #[serde(default)]
    excluded_images: Vec<ExcludedImage>,
}

#[derive(Deserialize)]
struct WatchInterval {
    nanoseconds: u64,
}

#[derive(Deserialize)]
struct ExcludedImage {
    docker: Option<DockerImageName>,
}

#[derive(Deserialize)]
struct DockerImageName {
    name: Option<String>,
}

/// Flags for the networks of containers, and for plugins that provide volumes.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Networks and volume plugins")]
pub struct NetworkFlags {
    /// Subnet of the built-in 'bridge' network.
    #[arg(long, value_name = "CIDR", default_value = "10.213.0.0/22", value_parser = subnet)]
    bridge_subnet: Subnet,
    /// IPv6 subnet of the built-in 'bridge' network, such as fd00:213::/64 (default: IPv4 only).
    #[arg(long, value_name = "CIDR")]
    bridge_subnet6: Option<Ipv6Prefix>,
    /// MTU of containers on the bridge, in bytes (default: the smallest MTU of the host's interfaces).
    #[arg(long, value_name = "N", value_parser = mtu)]
    bridge_mtu: Option<u32>,
    /// Connect the network 'cluster' without encryption where this host or another one lacks WireGuard.
    #[arg(long)]
    allow_unencrypted_network: bool,
    /// Give the tasks of teams the host's InfiniBand devices, whose traffic bypasses the filters between teams
    /// (default: only the team 'default').
    #[arg(long)]
    infiniband_for_teams: bool,
    /// Without root: let containers reach this computer's 127.0.0.1 at 10.0.2.2.
    #[arg(long)]
    share_localhost: bool,
    /// Directory that contains CNI network configurations.
    #[arg(long, value_name = "DIR", value_parser = absolute_path)]
    network_cni_config_dir: Option<PathBuf>,
    /// Directories with CNI plugins.
    #[arg(long, value_name = "DIR:...", default_value = "/opt/cni/bin:/usr/lib/cni:/usr/libexec/cni")]
    network_cni_plugins_dir: String,
    /// Name servers for container networks (default: the host's name servers).
    #[arg(long, value_name = "JSON")]
    default_container_dns: Option<String>,
    /// Directory with descriptions of running CSI plugins.
    #[arg(long, value_name = "DIR", value_parser = absolute_path)]
    pub csi_plugin_config_dir: Option<PathBuf>,
    /// CSI plugins whose network disks jobs can use on this agent; they must be running when the agent starts.
    #[arg(long, value_name = "PLUGIN,...")]
    pub disk_plugins: Option<String>,
}

impl NetworkFlags {
    fn settings(&self, isolation: &Names) -> Result<NetworkSettings, InvalidFlag> {
        let dns = match &self.default_container_dns {
            Some(text) => document("default_container_dns", text, |bytes| serde_json::from_slice(bytes))?,
            None => Default::default(),
        };
        Ok(NetworkSettings {
            config_dir: self.network_cni_config_dir.clone(),
            plugin_dirs: self.network_cni_plugins_dir.split(':').flat_map(absolute).collect(),
            bridge_subnet: self.bridge_subnet,
            bridge_mtu: self.bridge_mtu,
            allows_vxlan: self.allow_unencrypted_network,
            shares_localhost: self.share_localhost,
            bridge_prefix: self.bridge_subnet6,
            replaces_host: isolation.contains("network/port_mapping"),
            dns,
            ..NetworkSettings::default()
        })
    }
}

fn image_providers(text: &str) -> Result<Names> {
    names_among(text, &["docker", "none", "appc"]).context("expected docker or none")
}

fn containerizers(text: &str) -> Result<Names> {
    names_among(text, &["mesos", "docker"]).context("expected mesos or docker")
}

/// Parses a list, unless it is empty or has an unknown name.
fn names_among(text: &str, known: &[&str]) -> Option<Names> {
    let Ok(names) = text.to_lowercase().parse::<Names>();
    (!text.is_empty() && names.0.iter().all(|name| known.contains(&name.as_str()))).then_some(names)
}

fn registries(text: &str) -> Result<Names> {
    let Ok(names) = text.parse::<Names>();
    let is_known = |source: &String| {
        source.split_once("://").is_none_or(|(scheme, _)| ["http", "https", "hdfs"].contains(&scheme))
    };
    ensure!(
        !names.0.is_empty() && names.0.iter().all(is_known),
        "expected URLs with http, https or hdfs, or absolute paths"
    );
    Ok(names)
}

fn sandbox_directory(text: &str) -> Result<PathBuf> {
    ensure!(text.trim_end_matches('/').starts_with('/'), "expected an absolute path");
    Ok(text.into())
}

fn first_id(text: &str) -> Result<u32> {
    let id = text.parse().ok().filter(|id| (65_536..=2_000_000_000).contains(id));
    id.context("expected 65536 to 2000000000")
}

fn subnet(text: &str) -> Result<Subnet> {
    text.parse().map_err(|problem| anyhow!("{problem}"))
}

fn mtu(text: &str) -> Result<u32> {
    text.parse().ok().filter(|mtu| (576..=65_535).contains(mtu)).context("expected 576 to 65535")
}

fn absolute_path(text: &str) -> std::io::Result<PathBuf> {
    absolute(text.trim_start_matches("unix://"))
}

/// Parses the value of a flag that is JSON, or the path of a file with it.
fn document<T, E: std::fmt::Display>(
    flag: &'static str,
    text: &str,
    parse: impl Fn(&[u8]) -> Result<T, E>,
) -> Result<T, InvalidFlag> {
    let bytes = if text.trim_start().starts_with('{') { Ok(text.into()) } else { std::fs::read(text) };
    let bytes = bytes.map_err(|error| invalid(flag, error))?;
    parse(&bytes).map_err(|error| invalid(flag, error))
}
