//! The running program, as the file that tasks on other hosts execute.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The only argument with which an agent starts a scheduler's program as its executor.
pub const EXECUTOR_ARGUMENT: &str = "--meseta-executor";
const ELF_MAGIC: [u8; 4] = *b"\x7fELF";
/// Size from which a program is sent without its debug information, in bytes.
const LARGE_PROGRAM_BYTES: u64 = 32 << 20;

/// Returns the running program. On Linux, the path stays valid after a new build has replaced its file.
///
/// # Errors
/// The system does not know the path.
pub fn own_program() -> io::Result<PathBuf> {
    if cfg!(target_os = "linux") {
        Ok(format!("/proc/{}/exe", std::process::id()).into())
    } else {
        std::env::current_exe()
    }
}

/// Opens a program. For a large one, the result is a copy without the debug information, which is nine tenths of a debug
/// build. Backtraces then name functions but no lines. Without `strip` or room for the copy, it is the whole file. Blocks.
///
/// # Errors
/// The file cannot be read.
pub fn open_stripped(path: &Path) -> io::Result<File> {
    let whole = File::open(path)?;
    let is_large = whole.metadata()?.len() >= LARGE_PROGRAM_BYTES;
    Ok(is_large.then(|| strip(path)).flatten().unwrap_or(whole))
}

fn strip(path: &Path) -> Option<File> {
    let directory = std::env::temp_dir().join(format!("meseta-program-{:x}", crate::seed()));
    DirBuilder::new().mode(0o700).create(&directory).ok()?;
    let copy = directory.join("program");
    let strip = Command::new("strip").arg("--strip-debug").arg("-o").arg(&copy).arg(path).output();
    let opened = strip.is_ok_and(|strip| strip.status.success()).then(|| File::open(copy));
    if let Err(error) = fs::remove_dir_all(&directory) {
        tracing::warn!(directory = %directory.display(), %error, "cannot remove a copy of the program");
    }
    opened?.ok()
}

/// Reports whether a file has the format of Linux's programs.
pub fn is_for_linux(file: &File) -> bool {
    let mut magic = [0; ELF_MAGIC.len()];
    file.read_exact_at(&mut magic, 0).is_ok() && magic == ELF_MAGIC
}
