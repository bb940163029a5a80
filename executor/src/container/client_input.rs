//! The standard input of a task that `meseta run -i` has started.

use std::fs::{self, File};
use std::io::{self, PipeWriter};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use nix::sys::stat::Mode;

/// Creates a named pipe for the client, and returns the input of the task. The task cannot read the named pipe itself,
/// because it would see the end of its input until the client has connected.
pub(super) fn open(path: PathBuf) -> io::Result<File> {
    nix::unistd::mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR)?;
    let (reader, mut writer) = io::pipe()?;
    std::thread::Builder::new().name("input".into()).spawn(move || {
        // A task need not read all of its input.
        if let Err(error) = copy(&path, &mut writer)
            && error.kind() != io::ErrorKind::BrokenPipe
        {
            tracing::error!(%error, "the input of the task is incomplete");
        }
    })?;
    Ok(OwnedFd::from(reader).into())
}

fn copy(path: &Path, task: &mut PipeWriter) -> io::Result<u64> {
    let mut client = linux::own_files::reject_own_file(File::open(path)?)?;
    fs::remove_file(path)?;
    io::copy(&mut client, task)
}
