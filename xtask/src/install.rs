//! Installs packages of the system and third-party clients, with the scripts in `xtask/install/`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use crate::TaskError;
use crate::process::{self, workspace};

/// Installs the missing packages of a level, such as `core`, `system` or `nightly`.
pub(crate) fn packages(level: &str) -> Result<(), TaskError> {
    process::run(Command::new(script("packages")).arg(level))
}

/// Installs clients into the directory where tests expect them.
pub(crate) fn clients(names: &[&str]) -> Result<(), TaskError> {
    names.iter().try_for_each(|name| client(&script(name), &client_directory(name)?))
}

/// Returns the directory of an installed client.
pub(crate) fn client_directory(name: &str) -> Result<PathBuf, TaskError> {
    // Tests receive TARGET/tmp as `CARGO_TARGET_TMPDIR`.
    Ok(target()?.join("tmp/clients").join(name))
}

/// Returns the directory into which cargo builds.
pub(crate) fn target() -> Result<PathBuf, TaskError> {
    let own = std::env::current_exe().map_err(file_error(Path::new("/proc/self/exe")))?;
    Ok(own.ancestors().nth(2).expect("this program must be in TARGET/PROFILE").to_owned())
}

/// Runs the script of a client, unless the same script has completed in this directory.
fn client(script: &Path, directory: &Path) -> Result<(), TaskError> {
    let text = fs::read(script).map_err(file_error(script))?;
    let stamp = directory.join("complete");
    if fs::read(&stamp).is_ok_and(|installed| installed == text) {
        return Ok(());
    }
    if directory.exists() {
        fs::remove_dir_all(directory).map_err(file_error(directory))?;
    }
    fs::create_dir_all(directory).map_err(file_error(directory))?;
    process::run(Command::new(script).arg(directory))?;
    fs::write(&stamp, text).map_err(file_error(&stamp))
}

fn script(name: &str) -> PathBuf {
    workspace().join(format!("xtask/install/{name}.sh"))
}

pub(crate) fn file_error(path: &Path) -> impl FnOnce(io::Error) -> TaskError {
    move |error| TaskError::File { path: path.to_owned(), error }
}
