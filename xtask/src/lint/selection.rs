//! Decides which files are checked, and as what.

use std::path::{Path, PathBuf};

use crate::TaskError;

/// A language that `cargo xtask lint` checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScriptLanguage {
    Python,
    JavaScript,
    Shell,
}

impl ScriptLanguage {
    /// Returns the language of a file, by its suffix or else by its first line.
    pub(super) fn detect(path: &Path, first_line: &str) -> Option<Self> {
        match path.extension().and_then(|suffix| suffix.to_str()) {
            Some("py" | "pyi") => Some(Self::Python),
            Some("js" | "mjs" | "cjs") => Some(Self::JavaScript),
            Some("sh" | "bash") => Some(Self::Shell),
            _ => Self::from_first_line(first_line),
        }
    }

    fn from_first_line(line: &str) -> Option<Self> {
        // A file that other scripts source has this line instead of an interpreter.
        if line.starts_with("# shellcheck shell=") {
            return Some(Self::Shell);
        }
        // The interpreter may follow `env` with its options, and may have a version, as in `python3.11`.
        line.strip_prefix("#!")?.split_whitespace().find_map(|word| {
            let program = word.rsplit('/').next()?;
            match program.trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '.') {
                "python" => Some(Self::Python),
                "node" | "nodejs" => Some(Self::JavaScript),
                "sh" | "bash" | "dash" | "ksh" => Some(Self::Shell),
                _ => None,
            }
        })
    }
}

/// The program that runs a file of JavaScript, and provides its global names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JavaScriptRuntime {
    Browser,
    Node,
}

/// A file in one of the checked languages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ScriptFile {
    /// Relative to the root of the workspace.
    pub(super) path: PathBuf,
    pub(super) language: ScriptLanguage,
}

impl ScriptFile {
    /// Whether this file is a test or supports tests. Such a file needs no check of its types.
    pub(super) fn is_test(&self) -> bool {
        let stem = self.path.file_stem().unwrap_or_default().to_string_lossy();
        self.is_below("tests") || stem.starts_with("test_") || stem.ends_with(".test") || stem == "conftest"
    }

    /// Returns where this file runs, if it is JavaScript. `.config/eslint.config.mjs` has the same rule.
    pub(super) fn runtime(&self) -> JavaScriptRuntime {
        let is_for_the_site = self.path.parent() == Some(Path::new("xtask/manual"))
            && self.path.extension().is_some_and(|suffix| suffix == "js");
        if self.is_below("web") || is_for_the_site {
            JavaScriptRuntime::Browser
        } else {
            JavaScriptRuntime::Node
        }
    }

    fn is_below(&self, name: &str) -> bool {
        self.path.parent().is_some_and(|parent| parent.iter().any(|folder| folder == name))
    }
}

/// The scripts of the workspace, divided by the list of exempt files.
#[derive(Debug)]
pub(super) struct ScriptSelection {
    checked: Vec<ScriptFile>,
    exempt: Vec<ScriptFile>,
}

impl ScriptSelection {
    /// Selects every script that is not on the list.
    ///
    /// # Errors
    /// Fails if an entry names no script. Such an entry would exempt a later file with the same name.
    pub(super) fn new(scripts: Vec<ScriptFile>, exempt_paths: &[String]) -> Result<Self, TaskError> {
        let mut stale = exempt_paths.to_vec();
        stale.retain(|path| !scripts.iter().any(|script| script.path == Path::new(path)));
        if !stale.is_empty() {
            return Err(TaskError::StaleExemptions(stale));
        }
        let is_exempt = |script: &ScriptFile| exempt_paths.iter().any(|path| script.path == Path::new(path));
        let (exempt, checked) = scripts.into_iter().partition(is_exempt);
        Ok(Self { checked, exempt })
    }

    pub(super) fn checked(&self, language: ScriptLanguage) -> impl Iterator<Item = &ScriptFile> {
        self.checked.iter().filter(move |script| script.language == language)
    }

    pub(super) fn exempt(&self, language: ScriptLanguage) -> impl Iterator<Item = &ScriptFile> {
        self.exempt.iter().filter(move |script| script.language == language)
    }
}

#[cfg(test)]
mod tests {
    use super::ScriptLanguage::{JavaScript, Python, Shell};
    use super::*;

    fn script(path: &str) -> ScriptFile {
        ScriptFile { path: path.into(), language: ScriptLanguage::detect(Path::new(path), "").unwrap() }
    }

    #[test]
    fn suffix_or_first_line_determines_the_language() {
        for (path, first_line, language) in [
            ("a/b.py", "", Some(Python)),
            ("a/b.mjs", "", Some(JavaScript)),
            ("a/b.bash", "", Some(Shell)),
            ("a/b.py", "#!/bin/sh", Some(Python)),
            (".ci/run", "#!/usr/bin/env bash", Some(Shell)),
            ("a/b.cgi", "#! /bin/sh -e", Some(Shell)),
            ("a/b", "# shellcheck shell=bash", Some(Shell)),
            ("a/b", "#!/usr/bin/env -S python3.11 -u", Some(Python)),
            ("a/b", "#!/usr/bin/node", Some(JavaScript)),
            ("a/b", "#!/usr/bin/fish", None),
            ("a/b", "Run this with python", None),
            ("a/b.rs", "#![allow(unused)]", None),
        ] {
            assert_eq!(ScriptLanguage::detect(Path::new(path), first_line), language, "{path}: {first_line}");
        }
    }

    #[test]
    fn tests_are_recognized_by_their_folder_or_name() {
        for path in ["a/tests/b/support.mjs", "a/test_b.py", "a/conftest.py", "web/lib/b.test.mjs"] {
            assert!(script(path).is_test(), "{path}");
        }
        for path in ["a/pytest_plugin.py", "a/contests/b.py", "web/latest.js"] {
            assert!(!script(path).is_test(), "{path}");
        }
    }

    #[test]
    fn folder_determines_the_runtime() {
        assert_eq!(script("web/lib/a.js").runtime(), JavaScriptRuntime::Browser);
        assert_eq!(script("xtask/manual/a.js").runtime(), JavaScriptRuntime::Browser);
        assert_eq!(script("bench/web.mjs").runtime(), JavaScriptRuntime::Node);
    }

    #[test]
    fn only_listed_files_are_exempt() {
        let scripts = ["a/old.py", "a/new.py", "b/a/old.py", "a/old.sh"].map(script);
        let selection = ScriptSelection::new(scripts.to_vec(), &["a/old.py".to_owned()]).unwrap();
        assert_eq!(Vec::from_iter(selection.exempt(Python)), [&scripts[0]]);
        assert_eq!(Vec::from_iter(selection.checked(Python)), [&scripts[1], &scripts[2]]);
        assert_eq!(Vec::from_iter(selection.checked(Shell)), [&scripts[3]]);
    }

    #[test]
    fn entry_that_names_no_script_is_an_error() {
        let entries = ["a/old.py", "a/removed.py", "a/", "a/*.py"].map(str::to_owned);
        let error = ScriptSelection::new(vec![script("a/old.py")], &entries).unwrap_err();
        assert!(matches!(error, TaskError::StaleExemptions(stale) if stale == entries[1..]));
    }
}
