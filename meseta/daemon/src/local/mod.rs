//! `meseta local`: a master and some agents in one process, and optionally one task.
//!
//! `cluster` starts the daemons in a `directory`, and the `summary` describes them to the user. `background` has the
//! verbs `start`, `status` and `stop`, and `remembered` keeps the flags of `start`.
//!
//! # A stop is a reboot
//! An agent that unregisters loses its ID, to which the volumes of jobs are tied. So a cluster with kept state simply
//! ends, and its executors stop their tasks after a recovery timeout of one second. Each start has a new boot ID, so
//! schedulers replace those tasks without counting a failure. `meseta local stop`, `kill -9` and a real reboot thus
//! share one path of recovery.
//!
//! The files with the address and the process ID count only while the cluster holds a lock on them, so they cannot
//! become stale.

mod background;
mod cluster;
mod directory;
mod flags;
mod remembered;
mod summary;

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use api::job_file::Workplace;
use cli::tasks::{JobSignals, LocalRun, run_local};
use containerizer::host::rootless;
use nix::unistd::geteuid;

pub use self::background::{LocalStatusFlags, LocalStopFlags, start, start_command};
use self::cluster::LocalCluster;
use self::directory::ClusterDirectory;
pub use self::flags::LocalFlags;
use self::summary::LocalSummary;
use crate::flags::{FlagValues, invalid};
use crate::node::report::{self, ProcessInfo};
use crate::process;
use crate::process::logging::{self, LogControl};
use crate::process::signals::{HangupSignal, TerminationSignals};
use crate::program::Program;

/// Time in which all agents must register.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs a cluster until its task or a signal ends it.
///
/// # Errors
/// The cluster cannot start.
pub fn run(arguments: &[String], program: &Program) -> Result<ExitCode> {
    let values = flags::load(arguments)?;
    serve(&values, program).map_err(|error| values.explain(error))
}

fn serve(values: &FlagValues, program: &Program) -> Result<ExitCode> {
    let mut flags: LocalFlags = values.parse()?;
    flags.scheduler.check()?;
    let workplace = *flags.scheduler.workplace.get_or_insert(Workplace::Shared);
    if flags.task.run.is_some() && workplace == Workplace::Upload {
        return Err(invalid("workplace", "--run uploads nothing; choose shared or sandbox").into());
    }
    if flags.task.run.is_some() && !flags.scheduler.jobs {
        return Err(invalid("run", "it needs the scheduler of jobs; remove --no-jobs").into());
    }
    if flags.task.run.is_some() && flags.json {
        return Err(invalid("json", "with --run, the output is that of the task; remove one of them").into());
    }
    background::leave_terminal()?;
    let listen = flags.listen_config()?;
    let log = logging::start(&flags.log_level()?, &flags.log_output, "local")?;
    report::log_flag_warnings(values);
    let info = ProcessInfo::new(values, flags.log_output.file("local"));
    let directory = ClusterDirectory::new(flags.work_dir.clone())?;
    let limits = gain_privileges(&flags)?;
    let start = async {
        libactor::task::retain_blocking_thread();
        LocalCluster::start(&flags, listen, directory.path(), &info, &log, program).await
    };
    // In both cases, the handlers are installed first, so that a signal during the start leaves nothing
    // behind.
    process::block_on(async {
        let Some(command) = &flags.task.run else {
            let terminate = TerminationSignals::listen()?;
            let hangup = HangupSignal::listen()?;
            let cluster = start.await?;
            let result = tokio::select! {
                () = wait_for_end(terminate, hangup, &log) => Ok(ExitCode::SUCCESS),
                Err(error) = announce(&cluster, &flags, &directory, limits) => Err(error),
                error = cluster.failure() => Err(error),
            };
            cluster.stop().await;
            return result.inspect_err(background::log_failure);
        };
        let signals = JobSignals::listen()?;
        let cluster = start.await?;
        let task = LocalRun {
            master: cluster.master_address().to_string(),
            command: command.clone(),
            resources: flags.task.task_resources.resources.clone(),
            is_shared: workplace == Workplace::Shared,
            verbose: flags.task.verbose,
        };
        let result = run_local(task, signals).await;
        cluster.stop().await;
        // A failed start is printed without its causes, but the errors of commands need them.
        result.map_err(|error| anyhow!("{error:#}"))
    })
}

/// Enters a user namespace if this process needs one for images. It must have no other threads yet. Returns a sentence
/// about the remaining limits.
fn gain_privileges(flags: &LocalFlags) -> Result<Option<String>> {
    let is_single_task = flags.task.run.is_some() && flags.work_dir.is_none();
    if geteuid().is_root() || is_single_task {
        return Ok(None);
    }
    let requested = flags.provisioner()?.user_namespaces;
    if requested != Some(false) {
        flags.guests.prepare_for_namespace().map_err(|error| anyhow!("cannot start a process: {error}"))?;
    }
    let images = match (requested != Some(false)).then(rootless::enter) {
        None => ", and images cannot run (--user_namespaces=off)".to_owned(),
        Some(Ok(namespace)) if namespace.has_single_id => ", and images cannot switch users".to_owned(),
        Some(Ok(_)) => String::new(),
        Some(Err(error)) if requested == Some(true) => bail!("--user_namespaces=on: {error}"),
        Some(Err(error)) => format!(", and images cannot run ({error})"),
    };
    Ok(Some(format!(
        "Without root, CPU and memory limits are not enforced{images}; see 'meseta help start/laptop'."
    )))
}

/// Waits until the cluster can run tasks, and then reports that to the user and to other commands.
async fn announce(
    cluster: &LocalCluster,
    flags: &LocalFlags,
    directory: &ClusterDirectory,
    limits: Option<String>,
) -> Result<()> {
    if flags.work_dir.is_some() {
        directory.store_log();
    }
    let registered = tokio::time::timeout(REGISTRATION_TIMEOUT, cluster.registered()).await;
    registered.context("the agents have not registered; --logging_level=INFO shows why")?;
    // Raised after the launcher has started: containers get the limit with which the cluster was started.
    process::raise_open_file_limit();
    let summary = LocalSummary::new(cluster.master_address(), flags, directory.path(), limits);
    directory.publish(&summary)?;
    summary.print(flags.json, "Press Ctrl-C to stop it.");
    Ok(background::release_starter()?)
}

/// Waits for a signal that ends the cluster. SIGHUP ends it if its terminal was closed, and otherwise reopens
/// the log file.
async fn wait_for_end(mut terminate: TerminationSignals, mut hangup: HangupSignal, log: &LogControl) {
    let has_terminal = io::stdin().is_terminal() && !hangup.is_ignored();
    loop {
        tokio::select! {
            _ = terminate.next() => return,
            () = hangup.next() => {}
        }
        if has_terminal {
            return;
        }
        log.reopen();
    }
}
