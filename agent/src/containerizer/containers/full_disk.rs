//! Ends containers that fill the disk of the work directory: see [`disk_space`].
//!
//! Containers that stay within the `disk` that they requested are safe. Of the others, the one that exceeds its
//! request the most is killed, one at a time, as long as the disk is full. The same thread removes old nested sandboxes.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use libactor::sync::lock;
use libactor::{Clock, Time};
use protocol::Reason;

use super::Inner;
use super::family::retention;
use super::records::{self, ContainerRecord};
use crate::containerizer::ContainerEvent;
use crate::containerizer::isolation::disk;
use crate::containerizer::process_tree::orphans;
use crate::containerizer::provisioner;
use crate::containerizer::watcher::Watcher;
use crate::core::Limitation;
use crate::disk_space;

/// Interval between two looks at the free space. Not in Mesos.
const INTERVAL: Duration = Duration::from_secs(1);
/// Containers that exceed their request by less are not killed, in bytes. Not in Mesos.
const MIN_EXCESS_BYTES: u64 = 1 << 20;

/// The disk and the containers that may fill it.
pub(super) struct DiskGuard {
    inner: Weak<Inner>,
    work_dir: PathBuf,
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
    pub(super) fn start(inner: Weak<Inner>, work_dir: PathBuf) -> Result<Watcher, String> {
        let guard =
            Arc::new(Self { inner, work_dir, full: AtomicBool::new(false), collected: Mutex::default() });
        Watcher::start("disk-space", INTERVAL, guard, |guard, _| guard.check())
    }

    fn check(&self) {
        let full = disk_space::is_full(&self.work_dir).unwrap_or(false);
        let was_full = self.full.swap(full, Ordering::Relaxed);
        let Some(inner) = self.inner.upgrade() else { return };
        let (now, mut collected) = (Clock::real().now(), lock(&self.collected));
        if full || now.since(*collected) >= inner.config.sandbox_gc.interval {
            *collected = now;
            retention::collect(&inner);
        }
        match (was_full, full) {
            (_, false) => disk_space::create_reserve(&self.work_dir),
            // Old sandboxes go first.
            (false, true) => tracing::warn!(work_dir = %self.work_dir.display(), "the disk is full"),
            (true, true) => kill_largest(&inner),
        }
        if full {
            // Fails only if the agent is terminating.
            let _ = inner.events.blocking_send(ContainerEvent::DiskFull);
        }
    }
}

fn kill_largest(inner: &Inner) {
    let running =
        inner.records.all().into_iter().filter(|record| inner.control(&record.container_id).is_some());
    let Some((record, used)) = largest(&inner.config.work_dir, running) else {
        return tracing::error!(
            "the disk is full, and no container uses more of it than it requested: make room"
        );
    };
    let container_id = &record.container_id;
    tracing::warn!(%container_id, used, "the disk is full: killing the container that exceeds its request the most");
    if let Some(control) = inner.control(container_id) {
        control.kill_for(Limitation {
            reason: Reason::ContainerLimitationDisk,
            message: format!(
                "The disk of the agent was full, and this container exceeded its 'disk' the most: it used {} MB. Request \
                 more of the resource 'disk', or write less to the sandbox",
                used >> 20
            ),
            resources: Default::default(),
        });
    }
}

/// Returns the container that exceeds its request the most, with its disk usage in bytes.
fn largest(
    work_dir: &Path,
    records: impl Iterator<Item = ContainerRecord>,
) -> Option<(ContainerRecord, u64)> {
    // The sandbox of a container includes those of its children.
    let records = records.filter(|record| record.container_id.parent().is_none() && record.result.is_none());
    let measured = records.filter_map(|record| {
        let directories = provisioner::directories(work_dir, &record.container_id);
        let in_image: u64 = directories.iter().map(|path| disk::measure(path).unwrap_or(0)).sum();
        let used = disk::measure(&record.sandbox).ok()? + in_image;
        let excess = used.checked_sub(disk::limit(&record.resources).unwrap_or(0))?;
        (excess >= MIN_EXCESS_BYTES).then_some((excess, record, used))
    });
    let (_, record, used) = measured.max_by_key(|(excess, ..)| *excess)?;
    Some((record, used))
}

/// Makes room for the agent before it starts, if the disk is full: releases the reserve, and kills the container
/// that exceeds its request the most, so that it does not take that space too.
pub fn make_room_to_start(work_dir: &Path, runtime_dir: &Path) {
    if !disk_space::is_full(work_dir).unwrap_or(false) {
        return;
    }
    let mut containers = records::read(runtime_dir);
    if let Some((culprit, used)) = largest(work_dir, containers.values().cloned()) {
        containers.remove(&culprit.container_id);
        let others: Vec<PathBuf> = containers.into_values().map(|record| record.sandbox).collect();
        let processes = orphans::kill(work_dir, &others);
        let container_id = culprit.container_id;
        tracing::warn!(%container_id, used, processes, "the disk is full: killed the container that exceeds its request the most");
    }
    let released = disk_space::release_reserve(work_dir);
    tracing::warn!(work_dir = %work_dir.display(), released, "the disk is full: starting with the reserved space");
}
