//! Writes results into a local directory. No local content is ever destroyed, and no link is followed or created.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use api::sandboxes::FileEntry;
use nix::sys::statvfs::statvfs;
use tempfile::TempPath;

use super::ASIDE_DIRECTORY;
use crate::tasks::cp::mask_below;
use crate::tasks::partial_files::PartialFiles;

/// The subdirectory for the local files that results have replaced.
const REPLACED: &str = "replaced";

/// The place that a result has got. Paths are relative to the destination.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// The result is at its own path.
    Own,
    /// The result is at its own path, and the previous file has moved to this one.
    Replacing(PathBuf),
    /// The result is at this path, because its own is occupied.
    Aside(PathBuf),
}

/// The modes of the directories in a sandbox that not everybody can read, by their paths.
#[derive(Clone, Debug, Default)]
pub(super) struct DirectoryModes(BTreeMap<PathBuf, u32>);

impl DirectoryModes {
    pub(super) fn add(&mut self, path: &str, mode: u32) {
        if mode & 0o055 != 0o055 {
            self.0.insert(path.into(), mode);
        }
    }

    /// Forgets the directories that contain none of these files.
    pub(super) fn retain_above(&mut self, files: &BTreeMap<String, FileEntry>) {
        self.0.retain(|directory, _| {
            let prefix = format!("{}/", directory.display());
            files.range(prefix.clone()..).next().is_some_and(|(path, _)| path.starts_with(&prefix))
        });
    }

    /// Returns the permissions that the directories above a path allow.
    pub(super) fn mask(&self, path: &Path) -> u32 {
        let modes = path.ancestors().skip(1).filter_map(|directory| self.0.get(directory));
        modes.fold(0o777, |mask, mode| mask & mask_below(*mode))
    }

    /// Returns the mode for the copy of a directory.
    fn mode(&self, directory: &Path) -> u32 {
        self.0.get(directory).map_or(0o777, |mode| mode | 0o700) & self.mask(directory)
    }
}

/// The directory that receives the results of one job.
#[derive(Debug)]
pub(super) struct Destination {
    pub(super) root: PathBuf,
    /// The job's directory for conflicts, relative to the root.
    pub(super) aside: PathBuf,
    /// The time of the submission, in seconds since 1970. Local files that have changed since then stay in place.
    submitted_at: f64,
    /// The modification time of new files, instead of the present.
    pub(super) date: Option<SystemTime>,
    /// The modes of new directories, from the task whose files are arriving.
    pub(super) modes: DirectoryModes,
    partial: PartialFiles,
}

fn have_same_content(one: &Path, other: &Path) -> io::Result<bool> {
    let existing = other.symlink_metadata()?;
    if !existing.is_file() || existing.len() != one.metadata()?.len() {
        return Ok(false);
    }
    let mut one = BufReader::new(File::open(one)?);
    let mut other = File::open(other)?;
    let mut theirs = Vec::new();
    while !one.fill_buf()?.is_empty() {
        theirs.resize(one.buffer().len(), 0);
        other.read_exact(&mut theirs)?;
        if theirs != one.buffer() {
            return Ok(false);
        }
        one.consume(theirs.len());
    }
    Ok(true)
}

/// Moves a file unless the target exists with another content, in which case it returns the file. Several commands
/// may do this at once.
fn move_unless_occupied(file: TempPath, target: &Path) -> io::Result<Option<TempPath>> {
    match file.persist_noclobber(target) {
        Ok(()) => Ok(None),
        Err(failed) if failed.error.kind() == io::ErrorKind::AlreadyExists => {
            Ok((!have_same_content(&failed.path, target)?).then_some(failed.path))
        }
        Err(failed) => Err(failed.error),
    }
}

/// Returns `path`, `path.1`, `path.2` and so on.
fn numbered(path: &Path, number: u64) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    if number > 0 {
        name.push(format!(".{number}"));
    }
    name.into()
}

impl Destination {
    pub(super) fn new(root: &Path, job_number: u64, submitted_at: f64) -> Self {
        Self {
            root: root.to_owned(),
            aside: Path::new(ASIDE_DIRECTORY).join(job_number.to_string()),
            submitted_at,
            date: None,
            modes: DirectoryModes::default(),
            partial: PartialFiles::new(),
        }
    }

    /// Stores exactly this many bytes in a temporary file. The umask applies to the mode.
    pub(super) fn receive(&mut self, content: impl Read, bytes: u64, mode: u32) -> io::Result<TempPath> {
        fs::create_dir_all(&self.root)?;
        let disk = statvfs(&self.root)?;
        if disk.blocks() > 0
            && u128::from(bytes) > u128::from(disk.blocks_available()) * u128::from(disk.fragment_size())
        {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "your disk has no room for the file"));
        }
        let mut file = self.partial.create(&self.root, mode & 0o777 | 0o400)?;
        if io::copy(&mut content.take(bytes), &mut file)? < bytes {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(date) = self.date {
            file.as_file().set_modified(date)?;
        }
        Ok(file.into_temp_path())
    }

    /// Creates the directories above a result, whose path starts at `base`. Returns false if a file, a link or another file
    /// system is in the way.
    fn create_parents(&self, base: &Path, path: &Path) -> io::Result<bool> {
        let device = self.root.metadata()?.dev();
        let mut directory = self.root.clone();
        let top = self.root.join(base);
        for name in base.iter().chain(path.parent().into_iter().flatten()) {
            directory.push(name);
            let mode = directory.strip_prefix(&top).map_or(0o777, |own| self.modes.mode(own));
            if let Err(error) = DirBuilder::new().mode(mode).create(&directory)
                && error.kind() != io::ErrorKind::AlreadyExists
            {
                return Err(error);
            }
            let found = directory.symlink_metadata()?;
            if !found.is_dir() || found.dev() != device {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reports whether a path is one of the user's settings or keys, which the job of a teammate could name.
    fn is_setting(&self, path: &Path) -> io::Result<bool> {
        let home = || std::env::home_dir().and_then(|home| home.canonicalize().ok());
        Ok(path.to_string_lossy().starts_with('.') && home() == Some(self.root.canonicalize()?))
    }

    /// Moves a received file to its own path if possible, and otherwise into the directory of its task.
    pub(super) fn place(&self, file: TempPath, path: &Path, task: &str) -> io::Result<Placement> {
        if self.is_setting(path)? || !self.create_parents(Path::new(""), path)? {
            return self.set_aside(file, path, task).map(Placement::Aside);
        }
        let target = self.root.join(path);
        let Some(file) = move_unless_occupied(file, &target)? else { return Ok(Placement::Own) };
        let existing = target.symlink_metadata()?;
        let changed_at = existing.ctime() as f64 + existing.ctime_nsec() as f64 / 1e9;
        if !existing.is_file() || changed_at > self.submitted_at {
            return self.set_aside(file, path, task).map(Placement::Aside);
        }
        let wanted = self.prepare_aside(path, REPLACED)?;
        let mut names = (0..u64::MAX).map(|number| numbered(&wanted, number));
        let backup = names
            .find(|name| self.root.join(name).symlink_metadata().is_err())
            .expect("a number must be free");
        fs::rename(&target, self.root.join(&backup))?;
        match move_unless_occupied(file, &target)? {
            None => Ok(Placement::Replacing(backup)),
            Some(file) => self.set_aside(file, path, task).map(Placement::Aside),
        }
    }

    /// Moves a received file into the directory of its task, and returns its path there.
    pub(super) fn set_aside(&self, mut file: TempPath, path: &Path, task: &str) -> io::Result<PathBuf> {
        let wanted = self.prepare_aside(path, task)?;
        let mut number = 0;
        while let Some(returned) = move_unless_occupied(file, &self.root.join(numbered(&wanted, number)))? {
            file = returned;
            number += 1;
        }
        Ok(numbered(&wanted, number))
    }

    fn prepare_aside(&self, path: &Path, subdirectory: &str) -> io::Result<PathBuf> {
        let base = self.aside.join(subdirectory);
        let wanted = base.join(path);
        if !self.create_parents(&base, path)? {
            return Err(io::Error::other(format!("a file or a link is in the way of {}", wanted.display())));
        }
        Ok(wanted)
    }
}
