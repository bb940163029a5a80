//! The settings that all benchmarks of a run share.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;

/// Time without any progress after which a benchmark fails: a message must have been lost, and the result would
/// be wrong.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Prefix of the directories that benchmarks create.
const DIRECTORY_PREFIX: &str = "meseta-bench-";

/// Size of the benchmarks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scale {
    /// All benchmarks together take about a minute.
    Quick,
    Full,
}

/// The size of a run, and the program under test.
#[derive(Debug)]
pub(crate) struct Setup {
    pub(crate) scale: Scale,
    program: PathBuf,
}

impl Setup {
    /// Without a `program`, uses the `meseta` beside this program.
    ///
    /// # Errors
    /// The path of this program is unknown.
    pub(crate) fn new(scale: Scale, program: Option<PathBuf>) -> anyhow::Result<Self> {
        let program = match program {
            Some(program) => std::path::absolute(program)?,
            None => std::env::current_exe()?.with_file_name("meseta"),
        };
        Ok(Self { scale, program })
    }

    /// Returns the path of `meseta`.
    ///
    /// # Errors
    /// The program does not exist.
    pub(crate) fn program(&self) -> anyhow::Result<&Path> {
        ensure!(
            self.program.is_file(),
            "{} does not exist; build it with 'cargo build --release', or name another one with --program",
            self.program.display()
        );
        Ok(&self.program)
    }
}

/// Runs a benchmark with an empty directory in the system's temporary directory, and removes it afterwards.
pub(crate) fn in_temporary_directory<T>(
    measure: impl FnOnce(&Path) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    in_directory(&std::env::temp_dir(), measure)
}

/// Runs a benchmark with an empty directory beside this program, and removes it afterwards. Benchmarks of the
/// registry need it, because the system's temporary directory may be in memory.
pub(crate) fn in_directory_on_disk<T>(measure: impl FnOnce(&Path) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let program = std::env::current_exe()?;
    in_directory(program.parent().context("the program has no parent directory")?, measure)
}

fn in_directory<T>(parent: &Path, measure: impl FnOnce(&Path) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let directory = TempDir::with_prefix_in(DIRECTORY_PREFIX, parent)?;
    let result = measure(directory.path())?;
    directory.close().context("cannot remove the directory of the benchmark")?;
    Ok(result)
}

/// Returns a seed from the operating system's randomness.
pub(crate) fn random_seed() -> anyhow::Result<u64> {
    let random = libactor::entropy().context("the system provides no random numbers")?;
    Ok(random as u64)
}
