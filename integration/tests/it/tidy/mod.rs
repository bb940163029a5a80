//! Rules for sources and documents that the compiler cannot enforce.
//!
//! Each rule is a function that returns the problems of some sources. It has a test for the whole workspace,
//! and a test with a small example that shows that the rule can fail.
//!
//! | file | rules |
//! |---|---|
//! | `layout.rs` | allowed dependencies of modules, unfinished code |
//! | `language.rs` | docstrings that are too short, references to unknown documents |
//! | `json.rs` | the program parses JSON from bytes |
//! | `names.rs` | type names that are used for too many different things |
//! | `scheduler.rs` | the parts of the scheduler import each other in one direction, and `Jobs` stays small |
//! | `skips.rs` | tests that pass without having run |
//! | `architecture.rs` | tests and paths that documents name exist |
//! | `commands.rs` | commands that messages and documents name exist |
//! | `crates.rs` | allowed dependencies of crates, and their documentation |
//! | `statements.rs` | statements that do several things at once |

mod architecture;
mod commands;
mod crates;
mod json;
mod language;
mod layout;
mod names;
mod scheduler;
mod skips;
mod statements;

use std::path::{Path, PathBuf};

/// A source file or a document.
#[derive(Clone, Debug)]
struct Source {
    /// Relative to the root of the workspace.
    path: String,
    text: String,
}

impl Source {
    fn new(path: &str, text: &str) -> Self {
        Self { path: path.to_owned(), text: text.to_owned() }
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the package must be in the workspace").to_owned()
}

/// Returns all Rust sources of the workspace, without generated ones.
fn sources() -> Vec<Source> {
    files_with(&[".rs"])
}

fn files_with(extensions: &[&str]) -> Vec<Source> {
    let mut found = Vec::new();
    let mut directories = vec![root()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(&directory).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if path.is_dir() {
                if name != "target" && name != "generated" && !name.starts_with('.') {
                    directories.push(path);
                }
            } else if extensions.iter().any(|extension| name.ends_with(extension)) {
                let relative = path.strip_prefix(root()).unwrap().to_string_lossy().into_owned();
                found.push(Source { path: relative, text: std::fs::read_to_string(&path).unwrap() });
            }
        }
    }
    assert!(found.len() > 50, "only {} sources found", found.len());
    found.sort_by(|one, other| one.path.cmp(&other.path));
    found
}

#[track_caller]
fn assert_no_problems(problems: &[String]) {
    assert!(problems.is_empty(), "{} problems:\n{}", problems.len(), problems.join("\n"));
}
