//! Detects that the address which an agent has chosen for itself is no longer usable, for example because of DHCP.
//!
//! The address is part of the name of every actor, so the agent exits, and its next process chooses again.

use std::net::IpAddr;
use std::time::Duration;

use libactor::Node;
use libactor::detect::{self, Address};
use libactor::security::is_remote;

use super::recovery::PreviousExecutors;
use crate::node::listen::ListenConfig;

/// Time between two checks of the address.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Number of checks in a row after which the agent gives up its address, which may only be missing for a moment.
const CHECKS_BEFORE_EXIT: u32 = 10;

/// The source of the address that an agent advertises.
pub(super) enum AddressOrigin {
    /// The operator has set it.
    Flags,
    /// The route to these masters starts there.
    Route(Vec<Address>),
    /// The host had no route to these masters, so the address is a guess.
    Guess(Vec<Address>),
    /// The host had no route to these masters, and the address is that of the previous agent process.
    Retained(Vec<Address>),
}

impl AddressOrigin {
    /// Sets the address to advertise, unless the flags determine it.
    pub(super) async fn choose(listen: &mut ListenConfig, masters: &[Address]) -> Self {
        if listen.configured_ip().is_some() {
            return Self::Flags;
        }
        listen.advertise_ip = detect::local_ip_towards(masters).await;
        if listen.advertise_ip.is_some() {
            Self::Route(masters.to_vec())
        } else {
            Self::Guess(masters.to_vec())
        }
    }

    /// Returns whether the host had no route to the masters at the start.
    pub(super) fn is_guess(&self) -> bool {
        matches!(self, Self::Guess(_) | Self::Retained(_))
    }

    /// Replaces a guess by the address that running executors know. The agent then continues as if it had been running
    /// when that address vanished, which usually returns.
    pub(super) fn retain_lost_address(
        &mut self,
        listen: &mut ListenConfig,
        executors: Option<PreviousExecutors<'_>>,
    ) {
        let Self::Guess(masters) = self else { return };
        listen.advertise_ip = executors.and_then(|executors| executors.lost_address());
        if listen.advertise_ip.is_some() {
            *self = Self::Retained(std::mem::take(masters));
        }
    }

    /// Waits until the node's address is unusable and the host has a replacement, which it returns.
    pub(super) async fn changed(&self, node: &Node) -> IpAddr {
        let own = node.address().ip();
        let mut failed_checks = 0;
        let mut has_registered = false;
        loop {
            node.clock().sleep(CHECK_INTERVAL).await;
            has_registered = has_registered || node.readiness().problems().is_empty();
            let Some(current) = self.replacement(own, has_registered).await else {
                failed_checks = 0;
                continue;
            };
            failed_checks += 1;
            if failed_checks == CHECKS_BEFORE_EXIT {
                return current;
            }
        }
    }

    async fn replacement(&self, own: IpAddr, has_registered: bool) -> Option<IpAddr> {
        let masters = match self {
            Self::Flags => None,
            // While one card has no address, the route may start at another, which the masters cannot reach.
            Self::Route(masters) | Self::Retained(masters) => {
                (!has_registered || is_remote(own)).then_some(masters)
            }
            Self::Guess(masters) => Some(masters),
        };
        detect::local_ip_towards(masters?).await.filter(|current| *current != own)
    }
}
