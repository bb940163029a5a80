//! `meseta ui`: prints a link to the web interface that logs a browser in, with the login of the command.

use std::process::ExitCode;

use serde_json::json;

use super::leader::{CLUSTER_FLAGS, client, post};
use super::shared_flags::CLIENT_LOGGING;
use super::{Command, CommandError, daemon, print, printable};
use crate::flags::{FlagGroup, FlagSources, Flags, Positional};
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "ui",
    synopsis: "[flags]",
    actions: &[],
    summary: "print a link to the web interface that logs you in once",
    flags: FLAGS,
    hidden: false,
    run,
};

const FLAGS: &[FlagGroup] = &[CLUSTER_FLAGS, CLIENT_LOGGING];

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = Flags::load("ui", FLAGS, Positional::None, arguments, &FlagSources::of_process())?;
    let mut client = client(&flags)?;
    daemon::start_log(&flags, "ui", "ERROR")?;
    let link = runtime::block_on(post(&mut client, "/ui/api/link", &json!({}), "cannot create a link"))?;
    let url = printable(link["url"].as_str().ok_or("the master has sent no link")?);
    print(&if flags.switch("json") { format!("{link:#}\n") } else { format!("{url}\n") });
    Ok(ExitCode::SUCCESS)
}
