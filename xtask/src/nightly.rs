//! `cargo xtask nightly`: the tests that take hours.

use std::process::Command;

use crate::catalog::{Catalog, Level};
use crate::process::{self, cargo, cargo_has, workspace};
use crate::runner::{RunMode, filtered_test_command, set_default, test_command};
use crate::{TaskError, install};

/// A part of the nightly run that can be selected by name.
#[derive(Debug)]
struct NightlyPart {
    name: &'static str,
    run: fn() -> Result<(), TaskError>,
}

const PARTS: &[NightlyPart] = &[
    NightlyPart { name: "seeds", run: seeds },
    NightlyPart { name: "comparison", run: comparison },
    NightlyPart { name: "drills", run: drills },
    NightlyPart { name: "upgrade", run: || crate::upgrades::test(&[]) },
    NightlyPart { name: "chaos", run: || crate::chaos::run(&["--faults=1000", "--clusters=16"]) },
    NightlyPart { name: "actor-services", run: actor_services },
    NightlyPart { name: "fuzz", run: fuzz },
    NightlyPart { name: "programs", run: programs },
    NightlyPart { name: "projects", run: projects },
    NightlyPart { name: "servers", run: || crate::server_tests::run(&[]) },
    NightlyPart { name: "old-kernel", run: old_kernel },
    NightlyPart { name: "as-root", run: crate::system_tests::run_others_as_root },
    NightlyPart { name: "libactor", run: libactor },
    NightlyPart { name: "release", run: crate::dist::test },
    NightlyPart { name: "benchmarks", run: benchmarks },
];

/// Number of seeds of each simulation, and of cases of each property.
const SEEDS: u64 = 5_000;

/// Number of seeds for which jobs run without and with faults.
const COMPARED_SEEDS: u64 = 10_000;

/// Filters for the tests that read `MESETA_SIM_SEEDS`.
const SIMULATIONS: &[&str] = &[
    "simulation::",
    "replication::tests::random::",
    "core::chaos::",
    "every_actor_runs_once",
    "while_gpus_and_daemons_fail",
];

/// Filters for the slow property tests, of which `cargo test` runs only a few cases.
const PROPERTIES: &[&str] = &[
    "allocator_matches_its_model",
    "removing_the_named_causes",
    "random_gangs::",
    "random_offers::",
    "random_plans::",
];

/// Filters for the tests that also run with only the system calls of an old kernel.
const ON_OLD_KERNEL: &[&str] = &[
    "container_recovery::",
    "daemons::",
    "escapes::",
    "host_paths::",
    "isolation::",
    "agents::restarts::",
    "images::boundary::",
    "pods::recovery::",
    "pods::sessions::",
    "pods::volumes::",
];

/// The sets of features with which libactor must compile, besides all of them together.
const LIBACTOR_FEATURES: &[&str] =
    &["", "http", "libprocess", "encryption", "authority", "passwords", "tls", "sim", "http,tls"];

/// Time for each fuzz target, in seconds.
const FUZZ_SECONDS: &str = "600";

/// Tests that inject faults into real processes and files, with the variable that sets their number of rounds.
#[derive(Debug)]
struct FaultDrill {
    filter: &'static str,
    variable: &'static str,
    rounds: u64,
}

const DRILLS: &[FaultDrill] = &[
    FaultDrill { filter: "agents::crashes::", variable: "MESETA_AGENT_KILLS", rounds: 200 },
    FaultDrill { filter: "agents::corruption::", variable: "MESETA_CORRUPTIONS", rounds: 300 },
    FaultDrill {
        filter: "tasks_continue_when_the_leader_fails",
        variable: "MESETA_DRILL_ROUNDS",
        rounds: 60,
    },
    FaultDrill { filter: "::tests::crash::", variable: "DISK_ROUNDS", rounds: 50 },
    FaultDrill { filter: "::tests::crash::", variable: "DISK_TRIALS", rounds: 500 },
    FaultDrill { filter: "mutations::", variable: "LIBACTOR_MUTATED_FRAMES", rounds: 500_000 },
    FaultDrill { filter: "subscribers_that_do_not_read", variable: "MESETA_SUBSCRIBERS", rounds: 60 },
    FaultDrill { filter: "no_sequence_of_requests", variable: "MESETA_RANDOM_REQUESTS", rounds: 6000 },
];

/// Runs the parts with these names, or all of them. A part that fails does not stop the others.
pub(crate) fn run(names: &[&str]) -> Result<(), TaskError> {
    let mut failed = Vec::new();
    for part in select(names)? {
        println!("\n==== {}", part.name);
        if let Err(error) = (part.run)() {
            eprintln!("xtask: {}: {error}", part.name);
            failed.push(part.name);
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(TaskError::PartsFailed(failed)) }
}

/// Builds and tests the projects of the tutorials as their readers do.
fn projects() -> Result<(), TaskError> {
    process::run(&mut Command::new(workspace().join("xtask/tutorial-projects.sh")))
}

fn select(names: &[&str]) -> Result<Vec<&'static NightlyPart>, TaskError> {
    if names.is_empty() {
        return Ok(PARTS.iter().collect());
    }
    names.iter().map(|name| PARTS.iter().find(|part| part.name == *name).ok_or(TaskError::Usage)).collect()
}

/// Returns the ordinary and system tests that match filters. Each filter must match, so that a renamed test is noticed.
fn matching<'a>(catalog: &'a Catalog, filters: &[&str]) -> Result<Vec<&'a str>, TaskError> {
    let levels = [Level::Ordinary, Level::System];
    if filters.iter().any(|filter| catalog.select(&levels, &[filter]).is_empty()) {
        return Err(TaskError::NoTests);
    }
    Ok(catalog.select(&levels, filters))
}

fn seeds() -> Result<(), TaskError> {
    let catalog = Catalog::load()?;
    let tests = matching(&catalog, &[SIMULATIONS, PROPERTIES].concat())?;
    let mut command = test_command(RunMode::Simulation, &tests)?;
    set_default(&mut command, "PROPTEST_CASES", SEEDS);
    set_default(&mut command, "MESETA_SIM_SEEDS", SEEDS);
    process::run(&mut command)
}

fn comparison() -> Result<(), TaskError> {
    let catalog = Catalog::load()?;
    let tests = matching(&catalog, &["faults_change_only_what_the_manual_allows"])?;
    let mut command = test_command(RunMode::Simulation, &tests)?;
    set_default(&mut command, "MESETA_SIM_SEEDS", COMPARED_SEEDS);
    process::run(&mut command)
}

/// Lets Porcupine judge the simulated histories, including those without a protection, and then injects real faults.
fn actor_services() -> Result<(), TaskError> {
    process::require_root()?;
    let checker = crate::chaos::build_checker()?;
    let histories = process::target_directory().join("tmp/histories");
    process::run(Command::new("sh").args(["-c", r#"rm -rf "$0" && mkdir -p "$0""#]).arg(&histories))?;
    let catalog = Catalog::load()?;
    let mut command = test_command(RunMode::Simulation, &matching(&catalog, &["service::core::tests::"])?)?;
    set_default(&mut command, "MESETA_SIM_SEEDS", SEEDS);
    process::run(command.env("MESETA_HISTORIES", &histories))?;
    process::run(
        Command::new("sh")
            .args(["-c", r#"ls broken-*.json && "$0" *.json"#])
            .arg(checker)
            .current_dir(histories),
    )?;
    crate::chaos::run(&["--bank=masters", "--faults=300", "--clusters=6"])?;
    crate::chaos::run(&["--bank=postgres", "--faults=300", "--clusters=6"])
}

fn drills() -> Result<(), TaskError> {
    process::require_root()?;
    install::packages("nightly")?;
    let catalog = Catalog::load()?;
    let filters: Vec<&str> = DRILLS.iter().map(|drill| drill.filter).collect();
    let mut command = test_command(RunMode::Nightly, &matching(&catalog, &filters)?)?;
    for drill in DRILLS {
        set_default(&mut command, drill.variable, drill.rounds);
    }
    process::run(&mut command)
}

fn old_kernel() -> Result<(), TaskError> {
    process::require_root()?;
    install::packages("system")?;
    let catalog = Catalog::load()?;
    // An old kernel cannot map the owners of this test's volume, and the agent refuses the task.
    let supported = "not test(mounts_in_an_image_do_not_propagate_to_a_host_with_shared_mounts)";
    let tests = filtered_test_command(RunMode::System, &matching(&catalog, ON_OLD_KERNEL)?, supported)?;
    process::run(&mut process::wrapped("xtask/old-kernel.py", &tests))
}

/// Checks the libraries as their users compile them: with few features, and libactor from its packages for crates.io.
fn libactor() -> Result<(), TaskError> {
    for features in LIBACTOR_FEATURES {
        process::run(&mut cargo(&["clippy", "-p", "libactor", "--features", features, "--", "-Dwarnings"]))?;
    }
    for library in ["meseta-scheduler-driver", "meseta-executor", "meseta-client", "meseta-actors"] {
        process::run(&mut cargo(&["clippy", "-p", library, "--no-default-features", "--", "-Dwarnings"]))?;
    }
    let packages = ["-p", "libactor-codec", "-p", "libactor-macros", "-p", "libactor"];
    process::run(cargo(&["package", "--allow-dirty"]).args(packages))
}

fn fuzz() -> Result<(), TaskError> {
    // The targets that unpack archives mount a file system.
    process::require_root()?;
    install::packages("nightly")?;
    // Fuzzes the versions of the dependencies that Meseta ships.
    process::run(Command::new("cp").args(["Cargo.lock", "fuzz/"]).current_dir(workspace()))?;
    if !cargo_has("fuzz") {
        process::run(&mut cargo(&["install", "--locked", "cargo-fuzz"]))?;
    }
    let seconds = std::env::var("MESETA_FUZZ_SECONDS").unwrap_or_else(|_| FUZZ_SECONDS.to_owned());
    let targets = process::read(&mut cargo(&["fuzz", "list"]))?;
    let mut result = if targets.is_empty() { Err(TaskError::NoTests) } else { Ok(()) };
    for target in targets.lines() {
        // Sanitizers need a nightly compiler.
        let mut command = cargo(&["fuzz", "run", "--sanitizer=none", "--codegen-units=16", target, "--"]);
        command.args([&format!("-max_total_time={seconds}"), "-timeout=60"]);
        let dictionary = format!("fuzz/dictionaries/{target}.dict");
        if workspace().join(&dictionary).exists() {
            command.arg(format!("-dict={dictionary}"));
        }
        // A finding in one target does not stop the others.
        result = result.and(process::run(&mut command));
    }
    result
}

fn programs() -> Result<(), TaskError> {
    process::require_root()?;
    install::packages("nightly")?;
    install::clients(&[
        "spark",
        "mesos-jars",
        "java-frameworks",
        "apache-mesos",
        "seaweedfs",
        "keycloak",
        "nvidia-driver",
        "monitoring",
        "pymesos",
        "dcos",
        "compose",
        "recipes",
        "java-recipes",
        "research",
        "actionlint",
        "macos-toolchain",
    ])?;
    let catalog = Catalog::load()?;
    process::run(&mut test_command(RunMode::Nightly, &catalog.select(&[Level::Nightly], &[]))?)
}

fn benchmarks() -> Result<(), TaskError> {
    process::require_root()?;
    let catalog = Catalog::load()?;
    let tests =
        process::run(&mut test_command(RunMode::Benchmark, &catalog.select(&[Level::Benchmark], &[]))?);
    // The benchmarks start the program `meseta` that is beside them.
    let cluster = process::run(&mut cargo(&["build", "--release"]))
        .and_then(|()| process::run(&mut cargo(&["run", "--release", "--package", "meseta-bench"])));
    let actors = process::run(&mut cargo(&["bench", "--package", "libactor"]));
    let sharing = crate::sharing::run(&[]);
    let peers = crate::peers::run(&[]);
    tests.and(cluster).and(actors).and(sharing).and(peers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_selected_by_name() {
        assert_eq!(select(&[]).unwrap().len(), PARTS.len());
        assert_eq!(select(&["fuzz"]).unwrap()[0].name, "fuzz");
        assert!(matches!(select(&["fuzz", "seed"]), Err(TaskError::Usage)));
    }
}
