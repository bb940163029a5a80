//! ESLint, and TypeScript's check of JavaScript.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::scratch_directory;
use super::selection::{JavaScriptRuntime, ScriptLanguage, ScriptSelection};
use crate::TaskError;
use crate::install::{self, file_error};
use crate::process::workspace;

/// The script in `xtask/install/` for both linters.
pub(super) const CLIENT: &str = "javascript-linters";

/// The declarations of the packages that sources import.
const NPM_PACKAGES: &str = ".config/npm-packages.d.ts";

pub(super) fn eslint(selection: &ScriptSelection) -> Result<Vec<Command>, TaskError> {
    let files = Vec::from_iter(selection.checked(ScriptLanguage::JavaScript).map(|script| &script.path));
    if files.is_empty() {
        return Ok(Vec::new());
    }
    let packages = packages()?;
    let mut command = Command::new(packages.join(".bin/eslint"));
    command.args(["--config=.config/eslint.config.mjs", "--max-warnings=0", "--"]).args(files);
    command.env("NODE_PATH", packages).current_dir(workspace());
    Ok(vec![command])
}

/// Checks a copy of the sources, in which declarations replace the exempt files and the tests.
///
/// TypeScript checks every file that a source imports. It also infers types from such a file that would reject correct
/// calls, for example that all options of a function are required.
pub(super) fn typescript(selection: &ScriptSelection) -> Result<Vec<Command>, TaskError> {
    let copy = scratch_directory("typescript")?;
    if copy.exists() {
        fs::remove_dir_all(&copy).map_err(file_error(&copy))?;
    }
    let declarations = copy.join("unchecked.d.ts");
    write(&declarations, unchecked_modules(selection).as_bytes())?;

    let mut commands = Vec::new();
    for (runtime, settings) in [
        (JavaScriptRuntime::Browser, "tsconfig.browser.json"),
        (JavaScriptRuntime::Node, "tsconfig.node.json"),
    ] {
        let mut files = Vec::new();
        let sources = selection.checked(ScriptLanguage::JavaScript).filter(|script| !script.is_test());
        for script in sources.filter(|script| script.runtime() == runtime) {
            let original = workspace().join(&script.path);
            let path = with_javascript_suffix(&script.path);
            write(&copy.join(&path), &fs::read(&original).map_err(file_error(&original))?)?;
            files.push(path);
        }
        if files.is_empty() {
            continue;
        }
        files.extend([declarations.clone(), workspace().join(NPM_PACKAGES)]);
        // TypeScript takes either settings or files from its arguments, so a further file of settings names both.
        let base = workspace().join(".config").join(settings);
        #[expect(clippy::unnecessary_debug_formatting, reason = "JSON needs the quotes and escapes")]
        let project = format!(r#"{{"extends": {base:?}, "files": {files:?}}}"#);
        write(&copy.join(settings), project.as_bytes())?;

        let mut command = Command::new(packages()?.join(".bin/tsc"));
        command.args(["--project", settings, "--typeRoots"]).arg(packages()?.join("@types"));
        command.current_dir(&copy);
        commands.push(command);
    }
    Ok(commands)
}

fn packages() -> Result<PathBuf, TaskError> {
    Ok(install::client_directory(CLIENT)?.join("node_modules"))
}

/// Declares the exempt files and the tests as modules whose exports have the type `any`.
fn unchecked_modules(selection: &ScriptSelection) -> String {
    let tests = selection.checked(ScriptLanguage::JavaScript).filter(|script| script.is_test());
    let unchecked = selection.exempt(ScriptLanguage::JavaScript).chain(tests);
    // Only a pattern can declare a relative import. TypeScript prefers a checked file with the same name.
    let names = unchecked.filter_map(|script| script.path.file_name());
    Vec::from_iter(names.map(|name| format!("declare module '*/{}';", name.display()))).join("\n")
}

/// Adds `.js` to the name of a script that only its first line identifies, because TypeScript would reject that name.
fn with_javascript_suffix(script: &Path) -> PathBuf {
    let mut name = script.as_os_str().to_owned();
    if ScriptLanguage::detect(script, "").is_none() {
        name.push(".js");
    }
    name.into()
}

fn write(path: &Path, content: &[u8]) -> Result<(), TaskError> {
    let folder = path.parent().expect("the file must be in the copy of the sources");
    fs::create_dir_all(folder).map_err(file_error(folder))?;
    fs::write(path, content).map_err(file_error(path))
}
