//! B16: time of a whole `meseta local --run=true`, size of the program, and costs of idle daemons.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::ensure;
use libactor::Clock;

use crate::daemons::Daemons;
use crate::measurement::{Measurement, Results};
use crate::measurement::{median, millis};
use crate::setup::in_temporary_directory;
use crate::setup::{Scale, Setup};

pub(crate) fn run(setup: &Setup) -> Results {
    let program = setup.program()?;
    let is_quick = setup.scale == Scale::Quick;
    let runs = if is_quick { 5 } else { 25 };
    let times = (0..runs).map(|_| time_of_local_run(program)).collect::<Result<Vec<_>, _>>()?;
    let size = std::fs::metadata(program)?.len() as f64 / 1e6;
    let metric = format!("`meseta local --run=true`, median of {runs}");
    let mut results = vec![
        result(&metric, millis(median(times.clone())), "ms").with_percentiles(times),
        result("size of the program", size, "MB"),
    ];
    let idle = Duration::from_secs(if is_quick { 8 } else { 30 });
    results.extend(in_temporary_directory(|directory| measure_idle(program, directory, idle))?);
    Ok(results)
}

fn result(metric: &str, value: f64, unit: &'static str) -> Measurement {
    Measurement::new("B16", "one machine", metric, value, unit)
}

fn time_of_local_run(program: &Path) -> anyhow::Result<Duration> {
    let clock = Clock::real();
    let start = clock.now();
    let arguments = ["local", "--run=true", "--logging_level=ERROR"];
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output()?;
    let elapsed = clock.now().since(start);
    ensure!(
        output.status.success(),
        "'meseta local --run=true' has failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(elapsed)
}

/// Measures a master and an agent that is registered with it, together with their helper processes.
fn measure_idle(program: &Path, directory: &Path, time: Duration) -> Results {
    let daemons = Daemons::start(program, directory, &[])?;
    let Daemons { master, agent, .. } = &daemons;
    let master_before = master.cpu_time()?;
    let agent_before = agent.cpu_time()?;
    #[expect(clippy::disallowed_methods, reason = "the daemons are observed for a fixed time")]
    std::thread::sleep(time);
    let percent = |used: Duration| used.div_duration_f64(time) * 100.0;
    let mut results = vec![
        result("idle master: resident memory", master.resident_mib()?, "MiB"),
        result("idle agent: resident memory", agent.resident_mib()?, "MiB"),
        result("idle master: CPU", percent(master.cpu_time()?.saturating_sub(master_before)), "% of a core"),
        result("idle agent: CPU", percent(agent.cpu_time()?.saturating_sub(agent_before)), "% of a core"),
    ];
    let helpers = agent.private_mib_of_descendants()?;
    if !helpers.is_empty() {
        let metric = format!("idle agent: private memory of helper processes ({})", helpers.len());
        results.push(result(&metric, helpers.iter().sum(), "MiB"));
    }
    daemons.stop()?;
    Ok(results)
}
