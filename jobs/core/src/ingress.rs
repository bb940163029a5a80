//! The names and rules that the scheduler shares with the load balancers.

use api::job_file::{JobSpec, PortSpec};

/// The reason why a route gets no certificate from ACME.
pub const NO_ACME: &str = "the ingress has no ACME server; an administrator can set one with 'meseta cluster ingress \
                                  start --acme_email=ADDRESS', or you can remove 'certificate' from the route";

/// Returns the name under which copies receive the certificate of a service port.
pub fn port_certificate_name(port: u16) -> String {
    format!(":{port}")
}

/// Reports whether the kernels of the agents forward a service port.
pub(crate) fn is_served_by_agents(spec: &JobSpec, port: &PortSpec) -> bool {
    port.service_port.is_some() && spec.task.joins_cluster_network()
}
