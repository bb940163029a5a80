//! `meseta run` and `meseta local --run`: submit a batch job, follow its output, and exit with its status.
//!
//! The job is *attached*: it has a lease that the command renews, and its tasks wait for the reader of their
//! output.
//!
//! | module | subject |
//! |---|---|
//! | `session` | the threads that submit and watch the job, and renew its lease |
//! | `states` | the changes of the job's containers |
//! | `signals` | the signals that stop the job, or are forwarded to it |
//! | `interactive` | the terminal and the input of the first task |
//! | `foreground`, `queue_wait` | the jobs of `srun` and `salloc` |
//! | `attached` | the loop that reacts to all of these |
//!
//! The command is no framework of its own, so there is one scheduler and one parser, and each flag has the meaning
//! that it has in `meseta submit`. That costs one write to the registry.

mod attached;
mod foreground;
mod interactive;
mod queue_wait;
mod session;
mod signals;
mod states;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use api::jobs::exit_status::NOT_STARTED;
use api::jobs::{Export, MAX_LEASE, MIN_LEASE, SubmitRequest};
use clap::Args;
use client::{Client, ClientError, Cluster};
use protocol::Resources;
use protocol::notation::Span;

use self::attached::{Attachment, rejection, run_attached};
pub(super) use self::foreground::{run_beside, run_in_foreground};
use self::interactive::{InteractiveFlags, SESSION_LEASE};
use self::queue_wait::QueueWait;
pub use self::signals::JobSignals;
use super::flags::{Attendance, TaskFlags, UploadMode, program_advice, with_random_suffix};
use super::scheduler::{SchedulerArgs, own_user};
use super::submit::submit;
use super::workplace::{can_share_directory, share_workplace};
use crate::connection::DEFAULT_MASTER_TIMEOUT;
use crate::exit::{self, ExitError, invalid_flag, usage};
use crate::output::{Format, print_note};

/// Exit status if the command itself has failed. Source: `sysexits.h`.
const INTERNAL: u8 = 70;
/// Time for which a job survives its command, unless `--lease` is set.
const DEFAULT_LEASE: Duration = Duration::from_secs(600);

/// The exit statuses of the commands that run a task, for their help.
pub const EXIT_STATUSES: &str = "\
Exit status:
  0      All tasks have finished successfully
  1-255  The highest exit status of a task that has failed
  128+N  Signal N has ended the task, or has interrupted this command; 137 if the task exceeded its memory
  64     Invalid flags or arguments
  65     The cluster has rejected the job
  69     No leading master was found within --master_timeout
  70     This command has failed
  73     The host could not start the task, for example because it lacks the program or the user
  74     The tasks have succeeded, but some of their output or --results could not be read or written
  75     The task was lost with its host or its executor, or its host is drained
  77     The login is missing or invalid, or lacks the permission
  124    The task has exceeded --time_limit";

/// Advice for the flags of `mesos-execute` with a password.
const USE_TOKEN: &str =
    "log in with a token instead: set MESETA_TOKEN, or write it to ~/.config/meseta/token";

/// The arguments of `meseta run`.
#[derive(Debug, Args)]
#[command(after_help = EXIT_STATUSES)]
pub struct RunArgs {
    /// Program to run, and its arguments
    #[arg(value_name = "PROGRAM", trailing_var_arg = true)]
    program: Vec<String>,
    /// Submit the job, print its name, and exit
    #[arg(short, long)]
    detach: bool,
    /// Print only the output of the tasks, and errors
    #[arg(short, long)]
    quiet: bool,
    /// Stop the job if this command stays out of contact with the master for this long, for example because it was
    /// killed (default: 10m; 30s with -t)
    #[arg(long, value_name = "DURATION")]
    lease: Option<Span>,
    #[command(flatten)]
    interactive: InteractiveFlags,
    /// Job file in TOML or JSON, or '-' for standard input; other flags override its fields
    #[arg(long, value_name = "FILE", help_heading = super::flags::TASK)]
    job_file: Option<PathBuf>,
    #[command(flatten)]
    task: TaskFlags,
    #[command(flatten)]
    scheduler: SchedulerArgs,
    #[command(flatten)]
    rejected: RejectedFlags,
}

/// Flags that users may expect. They exist only so that their errors can give advice.
#[derive(Debug, Args)]
struct RejectedFlags {
    #[arg(long, hide = true)]
    instances: Option<u32>,
    #[arg(short, long, hide = true)]
    publish: Option<String>,
    #[arg(long, hide = true)]
    principal: Option<String>,
    #[arg(long, hide = true)]
    secret: Option<String>,
}

impl RejectedFlags {
    fn check(&self) -> anyhow::Result<()> {
        if let Some(count) = self.instances {
            let last = count.saturating_sub(1);
            return Err(usage(format!(
                "'--instances' keeps the tasks of a service running, which needs 'meseta submit'; \
                 use --array=0-{last} to run each task once"
            )));
        }
        if let Some(ports) = &self.publish {
            return Err(usage(format!(
                "'--publish' opens a port of a service on every host, which needs 'meseta submit'; \
                 use --host_port={ports} for a port of the host"
            )));
        }
        if self.principal.is_some() || self.secret.is_some() {
            return Err(usage(format!(
                "the flags '--principal' and '--secret' are not supported; {USE_TOKEN}"
            )));
        }
        Ok(())
    }
}

impl RunArgs {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        self.task.job_file = self.job_file.take();
        self.program = self.task.read_script(&self.program)?;
        self.try_run().map_err(distinct_from_tasks)
    }

    fn try_run(&self) -> anyhow::Result<ExitCode> {
        self.rejected.check()?;
        let mut request = self.scheduler.submission(self.task.batch_job(&self.program)?);
        self.interactive.apply(&mut request.job, self.detach)?;
        let lease = self.lease(default_lease(&request.job))?;
        let client = self.scheduler.connect()?;
        let attendance = if self.detach { Attendance::Detached } else { Attendance::Attached };
        self.task.complete(&mut request, &client, &self.program, attendance)?;
        let mode = if self.quiet { UploadMode::Quiet } else { UploadMode::Verbose };
        self.task.upload(&mut request, &client, mode)?;
        if self.detach {
            let submitted = submit(&client, request, false, Format::Table);
            return submitted
                .map_err(|error| error.downcast::<ClientError>().map_or_else(|other| other, rejection));
        }
        let advice = program_advice(&request.job);
        let attachment = Attachment { request, lease, all_states: !self.quiet, queue: QueueWait::default() };
        let status =
            crate::block_on(async { run_attached(&client, attachment, JobSignals::listen()?).await })?;
        if let Some(advice) = advice.filter(|_| status == ExitCode::from(NOT_STARTED as u8)) {
            print_note(&advice);
        }
        Ok(status)
    }

    fn lease(&self, default: Duration) -> anyhow::Result<Duration> {
        let Some(span) = self.lease else { return Ok(default) };
        let invalid = |problem: String| invalid_flag("lease", span.to_string(), problem);
        if self.detach {
            return Err(invalid("a detached job has no lease".to_owned()));
        }
        if !(MIN_LEASE..=MAX_LEASE).contains(&span.0) {
            return Err(invalid(format!("expected {} to {}", Span(MIN_LEASE), Span(MAX_LEASE))));
        }
        Ok(span.0)
    }
}

/// A shell never ends by itself, so it must not hold its resources for long without a user.
fn default_lease(spec: &api::job_file::JobFile) -> Duration {
    if spec.tty && spec.session.is_some() { SESSION_LEASE } else { DEFAULT_LEASE }
}

/// Scripts must be able to tell a failure of this command from a task that has exited with the status 1.
fn distinct_from_tasks(error: anyhow::Error) -> anyhow::Error {
    if exit::status_of(&error) == exit::FAILED {
        ExitError::new(INTERNAL, format!("{error:#}")).into()
    } else {
        error
    }
}

/// The task of `meseta local --run`.
#[derive(Clone, Debug)]
pub struct LocalRun {
    /// Address of the master in this process, as `ip:port`.
    pub master: String,
    /// The shell command of the task.
    pub command: String,
    /// The resources of the task.
    pub resources: Resources,
    /// Whether the task works in the current directory, with the environment of this process.
    pub is_shared: bool,
    /// Whether each state of the task is printed.
    pub verbose: bool,
}

/// Runs a command on the cluster of this process, and returns its exit status. The future never blocks, so
/// the cluster can run on the same thread.
///
/// # Errors
/// The task is invalid, or the cluster does not run it.
pub async fn run_local(task: LocalRun, signals: JobSignals) -> anyhow::Result<ExitCode> {
    let flags = TaskFlags::of_command(with_random_suffix("local")?, task.command, task.resources);
    // The token of the user belongs to another cluster. This master knows the user by the connection.
    let cluster = Cluster { masters: vec![task.master], token: None };
    let client = Client::new(cluster).with_leader_timeout(DEFAULT_MASTER_TIMEOUT);
    let mut request = SubmitRequest { default_user: own_user(), ..SubmitRequest::new(flags.batch_job(&[])?) };
    if task.is_shared && can_share_directory(&request.job) {
        share_workplace(&mut request, &Export::default())?;
    }
    // The job ends with the cluster, so it needs no short lease, and survives a suspension of the process.
    let attachment =
        Attachment { request, lease: MAX_LEASE, all_states: task.verbose, queue: QueueWait::default() };
    run_attached(&client, attachment, signals).await.map_err(distinct_from_tasks)
}
