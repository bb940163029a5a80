//! The addresses and names at which clients reach a service.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use api::jobs::JobDetails;
use protocol::features::FIRST_UNPRIVILEGED_PORT;

use crate::output::single_line;

/// Number of instances whose addresses are listed for a port.
const SHOWN_INSTANCES: usize = 3;
/// Time for a connection to a port of this host.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns whether an agent is on this host, and a TCP port that needs root is closed there.
fn is_closed_low_port(agent_host: &str, port: u16) -> bool {
    port < FIRST_UNPRIVILEGED_PORT
        && nix::unistd::gethostname().is_ok_and(|own| own == agent_host)
        && TcpStream::connect_timeout(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)), PROBE_TIMEOUT)
            .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// Returns the ways to reach a service besides its routes.
pub(in crate::tasks) fn addresses_of(job: &JobDetails) -> Vec<String> {
    let mut addresses = Vec::new();
    let serving = || job.tasks.iter().filter(|task| task.healthy == Some(true) && !task.outdated);
    for (index, port) in job.spec.task.ports.iter().enumerate() {
        if let Some(number) = port.service_port.filter(|_| job.spec.task.joins_cluster_network()) {
            let Some(task) = job.tasks.iter().find(|task| task.healthy == Some(true)) else { continue };
            let host = if port.loopback { "127.0.0.1" } else { &task.host };
            let remark =
                if port.protocols().any(|name| name == "tcp") && is_closed_low_port(&task.host, number) {
                    "refuses connections; a cluster without root needs a port from 1024 on"
                } else {
                    "every host serves this port"
                };
            addresses.push(format!("{host}:{number} ({remark})"));
        } else if !job.spec.task.is_routed(index) {
            let of_tasks = serving().filter_map(|task| {
                Some(format!("{}:{}", task.host, task.ports.get(index).filter(|number| **number > 0)?))
            });
            addresses.extend(of_tasks.take(SHOWN_INSTANCES));
        }
        if let Some(number @ 1..) = port.service_port
            && !job.spec.task.joins_cluster_network()
        {
            addresses.push(format!("port {number} answers only where a load balancer runs; with --network=cluster, every host serves it"));
        }
    }
    addresses
}

/// Returns a line for each address of a service besides its routes, and one for its names.
pub(in crate::tasks) fn reach_lines(job: &JobDetails) -> Vec<String> {
    if job.spec.service().is_none() || job.summary.state.has_ended() {
        return Vec::new();
    }
    let mut lines: Vec<_> = addresses_of(job).iter().map(|address| format!("address: {address}")).collect();
    if let Some(reach) = job.network.as_ref().filter(|reach| !reach.names.is_empty()) {
        lines.push(format!("names: {} (for jobs in the network 'cluster')", reach.names.join(", ")));
    }
    lines.iter().map(|line| single_line(line)).collect()
}
