//! Processes that version 1 of cgroups has frozen. SIGKILL has no effect on them until they are thawed.

use std::fs;
use std::path::PathBuf;

use linux::procfs::{MountEntry, Stat, mountinfo};

/// Thaws a process that was killed but has not exited. Moves it to the root of the hierarchy, so that other processes
/// in its cgroup stay frozen.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub fn thaw(pid: i32) {
    // The kernel shows a frozen process as one that waits without interruption.
    if Stat::read(pid).is_none_or(|stat| stat.state != b'D') {
        return;
    }
    let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    if freezer_cgroup(&cgroups).is_none_or(|cgroup| cgroup == "/") {
        return;
    }
    let mounts = mountinfo().unwrap_or_default();
    let Some(hierarchy) = freezer_hierarchy(&mounts) else { return };
    match fs::write(hierarchy.join("cgroup.procs"), pid.to_string()) {
        Ok(()) => tracing::info!(pid, "thawed a frozen process of a container, to kill it"),
        // The process may have exited meanwhile.
        Err(error) => tracing::debug!(pid, %error, "cannot thaw a process"),
    }
}

/// Returns the cgroup of a process that has these lines in `/proc/<pid>/cgroup`.
fn freezer_cgroup(cgroups: &str) -> Option<&str> {
    cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        controllers.split(',').any(|name| name == "freezer").then_some(path)
    })
}

/// Returns the mount point of the hierarchy in `/proc/self/mountinfo`.
fn freezer_hierarchy(mounts: &str) -> Option<PathBuf> {
    let mut mounts = mounts.lines().filter_map(MountEntry::parse);
    mounts.find(|mount| mount.has_v1_controller("freezer")).map(|mount| mount.point.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn freezer_is_found_among_other_hierarchies() {
        let cgroups = "7:blkio:/a\n6:cpu,freezer:/b:c\n0::/d\n";
        assert_eq!(freezer_cgroup(cgroups), Some("/b:c"));
        assert_eq!(freezer_cgroup("0::/d\n"), None);
        let mounts = "31 30 0:27 / /cgroup/blkio rw shared:5 - cgroup cgroup rw,blkio\n\
                      32 30 0:28 / /cgroup/freezer rw - cgroup cgroup rw,freezer\n";
        assert_eq!(freezer_hierarchy(mounts), Some("/cgroup/freezer".into()));
        assert_eq!(freezer_hierarchy("35 30 0:31 / /cgroup rw - cgroup2 cgroup2 rw\n"), None);
    }
}
