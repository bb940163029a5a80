//! The part of an ended sandbox that consists of hard links to the files of other sandboxes, in an extended attribute.
//!
//! Only the disk ledger reads it. Without it, the sandbox is charged in full.

use std::ffi::CStr;
use std::io;

use linux::task_dir::TaskDir;

use super::rootless;

/// The files that a sandbox shares.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharedFiles {
    /// The same for all sandboxes that share files with each other. It has no spaces.
    pub group: String,
    /// The size of all files that the group can share, in bytes.
    pub group_bytes: u64,
    pub group_inodes: u64,
    /// The size of those that this sandbox has, in bytes.
    pub bytes: u64,
    pub inodes: u64,
}

/// Tasks of other users cannot set the attribute of root.
fn attribute() -> &'static CStr {
    rootless::attribute_name(c"trusted.meseta.shared", c"user.meseta.shared")
}

impl SharedFiles {
    /// Returns the group of a user's sandboxes that have got their files from a tree in the fetcher's cache.
    pub fn group_of(tree_name: &str, uid: u32) -> String {
        format!("{tree_name}-{uid}")
    }

    /// Returns the name of that tree. As long as it exists, it has a link to each shared file.
    pub(crate) fn tree_name(&self) -> Option<&str> {
        self.group.rsplit_once('-').map(|(name, _)| name)
    }

    /// Records the files, unless the file system has no attributes for the agent. May block.
    pub fn write(&self, sandbox: &TaskDir) -> io::Result<()> {
        let Self { group, group_bytes, group_inodes, bytes, inodes } = self;
        let text = format!("{group} {group_bytes} {group_inodes} {bytes} {inodes}");
        match sandbox.set_attribute(attribute(), text.as_bytes()) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            written => written,
        }
    }

    /// Returns `None` if the sandbox shares no file. May block.
    pub fn read(sandbox: &TaskDir) -> Option<Self> {
        let text = String::from_utf8(sandbox.attribute(attribute())?).ok()?;
        let mut words = text.split(' ');
        let group = words.next()?.to_owned();
        let mut number = || words.next()?.parse::<u64>().ok();
        Some(Self {
            group,
            group_bytes: number()?,
            group_inodes: number()?,
            bytes: number()?,
            inodes: number()?,
        })
    }
}
