//! `meseta ps`: lists the tasks of all frameworks.

use std::process::ExitCode;

use super::leader::{CLUSTER_FLAGS, client, load_flags};
use super::{Command, CommandError};
use crate::exit::usage;
use crate::flags::{Flag, FlagGroup, FlagKind};
use crate::output::{self, LIST_FLAGS};
use crate::runtime;
use crate::tasks::{self, FRAMEWORK_FLAG, TaskSelector};

pub const COMMAND: Command = Command {
    name: "ps",
    synopsis: "[TASK] [flags]",
    actions: &[],
    summary: "list tasks, the newest first",
    flags: &[SELECTION, LIST_FLAGS, CLUSTER_FLAGS],
    hidden: false,
    run,
};

const SELECTION: FlagGroup = FlagGroup {
    title: "Tasks",
    flags: &[
        Flag::new("all", FlagKind::Switch, "Also tasks that have ended; a filter state=VALUE implies it")
            .short('a'),
        FRAMEWORK_FLAG,
        Flag::new("agent", FlagKind::Text("AGENT"), "Only tasks on this agent or host"),
        Flag::new("last", FlagKind::Number, "Only this number of the newest tasks, before --filter")
            .short('n'),
    ],
};

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    if flags.arguments.len() > 1 {
        return Err(usage("expected at most one name of a task or a job"));
    }
    let asks_for_state =
        flags.list("filter").iter().any(|filter| filter.to_lowercase().starts_with("state="));
    let selector = TaskSelector {
        name: flags.arguments.first().map(String::as_str),
        framework: flags.text("framework"),
        agent: flags.text("agent"),
        all: flags.switch("all") || asks_for_state,
        limit: flags.parsed("last"),
    };
    let mut client = client(&flags)?;
    runtime::block_on(output::show(&flags, async || {
        let mut listing = tasks::listing(&tasks::search(&mut client, selector).await?);
        if listing.rows.is_empty() && !selector.all && output::is_terminal() {
            listing
                .notes
                .push("No task is active. 'meseta ps -a' also lists those that have ended.".to_owned());
        }
        Ok(listing)
    }))
}
