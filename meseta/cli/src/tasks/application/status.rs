//! The state and the addresses of an application.

use api::application::ApplicationStatus;
use api::job_file::JobKind;
use api::jobs::{JobDetails, JobId};
use client::{Client, if_found};

use crate::output::{Listing, single_line};
use crate::tasks::job::{addresses_of, jobs_table};

/// Returns the names of the application's services that have not ended.
pub(super) fn services(status: &ApplicationStatus) -> Vec<JobId> {
    let active = status.jobs.iter().filter(|job| job.kind == JobKind::Service && !job.state.has_ended());
    active.map(|job| job.name.exact()).collect()
}

/// Returns a line for each address of the application's services.
pub(super) fn address_lines(client: &Client, status: &ApplicationStatus) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    let names = services(status);
    let all_addresses = |job: JobDetails| {
        Vec::from_iter(job.addresses.iter().map(ToString::to_string).chain(addresses_of(&job)))
    };
    for (name, result) in names.iter().zip(client.describe_jobs(&names, all_addresses)?) {
        let addresses = if_found(result)?.into_iter().flatten();
        lines.extend(addresses.map(|address| single_line(&format!("{}: {address}", name.canonical()))));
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
