//! Writes that survive a crash or a power failure.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

/// Reserves the next byte of a file that another process writes, which may ignore its own errors.
///
/// # Errors
/// The disk or the quota is full, so that the last write has probably failed. File servers lack this call, and report such
/// a failure when the file is synchronized.
pub fn check_room(file: &File) -> io::Result<()> {
    match fallocate(file, FallocateFlags::KEEP_SIZE, file.metadata()?.len(), 1) {
        Err(error @ (Errno::NOSPC | Errno::DQUOT)) => Err(error.into()),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Replaces the content of a file atomically and durably. Its directory may be new too, but the one above
/// must be durable already. No task may be able to write to either.
///
/// The content is first written to the same path with the extension `new`, so callers must not replace the
/// same file at the same time.
///
/// # Errors
/// The directory is missing, or the disk is full or fails. The file then has its old or its new content.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(new, path)?;
    for directory in path.ancestors().skip(1).take(2) {
        let directory = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
        File::open(directory)?.sync_all()?;
    }
    Ok(())
}

/// Makes everything durable that has been written to the file system of a directory. For many files, that is
/// faster than a sync of each.
///
/// # Errors
/// The directory is missing, or the disk fails.
pub fn sync_file_system(directory: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(directory)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacement_overwrites_the_remains_of_an_interrupted_one() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("record.json");
        replace(&path, b"first").unwrap();
        fs::write(path.with_extension("new"), "a longer text, which was interrupted").unwrap();
        replace(&path, b"second").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"second");
        assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 1);
    }
}
