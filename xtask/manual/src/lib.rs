//! Builds and checks the manual. `docs/internals/testing.md` explains how to use it.
//!
//! This is a tool for contributors, whose errors only people read. It is not part of the program `meseta`.

pub mod links;
pub mod page;
pub mod reference;
pub mod site;
pub mod walkthrough;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

/// Returns the root of the repository. The paths of all pages are relative to it.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the package must be in the workspace")
}

/// Reads a text file of the repository.
pub fn read(path: impl AsRef<Path>) -> anyhow::Result<String> {
    let path = path.as_ref();
    fs::read_to_string(root().join(path)).with_context(|| format!("cannot read {}", path.display()))
}

/// Lists the files below a folder of the repository in order, without hidden, built and installed ones.
pub fn files(folder: impl AsRef<Path>) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root().join(&folder))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.')
            || ["target", "node_modules", "site-packages", "__pycache__"].contains(&name.as_str())
        {
            continue;
        }
        let path = folder.as_ref().join(name);
        if entry.file_type()?.is_dir() {
            found.extend(files(path)?);
        } else {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Whether a file is a Markdown page.
pub fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}
