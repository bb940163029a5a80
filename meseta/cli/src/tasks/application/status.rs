//! The state and the addresses of an application.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use api::application::ApplicationStatus;
use api::job_file::JobKind;
use api::jobs::{JobDetails, JobId};
use client::{Client, if_found};
use protocol::features::FIRST_UNPRIVILEGED_PORT;

use crate::output::{Listing, single_line};
use crate::tasks::job::{NEEDS_BALANCER, jobs_table};

/// Number of instances whose addresses are listed for a port.
const SHOWN_INSTANCES: usize = 3;
/// Time for a connection to a port of this host.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the names of the application's services that have not ended.
pub(super) fn services(status: &ApplicationStatus) -> Vec<JobId> {
    let active = status.jobs.iter().filter(|job| job.kind == JobKind::Service && !job.state.has_ended());
    active.map(|job| job.name.exact()).collect()
}

/// Returns whether an agent is on this host, and a TCP port that needs root is closed there.
fn is_closed_low_port(agent_host: &str, port: u16) -> bool {
    port < FIRST_UNPRIVILEGED_PORT
        && nix::unistd::gethostname().is_ok_and(|own| own == agent_host)
        && TcpStream::connect_timeout(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)), PROBE_TIMEOUT)
            .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// Returns the ways to reach a service.
fn addresses_of(job: &JobDetails) -> Vec<String> {
    let mut addresses: Vec<String> = job.addresses.iter().map(ToString::to_string).collect();
    let serving = || job.tasks.iter().filter(|task| task.healthy == Some(true) && !task.outdated);
    for (index, port) in job.spec.task.ports.iter().enumerate() {
        if let Some(number) = port.service_port.filter(|_| job.spec.task.joins_cluster_network()) {
            let Some(task) = serving().next() else { continue };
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
            addresses.push(format!("port {number} {NEEDS_BALANCER}"));
        }
    }
    addresses
}

/// Returns a line for each address of the application's services.
pub(super) fn address_lines(client: &Client, status: &ApplicationStatus) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    for name in services(status) {
        let Some(job) = if_found(client.job(&name))? else { continue };
        let addresses = addresses_of(&job);
        lines
            .extend(addresses.iter().map(|address| single_line(&format!("{}: {address}", name.canonical()))));
    }
    Ok(lines)
}

/// Returns the jobs of an application, with its failed updates, addresses and volumes as notes.
pub(in crate::tasks) fn application_listing(
    client: &Client,
    status: &ApplicationStatus,
) -> anyhow::Result<Listing> {
    let mut listing = jobs_table(status.jobs.iter());
    for job in &status.jobs {
        let failure = job.update_failure.iter().filter(|failure| !job.message.contains(*failure));
        listing.notes.extend(failure.map(|failure| single_line(&format!("{}: {failure}", job.name))));
    }
    listing.notes.extend(address_lines(client, status)?);
    listing.notes.extend(status.volumes.iter().map(|volume| single_line(&format!("volume: {volume}"))));
    if !listing.notes.is_empty() {
        listing.notes.insert(0, String::new());
    }
    Ok(listing.within(status, "jobs"))
}
