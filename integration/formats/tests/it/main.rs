//! Checks that the program reads the stored records of the releases in `integration/formats/releases/`, and works with the
//! programs that users have built with them. `docs/internals/upgrades.md` says what to do when one of these tests fails.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "these are tests")]

mod changes;
mod compare;
mod program;
mod recorder;
mod schema;
mod tracer;

use std::fs;
use std::path::{Path, PathBuf};

use protocol::version::RELEASE;
use schema::Release;

fn directory() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(name: &str) -> String {
    fs::read_to_string(directory().join(name)).unwrap()
}

/// Returns the lines of a file without its comments.
fn entries(name: &str) -> Vec<String> {
    read(name).lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect()
}

#[track_caller]
fn assert_no_problems(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}\n\nSee docs/internals/upgrades.md.", problems.join("\n"));
}

fn numbers(release: &str) -> Vec<u32> {
    release.split('.').map(|part| part.parse().unwrap()).collect()
}

/// Returns the files of the recorded releases.
fn release_files() -> Vec<PathBuf> {
    let entries = fs::read_dir(directory().join("releases")).expect("a release must be recorded");
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn program_reads_and_rewrites_a_recording_of_its_own_formats() {
    let present = program::record();
    assert_no_problems(&present.problems);
    let recording: Release = serde_json::from_str(&present.release.to_text()).unwrap();
    assert_no_problems(&Vec::from_iter(compare::compare(&recording, &present)));
}

#[test]
fn formats_are_compatible_with_the_recorded_releases() {
    let present = program::record();
    assert_no_problems(&present.problems);
    let mut problems = Vec::new();
    for path in release_files() {
        let name = path.file_stem().unwrap().display();
        let mut release: Release = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        for line in entries("retired.txt") {
            let (last_release, retired) = line.split_once(' ').unwrap();
            if numbers(&name.to_string()) <= numbers(last_release) {
                release.retire(retired);
            }
        }
        let found = compare::compare(&release, &present);
        problems.extend(found.iter().map(|problem| format!("since {name}: {problem}")));
    }
    assert_no_problems(&problems);
}

#[test]
#[ignore = "helper: 'cargo xtask record-release' starts it"]
fn record_the_formats_of_this_release() {
    assert!(std::env::var_os("MESETA_RECORD_FORMATS").is_some(), "run 'cargo xtask record-release'");
    let present = program::record();
    assert_no_problems(&present.problems);
    assert_no_problems(&Vec::from_iter(compare::compare(&present.release, &present)));
    fs::create_dir_all(directory().join("releases")).unwrap();
    fs::write(directory().join(format!("releases/{RELEASE}.json")), present.release.to_text()).unwrap();
}
