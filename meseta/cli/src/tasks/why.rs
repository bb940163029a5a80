//! `meseta job why`: explains why a job, a framework, a role or a task gets no resources.

use std::process::ExitCode;

use anyhow::Context as _;
use api::explain::{ExplainQuery, OfferExplanation, OfferExplanations, OfferObstacle};
use api::jobs::JobSummary;
use api::tasks::FoundTask;
use clap::Args;
use client::Client;

use super::job::{culprit, headline, last_output, output_in, rerun_advice};
use super::lookup::{NamedTasks, TaskEntry, short_state};
use super::scheduler::SchedulerArgs;
use crate::exit::{not_found, usage};
use crate::output::{JsonArgs, single_line};

/// The cause in the explanation of a task that was launched.
const TASK_STATE: &str = "TASK_STATE";

/// The arguments of `meseta job why`.
#[derive(Debug, Args)]
pub struct WhyArgs {
    /// Name of a job, a framework or a role, or the ID of a task or a framework
    #[arg(value_name = "JOB|TASK|FRAMEWORK|ROLE")]
    about: String,
    /// Resources that one offer to a framework or a role must contain
    #[arg(long, value_name = "NAME:AMOUNT;...")]
    resources: Option<String>,
    /// Role of the framework (default: all of its roles)
    #[arg(long, value_name = "ROLE")]
    role: Option<String>,
    #[command(flatten)]
    output: JsonArgs,
    #[command(flatten)]
    scheduler: SchedulerArgs,
}

impl WhyArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let client = self.scheduler.connect()?;
        if let Some(job) =
            client.find_job(&super::application::member_or(&client, &self.about.as_str().into()))?
        {
            self.explain_job(&client, &job)?;
        } else {
            self.explain_other(&client)?;
        }
        Ok(ExitCode::SUCCESS)
    }

    fn explain_job(&self, client: &Client, job: &JobSummary) -> anyhow::Result<()> {
        if self.role.is_some() || self.resources.is_some() {
            return Err(usage("a job has its own role and resources; try others with 'meseta job plan'"));
        }
        let mut lines = vec![headline(job)];
        if !self.output.json
            && let Ok(details) = client.job(&job.name.exact())
            && let Some(task) = culprit(client, &details)
        {
            lines.extend(last_output(client, &task));
            lines.extend(rerun_advice(&details));
        }
        self.output.print(job, &(lines.join("\n") + "\n"));
        Ok(())
    }

    fn explain_other(&self, client: &Client) -> anyhow::Result<()> {
        let about = &self.about;
        let question =
            ExplainQuery { about: about.clone(), role: self.role.clone(), resources: self.resources.clone() };
        let answer = match client.explain(&question) {
            // The master explains only whole IDs, and no tasks of frameworks that were removed.
            Err(error) if error.is_not_found() => None,
            answer => Some(answer.context("no explanation")?),
        };
        let mut task = None;
        if answer.as_ref().is_none_or(|offers| !self.output.json && is_about_task(offers)) {
            task = NamedTasks::find(client, about, None)?.current().first().copied().cloned();
        }
        let of_task =
            || task.as_ref().map(|entry| OfferExplanations { explanations: vec![state_of(&entry.task)] });
        let Some(offers) = answer.or_else(of_task) else {
            let advice = NamedTasks::find(client, about, None)?.suggestion();
            let advice = advice.as_deref().unwrap_or("'meseta status' lists the jobs");
            return Err(not_found(format!("nothing has the name '{about}'; {advice}")));
        };
        let description = match task {
            Some(entry) if entry.task.job.is_some() && !self.output.json => task_text(client, &entry),
            _ => text(&offers),
        };
        self.output.print(&offers, &description);
        Ok(())
    }
}

fn is_about_task(offers: &OfferExplanations) -> bool {
    offers.explanations.iter().flat_map(|one| &one.causes).any(|one| one.cause == TASK_STATE)
}

/// Describes the task of a job, whose user knows nothing of frameworks.
fn task_text(client: &Client, entry: &TaskEntry) -> String {
    let task = &entry.task;
    let host = task.host.clone().unwrap_or_else(|| task.agent_id.abbreviated());
    let message = task.message.as_ref().map(|message| format!("; {message}")).unwrap_or_default();
    let mut lines =
        vec![single_line(&format!("{}: {} on {host}{message}", task.id, short_state(task.state)))];
    if task.healthy == Some(false)
        || entry.history.is_some_and(|history| history.has_started && history.failed)
    {
        lines.extend(output_in(client, entry.sandbox(), &host, task.state));
    }
    lines.join("\n") + "\n"
}

fn state_of(task: &FoundTask) -> OfferExplanation {
    let message = task.message.as_deref().unwrap_or_default();
    let text = format!("The task {} is {} on agent {}. {message}", task.id, task.state, task.agent_id);
    OfferExplanation {
        framework_id: task.framework_id.clone(),
        framework_name: task.framework.clone(),
        role: task.role.as_str().into(),
        causes: vec![OfferObstacle {
            cause: TASK_STATE.to_owned(),
            text: text.trim_end().to_owned(),
            seconds: None,
            agents: 0,
            examples: Vec::new(),
        }],
    }
}

/// Formats explanations, with one paragraph for each role of a framework.
fn text(offers: &OfferExplanations) -> String {
    let mut lines = Vec::new();
    for OfferExplanation { framework_id, framework_name, role, causes } in &offers.explanations {
        lines.push(format!("{framework_name} ({framework_id}), role {role}:"));
        for cause in causes {
            let seconds = cause.seconds.map(|seconds| format!(" ({seconds} s)")).unwrap_or_default();
            let agents = match cause.examples.first() {
                Some(agent) if cause.agents == 1 => format!("1 agent ({agent}): "),
                _ if cause.agents == 0 => String::new(),
                _ => format!("{} agents: ", cause.agents),
            };
            lines.push(format!("  {agents}{}{seconds}", cause.text));
        }
    }
    lines.iter().map(|line| single_line(line) + "\n").collect()
}
