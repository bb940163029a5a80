//! Brings the edits of an uploaded directory into the volume that it has filled, either all of them or none.
//! `docs/jobs/files-and-secrets.md` has the rules. After a crash, the next launch applies the remaining edits.
//!
//! For a volume with `local`, `volumes/uploaded/` has the hashes of the last applied upload. They tell the user's
//! edits from the changes of containers. Without this record, no file is replaced.

use std::ffi::{OsStr, OsString};
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use linux::task_dir::{FileKind, TaskDir};
use nix::sys::stat::futimens;
use nix::sys::time::TimeSpec;

use super::seed_copy::{PARTIAL, SeedCopier};
use super::seed_listing::{SeedContent, SeedEntry, SeedListing, is_skipped};
use crate::plan::UserIds;

/// The reason why a volume differs from the user's directory.
#[derive(Debug, thiserror::Error)]
pub(super) enum SeedNotice {
    #[error(
        "gets none of your edits, because a container has also changed {0:?}; undo your edit of that file, or make both versions equal"
    )]
    Conflict(OsString),
    #[error(
        "gets none of your edits, because {0:?} may belong to a database, and the volume has other data; list that file in .mesetaignore"
    )]
    Database(OsString),
    #[error("gets none of your edits: {0}")]
    Unlisted(io::Error),
    #[error("keeps the files that your upload no longer has, such as {0:?}")]
    Kept(OsString),
}

/// The three versions of a directory.
struct SeedUpdate<'a> {
    volume: &'a TaskDir,
    /// The files that earlier uploads have put into the volume.
    previous: &'a SeedListing,
    next: &'a SeedListing,
}

impl SeedCopier<'_> {
    /// Applies the edits since the upload that the file `name` in `records` describes, and records the new upload.
    pub(super) fn update(
        self,
        volume: &TaskDir,
        upload: &TaskDir,
        records: &TaskDir,
        name: &str,
    ) -> io::Result<Option<SeedNotice>> {
        let previous = SeedListing::load(records, name)?;
        let mut next = match SeedListing::scan(upload, self) {
            Ok(next) => next,
            Err(error) => return Ok(Some(SeedNotice::Unlisted(error))),
        };
        let update = SeedUpdate { volume, previous: &previous, next: &next };
        if let Some(obstacle) = update.apply(self, upload)? {
            return Ok(Some(obstacle));
        }
        let kept = Vec::from_iter(update.kept().cloned());
        let notice = kept.first().map(|entry| SeedNotice::Kept(entry.path.clone()));
        for entry in kept {
            next.remember(entry);
        }
        if next.entries != previous.entries {
            nix::unistd::syncfs(volume.reopen()?)?;
            next.store(records, name)?;
        }
        Ok(notice)
    }
}

impl SeedUpdate<'_> {
    fn before(&self, entry: &SeedEntry) -> Option<&SeedEntry> {
        self.previous.entries.get(&entry.path)
    }

    /// Returns the entries that only the upload has lost. They stay, because a teammate may never have had them.
    fn kept(&self) -> impl Iterator<Item = &SeedEntry> {
        self.previous.entries.values().filter(|old| {
            !self.next.entries.contains_key(&old.path) && self.volume.status_of(&old.path).is_ok()
        })
    }

    fn is_edit(&self, entry: &SeedEntry) -> bool {
        match self.before(entry) {
            Some(old) if old.content == entry.content => {
                old.mode != entry.mode && entry.content != SeedContent::Directory && entry.is_in(self.volume)
            }
            _ => !entry.is_in(self.volume),
        }
    }

    fn is_free_for(&self, entry: &SeedEntry) -> bool {
        if let Some(old) = self.before(entry) {
            return ![old.content, entry.content].contains(&SeedContent::Directory) && old.is_in(self.volume);
        }
        let parent =
            Path::new(&entry.path).parent().and_then(|parent| self.previous.entries.get(parent.as_os_str()));
        parent.is_none_or(|parent| parent.is_in(self.volume))
            && self.volume.status_of(&entry.path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// Reports whether the volume has nothing with which a new version of a database could be mixed.
    fn is_untouched(&self) -> io::Result<bool> {
        let is_uploaded = |path: &OsStr| {
            [self.previous, self.next]
                .iter()
                .filter_map(|listing| listing.entries.get(path))
                .any(|entry| entry.is_in(self.volume))
        };
        let mut directories = vec![Path::new("").to_owned()];
        while let Some(directory) = directories.pop() {
            for name in self.volume.directory(&directory)?.names()? {
                let name = name?;
                if is_skipped(&name) || name == PARTIAL {
                    continue;
                }
                let path = directory.join(name);
                if !is_uploaded(path.as_os_str()) {
                    return Ok(false);
                }
                if self.volume.status_of(&path)?.kind == FileKind::Directory {
                    directories.push(path);
                }
            }
        }
        let mut shared = self.previous.entries.keys().filter(|path| self.next.entries.contains_key(*path));
        Ok(shared.all(|path| self.volume.status_of(path).is_ok())
            && !self.kept().any(SeedEntry::may_be_database))
    }

    fn obstacle(&self, edits: &[&SeedEntry]) -> io::Result<Option<SeedNotice>> {
        let database = edits.iter().find(|entry| {
            entry.may_be_database() || self.before(entry).is_some_and(SeedEntry::may_be_database)
        });
        if let Some(entry) = database
            && !self.is_untouched()?
        {
            return Ok(Some(SeedNotice::Database(entry.path.clone())));
        }
        Ok(edits
            .iter()
            .find(|entry| !self.is_free_for(entry))
            .map(|entry| SeedNotice::Conflict(entry.path.clone())))
    }

    fn apply(&self, copier: SeedCopier<'_>, upload: &TaskDir) -> io::Result<Option<SeedNotice>> {
        let edits = Vec::from_iter(self.next.entries.values().filter(|entry| self.is_edit(entry)));
        let obstacle = self.obstacle(&edits)?;
        if edits.is_empty() || obstacle.is_some() {
            return Ok(obstacle);
        }
        let staged = self.volume.create_directory(PARTIAL, 0o700)?;
        for (index, entry) in edits.iter().enumerate() {
            self.stage(entry, copier, upload, &staged, index.to_string().as_ref())?;
        }
        nix::unistd::syncfs(staged.reopen()?)?;
        // Another service may have written to the volume meanwhile.
        let obstacle = self.obstacle(&edits)?;
        if obstacle.is_none() {
            for (index, entry) in edits.iter().enumerate() {
                self.volume.rename(Path::new(PARTIAL).join(index.to_string()), &entry.path)?;
            }
        }
        self.volume.remove_tree(PARTIAL)?;
        Ok(obstacle)
    }

    /// Copies an entry to `name` in `staged`. It retains the owner and the mode that a container has given it.
    fn stage(
        &self,
        entry: &SeedEntry,
        copier: SeedCopier<'_>,
        upload: &TaskDir,
        staged: &TaskDir,
        name: &OsStr,
    ) -> io::Result<()> {
        if entry.content == SeedContent::Directory {
            let status = copier.check(upload.status_of(&entry.path)?)?;
            return copier.copy_access(&staged.create_directory(name, 0o700)?, &status);
        }
        let present = self.volume.status_of(&entry.path).ok();
        let owner =
            present.as_ref().map(|status| UserIds { uid: status.uid, gid: status.gid, groups: Vec::new() });
        SeedCopier { new_owner: owner.as_ref().or(copier.new_owner), ..copier }.copy_entry(
            staged,
            name,
            upload,
            &entry.path,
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
mod tests {
    use std::io::Write;

    use linux::task_dir::Create;

    use super::*;

    /// Writes files that are given as `PATH=CONTENT`, with spaces between them.
    fn write(top: &TaskDir, files: &str) {
        for (path, content) in files.split(' ').filter_map(|file| file.split_once('=')) {
            top.resolve(Path::new(path).parent().unwrap(), Create::Directories).unwrap();
            top.create_file("new", 0o600).unwrap().write_all(content.as_bytes()).unwrap();
            top.rename("new", path).unwrap();
        }
    }

    /// Checks a volume after an upload, the writes of a container, and a second upload.
    #[track_caller]
    fn assert_update(first: &str, written: &str, second: &str, expected: &str, notice: &str) {
        let temporary = tempfile::tempdir().unwrap();
        let root = TaskDir::open(temporary.path()).unwrap();
        let directory = |name: &str, files: &str| {
            root.create_directory(name, 0o700).inspect(|new| write(new, files)).unwrap()
        };
        let copier = SeedCopier::default();
        let volume = directory("volume", first);
        assert!(copier.update(&volume, &directory("first", first), &root, "record").unwrap().is_none());
        write(&volume, written);
        let outcome = copier.update(&volume, &directory("second", second), &root, "record").unwrap();
        assert!(format!("{outcome:?}").contains(notice), "{outcome:?}");
        let contents = |top: &TaskDir| {
            Vec::from_iter(
                SeedListing::scan(top, copier).unwrap().entries.into_values().map(|entry| entry.content),
            )
        };
        assert_eq!(contents(&volume), contents(&directory("expected", expected)));
    }

    #[test]
    fn edits_arrive_beside_the_changes_of_a_container() {
        assert_update(
            "a=1 db=\0a",
            "db=\0b log=x",
            "a=2 db=\0a d/e/f.png=\0",
            "a=2 db=\0b log=x d/e/f.png=\0",
            "None",
        );
        assert_update("program=\0a", "__pycache__/a=\0", "program=\0b", "program=\0b", "None");
    }

    #[test]
    fn file_that_both_sides_have_changed_stops_all_edits() {
        assert_update("a=1 b=1", "b=12", "a=2 b=2", "a=1 b=12", "Conflict");
        assert_update("a=1", "b=3", "a=2 b/c=2", "a=1 b=3", "Conflict");
    }

    #[test]
    fn two_versions_of_a_database_are_never_mixed() {
        assert_update("db=\0a", "db-wal=\0", "db=\0b", "db=\0a db-wal=\0", "Database");
        assert_update("db=\0a db-wal=\0", "", "db=\0b", "db=\0a db-wal=\0", "Database");
        assert_update("", "a/1=\0", "b/2=\0 version=1", "a/1=\0", "Database");
    }

    #[test]
    fn teammate_without_the_data_deletes_nothing() {
        assert_update("a=1 notes=x", "", "a=2", "a=2 notes=x", "Kept");
    }

    #[test]
    fn interrupted_update_is_completed() {
        assert_update("a=\0a b=\0a", "a=\0b", "a=\0b b=\0b", "a=\0b b=\0b", "None");
    }
}
