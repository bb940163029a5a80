//! Opens the output files of a container. Its user may have had the sandbox before, and put pipes or links at their names.

use std::fs::File;
use std::io;

use nix::fcntl::{FcntlArg, OFlag, fcntl, openat};
use nix::sys::stat::Mode;
use nix::unistd::{UnlinkatFlags, unlinkat};

use super::mounts::as_user;
use crate::account::Account;

/// Opens a file in a sandbox for appending. Continues a regular file to which the user can write, and replaces any other by a new
/// file of the user.
pub(super) fn open(sandbox: &File, name: &str, user: Option<&Account>) -> io::Result<File> {
    let open = |further| {
        let flags =
            OFlag::O_WRONLY | OFlag::O_APPEND | OFlag::O_NOFOLLOW | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
        io::Result::Ok(openat(sandbox, name, flags | further, Mode::from_bits_truncate(0o666))?)
    };
    let create = || {
        let file = File::from(open(OFlag::O_CREAT | OFlag::O_EXCL)?);
        user.map_or(Ok(()), |user| user.chown(&file)).map(|()| file)
    };
    match create() {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => return created,
    }
    match as_user(user, || open(OFlag::O_NONBLOCK)).map(File::from) {
        Ok(file) if file.metadata()?.is_file() => {
            fcntl(&file, FcntlArg::F_SETFL(OFlag::O_APPEND))?;
            Ok(file)
        }
        _ => {
            unlinkat(sandbox, name, UnlinkatFlags::NoRemoveDir)?;
            create()
        }
    }
}
