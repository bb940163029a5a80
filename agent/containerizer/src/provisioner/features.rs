//! The features of containers that this host or the agent's flags rule out.

use protocol::features::{FIRST_UNPRIVILEGED_PORT, HostFeature, MissingFeatures};

use super::state::Provisioner;
use crate::host::{os, rootless};
use crate::isolation::filesystem::PrivateTmp;
use crate::network::cluster::is_supported_by_kernel;

#[expect(clippy::disallowed_methods, reason = "the test for existence opens nothing")]
fn has_slirp() -> bool {
    let Some(path) = std::env::var_os("PATH") else { return true };
    std::env::split_paths(&path).any(|directory| directory.join("slirp4netns").is_file())
}

#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn protects_low_ports() -> bool {
    std::fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start")
        .is_ok_and(|first| first.trim().parse().is_ok_and(|first: u16| first >= FIRST_UNPRIVILEGED_PORT))
}

#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn has_tun_device() -> bool {
    std::fs::File::options().read(true).write(true).open("/dev/net/tun").is_ok()
}

impl Provisioner {
    /// Returns the features that containers cannot get with these enabled isolators. May block.
    pub(crate) fn missing_features(&self, isolators: &[&str]) -> MissingFeatures {
        let settings = self.settings();
        let is_root_of_host = rootless::is_root_of_host();
        let shares_root = is_root_of_host && settings.user_namespaces == Some(false);
        let has_daemon = is_root_of_host && self.daemon.is_some();
        let files = &self.config.isolation.filesystem;
        let hides_tmp = isolators.contains(&"filesystem/linux") && files.private_tmp != PrivateTmp::Never;
        let features = [
            (HostFeature::Images, os::is_root() && settings.provides_images),
            (HostFeature::DockerDaemon, has_daemon),
            (
                HostFeature::DockerForTeams,
                has_daemon && settings.docker.as_ref().is_some_and(|docker| docker.admits_teams),
            ),
            (HostFeature::HostTmp, files.allows_host_tmp || !hides_tmp),
            (
                HostFeature::Bridge,
                is_root_of_host || (rootless::is_active() && has_slirp() && has_tun_device()),
            ),
            (HostFeature::Slirp, !rootless::is_active() || has_slirp()),
            (HostFeature::TunDevice, !rootless::is_active() || has_tun_device()),
            (HostFeature::Nftables, settings.networks.cluster.is_none() || is_supported_by_kernel()),
            (HostFeature::CpuLimit, isolators.contains(&"cgroups/cpu")),
            (HostFeature::MemoryLimit, isolators.contains(&"cgroups/mem")),
            (HostFeature::HostPaths, isolators.contains(&"filesystem/linux")),
            (HostFeature::LowPorts, shares_root || !protects_low_ports()),
        ];
        features.into_iter().filter_map(|(feature, is_present)| (!is_present).then_some(feature)).collect()
    }
}
