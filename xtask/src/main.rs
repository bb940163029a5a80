//! `cargo xtask` runs the linters of scripts and the levels of tests above `cargo test`, and builds releases.
//! CONTRIBUTING.md describes the levels.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this program reports its progress")]

mod catalog;
mod chaos;
mod dist;
mod error;
mod install;
mod lint;
mod list_file;
mod manual;
mod nightly;
mod peers;
mod process;
mod releases;
mod runner;
mod server_tests;
mod sharing;
mod system_tests;
mod upgrades;

use std::process::ExitCode;

use error::TaskError;

const USAGE: &str = "\
usage: cargo xtask COMMAND

  lint                      Check Python, JavaScript and shell scripts with Ruff, Mypy, ESLint, TypeScript and ShellCheck.
                            The files in .config/lint-exempt.txt are exempt.
  system-tests [FILTER...]  Install packages and clients, then run the system tests, and the ordinary tests that root affects.
                            With filters, run only the tests whose names contain one of them.
  system-tests --core       Run only the system tests in .config/core-system-tests.txt, and install only what they need.
  server-tests [FILTER...]  Install the Debian package on servers with systemd, and run the runbooks of the manual there.
  nightly [PART...]         Run the long tests. Parts: seeds, comparison, drills, upgrade, chaos, fuzz, programs, servers,
                            projects, old-kernel, as-root, actor-services, libactor, release, benchmarks. The default is all of them.
  upgrade-test [REF]        Build an earlier commit, then upgrade a cluster of it under load. The default is the commit
                            that has recorded the newest release. With --program PATH, use that program as the earlier one.
  chaos [FLAG...]           Run the comparison with real processes, as root. Flags: --faults N, --seed N, --clusters N, --program FILE
  sharing [FLAG...]         Replay one workload on static partitions and on a shared cluster, as root, and draw the result in
                            target/sharing. For debugging: --program FILE, --tenants NAME,..., --runs static|shared, --quick
  peers [FLAG...]           Compare the packaged program with Slurm, Nomad, HyperQueue and crun, as root, and write the table
                            and its picture to target/peers. Flags: --program FILE, --workloads NAME,..., --systems NAME,...,
                            --rounds N, --scale FACTOR, --array-tasks N, --keep, --output DIRECTORY
  manual                    Build the manual as a site in target/manual. Needs mdbook, or micromamba to install it.
  record-release            Save the formats, the work directories and a backup of this release for the tests, as root. With
                            --program PATH, save only the directories and the backup, as that program writes them.
  dist [PART...]            Build the files of a release into target/dist, or into --output DIRECTORY. Parts: archive, deb, rpm, image,
                            symbols, dependencies, wheel, crates. The default is all of them.
                            With --program PATH, package that program instead of building one.
  install [CLIENT...]       Install third-party clients for tests: xtask/install/ has a script for each. The default is
                            the packages and clients of the system tests, or with --core those of their core.

MESETA_SIM_SEEDS sets the number of simulated seeds, and MESETA_FUZZ_SECONDS the time for each fuzz target.";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[&str]) -> Result<(), TaskError> {
    if arguments.iter().any(|argument| ["--help", "-h"].contains(argument)) {
        println!("{USAGE}");
        return Ok(());
    }
    match arguments {
        ["lint"] => lint::run(),
        ["system-tests", "--core"] => system_tests::run_core(),
        ["system-tests", filters @ ..] if filters.contains(&"--core") => Err(TaskError::Usage),
        ["system-tests", filters @ ..] => system_tests::run(filters),
        ["server-tests", filters @ ..] => server_tests::run(filters),
        ["nightly", parts @ ..] => nightly::run(parts),
        ["upgrade-test", earlier @ ..] => upgrades::test(earlier),
        ["chaos", flags @ ..] => chaos::run(flags),
        ["sharing", flags @ ..] => sharing::run(flags),
        ["peers", flags @ ..] => peers::run(flags),
        ["manual"] => manual::build(),
        ["record-release", options @ ..] => releases::record(options),
        ["dist", arguments @ ..] => dist::run(arguments),
        ["install"] => system_tests::prepare(),
        ["install", "--core"] => system_tests::prepare_core(),
        ["install", clients @ ..] => install::clients(clients),
        _ => Err(TaskError::Usage),
    }
}
