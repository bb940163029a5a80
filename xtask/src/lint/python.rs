//! Ruff and Mypy. The package in `python/` has its own settings, which are stricter than those in `.config/`.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use super::scratch_directory;
use super::selection::{ScriptFile, ScriptLanguage, ScriptSelection};
use crate::process::workspace;
use crate::{TaskError, install};

/// The script in `xtask/install/` for both linters, and for the dependencies of the package.
pub(super) const CLIENT: &str = "python";

/// The folder of the published package.
const PACKAGE: &str = "python";

pub(super) fn ruff(selection: &ScriptSelection) -> Result<Vec<Command>, TaskError> {
    let mut commands = Vec::new();
    let package = package_files(selection);
    let others = Vec::from_iter(other_scripts(selection).map(|script| script.path.as_path()));
    for action in [["check", "--no-fix"], ["format", "--diff"]] {
        if !package.is_empty() {
            let mut command = tool("ruff", &workspace().join(PACKAGE))?;
            // Without this flag, Ruff would format the generated file that the package's settings exclude.
            command.args(action).args(["--no-cache", "--force-exclude", "--"]).args(&package);
            commands.push(command);
        }
        if !others.is_empty() {
            let mut command = tool("ruff", workspace())?;
            command.args(action).args(["--no-cache", "--config=.config/ruff.toml", "--"]).args(&others);
            commands.push(command);
        }
    }
    Ok(commands)
}

pub(super) fn mypy(selection: &ScriptSelection) -> Result<Vec<Command>, TaskError> {
    let mut commands = Vec::new();
    // The tests of the package are checked too, because they show that its annotations suit its users.
    let package = package_files(selection);
    if !package.is_empty() {
        let mut command = tool("mypy", &workspace().join(PACKAGE))?;
        command.env("MYPY_CACHE_DIR", scratch_directory("mypy-package")?);
        command.args(["--scripts-are-modules", "--"]).args(package);
        commands.push(command);
    }

    // Scripts in different folders may have the same name, which Mypy rejects within one run.
    let mut folders: BTreeMap<Option<&Path>, Vec<&Path>> = BTreeMap::new();
    for script in other_scripts(selection).filter(|script| !script.is_test()) {
        folders.entry(script.path.parent()).or_default().push(&script.path);
    }
    for files in folders.values() {
        let mut command = tool("mypy", workspace())?;
        command.env("MYPY_CACHE_DIR", scratch_directory("mypy")?);
        command.args(["--scripts-are-modules", "--config-file=.config/mypy.ini", "--"]).args(files);
        commands.push(command);
    }
    Ok(commands)
}

/// Returns the checked files of the package, relative to its folder.
fn package_files(selection: &ScriptSelection) -> Vec<&Path> {
    let scripts = selection.checked(ScriptLanguage::Python);
    scripts.filter_map(|script| script.path.strip_prefix(PACKAGE).ok()).collect()
}

fn other_scripts(selection: &ScriptSelection) -> impl Iterator<Item = &ScriptFile> {
    selection.checked(ScriptLanguage::Python).filter(|script| !script.path.starts_with(PACKAGE))
}

fn tool(name: &str, working_directory: &Path) -> Result<Command, TaskError> {
    let mut command = Command::new(install::client_directory(CLIENT)?.join("bin").join(name));
    command.current_dir(working_directory);
    Ok(command)
}
