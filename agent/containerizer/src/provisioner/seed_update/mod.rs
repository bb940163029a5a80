//! Merges an upload into the volume that earlier uploads have filled, file by file.
//! `docs/jobs/files-and-secrets.md` has the rules.
//!
//! For a volume with `local`, `volumes/uploaded/` has the hashes of the applied files. They tell the user's edits from
//! the changes of containers. A file that differs from this record is never replaced or deleted.
//!
//! An update stores its intended record before it changes the volume. After a crash, the next launch thus recognizes the
//! edits that have arrived, whichever upload that launch has.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use linux::if_present;
use linux::task_dir::{FileKind, TaskDir};
use nix::sys::stat::futimens;
use nix::sys::time::TimeSpec;
use protocol::container_options::UploadTerms;

use super::seed_copy::{MAX_DEPTH, PARTIAL, SeedCopier};
use super::seed_listing::{
    MAX_ENTRIES, SeedContent, SeedEntry, SeedListing, SeedOrigin, SeedRecord, is_skipped, may_be_database_in,
};
use crate::plan::UserIds;

/// The endings of the files that SQLite keeps beside a database.
const JOURNALS: [&str; 3] = ["-journal", "-shm", "-wal"];

/// The reason why a volume differs from the user's directory.
#[derive(Debug, thiserror::Error)]
pub(super) enum SeedNotice {
    #[error(
        "lacks your edit of {0:?}, because a container has also changed that file. To keep the container's version, copy it \
         into your project or list it in .mesetaignore. To use yours, write it with 'meseta exec', and restart the job"
    )]
    Conflict(OsString),
    #[error(
        "lacks your edit of {0:?}, because that file may belong to a database of which the volume has another version. \
         List it in .mesetaignore, or write it with 'meseta exec' and restart the job"
    )]
    Database(OsString),
    #[error("lacks your edits: {0}")]
    Unlisted(io::Error),
    #[error(
        "had the files of a later upload when this task was launched. Restart the job if they are the right ones by now, or \
         else stop it and submit it again"
    )]
    Outdated,
    #[error("keeps the files that your upload no longer has, such as {0:?}")]
    Kept(OsString),
}

impl SeedNotice {
    /// Reports whether the task runs without a part of its upload.
    pub(super) fn is_failure(&self) -> bool {
        !matches!(self, Self::Kept(_))
    }
}

/// The uploaded files of one mount.
#[derive(Clone, Copy)]
pub(super) struct SeedUpload<'a> {
    /// The uploaded directory, or the directory that contains the uploaded file.
    pub(super) top: &'a TaskDir,
    /// Present if the upload is a single file.
    pub(super) file: Option<SeedFile<'a>>,
    pub(super) terms: UploadTerms,
    /// Whether the volume has just got its first content, so that no earlier record applies to it.
    pub(super) is_first: bool,
}

/// The two names of a single uploaded file.
#[derive(Clone, Copy)]
pub(super) struct SeedFile<'a> {
    pub(super) in_upload: &'a OsStr,
    pub(super) in_volume: &'a OsStr,
}

/// The three versions of a directory.
struct SeedUpdate<'a> {
    copier: SeedCopier<'a>,
    upload: SeedUpload<'a>,
    volume: &'a TaskDir,
    /// The files that earlier uploads have put into the volume.
    previous: &'a SeedListing,
    next: &'a SeedListing,
}

impl SeedCopier<'_> {
    /// Applies the edits since the recorded upload, and records those that have reached the volume.
    pub(super) fn update(
        self,
        volume: &TaskDir,
        upload: SeedUpload<'_>,
        record: &SeedRecord<'_>,
    ) -> io::Result<Vec<SeedNotice>> {
        let previous = if upload.is_first { SeedListing::default() } else { record.recover(volume)? };
        let next = match SeedListing::scan(upload.top, upload.file, self) {
            Ok(next) => next,
            Err(error) => return Ok(vec![SeedNotice::Unlisted(error)]),
        };
        let update = SeedUpdate { copier: self, upload, volume, previous: &previous, next: &next };
        let recorded_at = record.uploaded_at()?;
        let mut notices = Vec::new();
        let applied = if upload.terms.uploaded_at < recorded_at && !upload.is_first {
            if update.differs_from_record() {
                return Ok(vec![SeedNotice::Outdated]);
            }
            update.add_mount_points(&mut notices)?
        } else {
            if upload.terms.uploaded_at != recorded_at {
                record.store_uploaded_at(upload.terms.uploaded_at)?;
            }
            update.apply(record, &mut notices)?
        };
        if applied.entries != previous.entries || upload.is_first {
            record.store_listing(&applied, volume)?;
        }
        record.remove_pending()?;
        Ok(notices)
    }
}

impl<'a> SeedUpdate<'a> {
    fn before(&self, entry: &SeedEntry) -> Option<&'a SeedEntry> {
        self.previous.entries.get(&entry.path)
    }

    fn exists(&self, path: impl AsRef<Path>) -> bool {
        path.as_ref().as_os_str().is_empty() || self.volume.status_of(path).is_ok()
    }

    /// Returns the entries that the upload has lost, and that the volume still has.
    fn dropped(&self) -> impl DoubleEndedIterator<Item = &'a SeedEntry> {
        let all = self.previous.entries.values();
        all.filter(|old| !self.next.entries.contains_key(&old.path) && self.exists(&old.path))
    }

    /// Reports whether the upload has other files than the recorded one. The mount points of each job do not count.
    fn differs_from_record(&self) -> bool {
        let differs = |entry: &SeedEntry| match self.before(entry) {
            Some(old) => old.content != entry.content || old.is_executable() != entry.is_executable(),
            None => self.upload.terms.prune || !entry.is_in(self.volume),
        };
        self.next.entries.values().filter(|entry| !self.is_mount_point(entry)).any(differs)
            || self.dropped().any(|old| self.may_prune(old))
    }

    /// Reports whether an entry may be a mount point, and takes the place of no recorded file.
    fn is_mount_point(&self, entry: &SeedEntry) -> bool {
        entry.may_be_mount_point() && self.before(entry).is_none_or(SeedEntry::may_be_mount_point)
    }

    /// Creates the missing mount points of an earlier upload, without which a reader cannot start. Returns the new record.
    fn add_mount_points(&self, notices: &mut Vec<SeedNotice>) -> io::Result<SeedListing> {
        let mut missing =
            Vec::from_iter(self.edits().into_iter().filter_map(|path| self.next.entries.get(path)));
        missing.retain(|entry| self.is_mount_point(entry) && !self.exists(&entry.path));
        let written = self.write(&missing, notices)?;
        let mut record = self.previous.clone();
        for entry in missing.into_iter().filter(|entry| written.contains(entry.path.as_os_str())) {
            record.remember(entry.clone());
        }
        Ok(record)
    }

    /// Reports whether a dropped file was source code. Other files stay, because a teammate may never have had them.
    fn may_prune(&self, old: &SeedEntry) -> bool {
        self.upload.terms.prune && old.origin == SeedOrigin::Source && !old.may_be_mount_point()
    }

    fn is_edit(&self, entry: &SeedEntry) -> bool {
        match self.before(entry) {
            Some(old) if old.content == entry.content => {
                old.mode != entry.mode && entry.content != SeedContent::Directory && entry.is_in(self.volume)
            }
            _ => !entry.is_in(self.volume),
        }
    }

    /// Returns the paths of the user's edits, with those of their directories that the volume lacks.
    fn edits(&self) -> BTreeSet<&'a OsStr> {
        let mut paths = BTreeSet::new();
        for entry in self.next.entries.values().filter(|entry| self.is_edit(entry)) {
            paths.insert(entry.path.as_os_str());
            let parents = Path::new(&entry.path).ancestors().skip(1);
            paths.extend(parents.take_while(|parent| !self.exists(parent)).map(Path::as_os_str));
        }
        paths
    }

    /// Returns the path that all files have in common which may form one database with this file.
    fn database_of(&self, path: &Path) -> PathBuf {
        let text = path.to_string_lossy();
        let main = Path::new(JOURNALS.iter().find_map(|ending| text.strip_suffix(ending)).unwrap_or(&text));
        if main.extension().is_some_and(|extension| extension == "sqlite" || extension == "sqlite3") {
            return main.to_owned();
        }
        if !self.upload.terms.prune {
            return PathBuf::new();
        }
        let mut names = main.iter();
        match (names.next(), names.next()) {
            (Some(directory), Some(_)) => directory.into(),
            // A file such as `app.duckdb` has its log in `app.duckdb.wal`.
            _ => main.file_prefix().unwrap_or_default().into(),
        }
    }

    /// Reports whether a file of the volume is as an upload has left it, and will not outlast the next one.
    fn follows_uploads(&self, path: &OsStr) -> bool {
        let new = self.next.entries.get(path);
        let old = self.previous.entries.get(path).filter(|old| new.is_some() || self.may_prune(old));
        old.into_iter().chain(new).any(|entry| entry.is_in(self.volume))
    }

    /// Returns those of some databases of which the volume has a version of its own.
    fn databases_in_use(&self, mut open: BTreeSet<PathBuf>) -> io::Result<BTreeSet<PathBuf>> {
        let mut used = BTreeSet::new();
        let mut directories = vec![PathBuf::new()];
        let mut visited = 0;
        while let Some(directory) = directories.pop().filter(|_| !open.is_empty()) {
            // Another service may change the volume meanwhile.
            let Some(opened) = if_present(self.volume.directory(&directory))? else { continue };
            for name in opened.names()? {
                let name = name?;
                let path = directory.join(&name);
                visited += 1;
                if visited > MAX_ENTRIES || path.iter().count() > MAX_DEPTH {
                    used.append(&mut open);
                    return Ok(used);
                }
                let Some(status) = if_present(opened.status_of(&name))? else { continue };
                let database = self.database_of(&path);
                if status.kind == FileKind::Directory {
                    let is_wanted = open.contains(&database) || open.iter().any(|one| one.starts_with(&path));
                    directories.extend((is_wanted && !is_skipped(&name)).then_some(path));
                } else if status.kind == FileKind::RegularFile
                    && open.contains(&database)
                    && may_be_database_in(self.volume, &path)
                    && !self.follows_uploads(path.as_os_str())
                {
                    used.extend(open.take(&database));
                }
            }
        }
        Ok(used)
    }

    /// Returns the uploaded files and their directories. Hidden files such as `.keep` do not count.
    fn occupied_paths(&self) -> BTreeSet<&'a Path> {
        let files = self.next.entries.values().filter(|entry| entry.content != SeedContent::Directory);
        let is_visible =
            |path: &&Path| path.file_name().is_some_and(|name| !name.as_encoded_bytes().starts_with(b"."));
        let visible = files.map(|entry| Path::new(&entry.path)).filter(is_visible);
        visible.flat_map(Path::ancestors).chain([Path::new("")]).collect()
    }

    /// Deletes the source code that the upload has lost. A directory or a database that a container has changed remains
    /// whole: its user may only have listed it in `.mesetaignore`.
    fn prune(&self, used: &BTreeSet<PathBuf>) -> io::Result<()> {
        let occupied = self.occupied_paths();
        let mut kept = BTreeSet::new();
        for old in self.dropped() {
            let path = Path::new(&old.path);
            let database = used.get(&self.database_of(path)).filter(|_| old.may_be_database());
            if database.is_some() {
                // An unchanged binary file may be a mere fixture, so it protects no text in a directory with other code.
                kept.extend(path.ancestors().take_while(|above| !occupied.contains(above)).last());
            }
            if !old.is_in(self.volume) {
                kept.extend(database.map(PathBuf::as_path));
                let is_dropped = |path: &&Path| {
                    *path != Path::new("") && !self.next.entries.contains_key(path.as_os_str())
                };
                kept.extend(path.ancestors().take_while(is_dropped).last());
            }
        }
        for old in self.dropped().filter(|old| self.may_prune(old)) {
            let path = Path::new(&old.path);
            let is_kept = path.ancestors().any(|above| kept.contains(above))
                || kept.contains(self.database_of(path).as_path());
            if !is_kept && old.is_in(self.volume) {
                self.volume.remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Changes the volume, and returns its new record.
    fn apply(&self, record: &SeedRecord<'_>, notices: &mut Vec<SeedNotice>) -> io::Result<SeedListing> {
        let edits = Vec::from_iter(self.edits().into_iter().filter_map(|path| self.next.entries.get(path)));
        let is_database = |entry: &&SeedEntry| {
            entry.may_be_database() || self.before(entry).is_some_and(SeedEntry::may_be_database)
        };
        let dropped = self.dropped().filter(|_| self.upload.terms.prune);
        let changed = edits.iter().copied().chain(dropped).filter(is_database);
        let used =
            self.databases_in_use(changed.map(|entry| self.database_of(entry.path.as_ref())).collect())?;
        let edited = edits.iter().map(|entry| entry.path.as_os_str()).collect();
        if !edits.is_empty() || self.dropped().any(|old| self.may_prune(old)) {
            record.store_pending(&self.record(&edited, &edited))?;
        }
        if self.upload.terms.prune {
            self.prune(&used)?;
        }
        // A new directory of a database stays out as a whole, because its text files describe the others.
        let mut withheld = BTreeSet::new();
        for entry in edits.iter().copied().filter(is_database) {
            let path = Path::new(&entry.path);
            if used.contains(&self.database_of(path)) {
                notices.push(SeedNotice::Database(entry.path.clone()));
                withheld
                    .insert(path.ancestors().take_while(|above| !self.exists(above)).last().unwrap_or(path));
            }
        }
        let mut allowed = edits.clone();
        allowed.retain(|entry| !Path::new(&entry.path).ancestors().any(|above| withheld.contains(above)));
        let written = self.write(&allowed, notices)?;
        let remaining = self.dropped().find(|old| !old.may_be_mount_point());
        notices.extend(remaining.map(|old| SeedNotice::Kept(old.path.clone())));
        Ok(self.record(&edited, &written))
    }

    /// Copies edits into the volume. Returns the paths of those that have met no change of a container.
    fn write(
        &self,
        edits: &[&'a SeedEntry],
        notices: &mut Vec<SeedNotice>,
    ) -> io::Result<BTreeSet<&'a OsStr>> {
        let mut written = BTreeSet::new();
        if edits.is_empty() {
            return Ok(written);
        }
        let staged = self.volume.create_directory(PARTIAL, 0o700)?;
        for (index, entry) in edits.iter().enumerate() {
            self.stage(entry, &staged, index.to_string().as_ref())?;
        }
        nix::unistd::syncfs(staged.reopen()?)?;
        for (index, entry) in edits.iter().enumerate() {
            // This check comes last, because another service may write to the volume meanwhile.
            if self.make_room_for(entry)? {
                self.volume.rename(Path::new(PARTIAL).join(index.to_string()), &entry.path)?;
                written.insert(entry.path.as_os_str());
            } else {
                notices.push(SeedNotice::Conflict(entry.path.clone()));
            }
        }
        self.volume.remove_tree(PARTIAL)?;
        Ok(written)
    }

    /// Prepares the place of an entry. Returns false if that place has anything that a container has written.
    fn make_room_for(&self, entry: &SeedEntry) -> io::Result<bool> {
        let path = Path::new(&entry.path);
        if path.parent().is_some_and(|parent| self.volume.directory(parent).is_err()) {
            return Ok(false);
        }
        let Some(present) = if_present(self.volume.status_of(path))? else { return Ok(true) };
        if present.kind == FileKind::Directory {
            let inner = self.dropped().rev().filter(|old| old.content == SeedContent::Directory);
            let inner = inner.map(|old| Path::new(&old.path)).filter(|inner| inner.starts_with(path));
            return Ok(inner.chain([path]).all(|directory| self.volume.remove_directory(directory).is_ok()));
        }
        let is_unchanged = self.before(entry).is_some_and(|old| old.is_in(self.volume));
        if is_unchanged && entry.content == SeedContent::Directory {
            self.volume.remove_file(path)?;
        }
        Ok(is_unchanged)
    }

    /// Returns the new record. An edit that was not written is missing there, so the next launch tries it again.
    fn record(&self, edits: &BTreeSet<&OsStr>, written: &BTreeSet<&OsStr>) -> SeedListing {
        let own = if self.upload.terms.prune { SeedOrigin::Source } else { SeedOrigin::Data };
        let mut record = SeedListing::default();
        for entry in self.next.entries.values() {
            let old = self.before(entry);
            if self.upload.is_first || written.contains(entry.path.as_os_str()) {
                record.remember(entry.with_origin(own));
            } else if !edits.contains(entry.path.as_os_str()) {
                let unchanged = old.filter(|old| old.content == entry.content);
                record.remember(
                    entry.with_origin(unchanged.map_or(SeedOrigin::Container, |old| old.origin.max(own))),
                );
            } else if let Some(old) = old {
                record.remember(old.clone());
            }
        }
        // Among source code, a file that has remained belongs to the containers from now on.
        for old in self.dropped().filter(|old| !self.upload.terms.prune || old.may_be_mount_point()) {
            record.remember(old.clone());
        }
        record
    }

    /// Copies an entry to `name` in `staged`. It retains the owner and the mode that a container has given it.
    fn stage(&self, entry: &SeedEntry, staged: &TaskDir, name: &OsStr) -> io::Result<()> {
        let copier = self.copier;
        let source = self.upload.file.map_or(entry.path.as_os_str(), |file| file.in_upload);
        if entry.content == SeedContent::Directory {
            let status = copier.check(self.upload.top.status_of(source)?)?;
            return copier.copy_access(&staged.create_directory(name, 0o700)?, &status);
        }
        let present = self.volume.status_of(&entry.path).ok();
        let owner =
            present.as_ref().map(|status| UserIds { uid: status.uid, gid: status.gid, groups: Vec::new() });
        SeedCopier { new_owner: owner.as_ref().or(copier.new_owner), ..copier }.copy_entry(
            staged,
            name,
            self.upload.top,
            source,
            0,
        )?;
        if matches!(entry.content, SeedContent::Link(_)) {
            return Ok(());
        }
        let copy = staged.read_file(name)?;
        if let Some(status) = present.filter(|_| self.before(entry).is_some_and(|old| old.mode == entry.mode))
        {
            copy.set_permissions(Permissions::from_mode(status.mode & 0o777))?;
        }
        // Uploads have no times, but caches such as Python's notice an edit by its time.
        Ok(futimens(&copy, &TimeSpec::UTIME_NOW, &TimeSpec::UTIME_NOW)?)
    }
}

#[cfg(test)]
mod tests;
