//! Asks the servers behind the mounts of this host, for `meseta doctor --host`.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use linux::procfs::{MountEntry, mountinfo};
use nix::errno::Errno;
use nix::sys::statvfs::statvfs;

/// Time without any answer after which the remaining mounts count as hanging.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of mounts that are checked. Each one needs a thread.
const MAX_MOUNTS: usize = 256;
/// The starts of the types of file systems that depend on a server or on another process.
const SERVED_TYPES: [&str; 10] =
    ["9p", "afs", "beegfs", "ceph", "cifs", "fuse", "gpfs", "lustre", "nfs", "smb"];

/// Describes each mount whose server hangs or is gone.
pub(crate) fn broken_mounts() -> io::Result<Vec<String>> {
    let table = mountinfo()?;
    let served = table
        .lines()
        .filter_map(MountEntry::parse)
        .filter(|mount| SERVED_TYPES.iter().any(|start| mount.file_system.starts_with(start)));
    let paths = served.take(MAX_MOUNTS).map(|mount| mount.path()).collect();
    check(paths, |path| statvfs(path).err(), ANSWER_TIMEOUT)
}

fn check(
    mut pending: BTreeSet<PathBuf>,
    probe: fn(&Path) -> Option<Errno>,
    timeout: Duration,
) -> io::Result<Vec<String>> {
    let (sender, answers) = mpsc::sync_channel(pending.len());
    for path in pending.iter().cloned() {
        let sender = sender.clone();
        // Nothing can interrupt a thread that waits for a server, so it is left behind.
        std::thread::Builder::new().spawn(move || {
            let error = probe(&path);
            sender.send((path, error))
        })?;
    }
    drop(sender);
    let mut problems = Vec::new();
    while let Ok((path, error)) = answers.recv_timeout(timeout) {
        pending.remove(&path);
        // The mounts of other users, and those that a later mount hides, are no fault.
        if let Some(error) =
            error.filter(|error| ![Errno::EACCES, Errno::EPERM, Errno::ENOENT].contains(error))
        {
            problems.push(format!("the file system at {} does not work: {}", path.display(), error.desc()));
        }
    }
    problems.extend(pending.iter().map(|path| format!("the file system at {} hangs", path.display())));
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer_by_name(path: &Path) -> Option<Errno> {
        match path.to_str()? {
            "/hanging" => loop {
                std::thread::park();
            },
            "/stale" => Some(Errno::ESTALE),
            "/private" => Some(Errno::EACCES),
            _ => None,
        }
    }

    #[test]
    fn mounts_that_hang_or_have_lost_their_server_are_named() {
        let answering = ["/private", "/stale", "/working"].map(PathBuf::from);
        let problems = check(answering.into(), answer_by_name, Duration::from_secs(600)).unwrap();
        assert_eq!(problems, ["the file system at /stale does not work: Stale file handle"]);
        let problems = check(["/hanging".into()].into(), answer_by_name, Duration::from_millis(1)).unwrap();
        assert_eq!(problems, ["the file system at /hanging hangs"]);
    }
}
