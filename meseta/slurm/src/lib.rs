//! Slurm's commands. They translate options into a job, and responses into Slurm's tables. They make no decisions and
//! store nothing.
//!
//! | module | subject |
//! |---|---|
//! | `options` | the table of all options, and their sources: arguments, variables and `#SBATCH` lines |
//! | `values` | Slurm's notations for durations, times, sizes, states and hosts |
//! | `job`, `step` | turn options into a job or a step |
//! | `site` | turns a `slurm.conf` into settings |
//! | `tables` | the formats of the output |
//! | `commands` | one module for each command |
//! | `frontend` | the services of Meseta's own command line, which depends on this crate |
//!
//! # The model has the features, and Slurm's commands only translate
//! Everything that `sbatch` can request is a field of `JobFile`, so job files, flags and the Python package have it
//! too.
//!
//! | in Slurm | in Meseta |
//! |---|---|
//! | job ID | the job's number, which the scheduler assigns; each task of an array has one too |
//! | job name | the job's `title`, which may repeat. The job's `name` stays unique. |
//! | partition | a named set of agents |
//! | account | team |
//! | QOS | `queue.qos`, or else the class |
//! | allocation and batch script | a job with the table `steps` |
//! | step | processes that the job's step servers start |
//!
//! `meseta submit` reads `#SBATCH` lines with this crate, so `meseta/cli` depends on it, and passes its logins and
//! sessions in through the trait `Frontend`. The table in `meseta/slurm/src/options/table.rs` decides for every
//! option whether it works, causes a warning or is refused.

#![warn(missing_docs)]

mod commands;
mod frontend;
mod invocation;
mod job;
mod limits;
mod options;
mod settings;
mod site;
mod step;
mod tables;
mod values;

use std::ffi::OsString;
use std::fmt::{self, Display};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};

pub use self::frontend::{ForegroundJob, Frontend, NodeChange};
use self::invocation::{ClosedOutput, Invocation, print, print_diagnostic, variable};
pub use self::job::is_private_description;
pub use self::job::{SlurmJob, drop_undeliverable_mail};
pub use self::options::has_directives;
use self::options::{GivenOptions, OptionError, OptionKey, help_text};
pub use self::settings::NodesBusy;
pub use self::site::convert_configuration;
pub use self::values::duration::parse as parse_duration;

/// The release of Slurm whose formats the commands follow. Programs choose their options by it.
const SLURM_VERSION: &str = "22.05.8";
const CLUSTER_NAME: &str = "meseta";
/// The exit status of `sbatch`, `srun` and `salloc` for a mistake in an option. Source: Slurm.
const INVALID_OPTION: u8 = 255;

/// One of Slurm's commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlurmCommand {
    /// Lists past and present jobs.
    Sacct,
    /// Lists teams and classes.
    Sacctmgr,
    /// Holds nodes while a local command runs.
    Salloc,
    /// Submits a script as a job.
    Sbatch,
    /// Stops or signals jobs.
    Scancel,
    /// Shows and changes jobs and nodes.
    Scontrol,
    /// Lists partitions and nodes.
    Sinfo,
    /// Lists the jobs that wait or run.
    Squeue,
    /// Runs the tasks of a step.
    Srun,
    /// Lists the fair shares.
    Sshare,
}

impl SlurmCommand {
    /// All commands, in the order of their names.
    pub const ALL: [Self; 10] = [
        Self::Sacct,
        Self::Sacctmgr,
        Self::Salloc,
        Self::Sbatch,
        Self::Scancel,
        Self::Scontrol,
        Self::Sinfo,
        Self::Squeue,
        Self::Srun,
        Self::Sshare,
    ];

    /// Returns the command with a name such as `sbatch`.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|command| command.to_string() == name)
    }

    /// Runs the command, prints its errors, and returns its exit status.
    pub fn run(self, arguments: &[OsString], frontend: &dyn Frontend) -> ExitCode {
        self.try_run(arguments, frontend).unwrap_or_else(|error| {
            if error.is::<ClosedOutput>() {
                return ExitCode::SUCCESS;
            }
            if let Some(line) = commands::outage::headline(self, &error) {
                print_diagnostic(&line);
            }
            self.report(format!("{error:#}"));
            self.status_after(&error).into()
        })
    }

    fn status_after(self, error: &anyhow::Error) -> u8 {
        let is_conflict = matches!(error.downcast_ref(), Some(OptionError::SeveralMemorySizes));
        if !self.creates_jobs() {
            1
        } else if error.is::<OptionError>() && !is_conflict {
            INVALID_OPTION
        } else if error.is::<NodesBusy>() || matches!(error.downcast_ref(), Some(steps::StepError::Busy)) {
            NodesBusy::exit_status()
        } else {
            settings::error_status()
        }
    }

    fn try_run(self, arguments: &[OsString], frontend: &dyn Frontend) -> Result<ExitCode> {
        let words: Option<Vec<String>> =
            arguments.iter().map(|word| word.to_str().map(str::to_owned)).collect();
        let given = GivenOptions::from_words(self, &words.context("an argument is not a text in UTF-8")?)?;
        if let Some(key) = given.last_of(&[OptionKey::Help, OptionKey::Version]) {
            print(&if key == OptionKey::Help { help_text(self) } else { version_line() })?;
            return Ok(ExitCode::SUCCESS);
        }
        let mut options = GivenOptions::from_variables(self, variable)?.overridden_by(given);
        options.settle_task_count()?;
        if matches!(self, Self::Sbatch | Self::Srun) {
            settings::apply_umask()?;
        }
        let mut call = Invocation { command: self, options, frontend };
        call.warn_all(&call.options.warnings);
        call.options.warnings.clear();
        let interval_secs = call.options.count(OptionKey::Iterate)?;
        loop {
            let status = self.execute(&call)?;
            let Some(seconds) = interval_secs.filter(|_| status == ExitCode::SUCCESS) else {
                return Ok(status);
            };
            print("\n")?;
            #[allow(clippy::disallowed_methods, reason = "the user has requested this pause")]
            std::thread::sleep(Duration::from_secs(seconds.into()));
        }
    }

    fn execute(self, call: &Invocation<'_>) -> Result<ExitCode> {
        match self {
            Self::Sacct => commands::sacct::run(call),
            Self::Sacctmgr => commands::sacctmgr::run(call),
            Self::Salloc => commands::salloc::run(call),
            Self::Sbatch => commands::sbatch::run(call),
            Self::Scancel => commands::scancel::run(call),
            Self::Scontrol => commands::scontrol::run(call),
            Self::Sinfo => commands::sinfo::run(call),
            Self::Squeue => commands::squeue::run(call),
            Self::Srun => commands::srun::run(call),
            Self::Sshare => commands::sshare::run(call),
        }
    }

    fn creates_jobs(self) -> bool {
        matches!(self, Self::Sbatch | Self::Srun | Self::Salloc)
    }

    fn report(self, error: impl Display) {
        print_diagnostic(&format!("{self}: error: {error}"));
    }
}

impl Display for SlurmCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_ascii_lowercase())
    }
}

/// Returns the output of `--version`. Programs expect exactly two words, of which distributions vary the first.
fn version_line() -> String {
    format!("slurm-meseta {SLURM_VERSION}\n")
}
