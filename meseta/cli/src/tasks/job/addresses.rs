//! The addresses and names at which clients reach a service.

use std::time::Duration;

use api::diagnosis::{self, DaemonSurvey};
use api::jobs::JobDetails;
use client::contexts::is_local_cluster;
use client::{Client, Request};
use protocol::features::FIRST_UNPRIVILEGED_PORT;

use crate::output::single_line;

/// Number of instances whose addresses are listed for a port.
const SHOWN_INSTANCES: usize = 3;
/// Time for the reports of the local cluster's agents.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(3);

/// Reports whether the local cluster of an ordinary user has a problem with a port. Agents with root would send test
/// packets for their reports, which takes too long here.
fn is_blocked_locally(client: &Client, port: u16) -> bool {
    let masters = client.masters();
    let local = masters.iter().find(|address| is_local_cluster(address));
    let Some(master) = local.filter(|_| !nix::unistd::geteuid().is_root()) else { return false };
    let response = client.send_to(master, &Request::get(diagnosis::AGENTS).with_timeout(SURVEY_TIMEOUT));
    let Ok(survey) = response.and_then(|response| response.json::<DaemonSurvey>()) else { return false };
    let reports = survey.daemons.into_iter().filter_map(|daemon| daemon.report);
    let subject = format!("port {port}:");
    reports.flat_map(|report| report.network_problems).any(|problem| problem.contains(&subject))
}

/// Returns the ways to reach a service besides its routes.
pub(in crate::tasks) fn addresses_of(client: &Client, job: &JobDetails) -> Vec<String> {
    let mut addresses = Vec::new();
    let serving = || job.tasks.iter().filter(|task| task.healthy == Some(true) && !task.outdated);
    for (index, port) in job.spec.task.ports.iter().enumerate() {
        if let Some(number) = port.service_port.filter(|_| job.spec.task.joins_cluster_network()) {
            let Some(task) = job.tasks.iter().find(|task| task.healthy == Some(true)) else { continue };
            let host = if port.loopback { "127.0.0.1" } else { &task.host };
            addresses.push(if !is_blocked_locally(client, number) {
                format!("{host}:{number} (every host serves this port)")
            } else if number < FIRST_UNPRIVILEGED_PORT {
                format!("port {number} refuses connections; a cluster without root needs a port from 1024 on")
            } else {
                format!(
                    "port {number} belongs to another program; stop that program, or publish another port"
                )
            });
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
pub(in crate::tasks) fn reach_lines(client: &Client, job: &JobDetails) -> Vec<String> {
    if job.spec.service().is_none() || job.summary.state.has_ended() {
        return Vec::new();
    }
    let mut lines: Vec<_> =
        addresses_of(client, job).iter().map(|address| format!("address: {address}")).collect();
    if let Some(reach) = job.network.as_ref().filter(|reach| !reach.names.is_empty()) {
        lines.push(format!("names: {} (for jobs in the network 'cluster')", reach.names.join(", ")));
    }
    lines.iter().map(|line| single_line(line)).collect()
}
