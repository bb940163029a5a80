//! Restores what other programs undo: the reload of a firewall removes rules, and `sysctl --system` resets forwarding.
//!
//! The network process does the same for the network `cluster`, except for mapped ports.

use std::time::Duration;

use libactor::sync::lock;
use protocol::container::{BRIDGE_NETWORK, CLUSTER_NETWORK, NO_NETWORK};

use super::container::ContainerNetwork;
use super::nftables::{IpVersion, generation};
use super::request::replaces_host;
use super::{bridge, forwarding};
use crate::host::context::{During, StepError};
use crate::provisioner::state::{Provisioner, recorded_host_id};

/// Time between two repairs. Not in Mesos.
pub(crate) const REPAIR_INTERVAL: Duration = Duration::from_secs(1);

impl Provisioner {
    /// Restores the rules and settings that the networks of the containers need. Needs root, and may block.
    pub(crate) fn repair_networks(&self) -> Result<(), StepError> {
        let mut uses_bridge = false;
        let mut needs_forwarding = false;
        let mut with_ports = Vec::new();
        for (container_id, held) in self.containers().iter().filter(|(_, held)| held.docker.is_none()) {
            uses_bridge |= held.networks.iter().any(|one| one.name() == BRIDGE_NETWORK);
            needs_forwarding |=
                held.networks.iter().any(|one| ![NO_NETWORK, CLUSTER_NETWORK].contains(&one.name()));
            if held.networks.iter().any(|one| replaces_host(one) || !one.port_mappings.is_empty()) {
                with_ports.push(container_id.clone());
            }
        }
        let mut outcome =
            forwarding::restore_rules().during("cannot restore the rules for forwarded packets");
        if uses_bridge {
            let restored = bridge::restore_rules(&self.settings().networks);
            outcome = outcome.and(restored.during("cannot restore the rules of the bridge"));
        }
        if needs_forwarding {
            outcome = outcome.and(forwarding::enable(IpVersion::V4).during("cannot switch forwarding on"));
        }
        if with_ports.is_empty() {
            return outcome;
        }
        let current = generation().during("cannot read the generation of the rules")?;
        let state = current.map(|number| (number, with_ports.clone()));
        if state.is_some() && *lock(&self.checked_ports) == state {
            return outcome;
        }
        for container_id in with_ports {
            let directory = &self.directory(&container_id);
            let restored = recorded_host_id(directory, &container_id).and_then(|host_id| {
                ContainerNetwork { container_id: &host_id, directory }
                    .restore_ports(self.settings().networks.published_on)
                    .during(format_args!("cannot restore the mapped ports of {container_id}"))
            });
            outcome = outcome.and(restored);
        }
        *lock(&self.checked_ports) = state.filter(|_| outcome.is_ok());
        outcome
    }
}
