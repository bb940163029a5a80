//! `meseta local start`, `status` and `stop`: a local cluster in the background.
//!
//! `start` runs `meseta local` as a child in a session of its own. The child closes its standard output when the
//! cluster is ready. `start` then shows what the child has written to its standard error, and exits.

use std::fs::File;
use std::io::{self, Seek as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use cli::exit::{ExitError, UNREACHABLE};
use cli::output::{pause, print, print_error};
use client::contexts::local_cluster_directory;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, dup2_stderr, dup2_stdout, setsid};

use super::directory::{self, ClusterDirectory, LOCK_FILE, open_if_locked, running_cluster};
use super::flags::{self, LocalFlags};
use super::remembered::RememberedFlags;
use super::summary::LocalSummary;
use crate::flags::invalid;

/// Environment variable that marks the child of `start`.
const CHILD_VARIABLE: &str = "MESETA_LOCAL_IN_BACKGROUND";
/// Time between two checks whether a cluster has stopped. A wait for its lock could have no timeout.
const STOP_INTERVAL: Duration = Duration::from_millis(50);
/// Number of these checks, which take two minutes.
const STOP_CHECKS: u32 = 2400;

/// Returns the definition of `start` for the help. It has the flags of `meseta local`.
pub fn start_command() -> clap::Command {
    LocalFlags::augment_args(clap::Command::new("start"))
        .about("Start a persistent cluster in the background")
        .override_usage("meseta local start [flags]")
        .after_help(None::<&str>)
        .mut_args(|flag| if flag.get_help_heading() == Some("Task") { flag.hide(true) } else { flag })
}

/// Starts a cluster in the background unless it runs already, and waits until it is ready.
///
/// # Errors
/// A flag is invalid, or the process cannot be started.
pub fn start(arguments: &[String]) -> Result<ExitCode> {
    let given = flags::load(arguments)?;
    let flags: LocalFlags = given.parse()?;
    if flags.task.run.is_some() {
        return Err(invalid("run", "start the cluster without it, and then use 'meseta run'").into());
    }
    let work_dir = work_dir_or_default(flags.work_dir.clone())?;
    if let Some(summary) = running_cluster(&work_dir)? {
        print_error("local", "the cluster is already running; to change its flags, stop it first");
        show(&summary, flags.json, &work_dir);
        return Ok(ExitCode::SUCCESS);
    }
    let remembered = RememberedFlags::read(&work_dir, &given)?;
    if let Some(notice) = remembered.notice().filter(|_| !flags.json) {
        print(&notice);
    }
    // Not a pipe, because the processes that the child starts keep it open.
    let mut messages = tempfile::tempfile()?;
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("local").args(remembered.arguments()).env(CHILD_VARIABLE, "1");
    if flags.work_dir.is_none() {
        command.arg("--work_dir").arg(&work_dir);
    }
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(messages.try_clone()?);
    let mut child = command.spawn()?;
    let announcement = io::read_to_string(child.stdout.take().context("the cluster has no output")?)?;
    messages.rewind()?;
    io::copy(&mut messages, &mut io::stderr())?;
    if announcement.is_empty() {
        let status = child.wait()?;
        if status.code() == Some(1) {
            // The child has printed the reason.
            return Ok(ExitCode::FAILURE);
        }
        bail!("the cluster has ended during its start ({status})");
    }
    remembered.store_with(&given)?;
    show(
        &running_cluster(&work_dir)?.context("the cluster has ended right after its start")?,
        flags.json,
        &work_dir,
    );
    Ok(ExitCode::SUCCESS)
}

fn is_child_of_start() -> bool {
    std::env::var_os(CHILD_VARIABLE).is_some()
}

/// Protects a cluster in the background from the signals of the user's terminal.
pub(super) fn leave_terminal() -> io::Result<()> {
    if is_child_of_start() {
        setsid()?;
    }
    Ok(())
}

/// Lets `start` exit. The log of a cluster in the background continues only in its work directory.
pub(super) fn release_starter() -> io::Result<()> {
    if is_child_of_start() {
        let null = File::options().write(true).open("/dev/null")?;
        dup2_stderr(&null)?;
        dup2_stdout(&null)?;
    }
    Ok(())
}

/// Logs the error that ends a cluster in the background, where nobody sees it printed.
pub(super) fn log_failure(error: &anyhow::Error) {
    if is_child_of_start() {
        tracing::error!("{error}");
        crate::process::log_store::STORE.wait_for_write();
    }
}

fn work_dir_or_default(given: Option<PathBuf>) -> Result<PathBuf> {
    given.or_else(local_cluster_directory).context("the cluster needs a directory; set HOME or --work_dir")
}

/// Returns the command line of a verb for the cluster in a directory.
fn command_line(verb: &str, work_dir: &Path) -> String {
    if local_cluster_directory().as_deref() == Some(work_dir) {
        format!("meseta local {verb}")
    } else {
        format!("meseta local {verb} --work_dir={}", work_dir.display())
    }
}

fn show(summary: &LocalSummary, as_json: bool, work_dir: &Path) {
    summary.print(as_json, &format!("Stop it with '{}'.", command_line("stop", work_dir)));
}

/// Show whether the cluster in the background is running, and its address.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct LocalStatusFlags {
    /// Directory of the cluster (default: ~/.local/state/meseta/local).
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    /// Print one line of JSON.
    #[arg(long)]
    json: bool,
}

impl LocalStatusFlags {
    /// Prints the summary of the cluster.
    ///
    /// # Errors
    /// The cluster is not running.
    pub fn run(self) -> Result<ExitCode> {
        let work_dir = work_dir_or_default(self.work_dir)?;
        let Some(summary) = running_cluster(&work_dir)? else {
            let start = command_line("start", &work_dir);
            let message = format!("no cluster is running in the background; start one with '{start}'");
            return Err(ExitError::new(UNREACHABLE, message).into());
        };
        show(&summary, self.json, &work_dir);
        Ok(ExitCode::SUCCESS)
    }
}

/// Stop the cluster in the background, and all its tasks.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct LocalStopFlags {
    /// Directory of the cluster (default: ~/.local/state/meseta/local).
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    /// Also delete its jobs, secrets, volumes, images and logs.
    #[arg(long)]
    delete: bool,
}

impl LocalStopFlags {
    /// Stops the cluster if it runs, and waits for the end of its tasks.
    ///
    /// # Errors
    /// The cluster does not stop, or its files cannot be deleted.
    pub fn run(self) -> Result<ExitCode> {
        let work_dir = work_dir_or_default(self.work_dir)?;
        let was_running = stop(&work_dir)?;
        if was_running {
            // Opening the directory removes the networks that the tasks have left.
            ClusterDirectory::of_stopped_cluster(&work_dir)?;
        }
        print(if was_running {
            "The local cluster has stopped.\n"
        } else {
            "No cluster is running in the background.\n"
        });
        if self.delete && work_dir.join(LOCK_FILE).exists() {
            directory::delete(&work_dir)?;
            print(&format!("Deleted the state in {}.\n", work_dir.display()));
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Returns whether a cluster was running. A cluster that is starting is stopped as soon as it is ready.
fn stop(work_dir: &Path) -> Result<bool> {
    let mut signaled = None;
    for _ in 0..STOP_CHECKS {
        if open_if_locked(&work_dir.join(LOCK_FILE))?.is_none() {
            return Ok(signaled.is_some());
        }
        if signaled.is_none()
            && let Some(LocalSummary { pid, .. }) = running_cluster(work_dir)?
        {
            kill(Pid::from_raw(pid.try_into()?), Signal::SIGTERM).context("cannot stop the cluster")?;
            signaled = Some(pid);
        }
        pause(STOP_INTERVAL);
    }
    match signaled {
        Some(pid) => bail!("the cluster does not stop; end it with 'kill -9 {pid}'"),
        None => bail!("another 'meseta local' uses {}; end that process", work_dir.display()),
    }
}
