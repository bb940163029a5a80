//! Sends local files along with a job, and brings its results back. `docs/internals/uploads.md` has the design.
//!
//! | module | subject |
//! |---|---|
//! | `tree` | the files of a directory that are uploaded, and their archive |
//! | `mounts` | the local files of a volume |
//! | `permission` | the local files and variables that a job file may read |
//! | `stamps` | the list of the uploaded files and links |
//! | `changes` | finds the uploaded files that a task has changed |
//! | `selection` | the files of a sandbox that are results |
//! | `links` | finds the directories to which the links of a sandbox lead |
//! | `destination` | writes results without destroying a local file |
//! | `results` | `meseta job results`, and the same step at the end of `run` and `submit --wait` |

mod changes;
mod destination;
mod links;
mod mounts;
mod permission;
mod results;
mod selection;
mod stamps;
#[cfg(test)]
mod tests;
mod tree;

pub(super) use self::mounts::scan_mount;
pub(super) use self::permission::{ReadFlags, ReadPermission};
pub(super) use self::results::{RESULTS_INCOMPLETE, ResultsArgs, fetch_in_background, fetch_results};
pub(super) use self::selection::ResultPatterns;
pub(super) use self::tree::{FileTree, TreeKind};

/// The file in a sandbox that has the [`stamps`] of the project.
const STAMPS_FILE: &str = ".meseta-uploaded";
/// The local directory for the results that cannot have their own path.
const ASIDE_DIRECTORY: &str = "meseta-results";

/// Reports whether Meseta itself uses a name at the top of a project or of a sandbox.
fn is_reserved(name: &str) -> bool {
    name.starts_with(".meseta-") || [ASIDE_DIRECTORY, "stdout", "stderr"].contains(&name)
}

/// The lines for the user about one transfer. A large transfer prints only the first ones.
#[derive(Debug, Default)]
pub(super) struct Notes {
    shown: Vec<String>,
    omitted: usize,
}

impl Notes {
    const MAX_SHOWN: usize = 10;

    fn add(&mut self, line: String) {
        if self.shown.len() < Self::MAX_SHOWN {
            self.shown.push(crate::output::single_line(&line));
        } else {
            self.omitted += 1;
        }
    }

    pub(super) fn print(&self) {
        for line in &self.shown {
            crate::output::print_note(line);
        }
        if self.omitted > 0 {
            crate::output::print_note(&format!("... and {} more", self.omitted));
        }
    }
}
