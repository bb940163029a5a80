//! Runs generated jobs without and with faults, and compares what their users see.

use std::collections::BTreeSet;
use std::sync::Mutex;

use cluster_sim::testbed::SimulatedTestbed;
use comparison::{Encounter, Observation, Scenario, compare, run_trial};
use libactor::panics::contain;

use crate::simulation::{number, seeds};

/// Number of times that the seeds must aim at each pair before all pairs must have occurred.
const COVERING_ROUNDS: usize = 2;

#[derive(Default)]
struct SeedReport {
    /// One line for each anomaly.
    anomalies: Vec<String>,
    /// The events that have led to the anomalies.
    stories: BTreeSet<String>,
    encounters: BTreeSet<Encounter>,
}

fn observe(scenario: &Scenario, seed: u64) -> Observation {
    let mut cluster = SimulatedTestbed::new(scenario, seed, number("MESETA_SIM_LINES").unwrap_or(0) as usize);
    let observation = run_trial(scenario, &mut cluster);
    cluster.trace().for_each(|line| println!("{line}"));
    observation
}

fn run(seed: u64) -> SeedReport {
    let scenario = Scenario::draw(seed);
    let reference = observe(&scenario.without_faults(), seed);
    let trial = observe(&scenario, seed);
    let mut report = SeedReport::default();
    for (title, observation) in [("without faults", &reference), ("with faults", &trial)] {
        for anomaly in compare(&scenario, &reference, observation) {
            report.anomalies.push(format!("seed {seed} {title}: {anomaly}"));
            report.stories.insert(format!(
                "seed {seed}, {} {title}:\n{}",
                anomaly.job,
                observation.story(&anomaly.job)
            ));
        }
    }
    SeedReport { encounters: trial.encounters, ..report }
}

/// Runs a seed, and prints its anomalies. The panic of a machine is one too.
fn run_and_print(seed: u64) -> SeedReport {
    let report = contain(|| run(seed)).unwrap_or_else(|panic| SeedReport {
        anomalies: vec![format!("seed {seed} panics: {}", panic.message)],
        ..SeedReport::default()
    });
    if !report.anomalies.is_empty() {
        let lines: Vec<&str> = report.anomalies.iter().chain(&report.stories).map(String::as_str).collect();
        let command = "cargo test-part meseta-cluster-sim faults_change";
        println!("{}\nrepeat with: MESETA_SIM_SEEDS={seed}..{} {command}\n", lines.join("\n"), seed + 1);
    }
    report
}

#[test]
fn faults_change_only_what_the_manual_allows() {
    let seeds = seeds(0..18);
    let total = seeds.clone().count();
    let remaining = Mutex::new(seeds);
    let failed = Mutex::new(BTreeSet::new());
    let missing = Mutex::new(BTreeSet::from_iter(Encounter::all()));
    let max_failures = number("MESETA_SIM_FAILURES").unwrap_or(3) as usize;
    let next = || remaining.lock().unwrap().next().filter(|_| failed.lock().unwrap().len() < max_failures);
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(2, usize::from) {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let report = run_and_print(seed);
                    missing.lock().unwrap().retain(|pair| !report.encounters.contains(pair));
                    failed.lock().unwrap().extend((!report.anomalies.is_empty()).then_some(seed));
                }
            });
        }
    });
    let missing = missing.into_inner().unwrap();
    let pairs = Encounter::all().len();
    let met = pairs - missing.len();
    println!("{met} of {pairs} pairs of a feature and a fault have occurred");
    assert_eq!(failed.into_inner().unwrap(), BTreeSet::new(), "these seeds have anomalies");
    assert!(met >= pairs.min(total / COVERING_ROUNDS), "the faults have missed these features: {missing:?}");
}

#[test]
fn seed_repeats_its_story() {
    let story = || observe(&Scenario::draw(1), 1).story("");
    assert_eq!(story(), story());
}
