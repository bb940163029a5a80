//! Errors of all commands.

use std::path::PathBuf;
use std::process::ExitStatus;
use std::{fmt, io};

/// The reason why a command has failed.
#[derive(Debug)]
pub(crate) enum TaskError {
    Usage,
    NotRoot,
    NoTests,
    NoBaseline,
    AlreadyRecorded(PathBuf),
    NotEmpty(PathBuf),
    MissingTool { part: &'static str, tool: &'static str },
    Start { command: String, error: io::Error },
    Failed { command: String, status: ExitStatus },
    File { path: PathBuf, error: io::Error },
    UnknownLevel { test: String },
    AmbiguousLevel { test: String },
    UnmatchedCoreEntries(Vec<String>),
    StaleExemptions(Vec<String>),
    PartsFailed(Vec<&'static str>),
}

impl fmt::Display for TaskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Usage => write!(f, "invalid arguments\n{}", crate::USAGE),
            Self::NotRoot => {
                write!(
                    f,
                    "these tests need root; run them in a virtual machine, or with sudo -E env PATH=\"$PATH\""
                )
            }
            Self::NoTests => write!(f, "no test is selected"),
            Self::NoBaseline => write!(
                f,
                "cannot find the commit that has recorded the newest file in integration/formats/releases; commit that file, \
                 run 'git fetch --unshallow', or name a commit"
            ),
            Self::AlreadyRecorded(path) => write!(
                f,
                "{} exists, and the formats of a published release must never change; raise the version in Cargo.toml, \
                 or delete that file and the release's folder in meseta/tests/releases if nobody runs this release yet",
                path.display()
            ),
            Self::NotEmpty(path) => write!(f, "{} is not empty; choose another --output", path.display()),
            Self::MissingTool { part, tool } => write!(
                f,
                "the part '{part}' needs the program {tool}; install it, or name other parts, as in 'cargo xtask dist archive'"
            ),
            Self::Start { command, error } => write!(f, "cannot start '{command}': {error}"),
            Self::Failed { command, status } => write!(f, "'{command}' failed with {status}"),
            Self::File { path, error } => write!(f, "cannot access {}: {error}", path.display()),
            Self::UnknownLevel { test } => write!(
                f,
                "the test {test} is ignored and would never run; start its reason with a level from CONTRIBUTING.md"
            ),
            Self::AmbiguousLevel { test } => {
                write!(f, "two tests of different levels are named {test}; rename one of them")
            }
            Self::UnmatchedCoreEntries(entries) => write!(
                f,
                "these lines of {} match no system test; correct or remove them: {}",
                crate::system_tests::CORE_LIST,
                entries.join(", ")
            ),
            Self::StaleExemptions(paths) => write!(
                f,
                "these lines of {} name no script; remove them: {}",
                crate::lint::EXEMPT_LIST,
                paths.join(", ")
            ),
            Self::PartsFailed(parts) => write!(f, "these parts have failed: {}", parts.join(", ")),
        }
    }
}

impl std::error::Error for TaskError {}
