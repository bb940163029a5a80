//! Settings for images, networks and volumes.

use std::ffi::OsString;
use std::path::PathBuf;

use super::docker::daemon::DockerSettings;
use super::image::settings::ImageSettings;
use super::network::settings::NetworkSettings;
use crate::isolation::settings::IsolationSettings;

/// Default of `--sandbox_directory`. Source: Mesos.
pub const SANDBOX_DIRECTORY: &str = "/mnt/mesos/sandbox";

/// Default of `--user_namespace_first_id`: above the ranges that `useradd` and systemd assign.
const DEFAULT_FIRST_ID: u32 = 0x7000_0000;

/// Settings for images, networks and volumes. The defaults are those of the flags.
#[derive(Clone, Debug)]
pub struct ProvisionerSettings {
    /// Whether `--image_providers` has `docker`.
    pub provides_images: bool,
    pub images: ImageSettings,
    /// `--docker_ignore_runtime`: whether containers of type MESOS ignore the command, the variables and the working
    /// directory of their image.
    pub ignores_runtime: bool,
    /// Present if `--containerizers` has `docker`.
    pub docker: Option<DockerSettings>,
    /// Whether `--containerizers` lacks `mesos`.
    pub docker_only: bool,
    pub networks: NetworkSettings,
    pub csi_config_dir: Option<PathBuf>,
    /// `--sandbox_directory`: path of the sandbox in an image.
    pub sandbox_directory: PathBuf,
    /// `--user_namespaces`. Absent to use them if the kernel has them.
    pub user_namespaces: Option<bool>,
    /// `--user_namespace_first_id`: ID on the host of the user 0 of stored layers, and of the team `default`.
    pub first_id: u32,
    /// `--seccomp_config_dir`: contains the profiles.
    pub seccomp_dir: Option<PathBuf>,
    /// `--seccomp_profile_name`: replaces the built-in profile.
    pub seccomp_profile: Option<String>,
    /// Whether containers without an image get the default profile too.
    pub seccomp_for_all: bool,
    /// `--oci_runtime`: absolute path of gVisor's `runsc`, which then runs all images.
    pub oci_runtime: Option<PathBuf>,
    /// `--infiniband_for_teams`: whether other teams than `default` get the devices for RDMA.
    pub shares_rdma: bool,
}

impl Default for ProvisionerSettings {
    fn default() -> Self {
        Self {
            provides_images: true,
            images: ImageSettings::default(),
            ignores_runtime: false,
            docker: None,
            docker_only: false,
            networks: NetworkSettings::default(),
            csi_config_dir: None,
            sandbox_directory: SANDBOX_DIRECTORY.into(),
            user_namespaces: None,
            first_id: DEFAULT_FIRST_ID,
            seccomp_dir: None,
            seccomp_profile: None,
            seccomp_for_all: false,
            oci_runtime: None,
            shares_rdma: false,
        }
    }
}

/// The settings of the agent that concern the provisioner.
pub(crate) struct ProvisionerConfig {
    /// `--work_dir`, as an absolute path.
    pub(crate) work_dir: PathBuf,
    /// Command line of the launcher, which also serves as the proxy of Docker containers.
    pub(crate) launcher: Vec<OsString>,
    pub(crate) settings: ProvisionerSettings,
    /// Docker containers get the limits that the isolators would set.
    pub(crate) isolation: IsolationSettings,
}
