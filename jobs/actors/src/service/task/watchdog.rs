//! Detects the worker threads that are blocked, and the actors that block them.
//!
//! The machine cancels a handler after five minutes. A watchdog on the node's thread checks each second that the
//! worker threads respond, and asks libactor which actor occupies one that does not. An actor also counts as that
//! occupant while its `Default` runs, or its state or message is decoded. The time of the other actors on that thread
//! does not count. Nothing can stop a thread, so after five minutes the task fails that turn, leaves the layout, and
//! exits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use libactor::Time;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::residents::Workers;
use super::{END_STEP, TaskExit};
use crate::service::core::{ActivationRef, BlockedThread, Input};
use crate::service::limits::{HANDLER_TIMEOUT, POLL_INTERVAL};
use crate::service::records::ShardId;

struct ThreadWatch {
    index: usize,
    /// Whether the thread has yet to run the function that it got last.
    is_awaited: Arc<AtomicBool>,
    checked_at: Time,
    blockage: Option<Blockage>,
}

struct Blockage {
    culprit: Option<ActivationRef>,
    since: Time,
}

impl ThreadWatch {
    fn check(&mut self, workers: &Workers) -> Option<BlockedThread> {
        let now = workers.node().clock().now();
        let delay = now.since(std::mem::replace(&mut self.checked_at, now));
        let earlier = self.blockage.take();
        if !self.is_awaited.swap(true, Ordering::Relaxed) {
            let is_awaited = self.is_awaited.clone();
            let respond = move || is_awaited.store(false, Ordering::Relaxed);
            workers.node().run_on_worker(self.index, respond).expect("a task must have workers");
            return None;
        }
        let culprit = workers.occupant_of(self.index);
        let since = earlier.filter(|earlier| earlier.culprit == culprit).map_or(now, |earlier| earlier.since);
        self.blockage = Some(Blockage { culprit: culprit.clone(), since });
        let shards = ShardId::all().filter(|shard| workers.thread_of(*shard) == self.index).collect();
        Some(BlockedThread { index: self.index, shards, culprit, blocked_for: now.since(since), delay })
    }
}

/// Reports blocked threads to the machine. If one stays blocked, this awaits the handover of the shards, and ends the process.
pub(super) async fn watch(workers: Arc<Workers>, left: CancellationToken, exit: TaskExit) {
    let checked_at = workers.node().clock().now();
    let watch = |index| ThreadWatch { index, is_awaited: Arc::default(), checked_at, blockage: None };
    let mut threads: Vec<_> = (0..workers.thread_count()).map(watch).collect();
    let mut is_overdue = false;
    while !is_overdue {
        sleep(POLL_INTERVAL).await;
        for blocked in threads.iter_mut().filter_map(|thread| thread.check(&workers)) {
            is_overdue |= blocked.is_overdue();
            workers.machine().feed(Input::Blocked(blocked));
        }
    }
    let handover = if timeout(END_STEP, left.cancelled()).await.is_ok() { "after" } else { "without" };
    exit(&format!(
        "a thread has been blocked for {HANDLER_TIMEOUT:?}, so it ends {handover} a handover of its shards"
    ));
}
