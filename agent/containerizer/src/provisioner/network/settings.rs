//! Settings of the networks of containers.

use std::path::PathBuf;

use super::dns::DnsDefaults;
use super::subnet::Subnet;

#[derive(Clone, Debug, Default)]
pub struct NetworkSettings {
    /// `--network_cni_config_dir`: contains one file for each network.
    pub config_dir: Option<PathBuf>,
    /// `--network_cni_plugins_dir`: directories with plugins.
    pub plugin_dirs: Vec<PathBuf>,
    /// `--bridge_subnet`: addresses of the built-in network.
    pub bridge_subnet: Subnet,
    /// `--bridge_mtu`: MTU of containers in the built-in network, in bytes. Absent to follow the host.
    pub bridge_mtu: Option<u32>,
    pub dns: DnsDefaults,
}
