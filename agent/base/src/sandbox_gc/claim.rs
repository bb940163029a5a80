//! The contents of a sandbox that its user has yet to fetch, and that are therefore not removed to make room.
//!
//! A restarted agent reads a claim from marks beside the sandbox, where the task cannot change them. They need no block of
//! the disk. All functions with a path may block.
#![expect(clippy::disallowed_methods, reason = "only the agent writes above the outermost sandbox")]

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use linux::if_present;
use protocol::task::{ContainerNeeds, SandboxRelease};

/// An empty file.
const RESULTS_MARK: &str = ".has-results";
/// A link whose target is the time for which the output is kept, in seconds.
const OUTPUT_MARK: &str = ".keeps-output";

/// The contents that an agent keeps for the user of a sandbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SandboxClaim {
    /// Protects the whole sandbox until the end of `--gc_delay`.
    pub(super) has_results: bool,
    /// Time after the end of the run for which the output is protected.
    pub(super) output_time: Option<Duration>,
}

impl SandboxClaim {
    pub fn of(needs: &ContainerNeeds) -> Self {
        Self { has_results: needs.has_results, output_time: needs.kept_output.map(|kept| kept.time) }
    }

    pub fn is_empty(self) -> bool {
        self == Self::default()
    }

    /// Returns the claim that a release leaves.
    pub(super) fn after(self, release: SandboxRelease) -> Self {
        match release {
            SandboxRelease::Results => Self { has_results: false, ..self },
            SandboxRelease::All => Self::default(),
        }
    }

    /// Creates the marks beside a new sandbox.
    pub fn write(self, sandbox: &Path) -> io::Result<()> {
        if self.has_results {
            fs::write(sandbox.with_file_name(RESULTS_MARK), "")?;
        }
        let Some(time) = self.output_time else { return Ok(()) };
        match std::os::unix::fs::symlink(time.as_secs().to_string(), sandbox.with_file_name(OUTPUT_MARK)) {
            // The executor has had an earlier run.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            created => created,
        }
    }

    /// Reads the marks in the directory with the runs of an executor.
    pub fn read(runs: &Path) -> Self {
        let target = fs::read_link(runs.join(OUTPUT_MARK)).ok();
        let seconds = target.and_then(|target| target.to_str()?.parse().ok());
        Self { has_results: runs.join(RESULTS_MARK).exists(), output_time: seconds.map(Duration::from_secs) }
    }
}

/// Removes the marks of a release from the directory with the runs of an executor.
pub(super) fn remove_marks(runs: &Path, release: SandboxRelease) -> io::Result<()> {
    if_present(fs::remove_file(runs.join(RESULTS_MARK)))?;
    if release == SandboxRelease::All {
        if_present(fs::remove_file(runs.join(OUTPUT_MARK)))?;
    }
    Ok(())
}
