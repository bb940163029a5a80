//! `meseta cluster recovery`: reviews and confirms a restored state.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use api::Empty;
use api::recovery::{
    CONFIRM, Confirmation, DifferenceKind, HoldSummary, RecoveryReport, STATUS, StateDifference,
};
use api::tasks::KillTaskRequest;
use clap::{Args, Subcommand};
use client::{Client, if_served};
use protocol::recovery::HoldCause;

use super::common::time_limit;
use crate::connection::ConnectionArgs;
use crate::exit::usage;
use crate::output::units::date;
use crate::output::{JsonArgs, print, print_progress, single_line};

const UNKNOWABLE: &str = "Agents cannot report changes that have started or ended no task: jobs that only waited, stopped \
                          schedules,\nand changes of teams, tokens, secrets and quotas. Repeat those yourself, above all revocations.\n";
const TRUST_ADVICE: &str = "If the restored state is older than a 'meseta cluster keys rotate', the agents reject these masters: run \
                            'meseta cluster keys trust AGENT_TOKEN' on their hosts, with security/agent_token of the leading master";

/// The verbs of `meseta cluster recovery`.
#[derive(Debug, Subcommand)]
pub enum RecoveryVerb {
    /// Show how the agents differ from the restored state, and what confirming will do
    Status {
        #[command(flatten)]
        format: JsonArgs,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// Accept the restored state, so that jobs can start and stop tasks again
    Confirm(ConfirmArgs),
}

/// The flags of `meseta cluster recovery confirm`.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct ConfirmArgs {
    /// Confirm even if some agents have not reported
    #[arg(long)]
    without_missing_agents: bool,
    /// Rerun batch tasks that have, or may have, finished since the restored state was saved
    #[arg(long)]
    rerun: bool,
    /// Return services, schedules and drains to the restored state
    #[arg(long)]
    revert: bool,
    /// Kill the tasks that no job has adopted; volumes stay
    #[arg(long)]
    kill_unknown: bool,
    /// How long to wait for the known agents to report
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = time_limit)]
    timeout: Duration,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl RecoveryVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Status { format, connection } => {
                let report = fetch(&connection.connect()?)?;
                format.print(&report, &describe(&report));
            }
            Self::Confirm(arguments) => arguments.run()?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl ConfirmArgs {
    fn run(self) -> anyhow::Result<()> {
        let Self { without_missing_agents, rerun, revert, kill_unknown, timeout, connection } = self;
        let choice = Confirmation { without_missing_agents, rerun, revert, kill_unknown };
        let client = connection.connect()?;
        let failure = "cannot confirm the recovery";
        let report = await_agents(&client, choice, timeout).context(failure)?;
        let is_held = report.hold.is_some();
        if !is_held && (rerun || revert) {
            return Err(usage(
                "the cluster is not on hold, so --rerun and --revert have no effect; use 'meseta restart'",
            ));
        }
        let remaining = if is_held || kill_unknown {
            if_served(client.confirm_job_recovery(&choice)).context(failure)?
        } else {
            None
        };
        if is_held {
            client.post::<Empty>(CONFIRM, &choice).context(failure)?;
            print(&agent_count(&report));
            print("The recovery is confirmed. Jobs start and stop tasks again.\n");
        } else {
            print("The cluster is not on hold.\n");
        }
        let Some(remaining) = remaining else { return Ok(()) };
        if kill_unknown {
            kill_through_master(&client, &remaining)?;
            print(
                "The unknown tasks are being killed; 'meseta cluster recovery status' shows what remains.\n",
            );
        } else {
            print(&remainder(&remaining));
        }
        Ok(())
    }
}

/// Returns the report once no missing agent prevents the confirmation. Only the default choice waits: the others would
/// kill or repeat work that the operator cannot have reviewed.
fn await_agents(client: &Client, choice: Confirmation, timeout: Duration) -> anyhow::Result<RecoveryReport> {
    let start = client.clock().now();
    let mut is_announced = false;
    loop {
        let report = fetch(client)?;
        let Some(objection) = choice.objection(report.missing_agents) else { return Ok(report) };
        if choice != Confirmation::default() || client.clock().now().since(start) >= timeout {
            bail!("{objection}. {TRUST_ADVICE}");
        }
        if !std::mem::replace(&mut is_announced, true) {
            print_progress("cluster recovery", "waiting for the reports of the agents");
        }
        client.pause();
    }
}

/// Kills the tasks that the scheduler cannot reach. Its response names them as `FRAMEWORK/TASK`.
fn kill_through_master(client: &Client, response: &RecoveryReport) -> anyhow::Result<()> {
    let tasks = response.differences.iter().filter(|one| one.kind == DifferenceKind::Task);
    let mut failures = 0;
    for (framework, task) in tasks.filter_map(|one| one.name.rsplit_once('/')) {
        let request =
            KillTaskRequest { framework_id: framework.into(), task_id: task.into(), grace_period_secs: None };
        if let Err(error) = client.kill_task(&request) {
            print_progress("cluster recovery", &single_line(&format!("cannot kill task {task}: {error}")));
            failures += 1;
        }
    }
    ensure!(
        failures == 0,
        "cannot kill {failures} of the unknown tasks; see 'meseta cluster recovery status'"
    );
    Ok(())
}

/// Describes how many agents have reported during a hold.
fn agent_count(report: &RecoveryReport) -> String {
    let reported = report.reported_agents;
    if report.hold.is_some_and(|hold| hold.cause == HoldCause::NoState) {
        return format!(
            "Agents that have reported: {reported}. New masters cannot know the total. If you have more, run 'meseta \
             cluster keys trust' on them now:\nafter the confirmation, submitted jobs start without the tasks and volumes of absent agents.\n"
        );
    }
    let known = reported + report.missing_agents;
    let advice = if report.missing_agents > 0 { format!("{TRUST_ADVICE}.\n") } else { String::new() };
    format!(
        "{reported} of {known} known agents have reported. Check that this is all of your agents.\n{advice}"
    )
}

fn fetch(client: &Client) -> anyhow::Result<RecoveryReport> {
    let failure = "cannot read the state of the recovery";
    let mut report: RecoveryReport = client.get(STATUS).context(failure)?;
    match if_served(client.job_recovery()).context(failure)? {
        Some(of_jobs) if report.hold.is_none() => report = of_jobs,
        Some(of_jobs) => {
            report.missing_agents = report.missing_agents.max(of_jobs.missing_agents);
            report.differences.extend(of_jobs.differences);
        }
        None => print_progress(
            "cluster recovery",
            "the masters run with --no-jobs, so this report includes no jobs",
        ),
    }
    report.differences.sort();
    Ok(report)
}

fn headline(hold: HoldSummary) -> String {
    let of_time = hold.state_at.map(|at| format!(" of {}", date(Some(at as f64)))).unwrap_or_default();
    let cause = match hold.cause {
        HoldCause::Backup => format!("its state comes from a backup{of_time}"),
        HoldCause::Survivor => format!("its state{of_time} comes from one surviving master"),
        HoldCause::OlderCopy => "agents have seen a newer state than the masters have".to_owned(),
        HoldCause::NoState => "the masters are new, but the agents have run jobs before".to_owned(),
    };
    format!("The cluster is on hold since {}: {cause}.\n", date(Some(hold.since as f64)))
}

fn lines(difference: &StateDifference) -> String {
    let StateDifference { kind, name, finding, consequence } = difference;
    format!(
        "  {kind} {} {}\n      -> {}\n",
        single_line(name),
        single_line(finding),
        single_line(consequence)
    )
}

fn remainder(report: &RecoveryReport) -> String {
    let list: String = report.differences.iter().map(lines).collect();
    if list.is_empty() { list } else { format!("\nThese differences remain:\n{list}") }
}

fn describe(report: &RecoveryReport) -> String {
    let Some(hold) = report.hold else {
        return format!("The cluster is not on hold.\n{}", remainder(report));
    };
    let mut text = headline(hold);
    text += &agent_count(report);
    text += "\n";
    text += if report.differences.is_empty() {
        "They report no differences.\n"
    } else {
        "Differences, and what confirming will do:\n"
    };
    text.extend(report.differences.iter().map(lines));
    format!("{text}\n{UNKNOWABLE}\nNext: meseta cluster recovery confirm\n")
}
