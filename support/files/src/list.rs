//! Lists of directory entries.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use linux::task_dir::{FileKind, FileStatus, Resolver, TaskDir, TaskFile};
use nix::unistd::{Gid, Group, Uid, User};
use protocol::limits::MAX_LISTED_LINKS;
use protocol::wire::v1;

use super::FilesError;
use super::limits::{LISTED_BYTES, LISTED_ENTRIES, LISTED_OWNERS};
use super::roots::ResolvedPath;
use libactor::http::escape_invalid;

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileInfo {
    /// Virtual path: the requested path followed by the entry's name. Bytes that are not valid UTF-8 are shown as `%XX`.
    pub path: String,
    /// Number of hard links.
    pub nlink: u64,
    /// Size in bytes.
    pub size: u64,
    /// Modification time, in nanoseconds since 1970.
    pub mtime: i64,
    /// File type and permissions, as in `stat`.
    pub mode: u32,
    /// Name of the owner, or the number if it has no name.
    pub uid: String,
    /// Name of the group, or the number if it has no name.
    pub gid: String,
    /// The target of a symbolic link. The other fields describe that target if it is beneath the root.
    pub link: Option<String>,
}

impl FileInfo {
    pub(super) fn without_owners(path: String, status: &FileStatus) -> Self {
        Self {
            path,
            link: None,
            nlink: status.links,
            size: status.size,
            mtime: status.modified_nanos,
            mode: status.kind.as_raw_mode() | status.mode,
            uid: String::new(),
            gid: String::new(),
        }
    }

    /// Returns type and permissions in the form of `ls`: `-rw-r--r--`.
    pub fn mode_text(&self) -> String {
        let kind = match FileKind::from_raw_mode(self.mode) {
            FileKind::Directory => 'd',
            FileKind::Symlink => 'l',
            FileKind::CharacterDevice => 'c',
            FileKind::BlockDevice => 'b',
            FileKind::Fifo => 'p',
            FileKind::Socket => 's',
            _ => '-',
        };
        let bits = (0..9).rev().zip("rwxrwxrwx".chars());
        let permissions = bits.map(|(bit, letter)| if self.mode >> bit & 1 == 1 { letter } else { '-' });
        std::iter::once(kind).chain(permissions).collect()
    }
}

/// Returns the entries of a directory, sorted by path, or an empty list for other files.
///
/// A symbolic link is shown as its target. If the target is missing or outside, the link itself is shown.
pub(super) fn list(found: &ResolvedPath, resolver: Resolver) -> Result<Vec<FileInfo>, FilesError> {
    list_within(
        found,
        resolver,
        ListLimits { entries: LISTED_ENTRIES, bytes: LISTED_BYTES, links: MAX_LISTED_LINKS },
    )
}

/// Returns the entries of a directory, except those with the hidden names.
pub(super) fn visible(found: &ResolvedPath, hidden_names: &[&str]) -> Result<Vec<FileInfo>, FilesError> {
    let mut infos = list(found, Resolver::Kernel)?;
    infos.retain(|info| info.path.rsplit('/').next().is_none_or(|name| !hidden_names.contains(&name)));
    Ok(infos)
}

/// Limits of a list.
pub(super) struct ListLimits {
    pub(super) entries: usize,
    pub(super) bytes: usize,
    /// Maximum number of links that are followed.
    pub(super) links: usize,
}

pub(super) fn list_within(
    found: &ResolvedPath,
    resolver: Resolver,
    bounds: ListLimits,
) -> Result<Vec<FileInfo>, FilesError> {
    let failed = |error| FilesError::system(&found.path, &error);
    let Some(mut list) = List::open(found, resolver, bounds.links)? else { return Ok(Vec::new()) };
    let names = list.directory.names().map_err(failed)?;
    let mut infos = Vec::new();
    let mut bytes = 0;
    for name in names {
        let info = match list.info(&name.map_err(failed)?) {
            Ok(info) => info,
            // The entry was removed in the meantime.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(failed(error)),
        };
        bytes += info.path.len() + info.link.as_ref().map_or(0, String::len);
        if infos.len() >= bounds.entries || bytes > bounds.bytes {
            return Err(FilesError::Rejected(format!(
                "'{}' has too many entries: at most {} are listed, with paths of {} bytes in total. Request a subdirectory or a file instead.",
                found.path, bounds.entries, bounds.bytes
            )));
        }
        infos.push(info);
    }
    infos.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(infos)
}

/// A list under construction.
pub(super) struct List<'a> {
    root: TaskFile,
    found: &'a ResolvedPath,
    pub(super) directory: TaskDir,
    owners: Owners,
    /// Number of links that may still be followed.
    links: usize,
}

impl<'a> List<'a> {
    /// Opens a directory, or returns `None` for another file.
    pub(super) fn open(
        found: &'a ResolvedPath,
        resolver: Resolver,
        links: usize,
    ) -> Result<Option<Self>, FilesError> {
        let failed = |error| FilesError::system(&found.path, &error);
        let root = found.locate_root(resolver).map_err(failed)?;
        let directory = match found.locate_in(&root).map_err(failed)?.into_directory() {
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => return Ok(None),
            directory => directory.map_err(failed)?,
        };
        Ok(Some(Self { root, found, directory, owners: Owners::default(), links }))
    }

    fn info(&mut self, name: &OsStr) -> io::Result<FileInfo> {
        let (status, link) = self.entry(name)?;
        let path = format!("{}/{}", self.found.path, escape_invalid(name.as_bytes()));
        Ok(FileInfo { link, ..self.owners.info(path, &status) })
    }

    /// Returns the status of an entry, and its target if it is a link.
    pub(super) fn entry(&mut self, name: &OsStr) -> io::Result<(FileStatus, Option<String>)> {
        let mut status = self.directory.status_of(name)?;
        let link = (status.kind == FileKind::Symlink).then(|| self.directory.read_link(name));
        let link = match link.transpose() {
            // Another kind of file has replaced the link in the meantime.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => None,
            target => target?.map(|target| escape_invalid(target.as_os_str().as_bytes())),
        };
        if status.kind == FileKind::Symlink && self.links > 0 {
            self.links -= 1;
            let path = Path::new(&self.found.rest).join(name);
            if let Ok(target) =
                self.root.resolve_beneath(&path, &self.found.root).and_then(|file| file.status())
            {
                status = target;
            }
        }
        Ok((status, link))
    }
}

/// Names of users and groups, each looked up once.
#[derive(Default)]
struct Owners {
    users: BTreeMap<u32, String>,
    groups: BTreeMap<u32, String>,
}

impl Owners {
    fn info(&mut self, path: String, status: &FileStatus) -> FileInfo {
        let user = |id| User::from_uid(Uid::from_raw(id)).ok().flatten().map(|user| user.name);
        let group = |id| Group::from_gid(Gid::from_raw(id)).ok().flatten().map(|group| group.name);
        FileInfo {
            uid: name(&mut self.users, status.uid, user),
            gid: name(&mut self.groups, status.gid, group),
            ..FileInfo::without_owners(path, status)
        }
    }
}

fn name(known: &mut BTreeMap<u32, String>, id: u32, look_up: impl Fn(u32) -> Option<String>) -> String {
    if let Some(name) = known.get(&id) {
        return name.clone();
    }
    if known.len() >= LISTED_OWNERS {
        return id.to_string();
    }
    let name = look_up(id).unwrap_or_else(|| id.to_string());
    known.insert(id, name.clone());
    name
}

impl From<&FileInfo> for v1::FileInfo {
    fn from(file: &FileInfo) -> Self {
        Self {
            path: file.path.clone(),
            nlink: Some(i32::try_from(file.nlink).unwrap_or(i32::MAX)),
            size: Some(file.size),
            mtime: Some(v1::TimeInfo { nanoseconds: file.mtime }),
            mode: Some(file.mode),
            uid: Some(file.uid.clone()),
            gid: Some(file.gid.clone()),
        }
    }
}
