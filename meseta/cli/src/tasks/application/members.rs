//! In the directory of an application, `web` stands for its job `shop/web`, as it does in Docker Compose.

use std::collections::BTreeMap;

use api::jobs::JobId;
use client::{Client, ClientError};

use super::source::{ApplicationFlags, default_files};

fn may_be_short(name: &JobId) -> bool {
    !name.contains(['/', '@'])
}

/// Returns the whole names of the jobs of this directory's application, by their short names.
fn members(client: &Client) -> Option<BTreeMap<String, JobId>> {
    let application = ApplicationFlags::default().identify(None).ok()?;
    let jobs = client.find_application(&application).ok()??.jobs;
    let prefix = format!("{}/", application.base());
    let entry = |name: &JobId| Some((name.base().strip_prefix(&prefix)?.to_owned(), name.exact()));
    // The first job of a name counts, so that the runs of a scheduled job do not replace it.
    Some(jobs.iter().rev().filter_map(|job| entry(&job.name)).collect())
}

/// Returns the job of this directory's application that a short name stands for. A job with that very name has
/// precedence. Errors count as no match, because the caller's own request reports them.
pub(in crate::tasks) fn find_member(client: &Client, short: &JobId) -> Option<JobId> {
    if !may_be_short(short) || default_files().is_empty() || client.find_job(short).ok()?.is_some() {
        return None;
    }
    members(client)?.remove(short.as_str())
}

/// Returns that job, or else the given name.
pub(in crate::tasks) fn member_or(client: &Client, name: &JobId) -> JobId {
    find_member(client, name).unwrap_or_else(|| name.clone())
}

/// Returns that job for each of the short names that stands for one.
fn find_members(client: &Client, shorts: &[JobId]) -> Option<BTreeMap<JobId, JobId>> {
    let found = client.describe_jobs(shorts, drop).ok()?;
    let is_unknown = |result: &Result<(), ClientError>| result.as_ref().is_err_and(ClientError::is_not_found);
    if !found.iter().any(is_unknown) {
        return None;
    }
    let members = members(client)?;
    let unknown = shorts.iter().zip(&found).filter(|(_, result)| is_unknown(result));
    Some(
        unknown
            .filter_map(|(short, _)| Some((short.clone(), members.get(short.as_str())?.clone())))
            .collect(),
    )
}

/// Does the same as [`member_or`] for several names.
pub(in crate::tasks) fn members_or(client: &Client, names: &[JobId]) -> Vec<JobId> {
    if let [name] = names {
        return vec![member_or(client, name)];
    }
    if default_files().is_empty() {
        return names.to_vec();
    }
    let shorts = Vec::from_iter(names.iter().filter(|name| may_be_short(name)).cloned());
    let members = find_members(client, &shorts).unwrap_or_default();
    names.iter().map(|name| members.get(name).unwrap_or(name).clone()).collect()
}
