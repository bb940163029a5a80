//! The features that depend on the host and the flags of an agent. Not in Mesos.
//!
//! An agent reports the features that it lacks, so that the scheduler can warn at a submission. The agent itself still
//! decides about each launch.

use serde::{Deserialize, Serialize};

/// A feature that an agent may lack. Its number is a bit of [`MissingFeatures`], and must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostFeature {
    /// Images without a Docker daemon.
    Images = 0,
    /// Containers of a Docker daemon.
    DockerDaemon = 1,
    /// The network `bridge`.
    Bridge = 2,
    /// A limit of CPUs.
    CpuLimit = 3,
    /// A limit of memory.
    MemoryLimit = 4,
    /// Mounts of the host's directories.
    HostPaths = 5,
    /// Ports below [`FIRST_UNPRIVILEGED_PORT`] for an image in the host's network.
    LowPorts = 6,
    /// The program slirp4netns. Only an agent in a user namespace can lack it.
    Slirp = 7,
    /// Access to `/dev/net/tun`. Only an agent in a user namespace can lack it.
    TunDevice = 8,
    /// Network namespaces with nftables. Only an agent that is root of its host or of a user namespace can lack them.
    Nftables = 9,
    /// Containers of a Docker daemon for other teams than `default`.
    DockerForTeams = 10,
    /// The host's `/tmp` for a team's command that names it.
    HostTmp = 11,
}

/// Lowest port on which Linux lets every process listen by default.
pub const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// The features that an agent is known to lack. Empty for agents of Mesos.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MissingFeatures(u32);

impl MissingFeatures {
    /// Reports whether the agent lacks a feature.
    pub fn contains(self, feature: HostFeature) -> bool {
        self.0 & (1 << feature as u32) != 0
    }
}

impl FromIterator<HostFeature> for MissingFeatures {
    fn from_iter<I: IntoIterator<Item = HostFeature>>(features: I) -> Self {
        Self(features.into_iter().fold(0, |bits, feature| bits | (1 << feature as u32)))
    }
}

/// Reports whether only a Docker daemon can apply an option of `docker run`.
pub fn needs_docker_daemon(key: &str, value: &str) -> bool {
    match key {
        "env" | "hostname" | "init" | "label" | "read-only" | "shm-size" | "ulimit" | "user" | "workdir" => {
            false
        }
        // These drivers store the output in files on the host, as the agent does for every container.
        "log-driver" => !["json-file", "local"].contains(&value),
        _ => true,
    }
}
