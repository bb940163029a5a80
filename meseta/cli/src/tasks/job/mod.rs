//! `meseta job`: shows and changes services, batch jobs and scheduled jobs. `meseta submit` creates them.

mod actor_rollback;
mod actor_state;
mod actors;
mod addresses;
mod failure;
mod init;
mod queue;
mod requests;
mod show;
mod stored_actors;
mod wait;

use std::process::ExitCode;

use api::job_file::{SCHEMA, Written};
use api::jobs::{JobAction, JobAdjustment, JobId, JobSelector, SignalScope, TaskSignal};
use clap::{Args, Subcommand, ValueEnum};
use client::Client;
use protocol::JobClass;
use protocol::notation::Span;

use self::actor_rollback::ActorRollback;
pub(super) use self::addresses::{addresses_of, reach_lines};
pub(super) use self::failure::{
    culprit, culprit_of_version, last_output, network_advice, output_in, print_last_output, rerun_advice,
    rollback_advice,
};
use self::requests::{AcceptedChange, report_failures, request_changes};
pub(crate) use self::show::job_listing;
pub(super) use self::show::{headline, jobs_table, plan_text};
pub(super) use self::wait::wait_until_stopped;
pub(super) use self::wait::{AwaitedJob, exit_status, replacement_of, wait_for_all, wait_for_status};
use super::application::{application_in_file, application_listing, find_member, member_or, members_or};
use super::changes::{DetachFlag, difference};
use super::scheduler::SchedulerArgs;
use crate::exit::{self, not_found, usage};
use crate::output::{Format, ListArgs, Listing, print, print_note};

fn restart_help() -> String {
    format!(
        "A finished array restarts as a whole; {}. To restart a running task, use 'meseta job requeue sweep.3' in an \
         array, and 'meseta task kill web.0' in a service.",
        api::jobs::array_rerun_advice(None)
    )
}

/// The most frequent actions on a job, which need no noun.
#[derive(Debug, Subcommand)]
pub enum DailyCommand {
    /// List the jobs, or show one job with its tasks and problems
    Status {
        /// The job to describe, or the name or the file of an application (default: list all jobs)
        #[arg(value_name = "JOB")]
        name: Option<JobId>,
        #[command(flatten)]
        view: JobViewArgs,
    },
    /// Wait until a batch job has ended, or a service is ready
    Wait {
        /// The jobs to wait for
        #[arg(value_name = "JOB", required = true)]
        names: Vec<JobId>,
        #[command(flatten)]
        report: JobReportArgs,
    },
    /// Set how many tasks a service or an array runs at once
    Scale {
        /// The job to scale
        #[arg(value_name = "JOB")]
        name: JobId,
        /// The new number of tasks
        count: u32,
        #[command(flatten)]
        change: JobChangeArgs,
    },
    /// Replace a service's instances, or rerun a whole finished job
    #[command(after_help = restart_help())]
    Restart {
        /// The jobs to restart
        #[arg(value_name = "JOB", required = true)]
        names: Vec<JobId>,
        /// Restart only the instances whose volumes are on removed or unreachable hosts, and give them empty
        /// volumes
        #[arg(long)]
        replace_lost_volumes: bool,
        #[command(flatten)]
        change: JobChangeArgs,
    },
    /// Return a job to an earlier version
    Rollback {
        /// The job to roll back
        #[arg(value_name = "JOB")]
        name: JobId,
        /// A version that 'meseta job history JOB' lists
        #[arg(value_name = "VERSION")]
        target: Option<u64>,
        #[command(flatten)]
        detach: DetachFlag,
        #[command(flatten)]
        change: JobChangeArgs,
    },
    /// Kill all of a job's tasks, but keep its history and volumes
    Stop {
        /// The jobs to stop, or array tasks such as sweep.3 or 42_3
        #[arg(value_name = "JOB", required = true)]
        names: Vec<JobId>,
        #[command(flatten)]
        change: JobChangeArgs,
    },
}

impl DailyCommand {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Status { name: None, view } => {
                view.show(|client| show::ListedJobs::All.fetch(client, &view.list))
            }
            Self::Status { name: Some(name), view } => view.show_status(&name),
            Self::Wait { names, report } => {
                let client = report.connect()?;
                let awaited =
                    members_or(&client, &names).into_iter().map(|name| AwaitedJob { name, version: None });
                wait_for_all(&client, &Vec::from_iter(awaited), report.format())
            }
            Self::Scale { name, count, change } => {
                change.apply(&[name], JobAction::Scale { instances: count }, "is being scaled")
            }
            Self::Restart { names, replace_lost_volumes: true, change } => change.apply(
                &names,
                JobAction::ReplaceLostVolumes,
                "gets empty volumes in place of the lost ones",
            ),
            Self::Restart { names, change, .. } => {
                change.apply(&names, JobAction::Restart, "is being restarted")
            }
            Self::Rollback { name, target, detach, mut change } => {
                change.detach = detach;
                change.apply(&[name], JobAction::Rollback { version: target }, "is being rolled back")
            }
            Self::Stop { names, change } => change.stop(&names),
        }
    }
}

/// The verbs of `meseta job` that this module implements.
#[derive(Debug, Subcommand)]
pub enum JobCommand {
    /// List the jobs; this is the default
    List {
        #[command(flatten)]
        view: JobViewArgs,
    },
    /// List a job's versions and their changes; without a job name, list the finished jobs
    History {
        /// The job to list versions for
        #[arg(value_name = "JOB")]
        name: Option<JobId>,
        #[command(flatten)]
        view: JobViewArgs,
    },
    /// List the busiest actors of a pool or a service, or find an actor
    Actors {
        /// The job of the pool, or the actor service
        #[arg(value_name = "JOB")]
        name: JobId,
        /// List only the actors whose name, type or host contains this text
        search: Option<String>,
        #[command(flatten)]
        view: JobViewArgs,
    },
    /// Change the priority, time limit or class without a restart
    Set {
        /// The jobs to change
        #[arg(value_name = "JOB", required = true)]
        names: Vec<JobId>,
        /// Priority among your own jobs; higher values start first
        #[arg(long, value_name = "N", allow_negative_numbers = true)]
        priority: Option<i32>,
        /// Time limit for each task, counted from its start; only operators can raise it while tasks are running
        #[arg(long, value_name = "DURATION", value_parser = super::flags::parse_time_limit)]
        time_limit: Option<Written<Span>>,
        /// Class in the queue: service, urgent, normal or scavenger
        #[arg(long)]
        class: Option<JobClass>,
        /// Quality of service that your site has defined
        #[arg(long, value_name = "NAME")]
        qos: Option<protocol::QosName>,
        #[command(flatten)]
        change: JobChangeArgs,
    },
    /// Start no new tasks for a batch job; running tasks continue
    Hold {
        /// The jobs to hold
        #[arg(value_name = "JOB", required = true)]
        names: Vec<JobId>,
        #[command(flatten)]
        change: JobChangeArgs,
    },
    /// Return a held job to the queue
    Release {
        /// The jobs to release
        #[arg(value_name = "JOB", required = true)]
        names: Vec<JobId>,
        #[command(flatten)]
        change: JobChangeArgs,
    },
    /// Stop a batch job's running tasks, and return them to the queue
    Requeue {
        /// The jobs to requeue, or array tasks such as sweep.3 or 42_3
        #[arg(value_name = "JOB", required = true)]
        names: Vec<JobId>,
        #[command(flatten)]
        change: JobChangeArgs,
    },
    /// Send a signal to a job's running tasks
    Signal {
        /// The signal to send, such as USR1
        signal: TaskSignal,
        /// The jobs to signal, or array tasks such as sweep.3 or 42_3
        #[arg(value_name = "JOB", required = true)]
        names: Vec<JobId>,
        /// In a job with steps, signal only these processes
        #[arg(long, value_enum, value_name = "PROCESSES")]
        only: Option<SignalledProcesses>,
        #[command(flatten)]
        change: JobChangeArgs,
    },
    /// Resume an update that is paused at the canary stage or has failed
    Promote {
        /// The service whose update to resume
        #[arg(value_name = "JOB")]
        name: JobId,
        #[command(flatten)]
        change: JobChangeArgs,
    },
    /// Start a run of a scheduled job now
    Trigger {
        /// The scheduled job to run
        #[arg(value_name = "JOB")]
        name: JobId,
        #[command(flatten)]
        change: JobChangeArgs,
    },
    /// Stop a job, and remove its history and its unfetched results
    Rm {
        /// The jobs to remove
        #[arg(value_name = "JOB", required = true)]
        names: Vec<JobId>,
        /// Destroy the data in persistent volumes
        #[arg(long)]
        volumes: bool,
        #[command(flatten)]
        change: JobChangeArgs,
    },
    /// List, print, export, import or delete the stored actors of a service
    #[command(subcommand)]
    State(stored_actors::StateCommand),
    /// Delete the stored state of a stopped actor service
    DeleteState {
        /// The actor service, even if its job was removed
        #[arg(value_name = "JOB")]
        name: JobId,
        /// Delete without asking
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        scheduler: SchedulerArgs,
    },
    /// Write a commented job file to start from
    Init(init::JobInitArgs),
    /// Print the current version of a job as a job file
    File {
        /// The job to print
        #[arg(value_name = "JOB")]
        name: JobId,
        #[command(flatten)]
        scheduler: SchedulerArgs,
    },
    /// Print the JSON schema of job files
    Schema,
}

/// The flags of the verbs that print a list.
#[derive(Debug, Args)]
pub struct JobViewArgs {
    #[command(flatten)]
    list: ListArgs,
    #[command(flatten)]
    scheduler: SchedulerArgs,
}

/// The values of `meseta job signal --only`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum SignalledProcesses {
    /// The job's script
    Script,
    /// The tasks of its steps
    Steps,
}

fn signal_action(signal: TaskSignal, only: Option<SignalledProcesses>) -> JobAction {
    match only {
        None => JobAction::Signal(signal),
        Some(SignalledProcesses::Script) => JobAction::SignalTo { signal, target: SignalScope::Script },
        Some(SignalledProcesses::Steps) => JobAction::SignalTo { signal, target: SignalScope::Steps },
    }
}

/// Describes the array tasks that a request has named, unless it has named a whole job.
fn selected_tasks(given: &JobId, job: &JobId, number: u64) -> Option<String> {
    let selector = JobSelector::of_id(given).filter(|_| given.base() != job.base())?;
    // A trigger names a scheduled job, and gets the higher number of its run.
    (selector.indices.is_some() || selector.number > number).then(|| format!("task {selector} of job {job}"))
}

/// The formats of a result that is no list.
#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum ResultFormat {
    #[default]
    Text,
    Json,
    Yaml,
}

/// The flags of the verbs that print one result for each job.
#[derive(Debug, Args)]
pub struct JobReportArgs {
    /// Format of the result
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT", help_heading = "Output")]
    output: ResultFormat,
    /// The same as --output=json
    #[arg(long, help_heading = "Output")]
    json: bool,
    #[command(flatten)]
    pub(super) scheduler: SchedulerArgs,
}

/// The flags of the verbs that change a job.
#[derive(Debug, Args)]
pub struct JobChangeArgs {
    /// Wait for the result, as 'meseta wait' does
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    report: JobReportArgs,
    /// Only a rollback has this flag.
    #[arg(skip)]
    detach: DetachFlag,
}

impl JobCommand {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List { view } => view.show(|client| show::ListedJobs::All.fetch(client, &view.list)),
            Self::History { name: None, view } => {
                view.show(|client| show::ListedJobs::Ended.fetch(client, &view.list))
            }
            Self::History { name: Some(name), view } => {
                view.show(|client| show::versions(client, &member_or(client, &name)))
            }
            Self::Actors { name, search, view } => {
                view.show(|client| actors::listing(client, &name, search.as_deref().unwrap_or_default()))
            }
            Self::Set { names, priority, time_limit, class, qos, change } => {
                let time_limit_ms = time_limit.map(|limit| limit.0.as_millis() as u64);
                let adjustment = JobAdjustment { priority, time_limit_ms, class, qos };
                if adjustment == JobAdjustment::default() {
                    return Err(usage("'meseta job set' needs --priority, --time_limit, --class or --qos"));
                }
                change.apply(&names, JobAction::Set(adjustment), "is changed")
            }
            Self::Hold { names, change } => change.apply(&names, JobAction::Hold, "is held"),
            Self::Requeue { names, change } => change.apply(&names, JobAction::Requeue, "is requeued"),
            Self::Signal { signal, names, only, change } => {
                change.apply(&names, signal_action(signal, only), &format!("gets {signal}"))
            }
            Self::Release { names, change } => change.apply(&names, JobAction::Release, "is released"),
            Self::Promote { name, change } => {
                change.apply(&[name], JobAction::Promote, "continues its update")
            }
            Self::Trigger { name, change } => change.apply(&[name], JobAction::Trigger, "is started"),
            Self::Rm { names, volumes, change } => {
                change.apply(&names, JobAction::Remove { volumes }, "is being removed")
            }
            Self::State(command) => command.run(),
            Self::DeleteState { name, yes, scheduler } => {
                actor_state::delete(&scheduler.connect()?, &name, yes)
            }
            Self::Init(arguments) => arguments.run(),
            Self::File { name, scheduler } => {
                let client = scheduler.connect()?;
                print(&client.job_file(&member_or(&client, &name))?.text);
                Ok(ExitCode::SUCCESS)
            }
            Self::Schema => {
                print(SCHEMA);
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

impl JobViewArgs {
    pub(super) fn show_queue(&self) -> anyhow::Result<ExitCode> {
        self.show(queue::listing)
    }

    /// Shows a job, or else an application.
    fn show_status(&self, name: &JobId) -> anyhow::Result<ExitCode> {
        let of_file = application_in_file(name, self.scheduler.team_flag())?;
        self.show(|client| {
            let missing = match &of_file {
                Some(name) => {
                    not_found(format!("the application '{name}' has no jobs; 'meseta up' starts it"))
                }
                None => match show::status(client, name, &self.list) {
                    Err(error) if exit::status_of(&error) == exit::NOT_FOUND => error,
                    result => return result,
                },
            };
            match client.find_application(of_file.as_ref().unwrap_or(name))? {
                Some(status) => application_listing(client, &status),
                None => show::status(client, &find_member(client, name).ok_or(missing)?, &self.list),
            }
        })
    }

    fn show(&self, fetch: impl Fn(&Client) -> anyhow::Result<Listing>) -> anyhow::Result<ExitCode> {
        let client = self.scheduler.connect()?;
        self.list.show(|| fetch(&client))
    }
}

impl JobReportArgs {
    pub(super) fn connect(&self) -> anyhow::Result<Client> {
        self.scheduler.connect()
    }

    pub(super) fn format(&self) -> Format {
        match self.output {
            _ if self.json => Format::Json,
            ResultFormat::Text => Format::Table,
            ResultFormat::Json => Format::Json,
            ResultFormat::Yaml => Format::Yaml,
        }
    }
}

/// The results of a command's changes.
struct ChangeOutcome {
    accepted: Vec<AcceptedChange>,
    /// The exit status of the first refused change.
    failure: Option<ExitCode>,
}

impl JobChangeArgs {
    /// Requests the changes, and prints their warnings and errors. The error for an only job is that of the command.
    fn request(&self, client: &Client, names: &[JobId], action: JobAction) -> anyhow::Result<ChangeOutcome> {
        let mut accepted = Vec::new();
        let mut failures = Vec::new();
        for (position, result) in request_changes(client, names, action, &self.detach).into_iter().enumerate()
        {
            match result {
                Ok(change) => {
                    if let Some(warning) = &change.receipt.warning {
                        print_note(warning);
                    }
                    accepted.push(change);
                }
                Err(error) if names.len() == 1 => return Err(error),
                Err(error) => failures.push((position, error)),
            }
        }
        Ok(ChangeOutcome { accepted, failure: report_failures(names, action, &failures) })
    }

    /// Changes each job. `effect` is the rest of a sentence about a job that is not waited for.
    fn apply(&self, names: &[JobId], action: JobAction, effect: &str) -> anyhow::Result<ExitCode> {
        let client = self.report.connect()?;
        let format = self.report.format();
        // A repeated removal must not continue with another job.
        let is_removal = matches!(action, JobAction::Remove { .. });
        let names = if is_removal { names.to_vec() } else { members_or(&client, names) };
        super::volume::announce_loss_by(&client, &names, action)?;
        let mut rollback = match names.as_slice() {
            [name] => ActorRollback::of(&client, name, action)?,
            _ => None,
        };
        let ChangeOutcome { accepted, failure } = self.request(&client, &names, action)?;
        let mut removed = Vec::new();
        let mut awaited = Vec::new();
        for change in &accepted {
            let receipt = &change.receipt;
            if let Some(rollback) = rollback.take() {
                rollback.confirm(&client, receipt)?;
            }
            if !self.wait {
                let text = || format!("{} {effect}\n{}", change.subject(), difference(&receipt.changes));
                print(&format.structured(receipt).unwrap_or_else(text));
            } else if is_removal {
                removed.push(receipt.name.exact());
            } else {
                for line in difference(&receipt.changes).lines().filter(|_| format.is_table()) {
                    print_note(line.trim());
                }
                let deploys =
                    matches!(action, JobAction::Rollback { .. } | JobAction::Restart | JobAction::Promote);
                awaited.push(AwaitedJob {
                    name: receipt.name.exact(),
                    version: deploys.then_some(receipt.version),
                });
            }
        }
        wait::wait_until_all_stopped(&client, removed)?;
        let status = wait_for_all(&client, &awaited, format)?;
        Ok(failure.unwrap_or(status))
    }

    /// Stops jobs and reports them. With `--wait`, it returns when their tasks have ended.
    fn stop(&self, names: &[JobId]) -> anyhow::Result<ExitCode> {
        let client = self.report.connect()?;
        let ChangeOutcome { accepted, failure } =
            self.request(&client, &members_or(&client, names), JobAction::Stop)?;
        if self.wait {
            let whole = accepted.iter().filter(|change| change.tasks().is_none());
            wait::wait_until_all_stopped(&client, whole.map(|change| change.receipt.name.exact()).collect())?;
        }
        let state = if self.wait { "has ended" } else { "is being stopped" };
        for change in &accepted {
            if self.wait && change.tasks().is_some() {
                wait::wait_until_tasks_end(&client, &change.target)?;
            }
            let state = if change.receipt.had_ended && !self.wait { "has already ended" } else { state };
            let text = || format!("{} {state}\n", change.subject());
            print(&self.report.format().structured(&change.receipt).unwrap_or_else(text));
        }
        Ok(failure.unwrap_or(ExitCode::SUCCESS))
    }
}
