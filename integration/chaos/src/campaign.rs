//! Runs seeds side by side, and adds up their reports.

use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};

use crate::seed::{self, REPORT_FILE, SeedOutcome, Toolkit};
use crate::{ChaosFlags, system};

/// Time between the starts of the first clusters, because a start is the most expensive part of a trial.
const START_INTERVAL: Duration = Duration::from_secs(3);

fn choose_seeds(flags: &ChaosFlags) -> Result<Range<u64>> {
    let first = flags.seed.unwrap_or(SystemTime::UNIX_EPOCH.elapsed()?.as_secs());
    let mut seeds = first..first;
    let mut faults = 0;
    while faults < flags.faults {
        faults += match flags.bank {
            Some(_) => crate::bank::FAULTS_PER_SEED,
            None => seed::scenario(seeds.end, flags.extra_faults).fault_count(),
        };
        seeds.end += 1;
    }
    Ok(seeds)
}

pub(crate) fn run(flags: &ChaosFlags) -> Result<()> {
    let tools = Toolkit::find(flags)?;
    let seeds = choose_seeds(flags)?;
    println!("seeds {seeds:?} on {} clusters", flags.clusters);
    let start = Instant::now();
    let clusters = flags.clusters.get().min(seeds.clone().count());
    let remaining = Mutex::new(seeds);
    let reports = Mutex::new(BTreeMap::new());
    let next = || remaining.lock().expect("no thread must panic").next();
    std::thread::scope(|scope| {
        for _ in 0..clusters {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let report = run_seed(seed).unwrap_or_else(|error| SeedOutcome::of_failure(&error));
                    let mut reports = reports.lock().expect("no thread must panic");
                    println!(
                        "{:5} s: seed {seed} has {} faults and {} anomalies",
                        start.elapsed().as_secs(),
                        report.faults.len(),
                        report.anomalies.len()
                    );
                    if !report.anomalies.is_empty() {
                        println!("{}\n{}", report.anomalies.join("\n"), report.details.join("\n"));
                        println!("repeat with: {}\n", repeat_command(flags, &tools, seed));
                    }
                    reports.insert(seed, report);
                }
            });
            std::thread::sleep(START_INTERVAL);
        }
    });
    summarize(flags, &reports.into_inner().expect("no thread must panic"))
}

fn repeat_command(flags: &ChaosFlags, tools: &Toolkit, seed: u64) -> String {
    let mut command =
        format!("cargo xtask chaos --seed={seed} --faults=1 --extra_faults={}", flags.extra_faults);
    command += &format!(" --program={}", tools.program.display());
    command.extend(flags.bank.map(|store| format!(" --bank={store:?}").to_lowercase()));
    command
}

/// Runs a seed in a new directory, which remains if the seed has an anomaly.
fn run_seed(seed: u64) -> Result<SeedOutcome> {
    let directory = tempfile::Builder::new().prefix(&format!("meseta-chaos-{seed}-")).tempdir()?;
    std::fs::set_permissions(directory.path(), std::fs::Permissions::from_mode(0o755))?;
    let mut report =
        run_isolated(seed, directory.path()).unwrap_or_else(|error| SeedOutcome::of_failure(&error));
    if let Err(error) = system::remove_cgroups(&seed::cgroup_prefix(directory.path())) {
        report.add_failure(&error);
    }
    if !report.anomalies.is_empty() {
        report.details.push(format!("the logs are in {}", directory.keep().display()));
    }
    Ok(report)
}

fn run_isolated(seed: u64, directory: &Path) -> Result<SeedOutcome> {
    let log_path = directory.join("log");
    let log = File::create(&log_path)?;
    // The shell is the first process of the namespace and reaps orphans. All other processes end with it.
    // Linux divides the processors among sessions, so a session of its own shields the cluster from other load.
    let status = Command::new("setsid")
        .args(["setpriv", "--pdeathsig=KILL", "unshare", "--mount", "--pid", "--kill-child", "--mount-proc"])
        .args(["sh", "-c", r#""$@"; exit $?"#, "init"])
        .arg(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .args([&format!("--seed={seed}"), "--inside"])
        .arg(directory)
        .stdout(log.try_clone()?)
        .stderr(log)
        .status()
        .context("cannot run setsid")?;
    ensure!(status.success(), "{status}\n{}", std::fs::read_to_string(log_path)?);
    Ok(serde_json::from_slice(&std::fs::read(directory.join(REPORT_FILE))?)?)
}

fn print_counts<'r>(title: &str, names: impl Iterator<Item = &'r String>) {
    let mut counts = BTreeMap::<_, usize>::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    println!("\n{title}:");
    for (name, count) in counts {
        println!("{count:6} {name}");
    }
}

/// Prints the counts and the anomalies of a run. Fails if there are anomalies.
fn summarize(flags: &ChaosFlags, reports: &BTreeMap<u64, SeedOutcome>) -> Result<()> {
    let sum = |count: fn(&SeedOutcome) -> usize| reports.values().map(count).sum::<usize>();
    print_counts("Faults by kind", reports.values().flat_map(|report| &report.faults));
    print_counts("Forms of the kinds that have several", reports.values().flat_map(|report| &report.forms));
    print!("\n{} faults in {} seeds. ", sum(|report| report.faults.len()), reports.len());
    if flags.bank.is_some() {
        println!("{} calls were checked.", sum(|report| report.calls));
    } else {
        println!(
            "{} began while programs ran, and {} of those hit the masters or the host of a program.",
            sum(|report| report.faults_during_work),
            sum(|report| report.faults_on_work)
        );
        println!(
            "{} runs of programs and {} writes to the store were checked.",
            sum(|report| report.runs),
            sum(|report| report.store_writes)
        );
    }
    let anomalies = sum(|report| report.anomalies.len());
    println!("{anomalies} anomalies");
    for (seed, report) in reports {
        for anomaly in &report.anomalies {
            println!("seed {seed} {anomaly}");
        }
    }
    ensure!(anomalies == 0, "the run has anomalies");
    Ok(())
}
