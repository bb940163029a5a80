//! Compares all messages and stored records with those of the releases in `integration/formats/releases/`.
//! `docs/internals/upgrades.md` says what to do when one of these tests fails.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "these are tests")]

mod changes;
mod compare;
mod program;
mod recorder;
mod schema;
mod sources;
mod tracer;

use std::fs;
use std::path::{Path, PathBuf};

use protocol::version::{OLDEST_PROTOCOL, PROTOCOL, RELEASE};
use schema::Release;

/// Messages of a Rust interface that no longer exists. No daemon or driver has ever sent or accepted them.
const RETIRED_MESSAGES: [&str; 2] = ["libactor.group.Follow", "libactor.group.Members"];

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
    assert!(
        problems.is_empty(),
        "\n{}\n\nSee 'Change a message' and 'Change a stored record' in docs/internals/upgrades.md.",
        problems.join("\n")
    );
}

/// Reports whether a line of `additions.txt` explains an addition to a release.
fn explains(line: &str, addition: &str, release: &Release) -> bool {
    let [version, name, protection] = Vec::from_iter(line.split('|').map(str::trim))[..] else {
        return false;
    };
    let is_new = version.parse().is_ok_and(|version: u32| release.protocol < version && version <= PROTOCOL);
    is_new && name == addition && !protection.is_empty()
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
    let found = compare::compare(&recording, &present);
    assert_no_problems(&Vec::from_iter(found.breaks));
    assert_no_problems(&Vec::from_iter(found.additions));
}

#[test]
fn formats_are_compatible_with_the_recorded_releases() {
    let present = program::record();
    assert_no_problems(&present.problems);
    let explanations = entries("additions.txt");
    let mut problems = Vec::new();
    let mut protocols = Vec::new();
    for path in release_files() {
        let name = path.file_stem().unwrap().display();
        let mut release: Release = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        for retired in RETIRED_MESSAGES {
            release.formats.remove(retired);
            release.constants.remove(&format!("name of {retired}"));
        }
        let found = compare::compare(&release, &present);
        problems.extend(found.breaks.iter().map(|problem| format!("since {name}: {problem}")));
        for addition in found.additions {
            if !explanations.iter().any(|line| explains(line, &addition, &release)) {
                problems.push(format!("since {name}: '{addition}' is new: raise PROTOCOL, and add a line to integration/formats/additions.txt"));
            }
        }
        protocols.push(release.protocol);
    }
    assert_no_problems(&problems);
    assert!(protocols.contains(&OLDEST_PROTOCOL), "the oldest release that nodes accept must be recorded");
}

#[test]
fn every_deserialized_type_is_listed_or_exempt() {
    let present = program::record();
    assert_no_problems(&present.problems);
    assert_no_problems(&sources::unlisted(&present));
}

#[test]
#[ignore = "helper: 'cargo xtask record-formats' starts it"]
fn record_the_formats_of_this_release() {
    assert!(std::env::var_os("MESETA_RECORD_FORMATS").is_some(), "run 'cargo xtask record-formats'");
    let present = program::record();
    assert_no_problems(&present.problems);
    assert_no_problems(&sources::unlisted(&present));
    assert_no_problems(&Vec::from_iter(compare::compare(&present.release, &present).breaks));
    fs::create_dir_all(directory().join("releases")).unwrap();
    fs::write(directory().join(format!("releases/{RELEASE}.json")), present.release.to_text()).unwrap();
}
