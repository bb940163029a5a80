//! `cargo xtask upgrade-test`, and the recording of formats.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::TaskError;
use crate::process::{self, cargo, workspace};

/// The folder with one file for each recorded release.
const RELEASES: &str = "integration/formats/releases";

/// Upgrades a cluster from an earlier program to the present one.
pub(crate) fn test(earlier: &[&str]) -> Result<(), TaskError> {
    let program = match earlier {
        [] => build(&baseline()?)?,
        ["--program", path] => {
            Path::new(path).canonicalize().map_err(|error| TaskError::File { path: path.into(), error })?
        }
        [reference] if !reference.starts_with('-') => build(reference)?,
        _ => return Err(TaskError::Usage),
    };
    let mut test = helper_test("upgrades::cluster_is_upgraded_under_load")?;
    process::run(test.env("MESETA_EARLIER_PROGRAM", program))
}

/// Writes the formats of the present program into the file of its release.
pub(crate) fn record_formats() -> Result<(), TaskError> {
    let path = Path::new(RELEASES).join(concat!(env!("CARGO_PKG_VERSION"), ".json"));
    if workspace().join(&path).exists() {
        return Err(TaskError::AlreadyRecorded(path));
    }
    process::run(helper_test("record_the_formats_of_this_release")?.env("MESETA_RECORD_FORMATS", "1"))?;
    println!("recorded {}; its commit becomes the baseline of 'cargo xtask upgrade-test'", path.display());
    Ok(())
}

/// Returns the command that runs one ignored test. The test must exist, because cargo reports success without it.
fn helper_test(name: &str) -> Result<Command, TaskError> {
    // With `--package`, cargo would select other features of the libraries, and compile everything again.
    let command =
        |last| cargo(&["test", "--workspace", "--test", "it", "--", "--ignored", "--exact", name, last]);
    if process::read(&mut command("--list"))?.contains(name) {
        Ok(command("--nocapture"))
    } else {
        Err(TaskError::NoTests)
    }
}

fn git(arguments: &[&str]) -> Result<String, TaskError> {
    Ok(process::read(Command::new("git").args(arguments).current_dir(workspace()))?.trim().to_owned())
}

/// Returns the last commit that has written a release's file. Unlike a tag or a hash, this survives a rebase.
fn baseline() -> Result<String, TaskError> {
    let found = git(&["log", "-1", "--no-renames", "--diff-filter=AM", "--format=%H %P", "--", RELEASES])?;
    // The oldest commit of a shallow clone has no parent, and seems to add every file.
    let (commit, _parents) = found.split_once(' ').ok_or(TaskError::NoBaseline)?;
    Ok(commit.to_owned())
}

/// Builds the program of a commit below `target/upgrade-test/`, and returns its path. Later builds reuse the libraries.
fn build(reference: &str) -> Result<PathBuf, TaskError> {
    let commit = git(&["rev-parse", "--verify", &format!("{reference}^{{commit}}")])?;
    println!("the earlier program is that of {}", git(&["log", "-1", "--format=%h (%s)", &commit])?);
    let directory = workspace().join("target/upgrade-test");
    let source = directory.join("source");
    let in_source =
        |arguments: &[&str]| process::run(Command::new("git").arg("-C").arg(&source).args(arguments));
    process::run(Command::new("git").args(["init", "--quiet"]).arg(&source))?;
    in_source(&["fetch", "--quiet", "--depth=1", &workspace().to_string_lossy(), &commit])?;
    in_source(&["checkout", "--quiet", "--force", "--detach", &commit])?;
    let mut build = cargo(&["build", "--locked", "--package", "meseta", "--target-dir"]);
    process::run(build.arg(directory.join("build")).current_dir(&source))?;
    Ok(directory.join("build/debug/meseta"))
}
