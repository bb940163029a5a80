//! Simulation of whole clusters with random frameworks, tasks and faults, for many seeds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use cluster_sim::SimulatedCluster;
use cluster_sim::history::ExcuseCounts;
use libactor::panics::contain;
use protocol::TaskState;

/// Seeds of an ordinary run. `MESETA_SIM_SEEDS` overrides them with their number, or with a range such as
/// `1000..2000`.
const SEEDS: Range<u64> = 0..8;

/// Number of seeds from which on a run must reach all states and events. The nightly tests run more.
const COVERING_SEEDS: u64 = 110;
/// The clusters of one in so many seeds have reservations, volumes and quotas.
const STATEFUL_EVERY: u64 = 3;
/// Number of trace lines that are printed for a failure; `MESETA_SIM_LINES` overrides it.
const LINES: usize = 80;

pub(crate) fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

pub(crate) fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("MESETA_SIM_SEEDS") else { return default };
    let parsed = match text.split_once("..") {
        Some((from, to)) => from.parse().and_then(|from| Ok(from..to.parse()?)),
        None => text.parse().map(|number| 0..number),
    };
    parsed.unwrap_or_else(|_| panic!("MESETA_SIM_SEEDS must be a number or a range such as 1000..2000"))
}

/// Runs one seed. Returns the hash of the trace, or the message of the check that failed.
fn run(seed: u64, keep: usize) -> (SimulatedCluster, Result<u64, String>) {
    // Machines do not recover yet if a connection breaks in one direction only. MESETA_SIM_APART=1 simulates
    // this.
    let build =
        if seed.is_multiple_of(STATEFUL_EVERY) { SimulatedCluster::stateful } else { SimulatedCluster::new };
    let mut cluster = build(seed, keep, number("MESETA_SIM_APART").is_none());
    let result = contain(|| {
        cluster.run();
        cluster.sim().trace().hash()
    });
    (cluster, result.map_err(|panic| panic.message))
}

/// Describes a failure: how to repeat it, and the last lines of the trace.
fn describe_failure(seed: u64, why: &str) -> String {
    let keep = number("MESETA_SIM_LINES").map_or(LINES, |lines| lines as usize);
    let (cluster, _) = run(seed, keep);
    let tail: Vec<&str> = cluster.sim().trace().lines().collect();
    format!(
        "seed {seed}: {why}\n{}\nrepeat with: MESETA_SIM_SEED={seed} cargo test-part meseta-cluster-sim sim_replay -- --ignored --nocapture\n",
        tail.join("\n")
    )
}

#[test]
fn invariants_hold_in_every_simulated_cluster() {
    let seeds = seeds(SEEDS);
    let total = seeds.end.saturating_sub(seeds.start);
    let next = AtomicU64::new(seeds.start);
    let reported_states = std::sync::Mutex::new(BTreeMap::<TaskState, usize>::new());
    let counters = std::sync::Mutex::new(BTreeMap::<&str, u64>::new());
    let excuses = std::sync::Mutex::new(ExcuseCounts::default());
    let failures = std::sync::Mutex::new(Vec::new());
    // A bug usually breaks many seeds, and the first ones are enough to find it.
    let max_failures = number("MESETA_SIM_FAILURES").unwrap_or(3) as usize;
    let workers = std::thread::available_parallelism().map_or(2, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || failures.lock().unwrap().len() >= max_failures {
                        return;
                    }
                    let (cluster, result) = run(seed, 0);
                    if let Err(why) = result {
                        failures.lock().unwrap().push((seed, why));
                    }
                    for (event, times) in cluster.counters() {
                        *counters.lock().unwrap().entry(event).or_default() += times;
                    }
                    excuses.lock().unwrap().add(&cluster.excuses());
                    for store in cluster.stores() {
                        for task in store.borrow().tasks.values() {
                            for state in &task.reported_states {
                                *reported_states.lock().unwrap().entry(*state).or_default() += 1;
                            }
                        }
                    }
                }
            });
        }
    });
    println!("{}", excuses.into_inner().unwrap());
    let mut failures = failures.into_inner().unwrap();
    failures.sort();
    for (seed, why) in &failures {
        println!("seed {seed}: {why}");
    }
    if let Some((seed, why)) = failures.first() {
        panic!("{} seeds fail; the first one:\n{}", failures.len(), describe_failure(*seed, why));
    }
    let reported_states = reported_states.into_inner().unwrap();
    let counters = counters.into_inner().unwrap();
    println!(
        "{total} seeds; number of tasks that have reached each state: {reported_states:?}; {counters:?}"
    );
    use TaskState::*;
    for state in [Finished, Failed, Killed, Error, Lost, Dropped, Gone, Unreachable] {
        assert!(
            total < COVERING_SEEDS || reported_states.contains_key(&state),
            "no task has reached {state}: the simulation covers too little"
        );
    }
    for event in ["RESERVE", "UNRESERVE", "CREATE", "DESTROY", "changed quotas"] {
        assert!(
            total < COVERING_SEEDS || counters.contains_key(event),
            "the simulation does not cover: {event}"
        );
    }
    for (event, times) in counters {
        assert!(
            total < COVERING_SEEDS || times >= total / 4,
            "{event}: only {times}, so the simulation covers too little"
        );
    }
}

#[test]
fn simulation_is_reproducible() {
    let hashes: Vec<u64> =
        [1, 1, 2].into_iter().map(|seed| run(seed, 0).1.expect("the invariants must hold")).collect();
    assert_eq!(hashes[0], hashes[1]);
    assert_ne!(hashes[0], hashes[2]);
}

/// Runs the seed in `MESETA_SIM_SEED`, and prints the trace if it fails.
#[test]
#[ignore = "manual: replays the seed in MESETA_SIM_SEED"]
fn sim_replay() {
    let seed = number("MESETA_SIM_SEED").expect("MESETA_SIM_SEED must be set");
    let (_, result) = run(seed, 0);
    match result {
        Ok(hash) => println!("seed {seed} passes, trace {hash:016x}"),
        Err(why) => panic!("{}", describe_failure(seed, &why)),
    }
}

#[test]
fn jobs_converge_to_their_files_after_faults() {
    run_with_jobs(SimulatedCluster::with_jobs);
}

#[test]
fn services_follow_their_load_agents_and_secrets_after_faults() {
    for (event, times) in run_with_jobs(SimulatedCluster::with_services) {
        let is_own = ["decisions of the autoscaler", "rotations", "migrations"].contains(&event);
        assert!(!is_own || times > 0, "the simulation does not cover: {event}");
    }
}

#[test]
fn nothing_crosses_between_teams_and_honest_work_runs() {
    let counters = run_with_jobs(|seed, keep| SimulatedCluster::with_teams(seed, keep, None));
    for event in ["attacks", "honest tasks", "reservations and volumes"] {
        assert!(counters.get(event) > Some(&0), "the simulation does not cover: {event}");
    }
}

/// Runs clusters with the scheduler of jobs, and returns the sums of their counters.
fn run_with_jobs(build: fn(u64, usize) -> SimulatedCluster) -> BTreeMap<&'static str, u64> {
    let mut failed = Vec::new();
    let mut counters = BTreeMap::<&str, u64>::new();
    let mut excuses = ExcuseCounts::default();
    for seed in seeds(0..3) {
        let mut cluster = build(seed, number("MESETA_SIM_LINES").unwrap_or(0) as usize);
        if contain(|| cluster.run()).is_err() {
            cluster.sim().trace().lines().for_each(|line| println!("{line}"));
            failed.push(seed);
        }
        cluster.counters().into_iter().for_each(|(name, count)| *counters.entry(name).or_default() += count);
        excuses.add(&cluster.excuses());
    }
    println!("{counters:?}\n{excuses}");
    assert_eq!(failed, [0; 0], "repeat a seed with MESETA_SIM_SEEDS=N..N+1 and MESETA_SIM_LINES=200");
    counters
}
