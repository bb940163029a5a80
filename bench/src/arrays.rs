//! B7c: arrays of the built-in scheduler, with a master and an agent as processes. The master stores its registry on disk.
//!
//! For comparison, the framework of B7, which stores nothing, runs as many tasks on the same cluster.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use libactor::Clock;

use crate::daemons::Daemons;
use crate::framework::TaskRunner;
use crate::measurement::{Measurement, Results};
use crate::setup::in_temporary_directory;
use crate::setup::{Scale, Setup};

const QUEUED_TASKS: usize = 100_000;
/// The tasks alternate between both schedulers in so many rounds, because the speed of a machine drifts.
const ROUNDS: usize = 2;

pub(crate) fn run(setup: &Setup) -> Results {
    let tasks = if setup.scale == Scale::Quick { 50 } else { 10_000 };
    in_temporary_directory(|directory| measure(setup.program()?, tasks, directory))
}

fn measure(program: &Path, tasks: usize, directory: &Path) -> Results {
    let flags = ["--resources=cpus:100;mem:100000;disk:100000", "--isolation=posix/cpu,posix/mem"];
    let daemons = Daemons::start(program, directory, &flags)?;
    let idle = daemons.master.resident_mib()?;
    // These tasks never fit, and wait during the whole benchmark.
    submit(program, &daemons.address, QUEUED_TASKS, &["--cpus=1000"])?;
    let growth = daemons.master.resident_mib()? - idle;
    let mut plain = Duration::ZERO;
    let mut array = Duration::ZERO;
    for _ in 0..ROUNDS {
        plain += TaskRunner::new(&daemons.address, None).run_all(tasks)?.elapsed;
        array += submit(program, &daemons.address, tasks, &["--cpus=0.1", "--mem=32", "--wait"])?;
    }
    daemons.stop()?;

    let result =
        |metric: &str, value, unit| Measurement::new("B7c", format!("{tasks} tasks"), metric, value, unit);
    let rate = |time: Duration| (ROUNDS * tasks) as f64 / time.as_secs_f64();
    Ok(vec![
        result("as an array", rate(array), "tasks/s"),
        result("by the framework of B7", rate(plain), "tasks/s"),
        result("time of the array, relative to that", array.div_duration_f64(plain), "times"),
        result(&format!("growth of the master for {QUEUED_TASKS} queued tasks"), growth, "MiB"),
    ])
}

/// Submits an array of `true`, and returns the time until the command has exited.
fn submit(program: &Path, master: &str, tasks: usize, flags: &[&str]) -> anyhow::Result<Duration> {
    let clock = Clock::real();
    let start = clock.now();
    let output = Command::new(program)
        .args(["submit", "--master", master, &format!("--array=1-{tasks}")])
        .args(flags)
        .args(["--", "true"])
        .output()?;
    ensure!(
        output.status.success(),
        "'meseta submit' has failed: {}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(clock.now().since(start))
}
