//! Networks of containers: those of CNI plugins (`cni`), and the built-in ones (`bridge` and [`cluster`]).
//!
//! A network is recorded durably before it is added, and the record is removed after the network. So it is removed after every
//! crash and reboot.

mod bandwidth;
mod bridge;
pub mod cluster;
mod cni;
mod conntrack;
pub(crate) mod container;
pub(super) mod dns;
pub(super) mod error;
pub mod firewalls;
mod forwarding;
mod nftables;
mod published;
mod removal;
pub(super) mod repair;
pub(super) mod request;
mod ruleset;
pub(super) mod settings;
pub(crate) mod slirp;
mod subnet;

pub use bandwidth::{BandwidthLimit, MIN_RATE};
pub use dns::DnsDefaults;
pub use published::PublishedAddresses;
pub use removal::remove_shared_parts;
pub use settings::NetworkSettings;
pub use subnet::{Ipv6Prefix, Subnet};
