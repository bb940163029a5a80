//! `meseta why`: explains why a job, a framework, a role or a task gets no resources.

use std::process::ExitCode;

use anyhow::Context as _;
use api::explain::{ExplainQuery, OfferExplanation, OfferExplanations, OfferObstacle};
use api::jobs::{JobSummary, WantedOffer};
use api::tasks::FoundTask;
use clap::Args;
use client::Client;
use serde::Serialize;

use super::job::headline;
use super::lookup::NamedTasks;
use super::scheduler::SchedulerArgs;
use crate::exit::{not_found, usage};
use crate::output::{JsonArgs, print, print_json, single_line};

/// The arguments of `meseta why`.
#[derive(Debug, Args)]
pub struct WhyArgs {
    /// Name of a job, a framework or a role, or the ID of a task or a framework
    #[arg(value_name = "JOB|TASK|FRAMEWORK|ROLE")]
    about: String,
    /// Resources that one offer must contain (default for a job: those of one task)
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

/// The reasons of the scheduler, and those of the master while the job waits for resources.
#[derive(Serialize)]
struct JobReasons {
    #[serde(flatten)]
    job: JobSummary,
    #[serde(flatten)]
    offers: OfferExplanations,
}

/// Returns the question for the master about the offer that a job waits for.
pub(super) fn question_about(offer: &WantedOffer) -> ExplainQuery {
    ExplainQuery {
        about: offer.framework_id.to_string(),
        role: Some(offer.role.to_string()),
        resources: Some(offer.resources.clone()),
    }
}

impl WhyArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let client = self.scheduler.connect()?;
        if let Some(job) = client.find_job(&self.about.as_str().into())? {
            self.explain_job(&client, job)?;
        } else {
            let offers = self.explain_other(&client)?;
            if self.output.json {
                print_json(&offers);
            } else {
                print(&text(&offers));
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    fn explain_job(&self, client: &Client, job: JobSummary) -> anyhow::Result<()> {
        if self.role.is_some() {
            return Err(usage(format!("the job {} has only one role; remove --role", job.name)));
        }
        // The reasons of the scheduler are useful even if the master then fails to give its own.
        if !self.output.json {
            print(&(headline(&job) + "\n"));
        }
        let mut offers = OfferExplanations::default();
        if let Some(offer) = &job.wanted_offer {
            let mut question = question_about(offer);
            question.resources = self.resources.clone().or(question.resources);
            offers = client.explain(&question).context("the master has no explanation")?;
        }
        if self.output.json {
            print_json(&JobReasons { job, offers });
        } else {
            print(&text(&offers));
        }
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
            return Err(not_found(format!(
                "no task, job, framework or subscribed role has the name '{about}'"
            )));
        };
        Ok(OfferExplanations { explanations: vec![state_of(&newest.task)] })
    }
}

fn state_of(task: &FoundTask) -> OfferExplanation {
    let message = task.message.as_deref().unwrap_or_default();
    let text = format!("The task {} is {} on agent {}. {message}", task.id, task.state, task.agent_id);
    OfferExplanation {
        framework_id: task.framework_id.clone(),
        framework_name: task.framework.clone(),
        role: task.role.as_str().into(),
        causes: vec![OfferObstacle {
            cause: "TASK_STATE".to_owned(),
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
