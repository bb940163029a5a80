//! Replays the committed inputs of the fuzz targets.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests")]

mod binary_seeds;
mod replay;

use std::path::{Path, PathBuf};

/// Returns a path below `fuzz/`.
fn fuzz_path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(relative)
}

/// Returns the sorted names in a directory below `fuzz/`.
fn names_in(relative: &str) -> Vec<String> {
    let entries = std::fs::read_dir(fuzz_path(relative)).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}
