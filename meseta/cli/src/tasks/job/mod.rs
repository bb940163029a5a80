//! `meseta job`: shows and changes services, batch jobs and scheduled jobs. [`submit`] creates them.

mod client;
mod file;
mod show;
pub mod submit;
mod wait;

use std::process::ExitCode;

use serde_json::{Value, json};

pub use self::client::{JobsClient, SCHEDULER_FLAGS};
pub use self::show::{headline, listing};
use super::leader::load_flags;
use super::{Command, CommandError, print};
use crate::exit::usage;
use crate::flags::{Flag, FlagGroup, FlagKind, Flags};
use crate::output::{self, LIST_FLAGS};
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "job",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list", "List the jobs; this is the default"),
        ("status [JOB]", "Describe a job with its tasks, and say why it waits"),
        ("submit FILE", "Create or update a job; see 'meseta help submit'"),
        ("plan FILE", "Show what a submission would change, and whether it fits"),
        ("logs JOB...", "Print the output of its tasks, as 'meseta logs'"),
        ("wait JOB...", "Wait until a batch job has ended, or a service is ready; exit with its result"),
        ("scale JOB COUNT", "Set the instances of a service, or the simultaneous tasks of an array"),
        ("restart JOB...", "Replace the instances of a service, or run an ended job again"),
        ("promote JOB", "Continue an update after its canaries, or after its failure"),
        ("rollback JOB [VERSION]", "Return to the previous version, or to another one"),
        ("history [JOB]", "List the versions of a job with their changes, or the jobs that have ended"),
        ("trigger JOB", "Start a run of a scheduled job now"),
        ("stop JOB...", "Kill all tasks; history and volumes remain"),
        ("rm JOB...", "Stop a job and remove its history"),
        ("schema", "Print the JSON schema of job files"),
    ],
    summary: "status, wait, scale, restart, rollback, history or stop of jobs",
    flags: &[CHANGE, LIST_FLAGS, SCHEDULER_FLAGS],
    hidden: false,
    run,
};

const WAIT_FLAG: Flag = Flag::new("wait", FlagKind::Switch, "Wait for the result, as 'meseta wait' does");
const CHANGE: FlagGroup = FlagGroup {
    title: "Changes",
    flags: &[
        WAIT_FLAG,
        Flag::new("volumes", FlagKind::Switch, "Let 'rm' destroy the data in persistent volumes"),
    ],
};

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    if flags.words() == ["schema"] {
        print(jobs::spec::SCHEMA);
        return Ok(ExitCode::SUCCESS);
    }
    runtime::block_on(act(&flags, &mut JobsClient::new(&flags)?))
}

async fn act(flags: &Flags, client: &mut JobsClient) -> Result<ExitCode, CommandError> {
    let words = flags.words();
    let number = |text: &str| text.parse::<u32>().map_err(|_| usage(COMMAND.expected(flags)));
    let (path, result, names, mut body) = match words[..] {
        [] | ["list" | "status"] => {
            return output::show(flags, async || show::listing(client, false).await).await;
        }
        ["status", name] => return show::status(flags, client, name).await,
        ["history"] => return output::show(flags, async || show::listing(client, true).await).await,
        ["history", name] => return output::show(flags, async || show::history(client, name).await).await,
        ["wait", _, ..] => return wait::for_jobs(flags, client, &words[1..]).await,
        ["scale", _, count] => {
            ("/jobs/scale", "is being scaled", &words[1..2], json!({ "instances": number(count)? }))
        }
        ["rollback", _, version] => {
            ("/jobs/rollback", "is being rolled back", &words[1..2], json!({ "version": number(version)? }))
        }
        ["rollback", _] => ("/jobs/rollback", "is being rolled back", &words[1..], json!({})),
        ["restart", _, ..] => ("/jobs/restart", "is being restarted", &words[1..], json!({})),
        ["promote", _] => ("/jobs/promote", "continues its update", &words[1..], json!({})),
        ["trigger", _] => ("/jobs/trigger", "is started", &words[1..], json!({})),
        ["stop", _, ..] => return stop(flags, client, &words[1..]).await,
        ["rm", _, ..] => {
            ("/jobs/remove", "is being removed", &words[1..], json!({ "volumes": flags.switch("volumes") }))
        }
        _ => return Err(usage(COMMAND.expected(flags))),
    };
    let mut changed = Vec::new();
    for name in names {
        body["name"] = (*name).into();
        let response: Value = client.post(path, body.clone()).await?;
        let name = response["name"].as_str().unwrap_or(name).to_owned();
        if !flags.switch("wait") {
            print(&output::structured(flags, &response).unwrap_or_else(|| format!("job {name} {result}\n")));
        } else if words[0] == "rm" {
            wait::until_ended(client, &name).await?;
        } else {
            changed.push(name);
        }
    }
    wait::for_jobs(flags, client, &changed.iter().map(String::as_str).collect::<Vec<_>>()).await
}

/// Stops jobs. With `--wait`, it returns when their tasks have ended.
pub async fn stop(flags: &Flags, client: &mut JobsClient, names: &[&str]) -> Result<ExitCode, CommandError> {
    for name in names {
        let response: Value = client.post("/jobs/stop", json!({ "name": name })).await?;
        if flags.switch("wait") {
            wait::until_ended(client, name).await?;
        }
        let state = if flags.switch("wait") { "has ended" } else { "is being stopped" };
        print(&output::structured(flags, &response).unwrap_or_else(|| format!("job {name} {state}\n")));
    }
    Ok(ExitCode::SUCCESS)
}
