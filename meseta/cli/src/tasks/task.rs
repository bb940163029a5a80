//! `meseta task`: describes a task and lists its files. [`grammar`](super::grammar) passes its other actions to their commands.

use std::process::ExitCode;

use serde_json::json;

use super::leader::{CLUSTER_FLAGS, client, load_flags};
use super::{Command, CommandError};
use crate::exit::usage;
use crate::flags::FlagGroup;
use crate::master_client::SandboxClient;
use crate::output::{self, LIST_FLAGS, Listing, units};
use crate::runtime;
use crate::tasks::{self, FRAMEWORK_FLAG};

pub const COMMAND: Command = Command {
    name: "task",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list [TASK]", "List tasks, as 'meseta ps'; this is the default"),
        ("show TASK", "Describe a task, with the reason of its end"),
        ("files TASK [PATH]", "List a directory of its sandbox"),
        ("logs TASK...", "Print output, as 'meseta logs'"),
        ("cp TASK:PATH [FILE]", "Copy files, as 'meseta cp'"),
        ("kill TASK...", "Kill tasks, as 'meseta kill'"),
        ("exec TASK PROGRAM", "Run a command in its container, as 'meseta exec'"),
        ("attach TASK", "Connect to its terminal, as 'meseta attach'"),
        ("run PROGRAM", "Run a task, as 'meseta run'"),
        ("why TASK", "Explain its state, as 'meseta why'"),
    ],
    summary: "list, describe or kill tasks, and read their files",
    flags: &[FlagGroup { title: "Tasks", flags: &[FRAMEWORK_FLAG] }, LIST_FLAGS, CLUSTER_FLAGS],
    hidden: false,
    run,
};

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    let (name, directory) = match flags.words()[..] {
        ["show", name] => (name, None),
        ["files", name] => (name, Some("")),
        ["files", name, directory] => (name, Some(directory)),
        _ => return Err(usage(COMMAND.expected(&flags))),
    };
    let mut client = client(&flags)?;
    runtime::block_on(output::show(&flags, async || {
        let task = tasks::find_one(&mut client, name, flags.text("framework")).await?;
        let Some(directory) = directory.map(str::to_owned) else {
            return Ok(tasks::listing(std::slice::from_ref(&task)).only(&task.id));
        };
        let mut files = SandboxClient::new(client.clone());
        let mut listing = Listing::new(&["NAME", "SIZE", "AGE", "MODE"], &[]);
        for file in tokio::task::spawn_blocking(move || files.browse(&task.sandbox(), &directory)).await?? {
            let json = json!(file);
            listing.push(
                [file.name, units::size(file.size), units::age(Some(file.mtime as f64)), file.mode],
                json,
            );
        }
        Ok(listing)
    }))
}
