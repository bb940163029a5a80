//! B7c: arrays of the built-in scheduler, with a master and an agent as processes. The master stores its registry on disk.
//!
//! For comparison, the framework of B7, which stores nothing, runs as many tasks on the same cluster.

use std::io;
use std::path::Path;
use std::process::Command;

use libactor::Clock;

use super::launch_rate::BenchCluster;
use super::startup::idle::{Daemons, resident_mib};
use super::{Measurement, Results, Scale};
use crate::commands::{CommandError, random_seed};
use crate::runtime;

const QUEUED_TASKS: u64 = 100_000;
/// The tasks alternate between both schedulers in so many rounds, because the speed of a machine drifts.
const ROUNDS: u64 = 2;

pub(super) fn run(scale: Scale) -> Results {
    let directory = std::env::temp_dir().join(format!("meseta-bench-{:016x}", random_seed()?));
    let results = measure(if scale == Scale::Quick { 50 } else { 10_000 }, &directory);
    std::fs::remove_dir_all(&directory)?;
    results
}

fn measure(tasks: u64, directory: &Path) -> Results {
    let (program, clock) = (std::env::current_exe()?, Clock::real());
    let flags = ["--resources=cpus:100;mem:100000;disk:100000", "--isolation=posix/cpu,posix/mem"];
    let daemons = Daemons::start(&program, directory, &flags)?;
    let submit = |tasks: u64, flags: &[&str]| -> Result<f64, CommandError> {
        let (start, array) = (clock.now(), format!("--array=1-{tasks}"));
        let output = Command::new(&program)
            .args(["submit", "--master", &daemons.address, &array])
            .args(flags)
            .args(["--", "true"])
            .output()?;
        let failure = || {
            io::Error::other(
                String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned(),
            )
        };
        Ok(output.status.success().then(|| clock.now().since(start).as_secs_f64()).ok_or_else(failure)?)
    };
    let idle = resident_mib(daemons.master.id())?;
    // These tasks never fit, and wait during the whole benchmark.
    submit(QUEUED_TASKS, &["--cpus=1000"])?;
    let growth = resident_mib(daemons.master.id())? - idle;
    let (mut plain, mut array) = (0.0, 0.0);
    for _ in 0..ROUNDS {
        plain += runtime::block_on(BenchCluster::at(daemons.address.clone()).run_all(tasks))?.0.as_secs_f64();
        array += submit(tasks, &["--cpus=0.1", "--mem=32", "--wait"])?;
    }
    let result =
        |metric: &str, value, unit| Measurement::new("B7c", format!("{tasks} tasks"), metric, value, unit);
    Ok(vec![
        result("as an array", (ROUNDS * tasks) as f64 / array, "tasks/s"),
        result("by the framework of B7", (ROUNDS * tasks) as f64 / plain, "tasks/s"),
        result("time of the array, relative to that", array / plain, "times"),
        result(&format!("growth of the master for {QUEUED_TASKS} queued tasks"), growth, "MiB"),
    ])
}
