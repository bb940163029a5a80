//! The commands that run and inspect jobs and tasks.
//!
//! | module | subject |
//! |---|---|
//! | `flags` | the flags that describe a job, shared by `run`, `submit` and `plan` |
//! | `scheduler` | the connection to the scheduler of jobs |
//! | `workplace` | the directory and the environment for a job on a shared file system |
//! | `project` | uploads and results, for a job without a shared file system |
//! | `application` | `up` and `down`, for several jobs in one file |
//! | `changes` | the difference that an update shows, and the consent to detach a volume |
//! | `lookup` | which tasks a name stands for |
//! | `follower` | copies the output of tasks, for `run` and `logs` |
//! | `console` | connects a terminal to a container, for `exec` and `attach` |
//! | `container`, `tunnel` | start commands and open connections inside a container |
//! | all others | one command each |

pub(crate) mod application;
mod changes;
mod console;
mod container;
mod cp;
mod events;
mod exec;
mod fetched;
mod file_sources;
mod flags;
mod follower;
pub(crate) mod ingress;
mod job;
mod kill;
mod logs;
mod lookup;
pub(crate) mod notify;
mod partial_files;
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
pub(crate) mod usage;
mod volume;
mod why;
mod workplace;

use std::process::ExitCode;

use clap::{Args, Command, Subcommand};

pub use self::flags::job_of_flags;
pub(crate) use self::job::job_listing;
pub(crate) use self::lookup::{check_agent_name, search};
pub(crate) use self::ps::{state_cell, task_listing};
pub use self::run::{EXIT_STATUSES, JobSignals, LocalRun, run_local};
pub(crate) use self::scheduler::own_user;
pub use self::slurm::run_slurm_command;
pub use self::workplace::share_workplace;

/// The commands for jobs and tasks.
#[derive(Debug, Subcommand)]
pub enum TaskCommand {
    /// Run a command on the cluster, show its output, and wait for it
    Run(Box<run::RunArgs>),
    /// Create or update a service, batch job or scheduled job
    Submit(Box<submit::SubmitArgs>),
    /// Start or update an application (several jobs) or a Compose file
    Up(Box<application::UpArgs>),
    /// Stop and remove an application, and keep its data
    Down(Box<application::DownArgs>),
    #[command(flatten)]
    Daily(job::DailyCommand),
    /// Write job files, and inspect, change or remove jobs
    #[command(subcommand)]
    Job(JobVerb),
    /// Inspect or kill the single tasks of jobs, and copy their files
    #[command(subcommand)]
    Task(task::TaskVerb),
    /// Print or follow the output of tasks or jobs
    Logs(logs::LogsArgs),
    /// Run a command or a shell inside a running job
    Exec(exec::ExecArgs),
    /// List, grow, copy, move, restore or remove persistent volumes
    #[command(subcommand)]
    Volume(volume::VolumeVerb),
    /// Provide Slurm's commands, as in 'meseta slurm sbatch job.sh'
    #[command(subcommand)]
    Slurm(self::slurm::SlurmVerb),
}

impl TaskCommand {
    /// Returns the definitions that a command needs, if scripts run that command in bulk. The derived code can only
    /// define all commands at once, and clap's `defer` would hide the flags from [`crate::arguments`].
    pub(crate) fn frequent_definitions(name: &str) -> Option<Vec<Command>> {
        let command = Command::new(name.to_owned());
        let noun = || command.clone().subcommand_required(true).arg_required_else_help(true);
        // `submit` and `job plan` select `up` for an application.
        let up = || application::UpArgs::augment_args(Command::new("up"));
        Some(match name {
            "submit" => vec![submit::SubmitArgs::augment_args(command), up()],
            "run" => vec![run::RunArgs::augment_args(command)],
            "logs" => vec![logs::LogsArgs::augment_args(command)],
            "job" => vec![JobVerb::augment_subcommands(noun()), up()],
            "task" => vec![task::TaskVerb::augment_subcommands(noun())],
            _ if job::DailyCommand::has_subcommand(name) => {
                job::DailyCommand::augment_subcommands(command).get_subcommands().cloned().collect()
            }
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
            Self::Submit(arguments) => arguments.run(),
            Self::Daily(command) => command.run(),
            Self::Job(verb) => verb.run(),
            Self::Up(arguments) => arguments.run(),
            Self::Down(arguments) => arguments.run(),
            Self::Task(verb) => verb.run(),
            Self::Logs(arguments) => arguments.run(),
            Self::Exec(arguments) => arguments.run(),
            Self::Volume(verb) => verb.run(),
            Self::Slurm(verb) => verb.run(),
        }
    }
}

/// The verbs of `meseta job`.
#[derive(Debug, Subcommand)]
pub enum JobVerb {
    #[command(flatten)]
    Own(job::JobCommand),
    /// Check a Compose file, and print it as an application file
    Convert(Box<application::ConvertArgs>),
    /// Preview a submission; fail if there is no room for the job now
    Plan(Box<submit::PlanArgs>),
    /// List waiting jobs with their positions and estimated start times
    Queue(job::JobViewArgs),
    /// Explain why a job or a task is waiting, or has failed
    Why(why::WhyArgs),
    /// Print or follow what happens to jobs and hosts
    Events(events::EventsArgs),
    /// Copy the results of a job into the current directory
    Results(project::ResultsArgs),
    /// Open a shell in a job, or connect ssh, rsync and editors to it
    Ssh(ssh::SshArgs),
    /// Make ports of a job available on this host
    PortForward(port_forward::PortForwardArgs),
    /// Start tasks on the nodes of the current job, from inside it
    Step(Box<step::StepArgs>),
}

impl JobVerb {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Own(verb) => verb.run(),
            Self::Convert(arguments) => arguments.run(),
            Self::Plan(arguments) => arguments.run(),
            Self::Queue(view) => view.show_queue(),
            Self::Why(arguments) => arguments.run(),
            Self::Events(arguments) => arguments.run(),
            Self::Results(arguments) => arguments.run(),
            Self::Ssh(arguments) => arguments.run(),
            Self::PortForward(arguments) => arguments.run(),
            Self::Step(arguments) => arguments.run(),
        }
    }
}
