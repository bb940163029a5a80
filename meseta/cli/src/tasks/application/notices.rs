//! Shows the warnings that agents put at the start of a task's output, such as that about data outside of volumes.

use std::io::Read as _;

use api::jobs::JobId;
use client::{Client, SandboxClient};

use crate::output::{print_progress, single_line};
use crate::tasks::lookup::NamedTasks;

/// Number of bytes at the start of the output that are searched.
const MAX_NOTICE_BYTES: u64 = 4096;

/// Prints the warnings for the newest task of a job.
pub(super) fn print_notices(
    client: &Client,
    sandboxes: &mut SandboxClient,
    job: &JobId,
) -> anyhow::Result<()> {
    let tasks = NamedTasks::find(client, &job.exact(), None)?;
    let Some(newest) = tasks.all.first() else { return Ok(()) };
    let output = sandboxes.download(&newest.sandbox(), "stderr", MAX_NOTICE_BYTES)?;
    let mut start = Vec::new();
    output.take(MAX_NOTICE_BYTES).read_to_end(&mut start)?;
    for notice in String::from_utf8_lossy(&start).lines().map_while(|line| line.strip_prefix("meseta: ")) {
        print_progress("up", &format!("{job}: {}", single_line(notice)));
    }
    Ok(())
}
