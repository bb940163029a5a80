//! The preparations that a command executor makes for a job's command. Not in Mesos.
//!
//! A shell could make most of them, but `/bin/sh` drops variables whose names are no identifiers, such as the
//! functions that bash exports. A shell also cannot report why it has failed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The start of a working directory in an image that is relative to the sandbox, whose path only the agent knows.
pub const IN_SANDBOX: &str = "$MESOS_SANDBOX";
/// The start of an argument that names one of [`TaskSetup::scripts`]. The executor inserts the sandbox.
pub const SCRIPT_PREFIX: &str = "$MESOS_SANDBOX/";
/// The directory in a sandbox for temporary files. The executor creates it, and the agent removes it after the run.
pub const SCRATCH_DIRECTORY: &str = ".meseta-scratch";
/// The directory in a sandbox with the files of a private `/tmp`. The agent also removes it after the run.
pub const PRIVATE_TMP_DIRECTORY: &str = ".meseta-tmp";

/// The directory and the files of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSetup {
    /// Executable files to create in the sandbox, by their names.
    pub scripts: BTreeMap<String, String>,
    /// The working directory. A relative path starts at the sandbox. The default is that of the executor.
    pub directory: Option<String>,
    /// Whether `HOME` is the home directory of the task's account, unless the task sets that variable.
    pub has_real_home: bool,
    /// The permission bits that new files do not get. The default is that of the executor.
    pub umask: Option<u32>,
    /// The file with the standard input.
    pub stdin: Option<String>,
    /// Whether the standard input arrives through [`INPUT_PIPE`](crate::interactive::INPUT_PIPE) instead.
    pub has_client_input: bool,
    /// The file that gets a copy of the standard output.
    pub stdout: Option<OutputFile>,
    /// The file that gets a copy of the standard error. It may be the same as `stdout`.
    pub stderr: Option<OutputFile>,
}

/// A file for the output of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputFile {
    /// An absolute path, or one that starts at the working directory.
    pub path: String,
    /// The treatment of other content of the file.
    pub mode: WriteMode,
}

/// The way in which a task writes an output file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteMode {
    /// The task empties the file first.
    Replace,
    /// The task appends to the file.
    Append,
    /// The task appends to a file that tasks on other hosts write at the same time.
    Share,
}
