//! Sends local files along with a job, and brings its results back.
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
//!
//! # Results come from the sandboxes
//! Results do not use the masters' disks. The command line lists the directories, many with one request, and then
//! reads the selected files of each task as one archive, as `meseta task cp` does. An upload
//! ends with the file `.meseta-uploaded`, which has the size, the time and the hashes of each uploaded file, and the
//! target of each link. An unchanged file is not a result, so the output of an earlier run cannot pass for a new one.
//! Uploaded files are dated exactly one second back, because the list and the agent's listings have whole seconds,
//! and a task may rewrite a file within the second in which the user has saved it.
//!
//! A result is dated at its download. Its time in the sandbox comes from the agent's clock, and the time of the
//! submission from the master's, so neither can be ordered among the user's files.
//!
//! A task can also change a file and retain its size and its time. The inode cannot reveal that, because a merge and
//! a change of the owner alter it too. For each such file that matches a pattern, the command line therefore asks the
//! agent for the hashes of its parts of 4 MiB. If the file is private or cannot be read, the size and the time decide.
//!
//! The agent caches the hashes of files with several hard links by their inode and its time of change
//! (`support/files/src/hashes.rs`), so the merged sandboxes of a sweep cost one read. Each merge or removal of a
//! sandbox changes that time, and the next request reads the file again.
//!
//! The search follows an unchanged link, because a task may write through it. It skips the link if that leads out of
//! the sandbox or forms a cycle, and skips a file behind it if the same pattern also matches the file's real path.
//!
//! The search also follows the links that a task has created. Listings have no inode numbers, so the command line
//! resolves each link to a directory through the listings (`links.rs`). A link forms a cycle if its target contains a
//! directory through which the search has come. The command line reports such a new link, and does not enter it.
//!
//! The command line finds the sandboxes in the job's list of ended tasks, which has 1,000 entries. The scheduler
//! therefore rejects a larger array with results, and removes the last attempts from that list last.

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
pub(super) use self::results::{ResultsArgs, fetch_in_background, fetch_results};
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
