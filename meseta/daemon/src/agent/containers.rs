//! Flags for the isolation of containers.

use std::io;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use containerizer::isolation::filesystem::PrivateTmp;
use containerizer::isolation::privileges::CapabilitySet;
use containerizer::{LauncherKind, ProcessConfig};
use protocol::notation::ByteSize;

use super::mesos_flags;
use crate::flags::parsers::Names;

/// Flags that select the launcher and the isolators.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Containers")]
pub struct ContainerFlags {
    /// Isolators to enable; 'auto' enables every isolator that this host supports.
    #[arg(long, value_name = "NAME,...", default_value = "auto")]
    pub isolation: Names,
    /// How the processes of a container are tracked: linux uses cgroups v2 and needs root; posix uses a
    /// subreaper; auto selects the first that works.
    #[arg(long, value_name = "NAME", default_value = "auto")]
    launcher: LauncherName,
    /// Parent cgroup of the containers' cgroups. Under systemd with cgroup v2, the default stands for the unit meseta.scope.
    #[arg(long, value_name = "NAME", default_value = "meseta")]
    cgroups_root: String,
    /// Directory for runtime state that need not survive a reboot (default: 'run' in the work directory).
    #[arg(long, value_name = "DIR")]
    runtime_dir: Option<PathBuf>,
}

impl ContainerFlags {
    /// Applies the flags to the configuration of the containerizer.
    ///
    /// # Errors
    /// The runtime directory is relative, and the current directory is unknown.
    pub fn apply(&self, config: &mut ProcessConfig) -> io::Result<()> {
        config.isolation = mesos_flags::isolators(&self.isolation);
        config.kind = self.launcher.into();
        config.cgroups_root.clone_from(&self.cgroups_root);
        if let Some(directory) = &self.runtime_dir {
            config.runtime_dir = std::path::absolute(directory)?;
        }
        Ok(())
    }
}

/// The values of `--launcher`, which the checkpoint of an agent records too.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum LauncherName {
    Auto,
    Linux,
    Posix,
}

impl From<LauncherName> for LauncherKind {
    fn from(name: LauncherName) -> Self {
        match name {
            LauncherName::Auto => Self::Auto,
            LauncherName::Linux => Self::Cgroup,
            LauncherName::Posix => Self::Posix,
        }
    }
}

/// Flags for the capabilities, mounts and namespaces of containers.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Privileges and namespaces")]
pub struct PrivilegeFlags {
    /// Default capabilities for containers that request none, such as NET_RAW; JSON is also accepted
    /// (linux/capabilities).
    #[arg(long, value_name = "NAME,...", alias = "allowed_capabilities")]
    effective_capabilities: Option<CapabilitySet>,
    /// Capability bounding set of every container (linux/capabilities).
    #[arg(long, value_name = "NAME,...")]
    bounding_capabilities: Option<CapabilitySet>,
    /// Give each container its own /tmp and /var/tmp, stored in its sandbox (filesystem/linux; default: in all
    /// teams but 'default').
    #[arg(long)]
    private_tmp: Option<bool>,
    /// Give a team's task the host's /tmp if its directory, program or output file is directly in /tmp (default: such
    /// a task is refused).
    #[arg(long)]
    allow_host_tmp: bool,
    /// Follow symbolic links in the host paths of volumes (never done for a team's tasks). Turn this off if you
    /// restrict paths with the mount_host_paths ACL (filesystem/linux).
    #[arg(long, default_value_t = true)]
    follow_host_path_links: bool,
    /// Directories in which the missing host paths of volumes are created (filesystem/linux).
    #[arg(long, value_name = "DIR:...", value_parser = absolute_directories)]
    host_path_volume_force_creation: Option<Names>,
    /// Reject containers that request the PID namespace of the agent (namespaces/pid).
    #[arg(long)]
    disallow_sharing_agent_pid_namespace: bool,
    /// Reject containers that request the IPC namespace of the agent (namespaces/ipc).
    #[arg(long)]
    disallow_sharing_agent_ipc_namespace: bool,
    /// Size of /dev/shm in containers that do not request one (namespaces/ipc; default: set by the kernel).
    #[arg(long, value_name = "SIZE")]
    default_container_shm_size: Option<ByteSize>,
}

fn absolute_directories(text: &str) -> anyhow::Result<Names> {
    let paths = Vec::from_iter(text.split(':').filter(|path| !path.is_empty()).map(str::to_owned));
    anyhow::ensure!(paths.iter().all(|path| path.starts_with('/')), "expected absolute paths");
    Ok(Names(paths))
}

impl PrivilegeFlags {
    /// Applies the flags to the configuration of the containerizer.
    pub fn apply(&self, config: &mut ProcessConfig) {
        let settings = &mut config.settings;
        settings.capabilities.effective.clone_from(&self.effective_capabilities);
        settings.capabilities.bounding.clone_from(&self.bounding_capabilities);
        settings.filesystem.private_tmp = match self.private_tmp {
            Some(true) => PrivateTmp::Always,
            Some(false) => PrivateTmp::Never,
            None => PrivateTmp::ForTeams,
        };
        settings.filesystem.allows_host_tmp = self.allow_host_tmp;
        settings.filesystem.rejects_links = !self.follow_host_path_links;
        settings.filesystem.creatable_paths =
            Names::of(&self.host_path_volume_force_creation).iter().map(PathBuf::from).collect();
        settings.namespaces.no_shared_pid = self.disallow_sharing_agent_pid_namespace;
        settings.namespaces.no_shared_ipc = self.disallow_sharing_agent_ipc_namespace;
        settings.namespaces.shm_bytes = self.default_container_shm_size.map(ByteSize::bytes);
    }
}
