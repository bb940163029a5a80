//! Access control lists of files. Source: `linux/posix_acl_xattr.h`.
//!
//! Shared volumes use an inherited list, at the cost of one walk through the volume for each new user. A group for
//! each volume would need a range of IDs and a mapping into each user namespace, and with the usual umask its members
//! still could not change each other's files.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;

use bytes::{Buf, BufMut};
use linux::task_dir::TaskDir;
use rustix::fs::{XattrFlags, fgetxattr, fsetxattr};

use super::walk;

/// The attribute with the list of a file itself.
pub const ACL_ATTRIBUTE: &CStr = c"system.posix_acl_access";
/// The attribute with the list that new files in a directory inherit. It replaces the umask.
const DEFAULT_ATTRIBUTE: &CStr = c"system.posix_acl_default";
const VERSION: u32 = 2;
/// Maximum size of a list, in bytes, which suffices for 500 users. Source: ext4.
const MAX_BYTES: usize = 4096;

// Permissions of an entry.
pub const ALL: u16 = 7;
pub(crate) const READ_AND_SEARCH: u16 = 5;
pub const SEARCH: u16 = 1;

/// The users to whom an entry applies. The kernel requires entries in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct AclSubject {
    tag: u16,
    id: u32,
}

const NAMED_USER: u16 = 0x02;
const NAMED_GROUP: u16 = 0x08;
const OWNER: AclSubject = AclSubject { tag: 0x01, id: u32::MAX };
const GROUP: AclSubject = AclSubject { tag: 0x04, ..OWNER };
/// The upper bound for named users and groups. It appears as the group's bits of the mode.
const MASK: AclSubject = AclSubject { tag: 0x10, ..OWNER };
const OTHERS: AclSubject = AclSubject { tag: 0x20, ..OWNER };

/// The permissions of each subject for one file.
pub struct FileAcl(BTreeMap<AclSubject, u16>);

impl FileAcl {
    pub fn from_mode(mode: u32) -> Self {
        let bits = |shift: u32| (mode >> shift & 7) as u16;
        Self(BTreeMap::from([(OWNER, bits(6)), (GROUP, bits(3)), (OTHERS, bits(0))]))
    }

    pub fn decode(encoded: &[u8]) -> Self {
        let decode = |entry: &[u8; 8]| {
            let mut entry = entry.as_slice();
            let tag = entry.get_u16_le();
            let permissions = entry.get_u16_le();
            (AclSubject { tag, id: entry.get_u32_le() }, permissions)
        };
        Self(encoded.get(4..).unwrap_or_default().as_chunks().0.iter().map(decode).collect())
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut encoded = VERSION.to_le_bytes().to_vec();
        for (subject, permissions) in &self.0 {
            encoded.put_u16_le(subject.tag);
            encoded.put_u16_le(*permissions);
            encoded.put_u32_le(subject.id);
        }
        encoded
    }

    /// Returns the permissions of the named users by their IDs.
    pub fn users(&self) -> BTreeMap<u32, u16> {
        let named = self.0.iter().filter(|(subject, _)| subject.tag == NAMED_USER);
        named.map(|(subject, permissions)| (subject.id, *permissions)).collect()
    }

    /// Adds permissions of a user. They apply as far as the group's bits of the mode allow.
    pub fn with_user(mut self, id: u32, permissions: u16) -> Self {
        let of_group = self.0.get(&GROUP).copied().unwrap_or_default();
        self.0.entry(MASK).or_insert(of_group);
        *self.0.entry(AclSubject { tag: NAMED_USER, id }).or_default() |= permissions;
        self
    }

    /// Replaces the IDs of the named users and groups.
    pub(crate) fn map_ids(self, map: impl Fn(u32) -> u32) -> Self {
        let mut entries = BTreeMap::new();
        for (mut subject, permissions) in self.0 {
            if matches!(subject.tag, NAMED_USER | NAMED_GROUP) {
                subject.id = map(subject.id);
            }
            entries.insert(subject, permissions);
        }
        Self(entries)
    }

    /// Lets all permissions of the named users apply.
    pub fn unmasked(mut self) -> Self {
        self.0.insert(MASK, ALL);
        self
    }

    /// Reads a list. A missing one is derived from `mode`.
    fn read(file: &File, attribute: &CStr, mode: u32) -> io::Result<Self> {
        let mut buffer = [0; MAX_BYTES];
        match fgetxattr(file, attribute, &mut buffer[..]) {
            Err(rustix::io::Errno::NODATA) => Ok(Self::from_mode(mode)),
            length => Ok(Self::decode(&buffer[..length?])),
        }
    }

    fn write(&self, file: &File, attribute: &CStr) -> io::Result<()> {
        Ok(fsetxattr(file, attribute, &self.encode(), XattrFlags::empty())?)
    }
}

/// Gives a user access to the present and future files of a tree, except those whose modes exclude the group. The first call
/// for a user may take long. Calls for the same tree must not overlap.
///
/// # Errors
/// [`Unsupported`](io::ErrorKind::Unsupported) if the file system has no such lists.
pub(super) fn share_tree(directory: &TaskDir, user: u32, permissions: u16) -> io::Result<()> {
    let root = directory.reopen()?;
    let of_root = FileAcl::read(&root, ACL_ATTRIBUTE, root.metadata()?.mode())?;
    if of_root.users().get(&user).is_some_and(|granted| granted & permissions == permissions) {
        return Ok(());
    }
    let share_new_files = |directory: &File| {
        let inherited = FileAcl::read(directory, DEFAULT_ATTRIBUTE, 0o755)?;
        inherited.with_user(user, permissions).unmasked().write(directory, DEFAULT_ATTRIBUTE)
    };
    share_new_files(&root)?;
    walk::visit_below(directory, &|file| {
        let about = file.metadata()?;
        if about.is_dir() {
            share_new_files(file)?;
        }
        FileAcl::read(file, ACL_ATTRIBUTE, about.mode())?
            .with_user(user, permissions)
            .write(file, ACL_ATTRIBUTE)
    })?;
    // Last, so that an interrupted walk is repeated.
    of_root.with_user(user, permissions).unmasked().write(&root, ACL_ATTRIBUTE)
}

/// Removes the named users from a directory, but not from the files in it.
pub(super) fn stop_sharing(directory: &TaskDir) -> io::Result<()> {
    let Some(encoded) = directory.attribute(ACL_ATTRIBUTE) else { return Ok(()) };
    let mut acl = FileAcl::decode(&encoded);
    acl.0.retain(|subject, _| subject.tag != NAMED_USER);
    directory.set_attribute(ACL_ATTRIBUTE, &acl.encode())?;
    directory.set_attribute(DEFAULT_ATTRIBUTE, &FileAcl(BTreeMap::new()).encode())
}
