//! Jobs, tasks, versions and plans as text.

use std::process::ExitCode;

use jobs::report::{JobDetails, JobSummary, Plan, TaskReport};
use jobs::spec::JobKind;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::JobsClient;
use crate::commands::CommandError;
use crate::flags::Flags;
use crate::output::units::{age, cell, date, duration};
use crate::output::{self, Listing, single_line};

/// Number of active tasks in a status without `-o wide`.
const ACTIVE_TASKS: usize = 20;
/// Number of ended tasks, runs and events in such a status.
const RECENT: usize = 5;

fn word(value: impl Serialize) -> String {
    cell(&json!(value))
}

fn counts(job: &JobSummary) -> String {
    if job.kind == JobKind::Service {
        return format!("{}/{} ready", job.healthy, job.desired);
    }
    let all = [
        (job.succeeded, "succeeded"),
        (job.failed, "failed"),
        (job.running, "running"),
        (job.pending, "pending"),
    ];
    let parts: Vec<_> =
        all.iter().filter(|(count, _)| *count > 0).map(|(count, state)| format!("{count} {state}")).collect();
    if parts.is_empty() { "none".to_owned() } else { parts.join(", ") }
}

/// Returns the state of a job in one line.
pub fn headline(job: &JobSummary) -> String {
    let time =
        job.ended_at.map(|end| format!(" after {}", duration(end - job.submitted_at))).unwrap_or_default();
    let noun = if job.kind == JobKind::Scheduled { "runs" } else { "tasks" };
    let mut parts =
        vec![format!("{}: {}{time}", job.name, word(job.state)), format!("{noun}: {}", counts(job))];
    parts.extend(
        (job.desired > 1 && !job.failed_indices.is_empty())
            .then(|| format!("failed indices: {:.200}", job.failed_indices)),
    );
    parts.extend(job.update_failure.clone().filter(|failure| !job.message.contains(failure)));
    parts.extend((!job.message.is_empty()).then(|| job.message.clone()));
    single_line(&parts.join("; "))
}

fn jobs_table<'a>(jobs: impl Iterator<Item = &'a JobSummary>) -> Listing {
    let mut listing =
        Listing::new(&["NAME", "TYPE", "STATE", "TASKS", "USER", "AGE", "MESSAGE"], &["VERSION", "ENDED"]);
    for job in jobs {
        let JobSummary { name, user, message, .. } = job.clone();
        let cells = [
            name,
            word(job.kind),
            word(job.state),
            counts(job),
            user,
            age(Some(job.submitted_at)),
            message,
            word(job.version),
            date(job.ended_at),
        ];
        listing.push(cells, json!(job));
    }
    listing
}

/// Returns the list of jobs: those that have ended in that order, and then the active ones.
pub async fn listing(client: &mut JobsClient, only_ended: bool) -> Result<Listing, CommandError> {
    #[derive(Deserialize)]
    struct JobList {
        jobs: Vec<JobSummary>,
    }
    let JobList { mut jobs } = client.get("/jobs/list", "").await?;
    let end = |job: &JobSummary| job.ended_at.unwrap_or(f64::INFINITY);
    jobs.sort_by(|one, other| end(one).total_cmp(&end(other)));
    Ok(jobs_table(jobs.iter().filter(|job| !only_ended || job.ended_at.is_some())))
}

fn tasks_table<'a>(tasks: impl Iterator<Item = &'a TaskReport>) -> Listing {
    let mut listing =
        Listing::new(&["TASK", "VERSION", "STATE", "HOST", "PORTS", "AGE", "MESSAGE"], &["EXIT", "ENDED"]);
    for task in tasks {
        let state = match (task.state.as_str(), task.healthy) {
            ("TASK_RUNNING", Some(false)) => "not ready".to_owned(),
            (state, _) => state.trim_start_matches("TASK_").to_lowercase(),
        };
        let TaskReport { id, host, message, .. } = task.clone();
        let ports = task.ports.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
        listing.push(
            [
                id,
                word(task.version),
                state,
                host,
                ports,
                age(task.started_at),
                message,
                word(task.exit_status),
                date(task.ended_at),
            ],
            json!(task),
        );
    }
    listing
}

pub(super) async fn status(
    flags: &Flags,
    client: &mut JobsClient,
    name: &str,
) -> Result<ExitCode, CommandError> {
    let is_brief = output::format(flags) == "table" && !flags.is_set("filter") && !flags.is_set("sort_by");
    let limit = |count| if is_brief { count } else { usize::MAX };
    let fetch = async || {
        let job: JobDetails = client.get("/jobs/status", name).await?;
        let (active, mut ended): (Vec<_>, Vec<_>) =
            job.tasks.iter().partition(|task| task.ended_at.is_none());
        ended.sort_by_key(|task| !task.failed);
        let mut table = tasks_table(
            active.into_iter().take(limit(ACTIVE_TASKS)).chain(ended.into_iter().take(limit(RECENT))),
        );
        let hidden = job.tasks.len() - table.rows.len();
        table.notes.extend((hidden > 0).then(|| format!("and {hidden} more; -o wide lists them")));
        if !job.runs.is_empty() {
            table.notes.push(String::new());
            table.notes.extend(
                jobs_table(job.runs.iter().rev().take(limit(RECENT))).lines(!is_brief, output::has_colors()),
            );
        }
        table.notes.push(String::new());
        let events = &job.events[job.events.len().saturating_sub(limit(RECENT))..];
        table.notes.extend(
            events.iter().map(|event| single_line(&format!("{}  {}", date(Some(event.at)), event.message))),
        );
        table.notes.push(String::new());
        table.notes.extend(job.service_ports.iter().map(|port| format!("service port: {port}")));
        table.notes.extend(job.images.iter().map(|image| single_line(&format!("image: {image}"))));
        table.notes.push(headline(&job.summary));
        Ok(table.within(json!(job), "tasks"))
    };
    output::show(flags, fetch).await
}

pub(super) async fn history(client: &mut JobsClient, name: &str) -> Result<Listing, CommandError> {
    let mut listing = Listing::new(&["VERSION", "TIME", "ACTION", "CHANGES"], &["IMAGES"]);
    for version in client.get::<JobDetails>("/jobs/status", name).await?.versions {
        let changes = format!("{:.200}", version.changes.join("; "));
        listing.push(
            [
                word(version.version),
                date(Some(version.submitted_at)),
                version.note.clone(),
                changes,
                version.images.join(" "),
            ],
            json!(version),
        );
    }
    Ok(listing)
}

pub(super) fn plan(plan: &Plan) -> String {
    let Plan { name, keep, stop, start, .. } = plan;
    let effect = match (plan.exists, plan.changes.is_empty()) {
        (false, _) => "would be created",
        (true, true) => "is unchanged",
        (true, false) => "would change:",
    };
    let mut lines = vec![format!("job {name} {effect}")];
    lines.extend(plan.changes.iter().map(|change| format!("  {change}")));
    lines.push(format!("tasks: {start} to start, {stop} to stop, {keep} to keep"));
    lines.extend(
        plan.placements.iter().take(ACTIVE_TASKS).map(|(host, count)| format!("  {count} on {host}")),
    );
    let placed: usize = plan.placements.values().sum();
    lines.push(if plan.fits {
        "the job fits now".to_owned()
    } else {
        format!("{placed} fit now; the next one {}", plan.message)
    });
    lines.iter().map(|line| single_line(line) + "\n").collect()
}
