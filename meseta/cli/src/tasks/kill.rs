//! `meseta kill`: kills tasks of any framework.

use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;

use super::job::{self, JobsClient};
use super::leader::{CONNECTION_FLAGS, client, get, load_flags, post};
use super::{Command, CommandError, print, print_error, printable};
use crate::exit::{self, usage};
use crate::flags::{Flag, FlagGroup, FlagKind, Flags};
use crate::master_client::{MasterClient, query};
use crate::output::Progress;
use crate::runtime;
use crate::tasks::{self, FRAMEWORK_FLAG, TaskEntry};

pub const COMMAND: Command = Command {
    name: "kill",
    synopsis: "TASK|JOB... [flags]",
    actions: &[],
    summary: "kill tasks, which their frameworks may start again, or stop jobs",
    flags: &[KILL, CONNECTION_FLAGS],
    hidden: false,
    run,
};

const KILL: FlagGroup = FlagGroup {
    title: "Kill",
    flags: &[
        Flag::new(
            "grace_period",
            FlagKind::Duration,
            "Time between SIGTERM and SIGKILL (default: that of the task)",
        ),
        Flag::new("all", FlagKind::Switch, "Kill all tasks that a name matches").short('a'),
        Flag::new("wait", FlagKind::Switch, "Wait until the tasks have ended").default_value("true"),
        FRAMEWORK_FLAG,
    ],
};

/// Interval at which a kill is repeated while its task is active, because a leader may fail before it forwards it.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    if flags.arguments.is_empty() {
        return Err(usage("expected one or more tasks; 'meseta ps' lists them"));
    }
    runtime::block_on(kill_all(&flags, &mut client(&flags)?))
}

/// All names are resolved before the first kill, and a rejected kill does not stop the others.
async fn kill_all(flags: &Flags, client: &mut MasterClient) -> Result<ExitCode, CommandError> {
    let (mut selected, mut stopped, mut jobs) = (Vec::new(), Vec::new(), JobsClient::from(client.clone()));
    for name in &flags.arguments {
        if !flags.is_set("framework") && means_job(&mut jobs, name).await? {
            if flags.is_set("grace_period") {
                return Err(flags
                    .invalid("grace_period", "it applies to tasks; a job has 'kill_grace' in its file")
                    .into());
            }
            stopped.push(name.as_str());
            continue;
        }
        let tasks = tasks::find(client, name, flags.text("framework"), false).await?;
        if !tasks[0].is_active() {
            print(&printable(&format!(
                "task {} has already ended: {}\n",
                tasks[0].id,
                tasks[0].short_state()
            )));
        } else if tasks.len() > 1 && !flags.switch("all") {
            return Err(usage(format!("{}, or kill them all with --all", tasks::ambiguity(name, &tasks))));
        } else {
            selected.extend(tasks);
        }
    }
    job::stop(flags, &mut jobs, &stopped).await?;
    let (mut code, mut killed) = (ExitCode::SUCCESS, Vec::new());
    for task in selected {
        match kill(flags, client, &task).await {
            Ok(()) => killed.push(task),
            Err(error) => {
                print_error(COMMAND.name, &error.to_string());
                code = exit::status_of(&error).into();
            }
        }
    }
    for task in killed {
        let outcome = if flags.switch("wait") {
            wait(flags, client, &task).await?
        } else {
            "is being killed".to_owned()
        };
        print(&printable(&format!("task {} {outcome}\n", task.id)));
    }
    Ok(code)
}

/// Returns whether a name is that of a job. A job that has ended does not hide an active task with this ID.
async fn means_job(jobs: &mut JobsClient, name: &str) -> Result<bool, CommandError> {
    let Some(job) = jobs.find(name).await? else { return Ok(false) };
    let selector = tasks::TaskSelector { name: Some(name), ..Default::default() };
    Ok(job.ended_at.is_none()
        || tasks::search(&mut jobs.masters, selector).await?.iter().all(|task| task.id != name))
}

async fn kill(flags: &Flags, client: &mut MasterClient, task: &TaskEntry) -> Result<(), CommandError> {
    let seconds = flags.duration("grace_period").map(|period| period.as_secs_f64().ceil() as u32);
    let body = json!({ "framework_id": task.framework_id, "task_id": task.id, "grace_period_secs": seconds });
    match post(client, "/tasks/kill", &body, &format!("cannot kill task {}", task.id)).await {
        Err(error) if outcome(client, task).await?.is_none() => Err(error),
        _ => Ok(()),
    }
}

async fn wait(flags: &Flags, client: &mut MasterClient, task: &TaskEntry) -> Result<String, CommandError> {
    let (mut progress, mut sent) = (Progress::transient(), client.clock.now());
    loop {
        if let Some(outcome) = outcome(client, task).await? {
            return Ok(outcome);
        }
        if client.clock.now().since(sent) >= REPEAT_INTERVAL {
            kill(flags, client, task).await?;
            sent = client.clock.now();
        }
        progress.update(&format!("waiting for the end of task {}", task.id), 0, 0);
        client.pause().await;
    }
}

/// Describes the end of a task, or returns `None` while it is active.
async fn outcome(client: &mut MasterClient, task: &TaskEntry) -> Result<Option<String>, CommandError> {
    // Asked first: a new leader lists the task only after its agent has reregistered.
    let agents =
        get(client, &query("/slaves", &[("slave_id", &task.agent_id)]), "cannot read the agent").await?;
    let selector = tasks::TaskSelector {
        name: Some(&task.id),
        framework: Some(&task.framework_id),
        all: true,
        ..Default::default()
    };
    let Some(now) = tasks::search(client, selector).await?.into_iter().find(|now| now.id == task.id) else {
        return Ok(agents["slaves"][0].is_object().then(|| "has ended".to_owned()));
    };
    let is_replaced =
        !task.container_id.is_null() && !now.container_id.is_null() && now.container_id != task.container_id;
    Ok(match now.state.as_str() {
        _ if is_replaced => Some("has ended, and its framework has started it again".to_owned()),
        _ if now.is_active() => None,
        "TASK_KILLED" => Some("is killed".to_owned()),
        _ => Some(format!("has ended: {}", now.short_state())),
    })
}
