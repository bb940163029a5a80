//! Collects the problems and warnings of a project, so that the user sees all of them at once.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::limits::{MAX_PROJECT_BYTES, MAX_REMARKS};

/// A sentence about a line of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ComposeRemark {
    /// The Compose file, or a file of variables.
    pub file: PathBuf,
    /// The line, counting from 1; 0 for the file as a whole.
    pub line: usize,
    /// The key and its problem. A remedy or a reason follows a colon.
    pub message: String,
}

impl fmt::Display for ComposeRemark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.strip_prefix(".").unwrap_or(&self.file).display())?;
        if self.line > 0 {
            write!(f, ":{}", self.line)?;
        }
        write!(f, ": {:.600}", self.message)
    }
}

/// The reasons why a project cannot run.
#[derive(Debug, thiserror::Error)]
#[error("{}", .problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
pub struct ComposeError {
    /// The problems in the order of their lines. Never empty.
    pub problems: Vec<ComposeRemark>,
    /// The warnings, which may explain a problem: for example, a variable is not set.
    pub warnings: Vec<ComposeRemark>,
}

/// The words by which the cluster says that a team lacks a grant.
pub(crate) const MISSING_GRANT: &str = "meseta team add";

/// Remarks that lead from a refusal of the cluster, which knows only jobs, back to the keys of the file.
#[derive(Default)]
pub struct RefusalHints {
    /// Each remark, with the words of the refusals that it explains.
    phrases: BTreeMap<ComposeRemark, String>,
}

impl RefusalHints {
    /// Returns the remarks for a refusal. If one grant is missing, they list all that the file needs.
    pub fn explain(&self, refusal: &str) -> Vec<String> {
        let fitting = self.phrases.iter().filter(|(_, phrase)| refusal.contains(phrase.as_str()));
        fitting.map(|(remark, _)| remark.to_string()).collect()
    }
}

/// The files and variables of the submitter's machine that a project uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalReads {
    /// Files and directories, whether or not they exist.
    pub paths: BTreeSet<PathBuf>,
    /// The names of variables, wherever their values come from.
    pub variables: BTreeSet<String>,
}

/// Reports whether the mode of a file keeps other users from reading it.
pub fn is_private_file(path: &Path) -> bool {
    path.metadata().is_ok_and(|metadata| protocol::private_text::is_private_mode(metadata.mode()))
}

/// The remarks about a project so far, and the memory that it has used.
#[derive(Default)]
pub(crate) struct RemarkLog {
    problems: RefCell<BTreeSet<ComposeRemark>>,
    warnings: RefCell<BTreeSet<ComposeRemark>>,
    hints: RefCell<RefusalHints>,
    reads: RefCell<LocalReads>,
    used_bytes: Cell<usize>,
    /// Number of times that the value of a variable has become a part of a text.
    pub(crate) substitutions: Cell<usize>,
}

fn record(remarks: &RefCell<BTreeSet<ComposeRemark>>, remark: ComposeRemark) {
    let mut remarks = remarks.borrow_mut();
    if remarks.len() < MAX_REMARKS {
        remarks.insert(remark);
    }
}

impl RemarkLog {
    pub(crate) fn refuse(&self, remark: ComposeRemark) {
        record(&self.problems, remark);
    }

    pub(crate) fn warn(&self, remark: ComposeRemark) {
        record(&self.warnings, remark);
    }

    pub(crate) fn hint(&self, phrase: &str, remark: ComposeRemark) {
        let mut hints = self.hints.borrow_mut();
        if hints.phrases.len() < MAX_REMARKS {
            hints.phrases.insert(remark, phrase.to_owned());
        }
    }

    pub(crate) fn hints(&self) -> RefusalHints {
        self.hints.take()
    }

    /// Notes a file whose content can reach the cluster.
    pub(crate) fn note_path(&self, path: &Path) {
        self.reads.borrow_mut().paths.insert(path.to_owned());
    }

    /// Notes a variable whose value can reach the cluster.
    pub(crate) fn note_variable(&self, name: &str) {
        self.reads.borrow_mut().variables.insert(name.to_owned());
    }

    pub(crate) fn reads(&self) -> LocalReads {
        self.reads.take()
    }

    pub(crate) fn problem_count(&self) -> usize {
        self.problems.borrow().len()
    }

    pub(crate) fn has_problem_at(&self, file: &Path, line: usize) -> bool {
        self.problems.borrow().iter().any(|problem| problem.file == file && problem.line == line)
    }

    /// Accounts for memory. Returns `None` and refuses the project if it has become too large.
    pub(crate) fn charge(&self, file: &Path, bytes: usize) -> Option<()> {
        self.used_bytes.set(self.used_bytes.get().saturating_add(bytes));
        if self.used_bytes.get() <= MAX_PROJECT_BYTES {
            return Some(());
        }
        let message = format!(
            "the project expands to more than {} MB: use fewer aliases, variables and included files",
            MAX_PROJECT_BYTES >> 20
        );
        self.refuse(ComposeRemark { file: file.to_owned(), line: 0, message });
        None
    }

    pub(crate) fn warnings(&self) -> Vec<ComposeRemark> {
        self.warnings.take().into_iter().collect()
    }

    pub(crate) fn into_error(self) -> ComposeError {
        ComposeError { warnings: self.warnings(), problems: self.problems.take().into_iter().collect() }
    }
}
