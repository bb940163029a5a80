//! Tests of file access with both methods of path resolution.

mod bulk;
mod escapes;
mod served;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::*;

const SECRET: &str = "what nobody may see";
const BOTH: [Resolver; 2] = [Resolver::Kernel, Resolver::Names];

/// A directory with a root that is attached to `/r`, and a secret file beside it.
struct Fixture {
    directory: TempDir,
    files: Files,
}

fn fixture() -> Fixture {
    let directory = tempfile::tempdir().unwrap();
    let fixture = Fixture { directory, files: Files::new() };
    fs::create_dir_all(fixture.root().join("d/e")).unwrap();
    fs::write(fixture.root().join("f"), "f's text").unwrap();
    fs::write(fixture.root().join("d/e/g"), "g's text").unwrap();
    fs::create_dir(fixture.outside("o")).unwrap();
    fs::write(fixture.outside("o/secret"), SECRET).unwrap();
    fixture.files.attach("/r", fixture.root()).unwrap();
    fixture
}

impl Fixture {
    fn outside(&self, name: &str) -> PathBuf {
        self.directory.path().canonicalize().unwrap().join(name)
    }

    fn root(&self) -> PathBuf {
        self.outside("root")
    }

    fn link(&self, target: impl AsRef<Path>, name: &str) {
        symlink(target, self.root().join(name)).unwrap();
    }

    fn read(&self, path: &str, way: Resolver) -> Result<String, FilesError> {
        let piece = content::read(&self.files.find(path)?, way, Some(0), None)?;
        Ok(String::from_utf8(piece.data.to_vec()).unwrap())
    }

    fn names(&self, path: &str, way: Resolver) -> Result<Vec<String>, FilesError> {
        let infos = list::list(&self.files.find(path)?, way)?;
        Ok(infos.into_iter().map(|info| info.path).collect())
    }

    /// Asserts that every endpoint rejects the path with both methods.
    #[track_caller]
    fn rejected(&self, path: &str) {
        for way in BOTH {
            let read = self.read(path, way);
            assert!(matches!(read, Err(FilesError::Rejected(_))), "{path} {way:?}: {read:?}");
            let names = self.names(path, way);
            assert!(matches!(names, Err(FilesError::Rejected(_))), "{path} {way:?}: {names:?}");
        }
    }

    #[track_caller]
    fn not_found(&self, path: &str) {
        for way in BOTH {
            assert_eq!(self.read(path, way), Err(FilesError::NotFound), "{path} {way:?}");
            assert_eq!(self.names(path, way), Err(FilesError::NotFound), "{path} {way:?}");
        }
    }

    #[track_caller]
    fn reads(&self, path: &str, text: &str) {
        for way in BOTH {
            assert_eq!(self.read(path, way).as_deref(), Ok(text), "{path} {way:?}");
        }
    }

    /// Asserts that the path cannot be read, and that reading it does not block.
    #[track_caller]
    fn no_file(&self, path: &str) {
        let error = FilesError::Rejected(format!("'{path}' is neither a regular file nor a directory."));
        for way in BOTH {
            assert_eq!(self.read(path, way), Err(error.clone()), "{path} {way:?}");
            assert_eq!(self.names(path, way), Ok(vec![]), "{path} {way:?}");
        }
    }
}
