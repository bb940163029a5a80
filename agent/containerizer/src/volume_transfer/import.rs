//! Unpacks an archive beside a volume, where no task can reach it, and then exchanges the two directories.

use std::cell::Cell;
use std::ffi::{OsStr, OsString};
use std::fs::{File, Permissions};
use std::io::{self, BufWriter, Read};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use linux::task_dir::{Create, FileKind, TaskDir, TreeUsage};
use tar::{Archive, Entry, EntryType};

use super::owners::FileOwner;
use super::{MAX_DEPTH, TransferError, VolumeTransfer, invalid};
use crate::host::disk_space;
use crate::host::os::{self, DiskSpace};
use crate::host::volumes::{
    ACCOUNT_ATTRIBUTE, GROUP_ATTRIBUTE, IMPORTS, RANGE_ATTRIBUTE, UNASSIGNED, record_id, recorded_id,
};
use crate::provisioner::image::layer::{MAX_HEADER_BYTES, Rationed, decompress};

/// The least space that a file counts for, in bytes. The size of a volume thus also limits its inodes.
const MIN_FILE_BYTES: u64 = 4096;
/// Number of bytes that are written between two checks of the disk.
const STEP_BYTES: u64 = 1 << 20;
/// Size of a write, in bytes.
const WRITE_BYTES: usize = 64 << 10;
/// The retained bits of a file's mode. A set-ID program would let a client act as the file's owner.
const FILE_BITS: u32 = 0o777;
/// The retained bits of a directory's mode.
const DIRECTORY_BITS: u32 = 0o3777;

/// The properties that a file gets after its content.
#[derive(Clone, Copy)]
struct FileProperties {
    owner: FileOwner,
    mode: u32,
    modified: Option<SystemTime>,
}

/// A directory on the way to the present entry. Its properties are set when the archive leaves it.
struct EnteredDirectory {
    name: OsString,
    directory: TaskDir,
    properties: Option<FileProperties>,
}

struct Importer<'a> {
    volume: &'a VolumeTransfer,
    /// Starts with the new root of the volume.
    entered: Vec<EnteredDirectory>,
    usage: TreeUsage,
    max_bytes: u64,
}

/// Follows the bytes of an archive. The crate `tar` would accept an archive that is cut between two entries.
struct PrematureEnd;

impl Read for PrematureEnd {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(invalid("the archive is incomplete"))
    }
}

impl VolumeTransfer {
    /// Checks that an import can start. `replaces` confirms the deletion of the present files.
    ///
    /// # Errors
    /// The volume is a whole disk, or has files that must not be deleted.
    pub fn check_import(&self, replaces: bool) -> Result<(), TransferError> {
        if self.place.is_whole_disk() {
            return Err(TransferError::WholeDisk);
        }
        if !replaces && self.directory.names()?.next().is_some() {
            return Err(TransferError::NotEmpty);
        }
        Ok(())
    }

    /// Replaces all files durably by those of an archive, which may need at most `max_bytes`. Returns their amount.
    ///
    /// # Errors
    /// The archive is invalid or too large, the disk is full, or the import was disturbed. The volume is unchanged then.
    pub fn import(&self, archive: impl Read, max_bytes: u64) -> Result<TreeUsage, TransferError> {
        let root = self.place.open_root()?;
        root.resolve(IMPORTS, Create::Directories)?.into_directory()?.set_mode(0o700)?;
        let staged = Path::new(IMPORTS).join(&self.watch.name);
        let directory = root.create_directory(&staged, 0o700)?;
        let labeled = self.label.write(&self.place.root.join(&staged)).map_err(TransferError::from);
        let imported = labeled.and_then(|()| self.unpack(archive, directory, max_bytes)).and_then(|usage| {
            nix::unistd::syncfs(root.reopen()?).map_err(io::Error::from)?;
            self.watch.replace(|| root.exchange(&staged, &self.place.below))??;
            self.place.sync_parents(&root)?;
            Ok(usage)
        });
        // The directory has the previous files now, or a part of the archive.
        if let Err(error) = root.remove_tree(&staged) {
            tracing::warn!(path = %staged.display(), %error, "failed to clean up after an import; the next start of the agent tries again");
        }
        imported
    }

    fn unpack(
        &self,
        archive: impl Read,
        directory: TaskDir,
        max_bytes: u64,
    ) -> Result<TreeUsage, TransferError> {
        for attribute in [ACCOUNT_ATTRIBUTE, GROUP_ATTRIBUTE, RANGE_ATTRIBUTE] {
            if let Some(id) = recorded_id(&self.directory, attribute) {
                record_id(&directory, attribute, id)?;
            }
        }
        let old = self.directory.status()?;
        let is_unused = self.owners.account.uid == UNASSIGNED;
        let top = directory.try_clone()?;
        let properties = FileProperties {
            owner: if is_unused { self.owners.account } else { FileOwner { uid: old.uid, gid: old.gid } },
            mode: old.mode,
            modified: None,
        };
        let root = EnteredDirectory { name: OsString::new(), directory, properties: Some(properties) };
        let mut importer =
            Importer { volume: self, entered: vec![root], usage: TreeUsage::default(), max_bytes };
        let ration = Cell::new(MAX_HEADER_BYTES);
        let mut input = Rationed(decompress(archive)?, &ration);
        for entry in Archive::new((&mut input).chain(PrematureEnd)).entries()? {
            let mut entry =
                entry.map_err(|error| invalid(&format!("this is no valid tar archive: {error}")))?;
            let path = entry.path()?.into_owned();
            crate::sparse::check_holes(entry.header(), MAX_HEADER_BYTES.saturating_sub(ration.get()))?;
            ration.set(u64::MAX);
            importer.add(&path, &mut entry).map_err(|error| match error {
                TransferError::Io(source) => TransferError::File { path, source },
                other => other,
            })?;
            ration.set(MAX_HEADER_BYTES);
        }
        // Reading to the end also verifies the checksum of gzip, and that the client has completed its request.
        let mut padding = Vec::new();
        input.read_to_end(&mut padding)?;
        if padding.iter().any(|byte| *byte != 0) {
            return Err(invalid("the archive has data after its end").into());
        }
        importer.leave(0)?;
        if is_unused && self.owners.includes(top.status()?.uid) {
            record_id(&top, GROUP_ATTRIBUTE, UNASSIGNED)?;
            record_id(&top, ACCOUNT_ATTRIBUTE, UNASSIGNED)?;
        }
        Ok(importer.usage)
    }
}

impl Importer<'_> {
    fn add(&mut self, path: &Path, entry: &mut Entry<'_, impl Read>) -> Result<(), TransferError> {
        self.charge(entry.size())?;
        let header = entry.header();
        let kind = header.entry_type();
        if kind == EntryType::XGlobalHeader {
            return Ok(());
        }
        let properties = FileProperties {
            owner: self.volume.owners.read(header)?,
            mode: header.mode()? & if kind.is_dir() { DIRECTORY_BITS } else { FILE_BITS },
            modified: SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(header.mtime()?)),
        };
        if kind.is_file() && is_sparse_in_pax(entry)? {
            return Err(invalid(
                "it is a sparse file in the pax format; create the archive with --format=gnu",
            )
            .into());
        }
        let names = plain_names(path)?;
        if kind.is_dir() {
            self.enter(&names, names.len().saturating_sub(1))?;
            self.entered[names.len()].properties = Some(properties);
            return Ok(());
        }
        let (name, parents) = names.split_last().ok_or_else(|| invalid("it has no name"))?;
        self.enter(parents, parents.len())?;
        let parent = &self.entered[parents.len()].directory;
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        // An archive lists a file twice if that file was replaced or named twice. The later entry counts, as with tar.
        if kind.is_hard_link() && plain_names(&target)? == names {
            return Ok(());
        }
        if parent
            .locate(Path::new(name))
            .and_then(|file| file.status())
            .is_ok_and(|earlier| earlier.kind == FileKind::RegularFile || kind.is_symlink())
        {
            parent.remove_file(name)?;
        }
        match kind {
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let mut file = BufWriter::with_capacity(WRITE_BYTES, parent.create_file(name, 0o600)?);
                while io::copy(&mut entry.take(STEP_BYTES), &mut file)? == STEP_BYTES {
                    self.check()?;
                }
                properties.apply(&file.into_inner().map_err(io::Error::from)?)?;
            }
            EntryType::Symlink => {
                parent.create_symlink(name, &target)?;
                if os::is_root() {
                    parent
                        .locate(Path::new(name))?
                        .set_owner(properties.owner.uid, Some(properties.owner.gid))?;
                }
            }
            EntryType::Link => self.entered[0].directory.hard_link(
                PathBuf::from_iter(plain_names(&target)?),
                parent,
                name,
            )?,
            _ => return Err(invalid("it is no regular file, directory or link").into()),
        }
        Ok(())
    }

    fn charge(&mut self, bytes: u64) -> Result<(), TransferError> {
        self.usage.inodes += 1;
        self.usage.bytes = self.usage.bytes.saturating_add(bytes.max(MIN_FILE_BYTES));
        if self.usage.bytes > self.max_bytes {
            return Err(TransferError::TooLarge);
        }
        self.check()
    }

    fn check(&self) -> Result<(), TransferError> {
        if disk_space::is_low(DiskSpace::of(&self.volume.directory)?) {
            return Err(
                io::Error::new(io::ErrorKind::StorageFull, "the disk of the agent is almost full").into()
            );
        }
        Ok(self.volume.watch.check()?)
    }

    /// Opens the directories of a path, and creates the missing ones. The first `implied` names have not been charged.
    fn enter(&mut self, names: &[&OsStr], implied: usize) -> Result<(), TransferError> {
        let common =
            self.entered[1..].iter().zip(names).take_while(|(open, name)| open.name == **name).count();
        self.leave(common + 1)?;
        for (depth, name) in names.iter().enumerate().skip(common) {
            let mut properties = None;
            let directory = match self.entered[depth].directory.locate(Path::new(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    if depth < implied {
                        self.charge(0)?;
                    }
                    properties = Some(FileProperties {
                        owner: self.entered[depth]
                            .properties
                            .map_or(self.volume.owners.account, |parent| parent.owner),
                        mode: 0o755,
                        modified: None,
                    });
                    self.entered[depth].directory.create_directory(name, 0o700)?
                }
                existing => existing?.into_directory()?,
            };
            self.entered.push(EnteredDirectory { name: name.into(), directory, properties });
        }
        Ok(())
    }

    /// Completes all open directories except the first `retained` ones.
    fn leave(&mut self, retained: usize) -> io::Result<()> {
        for left in self.entered.drain(retained..).rev() {
            if let Some(properties) = left.properties {
                properties.apply(&left.directory.reopen()?)?;
            }
        }
        Ok(())
    }
}

impl FileProperties {
    fn apply(self, file: &File) -> io::Result<()> {
        if os::is_root() {
            fchown(file, Some(self.owner.uid), Some(self.owner.gid))?;
        }
        file.set_permissions(Permissions::from_mode(self.mode))?;
        self.modified.map_or(Ok(()), |time| file.set_modified(time))
    }
}

/// Detects a format that the crate `tar` would unpack with a wrong name and content.
fn is_sparse_in_pax(entry: &mut Entry<'_, impl Read>) -> io::Result<bool> {
    let mut extensions = entry.pax_extensions()?.into_iter().flatten().flatten();
    Ok(extensions.any(|extension| extension.key_bytes().starts_with(b"GNU.sparse.")))
}

/// Splits a path of an archive into its names.
fn plain_names(path: &Path) -> io::Result<Vec<&OsStr>> {
    let mut names = Vec::new();
    for component in path.components() {
        match component {
            Component::Normal(_) if names.len() == MAX_DEPTH => {
                return Err(invalid("it is nested too deeply"));
            }
            Component::Normal(name) => names.push(name),
            Component::CurDir => {}
            Component::RootDir | Component::ParentDir | Component::Prefix(_) => {
                return Err(invalid("it leads out of the volume"));
            }
        }
    }
    Ok(names)
}
