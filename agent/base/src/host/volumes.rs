//! Directories of persistent volumes.
//!
//! | disk | directory of a volume |
//! |---|---|
//! | none: that of the work directory | `<work_dir>/volumes/roles/<role>/<ID>` |
//! | `PATH` | `<root>/volumes/roles/<role>/<ID>` |
//! | `MOUNT` | `<root>`, which belongs to one volume at a time |
//!
//! Source: Mesos `getPersistentVolumePath`. As there, a slash in the role becomes a space, which no role contains.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use linux::if_present;
use linux::task_dir::{Create, FileStatus, TaskDir};
use protocol::resources::{DiskSource, PersistentVolume, Resource, Resources};

use super::account::Account;
use super::context::{During, StepError};
use super::namespace::ID_COUNT;
use super::volume_marker::VolumeMarker;
use super::volume_watch::{self, VolumeEvent};
use super::{acl, files};
use crate::plan::UserIds;

/// Access mode of a volume: its user and that user's group can read it, users of other tasks cannot. Mesos lets everybody
/// read it.
const VOLUME_MODE: u32 = 0o750;
/// Volumes below a disk's root.
const VOLUMES: &str = "volumes/roles";
/// Erased volumes below a disk's root, until their files are deleted.
const ERASED: &str = "volumes/erased";
/// The records of the uploaded files in volumes, below a disk's root.
const UPLOAD_RECORDS: &str = "volumes/uploaded";
/// The files of imports and snapshots in progress below a disk's root.
pub(crate) const STAGING: &str = "volumes/imports";
/// Extended attribute of a volume with the ID of the account that has used it last.
pub(crate) const ACCOUNT_ATTRIBUTE: &CStr = c"trusted.meseta.account";
/// Extended attribute of a volume with the group of that account.
pub(crate) const GROUP_ATTRIBUTE: &CStr = c"trusted.meseta.group";
/// Extended attribute of a volume with the first ID of the images that have used it last.
pub(crate) const RANGE_ATTRIBUTE: &CStr = c"trusted.meseta.first_id";
/// The user and the group of files that were imported before the first use of their volume. Debian reserves this number.
pub(crate) const UNASSIGNED: u32 = 65533;

/// The directory of a persistent volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeDirectory {
    /// Root of the disk, or the work directory. The agent does not create it: it may be an unmounted disk.
    pub root: PathBuf,
    /// Relative to `root`. Empty for the root itself.
    pub below: PathBuf,
    /// Absent for the disk of a plugin, which vouches for its identity.
    marker: Option<VolumeMarker>,
}

/// Reason why a container cannot use a persistent volume.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    #[error("its directory {0} does not exist on the agent; is its disk mounted?")]
    Missing(PathBuf),
    #[error(transparent)]
    Step(#[from] StepError),
}

impl VolumeDirectory {
    pub fn of(work_dir: &Path, resource: &Resource, volume: &PersistentVolume) -> Self {
        let name = || Path::new(VOLUMES).join(resource.role_name().replace('/', " ")).join(&volume.id);
        let (root, below) = match resource.disk.as_ref().and_then(|disk| disk.source.as_ref()) {
            None => (work_dir.to_owned(), name()),
            Some(DiskSource::Path { root }) => (work_dir.join(root), name()),
            Some(DiskSource::Mount { root }) => (work_dir.join(root), PathBuf::new()),
        };
        Self { root, below, marker: Some(VolumeMarker::new(resource.role_name(), &volume.id)) }
    }

    pub fn whole_disk(root: &Path) -> Self {
        Self { root: root.to_owned(), below: PathBuf::new(), marker: None }
    }

    pub fn path(&self) -> PathBuf {
        if self.is_whole_disk() { self.root.clone() } else { self.root.join(&self.below) }
    }

    pub fn is_whole_disk(&self) -> bool {
        self.below.as_os_str().is_empty()
    }

    /// Opens the root, whose path the operator has chosen.
    pub(crate) fn open_root(&self) -> io::Result<TaskDir> {
        TaskDir::open_trusted(&self.root)
    }

    /// Opens the volume, unless another directory has taken its place.
    pub fn open(&self) -> io::Result<TaskDir> {
        let directory = self.open_root()?.directory(&self.below)?;
        match &self.marker {
            Some(marker) if self.is_whole_disk() => marker.check_disk(&directory)?,
            Some(marker) => marker.check_directory(&directory)?,
            None => {}
        }
        Ok(directory)
    }

    /// Marks a directory as this volume.
    pub fn mark(&self, directory: &TaskDir) -> io::Result<()> {
        self.marker.as_ref().map_or(Ok(()), |marker| marker.write(directory))
    }

    /// Returns the path of the records of uploaded files, relative to `root`.
    pub(crate) fn upload_records(&self) -> PathBuf {
        Path::new(UPLOAD_RECORDS).join(self.below.strip_prefix(VOLUMES).unwrap_or(&self.below))
    }

    /// Opens the directory that records the uploaded files in this volume, and creates it if it is missing.
    pub fn open_upload_records(&self) -> io::Result<TaskDir> {
        if self.is_whole_disk() {
            return Err(io::Error::other("a whole disk cannot take uploaded files"));
        }
        self.open_root()?.resolve(self.upload_records(), Create::Directories)?.into_directory()
    }

    /// Lets all users pass the directories above the volume, so that they can follow a link to it.
    pub fn open_parents(&self) -> io::Result<()> {
        let root = self.open_root()?;
        for parent in self.below.ancestors().skip(1).filter(|parent| *parent != Path::new("")) {
            let parent = root.directory(parent)?;
            parent.set_mode(parent.status()?.mode | 0o011)?;
        }
        Ok(())
    }

    /// Lets only the agent reach the volumes of this role on the host. Tasks choose their modes and owners.
    pub fn close_parent(&self) -> io::Result<()> {
        let Some(parent) = self.below.parent() else { return Ok(()) };
        self.open_root()?.directory(parent)?.set_mode(0o700)
    }

    /// Lets only its owner enter a volume whose parent is open. Members of other teams may have the same group.
    pub fn close(&self) -> Result<(), VolumeError> {
        self.change(|directory| directory.set_mode(directory.status()?.mode & !0o077))
    }

    /// Gives a user the files of the account that has used the volume before, unless that was root. May take long.
    pub fn pass_on_to(&self, user: &Account) -> Result<(), VolumeError> {
        let user = user.numbers();
        self.change(|directory| {
            let previous = recorded_id(directory, ACCOUNT_ATTRIBUTE);
            if previous == Some(user.uid) {
                return Ok(());
            }
            let FileStatus { uid: owner, gid, .. } = directory.status()?;
            let group = recorded_id(directory, GROUP_ATTRIBUTE).unwrap_or(gid);
            // An owner that the host does not know is a user of an image.
            let is_account = previous.is_none() && nix::unistd::User::from_uid(owner.into())?.is_some();
            if let Some(previous) = previous.or(is_account.then_some(owner))
                && ![0, user.uid].contains(&previous)
            {
                let replace = |id, old, new| if id == old { new } else { id };
                directory.map_owners(&|uid, gid| {
                    (replace(uid, previous, user.uid), replace(gid, group, user.gid))
                })?;
            }
            record_account(directory, Some(&user))
        })
    }

    /// Records the user of a container for exports and imports. Root does not replace an account, whose files remain.
    pub fn note_user(&self, user: Option<&UserIds>) -> Result<(), VolumeError> {
        self.change(|directory| {
            let recorded = recorded_id(directory, ACCOUNT_ATTRIBUTE);
            if recorded.is_some_and(|uid| user.is_none_or(|user| user.uid == uid)) {
                return Ok(());
            }
            record_account(directory, user)
        })
    }

    /// Moves the files of the users of images into the range of IDs that starts at `first_id`. Without a record, they are
    /// in the range at `base`. May take long.
    pub fn move_to_range(&self, base: u32, first_id: u32) -> Result<(), VolumeError> {
        self.change(|directory| {
            let previous = recorded_id(directory, RANGE_ATTRIBUTE).unwrap_or(base);
            if previous == first_id {
                return Ok(());
            }
            let moved = |id: u32| match id.checked_sub(previous) {
                Some(offset @ ..ID_COUNT) => first_id + offset,
                _ => id,
            };
            directory.map_owners(&|uid, gid| (moved(uid), moved(gid)))?;
            record_id(directory, RANGE_ATTRIBUTE, first_id)
        })
    }

    /// Makes the name of the volume and those of the directories above it durable.
    pub(crate) fn sync_parents(&self, root: &TaskDir) -> io::Result<()> {
        self.below.ancestors().skip(1).try_for_each(|parent| root.directory(parent)?.sync())
    }

    /// Makes the user of a container the owner of the volume, as Mesos does before each use. Files in it keep theirs.
    /// A shared volume is not taken from a user other than root, whose tasks may still run. For a container with an image, an owner
    /// that the host does not know stays: an earlier run of the image has set it.
    ///
    /// # Errors
    /// Names the directory. A missing one is never replaced by an empty one, because its data may return with a disk.
    pub fn prepare_for(
        &self,
        shared: bool,
        has_image: bool,
        user: Option<&Account>,
    ) -> Result<(), VolumeError> {
        self.change(|directory| {
            let owner = directory.status()?.uid;
            if owner != 0 && (shared || (has_image && nix::unistd::User::from_uid(owner.into())?.is_none())) {
                return Ok(());
            }
            user.map_or(Ok(()), |user| user.take_over(directory))
        })
    }

    /// Adds a user of the host to those who can use the files of a shared volume. May take long.
    pub fn share_with(&self, uid: u32, read_only: bool) -> Result<(), VolumeError> {
        let permissions = if read_only { acl::READ_AND_SEARCH } else { acl::ALL };
        self.change_exclusively(|directory| match acl::share_tree(directory, uid, permissions) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                tracing::warn!(
                    volume = %self.path().display(),
                    "the file system has no ACLs; only the first user can write to this shared volume"
                );
                Ok(())
            }
            shared => shared,
        })
    }

    /// Calls [`Self::change`] when no other call of this method for the same volume is in progress.
    pub fn change_exclusively<T>(
        &self,
        change: impl FnOnce(&TaskDir) -> io::Result<T>,
    ) -> Result<T, VolumeError> {
        // A file lock would not do, because a task could hold it.
        static LOCKS: Mutex<BTreeMap<PathBuf, Arc<Mutex<()>>>> = Mutex::new(BTreeMap::new());
        let own = {
            let mut locks = lock(&LOCKS);
            locks.retain(|_, one| Arc::strong_count(one) > 1);
            locks.entry(self.path()).or_default().clone()
        };
        let _exclusive = lock(&own);
        self.change(change)
    }

    /// Opens the volume to prepare it for a container. Errors name its directory.
    pub fn change<T>(&self, change: impl FnOnce(&TaskDir) -> io::Result<T>) -> Result<T, VolumeError> {
        let path = self.path();
        volume_watch::report(&path, VolumeEvent::Mounted);
        match self.open().and_then(|directory| change(&directory)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(VolumeError::Missing(path)),
            changed => Ok(changed.during(path.display())?),
        }
    }
}

/// Gives the files that were imported into an unused volume to the account of its first user. `None` stands for root.
/// May take long.
pub fn assign_import(volume: &TaskDir, account: Option<&UserIds>) -> io::Result<()> {
    if recorded_id(volume, ACCOUNT_ATTRIBUTE).unwrap_or(volume.status()?.uid) != UNASSIGNED {
        return Ok(());
    }
    let replace = |id, new| if id == UNASSIGNED { new } else { id };
    let new_uid = account.map_or(0, |account| account.uid);
    let new_gid = account.map_or(0, |account| account.gid);
    volume.map_owners(&|uid, gid| (replace(uid, new_uid), replace(gid, new_gid)))?;
    record_account(volume, account)
}

/// Records the account that uses a volume. `None` stands for root.
pub fn record_account(volume: &TaskDir, account: Option<&UserIds>) -> io::Result<()> {
    record_id(volume, GROUP_ATTRIBUTE, account.map_or(0, |account| account.gid))?;
    record_id(volume, ACCOUNT_ATTRIBUTE, account.map_or(0, |account| account.uid))
}

pub(crate) fn recorded_id(volume: &TaskDir, attribute: &CStr) -> Option<u32> {
    String::from_utf8(volume.attribute(attribute)?).ok()?.parse().ok()
}

pub(crate) fn record_id(volume: &TaskDir, attribute: &CStr, id: u32) -> io::Result<()> {
    match volume.set_attribute(attribute, id.to_string().as_bytes()) {
        // Each launch then checks the owners again.
        Err(error)
            if matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::PermissionDenied) =>
        {
            Ok(())
        }
        set => set,
    }
}

/// Returns the persistent volumes in these resources with their directories.
pub fn all<'a>(
    work_dir: &'a Path,
    resources: &'a Resources,
) -> impl Iterator<Item = (&'a PersistentVolume, VolumeDirectory)> {
    let directory = |one: &'a Resource| {
        let volume = one.volume()?;
        Some((volume, VolumeDirectory::of(work_dir, one, volume)))
    };
    resources.iter().filter_map(directory)
}

/// Returns the directories of the persistent volumes in these resources, by their paths in a sandbox.
pub fn by_container_path(work_dir: &Path, resources: &Resources) -> BTreeMap<String, PathBuf> {
    all(work_dir, resources)
        .map(|(volume, directory)| (volume.container_path.clone(), directory.path()))
        .collect()
}

/// Returns the directories of the volumes and of the transfers in progress in a work directory. May block.
pub(crate) fn directories_in(work_dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let volumes = files::directories(&work_dir.join(VOLUMES)).flat_map(|role| files::directories(&role));
    volumes.chain(files::directories(&work_dir.join(STAGING)))
}

/// Returns the size of a volume in bytes, or zero if it has none.
pub fn requested_bytes(volume: &Resource) -> u64 {
    if volume.is_unlimited_volume() {
        return 0;
    }
    let millis = Resources::from_iter([volume.clone()]).disk().millis();
    u64::try_from(u128::from(millis) * (1 << 20) / 1000).unwrap_or(u64::MAX)
}

/// Returns the paths at which a container has the persistent volumes in these resources.
pub fn volume_paths(resources: &Resources) -> impl Iterator<Item = &Path> {
    resources.iter().filter_map(|one| Some(Path::new(&one.volume()?.container_path)))
}

/// Creates the directories of new volumes. May block.
///
/// # Errors
/// Names the volume and its directory.
pub fn create(work_dir: &Path, volumes: &Resources) -> Result<(), StepError> {
    all(work_dir, volumes).try_for_each(|(volume, directory)| {
        create_directory(&directory).during(format_args!(
            "cannot create the persistent volume '{}' in {}",
            volume.id,
            directory.path().display()
        ))
    })
}

fn create_directory(directory: &VolumeDirectory) -> io::Result<()> {
    let root = directory.open_root()?;
    if directory.is_whole_disk() {
        VolumeMarker::check_unclaimed(&root)?;
        // The operator has chosen its mode.
        return directory.mark(&root);
    }
    let volume = root.resolve(&directory.below, Create::Directories)?.into_directory()?;
    if volume.names()?.next().is_some() {
        let error = "it contains files of an unknown volume; move or delete them, or use another ID";
        return Err(io::Error::new(io::ErrorKind::DirectoryNotEmpty, error));
    }
    volume.set_mode(VOLUME_MODE)?;
    directory.mark(&volume)?;
    directory.sync_parents(&root)
}

/// Declares the directories at the paths of these volumes to be those volumes, as far as they exist. May block.
pub fn mark_existing(work_dir: &Path, volumes: &Resources) {
    for (volume, place) in all(work_dir, volumes) {
        // One failing disk must not stop the agent. An unmarked volume is never mistaken for another one.
        if let Err(error) = if_present(mark_if_mounted(&place)) {
            tracing::error!(volume = volume.id, path = %place.path().display(), %error, "cannot mark a persistent volume");
        }
    }
}

fn mark_if_mounted(place: &VolumeDirectory) -> io::Result<()> {
    let directory = place.open_root()?.directory(&place.below)?;
    if place.is_whole_disk() && directory.names()?.next().is_none() {
        let parent = TaskDir::open_trusted(&place.root.join(".."))?;
        if parent.status()?.device == directory.status()?.device {
            return Err(io::Error::other("its disk is not mounted"));
        }
    }
    place.mark(&directory)
}

/// Erases volumes. Their files may be deleted later by [`delete_erased`]. May block.
///
/// # Errors
/// Names the volume and its directory.
pub fn erase(work_dir: &Path, volumes: &Resources) -> Result<(), StepError> {
    all(work_dir, volumes).try_for_each(|(volume, directory)| {
        erase_directory(&directory, volume).during(format_args!(
            "cannot erase the persistent volume '{}' in {}",
            volume.id,
            directory.path().display()
        ))
    })
}

fn erase_directory(directory: &VolumeDirectory, volume: &PersistentVolume) -> io::Result<()> {
    volume_watch::report(&directory.path(), VolumeEvent::Replaced);
    let root = directory.open_root()?;
    if directory.is_whole_disk() {
        directory.marker.iter().try_for_each(|marker| marker.check_erasable(&root))?;
        // The next volume must not belong to the user of this one.
        match root.set_owner(0, Some(0)) {
            // Then the agent has never changed the owner either.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            changed => changed?,
        }
        if volume.shared {
            acl::stop_sharing(&root)?;
        }
        root.clear()?;
        return VolumeMarker::remove(&root);
    }
    if root.status_of(directory.upload_records()).is_ok() {
        root.remove_tree(directory.upload_records())?;
    }
    // The volume was erased before a restart.
    if if_present(root.resolve(&directory.below, Create::Nothing))?.is_none() {
        return Ok(());
    }
    let erased = root.resolve(ERASED, Create::Directories)?.into_directory()?;
    // An erased volume with the same ID may still be there.
    let mut names = (0_u32..).map(|number| format!("{}.{number}", volume.id));
    let name = names.find(|name| erased.status_of(name).is_err()).ok_or(io::ErrorKind::AlreadyExists)?;
    root.rename(&directory.below, Path::new(ERASED).join(name))?;
    directory.sync_parents(&root)
}

/// Deletes the files of erased volumes and abandoned transfers on the disks that these resources contain. May take long.
pub fn delete_erased(work_dir: &Path, total: &Resources) {
    let disks = total.iter().filter_map(|one| match one.disk.as_ref()?.source.as_ref()? {
        DiskSource::Path { root } => Some(work_dir.join(root)),
        DiskSource::Mount { .. } => None,
    });
    for root in disks.chain([work_dir.to_owned()]) {
        let open = |path| TaskDir::open_trusted(&root)?.directory(path);
        let results =
            [open(ERASED).and_then(|erased| erased.clear()), open(STAGING).and_then(delete_abandoned)];
        for error in results.into_iter().filter_map(Result::err) {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(disk = %root.display(), %error, "failed to delete the files of erased volumes; the next start of the agent tries again");
            }
        }
    }
}

fn delete_abandoned(imports: TaskDir) -> io::Result<()> {
    for name in imports.names()? {
        let name = name?;
        if !volume_watch::exists(&name.to_string_lossy()) {
            imports.remove_tree(&name)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use std::os::unix::fs::symlink;

    use super::*;

    fn resources(text: &str) -> Resources {
        text.parse().unwrap()
    }

    #[test]
    fn volumes_have_the_directories_of_mesos() {
        let of = |text: &str| all(Path::new("/w"), &resources(text)).next().unwrap().1.path();
        for (volume, path) in [
            ("disk(db)[a:p]:1", "/w/volumes/roles/db/a"),
            ("disk(a/b)[a:p]:1", "/w/volumes/roles/a b/a"),
            ("disk(db)[PATH:/d,a:p]:1", "/d/volumes/roles/db/a"),
            ("disk(db)[PATH:d,a:p]:1", "/w/d/volumes/roles/db/a"),
            ("disk(db)[MOUNT:/m,a:p]:1", "/m"),
        ] {
            assert_eq!(of(volume), Path::new(path), "{volume}");
        }
    }

    #[test]
    fn erased_volumes_leave_nothing_and_others_remain() {
        let temp = tempfile::tempdir().unwrap();
        let work_dir = temp.path().join("work");
        let mounted = temp.path().join("mounted");
        [&work_dir, &mounted].into_iter().for_each(|path| fs::create_dir(path).unwrap());
        let mount = format!("disk(db)[MOUNT:{},m:p]:1", mounted.display());
        for volumes in ["disk(db)[a:p]:1;disk(db)[b:p]:1", "disk(x)[a:p]:1", &mount] {
            create(&work_dir, &resources(volumes)).unwrap();
            // After a restart, the same work may be repeated.
            create(&work_dir, &resources(volumes)).unwrap();
            for (_, directory) in all(&work_dir, &resources(volumes)) {
                fs::create_dir(directory.path().join("below")).unwrap();
                fs::write(directory.path().join("below/file"), "data").unwrap();
            }
        }
        let volume = work_dir.join("volumes/roles/db/a");
        assert_eq!(fs::metadata(&volume).unwrap().permissions().mode() & 0o777, VOLUME_MODE);
        let error = create(&work_dir, &resources("disk(db)[a:p]:1")).unwrap_err();
        assert!(error.to_string().contains("contains files of an unknown volume"), "{error}");
        std::os::unix::fs::chown(&mounted, crate::host::os::is_root().then_some(999), None).unwrap();
        for erased in ["disk(db)[a:p]:1", &mount] {
            erase(&work_dir, &resources(erased)).unwrap();
            erase(&work_dir, &resources(erased)).unwrap();
        }
        assert!(!volume.exists() && mounted.read_dir().unwrap().next().is_none());
        assert_eq!(mounted.metadata().unwrap().uid(), nix::unistd::geteuid().as_raw());
        assert!(work_dir.join("volumes/roles/db/b/below/file").exists());
        assert!(work_dir.join("volumes/roles/x/a/below/file").exists());
        create(&work_dir, &resources("disk(db)[a:p]:1")).unwrap();
        delete_erased(&work_dir, &Resources::new());
        assert!(work_dir.join(ERASED).read_dir().unwrap().next().is_none() && volume.is_dir());
    }

    fn open(work_dir: &Path, volume: &str) -> Result<(), String> {
        let directory = all(work_dir, &resources(volume)).next().unwrap().1;
        directory.change(|_| Ok(())).map_err(|error| error.to_string())
    }

    /// Returns a directory on a file system with extended attributes, which `/tmp` lacks on old kernels.
    fn disk() -> tempfile::TempDir {
        tempfile::tempdir_in("/var/tmp").unwrap()
    }

    #[test]
    fn empty_directory_does_not_replace_a_volume() {
        let work_dir = disk();
        let volume = "disk(db)[a:p]:1";
        let path = work_dir.path().join("volumes/roles/db/a");
        create(work_dir.path(), &resources(volume)).unwrap();
        open(work_dir.path(), volume).unwrap();

        fs::remove_dir(&path).unwrap();
        fs::create_dir(&path).unwrap();
        for _ in 0..2 {
            assert!(
                open(work_dir.path(), volume).unwrap_err().contains("not the directory that was created")
            );
        }
        // An operator copies the files back, and a task deletes them later.
        fs::write(path.join("file"), "data").unwrap();
        open(work_dir.path(), volume).unwrap();
        fs::remove_file(path.join("file")).unwrap();
        open(work_dir.path(), volume).unwrap();
    }

    #[test]
    fn whole_disks_are_neither_used_nor_erased_in_the_wrong_place() {
        let work_dir = disk();
        let work_dir = work_dir.path();
        let [first, second] = ["disk(a)[MOUNT:1,v:p]:1", "disk(b)[MOUNT:2,v:p]:1"];
        for (disk, volume) in [("1", first), ("2", second)] {
            fs::create_dir(work_dir.join(disk)).unwrap();
            create(work_dir, &resources(volume)).unwrap();
            fs::write(work_dir.join(disk).join("file"), volume).unwrap();
        }
        fs::rename(work_dir.join("1"), work_dir.join("unmounted")).unwrap();
        fs::create_dir(work_dir.join("1")).unwrap();
        assert!(open(work_dir, first).unwrap_err().contains("mount the right disk"));
        fs::write(work_dir.join("1/stray"), "").unwrap();
        assert!(open(work_dir, first).unwrap_err().contains("lacks the volume's marker"));

        fs::remove_dir_all(work_dir.join("1")).unwrap();
        fs::rename(work_dir.join("2"), work_dir.join("1")).unwrap();
        assert!(open(work_dir, first).unwrap_err().contains("holds the volume 'b/v'"));
        assert!(erase(work_dir, &resources(first)).is_err());
        assert!(create(work_dir, &resources("disk(c)[MOUNT:1,new:p]:1")).is_err());
        assert_eq!(fs::read_to_string(work_dir.join("1/file")).unwrap(), second);
    }

    #[test]
    fn symbolic_links_and_missing_disks_are_rejected() {
        let temp = tempfile::tempdir().unwrap();
        let outside = temp.path().join("outside");
        fs::create_dir_all(outside.join("a")).unwrap();
        fs::create_dir_all(temp.path().join(VOLUMES)).unwrap();
        symlink(&outside, temp.path().join(VOLUMES).join("db")).unwrap();
        let volume = resources("disk(db)[a:p]:1");
        assert!(create(temp.path(), &volume).is_err() && erase(temp.path(), &volume).is_err());
        assert!(outside.join("a").exists());
        let missing = format!("disk(db)[PATH:{}/no,a:p]:1", temp.path().display());
        for result in [create(temp.path(), &resources(&missing)), erase(temp.path(), &resources(&missing))] {
            assert!(result.unwrap_err().to_string().contains("No such file or directory"));
        }
    }
}
