//! The commands that run and inspect jobs and tasks.
//!
//! | module | subject |
//! |---|---|
//! | `flags` | the flags that describe a job, shared by `run`, `submit` and `plan` |
//! | `scheduler` | the connection to the scheduler of jobs |
//! | `workplace` | the directory and the environment for a job on a shared file system |
//! | `project` | uploads and results, for a job without a shared file system |
//! | `application` | `up` and `down`, for several jobs in one file |
//! | `lookup` | which tasks a name stands for |
//! | `follower` | copies the output of tasks, for `run` and `logs` |
//! | `console` | connects a terminal to a container, for `exec` and `attach` |
//! | `container`, `tunnel` | start commands and open connections inside a container |
//! | all others | one command each |

pub(crate) mod application;
mod console;
mod container;
mod cp;
mod events;
mod exec;
mod file_sources;
mod flags;
mod follower;
mod ingress;
mod job;
mod kill;
mod logs;
mod lookup;
mod notify;
mod port_forward;
mod project;
mod ps;
mod run;
mod scheduler;
mod slurm;
mod ssh;
mod step;
mod submit;
mod task;
mod usage;
mod volume;
mod why;
mod workplace;

use std::process::ExitCode;

use clap::{Args, Command, Subcommand};

pub use self::job::job_listing;
pub(crate) use self::lookup::{check_agent_name, search};
pub(crate) use self::ps::{state_cell, task_listing};
pub use self::run::{EXIT_STATUSES, JobSignals, LocalRun, run_local};
pub(crate) use self::scheduler::own_user;
pub use self::slurm::run_slurm_command;
pub use self::workplace::share_workplace;

/// The commands for jobs and tasks.
#[derive(Debug, Subcommand)]
pub enum TaskCommand {
    /// Run a command as a task on a cluster, and exit with its status
    Run(Box<run::RunArgs>),
    /// Create or update a service, batch job or scheduled job
    Submit(Box<submit::SubmitArgs>),
    /// Preview a submission; fail if there is no room for the job now
    Plan(Box<submit::PlanArgs>),
    /// Start or update an application or a Compose file
    Up(Box<application::UpArgs>),
    /// Stop and remove an application, and keep its data
    Down(Box<application::DownArgs>),
    /// Check a Compose file, and print it as an application file
    Convert(Box<application::ConvertArgs>),
    /// List waiting jobs with their positions and estimated start times
    Queue(job::JobViewArgs),
    /// Inspect, scale, hold, restart, roll back or stop jobs
    #[command(subcommand)]
    Job(JobVerb),
    /// Print or follow what happens to jobs and agents
    Events(events::EventsArgs),
    /// Send a team's events to webhooks and email addresses
    #[command(subcommand)]
    Notify(notify::NotifyVerb),
    /// Serve the routes of services over HTTPS
    #[command(subcommand)]
    Ingress(ingress::IngressVerb),
    /// List tasks, newest first
    Ps(ps::PsArgs),
    /// List, describe or kill tasks, and read their files
    #[command(subcommand)]
    Task(task::TaskVerb),
    /// Print or follow the output of tasks or jobs
    Logs(logs::LogsArgs),
    /// Copy files from the sandbox of a task
    Cp(cp::CopyArgs),
    /// Copy the results of a job into the current directory
    Results(project::ResultsArgs),
    /// Run a command in the container of a task, and exit with its status
    Exec(exec::ExecArgs),
    /// Start tasks on the nodes of the current job, from inside it
    Step(Box<step::StepArgs>),
    /// Connect to the output or the terminal of a task
    Attach(exec::AttachArgs),
    /// Open a shell in a job, or connect ssh, rsync and editors to it
    Ssh(ssh::SshArgs),
    /// Make ports of a job available on this host
    PortForward(port_forward::PortForwardArgs),
    /// Stop jobs or kill tasks; a framework may restart a killed task
    Kill(kill::KillArgs),
    /// Explain why a task, a job or a framework is waiting
    Why(why::WhyArgs),
    /// Report the resources that teams, users and jobs have used
    Usage(usage::UsageArgs),
    /// List, grow, copy, move, restore or remove persistent volumes
    #[command(subcommand)]
    Volume(volume::VolumeVerb),
    /// Provide Slurm's commands, as in 'meseta slurm sbatch job.sh'
    #[command(subcommand)]
    Slurm(self::slurm::SlurmVerb),
}

/// The verbs of `meseta job`, some of which are also commands of their own.
#[derive(Debug, Subcommand)]
pub enum JobVerb {
    #[command(flatten)]
    Own(job::JobCommand),
    /// Create or update a job, like 'meseta submit'
    Submit(Box<submit::SubmitArgs>),
    /// Show what a submission would change, like 'meseta plan'
    Plan(Box<submit::PlanArgs>),
    /// Print a job's output, like 'meseta logs'
    Logs(logs::LogsArgs),
}

impl TaskCommand {
    /// Returns the definitions that a command needs, if scripts run that command in bulk. The derived code can only
    /// define all commands at once, and clap's `defer` would hide the flags from [`crate::arguments`].
    pub(crate) fn frequent_definitions(name: &str, words: &[String]) -> Option<Vec<Command>> {
        let command = Command::new(name.to_owned());
        let noun = || command.clone().subcommand_required(true).arg_required_else_help(true);
        // These verbs have more flags than all others together.
        let has_large_verb = words.iter().any(|word| matches!(word.as_str(), "submit" | "plan" | "logs"));
        // `submit` and `plan` select `up` for an application, also as verbs of `job`.
        let up = || application::UpArgs::augment_args(Command::new("up"));
        Some(match name {
            "submit" => vec![submit::SubmitArgs::augment_args(command), up()],
            "run" => vec![run::RunArgs::augment_args(command)],
            "job" if has_large_verb => vec![JobVerb::augment_subcommands(noun()), up()],
            "job" => vec![job::JobCommand::augment_subcommands(noun())],
            "queue" => vec![job::JobViewArgs::augment_args(command)],
            "ps" => vec![ps::PsArgs::augment_args(command)],
            "logs" => vec![logs::LogsArgs::augment_args(command)],
            "step" => vec![step::StepArgs::augment_args(command)],
            "kill" => vec![kill::KillArgs::augment_args(command)],
            _ => return None,
        })
    }

    /// Executes the command, and returns its exit status.
    ///
    /// # Errors
    /// The arguments are invalid, or the cluster cannot be reached or rejects a request.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Run(arguments) => arguments.run(),
            Self::Submit(arguments) | Self::Job(JobVerb::Submit(arguments)) => arguments.run(),
            Self::Plan(arguments) | Self::Job(JobVerb::Plan(arguments)) => arguments.run(),
            Self::Job(JobVerb::Own(command)) => command.run(),
            Self::Up(arguments) => arguments.run(),
            Self::Convert(arguments) => arguments.run(),
            Self::Down(arguments) => arguments.run(),
            Self::Queue(view) => view.show_queue(),
            Self::Events(arguments) => arguments.run(),
            Self::Notify(verb) => verb.run(),
            Self::Ingress(verb) => verb.run(),
            Self::Ps(arguments) => arguments.run(),
            Self::Task(verb) => verb.run(),
            Self::Logs(arguments) | Self::Job(JobVerb::Logs(arguments)) => arguments.run(),
            Self::Results(arguments) => arguments.run(),
            Self::Cp(arguments) => arguments.run(),
            Self::Exec(arguments) => arguments.run(),
            Self::Step(arguments) => arguments.run(),
            Self::Attach(arguments) => arguments.run(),
            Self::Ssh(arguments) => arguments.run(),
            Self::PortForward(arguments) => arguments.run(),
            Self::Kill(arguments) => arguments.run(),
            Self::Why(arguments) => arguments.run(),
            Self::Usage(arguments) => arguments.run(),
            Self::Volume(verb) => verb.run(),
            Self::Slurm(verb) => verb.run(),
        }
    }
}
