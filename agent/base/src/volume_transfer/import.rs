//! Unpacks an archive beside a volume, where no task can reach it, and then exchanges the two directories.

use std::cell::Cell;
use std::ffi::{OsStr, OsString};
use std::fs::{File, Permissions};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use linux::if_present;
use linux::task_dir::{FileKind, TaskDir, TreeUsage};
use rustix::fs::{Mode, OFlags};
use tar::{Archive, Entry, EntryType};

use super::attributes::FileAttributes;
use super::notes::ArchiveNote;
use super::owners::{FileOwner, ImportOwners};
use super::staging::StagingArea;
use super::{MAX_DEPTH, TransferError, VolumeTransfer, invalid};
use crate::archive::{MAX_HEADER_BYTES, Rationed, decompress};
use crate::host::os::{self, DiskSpace};
use crate::host::volumes::{
    ACCOUNT_ATTRIBUTE, GROUP_ATTRIBUTE, RANGE_ATTRIBUTE, UNASSIGNED, record_id, recorded_id,
};
use crate::host::{disk_space, rootless};

/// The least space that a file counts for, in bytes. The size of a volume thus also limits its inodes.
const MIN_FILE_BYTES: u64 = 4096;
/// Number of bytes that are written between two checks of the disk.
const STEP_BYTES: u64 = 1 << 20;
/// Size of a write, in bytes.
const WRITE_BYTES: usize = 64 << 10;
/// Maximum size of the records of uploaded files, in bytes. The largest upload has a record of about 90 MB.
const MAX_RECORD_BYTES: u64 = 128 << 20;
const SET_USER_ID: u32 = 0o4000;
const SET_GROUP_ID: u32 = 0o2000;
/// The new top of the volume, in the staging area.
const STAGED_FILES: &str = "files";
/// The new records of uploaded files, in the staging area.
const STAGED_RECORDS: &str = "records";

/// The conditions of an import.
#[derive(Clone, Copy)]
pub struct ImportTerms<'a> {
    /// The space that the files may take.
    pub max_bytes: u64,
    /// The start of the range of IDs that the images of the volume's team have on this host.
    pub first_id: u32,
    /// Whether the client may run tasks as root.
    pub acts_as_root: bool,
    /// Whether the client is an administrator, who may import the files of all users even if no task may run as root.
    pub is_administrator: bool,
    /// Reports whether the client may run tasks as the user with this name.
    pub may_run_as: &'a dyn Fn(&str) -> bool,
}

/// The properties that a file gets after its content.
struct FileProperties {
    owner: FileOwner,
    mode: u32,
    modified: Option<SystemTime>,
    attributes: FileAttributes,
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
    owners: ImportOwners,
    terms: ImportTerms<'a>,
    usage: TreeUsage,
    records: TaskDir,
    record_bytes: u64,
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

    /// Replaces all files durably by those of an archive. Returns their amount.
    ///
    /// # Errors
    /// The archive is invalid or too large, the client may not reproduce one of its files, the disk is full, or the import
    /// was disturbed. The volume is unchanged then.
    pub fn import(&self, archive: impl Read, terms: ImportTerms<'_>) -> Result<TreeUsage, TransferError> {
        let staging = StagingArea::create(self)?;
        let root = &staging.root;
        let mut importer = Importer::new(self, &staging, terms)?;
        importer.unpack(archive)?;
        // Other archives leave the present records, because they say nothing about uploads.
        let has_records = importer.owners.is_exact();
        if has_records {
            self.place.open_upload_records()?;
        }
        nix::unistd::syncfs(root.reopen()?).map_err(io::Error::from)?;
        self.watch.replace(|| {
            root.exchange(staging.path.join(STAGED_FILES), &self.place.below)?;
            if has_records {
                root.exchange(staging.path.join(STAGED_RECORDS), self.place.upload_records())?;
            }
            io::Result::Ok(())
        })??;
        nix::unistd::syncfs(root.reopen()?).map_err(io::Error::from)?;
        Ok(importer.usage)
    }
}

impl<'a> Importer<'a> {
    fn new(volume: &'a VolumeTransfer, staging: &StagingArea, terms: ImportTerms<'a>) -> io::Result<Self> {
        let directory = staging.directory.create_directory(STAGED_FILES, 0o700)?;
        volume.place.mark(&directory)?;
        volume.label.write(&volume.place.root.join(&staging.path).join(STAGED_FILES))?;
        for attribute in [ACCOUNT_ATTRIBUTE, GROUP_ATTRIBUTE, RANGE_ATTRIBUTE] {
            if let Some(id) = recorded_id(&volume.directory, attribute) {
                record_id(&directory, attribute, id)?;
            }
        }
        let mut owners = volume.owners;
        // A launch would move the files into the team's range, and a new owner removes the privileges of a program.
        if !rootless::is_active() && recorded_id(&directory, RANGE_ATTRIBUTE).is_none() {
            record_id(&directory, RANGE_ATTRIBUTE, terms.first_id)?;
            owners.first_id = recorded_id(&directory, RANGE_ATTRIBUTE).unwrap_or(owners.first_id);
        }
        let old = volume.directory.status()?;
        let is_unused = owners.account.uid == UNASSIGNED;
        let properties = FileProperties::plain(
            if is_unused { owners.account } else { FileOwner { uid: old.uid, gid: old.gid } },
            old.mode,
        );
        Ok(Self {
            volume,
            entered: vec![EnteredDirectory {
                name: OsString::new(),
                directory,
                properties: Some(properties),
            }],
            owners: ImportOwners::new(owners, None, &terms)?,
            terms,
            usage: TreeUsage::default(),
            records: staging.directory.create_directory(STAGED_RECORDS, 0o755)?,
            record_bytes: 0,
        })
    }

    fn unpack(&mut self, archive: impl Read) -> Result<(), TransferError> {
        let top = self.entered[0].directory.try_clone()?;
        let ration = Cell::new(MAX_HEADER_BYTES);
        let mut input = Rationed(decompress(archive)?, &ration);
        for entry in Archive::new((&mut input).chain(PrematureEnd)).entries()? {
            let mut entry =
                entry.map_err(|error| invalid(&format!("this is no valid tar archive: {error}")))?;
            let path = entry.path()?.into_owned();
            crate::sparse::check_holes(entry.header(), MAX_HEADER_BYTES.saturating_sub(ration.get()))?;
            ration.set(u64::MAX);
            self.add(&path, &mut entry).map_err(|error| match error {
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
        self.leave(0)?;
        let owners = self.owners.volume;
        let was_unused = self.volume.owners.account.uid == UNASSIGNED;
        if was_unused && (owners.account.uid != UNASSIGNED || owners.includes(top.status()?.uid)) {
            record_id(&top, GROUP_ATTRIBUTE, owners.account.gid)?;
            record_id(&top, ACCOUNT_ATTRIBUTE, owners.account.uid)?;
        }
        Ok(())
    }

    fn add_note(&mut self, note: ArchiveNote) -> Result<(), TransferError> {
        match note {
            ArchiveNote::Origin(_) if self.usage.inodes > 0 || self.owners.is_exact() => {
                return Err(invalid("the description of the volume must be the first entry").into());
            }
            ArchiveNote::Origin(origin) => {
                self.owners = ImportOwners::new(self.owners.volume, Some(origin), &self.terms)?;
            }
            ArchiveNote::UploadRecord { name, part } => {
                self.record_bytes += MIN_FILE_BYTES.max(part.len() as u64 / 4 * 3);
                if self.record_bytes > MAX_RECORD_BYTES {
                    return Err(invalid("the records of uploaded files are too large").into());
                }
                let part =
                    STANDARD.decode(part).map_err(|_| invalid("a record of uploaded files is damaged"))?;
                let mut record = match if_present(self.records.append_to_file(&name))? {
                    Some(record) => record,
                    None => self.records.create_file(&name, 0o600)?,
                };
                record.write_all(&part)?;
            }
        }
        self.check()
    }

    /// Returns the properties of an entry, without the privileges that the client may not give to a file.
    fn properties(&self, entry: &mut Entry<'_, impl Read>) -> io::Result<FileProperties> {
        let mut attributes = FileAttributes::of_entry(entry, self.owners.is_exact())?;
        attributes.map_ids(|id| self.owners.translate_id(id));
        let header = entry.header();
        let owner = self.owners.read(header)?;
        // The first launch gives such a file a new owner, which removes its privileges.
        let is_program = !header.entry_type().is_dir();
        let is_provisional = is_program && (owner.uid == UNASSIGNED || owner.gid == UNASSIGNED);
        let may_act_as_user = |uid| !is_provisional && self.owners.may_act_as_user(uid);
        let wanted_mode = header.mode()? & 0o7777;
        let mut mode = wanted_mode;
        if is_program && !may_act_as_user(owner.uid) {
            mode &= !SET_USER_ID;
        }
        if is_program && (is_provisional || !self.owners.may_act_as_group(owner.gid)) {
            mode &= !SET_GROUP_ID;
        }
        let has_lost_attributes = attributes.remove_privileged(may_act_as_user);
        if self.owners.is_exact() && (has_lost_attributes || mode != wanted_mode) {
            return Err(invalid(
                "it has a set-ID bit or a privileged attribute, which you can import only if you may run tasks as its \
                 owner or as root, and only on a host that has the owner's account",
            ));
        }
        let modified = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(header.mtime()?));
        Ok(FileProperties { owner, mode, modified, attributes })
    }

    fn add(&mut self, path: &Path, entry: &mut Entry<'_, impl Read>) -> Result<(), TransferError> {
        if let Some(note) = ArchiveNote::of_entry(entry)? {
            return self.add_note(note);
        }
        self.charge(entry.size())?;
        let kind = entry.header().entry_type();
        if kind == EntryType::XGlobalHeader {
            return Ok(());
        }
        let properties = self.properties(entry)?;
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
                let link = parent.locate(Path::new(name))?;
                if os::is_root() {
                    link.set_owner(properties.owner.uid, Some(properties.owner.gid))?;
                }
                properties.attributes.apply(&link)?;
            }
            EntryType::Fifo => properties.apply(&create_fifo(parent, name)?)?,
            EntryType::Link => self.entered[0].directory.hard_link(
                PathBuf::from_iter(plain_names(&target)?),
                parent,
                name,
            )?,
            _ => return Err(invalid("it is no regular file, directory, link or FIFO").into()),
        }
        Ok(())
    }

    fn charge(&mut self, bytes: u64) -> Result<(), TransferError> {
        self.usage.inodes += 1;
        self.usage.bytes = self.usage.bytes.saturating_add(bytes.max(MIN_FILE_BYTES));
        if self.usage.bytes > self.terms.max_bytes {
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
                    let parent = self.entered[depth].properties.as_ref();
                    let owner = parent.map_or(self.owners.volume.account, |parent| parent.owner);
                    properties = Some(FileProperties::plain(owner, 0o755));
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
    fn plain(owner: FileOwner, mode: u32) -> Self {
        Self { owner, mode, modified: None, attributes: FileAttributes::default() }
    }

    /// The owner comes first, because a new owner removes set-ID bits and capabilities.
    fn apply(self, file: &File) -> io::Result<()> {
        if os::is_root() {
            let owner = self.owner.checked()?;
            fchown(file, Some(owner.uid), Some(owner.gid))?;
        }
        self.attributes.apply(file)?;
        file.set_permissions(Permissions::from_mode(self.mode))?;
        self.modified.map_or(Ok(()), |time| file.set_modified(time))
    }
}

/// Creates a FIFO in a directory that no task can reach, and opens it.
fn create_fifo(parent: &TaskDir, name: &OsStr) -> io::Result<File> {
    rustix::fs::mknodat(parent, name, FileKind::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(rustix::fs::openat(parent, name, flags, Mode::empty())?.into())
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
