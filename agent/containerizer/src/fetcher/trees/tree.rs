//! One unpacked project. All functions may block.
//!
//! ```text
//! meseta-tree-ID/files/           the project, which never changes; no task can reach these files
//! meseta-tree-ID/ended/UID-INODE  the copy of that file which the ended sandboxes of a user share
//! ```
//!
//! No sandbox depends on this directory: a running task has copies, and an ended one has hard links.

use std::ffi::OsStr;
use std::fs::Permissions;
use std::io::{self, Read};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use linux::if_present;
use linux::task_dir::{FileKind, FileStatus, TaskDir, TaskFile};
use protocol::TeamName;
use protocol::upload::MOUNT_PREFIX;
use ring::rand::{SecureRandom, SystemRandom};
use rustix::fs::{RenameFlags, renameat_with};

use crate::host::disk_label::DiskLabel;
use crate::host::os::DiskSpace;
use crate::host::quota::Project;
use crate::host::shared_files::SharedFiles;
use crate::host::{files, threads};
use crate::provisioner::image::room;

/// Start of the name of each tree.
pub(super) const PREFIX: &str = "meseta-tree-";
const FILES: &str = "files";
const ENDED: &str = "ended";
/// Maximum depth of a tree. Each level takes three descriptors.
const MAX_DEPTH: usize = 64;
/// Number of bytes that are copied between two checks of the free space.
const COPY_BYTES: u64 = 4 << 20;
/// Number of bytes that are compared at a time.
const COMPARE_BYTES: usize = 128 << 10;
/// The space that a copy may take beyond its original, for the file system's list of extents: a block and a part of the file.
const SPARE_BYTES: u64 = 4 << 10;
const SPARE_PART: u64 = 64;

/// The directory of a tree, which is removed with this value.
#[derive(Debug)]
pub(super) struct TreeDirectory {
    /// Absent after its removal.
    path: Option<PathBuf>,
    /// Differs from the names of previous agent processes, which their sandboxes still have.
    name: String,
}

impl TreeDirectory {
    pub(super) fn create(cache_dir: &Path, team: &TeamName) -> io::Result<Self> {
        let mut random = [0; 8];
        SystemRandom::new()
            .fill(&mut random)
            .map_err(|_| io::Error::other("the operating system provides no random numbers"))?;
        let name = format!("{PREFIX}{:016x}", u64::from_le_bytes(random));
        let directory = Self { path: Some(cache_dir.join(&name)), name };
        files::create_private(&directory.files())?;
        files::create_private(&directory.path().join(ENDED))?;
        DiskLabel::of_team(team).write(directory.path())?;
        Ok(directory)
    }

    fn path(&self) -> &Path {
        self.path.as_deref().expect("only the owner of a tree removes it")
    }

    pub(super) fn files(&self) -> PathBuf {
        self.path().join(FILES)
    }

    /// Removes the directory on the calling thread.
    pub(super) fn remove(mut self) -> io::Result<()> {
        self.path.take().map_or(Ok(()), |path| files::remove(&path))
    }
}

impl Drop for TreeDirectory {
    fn drop(&mut self) {
        let Some(path) = self.path.take() else { return };
        let remove = move || {
            if let Err(error) = files::remove(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot remove an unpacked project");
            }
        };
        if let Err(error) = threads::start(Box::new(remove)) {
            tracing::warn!(%error, "cannot start the removal of an unpacked project");
        }
    }
}

/// The sums over the entries of a tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct TreeTotals {
    entries: u64,
    content_bytes: u64,
}

impl TreeTotals {
    fn add(&mut self, status: &FileStatus) {
        self.entries += 1;
        if status.kind == FileKind::RegularFile {
            self.content_bytes += status.size;
        }
    }
}

/// A tree whose files are complete.
#[derive(Debug)]
pub(super) struct UploadTree {
    pub(super) directory: TreeDirectory,
    /// The size that counts against the limit of each container's downloads, in bytes.
    pub(super) bytes: u64,
    totals: TreeTotals,
    allocated_bytes: u64,
    /// The space of the files in `ended`, in bytes. The tree retains them after their sandboxes have been removed.
    ended_bytes: AtomicU64,
    /// Distinguishes the temporary names of concurrent merges.
    merges: AtomicU64,
}

impl UploadTree {
    /// Inspects the files that the fetcher process has unpacked, and for which it has spent `bytes`.
    ///
    /// # Errors
    /// The tree is too deep, or its copies would be larger than itself.
    pub(super) fn inspect(directory: TreeDirectory, bytes: u64) -> io::Result<Self> {
        let mut tree = Self {
            directory,
            bytes,
            totals: TreeTotals::default(),
            allocated_bytes: 0,
            ended_bytes: AtomicU64::new(0),
            merges: AtomicU64::new(0),
        };
        tree.count(&tree.open()?, 0)?;
        Ok(tree)
    }

    /// Returns the size that counts against the capacity of the cache, in bytes.
    pub(super) fn retained_bytes(&self) -> u64 {
        self.bytes + self.ended_bytes.load(Ordering::Relaxed)
    }

    fn open(&self) -> io::Result<TaskDir> {
        TaskDir::open(&self.directory.files())
    }

    fn count(&mut self, directory: &TaskDir, depth: usize) -> io::Result<()> {
        check_depth(depth)?;
        for name in directory.names()? {
            let name = name?;
            let status = directory.status_of(&name)?;
            self.totals.add(&status);
            self.allocated_bytes += status.allocated_bytes;
            if status.kind == FileKind::Directory {
                self.count(&directory.directory(&name)?, depth + 1)?;
            } else if status.links > 1 {
                return Err(io::Error::other("it has hard links"));
            }
        }
        Ok(())
    }

    /// Copies the files into a new sandbox, and gives that to their owner. After an error, the sandbox has none of them.
    pub(super) fn copy_to(&self, sandbox: &Path, is_wanted: &dyn Fn() -> bool) -> io::Result<()> {
        let source = self.open()?;
        let target = TaskDir::open(sandbox)?;
        let mut copy = TreeCopy { is_wanted, totals: TreeTotals::default(), retains_times: true };
        let mut copied = copy.copy_entries(&source, &target, 0);
        if copied.is_ok() && copy.totals != self.totals {
            copied = Err(io::Error::other("another program has changed the agent's copy"));
        }
        if let Err(error) = copied {
            target.clear()?;
            return Err(error);
        }
        let owner = source.status()?;
        target.set_owner(owner.uid, Some(owner.gid))
    }

    /// Replaces the unchanged files in an ended sandbox by hard links, which it shares with the other ended sandboxes.
    ///
    /// The time of the sandbox itself is not restored, because the collector may be setting it to the end of the run.
    pub(super) fn merge(&self, sandbox: &Path) -> io::Result<()> {
        // The collector may have been faster.
        let Some(target) = if_present(TaskDir::open(sandbox))? else { return Ok(()) };
        let uid = target.status()?.uid;
        let mut merge = SandboxMerge {
            ended: TaskDir::open(&self.directory.path().join(ENDED))?,
            quota: Project::find(sandbox)?,
            uid,
            temporary: format!("link-{}", self.merges.fetch_add(1, Ordering::Relaxed)),
            buffers: [vec![0; COMPARE_BYTES], vec![0; COMPARE_BYTES]],
            compares_times: true,
            adopted_bytes: 0,
            shared: SharedFiles {
                group: SharedFiles::group_of(&self.directory.name, uid),
                group_bytes: self.allocated_bytes,
                group_inodes: self.totals.entries,
                ..SharedFiles::default()
            },
        };
        let merged = merge.merge_entries(&self.open()?, &target, 0);
        self.ended_bytes.fetch_add(merge.adopted_bytes, Ordering::Relaxed);
        if_present(merged.and(merge.shared.write(&target))).map(drop)
    }

    /// Merges a sandbox whose run has ended earlier, and restores its time, from which a restarted agent reads that end.
    pub(super) fn merge_earlier(&self, sandbox: &Path) -> io::Result<()> {
        let Some(target) = if_present(TaskDir::open(sandbox))? else { return Ok(()) };
        let ended_at = modified_since_epoch(&target.status()?);
        let merged = self.merge(sandbox);
        if_present(merged.and(target.set_modified(ended_at))).map(drop)
    }
}

fn modified_since_epoch(status: &FileStatus) -> Duration {
    Duration::from_nanos(status.modified_nanos.max(0).unsigned_abs())
}

/// Reports whether an entry at the top of a tree is the content of a mount.
fn is_mounted(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(MOUNT_PREFIX.as_bytes())
}

fn check_depth(depth: usize) -> io::Result<()> {
    if depth > MAX_DEPTH {
        return Err(io::Error::other(format!("it has more than {MAX_DEPTH} levels of directories")));
    }
    Ok(())
}

/// The copy of a tree into a sandbox that no task uses yet.
struct TreeCopy<'a> {
    is_wanted: &'a dyn Fn() -> bool,
    totals: TreeTotals,
    retains_times: bool,
}

impl TreeCopy<'_> {
    fn copy_entries(&mut self, source: &TaskDir, target: &TaskDir, depth: usize) -> io::Result<()> {
        check_depth(depth)?;
        for name in source.names()? {
            let name = name?;
            if depth == 0 {
                // As in the fetcher process: caches must see that a rollback has changed the mounted files.
                self.retains_times = !is_mounted(&name);
            }
            self.check_progress(target)?;
            let entry = source.locate(Path::new(&name))?;
            let status = entry.status()?;
            self.totals.add(&status);
            if status.kind == FileKind::Directory {
                let below = target.create_directory(&name, 0o700)?;
                self.copy_entries(&entry.into_directory()?, &below, depth + 1)?;
                below.set_owner(status.uid, Some(status.gid))?;
                below.set_mode(status.mode)?;
            } else if status.kind == FileKind::Symlink {
                target.create_symlink(&name, &source.read_link(&name)?)?;
                target.locate(Path::new(&name))?.set_owner(status.uid, Some(status.gid))?;
            } else {
                self.copy_file(&entry, &status, target, &name)?;
            }
        }
        Ok(())
    }

    fn copy_file(
        &self,
        source: &TaskFile,
        status: &FileStatus,
        target: &TaskDir,
        name: &OsStr,
    ) -> io::Result<()> {
        let content = source.read()?;
        let mut copy = target.create_file(name, 0o600)?;
        // This calls `copy_file_range`, which creates reflinks where the file system has them.
        while io::copy(&mut (&content).take(COPY_BYTES), &mut copy)? == COPY_BYTES {
            self.check_progress(target)?;
        }
        if self.retains_times {
            copy.set_modified(UNIX_EPOCH + modified_since_epoch(status))?;
        }
        fchown(&copy, Some(status.uid), Some(status.gid))?;
        copy.set_permissions(Permissions::from_mode(status.mode & 0o777))
    }

    fn check_progress(&self, target: &TaskDir) -> io::Result<()> {
        if !(self.is_wanted)() {
            return Err(io::Error::other("its container was killed"));
        }
        match room::shortage(DiskSpace::of(target)?) {
            Some(resource) => Err(io::Error::other(format!("the disk lacks free {resource}"))),
            None => Ok(()),
        }
    }
}

/// The merge of an ended sandbox. It visits only the paths of the tree and follows no link, so a task cannot prolong it.
struct SandboxMerge {
    ended: TaskDir,
    quota: Option<Project>,
    /// The owner of the sandbox, which may be the user of an image.
    uid: u32,
    /// A name in `ended` that no other merge uses.
    temporary: String,
    buffers: [Vec<u8>; 2],
    /// False in a mount, whose files have the time of their copy.
    compares_times: bool,
    /// The space of the files that this merge has added to `ended`, in bytes.
    adopted_bytes: u64,
    shared: SharedFiles,
}

impl SandboxMerge {
    fn merge_entries(&mut self, originals: &TaskDir, directory: &TaskDir, depth: usize) -> io::Result<()> {
        check_depth(depth)?;
        if let Some(quota) = &self.quota {
            quota.release_directory(directory)?;
        }
        for name in originals.names()? {
            let name = name?;
            if depth == 0 {
                self.compares_times = !is_mounted(&name);
            }
            match self.merge_entry(originals, directory, &name, depth) {
                Err(error) if concerns_one_entry(&error) => {}
                merged => merged?,
            }
        }
        Ok(())
    }

    fn merge_entry(
        &mut self,
        originals: &TaskDir,
        directory: &TaskDir,
        name: &OsStr,
        depth: usize,
    ) -> io::Result<()> {
        let original = originals.locate(Path::new(name))?;
        let uploaded = original.status()?;
        let file = directory.locate(Path::new(name))?;
        let status = file.status()?;
        if status.kind != uploaded.kind || status.device != uploaded.device {
            return Ok(());
        }
        if status.kind == FileKind::Directory {
            let below = file.into_directory()?;
            let merged = self.merge_entries(&original.into_directory()?, &below, depth + 1);
            return merged.and(below.set_modified(modified_since_epoch(&status)));
        }
        // Through a second name, a later task could change the file.
        let is_own = status.kind == FileKind::RegularFile && status.links == 1 && status.uid == self.uid;
        if !is_own || !self.look_alike(&status, &uploaded) || is_inflated(&status, &uploaded) {
            return Ok(());
        }
        let shared_name = format!("{}-{}", self.uid, uploaded.inode);
        let is_first = if_present(self.ended.status_of(&shared_name))?.is_none();
        if is_first && !self.have_same_content(&file, &original)? {
            return Ok(());
        }
        let is_adopted = is_first && self.adopt(directory, name, &shared_name)?;
        if is_adopted {
            self.adopted_bytes += status.allocated_bytes;
        } else if !self.replace(directory, name, &file, &shared_name)? {
            return Ok(());
        }
        // The ledger subtracts this from a size that it has measured before or after the merge. Tasks can allocate
        // blocks and punch holes in both files, so any larger amount would hide other files.
        let of_shared = self.ended.status_of(&shared_name)?;
        self.shared.bytes +=
            uploaded.allocated_bytes.min(status.allocated_bytes).min(of_shared.allocated_bytes);
        self.shared.inodes += 1;
        Ok(())
    }

    fn look_alike(&self, one: &FileStatus, other: &FileStatus) -> bool {
        one.kind == other.kind
            && one.size == other.size
            && one.mode == other.mode
            && (!self.compares_times || one.modified_nanos == other.modified_nanos)
    }

    /// Makes a file the shared one. Returns false if another merge was faster.
    fn adopt(&self, directory: &TaskDir, name: &OsStr, shared_name: &str) -> io::Result<bool> {
        match directory.hard_link(name, &self.ended, shared_name) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            linked => linked.map(|()| true),
        }
    }

    /// Replaces a file by the shared one, if both are equal. A task can restore the time of a file that it has changed.
    fn replace(
        &mut self,
        directory: &TaskDir,
        name: &OsStr,
        file: &TaskFile,
        shared_name: &str,
    ) -> io::Result<bool> {
        let shared = self.ended.locate(Path::new(shared_name))?;
        let status = file.status()?;
        let of_shared = shared.status()?;
        let has_same_owner = status.uid == of_shared.uid && status.gid == of_shared.gid;
        if !has_same_owner
            || !self.look_alike(&status, &of_shared)
            || !self.have_same_content(file, &shared)?
        {
            return Ok(false);
        }
        let temporary = self.temporary.as_str();
        self.ended.hard_link(shared_name, &self.ended, temporary)?;
        // Readers find the file at every moment. Unlike a rename, this adds nothing to a sandbox that is being removed.
        let exchanged = renameat_with(&self.ended, temporary, directory, name, RenameFlags::EXCHANGE);
        self.ended.remove_file(temporary)?;
        exchanged?;
        Ok(true)
    }

    /// Compares two files of the same size.
    fn have_same_content(&mut self, one: &TaskFile, other: &TaskFile) -> io::Result<bool> {
        let mut remaining = usize::try_from(other.status()?.size).map_err(io::Error::other)?;
        let mut one = one.read()?;
        let mut other = other.read()?;
        let [of_one, of_other] = &mut self.buffers;
        while remaining > 0 {
            let count = remaining.min(COMPARE_BYTES);
            one.read_exact(&mut of_one[..count])?;
            other.read_exact(&mut of_other[..count])?;
            if of_one[..count] != of_other[..count] {
                return Ok(false);
            }
            remaining -= count;
        }
        Ok(true)
    }
}

/// Reports whether a copy takes clearly more space than its original. A task can allocate blocks beyond the end of a file.
fn is_inflated(copy: &FileStatus, original: &FileStatus) -> bool {
    copy.allocated_bytes > original.allocated_bytes + original.allocated_bytes / SPARE_PART + SPARE_BYTES
}

/// Reports whether the task has removed, locked or covered an entry, or a file has too many names. The entry stays as it is.
fn concerns_one_entry(error: &io::Error) -> bool {
    use io::ErrorKind::{CrossesDevices, NotFound, PermissionDenied, TooManyLinks};
    matches!(error.kind(), NotFound | PermissionDenied | CrossesDevices | TooManyLinks)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::{MetadataExt, symlink};
    use std::time::SystemTime;

    use rustix::fs::{FallocateFlags, fallocate};
    use tempfile::TempDir;

    use super::*;

    const NAMES: [&str; 5] = ["top", "data/kept", "data/edited", "other/file", ".meseta-mount-0/page"];

    fn uploaded_at() -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(1000)
    }

    fn write(path: &Path, content: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
        File::open(path).unwrap().set_modified(uploaded_at()).unwrap();
    }

    fn unpack(base: &TempDir) -> UploadTree {
        let directory = TreeDirectory::create(base.path(), &TeamName::default()).unwrap();
        for name in NAMES {
            write(&directory.files().join(name), "original");
        }
        symlink("data/kept", directory.files().join("link")).unwrap();
        UploadTree::inspect(directory, 1000).unwrap()
    }

    fn copy(tree: &UploadTree, base: &TempDir, name: &str) -> PathBuf {
        let sandbox = base.path().join(name);
        fs::create_dir(&sandbox).unwrap();
        tree.copy_to(&sandbox, &|| true).unwrap();
        sandbox
    }

    fn inode(directory: &Path, name: &str) -> u64 {
        directory.join(name).metadata().unwrap().ino()
    }

    fn read(directory: &Path, name: &str) -> String {
        fs::read_to_string(directory.join(name)).unwrap()
    }

    #[test]
    fn ended_sandboxes_share_only_unchanged_files_and_outlive_their_tree() {
        let base = TempDir::new().unwrap();
        let tree = unpack(&base);
        let [first, second, third] = ["first", "second", "third"].map(|name| copy(&tree, &base, name));
        // The size and the time do not reveal these changes.
        write(&first.join("data/edited"), "by first");
        write(&third.join("data/edited"), "by third");
        fs::set_permissions(third.join("other/file"), Permissions::from_mode(0o700)).unwrap();
        for sandbox in [&first, &second, &third] {
            tree.merge(sandbox).unwrap();
        }
        let running = copy(&tree, &base, "running");
        assert_eq!(running.join("data/kept").metadata().unwrap().nlink(), 1);
        tree.directory.remove().unwrap();

        assert_eq!(first.join("data/kept").metadata().unwrap().nlink(), 3);
        assert_eq!(inode(&first, "other/file"), inode(&second, "other/file"));
        assert_ne!(inode(&first, "other/file"), inode(&third, "other/file"));
        let edited = [&first, &second, &third].map(|sandbox| read(sandbox, "data/edited"));
        assert_eq!(edited, ["by first", "original", "by third"]);
        assert_eq!(read(&third, "link"), "original");
        assert_eq!(inode(&first, ".meseta-mount-0/page"), inode(&third, ".meseta-mount-0/page"));
    }

    #[test]
    fn blocks_beyond_the_end_of_a_file_do_not_count_as_shared() {
        let base = TempDir::new().unwrap();
        let tree = unpack(&base);
        for name in ["first", "second"] {
            let sandbox = copy(&tree, &base, name);
            let file = File::options().write(true).open(sandbox.join("data/kept")).unwrap();
            fallocate(&file, FallocateFlags::KEEP_SIZE, 0, 8 << 20).unwrap();
            file.set_modified(uploaded_at()).unwrap();
            tree.merge(&sandbox).unwrap();
            let shared = SharedFiles::read(&TaskDir::open(&sandbox).unwrap()).unwrap();
            assert!(shared.bytes <= shared.group_bytes, "{shared:?}");
            assert_eq!(file.metadata().unwrap().nlink(), 1);
        }
    }

    #[test]
    fn shared_files_count_once_against_the_capacity_of_the_cache() {
        let base = TempDir::new().unwrap();
        let tree = unpack(&base);
        let [first, second] = ["first", "second"].map(|name| copy(&tree, &base, name));
        tree.merge(&first).unwrap();
        tree.merge(&second).unwrap();
        let blocks: u64 = NAMES.iter().map(|name| first.join(name).metadata().unwrap().blocks()).sum();
        assert_eq!(tree.retained_bytes(), tree.bytes + blocks * 512);
    }

    #[test]
    fn late_merge_retains_the_end_of_the_run_and_the_times_of_directories() {
        let base = TempDir::new().unwrap();
        let tree = unpack(&base);
        let [first, second] = ["first", "second"].map(|name| copy(&tree, &base, name));
        let directories = [first.clone(), first.join("data")];
        for directory in &directories {
            File::open(directory).unwrap().set_modified(uploaded_at()).unwrap();
        }
        tree.merge(&second).unwrap();
        tree.merge_earlier(&first).unwrap();
        assert_eq!(inode(&first, "top"), inode(&second, "top"));
        for directory in &directories {
            assert_eq!(directory.metadata().unwrap().modified().unwrap(), uploaded_at());
        }
    }

    #[test]
    fn change_of_an_ended_sandbox_reaches_no_later_task() {
        let base = TempDir::new().unwrap();
        let tree = unpack(&base);
        let first = copy(&tree, &base, "first");
        tree.merge(&first).unwrap();
        write(&first.join("data/kept"), "tampered");
        let second = copy(&tree, &base, "second");
        tree.merge(&second).unwrap();
        assert_eq!(read(&second, "data/kept"), "original");
    }

    #[test]
    fn merge_follows_no_link_and_shares_no_file_with_another_name() {
        let base = TempDir::new().unwrap();
        let tree = unpack(&base);
        let [first, second] = ["first", "second"].map(|name| copy(&tree, &base, name));
        let outside = base.path().join("outside");
        fs::rename(first.join("data"), &outside).unwrap();
        symlink(&outside, first.join("data")).unwrap();
        fs::hard_link(first.join("other/file"), outside.join("file")).unwrap();
        tree.merge(&first).unwrap();
        tree.merge(&second).unwrap();
        tree.merge(&base.path().join("removed")).unwrap();
        assert_ne!(inode(&outside, "kept"), inode(&second, "data/kept"));
        assert_ne!(inode(&outside, "file"), inode(&second, "other/file"));
    }

    #[test]
    fn only_mounted_files_get_the_time_of_their_copy() {
        let base = TempDir::new().unwrap();
        let sandbox = copy(&unpack(&base), &base, "sandbox");
        for name in NAMES {
            let modified = sandbox.join(name).metadata().unwrap().modified().unwrap();
            assert_eq!(modified > uploaded_at(), name.starts_with(MOUNT_PREFIX), "{name}");
        }
    }

    #[test]
    fn damaged_tree_and_killed_container_get_no_partial_copy() {
        let base = TempDir::new().unwrap();
        let tree = unpack(&base);
        let sandbox = TempDir::new().unwrap();
        assert!(tree.copy_to(sandbox.path(), &|| false).is_err());
        fs::remove_file(tree.directory.files().join("data/kept")).unwrap();
        assert!(tree.copy_to(sandbox.path(), &|| true).is_err());
        assert_eq!(fs::read_dir(sandbox.path()).unwrap().count(), 0);
    }

    #[test]
    fn upload_with_hard_links_gets_no_tree() {
        let base = TempDir::new().unwrap();
        let directory = TreeDirectory::create(base.path(), &TeamName::default()).unwrap();
        write(&directory.files().join("one"), "large");
        fs::hard_link(directory.files().join("one"), directory.files().join("two")).unwrap();
        assert!(UploadTree::inspect(directory, 1000).is_err());
    }
}
