//! The table of attached paths.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use linux::task_dir::{Resolver, TaskFile};

use super::limits::{ATTACHMENTS, PATH_BYTES};
use super::{AttachError, FilesError, ReadRights};
use libactor::http::unescape_invalid;

/// The real paths, without symbolic links, by virtual path.
#[derive(Debug, Default)]
pub(super) struct Roots(BTreeMap<String, Arc<Path>>);

/// Result of a lookup: the file at `rest` below `root`.
#[derive(Clone, Debug)]
pub(super) struct ResolvedPath {
    /// The normalized virtual path.
    pub(super) path: String,
    pub(super) root: Arc<Path>,
    /// Path below the root; empty for the root itself.
    pub(super) rest: String,
    /// Absent: the client has the rights of this process.
    pub(super) rights: Option<Arc<dyn ReadRights>>,
}

impl ResolvedPath {
    /// Locates the root. Its path had no symbolic link when it was attached. If it has one now, the root has
    /// been replaced, which is an error.
    pub(super) fn locate_root(&self, resolver: Resolver) -> io::Result<TaskFile> {
        TaskFile::locate_with(&self.root, resolver)
    }

    /// Locates the file with the rights of the client.
    pub(super) fn locate_in(&self, root: &TaskFile) -> io::Result<TaskFile> {
        let file = self.resolve(root)?;
        let Some(rights) = &self.rights else { return Ok(file) };
        // The rights depend on the directories that really contain the file, and not on those of a link to it.
        let real = std::fs::read_link(format!("/proc/self/fd/{}", file.as_fd().as_raw_fd()))?;
        let below = real.strip_prefix(&self.root).map_err(|_| nix::errno::Errno::EXDEV)?;
        rights.locate(&self.root, root, below)
    }

    /// Locates the file. If there is none with this name, `%XX` in it may stand for bytes that are not valid
    /// UTF-8.
    fn resolve(&self, root: &TaskFile) -> io::Result<TaskFile> {
        match root.resolve_beneath(Path::new(&self.rest), &self.root) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.rest.contains('%') => {
                let decoded = unescape_invalid(&self.rest);
                root.resolve_beneath(Path::new(OsStr::from_bytes(&decoded)), &self.root)
            }
            found => found,
        }
    }
}

impl Roots {
    pub(super) fn attach(&mut self, path: &str, real: PathBuf) -> Result<(), AttachError> {
        let bad = || AttachError::BadPath(path.chars().take(200).collect());
        let tidied = normalize(path).map_err(|_| bad())?;
        if !self.0.contains_key(&tidied) && self.0.len() >= ATTACHMENTS {
            return Err(AttachError::Full(tidied));
        }
        self.0.insert(tidied, real.into());
        Ok(())
    }

    pub(super) fn detach(&mut self, path: &str) -> bool {
        normalize(path).is_ok_and(|tidied| self.0.remove(&tidied).is_some())
    }

    /// Returns the attachment with the longest virtual path that contains `path`.
    pub(super) fn find(&self, path: &str) -> Result<ResolvedPath, FilesError> {
        let path = normalize(path)?;
        let mut end = path.len();
        loop {
            if let Some(root) = self.0.get(&path[..end]) {
                let rest = path[end..].trim_start_matches('/').to_owned();
                return Ok(ResolvedPath { root: root.clone(), rest, path, rights: None });
            }
            end = path[..end].rfind('/').filter(|end| *end > 0).ok_or(FilesError::NotFound)?;
        }
    }

    pub(super) fn all(&self) -> BTreeMap<String, String> {
        let text = |path: &Arc<Path>| path.to_string_lossy().into_owned();
        self.0.iter().map(|(name, path)| (name.clone(), text(path))).collect()
    }
}

/// Removes duplicate and trailing slashes and `.`. Rejects `..` anywhere.
fn normalize(path: &str) -> Result<String, FilesError> {
    if path.len() > PATH_BYTES {
        return Err(FilesError::Invalid(format!("The path is longer than {PATH_BYTES} bytes.")));
    }
    let mut tidied = String::with_capacity(path.len());
    for name in path.split('/').filter(|name| !name.is_empty() && *name != ".") {
        if name == ".." {
            return Err(FilesError::outside(path));
        }
        if !tidied.is_empty() || path.starts_with('/') {
            tidied.push('/');
        }
        tidied.push_str(name);
    }
    if tidied.is_empty() || tidied.contains('\0') {
        return Err(FilesError::NotFound);
    }
    Ok(tidied)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roots(all: &[(&str, &str)]) -> Roots {
        let mut roots = Roots::default();
        for (path, real) in all {
            roots.attach(path, PathBuf::from(real)).unwrap();
        }
        roots
    }

    #[test]
    fn longest_attached_path_is_selected() {
        let roots = roots(&[("/a", "/1"), ("/a/b/", "/2"), ("/log", "/3"), ("bare", "/4")]);
        for (path, root, rest) in [
            ("/a", "/1", ""),
            ("/a/", "/1", ""),
            ("//a//./x", "/1", "x"),
            ("/a/bb", "/1", "bb"),
            ("/a/b", "/2", ""),
            ("/a/b/c/d", "/2", "c/d"),
            ("/log/x", "/3", "x"),
            ("bare/x", "/4", "x"),
        ] {
            let found = roots.find(path).unwrap();
            assert_eq!((found.root.to_str(), found.rest.as_str()), (Some(root), rest), "{path}");
        }
        for path in ["", "/", ".", "/b", "a", "/bare", "/etc/passwd", "/lo", "/a\0"] {
            assert_eq!(roots.find(path).unwrap_err(), FilesError::NotFound, "{path}");
        }
    }

    #[test]
    fn parent_references_are_rejected() {
        let roots = roots(&[("/a", "/1")]);
        for path in ["..", "/..", "/a/..", "/a/b/../c", "/a/../a", "/../../etc/passwd", "/nothing/.."] {
            assert_eq!(roots.find(path).unwrap_err(), FilesError::outside(path), "{path}");
        }
        assert_eq!(roots.find("/a/..b/c..").unwrap().rest, "..b/c..");
    }

    #[test]
    fn length_and_number_of_paths_are_limited() {
        let mut roots = roots(&[]);
        let long = "/a".repeat(PATH_BYTES / 2);
        assert_eq!(roots.find(&long).unwrap_err(), FilesError::NotFound);
        assert!(matches!(roots.find(&format!("{long}/")).unwrap_err(), FilesError::Invalid(_)));
        for bad in ["", "/", "/a/..", &format!("{long}b")] {
            assert!(matches!(roots.attach(bad, PathBuf::new()), Err(AttachError::BadPath(_))), "{bad}");
        }
        for number in 0..ATTACHMENTS {
            roots.attach(&format!("/{number}"), PathBuf::new()).unwrap();
        }
        assert!(matches!(roots.attach("/more", PathBuf::new()), Err(AttachError::Full(_))));
        roots.attach("/7", PathBuf::from("/again")).unwrap();
        assert!(roots.detach("/7/"));
        assert!(!roots.detach("/7"));
        roots.attach("/more", PathBuf::new()).unwrap();
    }
}
