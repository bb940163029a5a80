//! The addresses and names at which clients reach a service.

use api::actors::SERVICE_PORT_NAME;
use api::jobs::{JobDetails, PortExposure};

use crate::output::single_line;

/// Number of instances whose addresses are listed for a port.
const SHOWN_INSTANCES: usize = 3;

/// Returns an address at which a published port works, and the problem of the hosts on which it does not.
fn published_addresses(job: &JobDetails, number: u16, is_loopback: bool) -> Vec<String> {
    let Some(task) = job.tasks.iter().find(|task| task.healthy == Some(true)) else { return Vec::new() };
    let address = |host: &str| format!("{}:{number}", if is_loopback { "127.0.0.1" } else { host });
    let mut blocked_ports = job.network.iter().flat_map(|reach| &reach.blocked_ports);
    let Some(blocked) = blocked_ports.find(|blocked| blocked.port == number) else {
        let note =
            if is_loopback { "not reachable from other computers" } else { "every host serves this port" };
        return vec![format!("{} ({note})", address(&task.host))];
    };
    let working = blocked
        .serving_host
        .iter()
        .map(|host| format!("{} (only some hosts serve this port)", address(host)));
    working.chain([blocked.message.clone()]).collect()
}

/// Returns the ways to reach a service besides its routes.
pub(in crate::tasks) fn addresses_of(job: &JobDetails) -> Vec<String> {
    let mut addresses = Vec::new();
    let serving = || job.tasks.iter().filter(|task| task.healthy == Some(true) && !task.outdated);
    for (index, port) in job.spec.task.ports.iter().enumerate() {
        let is_loopback = job.exposures.get(index) == Some(&PortExposure::Loopback);
        if let Some(number) = port.service_port.filter(|_| job.spec.task.joins_cluster_network()) {
            addresses.extend(published_addresses(job, number, port.loopback || is_loopback));
        } else if !job.spec.task.is_routed(index) {
            let label = if port.name.as_deref() == Some(SERVICE_PORT_NAME) {
                " (only for `meseta_actors::connect`)"
            } else if job.spec.task.serves_actors() {
                " (HTTP: POST /actors/TYPE/KEY/MESSAGE)"
            } else {
                ""
            };
            let of_tasks = serving().filter_map(|task| {
                let host = if is_loopback { "127.0.0.1" } else { &task.host };
                Some(format!("{host}:{}{label}", task.ports.get(index).filter(|number| **number > 0)?))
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

/// Returns a line for each port of an unfinished job, with the clients that can connect to it.
pub(super) fn exposure_lines(job: &JobDetails) -> Vec<String> {
    if job.summary.state.has_ended() {
        return Vec::new();
    }
    let teams = job.spec.service().map(|service| service.discovery.open_to.join(", ")).unwrap_or_default();
    let mut lines = Vec::new();
    for (index, (port, exposure)) in job.spec.task.ports.iter().zip(&job.exposures).enumerate() {
        let number = port.service_port.or(port.inner_number()).map(|number| number.to_string());
        let name = port.name.clone().or(number).unwrap_or_else(|| format!("$PORT{index}"));
        let clients = match exposure {
            PortExposure::Team => "the jobs of its team".to_owned(),
            PortExposure::NamedTeams => format!("the jobs of its team and of {teams}"),
            PortExposure::Loopback => "programs on the cluster's hosts".to_owned(),
            PortExposure::Route => "the clients of the ingress".to_owned(),
            PortExposure::Hosts => "everybody who can reach a host".to_owned(),
        };
        lines.push(single_line(&format!("port {name}: open to {clients}")));
    }
    lines
}
