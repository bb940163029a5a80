//! `meseta task list`: lists the tasks of all frameworks.

use std::process::ExitCode;

use api::tasks::{FoundTask, TaskQuery};
use clap::Args;
use protocol::TaskState;

use super::lookup::{FrameworkArg, search, short_state};
use super::scheduler::JobTeamArg;
use crate::connection::ConnectionArgs;
use crate::output::units::{age, date, megabytes, optional, pairs};
use crate::output::{ListArgs, Listing, is_terminal};

/// The arguments of `meseta task list`.
#[derive(Debug, Args)]
pub struct PsArgs {
    /// A task ID, ID prefix, task name or job name to match
    #[arg(value_name = "TASK")]
    name: Option<String>,
    /// Include finished tasks; implied if you filter by state
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    framework: FrameworkArg,
    /// Only tasks on the host with this name or ID
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    /// Show only this many of the newest tasks; applied before --filter
    #[arg(short = 'n', long, value_name = "N")]
    last: Option<usize>,
    #[command(flatten)]
    list: ListArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    team: JobTeamArg,
}

impl PsArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let asks_for_state =
            self.list.filter.iter().any(|filter| filter.to_lowercase().starts_with("state="));
        let query = TaskQuery {
            id: None,
            name: self.name,
            framework: self.framework.framework,
            agent: self.host,
            all: self.all || asks_for_state,
            limit: self.last,
        };
        let client = self.connection.connect()?;
        let team = self.team.selected()?;
        self.list.show(|| {
            let mut tasks = search(&client, &query)?;
            tasks.retain(|task| team.as_ref().is_none_or(|team| task.team == *team));
            let mut listing = task_listing(&tasks);
            if listing.rows.is_empty() && !query.all && is_terminal() {
                listing.notes.push(
                    "No task is active. 'meseta task list -a' also lists those that have ended.".to_owned(),
                );
            }
            Ok(listing)
        })
    }
}

/// Returns the table of `meseta task list`.
pub(crate) fn task_listing(tasks: &[FoundTask]) -> Listing {
    let mut narrow = vec!["ID", "STATE", "AGE", "HOST", "HOST_ID", "CPUS", "MEM"];
    let mut wide = vec!["FRAMEWORK", "JOB", "ROLE", "USER", "RESOURCES", "STARTED", "ENDED", "MESSAGE"];
    // A cluster that runs only jobs shows nothing of frameworks.
    if tasks.iter().any(|task| task.job.is_none()) {
        narrow.push(wide.remove(0));
    }
    let mut listing = Listing::new(&narrow, &wide);
    for task in tasks {
        let used = task.resources.0.iter().filter(|(name, _)| task.resources.number(name) != Some(0.0));
        let cells = [
            task.id.to_string(),
            state_cell(task),
            age(task.started_at),
            optional(task.host.as_ref()),
            task.agent_id.abbreviated(),
            optional(task.resources.number("cpus")),
            optional(task.resources.number("mem").map(megabytes)),
            task.framework.clone(),
            optional(task.job.as_ref()),
            task.role.clone(),
            task.user.clone(),
            pairs(used),
            date(task.started_at),
            date(task.ended_at),
            optional(task.message.as_ref()),
        ];
        listing.push(cells, task);
    }
    listing
}

/// Returns the state of a task as tables show it, including the result of its health check.
pub(crate) fn state_cell(task: &FoundTask) -> String {
    let is_unhealthy = task.state == TaskState::Running && task.healthy == Some(false);
    if is_unhealthy { "unhealthy".to_owned() } else { short_state(task.state) }
}
