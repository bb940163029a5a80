//! Ends containers that fill the disk of the work directory: see [`disk_space`].
//!
//! Old sandboxes and unused images go first. Containers that stay within the `disk` that they requested are safe: a request for a
//! share of the disk's bytes also covers that share of its inodes. Of the others, the one that exceeds its request the most is
//! killed, one at a time, as long as the disk is full. The same thread removes old nested sandboxes.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use libactor::sync::lock;
use libactor::{Clock, Time};
use protocol::{ContainerId, Reason};

use super::family::retention;
use super::message::ContainerMessage;
use super::records::{self, ContainerRecord};
use super::shared::ContainerParts;
use crate::host::context::StepError;
use crate::host::disk_space::{self, Shortage};
use crate::host::os::DiskSpace;
use crate::host::owner::Owner;
use crate::host::process_tree::orphans;
use crate::host::watcher::Watcher;
use crate::isolation::disk;
use crate::plan::Limitation;
use crate::plan::layout::directories;

/// Interval between two looks at the free space. Not in Mesos.
const INTERVAL: Duration = Duration::from_secs(1);
/// Containers that exceed their request by less are not killed, in bytes. Not in Mesos.
const MIN_EXCESS_BYTES: u64 = 1 << 20;
/// The same for inodes: a hundredth of those of the disk, but at least this number. Not in Mesos.
const MIN_EXCESS_INODES: u64 = 64;

/// The disk and the containers that may fill it.
pub(super) struct DiskGuard {
    parts: Weak<ContainerParts>,
    /// Whether the disk was full at the last look.
    full: AtomicBool,
    /// Time of the last garbage collection of nested sandboxes.
    collected: Mutex<Time>,
}

impl DiskGuard {
    /// Starts a thread that watches the disk.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub(super) fn start(parts: Weak<ContainerParts>) -> Result<Watcher, StepError> {
        let guard = Arc::new(Self { parts, full: AtomicBool::new(false), collected: Mutex::default() });
        Watcher::start("disk-space", INTERVAL, guard, |guard, _| guard.check())
    }

    fn check(&self) {
        let Some(parts) = self.parts.upgrade() else { return };
        let work_dir = &parts.config.work_dir;
        parts.reclaimer.restore_headroom();
        let is_low = !remove_sandboxes(&parts);
        let now = Clock::real().now();
        let mut collected = lock(&self.collected);
        if is_low || now.since(*collected) >= parts.config.sandbox_gc.interval {
            *collected = now;
            retention::collect(&parts);
        }
        let shortage = disk_space::shortage(work_dir).unwrap_or_default();
        let was_full = self.full.swap(shortage.is_some(), Ordering::Relaxed);
        match shortage {
            None => disk_space::create_reserve(work_dir),
            Some(shortage) if was_full => kill_largest(&parts, shortage),
            Some(shortage) => {
                tracing::warn!(work_dir = %work_dir.display(), ?shortage, "the disk is full");
                if let Err(error) = parts.provisioner.store.make_room() {
                    tracing::warn!(%error, "cannot make room by emptying the caches");
                }
            }
        }
    }
}

/// Returns whether the disk of the work directory is low on bytes or inodes.
pub(super) fn is_low(work_dir: &Path) -> bool {
    DiskSpace::at(work_dir).is_ok_and(disk_space::is_low)
}

/// Removes old sandboxes while the disk is low on space. Returns whether it has enough then. May block.
pub(super) fn remove_sandboxes(parts: &ContainerParts) -> bool {
    let work_dir = parts.config.work_dir.clone();
    parts.reclaimer.make_room(move || !is_low(&work_dir))
}

fn kill_largest(parts: &ContainerParts, shortage: Shortage) {
    let Ok(supervised) = parts.actor.ask_blocking(ContainerMessage::ListSupervised) else { return };
    let running = parts.records.all().into_iter().filter(|record| supervised.contains(&record.container_id));
    let Some(Culprit { container_id, used, .. }) = largest(&parts.config.work_dir, shortage, running) else {
        return tracing::error!(
            ?shortage,
            "the disk is full, and no container uses more of it than it requested: make room"
        );
    };
    tracing::warn!(%container_id, ?shortage, used, "the disk is full: killing the container that exceeds its request the most");
    let usage = match shortage {
        Shortage::Bytes => format!("it used {} MB", used >> 20),
        Shortage::Inodes => format!("it had {used} files, and the disk had run out of inodes"),
    };
    let message = format!(
        "The disk of the agent was full, and this container exceeded its 'disk' the most: {usage}. Request \
         more of the resource 'disk', or write less to the sandbox"
    );
    let limitation = Limitation::new(Reason::ContainerLimitationDisk, message);
    parts.actor.tell(ContainerMessage::Limit { container_id, limitation });
}

/// A container that uses more of the disk than it has requested. The amounts are bytes or inodes, whichever the disk lacks.
struct Culprit {
    container_id: ContainerId,
    used: u64,
    excess: u64,
}

/// Returns the container that exceeds its request the most.
fn largest(
    work_dir: &Path,
    shortage: Shortage,
    records: impl Iterator<Item = ContainerRecord>,
) -> Option<Culprit> {
    let space = DiskSpace::at(work_dir).ok()?;
    let measure = |path: &Path| {
        disk::measure(path).map(|used| match shortage {
            Shortage::Bytes => used.bytes,
            Shortage::Inodes => used.inodes,
        })
    };
    let allowed = |requested_bytes: u64| match shortage {
        Shortage::Bytes => requested_bytes,
        Shortage::Inodes => {
            let inodes = u128::from(requested_bytes) * u128::from(space.inodes.total);
            u64::try_from(inodes / u128::from(space.bytes.total.max(1))).unwrap_or(u64::MAX)
        }
    };
    let min_excess = match shortage {
        Shortage::Bytes => MIN_EXCESS_BYTES,
        Shortage::Inodes => MIN_EXCESS_INODES.max(space.inodes.total / 100),
    };
    // The sandbox of a container includes those of its children.
    let records = records.filter(|record| record.container_id.parent().is_none() && record.result.is_none());
    let culprits = records.filter_map(|record| {
        let directories = directories(work_dir, &record.container_id);
        let in_image: u64 = directories.iter().map(|path| measure(path).unwrap_or(0)).sum();
        let used = measure(&record.sandbox).ok()? + in_image;
        let excess = used.checked_sub(allowed(disk::limit(&record.resources).unwrap_or(0)))?;
        (excess >= min_excess).then_some(Culprit { container_id: record.container_id, used, excess })
    });
    culprits.max_by_key(|culprit| culprit.excess)
}

/// Makes room for the agent before it starts, if the disk is full: releases the reserve, and kills the container
/// that exceeds its request the most, so that it does not take that space too.
pub fn make_room_to_start(work_dir: &Path, runtime_dir: &Path) {
    let Ok(Some(shortage)) = disk_space::shortage(work_dir) else { return };
    let culprit = largest(work_dir, shortage, records::read(runtime_dir).into_values());
    if let Some(Culprit { container_id, used, .. }) = culprit
        && let Ok(owner) = Owner::of(work_dir)
    {
        let processes = orphans::kill(owner, |id| id.root() == container_id).killed.len();
        tracing::warn!(%container_id, ?shortage, used, processes, "the disk is full: killed the container that exceeds its request the most");
    }
    let released = disk_space::release_reserve(work_dir);
    tracing::warn!(work_dir = %work_dir.display(), ?shortage, released, "the disk is full: starting with the reserved space");
}
