//! `disk/du`: measures the disk usage of sandboxes and persistent volumes, and with
//! `--enforce_container_disk_quota` kills containers that exceed their sizes.
//!
//! One thread scans all sandboxes and pauses after every few thousand files. It does not follow symbolic
//! links, does not enter mounts, and counts a file with several hard links once. It skips the sandboxes of
//! nested containers that have ended.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::sync::lock;
use linux::task_dir::{MAX_OPEN_DEPTH, MAX_QUEUED_DIRECTORIES, TaskDir, TreeUsage};
use protocol::{ContainerId, Reason, Resource, Resources};
use serde_json::Value;
use tokio::sync::mpsc;

use super::error::{IsolationError, UnsupportedError};
use super::isolator::{Isolator, IsolatorContext, NewContainer, RecoveredContainer};
use crate::host::sandbox_end;
use crate::host::volumes::{VolumeDirectory, requested_bytes};
use crate::host::watcher::{Pacer, Watcher};
use crate::plan::layout::directories;
use crate::plan::{LaunchPlan, Limitation, Usage, VolumeSpace};

pub use super::settings::DiskSettings;

/// Length of the pause after every 2,000 files. Limits a scan to a fifth of a core. Not in Mesos.
const PAUSE: Duration = Duration::from_millis(20);
/// The `disk` of a pod whose tasks request none, in bytes: its executor must request some. Such a pod has no limit.
const NOMINAL_BYTES: u64 = 1 << 20;

/// Measures and limits the disk usage of sandboxes.
pub struct DiskIsolator {
    inner: Arc<DiskWatch>,
    _watchers: Vec<Watcher>,
}

struct DiskWatch {
    work_dir: PathBuf,
    enforce: bool,
    limitations: mpsc::Sender<(ContainerId, Limitation)>,
    containers: Mutex<BTreeMap<ContainerId, Sandbox>>,
}

#[derive(Clone)]
struct Sandbox {
    path: PathBuf,
    limit_bytes: Option<u64>,
    used_bytes: Option<u64>,
    volumes: Vec<SizedVolume>,
}

/// A persistent volume of a container.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct SizedVolume {
    pub(super) directory: VolumeDirectory,
    pub(super) space: VolumeSpace,
    read_only: bool,
}

impl SizedVolume {
    /// Returns the volumes with a size among these resources, except whole disks, which limit themselves.
    pub(super) fn all(work_dir: &Path, resources: &Resources) -> Vec<Self> {
        let sized = |resource: &Resource| {
            let volume = resource.volume().filter(|_| !resource.is_unlimited_volume())?;
            let directory = VolumeDirectory::of(work_dir, resource, volume);
            let limit_bytes = requested_bytes(resource);
            let space = VolumeSpace { id: volume.id.clone(), limit_bytes, used_bytes: None };
            Some(Self { directory, space, read_only: volume.read_only })
        };
        resources.iter().filter_map(sized).filter(|volume| !volume.directory.is_whole_disk()).collect()
    }

    /// Describes why the container exceeds the size. A reader is never at fault.
    pub(super) fn limitation(&self, used: u64, incomplete: bool) -> Option<Limitation> {
        let VolumeSpace { id, limit_bytes, .. } = &self.space;
        let place = format!("the persistent volume '{id}'");
        exceeded(used, incomplete, *limit_bytes, &place, "grow the volume").filter(|_| !self.read_only)
    }
}

impl DiskIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let DiskSettings { interval, enforce } = context.settings.disk;
        let containers = Mutex::default();
        let inner = Arc::new(DiskWatch {
            work_dir: context.work_dir.clone(),
            enforce,
            limitations: context.limitations.clone(),
            containers,
        });
        let mut watchers = vec![Watcher::start("disk/du", interval, inner.clone(), DiskWatch::scan)?];
        // Volumes may have millions of files. Their scans must not delay those of sandboxes, nor run without need.
        if enforce {
            watchers.push(Watcher::start(
                "disk/du volumes",
                interval,
                inner.clone(),
                DiskWatch::scan_volumes,
            )?);
        }
        Ok(Arc::new(Self { inner, _watchers: watchers }))
    }

    /// The volumes of a nested container count for its root, which has their present sizes.
    fn limited_volumes(&self, container_id: &ContainerId, resources: &Resources) -> Vec<SizedVolume> {
        if container_id.parent().is_some() {
            return Vec::new();
        }
        SizedVolume::all(&self.inner.work_dir, resources)
    }

    fn insert(&self, container_id: &ContainerId, path: &Path, resources: &Resources) {
        let volumes = self.limited_volumes(container_id, resources);
        let sandbox =
            Sandbox { path: path.to_owned(), limit_bytes: limit(resources), used_bytes: None, volumes };
        lock(&self.inner.containers).insert(container_id.clone(), sandbox);
    }
}

/// Returns the limit of a sandbox, in bytes. Persistent volumes and other disks are not part of it.
pub(crate) fn limit(resources: &Resources) -> Option<u64> {
    let bytes = disk_bytes(&resources.filtered(|one| one.disk.is_none()));
    (bytes != 0 && bytes != NOMINAL_BYTES).then_some(bytes)
}

fn disk_bytes(resources: &Resources) -> u64 {
    u64::try_from(u128::from(resources.disk().millis()) * (1 << 20) / 1000).unwrap_or(u64::MAX)
}

impl Isolator for DiskIsolator {
    fn prepare(&self, container: &NewContainer<'_>, _plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        self.insert(&container.spec.container_id, container.sandbox, &container.spec.resources);
        Ok(Value::Null)
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        self.insert(container.container_id, container.sandbox, container.resources);
        Ok(())
    }

    fn update(&self, container_id: &ContainerId, resources: &Resources) -> Result<(), IsolationError> {
        if let Some(sandbox) = lock(&self.inner.containers).get_mut(container_id) {
            sandbox.limit_bytes = limit(resources);
            sandbox.volumes = self.limited_volumes(container_id, resources);
        }
        Ok(())
    }

    fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        if let Some(sandbox) = lock(&self.inner.containers).get(container_id) {
            usage.disk_used_bytes = sandbox.used_bytes;
            usage.disk_limit_bytes = sandbox.limit_bytes;
            usage.volumes = sandbox.volumes.iter().map(|volume| volume.space.clone()).collect();
        }
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        lock(&self.inner.containers).remove(container_id);
        Ok(())
    }
}

impl DiskWatch {
    fn scan_volumes(&self, pacer: &Pacer) {
        let paths: BTreeSet<PathBuf> = lock(&self.containers)
            .values()
            .flat_map(|sandbox| &sandbox.volumes)
            .map(|volume| volume.directory.path())
            .collect();
        for path in paths {
            match usage(&path, pacer) {
                Ok(used) => self.report_volume(&path, &used),
                Err(error) => {
                    tracing::debug!(volume = %path.display(), %error, "cannot measure the disk usage of a volume")
                }
            }
        }
    }

    fn report_volume(&self, path: &Path, used: &TreeUsage) {
        let mut exceeded = Vec::new();
        for (container_id, sandbox) in lock(&self.containers).iter_mut() {
            for volume in sandbox.volumes.iter_mut().filter(|volume| volume.directory.path() == path) {
                volume.space.used_bytes = Some(used.bytes);
                exceeded.extend(
                    volume.limitation(used.bytes, used.incomplete).map(|one| (container_id.clone(), one)),
                );
            }
        }
        for one in exceeded {
            // Fails only if the agent is shutting down.
            let _ = self.limitations.blocking_send(one);
        }
    }

    fn scan(&self, pacer: &Pacer) {
        let all: Vec<(ContainerId, PathBuf)> =
            lock(&self.containers).iter().map(|(id, sandbox)| (id.clone(), sandbox.path.clone())).collect();
        for (container_id, path) in all {
            let TreeUsage { bytes: mut used, mut incomplete, .. } = match usage(&path, pacer) {
                Ok(used) => used,
                // The container may have terminated, and its sandbox may have been removed.
                Err(error) => {
                    tracing::debug!(%container_id, %error, "cannot measure the disk usage of a sandbox");
                    continue;
                }
            };
            // Only containers with an image have changes to it.
            for directory in directories(&self.work_dir, &container_id) {
                let changes = usage(&directory, pacer).unwrap_or_default();
                used += changes.bytes;
                incomplete |= changes.incomplete;
            }
            let mut containers = lock(&self.containers);
            let Some(sandbox) = containers.get_mut(&container_id) else { continue };
            sandbox.used_bytes = Some(used);
            let exceeded = sandbox.limit_bytes.and_then(|limit| limitation(used, incomplete, limit));
            let Some(limitation) = exceeded.filter(|_| self.enforce) else { continue };
            drop(containers);
            // Fails only if the agent is shutting down.
            let _ = self.limitations.blocking_send((container_id, limitation));
        }
    }
}

/// Describes why a container exceeds its limit. Returns `None` if it does not.
pub(super) fn limitation(used: u64, incomplete: bool, limit: u64) -> Option<Limitation> {
    exceeded(used, incomplete, limit, "the sandbox", "request more of the resource 'disk'")
}

fn exceeded(used: u64, incomplete: bool, limit: u64, place: &str, remedy: &str) -> Option<Limitation> {
    let megabytes = |bytes: u64| format!("{:.1} MB", bytes as f64 / f64::from(1 << 20));
    let message = if used > limit {
        format!(
            "Disk usage ({}) exceeds quota ({}): {remedy}, or write less to {place}",
            megabytes(used),
            megabytes(limit)
        )
    } else if incomplete {
        // Otherwise a task could evade its limit by writing to a deep directory.
        format!(
            "Cannot enforce the disk quota ({}): more than {MAX_QUEUED_DIRECTORIES} directories of {place} are more than \
              {MAX_OPEN_DEPTH} levels deep; create fewer of them",
            megabytes(limit)
        )
    } else {
        return None;
    };
    let millis = u64::try_from(u128::from(used) * 1000 / (1 << 20)).unwrap_or(u64::MAX);
    let disk = Resource::scalar("disk", protocol::Scalar::from_millis(millis));
    let reason = Reason::ContainerLimitationDisk;
    Some(Limitation { reason, cause: None, message, resources: Resources::from_iter([disk]) })
}

/// Measures the disk usage of a directory tree. Fails if the agent is shutting down.
fn usage(path: &Path, pacer: &Pacer) -> io::Result<TreeUsage> {
    let has_ended = |directory: &TaskDir| sandbox_end::read(directory).is_some();
    TaskDir::open(path)?.measure(&has_ended, &mut || pacer.pause(PAUSE))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::isolation::settings::IsolationSettings;
    use crate::isolation::testing::{isolator_context, spec};

    fn measure(path: &Path) -> TreeUsage {
        let (_stop, stopped) = std::sync::mpsc::channel();
        usage(path, &Pacer { stopped }).unwrap()
    }

    fn used(path: &Path) -> u64 {
        measure(path).bytes
    }

    #[test]
    fn pod_is_not_limited_to_the_nominal_disk_of_its_executor() {
        assert_eq!(limit(&"cpus:1".parse().unwrap()), None);
        assert_eq!(limit(&"cpus:1;disk:1".parse().unwrap()), None);
        assert_eq!(limit(&"cpus:1;disk:2".parse().unwrap()), Some(2 << 20));
    }

    #[test]
    fn hard_links_count_once_and_symlinks_are_not_followed() {
        let temp = tempfile::tempdir().unwrap();
        let sandbox = temp.path().join("sandbox");
        fs::create_dir_all(sandbox.join("a/b")).unwrap();
        let empty = used(&sandbox);
        fs::write(temp.path().join("beside"), vec![1; 1 << 20]).unwrap();
        fs::write(sandbox.join("a/b/file"), vec![1; 1 << 20]).unwrap();
        fs::hard_link(sandbox.join("a/b/file"), sandbox.join("again")).unwrap();
        symlink("../beside", sandbox.join("link")).unwrap();
        symlink("/", sandbox.join("root")).unwrap();
        let sparse = fs::File::create(sandbox.join("sparse")).unwrap();
        sparse.set_len(1 << 30).unwrap();
        assert_eq!(used(&sandbox) - empty, 1 << 20);
    }

    #[test]
    fn deep_and_wide_trees_are_measured_completely() {
        let temp = tempfile::tempdir().unwrap();
        let mut directory = temp.path().to_owned();
        for _ in 0..300 {
            directory = directory.join("d");
            fs::create_dir(&directory).unwrap();
        }
        for number in 0..500 {
            let wide = temp.path().join(format!("w{number}/x"));
            fs::create_dir_all(&wide).unwrap();
            fs::write(wide.join("file"), vec![1; 4096]).unwrap();
        }
        let empty = used(temp.path());
        fs::write(directory.join("file"), vec![1; 1 << 20]).unwrap();
        assert_eq!(used(temp.path()) - empty, 1 << 20);
        assert!(empty >= 500 * 4096);
    }

    #[test]
    fn tree_that_changes_during_the_scan_is_measured() {
        let temp = tempfile::tempdir().unwrap();
        fs::write(temp.path().join("file"), vec![1; 1 << 20]).unwrap();
        let (stop, stopped) = std::sync::mpsc::sync_channel::<()>(0);
        let sandbox = temp.path().to_owned();
        let busy = std::thread::spawn(move || {
            while stopped.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty) {
                for number in 0..20 {
                    fs::create_dir_all(sandbox.join(format!("d{number}/a/b"))).unwrap();
                }
                for number in 0..20 {
                    fs::remove_dir_all(sandbox.join(format!("d{number}"))).unwrap();
                }
            }
        });
        for _ in 0..300 {
            assert!(used(temp.path()) >= 1 << 20);
        }
        drop(stop);
        busy.join().unwrap();
    }

    #[test]
    fn usage_that_cannot_be_measured_exceeds_the_limit() {
        let temp = tempfile::tempdir().unwrap();
        let mut directory = temp.path().to_owned();
        for _ in 1..MAX_OPEN_DEPTH {
            directory.push("d");
        }
        // Exceeds the queue by one directory. Each directory has a subdirectory.
        for number in 0..=MAX_QUEUED_DIRECTORIES {
            fs::create_dir_all(directory.join(format!("{number}/below"))).unwrap();
        }
        assert!(measure(temp.path()).incomplete);
        fs::remove_dir_all(directory.join("0")).unwrap();
        assert!(!measure(temp.path()).incomplete);
        let exceeded = limitation(0, true, 1 << 20).unwrap();
        assert!(exceeded.message.contains("Cannot enforce the disk quota (1.0 MB)"), "{}", exceeded.message);
        assert!(limitation(1 << 20, false, 1 << 20).is_none());
    }

    #[test]
    fn container_that_exceeds_the_size_of_a_volume_is_reported() {
        let temp = tempfile::tempdir().unwrap();
        let volume = temp.path().join("volumes/roles/db/rows");
        fs::create_dir_all(&volume).unwrap();
        fs::write(volume.join("file"), vec![1; 3 << 20]).unwrap();
        let disk = DiskSettings { interval: Duration::from_millis(5), enforce: true };
        let (context, mut limitations) =
            isolator_context(temp.path(), IsolationSettings { disk, ..IsolationSettings::default() });
        let isolator = DiskIsolator::create(&context).unwrap();
        // Two tasks of the executor have the volume, which does not double its size.
        let spec = &spec("c", "disk(db)[rows:data]<SHARED>:2");
        isolator
            .prepare(
                &NewContainer { spec, sandbox: temp.path(), shares_network: true },
                &mut LaunchPlan::default(),
            )
            .unwrap();
        isolator.update(&spec.container_id, &[&spec.resources, &spec.resources].into_iter().sum()).unwrap();
        let (_, Limitation { message, .. }) = limitations.blocking_recv().unwrap();
        assert!(
            message.ends_with("(2.0 MB): grow the volume, or write less to the persistent volume 'rows'"),
            "{message}"
        );
    }

    #[test]
    fn container_that_exceeds_its_limit_is_reported() {
        let temp = tempfile::tempdir().unwrap();
        for enforce in [true, false] {
            let disk = DiskSettings { interval: Duration::from_millis(5), enforce };
            let settings = IsolationSettings { disk, ..IsolationSettings::default() };
            let (context, mut limitations) = isolator_context(temp.path(), settings);
            let isolator = DiskIsolator::create(&context).unwrap();
            let sandbox = temp.path().join(format!("sandbox-{enforce}"));
            fs::create_dir(&sandbox).unwrap();
            let resources: Resources = "disk:2".parse().unwrap();
            let container_id: ContainerId = "c".into();
            let state = Value::Null;
            let container = RecoveredContainer {
                container_id: &container_id,
                pid: 1,
                sandbox: &sandbox,
                resources: &resources,
                state: &state,
            };
            isolator.recover(&container).unwrap();
            fs::write(sandbox.join("file"), vec![1; 3 << 20]).unwrap();
            let measured = || {
                let mut usage = Usage::default();
                isolator.usage(&container_id, &mut usage);
                (usage.disk_used_bytes, usage.disk_limit_bytes)
            };
            while measured().0.is_none_or(|used| used < 3 << 20) {
                std::thread::yield_now();
            }
            assert_eq!(measured().1, Some(2 << 20));
            if enforce {
                let (reported, limitation) = limitations.blocking_recv().unwrap();
                assert_eq!((reported, limitation.reason), (container_id, Reason::ContainerLimitationDisk));
                assert!(limitation.message.contains("exceeds quota (2.0 MB)"), "{}", limitation.message);
            } else {
                assert!(limitations.try_recv().is_err());
            }
        }
    }
}
