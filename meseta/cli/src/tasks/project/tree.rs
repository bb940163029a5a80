//! The files of a directory that are uploaded, and their tar archive.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context as _;
use ignore::{DirEntry, Walk, WalkBuilder};
use protocol::notation::{ByteSize, counted};
use protocol::private_text::is_private_mode;
use tar::{Builder, EntryType, Header};

use super::stamps::{FileStamp, HashingReader, UploadStamps};
use super::{Notes, STAMPS_FILE, is_reserved};
use crate::exit::usage;
use crate::output::units;

const IGNORE_FILE: &str = ".mesetaignore";
/// Maximum number of files and directories. Each task creates all of them.
const MAX_ENTRIES: usize = 100_000;
/// Number of entries that the error about a large directory names.
const LARGEST_SHOWN: usize = 5;

/// The role of a directory in its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::tasks) enum TreeKind {
    /// Its content becomes the content of the sandbox.
    Project,
    /// It becomes a subdirectory. The user has named it, so the ignore files above it do not apply.
    Attachment,
    /// It is mounted, and may be a single file. Git's ignore files and the times of its files do not count.
    Mount,
}

/// The number and the total size of some files.
#[derive(Clone, Copy, Debug, Default)]
struct Extent {
    files: usize,
    bytes: u64,
}

/// The entries of a directory that an upload contains.
#[derive(Debug)]
pub(in crate::tasks) struct FileTree {
    root: PathBuf,
    kind: TreeKind,
    /// By relative path, so that the same files always give the same archive.
    entries: BTreeMap<PathBuf, Metadata>,
    /// Empty entries that exist only in the archive.
    placeholders: BTreeMap<PathBuf, EntryType>,
    pub(in crate::tasks) notes: Notes,
}

/// Reports whether an entry is useless on another host, whatever the ignore files say.
fn is_local_only(entry: &DirEntry) -> bool {
    let name = entry.file_name().to_string_lossy();
    let is_directory = entry.file_type().is_some_and(|kind| kind.is_dir());
    let is_environment =
        is_directory && ["pyvenv.cfg", "conda-meta"].iter().any(|marker| entry.path().join(marker).exists());
    is_environment || [".git", "__pycache__"].contains(&&*name)
}

fn walk(root: &Path, kind: TreeKind) -> Walk {
    let is_project = kind == TreeKind::Project;
    let is_in_repository = is_project && root.ancestors().any(|path| path.join(".git").exists());
    let is_own = move |entry: &DirEntry| {
        is_project && entry.depth() == 1 && is_reserved(&entry.file_name().to_string_lossy())
    };
    WalkBuilder::new(root)
        .hidden(false)
        .ignore(false)
        // Git reads no file above its repository. Without a repository, the project is the boundary.
        .parents(is_in_repository)
        .require_git(is_in_repository)
        .git_global(is_project)
        .git_ignore(kind != TreeKind::Mount)
        .git_exclude(kind != TreeKind::Mount)
        .add_custom_ignore_filename(IGNORE_FILE)
        .filter_entry(move |entry| !is_local_only(entry) && !is_own(entry))
        .build()
}

fn header(kind: EntryType, mode: u32, bytes: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode & 0o777);
    header.set_size(bytes);
    header
}

impl FileTree {
    pub(super) fn empty(root: PathBuf, kind: TreeKind) -> Self {
        Self { root, kind, entries: BTreeMap::new(), placeholders: BTreeMap::new(), notes: Notes::default() }
    }

    /// Adds an empty file or directory, unless the path exists or lies behind a link.
    pub(super) fn add_placeholder(&mut self, path: &Path, kind: EntryType) {
        let is_blocked =
            path.ancestors().any(|above| self.entries.get(above).is_some_and(|one| !one.is_dir()));
        if !is_blocked && !self.entries.contains_key(path) {
            self.placeholders.insert(path.to_owned(), kind);
        }
    }

    /// Reports whether the upload of a directory, given by its real path, would contain the user's whole home directory.
    pub(in crate::tasks) fn exposes_home(root: &Path) -> bool {
        let home = std::env::home_dir().and_then(|home| home.canonicalize().ok());
        let is_home = root.parent().is_none() || home.is_some_and(|home| home.starts_with(root));
        // The home of a task is its sandbox, and a job may submit its own project again.
        is_home && !root.join(IGNORE_FILE).exists() && !root.join(STAMPS_FILE).exists()
    }

    /// Lists a directory.
    ///
    /// # Errors
    /// A part of it is unreadable, it exceeds the limit, or it contains the user's home directory.
    pub(in crate::tasks) fn scan(directory: &Path, kind: TreeKind, limit: ByteSize) -> anyhow::Result<Self> {
        let root =
            directory.canonicalize().with_context(|| format!("cannot upload {}", directory.display()))?;
        if Self::exposes_home(&root) {
            return Err(usage(format!(
                "not uploading {}, because that would include your whole home directory with its keys; change to \
                 your project's directory, or add --workplace=sandbox if the job needs no files",
                root.display()
            )));
        }
        let mut tree = Self::empty(root, kind);
        for entry in walk(&tree.root, kind) {
            entry.and_then(|entry| tree.add(&entry)).map_err(|error| {
                usage(format!("cannot upload {error}; correct that, or list the path in {IGNORE_FILE}"))
            })?;
            if tree.entries.len() > MAX_ENTRIES {
                return Err(tree
                    .too_large(&format!("has more than {MAX_ENTRIES} files"), |extent| extent.files as u64));
            }
        }
        if tree.extent().bytes > limit.bytes() {
            let problem = format!("exceeds --upload-limit={limit} with {}", tree.describe());
            return Err(tree.too_large(&problem, |extent| extent.bytes));
        }
        for name in ["stdout", "stderr"] {
            if kind == TreeKind::Project && tree.root.join(name).exists() {
                tree.notes.add(format!("'{name}' is not uploaded, because the task's output has that name"));
            }
        }
        Ok(tree)
    }

    fn add(&mut self, entry: &DirEntry) -> Result<(), ignore::Error> {
        if let Some(error) = entry.error() {
            self.notes.add(format!("a rule for ignored files has no effect: {error}"));
        }
        let path = entry.path().strip_prefix(&self.root).expect("the walk must stay below its root");
        let metadata = entry.metadata()?;
        if metadata.is_symlink() {
            let target = fs::read_link(entry.path())?;
            let leaves = entry.path().canonicalize().is_ok_and(|real| !real.starts_with(&self.root));
            if leaves || target.is_absolute() {
                self.notes.add(format!(
                    "'{}' is uploaded as a link, so the agents need {}",
                    path.display(),
                    target.display()
                ));
            }
        } else if !metadata.is_file() && !metadata.is_dir() {
            self.notes.add(format!("'{}' is not uploaded, because it is a special file", path.display()));
            return Ok(());
        }
        if entry.depth() > 0 || self.kind != TreeKind::Project {
            self.entries.insert(path.to_owned(), metadata);
        }
        Ok(())
    }

    fn extent(&self) -> Extent {
        let mut extent = Extent::default();
        for metadata in self.entries.values() {
            extent.add(metadata);
        }
        extent
    }

    /// Returns a text such as `12 files (3MB)`.
    pub(in crate::tasks) fn describe(&self) -> String {
        let Extent { files, bytes } = self.extent();
        format!("{} ({})", counted(files, "file"), units::size(bytes))
    }

    /// Reports whether other users cannot read some entry.
    pub(in crate::tasks) fn has_private_entries(&self) -> bool {
        self.entries.values().any(|entry| is_private_mode(entry.mode()))
    }

    fn is_private(&self, path: &Path) -> bool {
        path.ancestors()
            .filter_map(|above| self.entries.get(above))
            .any(|entry| is_private_mode(entry.mode()))
    }

    pub(in crate::tasks) fn bytes(&self) -> u64 {
        self.extent().bytes
    }

    fn too_large(&self, problem: &str, weight: fn(Extent) -> u64) -> anyhow::Error {
        let mut extents: BTreeMap<&OsStr, Extent> = BTreeMap::new();
        for (path, metadata) in &self.entries {
            if let Some(top) = path.iter().next() {
                extents.entry(top).or_default().add(metadata);
            }
        }
        let mut names: Vec<&OsStr> = extents.keys().copied().collect();
        names.sort_by_key(|name| Reverse(weight(extents[name])));
        let describe = |name: &OsStr| {
            let Extent { files, bytes } = extents[name];
            format!("{} ({}, {})", name.display(), units::size(bytes), counted(files, "file"))
        };
        let largest: Vec<String> = names.into_iter().take(LARGEST_SHOWN).map(describe).collect();
        usage(format!(
            "{} {problem}. Its largest entries are {}; list those that the job does not need in {IGNORE_FILE}",
            self.root.display(),
            largest.join(", ")
        ))
    }

    /// Reports whether a relative path names a local file that the upload lacks.
    pub(in crate::tasks) fn omits(&self, path: &Path) -> bool {
        let plain: PathBuf = path.components().filter(|part| *part != Component::CurDir).collect();
        let is_behind_link =
            plain.ancestors().any(|above| self.entries.get(above).is_some_and(Metadata::is_symlink));
        let Ok(real) = self.root.join(&plain).canonicalize() else { return false };
        let is_uploaded = real.strip_prefix(&self.root).is_ok_and(|inside| self.entries.contains_key(inside));
        path.is_relative() && real.is_file() && !is_uploaded && !is_behind_link
    }

    /// Writes the archive, with all entries below `base`.
    pub(in crate::tasks) fn write_archive(&self, base: &Path, output: impl Write) -> anyhow::Result<()> {
        let mut archive = Builder::new(output);
        let mut stamps = UploadStamps::default();
        for (path, metadata) in &self.entries {
            // Joining an empty path would add a slash to the name of a single file.
            let source: PathBuf = self.root.iter().chain(path).collect();
            let name: PathBuf = base.iter().chain(path).collect();
            let key = name.to_string_lossy().into_owned();
            let added = if metadata.is_dir() {
                archive.append_data(
                    &mut header(EntryType::Directory, archived_mode(metadata, self.kind), 0),
                    name,
                    io::empty(),
                )
            } else if metadata.is_symlink() {
                let mut link = header(EntryType::Symlink, 0o777, 0);
                fs::read_link(&source).and_then(|target| {
                    stamps.links.insert(key, target.to_string_lossy().into_owned());
                    archive.append_link(&mut link, name, target)
                })
            } else {
                append_file(&mut archive, &source, &name, self.kind).map(|mut stamp| {
                    // The whole team can read the stamps, and a hash would confirm a guessed password.
                    if self.is_private(path) {
                        stamp.hashes.clear();
                    }
                    stamps.files.insert(key, stamp);
                })
            };
            added.with_context(|| format!("cannot upload {}", source.display()))?;
        }
        for (path, kind) in &self.placeholders {
            archive.append_data(&mut header(*kind, 0o755, 0), base.join(path), io::empty())?;
        }
        if self.kind == TreeKind::Project {
            let stamps = stamps.to_string();
            archive.append_data(
                &mut header(EntryType::Regular, 0o644, stamps.len() as u64),
                STAMPS_FILE,
                stamps.as_bytes(),
            )?;
        }
        Ok(archive.finish()?)
    }
}

impl Extent {
    fn add(&mut self, metadata: &Metadata) {
        if !metadata.is_dir() {
            self.files += 1;
            self.bytes = self.bytes.saturating_add(metadata.len());
        }
    }
}

/// Returns the mode of an entry. The umasks 002 and 022 give the same mount, so a teammate's checkout restarts nothing.
fn archived_mode(metadata: &Metadata, kind: TreeKind) -> u32 {
    match metadata.mode() & 0o777 {
        0o664 if kind == TreeKind::Mount => 0o644,
        0o775 if kind == TreeKind::Mount => 0o755,
        other => other,
    }
}

/// Returns the time of a file in the archive, since 1970. All files move back equally, so `make` sees their order.
fn archived_time(metadata: &Metadata) -> io::Result<Duration> {
    let modified = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    // Stamps have whole seconds, and a task can start within the second in which the user has saved a file. Its write
    // must still change the stamp.
    Ok(modified.saturating_sub(Duration::from_secs(1)).min(Duration::from_secs(u32::MAX.into())))
}

/// Adds a regular file, and returns its stamp.
fn append_file(
    archive: &mut Builder<impl Write>,
    source: &Path,
    name: &Path,
    kind: TreeKind,
) -> io::Result<FileStamp> {
    let file = File::open(source)?;
    let metadata = file.metadata()?;
    let modified = if kind == TreeKind::Mount { Duration::ZERO } else { archived_time(&metadata)? };
    // Stored jobs contain the digests of their attachments, so another header would make an unchanged job look changed.
    if kind == TreeKind::Project && modified.subsec_nanos() > 0 {
        // The header has only whole seconds.
        let exact = format!("{}.{:09}", modified.as_secs(), modified.subsec_nanos());
        archive.append_pax_extensions([("mtime", exact.as_bytes())])?;
    }
    let mut header = header(EntryType::Regular, archived_mode(&metadata, kind), metadata.len());
    header.set_mtime(modified.as_secs());
    let mut content = file.take(metadata.len());
    let hashes = if kind == TreeKind::Project {
        let mut hashing = HashingReader::new(&mut content);
        archive.append_data(&mut header, name, &mut hashing)?;
        hashing.into_hashes()
    } else {
        archive.append_data(&mut header, name, &mut content)?;
        Vec::new()
    };
    if content.limit() > 0 {
        return Err(io::Error::other("the file has shrunk during the upload; try again"));
    }
    Ok(FileStamp { modified: modified.as_secs().cast_signed(), bytes: metadata.len(), hashes })
}
