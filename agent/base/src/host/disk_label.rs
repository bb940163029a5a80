//! The team to which a sandbox, a volume or a cached file is charged, in an extended attribute.
//!
//! A file without a label belongs to the team `default`. Only the agent may write to the directory above a labeled file.

use std::ffi::CStr;
use std::io;
use std::path::Path;

use protocol::TeamName;
use rustix::fs::{XattrFlags, lgetxattr, lsetxattr};
use rustix::io::Errno;

use super::rootless;

/// Maximum length of an encoded label, in bytes: a number and the longest name of a team.
const MAX_BYTES: usize = 1024;

/// The owner of a file or a directory tree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskLabel {
    pub team: TeamName,
    /// The size of a volume. Zero for a volume without a size, and for other files.
    pub requested_bytes: u64,
}

/// Tasks of other users cannot set the attribute of root.
fn attribute() -> &'static CStr {
    rootless::attribute_name(c"trusted.meseta.team", c"user.meseta.team")
}

impl DiskLabel {
    pub fn of_team(team: &TeamName) -> Self {
        Self { team: team.clone(), requested_bytes: 0 }
    }

    /// Labels a file, unless the team is `default` or the file system has no attributes for the agent. May block.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        if self.team.is_default() {
            return Ok(());
        }
        let text = format!("{} {}", self.requested_bytes, self.team);
        match lsetxattr(path, attribute(), text.as_bytes(), XattrFlags::empty()) {
            Err(Errno::NOTSUP | Errno::PERM | Errno::ACCESS) => Ok(()),
            written => Ok(written?),
        }
    }

    /// Reads the label of a file. May block.
    pub fn read(path: &Path) -> Option<Self> {
        let mut buffer = [0; MAX_BYTES];
        let length = lgetxattr(path, attribute(), &mut buffer[..]).ok()?;
        let (bytes, team) = str::from_utf8(&buffer[..length]).ok()?.split_once(' ')?;
        Some(Self { team: team.parse().ok()?, requested_bytes: bytes.parse().ok()? })
    }
}
