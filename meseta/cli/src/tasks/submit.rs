//! `meseta submit` and `meseta plan`.

use std::process::ExitCode;

use jobs::report::Plan;
use jobs::spec::JobSpec;
use serde_json::{Value, json};

use super::{JobsClient, SCHEDULER_FLAGS, WAIT_FLAG, file, show, wait};
use crate::commands::leader::load_flags;
use crate::commands::run::own_user;
use crate::commands::{Command, CommandError, master_addresses, print, print_progress};
use crate::exit::{self, usage};
use crate::flags::{Flag, FlagGroup, FlagKind, Flags};
use crate::master_client::MasterClient;
use crate::{output, runtime};

const SYNOPSIS: &str = "[flags] (FILE | -- PROGRAM [ARGUMENT...])";
const FORMAT: Flag = Flag::new("output", FlagKind::OneOf(&["text", "json", "yaml"]), "Format").short('o');

pub const SUBMIT: Command = Command {
    name: "submit",
    synopsis: SYNOPSIS,
    actions: &[],
    summary: "create or update a service, batch job or scheduled job",
    flags: &[
        file::TASK,
        file::BATCH,
        file::SERVICE,
        FlagGroup { title: "Result", flags: &[WAIT_FLAG, FORMAT] },
        SCHEDULER_FLAGS,
    ],
    hidden: false,
    run: |arguments| {
        let (flags, spec) = read(&SUBMIT, arguments)?;
        runtime::block_on(submit(&flags, &mut JobsClient::new(&flags)?, &spec))
    },
};

pub const PLAN: Command = Command {
    name: "plan",
    synopsis: SYNOPSIS,
    actions: &[],
    summary: "show what a submission would change; fail unless it fits now",
    flags: &[
        file::TASK,
        file::BATCH,
        file::SERVICE,
        FlagGroup { title: "Result", flags: &[FORMAT] },
        SCHEDULER_FLAGS,
    ],
    hidden: false,
    run: |arguments| {
        let (flags, spec) = read(&PLAN, arguments)?;
        let plan: Plan = runtime::block_on(JobsClient::new(&flags)?.post("/jobs/plan", body(&spec)?))?;
        print(&output::structured(&flags, &json!(plan)).unwrap_or_else(|| show::plan(&plan)));
        Ok(if plan.fits { ExitCode::SUCCESS } else { exit::FAILED.into() })
    },
};

fn read(command: &Command, arguments: &[String]) -> Result<(Flags, JobSpec), CommandError> {
    let (own, program) =
        arguments.split_at(arguments.iter().position(|word| word == "--").unwrap_or(arguments.len()));
    let flags = load_flags(command, own)?;
    let base = match (&flags.arguments[..], program) {
        ([path], []) => file::read(path)?,
        ([], _) => JobSpec::default(),
        _ => return Err(usage("expected one job file, or -- and a command")),
    };
    let spec = file::with_flags(base, &flags, program.get(1..).unwrap_or_default())?;
    Ok((flags, spec))
}

fn body(spec: &JobSpec) -> Result<Value, CommandError> {
    let mut body = json!({ "file": spec.to_json().to_string() });
    if spec.user.is_empty() {
        body["default_user"] = own_user()?.into();
    }
    Ok(body)
}

/// Submits the task of `meseta run --detach` as a batch job.
pub fn detach(flags: &Flags) -> Result<ExitCode, CommandError> {
    let spec = file::of_run(flags)?;
    let mut masters = MasterClient::new(
        master_addresses(flags, "master")?,
        flags.duration("master_timeout").unwrap_or_default(),
    );
    masters.fails_fast = !flags.is_set("master_timeout");
    runtime::block_on(submit(flags, &mut masters.into(), &spec))
}

async fn submit(flags: &Flags, client: &mut JobsClient, spec: &JobSpec) -> Result<ExitCode, CommandError> {
    let response: Value = client.post("/jobs/submit", body(spec)?).await?;
    match output::structured(flags, &response) {
        Some(_) if flags.switch("wait") => {}
        Some(text) => print(&text),
        None => print(&format!("{}\n", spec.name)),
    }
    if response["changed"] == false {
        print_progress("submit", "the job is unchanged");
    }
    if let Some(warning) = response["warning"].as_str() {
        print_progress("submit", warning);
    }
    if flags.switch("wait") {
        wait::for_jobs(flags, client, &[&spec.name]).await
    } else {
        Ok(ExitCode::SUCCESS)
    }
}
