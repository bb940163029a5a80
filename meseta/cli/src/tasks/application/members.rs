//! In the directory of an application, `web` stands for its job `shop/web`, as it does in Docker Compose.

use api::jobs::JobId;
use client::Client;

use super::source::{ApplicationFlags, default_files};

/// Returns the job of this directory's application that a short name stands for. A job with that very name has
/// precedence. Errors count as no match, because the caller's own request reports them.
pub(in crate::tasks) fn find_member(client: &Client, short: &JobId) -> Option<JobId> {
    if short.contains(['/', '@']) || default_files().is_empty() || client.find_job(short).ok()?.is_some() {
        return None;
    }
    let application = ApplicationFlags::default().identify(None).ok()?;
    let mut jobs = client.find_application(&application).ok()??.jobs.into_iter();
    let whole = format!("{}/{short}", application.base());
    jobs.find(|job| job.name.base() == whole).map(|job| job.name.exact())
}

/// Returns that job, or else the given name.
pub(in crate::tasks) fn member_or(client: &Client, name: &JobId) -> JobId {
    find_member(client, name).unwrap_or_else(|| name.clone())
}
