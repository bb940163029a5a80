//! The ways by which traffic reaches services. This part owns the tables `subnets` and `addresses`.
//!
//! [`ClusterNetwork`] gets the changed services and the agents, and returns the messages that bring the directory to each
//! agent. [`IngressMemory`] gets the reports of the load balancers. From these, an [`IngressView`] derives whether an
//! address works, and whether a stopping instance still has requests. `admission` checks new routes for conflicts.

mod ingress;
mod network;
#[cfg(test)]
mod tests;

pub(crate) use ingress::{CertificateCondition, CertificateNeed, CertificateNeeds};
pub(super) use ingress::{IngressMemory, IngressView};
pub(crate) use network::group_of;
pub(super) use network::{ClusterNetwork, full_name, is_listed};
pub use network::{ClusterRange, InvalidClusterRange};
