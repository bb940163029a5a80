//! `cargo xtask lint`: checks Python, JavaScript and shell scripts, except the files in [`EXEMPT_LIST`].
//!
//! | file | subject |
//! |---|---|
//! | `selection.rs` | which files are checked, and as what |
//! | `python.rs` | Ruff and Mypy |
//! | `javascript.rs` | ESLint and TypeScript |

mod javascript;
mod python;
mod selection;

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::install::{self, file_error};
use crate::process::{self, workspace};
use crate::{TaskError, list_file};
use selection::{ScriptFile, ScriptLanguage, ScriptSelection};

/// The list of the files that are older than these checks.
pub(crate) const EXEMPT_LIST: &str = ".config/lint-exempt.txt";

/// The script in `xtask/install/` for ShellCheck.
const SHELLCHECK: &str = "shellcheck";

/// A program that checks some of the selected files.
#[derive(Debug)]
struct Linter {
    name: &'static str,
    /// Returns the commands that must succeed. There are none if no file is selected.
    commands: fn(&ScriptSelection) -> Result<Vec<Command>, TaskError>,
}

const LINTERS: &[Linter] = &[
    Linter { name: "ShellCheck", commands: shellcheck },
    Linter { name: "Ruff", commands: python::ruff },
    Linter { name: "Mypy", commands: python::mypy },
    Linter { name: "ESLint", commands: javascript::eslint },
    Linter { name: "TypeScript", commands: javascript::typescript },
];

/// Runs all linters. A command that fails does not stop the others, so that one run reports all problems.
pub(crate) fn run() -> Result<(), TaskError> {
    let selection = ScriptSelection::new(find_scripts()?, &list_file::read(EXEMPT_LIST)?)?;
    install::clients(&[SHELLCHECK, python::CLIENT, javascript::CLIENT])?;

    let mut failed = Vec::new();
    for linter in LINTERS {
        for mut command in (linter.commands)(&selection)? {
            if let Err(error) = process::run(&mut command) {
                eprintln!("xtask: {error}");
                failed.push(linter.name);
            }
        }
    }
    failed.dedup();
    if failed.is_empty() { Ok(()) } else { Err(TaskError::PartsFailed(failed)) }
}

/// Returns the scripts of the working tree, including those that are not committed yet.
fn find_scripts() -> Result<Vec<ScriptFile>, TaskError> {
    let mut git = Command::new("git");
    git.args(["-c", "safe.directory=*", "ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        .current_dir(workspace());
    let mut scripts = Vec::new();
    for name in process::read(&mut git)?.split_terminator('\0') {
        let file = workspace().join(name);
        // Git also lists symbolic links, and deleted files whose deletion is not staged.
        if file.is_symlink() || !file.is_file() {
            continue;
        }
        let first_line = first_line(&file).map_err(file_error(&file))?;
        if let Some(language) = ScriptLanguage::detect(Path::new(name), &first_line) {
            scripts.push(ScriptFile { path: name.into(), language });
        }
    }
    Ok(scripts)
}

fn first_line(path: &Path) -> io::Result<String> {
    let mut line = Vec::new();
    BufReader::new(File::open(path)?).read_until(b'\n', &mut line)?;
    Ok(String::from_utf8_lossy(&line).into_owned())
}

/// Returns the directory for the caches and temporary files of a linter.
fn scratch_directory(linter: &str) -> Result<PathBuf, TaskError> {
    Ok(install::target()?.join("tmp/lint").join(linter))
}

fn shellcheck(selection: &ScriptSelection) -> Result<Vec<Command>, TaskError> {
    let files = Vec::from_iter(selection.checked(ScriptLanguage::Shell).map(|script| &script.path));
    if files.is_empty() {
        return Ok(Vec::new());
    }
    let mut command = Command::new(install::client_directory(SHELLCHECK)?.join("shellcheck"));
    // ShellCheck reads the definitions of a sourced file, but does not report the problems of that file.
    command.args(["--norc", "--external-sources", "--source-path=SCRIPTDIR", "--"]);
    command.args(files).current_dir(workspace());
    Ok(vec![command])
}
