//! Removes sandboxes at once, for work that needs their space.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use protocol::TeamName;

use super::actor::{GcMessage, Goal};
use super::work_dir::ParentsLock;
use crate::disk_ledger::DiskLedger;
use crate::host::actor::Address;

/// Lets the containerizer remove the sandboxes of completed runs. Clones refer to the same collector, and remove
/// nothing until that has started.
#[derive(Clone, Debug, Default)]
pub struct Reclaimer {
    collector: Arc<OnceLock<CollectorLink>>,
    pub(super) parents: ParentsLock,
    /// Decides whose sandboxes are removed.
    pub(crate) ledger: Arc<DiskLedger>,
}

#[derive(Debug)]
struct CollectorLink {
    address: Address<GcMessage>,
    work_dir: PathBuf,
}

impl Reclaimer {
    pub(super) fn connect(&self, address: Address<GcMessage>, work_dir: PathBuf) {
        self.collector.get_or_init(|| CollectorLink { address, work_dir });
    }

    /// Calls a function that creates a sandbox. Meanwhile the collector removes no empty directory above it. May
    /// block.
    pub(crate) fn while_creating<T>(&self, create: impl FnOnce() -> T) -> T {
        let _shared = libactor::sync::read(&self.parents);
        create()
    }

    /// Whether the sandboxes are on the file system of an existing path, so that their removal makes room there.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(crate) fn shares_disk_with(&self, path: &Path) -> bool {
        let device = |path: &Path| path.metadata().map(|about| about.dev()).ok();
        self.collector.get().is_some_and(|collector| device(&collector.work_dir) == device(path))
    }

    /// Removes the paying teams' sandboxes of any age, the oldest first, until `is_enough` holds or none is left. Returns whether it
    /// holds then. May block.
    pub(crate) fn make_room(&self, is_enough: impl Fn() -> bool + Send + Sync + 'static) -> bool {
        if is_enough() {
            return true;
        }
        let is_enough = Arc::new(is_enough);
        self.collect(Goal::Room(is_enough.clone()));
        is_enough()
    }

    /// Like [`Self::make_room`], but removes only the sandboxes of these teams. May block.
    pub(crate) fn make_room_from(
        &self,
        teams: BTreeSet<TeamName>,
        is_enough: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        self.collect(Goal::RoomFrom(teams, Arc::new(is_enough)));
    }

    /// Removes the oldest sandboxes while less of the disk is free than `--gc_disk_headroom`. May block.
    pub(crate) fn restore_headroom(&self) {
        self.collect(Goal::Headroom);
    }

    fn collect(&self, goal: Goal) {
        if let Some(collector) = self.collector.get() {
            // A collector that has stopped removes nothing, like one that has not started.
            let _ = collector.address.ask_blocking(|done| GcMessage::Collect { goal, done });
        }
    }
}
