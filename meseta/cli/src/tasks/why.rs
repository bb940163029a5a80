//! `meseta job why`: explains why a job, a framework, a role or a task gets no resources.

use std::process::ExitCode;

use anyhow::Context as _;
use api::explain::{ExplainQuery, OfferExplanation, OfferExplanations, OfferObstacle};
use api::jobs::JobSummary;
use api::tasks::FoundTask;
use clap::Args;
use client::Client;

use super::job::{culprit, headline, last_output};
use super::lookup::{NamedTasks, short_state};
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
        if let Some(job) = client.find_job(&self.about.as_str().into())? {
            self.explain_job(&client, &job)?;
        } else {
            let offers = self.explain_other(&client)?;
            self.output.print(&offers, &self.describe(&client, &offers)?);
        }
        Ok(ExitCode::SUCCESS)
    }

    fn describe(&self, client: &Client, offers: &OfferExplanations) -> anyhow::Result<String> {
        if offers.explanations.iter().flat_map(|one| &one.causes).any(|one| one.cause == TASK_STATE) {
            let named = NamedTasks::find(client, &self.about, None)?;
            if let Some(entry) = named.current().first().filter(|entry| entry.task.job.is_some()) {
                return Ok(task_line(&entry.task));
            }
        }
        Ok(text(offers))
    }

    fn explain_job(&self, client: &Client, job: &JobSummary) -> anyhow::Result<()> {
        if self.role.is_some() || self.resources.is_some() {
            return Err(usage("a job has its own role and resources; try others with 'meseta job plan'"));
        }
        let mut lines = vec![headline(job)];
        if let Ok(details) = client.job(&job.name.exact())
            && let Some(task) = culprit(client, &details)
        {
            lines.extend(last_output(client, &task));
        }
        self.output.print(job, &(lines.join("\n") + "\n"));
        Ok(())
    }

    fn explain_other(&self, client: &Client) -> anyhow::Result<OfferExplanations> {
        let about = &self.about;
        let question =
            ExplainQuery { about: about.clone(), role: self.role.clone(), resources: self.resources.clone() };
        match client.explain(&question) {
            Err(error) if error.is_not_found() => {}
            answer => return answer.context("no explanation"),
        }
        // The master explains only whole IDs, and no tasks of frameworks that were removed.
        let named = NamedTasks::find(client, about, None)?;
        let current = named.current();
        let Some(newest) = current.first() else {
            return Err(not_found(format!("nothing has the name '{about}'; 'meseta status' lists the jobs")));
        };
        Ok(OfferExplanations { explanations: vec![state_of(&newest.task)] })
    }
}

/// Describes the task of a job, whose user knows nothing of frameworks.
fn task_line(task: &FoundTask) -> String {
    let host = task.host.clone().unwrap_or_else(|| task.agent_id.abbreviated());
    let message = task.message.as_ref().map(|message| format!("; {message}")).unwrap_or_default();
    single_line(&format!("{}: {} on {host}{message}", task.id, short_state(task.state))) + "\n"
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
