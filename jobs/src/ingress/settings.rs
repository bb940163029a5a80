//! The settings of one copy of the load balancer.

use std::net::IpAddr;

use super::routing::ServedGroups;

/// Settings of the load balancer.
#[derive(Clone, Debug)]
pub struct BalancerSettings {
    /// The address for all ports.
    pub bind: IpAddr,
    /// The port for routes over HTTP, unless it is the default.
    pub http_port: Option<u16>,
    /// The port for routes over HTTPS, unless it is the default.
    pub https_port: Option<u16>,
    /// Whether this is a task of the ingress. It gets its ports from the leader, and reports problems instead of exiting.
    pub is_job: bool,
    /// Serve only services with one of these labels HAPROXY_GROUP. Without any, serve all that have a route, labels
    /// of HAProxy, or an explicit service port.
    pub groups: Vec<String>,
    /// The program of HAProxy 2.5 or later.
    pub haproxy: String,
    /// The arguments with which this program calls [`become_haproxy`](super::process::become_haproxy). The program
    /// of HAProxy is appended.
    pub child_arguments: Vec<String>,
}

impl BalancerSettings {
    pub(super) fn served_groups(&self) -> ServedGroups<'_> {
        if self.is_job && self.groups.is_empty() {
            ServedGroups::Public
        } else {
            ServedGroups::Listed(&self.groups)
        }
    }
}
