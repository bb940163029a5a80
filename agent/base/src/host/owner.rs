//! Tells the containers of this agent from those of other agents on the same host.
//!
//! The path of the work directory cannot do that: agents in different mount namespaces may have the same path. The ID of a
//! container cannot do it either, because clients choose the IDs of standalone containers.
//!
//! The identity is therefore a hash of the directory's path, device and inode. Unlike a random ID in a file, it
//! differs in a copy of the directory.

use std::fmt;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use linux::procfs::Environment;
use protocol::ContainerId;
use protocol::container::MARK_VARIABLE;

/// Length of an owner as text, in hexadecimal digits.
const DIGITS: usize = 16;

/// Identity of a work directory on this host. Successive agent processes in a directory have the same, but a copy of the directory
/// has another. May change when the host reboots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner(u64);

impl Owner {
    /// Returns the identity of an existing work directory.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub fn of(work_dir: &Path) -> io::Result<Self> {
        let about = fs::metadata(work_dir)?;
        let parts = [work_dir.as_os_str().as_bytes(), &about.dev().to_le_bytes(), &about.ino().to_le_bytes()];
        Ok(Self(fnv(&parts.concat())))
    }

    /// Whether a path, such as that of a cgroup, is named after any owner.
    pub fn names(path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().as_bytes();
        name.len() == DIGITS && name.iter().all(u8::is_ascii_hexdigit)
    }

    /// Returns the environment variable that marks the processes of a container.
    pub fn mark(self, container_id: &ContainerId) -> (String, String) {
        (MARK_VARIABLE.to_owned(), format!("{self}/{container_id}"))
    }

    /// Returns the container of this agent to which a process with this environment belongs, if any.
    pub(crate) fn container_of(self, environment: &Environment) -> Option<ContainerId> {
        let mark = str::from_utf8(environment.value(MARK_VARIABLE)?).ok()?;
        let (owner, container_id) = mark.split_once('/')?;
        (owner == self.to_string()).then(|| container_id.into())
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0DIGITS$x}", self.0)
    }
}

/// Computes the FNV-1a hash, which must not change between versions.
fn fnv(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_directory_at_the_same_path_has_another_owner() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("work");
        fs::create_dir(&path).unwrap();
        let first = Owner::of(&path).unwrap();
        assert_eq!(Owner::of(&path).unwrap(), first);
        fs::rename(&path, temp.path().join("hidden")).unwrap();
        fs::create_dir(&path).unwrap();
        let second = Owner::of(&path).unwrap();
        let (name, value) = first.mark(&"a.b".into());
        let environment = Environment::Entries(format!("A=1\0{name}={value}\0").into_bytes());
        assert_eq!(first.container_of(&environment), Some("a.b".into()));
        assert_eq!(second.container_of(&environment), None);
    }
}
