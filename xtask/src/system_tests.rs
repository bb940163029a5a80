//! `cargo xtask system-tests`.

use std::path::Path;

use crate::catalog::{Catalog, Level};
use crate::runner::{RunMode, filtered_test_command};
use crate::{TaskError, install, process};

const CLIENTS: &[&str] =
    &["pymesos", "marathon", "mesos-framework", "playwright", "oidc-provider", "mdbook", "python"];

/// The ordinary tests that also run as root, as a filterset of nextest. They start real agents, containers or executors,
/// which isolate tasks in other ways as root, or they test code that depends on the user.
const AFFECTED_BY_ROOT: &str = "package(=meseta) | package(=meseta-containerizer) | package(=meseta-executor) \
    | package(=meseta-linux) | package(=meseta-daemon) | package(=meseta-slurm) | binary_id(=meseta-agent::it) \
    | binary_id(=meseta-examples::frameworks) | (package(=meseta-integration) & test(/^agents::/))";

/// A device file that exists on every host with NVIDIA's driver.
const GPU_DEVICE: &str = "/dev/nvidiactl";

pub(crate) fn run(filters: &[&str]) -> Result<(), TaskError> {
    process::require_root()?;
    install::packages("system")?;
    install::clients(CLIENTS)?;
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
    process::run(&mut filtered_test_command(RunMode::System, &catalog.select(&levels, filters), &filterset)?)
}
