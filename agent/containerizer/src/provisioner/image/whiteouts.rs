//! Applies the whiteouts of a layer, which hide only the files of lower layers.
#![expect(
    clippy::disallowed_methods,
    reason = "the image is the root directory here, so the kernel confines every path"
)]

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use ring::digest::{SHA256, digest};

use super::layer::is_directory;
use crate::host::files;

/// Maximum number of levels of the layer's own directories below a whiteout. Each takes a descriptor.
const MAX_DEPTH: usize = 128;

/// The start of the hash of a path. Unlike the path, it has a fixed size.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PathHash([u8; 16]);

impl PathHash {
    fn of(path: &Path) -> Self {
        let hash = digest(&SHA256, path.as_os_str().as_bytes());
        Self(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

/// Number of directory entries that the whiteouts of a layer may visit: twice the entries of a layer. Only links to a
/// directory that was listed already lead to more.
const MAX_VISITS: usize = 4_000_000;

#[derive(PartialEq)]
enum LowerFiles {
    Visible,
    Hidden,
}

/// The paths that a layer contains, with their parents.
#[derive(Default)]
pub(super) struct WrittenPaths {
    paths: BTreeMap<PathHash, LowerFiles>,
    /// The cost of all lists so far, in directory entries.
    visits: usize,
    /// The number of entries that each listed directory had at most, by its inode.
    sizes: BTreeMap<u64, usize>,
}

impl WrittenPaths {
    pub(super) fn insert(&mut self, path: &Path) {
        self.paths.entry(PathHash::of(path)).or_insert(LowerFiles::Visible);
    }

    pub(super) fn contains(&self, path: &Path) -> bool {
        self.paths.contains_key(&PathHash::of(path))
    }

    /// Removes everything that lower layers have at or below a path. All calls together list each path at most once.
    pub(super) fn hide(&mut self, path: &Path) -> io::Result<()> {
        self.hide_at_depth(path, 0)
    }

    fn hide_at_depth(&mut self, path: &Path, depth: usize) -> io::Result<()> {
        let Some(lower) = self.paths.get_mut(&PathHash::of(path)) else { return files::remove(path) };
        if *lower == LowerFiles::Hidden || !is_directory(path) {
            return Ok(());
        }
        if depth > MAX_DEPTH {
            return Err(io::Error::other(format!("the whiteout has more than {MAX_DEPTH} levels below it")));
        }
        *lower = LowerFiles::Hidden;
        let mut count = 0;
        for entry in fs::read_dir(path)? {
            self.hide_at_depth(&entry?.path(), depth + 1)?;
            count += 1;
        }
        // The kernel also passes over the entries that an earlier list has removed.
        let size = self.sizes.entry(path.symlink_metadata()?.ino()).or_default();
        *size = count.max(*size);
        self.visits += *size;
        if self.visits > MAX_VISITS {
            return Err(io::Error::other(format!("the whiteouts cover more than {MAX_VISITS} files")));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_whiteouts_list_no_directory_again() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("directory");
        let own = directory.join("own");
        let lower = directory.join("lower");
        fs::create_dir_all(&own).unwrap();
        fs::write(&lower, "").unwrap();
        let mut written = WrittenPaths::default();
        for path in [root.path(), &directory, &own] {
            written.insert(path);
        }
        written.hide(&directory).unwrap();
        assert!(own.exists() && !lower.exists());
        // Only a further list would find this file.
        fs::write(&lower, "").unwrap();
        written.insert(&directory);
        written.hide(&directory).unwrap();
        written.hide(root.path()).unwrap();
        assert!(lower.exists());
    }

    #[test]
    fn links_do_not_list_a_directory_without_end() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("real/directory");
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join("lower"), "").unwrap();
        std::os::unix::fs::symlink("real", root.path().join("link")).unwrap();
        let through_link = root.path().join("link/directory");
        let mut written = WrittenPaths { visits: MAX_VISITS - 1, ..WrittenPaths::default() };
        written.insert(&directory);
        written.insert(&through_link);
        written.hide(&directory).unwrap();
        assert!(written.hide(&through_link).is_err());
    }
}
