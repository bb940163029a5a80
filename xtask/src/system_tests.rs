//! `cargo xtask system-tests`.

use std::path::Path;

use crate::catalog::{Catalog, Level};
use crate::runner::{NEXTEST, RunMode, filtered_test_command};
use crate::{TaskError, install, list_file, process};

/// The list of the system tests that `.ci/run` runs.
pub(crate) const CORE_LIST: &str = ".config/core-system-tests.txt";

/// The clients that the tests of the core need.
const CORE_CLIENTS: &[&str] = &[NEXTEST, "pymesos", "playwright", "oidc-provider", "python"];

/// The clients that only the other system tests need.
const OTHER_CLIENTS: &[&str] = &["marathon", "mesos-framework", "mdbook"];

/// The ordinary tests that also run as root, as a filterset of nextest. They start real agents, containers or executors,
/// which isolate tasks in other ways as root, or they test code that depends on the user.
/// The nightly part `as-root` runs all others as root.
const AFFECTED_BY_ROOT: &str = "package(=meseta-containerizer) | package(=meseta-executor) | package(=meseta-linux) \
    | package(=meseta-daemon) | package(=meseta-agent-base) | package(=meseta-agent-tests) | binary_id(=meseta-examples::frameworks) \
    | package(=meseta-slurm) | (package(=meseta-integration) & test(/^agents::/)) \
    | (package(=meseta) & test(/^(doctor|jobs|laptop|local|logins|pods|secrets|security|slurm|teams)::/)) \
    | (package(=meseta) & test(/^scheduler::(downloads|gpus|usage|volume_backups)::/))";

/// A device file that exists on every host with NVIDIA's driver.
const GPU_DEVICE: &str = "/dev/nvidiactl";

/// Installs the packages and clients that the system tests need.
pub(crate) fn prepare() -> Result<(), TaskError> {
    process::require_root()?;
    install::packages("system")?;
    install::clients(CORE_CLIENTS)?;
    install::clients(OTHER_CLIENTS)
}

/// Installs the packages and clients that the core of the system tests needs.
pub(crate) fn prepare_core() -> Result<(), TaskError> {
    process::require_root()?;
    install::packages("core")?;
    install::clients(CORE_CLIENTS)
}

/// Runs the system tests in [`CORE_LIST`].
pub(crate) fn run_core() -> Result<(), TaskError> {
    let entries = list_file::read(CORE_LIST)?;
    prepare_core()?;
    let catalog = Catalog::load()?;
    run_in_private_networks(&catalog.select_core(&entries)?, "all()")
}

pub(crate) fn run(filters: &[&str]) -> Result<(), TaskError> {
    prepare()?;
    let catalog = Catalog::load()?;

    let mut levels = vec![Level::System];
    if Path::new(GPU_DEVICE).exists() {
        levels.push(Level::Gpu);
    } else {
        for test in catalog.select(&[Level::Gpu], filters) {
            println!("not run, because this host has no GPU: {test}");
        }
    }
    // With filters, the user has chosen the ordinary tests.
    let ordinary = if filters.is_empty() { AFFECTED_BY_ROOT } else { "all()" };
    let mut filterset = ordinary.to_owned();
    for test in catalog.select(&levels, filters) {
        filterset += &format!(" | test(={test})");
    }
    levels.push(Level::Ordinary);
    run_in_private_networks(&catalog.select(&levels, filters), &filterset)
}

/// Runs the ordinary tests as root that [`run`] leaves out.
pub(crate) fn run_others_as_root() -> Result<(), TaskError> {
    prepare()?;
    let catalog = Catalog::load()?;
    run_in_private_networks(&catalog.select(&[Level::Ordinary], &[]), &format!("not ({AFFECTED_BY_ROOT})"))
}

/// Gives each test a network of its own: see `xtask/private-network.sh`.
fn run_in_private_networks(tests: &[&str], filterset: &str) -> Result<(), TaskError> {
    let mut command = filtered_test_command(RunMode::System, tests, filterset)?;
    process::run(command.env("MESETA_PRIVATE_NETWORK", "1"))
}
