//! Reads single files of an image whose layers are not mounted.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::path::{Component, Path, PathBuf};

use linux::task_dir::{FileKind, TaskDir};

/// Maximum number of symbolic links in a path. Source: Linux.
const MAX_LINKS: usize = 40;

/// The layers of an image, the lowest first.
pub(super) struct LayeredFiles<'a> {
    pub(super) store: TaskDir,
    pub(super) layers: &'a [String],
}

impl LayeredFiles<'_> {
    /// Opens a regular file. Links are followed as in a container, so they cannot leave the image.
    pub(super) fn open(&self, path: &Path) -> io::Result<Option<File>> {
        let mut remaining = Vec::from_iter(reversed_names(path));
        let mut directory = PathBuf::new();
        let mut links = 0;
        while let Some(name) = remaining.pop() {
            if name == ".." {
                directory.pop();
                continue;
            }
            match self.find(&directory.join(&name))? {
                Some((_, FileKind::Directory)) => directory.push(name),
                Some((stored, FileKind::RegularFile)) if remaining.is_empty() => {
                    return self.store.read_file(stored).map(Some);
                }
                Some((stored, FileKind::Symlink)) if links < MAX_LINKS => {
                    links += 1;
                    let target = self.store.read_link(stored)?;
                    if target.is_absolute() {
                        directory.clear();
                    }
                    remaining.extend(reversed_names(&target));
                }
                // This includes whiteouts.
                Some(_) | None => break,
            }
        }
        Ok(None)
    }

    /// Returns the stored path and the kind of a file in the highest layer that has it. No parent may be a link.
    fn find(&self, path: &Path) -> io::Result<Option<(PathBuf, FileKind)>> {
        for layer in self.layers.iter().rev() {
            let stored = Path::new(layer).join(path);
            match self.store.status_of(&stored) {
                Ok(status) => return Ok(Some((stored, status.kind))),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // In this layer, a parent is no directory. That hides the files of lower layers.
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::NotADirectory) =>
                {
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}

fn reversed_names(path: &Path) -> impl Iterator<Item = OsString> {
    let names = path.components().filter(|part| matches!(part, Component::Normal(_) | Component::ParentDir));
    names.rev().map(|name| name.as_os_str().to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_lead_through_all_layers_and_never_out_of_the_image() {
        let store = tempfile::tempdir().unwrap();
        let path = |name: &str| store.path().join(name);
        for directory in ["low/nix/store", "low/real", "high/nix"] {
            fs::create_dir_all(path(directory)).unwrap();
        }
        fs::write(path("low/nix/store/users"), "of image").unwrap();
        fs::write(path("outside"), "of host").unwrap();
        for (link, target) in [
            ("high/etc", "real"),
            ("low/real/passwd", "/nix/store/users"),
            ("low/real/relative", "../../../nix/./store/users"),
            ("low/real/escape", "../../outside"),
            ("low/real/host", path("outside").to_str().unwrap()),
            ("low/real/loop", "/etc/loop"),
        ] {
            symlink(target, path(link)).unwrap();
        }
        let layers = ["low", "high"].map(str::to_owned);
        let files = LayeredFiles { store: TaskDir::open_trusted(store.path()).unwrap(), layers: &layers };
        let read =
            |name: &str| files.open(Path::new(name)).unwrap().map(|file| io::read_to_string(file).unwrap());
        for name in ["etc/passwd", "etc/relative"] {
            assert_eq!(read(name).unwrap(), "of image");
        }
        for name in ["etc/escape", "etc/host", "etc/loop", "etc/passwd/below", "etc"] {
            assert_eq!(read(name), None, "{name}");
        }
    }
}
