//! Files that only their owner may read.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Opens a file. If it is created, only its owner may read it.
///
/// # Errors
/// The file cannot be opened.
pub fn open_private(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    options.mode(0o600).open(path)
}

/// Replaces the content of a file that only its owner may read. The file has the old or the new content, even after a power
/// failure.
///
/// # Errors
/// The file cannot be written.
pub fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let open = |new: &Path| open_private(new, OpenOptions::new().write(true).create_new(true));
    replace(path, content, open)
}

/// Replaces the content of a file that everyone may read. Otherwise like [`write_private`].
pub(super) fn write_public(path: &Path, content: &[u8]) -> io::Result<()> {
    replace(path, content, |new| OpenOptions::new().write(true).create_new(true).mode(0o644).open(new))
}

fn replace(path: &Path, content: &[u8], open: impl Fn(&Path) -> io::Result<File>) -> io::Result<()> {
    let mut new = OsString::from(path);
    new.push(".new");
    let new = PathBuf::from(new);
    // A file that is left from an interrupted write may have other permissions. `open` must create the
    // file itself: in a shared directory, another user could plant a link.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = open(&new)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn private_files_are_replaced_and_readable_by_their_owner_only() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("secret");
        fs::write(directory.path().join("secret.new"), "interrupted").unwrap();
        for content in ["a longer first secret", "second"] {
            write_private(&path, content.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), content);
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        }
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
