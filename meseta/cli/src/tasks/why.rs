//! `meseta why`: explains why a framework, a role or a task gets no resources.

use std::fmt::Write;
use std::process::ExitCode;

use serde_json::{Value, json};

use super::job::{self, JobsClient};
use super::leader::{CLUSTER_FLAGS, client, get, post};
use super::run::{RESOURCES_LABEL, framework_name};
use super::shared_flags::CLIENT_LOGGING;
use super::table::printable;
use super::{Command, CommandError, daemon, print};
use crate::exit::{self, not_found, usage};
use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::master_client::{MasterClient, query};
use crate::output::units::{cell, items};
use crate::{runtime, tasks};

pub const COMMAND: Command = Command {
    name: "why",
    synopsis: "JOB|TASK|JOB|FRAMEWORK|ROLE [flags]",
    actions: &[],
    summary: "explain why a task, a job or a framework waits",
    flags: FLAGS,
    hidden: false,
    run,
};

const FLAGS: &[FlagGroup] = &[
    FlagGroup {
        title: "Question",
        flags: &[
            Flag::new(
                "resources",
                FlagKind::Text("NAME:AMOUNT;..."),
                "Resources that one offer must contain",
            ),
            Flag::new("role", FlagKind::Text("ROLE"), "Role of the framework (default: all of its roles)"),
        ],
    },
    CLUSTER_FLAGS,
    CLIENT_LOGGING,
];

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = Flags::load("why", FLAGS, Positional::Anywhere, arguments, &FlagSources::of_process())?;
    let [about] = &flags.arguments[..] else {
        return Err(usage("expected a framework, a role or a task, such as 'meseta why marathon'"));
    };
    let mut question = json!({ "about": about });
    for name in ["resources", "role"] {
        if let Some(value) = flags.text(name) {
            question[name] = value.into();
        }
    }
    let mut client = client(&flags)?;
    daemon::start_log(&flags, "why", "ERROR")?;
    if let Some(job) = runtime::block_on(JobsClient::from(client.clone()).find(about))? {
        print(&if flags.switch("json") { format!("{:#}\n", json!(job)) } else { job::headline(&job) + "\n" });
        return Ok(ExitCode::SUCCESS);
    }
    let answer = runtime::block_on(explain(&mut client, about, question))?;
    print(&if flags.switch("json") { format!("{answer:#}\n") } else { text(&answer) });
    Ok(ExitCode::SUCCESS)
}

/// Asks the master. It knows neither the tasks that `meseta run` has not launched yet, nor those of removed frameworks.
async fn explain(client: &mut MasterClient, about: &str, mut question: Value) -> Result<Value, CommandError> {
    const FAILURE: &str = "no explanation";
    match post(client, "/explain", &question, FAILURE).await {
        Err(error) if error.to_string().contains("No framework, subscribed role or task") => {}
        answer => return answer,
    }
    let task = match tasks::find(client, about, None, false).await {
        Ok(mut tasks) => Some(tasks.swap_remove(0)),
        Err(error) if exit::status_of(&error) == exit::NOT_FOUND => None,
        Err(error) => return Err(error),
    };
    let frameworks = super::framework::listing(client).await?.rows;
    if let Some(run) = frameworks.iter().find(|row| row.json["name"] == framework_name(about)) {
        let page = get(client, &query("/frameworks", &[("framework_id", &run.cells[0])]), FAILURE).await?;
        let label =
            items(&page["frameworks"][0]["labels"]).iter().find(|label| label["key"] == RESOURCES_LABEL);
        if let Some(label) = label.filter(|_| question["resources"].is_null()) {
            question["resources"] = label["value"].clone();
        }
        question["about"] = run.json["id"].clone();
        return post(client, "/explain", &question, FAILURE).await;
    }
    let task = task.ok_or_else(|| {
        not_found(format!("no task, job, framework or subscribed role has the name '{about}'"))
    })?;
    let text = format!(
        "The task {} is {} on agent {}. {}",
        task.id,
        task.state,
        task.agent_id,
        cell(&task.details["message"])
    );
    Ok(json!({ "explanations": [{
        "framework_id": task.framework_id, "framework_name": task.details["framework"], "role": task.details["role"],
        "causes": [{ "cause": "TASK_STATE", "text": text.trim_end() }],
    }] }))
}

/// Formats explanations, with one paragraph for each role of a framework.
fn text(answer: &Value) -> String {
    let mut text = String::new();
    let word = |value: &Value| printable(value.as_str().unwrap_or_default());
    for explanation in answer["explanations"].as_array().into_iter().flatten() {
        let [id, name, role] =
            ["framework_id", "framework_name", "role"].map(|field| word(&explanation[field]));
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{name} ({id}), role {role}:");
        for cause in explanation["causes"].as_array().into_iter().flatten() {
            let seconds = cause["seconds"].as_u64().map(|seconds| format!(" ({seconds} s)"));
            let agents = match cause["agents"].as_u64().unwrap_or_default() {
                0 => String::new(),
                1 => format!("1 agent ({}): ", word(&cause["examples"][0])),
                agents => format!("{agents} agents: "),
            };
            let _ = writeln!(text, "  {agents}{}{}", word(&cause["text"]), seconds.unwrap_or_default());
        }
    }
    text
}
