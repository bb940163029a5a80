//! Moves the oldest lines of an output file to `NAME.1` while processes append to it.
//!
//! ```text
//! before   stdout:   line 1 .. line 900 ......... line 1000 | being written
//! after    stdout.1: line 1 .. line 900    stdout: (blanks) line 901 ......... line 1000 | being written
//! ```
//! Only whole blocks can be removed from a file, so the rest of the last moved block is overwritten with blanks.
//! No line is cut in two, unless it is longer than [`MAX_LINE_BYTES`].
//!
//! | file system | how the lines are removed |
//! |---|---|
//! | ext4, xfs, f2fs | the range is cut out (`FALLOC_FL_COLLAPSE_RANGE`) |
//! | tmpfs, btrfs, zfs, NFS 4.2 | the range becomes a hole: it needs no space, and is read as zeros |
//! | others | the whole file is copied and truncated; what is written at that moment is lost |
//!
//! The task controls the content of its sandbox. Symbolic links are therefore never followed, and only files are
//! changed that the sandbox's user owns and that have no other hard link.

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt, fchown};
use std::path::Path;

use libactor::files::MovedText;
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, OFlag, fallocate, openat, renameat};
use nix::sys::stat::{Mode, fchmod};
use nix::unistd::{UnlinkatFlags, Whence, lseek, unlinkat};

use crate::containerizer::{is_guarded, nofollow, syscalls};

/// Size of the copy buffer, in bytes.
const COPY_BUFFER_BYTES: usize = 256 << 10;
/// Longest line that is not cut in two, in bytes. Not in Mesos.
const MAX_LINE_BYTES: u64 = 64 << 10;
/// Extended attribute of an output file that describes what was moved, for clients that follow it by offset.
const ATTRIBUTE: &CStr = c"user.meseta.moved";

/// Returns what was moved from the beginning of an output file.
pub(crate) fn moved_text(file: &File) -> Option<MovedText> {
    let value = syscalls::attribute(file.as_fd(), ATTRIBUTE)?;
    MovedText::decode(std::str::from_utf8(&value).ok()?)
}

/// How moved text is removed from a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Removal {
    Collapse,
    Hole,
    Truncate,
}

/// Moves the oldest lines of a file to `NAME.1`, and to further files if it is much too large. Returns whether the
/// file was too large.
pub(super) fn rotate(sandbox: &Path, name: &str, max_bytes: u64, max_files: u64) -> io::Result<bool> {
    rotate_by(Removal::Collapse, sandbox, name, max_bytes, max_files)
}

/// As [`rotate`]. Tries only this way to remove text, and those below it in the table.
pub(super) fn rotate_by(
    first: Removal,
    sandbox: &Path,
    name: &str,
    max_bytes: u64,
    max_files: u64,
) -> io::Result<bool> {
    let mut output = Output::open(sandbox, name, max_files)?;
    // A file without attributes begins with the hole that an earlier rotation has left.
    let hole = lseek(&output.file, 0, Whence::SeekData).ok().and_then(|begin| u64::try_from(begin).ok());
    let begin = output.moved.stale.max(hole.unwrap_or(0)).min(output.size);
    let chunks = output.chunks(begin, max_bytes)?;
    let Some((_, end)) = chunks.last().copied() else { return Ok(false) };
    let dropped = chunks.len().saturating_sub(usize::try_from(max_files).unwrap_or(usize::MAX));
    chunks[dropped..].iter().for_each(|range| output.keep(*range));
    output.remove(first, end)?;
    Ok(true)
}

/// An output file of a container.
struct Output<'a> {
    directory: OwnedFd,
    name: &'a str,
    file: File,
    moved: MovedText,
    size: u64,
    /// Size of a block of the file system, in bytes.
    block: u64,
    max_files: u64,
}

impl<'a> Output<'a> {
    fn open(sandbox: &Path, name: &'a str, max_files: u64) -> io::Result<Self> {
        let directory = nofollow::open_real_directory(sandbox)?;
        let about = directory.metadata()?;
        let flags =
            OFlag::O_RDWR | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
        let file = File::from(openat(&directory, name, flags, Mode::empty())?);
        let metadata = file.metadata()?;
        // A sandbox with nested ones still has the group of its user.
        let is_own = metadata.uid() == about.uid() || (is_guarded(&about) && metadata.gid() == about.gid());
        // A hard link to a file of another user is not the task's output.
        if !metadata.is_file() || metadata.nlink() != 1 || !is_own {
            return Err(io::Error::other("the file has another owner or several hard links"));
        }
        let moved = moved_text(&file).unwrap_or_default();
        let (size, block) = (metadata.len(), metadata.blksize().max(4096));
        Ok(Self { directory: directory.into(), name, file, moved, size, block, max_files })
    }

    /// Copies a range to `NAME.1`. If the task has put something in the way, or the disk is full, its lines are lost,
    /// but the limit still holds.
    fn keep(&self, range: (u64, u64)) {
        if self.max_files > 0
            && let Err(error) = copy_to_first(&self.directory, self.name, &self.file, range, self.max_files)
        {
            tracing::debug!(name = self.name, %error, "cannot keep the rotated output of a container");
        }
    }

    /// Divides the lines that have to be moved into ranges, each for one file.
    fn chunks(&self, mut begin: u64, max_bytes: u64) -> io::Result<Vec<(u64, u64)>> {
        let chunk = max_bytes.saturating_sub(self.block).max(1);
        let mut chunks = Vec::new();
        while self.size - begin > max_bytes.saturating_sub(self.block) {
            let end = self.line_end(begin, begin + chunk)?;
            chunks.push((begin, end));
            begin = end;
        }
        Ok(chunks)
    }

    /// Returns the end of the last line that ends within a range, or the end of the range if that line is too long.
    fn line_end(&self, begin: u64, end: u64) -> io::Result<u64> {
        let from = end.saturating_sub(MAX_LINE_BYTES).max(begin);
        let mut buffer = vec![0; usize::try_from(end - from).unwrap_or(0)];
        self.file.read_exact_at(&mut buffer, from)?;
        let newline = buffer.iter().rposition(|byte| *byte == b'\n');
        Ok(newline.map_or(end, |at| from + at as u64 + 1))
    }

    /// Removes everything before `end`.
    fn remove(&mut self, first: Removal, end: u64) -> io::Result<()> {
        // The kernel rejects to remove a range that reaches the end of the file.
        let cut = end.min(self.size - 1) / self.block * self.block;
        let mut changing = self.moved.clone();
        changing.changing = true;
        self.describe(&changing);
        let removed = self.blank(cut, end).and_then(|()| self.remove_range(first, cut));
        match removed {
            Ok(Removal::Collapse) => {
                self.moved.remove(cut);
                self.moved.stale = end - cut;
            }
            Ok(Removal::Hole) => self.moved.stale = end,
            Ok(Removal::Truncate) => {
                self.keep((end, u64::MAX));
                let size = self.file.metadata()?.len();
                self.file.set_len(0)?;
                self.moved.remove(size);
                self.moved.stale = 0;
            }
            Err(_) => {}
        }
        self.describe(&self.moved);
        removed.map(drop)
    }

    /// Removes the range before `cut` in the first way that the file system supports. Leaves it to the caller to
    /// truncate the file.
    fn remove_range(&self, first: Removal, cut: u64) -> io::Result<Removal> {
        let length = i64::try_from(cut).unwrap_or(i64::MAX);
        let hole = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
        let ways = [(Removal::Collapse, FallocateFlags::FALLOC_FL_COLLAPSE_RANGE), (Removal::Hole, hole)];
        for (way, flags) in ways.into_iter().filter(|(way, _)| *way >= first) {
            match fallocate(self.file.as_fd(), flags, 0, length) {
                Ok(()) => return Ok(way),
                Err(Errno::EOPNOTSUPP | Errno::EINVAL | Errno::ENOSYS) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Removal::Truncate)
    }

    /// Overwrites a range that was copied with one blank line.
    fn blank(&self, begin: u64, end: u64) -> io::Result<()> {
        let mut blanks = vec![b' '; usize::try_from(end - begin).unwrap_or(0)];
        if let Some(last) = blanks.last_mut() {
            *last = b'\n';
        }
        self.file.write_all_at(&blanks, begin)
    }

    /// Stores the description of what was moved. File systems without attributes get none: then clients that
    /// follow a file which has become smaller wait until it has grown.
    fn describe(&self, moved: &MovedText) {
        let _ = syscalls::set_attribute(self.file.as_fd(), ATTRIBUTE, moved.encode().as_bytes());
    }
}

/// Copies a range of the file, given as two offsets, to `NAME.1`, after renaming the older files.
fn copy_to_first(
    directory: &OwnedFd,
    name: &str,
    file: &File,
    range: (u64, u64),
    max_files: u64,
) -> io::Result<()> {
    let nth = |number: u64| format!("{name}.{number}");
    for number in (1..max_files).rev() {
        match renameat(directory, nth(number).as_str(), directory, nth(number + 1).as_str()) {
            // Leaves whatever the task has put there.
            Ok(()) | Err(Errno::ENOENT | Errno::EISDIR | Errno::ENOTDIR | Errno::ENOTEMPTY) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let newest = nth(1);
    match unlinkat(directory, newest.as_str(), UnlinkatFlags::NoRemoveDir) {
        Ok(()) | Err(Errno::ENOENT) => {}
        Err(error) => return Err(error.into()),
    }
    let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let copy = File::from(openat(directory, newest.as_str(), flags, Mode::S_IRUSR | Mode::S_IWUSR)?);
    let metadata = file.metadata()?;
    fchown(&copy, Some(metadata.uid()), Some(metadata.gid()))?;
    fchmod(&copy, Mode::from_bits_truncate(metadata.mode() & 0o777))?;
    let (mut at, end) = range;
    let (start, mut buffer) = (at, vec![0; COPY_BUFFER_BYTES]);
    while at < end {
        let wanted = COPY_BUFFER_BYTES.min(usize::try_from(end - at).unwrap_or(COPY_BUFFER_BYTES));
        let count = file.read_at(&mut buffer[..wanted], at)?;
        if count == 0 {
            break;
        }
        copy.write_all_at(&buffer[..count], at - start)?;
        at += count as u64;
    }
    Ok(())
}
