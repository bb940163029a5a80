//! The kernel's part of the network `cluster`. `docs/internals/cluster-network.md` follows a packet through it.
//!
//! The agent connects containers (`attachment`). The host's network process describes everything else as a
//! [`HostNetwork`], and [`ClusterKernel`] brings the kernel to that state.
//!
//! | module | content |
//! |---|---|
//! | `surroundings`, `firewall`, `mapped`, `conflict` | the addresses, ports and rules that other programs have on this host |
//! | `outline` | the hosts and virtual addresses of the whole cluster, as far as this host can use them |
//! | `tunnels` | VXLAN, WireGuard and routes |
//! | `hub` | the replacement of the host's network for agents without root |
//! | `filter` | the rules that separate teams and reject forged packets |
//! | `translation`, `flows` | the rules for virtual addresses and service ports, and the connections that they have translated |
//! | `diagnosis`, `probes` | the recorded problems, and the real packets that `meseta doctor` sends |
//! | `half_open` | the end of connections whose other side has died |
//!
//! Each object in the kernel is named after the agent's subnet, so agents and clusters on one host share nothing.

pub(super) mod attachment;
mod conflict;
mod diagnosis;
mod filter;
mod firewall;
mod flows;
mod half_open;
mod hub;
mod kernel;
pub(super) mod layout;
mod mapped;
mod outline;
mod probes;
mod state;
mod surroundings;
#[cfg(test)]
mod tests;
mod translation;
pub(crate) mod tunnels;

pub use attachment::{ClusterAttachment, ClusterHost, DNS_LISTENER, attachments};
pub use conflict::NetworkConflict;
pub use diagnosis::recorded_problems;
pub use hub::RootlessHub;
pub use kernel::ClusterKernel;
pub(crate) use kernel::is_supported_by_kernel;
pub(super) use kernel::remove_subnet_locks;
pub use linux::netlink::wireguard::is_supported as supports_wireguard;
pub use probes::{PROBE_REPLY, PROBE_REQUEST, probe_own_containers, probe_peers};
pub use state::{
    Audience, ClusterOutline, HostNetwork, NetworkMember, PeerHost, PortTargets, PublishedPort, SegmentTag,
    TeamPort,
};
