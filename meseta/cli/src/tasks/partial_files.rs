//! The hidden files in which downloads grow until they are complete.
//!
//! A signal may end the command at any time, and NFS and macOS have no files without a name. So a shell waits for the end of
//! the command, and then removes the last file.

use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::NamedTempFile;

/// Removes the file in the last line of its input.
const CLEANER: &str = r#"trap '' HUP INT TERM
while IFS= read -r line; do last=$line; done
[ -z "$last" ] || rm -f -- "$(printf %b "$last")""#;

/// Creates the partial files of one command. Only one of them may exist at a time.
#[derive(Debug)]
pub(super) struct PartialFiles {
    name: String,
    /// The path that the cleaner has received last.
    announced: PathBuf,
    /// Absent if this host has no shell.
    cleaner: Option<Child>,
}

impl PartialFiles {
    pub(super) fn new() -> Self {
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", CLEANER])
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        // The terminal sends Ctrl-C to the whole group of the command.
        shell.envs(std::env::var_os("PATH").map(|path| ("PATH", path))).process_group(0);
        Self {
            name: format!(".meseta-partial-{:016x}", RandomState::new().hash_one(std::process::id())),
            announced: PathBuf::new(),
            cleaner: shell.spawn().inspect_err(|error| tracing::debug!(%error, "cannot start a shell")).ok(),
        }
    }

    /// Creates a file, which is removed unless it gets another name. The umask applies to the mode.
    pub(super) fn create(&mut self, directory: &Path, mode: u32) -> io::Result<NamedTempFile> {
        let path = directory.join(&self.name);
        if path != self.announced
            && let Some(input) = self.cleaner.as_mut().and_then(|cleaner| cleaner.stdin.as_mut())
            && let Err(error) = input.write_all(&escaped_line(&path))
        {
            tracing::debug!(%error, "the shell that removes partial files has exited");
        }
        self.announced = path;
        let open = |path: &Path| File::options().write(true).create_new(true).mode(mode).open(path);
        tempfile::Builder::new().prefix(&self.name).rand_bytes(0).make_in(directory, open)
    }
}

impl Drop for PartialFiles {
    fn drop(&mut self) {
        // This closes the input, as the end of the process does.
        if let Some(Err(error)) = self.cleaner.as_mut().map(Child::wait) {
            tracing::debug!(%error, "cannot wait for the shell that removes partial files");
        }
    }
}

/// Returns a path as one line for `printf %b`.
fn escaped_line(path: &Path) -> Vec<u8> {
    let mut line = Vec::new();
    for &byte in path.as_os_str().as_bytes() {
        match byte {
            b'\\' => line.extend(br"\\"),
            b'\n' => line.extend(br"\n"),
            other => line.push(other),
        }
    }
    line.push(b'\n');
    line
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn abandoned_file_is_removed_in_any_directory() {
        let root = tempfile::tempdir().unwrap();
        let odd = root.path().join("-a\n\\c $(é) '\"%s");
        fs::create_dir(&odd).unwrap();
        let mut files = PartialFiles::new();
        files.create(root.path(), 0o600).unwrap().persist(root.path().join("complete")).unwrap();
        files.create(&odd, 0o600).unwrap().keep().unwrap();
        drop(files);
        assert_eq!([root.path(), &odd].map(|path| fs::read_dir(path).unwrap().count()), [2, 0]);
    }
}
