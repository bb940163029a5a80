//! Benchmarks of masters and their replicated registry: B4, B5, B5b, B10, B20.

mod commits;
mod failover;
mod mesos_fleet;
mod processes;
mod registration;
mod simulated_agents;

use std::path::Path;

use super::{Results, Scale};
use crate::commands::random_seed;

pub(super) fn register(scale: Scale) -> Results {
    with_directory(|directory| registration::register(scale, directory))
}

pub(super) fn reregister(scale: Scale) -> Results {
    registration::reregister(scale)
}

pub(super) fn fail_over(scale: Scale) -> Results {
    with_directory(|directory| failover::run(scale, directory))
}

pub(super) fn commit(scale: Scale) -> Results {
    with_directory(|directory| commits::run(scale, directory))
}

pub(super) fn serve_mesos(scale: Scale) -> Results {
    with_directory(|directory| mesos_fleet::run(scale, directory))
}

/// Runs a benchmark with an empty directory and removes it afterwards. The directory is beside the program, because the
/// system's temporary directory may be in memory.
fn with_directory(measure: impl FnOnce(&Path) -> Results) -> Results {
    let program = std::env::current_exe()?;
    let parent = program.parent().ok_or("the program has no parent directory")?;
    let directory = parent.join(format!("meseta-bench-{:016x}", random_seed()?));
    std::fs::create_dir_all(&directory)?;
    let results = measure(&directory);
    std::fs::remove_dir_all(&directory)?;
    results
}
