//! Gives named volumes and scratch directories their first content and owner.
//!
//! The provisioner fills an empty volume under a lock, in a hidden directory whose name says whether the copy is
//! complete. The files have the IDs of the team's range for images, and are mounted without a mapping. So containers
//! with different users see the same owners, as under Docker.

use std::ffi::OsStr;
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::fchown;
use std::path::{Path, PathBuf};

use linux::if_present;
use linux::task_dir::{Create, FileKind, TaskDir, TaskFile};
use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use protocol::container_options::{SeedSource, UploadTerms};
use protocol::upload::{ChunkHash, UNAPPLIED_EDITS_FILE};

use super::admit::{Provision, host_user};
use super::error::ProvisionError;
use super::seed_copy::{SeedCopier, has_partial_copy, settle};
use super::seed_listing::SeedRecord;
use super::seed_update::{SeedFile, SeedNotice, SeedUpload};
use super::state::Provisioner;
use crate::host::account::Account;
use crate::host::context::During;
use crate::host::namespace::{self, ID_COUNT};
use crate::host::volumes::{self, VolumeDirectory};
use crate::host::{files, rootless};
use crate::plan::{ContainerSpec, Overlay, UserIds};

/// Number of attempts to resolve a path. The kernel gives up if anything on the host is mounted or renamed meanwhile.
const RESOLVE_ATTEMPTS: usize = 100;
/// Maximum number of notices about one upload that a task gets.
const MAX_NOTICES: usize = 10;

/// Fills the directories of one container.
struct Seeder<'a> {
    overlay: &'a Overlay,
    /// The place for a second overlay of the image's layers.
    mount_point: PathBuf,
    /// The root of the image, once it was needed.
    image: Option<TaskDir>,
    sandbox: &'a TaskDir,
    /// The task's account on the host, unless that is root.
    account: Option<UserIds>,
    /// The owner of new files, with the IDs that the host sees. Except in source code, that is the container's user.
    user: UserIds,
}

impl Provisioner {
    /// Fills the empty directories among the seeds of a container whose root is planned. May take long.
    pub(super) fn seed_volumes(
        &self,
        provision: &mut Provision,
        spec: &ContainerSpec,
    ) -> Result<(), ProvisionError> {
        let Provision { plan, options, first_id, unmapped_volumes, .. } = provision;
        let first_id = *first_id;
        let Some(root) = plan.root.as_ref().filter(|_| !options.seeds.is_empty()) else { return Ok(()) };
        let image_user = plan.confinement.user.as_ref().filter(|_| !rootless::has_single_id());
        let sandbox =
            TaskDir::open(&self.config.work_dir.join(&spec.sandbox)).during("cannot open the sandbox")?;
        let user = image_user.map_or(UserIds { uid: 0, gid: 0, groups: Vec::new() }, |user| {
            Account::from_numbers(user, first_id).numbers()
        });
        let mut seeder = Seeder {
            overlay: &root.overlay,
            mount_point: self.directory(&spec.container_id).join("seed"),
            image: None,
            sandbox: &sandbox,
            account: host_user(spec.user.as_deref())?.map(|account| account.numbers()),
            user: user.clone(),
        };
        let named = spec.resources.filtered(|one| one.is_named_volume());
        for seed in &options.seeds {
            seeder.user.clone_from(&user);
            let path = Path::new(&seed.directory);
            let found = volumes::all(&self.config.work_dir, &named)
                .find(|(volume, _)| path.starts_with(&volume.container_path));
            let Some((volume, directory)) = found else {
                if spec.pod().is_some() {
                    // The executor repeats a launch that a restart of the agent has interrupted.
                    sandbox.remove_tree(path).during("cannot remove an incomplete scratch directory")?;
                }
                seeder.fill_scratch(path, &seed.source).during("cannot fill a scratch directory")?;
                continue;
            };
            let step = format!("cannot fill the volume '{}'", volume.id);
            directory.close_parent().during(&step)?;
            if first_id != 0 {
                directory.move_to_range(self.settings().first_id, first_id).during(&step)?;
            }
            let below = path.strip_prefix(&volume.container_path).unwrap_or(path);
            let is_guest = spec.is_guest_of(&volume.id);
            let owner = directory
                .change_exclusively(|top| {
                    if seeder.account.is_some() || !volume.read_only {
                        volumes::assign_import(top, seeder.account.as_ref())?;
                    }
                    if seed.upload.prune || seeder.uploaded_file(&seed.source).is_some() {
                        seeder.choose_source_owner(top, below, volume.read_only)?;
                    }
                    // Nobody can claim a volume once a part of it exists.
                    if !is_guest || !below.as_os_str().is_empty() {
                        seeder.claim_volume(top)?;
                    }
                    // A guest owns only the directories that it creates for writing.
                    let open =
                        || below.iter().try_fold(top.try_clone()?, |parent, name| parent.directory(name));
                    let is_foreign =
                        is_guest && (volume.read_only || open().is_ok_and(|part| !has_partial_copy(&part)));
                    let source = match &seed.source {
                        SeedSource::Image(_) if is_foreign => &SeedSource::Nothing,
                        source => source,
                    };
                    seeder.fill_volume(&directory, top, below, source, seed.upload, is_foreign)
                })
                .during(&step)?;
            if first_id != 0 && (first_id..first_id + ID_COUNT).contains(&owner) {
                unmapped_volumes.push(directory.path());
            }
        }
        Ok(())
    }
}

/// Adds a line to the output of the task, which has not started yet.
pub(super) fn tell_user(sandbox: &TaskDir, line: &str) -> io::Result<()> {
    append_line(sandbox, "stderr", line)
}

fn append_line(sandbox: &TaskDir, name: &str, line: &str) -> io::Result<()> {
    let mut output = match sandbox.create_file(name, 0o644) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => sandbox.overwrite_file(name)?,
        created => created?,
    };
    let owner = sandbox.status()?;
    fchown(&output, Some(owner.uid), Some(owner.gid))?;
    output.seek(SeekFrom::End(0))?;
    output.write_all(line.as_bytes())
}

impl Seeder<'_> {
    /// Returns the path in the sandbox of a source that is a single file.
    fn uploaded_file<'s>(&self, source: &'s SeedSource) -> Option<&'s OsStr> {
        let SeedSource::Sandbox(path) = source else { return None };
        self.sandbox
            .status_of(path)
            .is_ok_and(|status| status.kind == FileKind::RegularFile)
            .then(|| path.as_ref())
    }

    /// Gives uploaded source code or a single file to its first writer other than root, who needs no ownership. Services
    /// with different users share these files, so their owner must not depend on the order of the launches.
    fn choose_source_owner(&mut self, top: &TaskDir, below: &Path, is_read_only: bool) -> io::Result<()> {
        let root = self.overlay.first_id;
        // Without a user namespace, root of the container would be that of the host.
        if root == 0 && self.account.is_some() {
            return Ok(());
        }
        let present = if settle(top)? { None } else { if_present(top.resolve(below, Create::Nothing))? };
        let owner = present.as_ref().map(TaskFile::status).transpose()?;
        let is_unclaimed = owner.is_none_or(|owner| owner.uid == root);
        if is_read_only || !is_unclaimed {
            let (uid, gid) = owner.map_or((root, root), |owner| (owner.uid, owner.gid));
            self.user = UserIds { uid, gid, groups: Vec::new() };
            return Ok(());
        }
        let UserIds { uid, gid, .. } = self.user;
        match present.filter(|_| uid != root) {
            Some(files) if files.status()?.kind == FileKind::Directory => {
                files.into_directory()?.change_owners(root, uid, gid)
            }
            Some(file) => file.set_owner(uid, Some(gid)),
            None => Ok(()),
        }
    }

    /// Gives an empty volume to the container's user, unless it belongs to another one.
    fn claim_volume(&self, top: &TaskDir) -> io::Result<()> {
        // A job of root may have come first without leaving a file.
        if settle(top)? && [0, self.overlay.first_id].contains(&top.status()?.uid) {
            if let Some(account) = &self.account {
                // Exports and imports would take the volume for one of root.
                volumes::record_account(top, Some(account))?;
            }
            self.give_to_user(top)?;
        }
        Ok(())
    }

    /// Fills a directory of a volume if it is empty, and applies the edits of an upload. Returns the owner of the volume.
    /// A new directory goes to that owner if it `is_foreign` to the container.
    fn fill_volume(
        &mut self,
        volume: &VolumeDirectory,
        top: &TaskDir,
        below: &Path,
        source: &SeedSource,
        terms: UploadTerms,
        is_foreign: bool,
    ) -> io::Result<u32> {
        let names = self.uploaded_file(source).zip(below.file_name());
        let file = names.map(|(in_upload, in_volume)| SeedFile { in_upload, in_volume });
        let mut directory = top.try_clone()?;
        for name in below.parent().filter(|_| file.is_some()).unwrap_or(below) {
            directory = match directory.create_directory(name, 0o700) {
                Ok(new) if is_foreign => {
                    let owner = top.status()?;
                    new.set_mode(0o755)?;
                    new.set_owner(owner.uid, Some(owner.gid))?;
                    new
                }
                Ok(new) => self.give_to_user(&new).map(|()| new)?,
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    // A part of a volume may also be a single file.
                    let Ok(existing) = directory.directory(name) else { return Ok(top.status()?.uid) };
                    existing
                }
                Err(error) => return Err(error),
            };
        }
        let is_empty = settle(&directory)?;
        if is_empty && file.is_none() {
            self.fill(&directory, source)?;
        }
        if let SeedSource::Sandbox(path) = source {
            let files = if file.is_some() { self.sandbox.try_clone() } else { self.sandbox.directory(path) };
            let files = files.during("cannot open the uploaded files")?;
            let is_first = file.map_or(is_empty, |file| directory.status_of(file.in_volume).is_err());
            let name = ChunkHash::of(below.as_os_str().as_bytes()).to_string();
            let record = SeedRecord { directory: &volume.open_upload_records()?, name: &name };
            let notices = self
                .upload_copier()
                .update(&directory, SeedUpload { top: &files, file, terms, is_first }, &record)
                .during("cannot apply the edits of the uploaded files")?;
            self.report(&notices).during("cannot report the edits that the volume lacks")?;
            if let Some(failure) = notices.iter().find(|notice| terms.must_apply && notice.is_failure()) {
                return Err(io::Error::other(format!("it {failure}")));
            }
        }
        Ok(top.status()?.uid)
    }

    /// Writes notices to the output of the task, and the failures among them to the file that `meseta up` checks.
    fn report(&self, notices: &[SeedNotice]) -> io::Result<()> {
        for notice in notices.iter().take(MAX_NOTICES) {
            let line = format!("a volume with uploaded files {notice}\n");
            if notice.is_failure() {
                append_line(self.sandbox, UNAPPLIED_EDITS_FILE, &line)?;
            }
            if let Err(error) = tell_user(self.sandbox, &format!("meseta: {line}")) {
                tracing::warn!(%error, %notice, "cannot write to the output of a task");
            }
        }
        Ok(())
    }

    fn upload_copier(&self) -> SeedCopier<'_> {
        SeedCopier {
            new_owner: Some(&self.user),
            source_uid: self.account.as_ref().map(|account| account.uid),
        }
    }

    /// Creates a directory at the top of the sandbox. Its account could otherwise swap in the directory of another user.
    fn fill_scratch(&mut self, path: &Path, source: &SeedSource) -> io::Result<()> {
        let directory = self.sandbox.create_directory(path, 0o700)?;
        if directory.status()?.uid != 0 || directory.names()?.next().is_some() {
            return Err(io::Error::other("a process has replaced it"));
        }
        self.give_to_user(&directory)?;
        self.fill(&directory, source)
    }

    fn give_to_user(&self, directory: &TaskDir) -> io::Result<()> {
        directory.set_mode(0o755)?;
        directory.set_owner(self.user.uid, Some(self.user.gid))
    }

    fn fill(&mut self, target: &TaskDir, source: &SeedSource) -> io::Result<()> {
        match source {
            SeedSource::Nothing => Ok(()),
            SeedSource::Sandbox(path) => {
                let files = self.sandbox.directory(path).during("cannot open the uploaded files")?;
                self.upload_copier().fill(target, &files)
            }
            SeedSource::Image(path) => {
                let Some(files) = self.open_in_image(path)? else { return Ok(()) };
                // Without a user namespace, an ordinary user cannot become the users of the image.
                let has_one_user = self.overlay.first_id == 0 && self.account.is_some();
                SeedCopier { new_owner: has_one_user.then_some(&self.user), source_uid: None }
                    .fill(target, &files)
            }
        }
    }

    /// Opens a directory as the container would see it. Returns `None` if the image has none at the path.
    #[expect(clippy::disallowed_methods, reason = "the kernel confines the path to the image")]
    fn open_in_image(&mut self, path: &str) -> io::Result<Option<TaskDir>> {
        let image = self.image.take().map_or_else(|| self.mount_image(), Ok)?;
        let image = &*self.image.insert(image);
        let how = OpenHow::new()
            .flags(OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC)
            .resolve(ResolveFlag::RESOLVE_IN_ROOT);
        for _ in 0..RESOLVE_ATTEMPTS {
            match openat2(image, path, how) {
                Err(Errno::EAGAIN) => {}
                Err(Errno::ENOENT | Errno::ENOTDIR) => return Ok(None),
                opened => return TaskFile::from(opened?).into_directory().map(Some),
            }
        }
        Err(Errno::EAGAIN.into())
    }

    /// Returns the root of the image. Its mount is attached nowhere, and ends with the descriptor.
    fn mount_image(&self) -> io::Result<TaskDir> {
        if self.overlay.layers.is_empty() {
            return TaskDir::open(&self.overlay.create_upper()?);
        }
        files::create_private(&self.mount_point)?;
        let overlay = Overlay { directory: self.mount_point.clone(), changes: None, ..self.overlay.clone() };
        namespace::on_own_thread(|| {
            namespace::unshare_mounts()?;
            overlay.mount()?;
            TaskDir::open(&overlay.directory)
        })
    }
}
