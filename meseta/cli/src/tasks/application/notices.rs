//! Shows the warnings that agents put at the start of a task's output, such as that about data outside of volumes,
//! and finds the uploaded edits that agents could not apply.

use std::collections::BTreeSet;

use api::job_file::VolumeSpec;
use api::jobs::JobId;
use client::{Client, SandboxClient, TaskSandbox, if_found};
use protocol::upload::UNAPPLIED_EDITS_FILE;

use crate::output::{print_progress, single_line};
use crate::tasks::lookup::NamedTasks;

/// Number of bytes at the start of the output that are searched.
const MAX_NOTICE_BYTES: u64 = 8192;

fn read_start(sandboxes: &mut SandboxClient, sandbox: &TaskSandbox, path: &str) -> anyhow::Result<String> {
    let start = if_found(sandboxes.read_start(sandbox, path, MAX_NOTICE_BYTES))?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&start).into_owned())
}

/// Returns the reasons why the present tasks of a job, or else its last task, lack some of the job's uploaded files.
pub(super) fn unapplied_edits(
    client: &Client,
    sandboxes: &mut SandboxClient,
    job: &JobId,
) -> anyhow::Result<BTreeSet<String>> {
    let mut reasons = BTreeSet::new();
    let details = client.job(&job.exact())?;
    if !details.spec.task.volumes.iter().any(VolumeSpec::is_filled_by_upload) || details.spec.size() == 0 {
        return Ok(reasons);
    }
    let tasks = NamedTasks::find(client, &job.exact(), None)?;
    let mut checked = Vec::from_iter(tasks.all.iter().filter(|task| task.is_active()));
    if checked.is_empty() {
        checked.extend(tasks.all.first());
    }
    for task in checked {
        reasons
            .extend(read_start(sandboxes, &task.sandbox(), UNAPPLIED_EDITS_FILE)?.lines().map(single_line));
    }
    Ok(reasons)
}

/// Returns the warnings for the newest task of a job.
fn read_notices(client: &Client, sandboxes: &mut SandboxClient, job: &JobId) -> anyhow::Result<Vec<String>> {
    let tasks = NamedTasks::find(client, &job.exact(), None)?;
    let Some(newest) = tasks.all.first() else { return Ok(Vec::new()) };
    let text = read_start(sandboxes, &newest.sandbox(), "stderr")?;
    Ok(text.lines().map_while(|line| line.strip_prefix("meseta: ")).map(str::to_owned).collect())
}

/// Prints these warnings.
pub(super) fn print_notices(
    client: &Client,
    sandboxes: &mut SandboxClient,
    job: &JobId,
) -> anyhow::Result<()> {
    for notice in read_notices(client, sandboxes, job)? {
        print_progress("up", &format!("{job}: {}", single_line(&notice)));
    }
    Ok(())
}
