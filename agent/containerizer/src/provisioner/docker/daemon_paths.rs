//! The paths under which Docker's daemon finds the files of the agent.
//!
//! An agent that runs in a container has other paths than the daemon: with `-v /srv/agent:/var/tmp/mesos`, each sandbox
//! is below `/srv/agent` for the daemon. The kernel's tables of mounts name the file system and the directory behind each
//! mount point, so they lead from one path to the other, whichever program has started the agent's container.

use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use linux::procfs::{MountEntry, mountinfo};
use nix::sys::socket::sockopt::PeerCredentials;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, UnixAddr, connect, getsockopt, socket};

use super::error::DockerError;

/// The tables of mounts of both processes. The default changes no path.
#[derive(Default)]
pub(super) struct DaemonPaths {
    of_agent: String,
    of_daemon: String,
}

/// The place of a file, which is the same in all mount namespaces.
#[derive(PartialEq, Eq)]
struct Location<'a> {
    device: &'a str,
    /// The path from the root of the file system.
    path: PathBuf,
}

impl DaemonPaths {
    /// Reads the mounts of this process, and of the daemon that listens on a socket.
    ///
    /// # Errors
    /// The agent cannot see the processes of the daemon.
    pub(super) fn read(daemon_socket: &Path) -> Result<Self, DockerError> {
        let tables = match listener_of(daemon_socket) {
            Ok(0) => return Err(DockerError::HiddenDaemon),
            listener => listener.and_then(Self::of_process),
        };
        // A daemon that is restarting may be back when the container is created, and mostly has the agent's paths.
        Ok(tables.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the mounts of Docker's daemon; assuming those of the agent");
            Self::default()
        }))
    }

    #[expect(clippy::disallowed_methods, reason = "the kernel controls this path")]
    fn of_process(daemon: i32) -> io::Result<Self> {
        let table = std::fs::read(format!("/proc/{daemon}/mountinfo"))?;
        Ok(Self { of_agent: mountinfo()?, of_daemon: String::from_utf8_lossy(&table).into_owned() })
    }

    /// Reports whether the agent has another root directory than the daemon, and so cannot see the host's files.
    pub(super) fn differ_at_root(&self) -> bool {
        locate(&self.of_agent, Path::new("/")) != locate(&self.of_daemon, Path::new("/"))
    }

    /// Returns the daemon's path for one of the agent. Without a known difference, that is the same path.
    #[expect(
        clippy::disallowed_methods,
        reason = "the daemon would follow the same links when it mounts the path"
    )]
    pub(super) fn translate(&self, path: &Path) -> PathBuf {
        let real = path.canonicalize().ok();
        real.and_then(|real| self.other_path(&real)).unwrap_or_else(|| path.to_owned())
    }

    /// Returns the daemon's path for a path without links, if it has a different one.
    fn other_path(&self, path: &Path) -> Option<PathBuf> {
        let wanted = locate(&self.of_agent, path)?;
        let is_same_file = |path: &Path| locate(&self.of_daemon, path).as_ref() == Some(&wanted);
        if is_same_file(path) {
            return None;
        }
        let mounts = entries(&self.of_daemon).filter(|mount| mount.device == wanted.device);
        let mut paths =
            mounts.filter_map(|mount| Some(mount.path().join(wanted.path.strip_prefix(mount.root()).ok()?)));
        // Another mount may hide a candidate.
        paths.find(|path| is_same_file(path))
    }
}

/// Returns the process that listens on a socket, or 0 if it is outside of this PID namespace. Does not block.
fn listener_of(path: &Path) -> io::Result<i32> {
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let client = socket(AddressFamily::Unix, SockType::Stream, flags, None)?;
    connect(client.as_raw_fd(), &UnixAddr::new(path)?)?;
    Ok(getsockopt(&client, PeerCredentials)?.pid())
}

fn entries(table: &str) -> impl Iterator<Item = MountEntry<'_>> {
    table.lines().filter_map(MountEntry::parse)
}

/// Returns the place to which a path leads. Of several mounts at one point, the last one is visible.
fn locate<'a>(table: &'a str, path: &Path) -> Option<Location<'a>> {
    let above = entries(table).filter(|mount| path.starts_with(mount.path()));
    let mount = above.max_by_key(|mount| mount.point.len())?;
    Some(Location { device: mount.device, path: mount.root().join(path.strip_prefix(mount.path()).ok()?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OF_AGENT: &str = r"10 9 0:50 / / rw - overlay overlay rw
11 10 8:1 /srv/my\040agent /var/tmp/mesos rw - ext4 /dev/sda1 rw
12 10 8:1 /data /data rw - ext4 /dev/sda1 rw
13 10 8:1 /mnt/old /old rw - ext4 /dev/sda1 rw
14 11 8:2 /volumes /var/tmp/mesos/volumes rw - xfs /dev/sdb rw
15 10 0:51 / /private rw - tmpfs tmpfs rw";
    const OF_DAEMON: &str = "1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 8:1 /mnt /covered rw - ext4 /dev/sda1 rw
3 1 8:2 / /mnt rw - xfs /dev/sdb rw
4 1 0:50 / /var/lib/docker/merged rw - overlay overlay rw";

    #[test]
    fn paths_of_an_agent_in_a_container_lead_to_the_same_files_on_the_host() {
        let paths = DaemonPaths { of_agent: OF_AGENT.to_owned(), of_daemon: OF_DAEMON.to_owned() };
        for (own, expected) in [
            ("/var/tmp/mesos/slaves/1", Some("/srv/my agent/slaves/1")),
            ("/var/tmp/mesos/volumes/db", Some("/mnt/volumes/db")),
            ("/var/tmp/mesos2", Some("/var/lib/docker/merged/var/tmp/mesos2")),
            ("/old/file", Some("/covered/old/file")),
            ("/data/file", None),
            ("/private/file", None),
        ] {
            assert_eq!(paths.other_path(Path::new(own)), expected.map(PathBuf::from), "{own}");
        }
        assert!(paths.differ_at_root());
        assert!(!DaemonPaths { of_agent: OF_DAEMON.to_owned(), ..paths }.differ_at_root());
    }
}
