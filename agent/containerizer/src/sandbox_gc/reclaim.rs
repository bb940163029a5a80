//! Removes sandboxes at once, on the thread of the work that needs their space.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use super::{Inner, remove_each};

/// Minimum age of a sandbox that is removed only to restore the headroom: clients may still be reading its output. Not in Mesos.
const READING_TIME: Duration = Duration::from_secs(60);

/// Lets the containerizer remove the sandboxes of completed runs. Clones refer to the same [`Collector`](crate::sandbox_gc::Collector), and
/// remove nothing until that has started.
#[derive(Clone, Debug, Default)]
pub struct Reclaimer(Arc<OnceLock<Weak<Inner>>>);

impl Reclaimer {
    pub(super) fn connect(&self, collector: &Arc<Inner>) {
        self.0.get_or_init(|| Arc::downgrade(collector));
    }

    fn collector(&self) -> Option<Arc<Inner>> {
        self.0.get()?.upgrade()
    }

    /// Whether the sandboxes are on the file system of an existing path, so that their removal makes room there.
    pub(crate) fn shares_disk_with(&self, path: &Path) -> bool {
        let device = |path: &Path| path.metadata().map(|about| about.dev()).ok();
        self.collector().is_some_and(|inner| device(&inner.work_dir) == device(path))
    }

    /// Removes sandboxes of any age, the oldest first, until `is_enough` holds or none is left. Returns whether it holds then.
    /// May block.
    pub(crate) fn make_room(&self, is_enough: impl Fn() -> bool) -> bool {
        if is_enough() {
            return true;
        }
        let Some(inner) = self.collector() else { return false };
        remove_each(&inner, || {
            if is_enough() { None } else { inner.policy().oldest(inner.clock.now(), Duration::ZERO) }
        });
        is_enough()
    }

    /// Removes the oldest sandboxes while less of the disk is free than `--gc_disk_headroom`. Cheap if there is nothing to do.
    /// May block.
    pub(crate) fn restore_headroom(&self) {
        let Some(inner) = self.collector() else { return };
        remove_each(&inner, || {
            let oldest = inner.policy().oldest(inner.clock.now(), READING_TIME)?;
            let usage = (inner.usage)(&inner.work_dir);
            inner.policy().lacks_headroom(usage).then_some(oldest)
        });
    }
}
