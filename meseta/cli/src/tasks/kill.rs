//! `meseta task kill`: kills tasks of any framework.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use api::tasks::{FoundTask, KillTaskRequest, TaskQuery};
use clap::Args;
use client::Client;
use protocol::TaskState;
use protocol::notation::Span;

use super::lookup::{FrameworkArg, NamedTasks, is_active, search, short_state};
use super::scheduler::SchedulerArgs;
use crate::exit::{self, usage};
use crate::output::{Progress, print, print_error, print_progress, printable};

/// Interval at which a kill is repeated while its task is active, because a leader may fail before it
/// forwards it.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

/// The arguments of `meseta task kill`.
#[derive(Debug, Args)]
pub struct KillArgs {
    /// Tasks to kill; 'meseta task list' lists them
    #[arg(value_name = "TASK", required = true)]
    names: Vec<String>,
    /// Time between SIGTERM and SIGKILL (default: the task's own grace period)
    #[arg(long, value_name = "DURATION")]
    grace_period: Option<Span>,
    /// Kill all tasks that a name matches
    #[arg(short, long)]
    all: bool,
    /// Wait until the tasks have ended
    #[arg(long, default_value_t = true)]
    wait: bool,
    #[command(flatten)]
    framework: FrameworkArg,
    #[command(flatten)]
    scheduler: SchedulerArgs,
}

impl KillArgs {
    /// All names are resolved before the first kill, and a rejected kill does not stop the others.
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let client = self.scheduler.connect()?;
        let victims = self.resolve(&client)?;
        let mut status = ExitCode::SUCCESS;
        let mut killed = Vec::new();
        for task in victims {
            match self.kill(&client, &task) {
                Ok(()) => killed.push(task),
                Err(error) => {
                    print_error("task kill", &format!("{error:#}"));
                    status = exit::status_of(&error).into();
                }
            }
        }
        for task in killed {
            let outcome =
                if self.wait { self.wait_for_end(&client, &task)? } else { "is being killed".to_owned() };
            print(&printable(&format!("task {} {outcome}\n", task.id)));
        }
        Ok(status)
    }

    fn resolve(&self, client: &Client) -> anyhow::Result<Vec<FoundTask>> {
        let framework = self.framework.framework.as_deref();
        let mut victims = Vec::new();
        for name in &self.names {
            if framework.is_none()
                && client.find_job(&name.as_str().into())?.is_some_and(|job| job.ended_at.is_none())
            {
                print_progress(
                    "task kill",
                    &format!("to end the job, and not only its tasks, use 'meseta stop {name}'"),
                );
            }
            let named = NamedTasks::find(client, name, framework)?;
            let tasks = named.active_or_last()?;
            if !tasks[0].is_active() {
                let FoundTask { id, state, .. } = &tasks[0].task;
                print(&printable(&format!("task {id} has already ended: {}\n", short_state(*state))));
            } else if tasks.len() > 1 && !self.all {
                return Err(usage(format!("{}, or kill them all with --all", named.ambiguity(&tasks))));
            } else {
                victims.extend(tasks.into_iter().map(|entry| entry.task.clone()));
            }
        }
        Ok(victims)
    }

    fn kill(&self, client: &Client, task: &FoundTask) -> anyhow::Result<()> {
        let request = KillTaskRequest {
            framework_id: task.framework_id.clone(),
            task_id: task.id.clone(),
            grace_period_secs: self.grace_period.map(|period| period.0.as_secs_f64().ceil() as u32),
        };
        let Err(error) = client.kill_task(&request) else { return Ok(()) };
        // The master also rejects the kill of a task that has ended since the lookup.
        if outcome(client, task)?.is_some() {
            return Ok(());
        }
        Err(error).with_context(|| format!("cannot kill task {}", task.id))
    }

    fn wait_for_end(&self, client: &Client, task: &FoundTask) -> anyhow::Result<String> {
        let mut progress = Progress::transient();
        let mut sent_at = client.clock().now();
        loop {
            if let Some(outcome) = outcome(client, task)? {
                return Ok(outcome);
            }
            if client.clock().now().since(sent_at) >= REPEAT_INTERVAL {
                self.kill(client, task)?;
                sent_at = client.clock().now();
            }
            progress.update(&format!("waiting for the end of task {}", task.id), 0, 0);
            client.pause();
        }
    }
}

/// Describes the end of a task, or returns `None` while it is active.
fn outcome(client: &Client, task: &FoundTask) -> anyhow::Result<Option<String>> {
    // A new leader lists the task only after its agent has reregistered, so the agent is checked first.
    let is_registered = client.is_agent_registered(&task.agent_id).context("cannot read the agent")?;
    let query = TaskQuery {
        id: Some(task.id.to_string()),
        framework: Some(task.framework_id.to_string()),
        all: true,
        ..TaskQuery::default()
    };
    let Some(now) = search(client, &query)?.into_iter().next() else {
        return Ok(is_registered.then(|| "has ended".to_owned()));
    };
    if task.container_id.is_some() && now.container_id.is_some() && now.container_id != task.container_id {
        return Ok(Some("has ended, and its framework has started it again".to_owned()));
    }
    Ok(match now.state {
        state if is_active(state) => None,
        TaskState::Killed => Some("is killed".to_owned()),
        state => Some(format!("has ended: {}", short_state(state))),
    })
}
