//! Makes room at once, for work that needs it: first in the caches, and then among the sandboxes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use protocol::TeamName;

use super::actor::{GcMessage, Goal};
use super::caches::{DiskCache, DiskCaches, share_disk};
use super::work_dir::ParentsLock;
use crate::disk_ledger::DiskLedger;
use crate::host::actor::Address;

/// Lets the containerizer make room. Clones refer to the same collector, and remove no sandbox until that has started.
#[derive(Clone, Debug, Default)]
pub struct Reclaimer {
    collector: Arc<OnceLock<CollectorLink>>,
    pub(super) parents: ParentsLock,
    /// Decides whose sandboxes are removed.
    pub ledger: Arc<DiskLedger>,
    pub caches: Arc<DiskCaches>,
}

#[derive(Debug)]
struct CollectorLink {
    address: Address<GcMessage>,
    work_dir: PathBuf,
}

impl Reclaimer {
    /// Creates a reclaimer that empties these caches, in this order.
    pub fn new(caches: Vec<Arc<dyn DiskCache>>) -> Self {
        let ledger = Arc::<DiskLedger>::default();
        Self { caches: Arc::new(DiskCaches::new(caches, ledger.clone())), ledger, ..Self::default() }
    }

    pub(super) fn connect(&self, address: Address<GcMessage>, work_dir: PathBuf) {
        self.collector.get_or_init(|| CollectorLink { address, work_dir });
    }

    /// Calls a function that creates a sandbox. Meanwhile the collector removes no empty directory above it. May
    /// block.
    pub fn while_creating<T>(&self, create: impl FnOnce() -> T) -> T {
        let _shared = libactor::sync::read(&self.parents);
        create()
    }

    /// Makes room on the disk of a path until `is_enough` holds, and returns whether it does. Once the caches are empty, the
    /// paying teams lose unclaimed files of any age, the oldest first. May block.
    pub fn make_room(&self, disk: &Path, is_enough: impl Fn() -> bool + Send + Sync + 'static) -> bool {
        if is_enough() {
            return true;
        }
        let is_enough = Arc::new(is_enough);
        match self.caches.evict(disk, is_enough.clone()) {
            Ok(true) => return true,
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "cannot make room by emptying the caches"),
        }
        if self.collector.get().is_some_and(|collector| share_disk(&collector.work_dir, disk)) {
            self.collect(Goal::Room(is_enough.clone()));
        }
        is_enough()
    }

    /// Removes sandboxes of these teams until `is_enough` holds. The caches must have been emptied. May block.
    pub fn make_room_from(
        &self,
        teams: BTreeSet<TeamName>,
        is_enough: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        self.collect(Goal::RoomFrom(teams, Arc::new(is_enough)));
    }

    /// Removes cached data, and then the oldest sandboxes, while less of the disk is free than `--gc_disk_headroom`. May block.
    pub fn restore_headroom(&self) {
        self.collect(Goal::Headroom);
    }

    fn collect(&self, goal: Goal) {
        if let Some(collector) = self.collector.get() {
            // A collector that has stopped removes nothing, like one that has not started.
            let _ = collector.address.ask_blocking(|done| GcMessage::Collect { goal, done });
        }
    }
}
