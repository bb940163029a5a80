//! The errors of networks.

use std::net::{IpAddr, Ipv4Addr};

use super::cni::CniError;
use crate::host::context::StepError;

/// Reason why a container cannot join or leave a network.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NetworkError {
    #[error("{which} free in {network}/{prefix}")]
    NoFreeAddress { which: &'static str, network: Ipv4Addr, prefix: u8 },
    #[error(
        "this agent has no such network; use cluster, bridge, none, host, or one in --network_cni_config_dir"
    )]
    Unknown,
    #[error("the team has {held} addresses on this agent, and the rest is for other teams; use other agents")]
    AddressShare { held: usize },
    #[error("the bridge has no IPv6 addresses; start the agent with --bridge_subnet6")]
    NoIpv6,
    #[error("this agent is no member of it; that needs root, and an IPv4 address in --ip")]
    NoClusterNetwork,
    #[error("it needs the default route; list it as the container's first network")]
    NotFirst,
    #[error(
        "it has neither fixed addresses nor IPv6; remove the requested address, and use the name of the service"
    )]
    ChosenAddress,
    #[error("its plugins have not assigned {address}")]
    NotAssigned { address: IpAddr },
    #[error(transparent)]
    Cni(#[from] CniError),
    #[error(transparent)]
    Step(#[from] StepError),
}
