//! Shows the warnings that agents put at the start of a task's output, such as that about data outside of volumes.

use std::io::Read as _;

use api::jobs::JobId;
use client::{Client, SandboxClient};

use crate::output::{print_progress, single_line};
use crate::tasks::lookup::NamedTasks;

/// Number of bytes at the start of the output that are searched.
const MAX_NOTICE_BYTES: u64 = 8192;

/// Returns the warnings for the newest task of a job.
fn read_notices(client: &Client, sandboxes: &mut SandboxClient, job: &JobId) -> anyhow::Result<Vec<String>> {
    let tasks = NamedTasks::find(client, &job.exact(), None)?;
    let Some(newest) = tasks.all.first() else { return Ok(Vec::new()) };
    let output = sandboxes.download(&newest.sandbox(), "stderr", MAX_NOTICE_BYTES)?;
    let mut start = Vec::new();
    output.take(MAX_NOTICE_BYTES).read_to_end(&mut start)?;
    let text = String::from_utf8_lossy(&start);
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
