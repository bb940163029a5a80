//! Moves the job's credentials from the environment of its programs into a file. Scripts often print their environment
//! into an output file that others can read.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::Command;

use protocol::job_access::{CREDENTIALS_VARIABLE, KEY_VARIABLE, TOKEN_VARIABLE};

use crate::core::variables::SANDBOX_VARIABLE;

/// The name in the sandbox. Uploads and results leave out the names that start like this one.
const FILE_NAME: &str = ".meseta-credentials";
const STORED: [&str; 2] = [KEY_VARIABLE, TOKEN_VARIABLE];
/// The executor's login at the agent, which no script needs.
const EXECUTOR_TOKEN: &str = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN";

fn sandbox() -> Option<PathBuf> {
    std::env::var_os(SANDBOX_VARIABLE).map(PathBuf::from)
}

/// Writes the file, which only the job's account can read.
pub(super) fn store() -> io::Result<()> {
    let Some(sandbox) = sandbox() else { return Ok(()) };
    let mut file = tempfile::NamedTempFile::with_prefix_in(FILE_NAME, &sandbox)?;
    for name in STORED {
        if let Ok(value) = std::env::var(name) {
            writeln!(file, "{name}={value}")?;
        }
    }
    file.persist(sandbox.join(FILE_NAME))?;
    Ok(())
}

/// Gives a program the path of the file in place of the credentials.
pub(super) fn hide(command: &mut Command) {
    let Some(sandbox) = sandbox() else { return };
    command.env(CREDENTIALS_VARIABLE, sandbox.join(FILE_NAME)).env_remove(EXECUTOR_TOKEN);
    for name in STORED {
        command.env_remove(name);
    }
}
