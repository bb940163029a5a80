//! The ways by which traffic reaches services. This part owns the tables `subnets` and `addresses`.
//!
//! [`ClusterNetwork`] gets the changed services and the agents, and returns the messages that bring the directory to each
//! agent. [`IngressMemory`] gets the reports of the load balancers. From these, an [`IngressView`] derives whether an
//! address works, and whether a stopping instance still has requests. `admission` checks new routes for conflicts.
//!
//! # State
//! Only the subnets of agents and the virtual addresses of services are stored. A new leader builds the directory again,
//! and the load balancers repeat their reports.
//!
//! # Invariants
//! - No two agents have the same subnet. A released subnet stays unused for `SUBNET_REST`.
//! - An absent agent retains its subnet while it has tasks, unless another agent has its address or its WireGuard key.
//! - A cluster in which no job has used the network `cluster` stores nothing for that network. Its agents
//!   receive a directory only if teams are separated, for the reserved ports.
//!
//! | module | content |
//! |---|---|
//! | `network` | the address range, subnets, the names and addresses of services, and the delivery of the directory |
//! | `ingress` | the reports of the load balancers, the states of certificates, and the instances that are draining |

mod ingress;
mod network;
#[cfg(test)]
mod tests;

pub use ingress::{AccessLogs, CertificateCondition, CertificateNeed, CertificateNeeds};
pub(super) use ingress::{IngressMemory, IngressView};
pub(crate) use network::group_of;
pub(super) use network::{CONTAINER_ADDRESSES, ClusterNetwork, full_name, is_listed, max_backends, ports_of};
pub use network::{ClusterRange, InvalidClusterRange, PortSettings};

/// The state of this part that a failover discards.
#[derive(Debug)]
pub struct RoutingMemory {
    pub(super) network: ClusterNetwork,
    pub ingress: IngressMemory,
}
