//! Finds the part of cgroup v2 that this process may manage.
//!
//! A container usually has a cgroup namespace. If it also mounts the host's `/sys`, it sees all cgroups, but systemd's
//! mount option `nsdelegate` lets it move processes only within its namespace.
#![expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]

use std::fs;
use std::path::{Component, Path, PathBuf};

use linux::procfs::MountEntry;

use super::files::directories;

/// Returns the highest usable cgroup at each mount point of cgroup v2, in the order of the mounts.
pub fn unified_tops(mountinfo: &str) -> Vec<PathBuf> {
    let mounts = mountinfo.lines().filter_map(MountEntry::parse);
    let mounts: Vec<_> = mounts.filter(|mount| mount.file_system == "cgroup2").collect();
    let mut tops = Vec::new();
    for mount in &mounts {
        // A volume may cover the mount that the container runtime has made, so all mounts at the point count.
        let mut at_point = mounts.iter().filter(|other| other.point == mount.point);
        let top = at_point.find_map(namespace_root).unwrap_or_else(|| mount.path());
        if !tops.contains(&top) {
            tops.push(top);
        }
    }
    tops
}

/// Returns the root of this process's cgroup namespace, if the mount begins above it.
fn namespace_root(mount: &MountEntry<'_>) -> Option<PathBuf> {
    // The kernel reveals only the depth, as in `/../..`.
    let depth = mount.root().components().filter(|part| *part == Component::ParentDir).count();
    if depth == 0 {
        return None;
    }
    let memberships = fs::read_to_string("/proc/self/cgroup").ok()?;
    let own = memberships.lines().find_map(|line| line.strip_prefix("0::/"))?;
    find_ancestor(&mount.path(), depth, Path::new(own), std::process::id())
}

/// Returns the cgroup at a depth below `point` from which the path `own` leads to a process.
fn find_ancestor(point: &Path, depth: usize, own: &Path, pid: u32) -> Option<PathBuf> {
    let mut level = vec![point.to_owned()];
    for _ in 0..depth {
        level = level.iter().flat_map(|cgroup| directories(cgroup)).collect();
    }
    let pid = pid.to_string();
    level.into_iter().find(|cgroup| {
        let processes = fs::read_to_string(cgroup.join(own).join("cgroup.procs"));
        processes.is_ok_and(|processes| processes.lines().any(|line| line == pid))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cgroup2_mounts_are_used() {
        let text = "33 31 0:30 / /sys/fs/cgroup/cpu rw,relatime - cgroup cgroup rw,cpu\n\
                    41 31 0:38 / /sys/fs/cgroup/unified rw,relatime shared:9 - cgroup2 cgroup2 rw\n";
        assert_eq!(unified_tops(text), [Path::new("/sys/fs/cgroup/unified")]);
    }

    /// Ordinary directories can stand in for cgroups here.
    #[test]
    fn root_of_the_namespace_is_found_by_its_process() {
        let point = tempfile::tempdir().unwrap();
        for (cgroup, processes) in
            [("system/a/init", "0\n77\n"), ("system/b/init", "0\n7\n"), ("c/init", "7\n")]
        {
            fs::create_dir_all(point.path().join(cgroup)).unwrap();
            fs::write(point.path().join(cgroup).join("cgroup.procs"), processes).unwrap();
        }
        let find = |own| find_ancestor(point.path(), 2, Path::new(own), 7);
        assert_eq!(find("init"), Some(point.path().join("system/b")));
        assert_eq!(find("other"), None);
    }
}
