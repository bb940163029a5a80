//! Lists of directory entries.

use std::collections::BTreeMap;
use std::ffi::{CStr, OsStr};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::AtFlags;
use nix::sys::stat::{FileStat, SFlag, fstat, fstatat};
use nix::unistd::{Gid, Group, Uid, User};

use super::FilesError;
use super::beneath::{ResolveMethod, Root, kind, open_directory};
use super::limits::{LISTED_BYTES, LISTED_ENTRIES, LISTED_LINKS, LISTED_OWNERS};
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
}

impl FileInfo {
    /// Returns type and permissions in the form of `ls`: `-rw-r--r--`.
    pub fn mode_text(&self) -> String {
        let kind = match SFlag::from_bits_truncate(self.mode & SFlag::S_IFMT.bits()) {
            SFlag::S_IFDIR => 'd',
            SFlag::S_IFLNK => 'l',
            SFlag::S_IFCHR => 'c',
            SFlag::S_IFBLK => 'b',
            SFlag::S_IFIFO => 'p',
            SFlag::S_IFSOCK => 's',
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
pub(super) fn list(found: &ResolvedPath, way: ResolveMethod) -> Result<Vec<FileInfo>, FilesError> {
    list_within(found, way, ListLimits { entries: LISTED_ENTRIES, bytes: LISTED_BYTES, links: LISTED_LINKS })
}

/// Returns the entries of a directory, except one with the hidden name.
pub(super) fn visible(found: &ResolvedPath, hidden_name: Option<&str>) -> Result<Vec<FileInfo>, FilesError> {
    let mut infos = list(found, ResolveMethod::Kernel)?;
    infos.retain(|info| info.path.rsplit('/').next() != hidden_name);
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
    way: ResolveMethod,
    bounds: ListLimits,
) -> Result<Vec<FileInfo>, FilesError> {
    let failed = |error| FilesError::system(&found.path, error);
    let root = Root::open(found.root.clone(), way).map_err(failed)?;
    let handle = found.open_handle(&root).map_err(failed)?;
    if kind(&fstat(&handle).map_err(failed)?) != SFlag::S_IFDIR {
        return Ok(Vec::new());
    }
    let mut directory = open_directory(&handle).and_then(Dir::from_fd).map_err(failed)?;
    let mut list = List { root, found, directory: handle, owners: Owners::default(), links: bounds.links };
    let mut infos = Vec::new();
    let mut bytes = 0;
    for entry in directory.iter() {
        let entry = entry.map_err(failed)?;
        let name = entry.file_name();
        if matches!(name.to_bytes(), b"." | b"..") {
            continue;
        }
        let info = match list.info(name) {
            Ok(info) => info,
            // The entry was removed in the meantime.
            Err(Errno::ENOENT) => continue,
            Err(error) => return Err(failed(error)),
        };
        bytes += info.path.len();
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
struct List<'a> {
    root: Root,
    found: &'a ResolvedPath,
    directory: OwnedFd,
    owners: Owners,
    /// Number of links that may still be followed.
    links: usize,
}

impl List<'_> {
    fn info(&mut self, name: &CStr) -> Result<FileInfo, Errno> {
        let mut stat = fstatat(&self.directory, name, AtFlags::AT_SYMLINK_NOFOLLOW)?;
        if kind(&stat) == SFlag::S_IFLNK && self.links > 0 {
            self.links -= 1;
            let path = Path::new(&self.found.rest).join(OsStr::from_bytes(name.to_bytes()));
            if let Ok(target) = self.root.find(&path).and_then(|handle| fstat(&handle)) {
                stat = target;
            }
        }
        let path = format!("{}/{}", self.found.path, escape_invalid(name.to_bytes()));
        Ok(self.owners.info(path, &stat))
    }
}

/// Names of users and groups, each looked up once.
#[derive(Default)]
struct Owners {
    users: BTreeMap<u32, String>,
    groups: BTreeMap<u32, String>,
}

impl Owners {
    #[allow(clippy::unnecessary_cast, reason = "the types of these fields depend on the processor")]
    fn info(&mut self, path: String, stat: &FileStat) -> FileInfo {
        let user = |id| User::from_uid(Uid::from_raw(id)).ok().flatten().map(|user| user.name);
        let group = |id| Group::from_gid(Gid::from_raw(id)).ok().flatten().map(|group| group.name);
        FileInfo {
            path,
            nlink: stat.st_nlink as u64,
            size: u64::try_from(stat.st_size).unwrap_or(0),
            mtime: (stat.st_mtime as i64)
                .saturating_mul(1_000_000_000)
                .saturating_add(stat.st_mtime_nsec as i64),
            mode: stat.st_mode,
            uid: name(&mut self.users, stat.st_uid, user),
            gid: name(&mut self.groups, stat.st_gid, group),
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
