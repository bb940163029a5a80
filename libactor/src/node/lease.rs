//! The permission of a node to run its actors.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::sync::watch;

use crate::clock::uptime;
use crate::sync::lock;

const REVOKED: u64 = 0;
const UNLIMITED: u64 = u64::MAX;

/// The time until which a node may run the actors that have handles. By default, there is no limit.
///
/// Afterwards, these actors pause: none of their handlers starts or continues, and they keep their state and their messages.
/// Each actor reads the clock itself, so the lease also holds for a process that was suspended.
#[derive(Debug)]
pub struct ActorLease {
    /// In milliseconds of [`uptime`].
    end: AtomicU64,
    holds_timers: watch::Sender<bool>,
    /// The paused actors, by their incarnations.
    paused: Mutex<BTreeMap<u64, Waker>>,
}

impl ActorLease {
    pub(super) fn new() -> Self {
        Self {
            end: AtomicU64::new(UNLIMITED),
            holds_timers: watch::Sender::new(false),
            paused: Mutex::default(),
        }
    }

    /// Delays the messages of `tell_after`, so that actors that are about to end become idle, or lets them pass again.
    pub fn hold_timers(&self, is_held: bool) {
        self.holds_timers.send_if_modified(|old| std::mem::replace(old, is_held) != is_held);
    }

    pub(crate) async fn timers_released(&self) {
        // The sender is part of this lease, so there is no error.
        drop(self.holds_timers.subscribe().wait_for(|is_held| !is_held).await);
    }

    /// Pauses the actors at once. Returns the end with which [`Self::extend`] restores the lease.
    pub fn suspend(&self) -> Duration {
        Duration::from_millis(self.end.fetch_min(REVOKED + 1, Ordering::AcqRel))
    }

    /// Pauses the actors for good.
    pub fn revoke(&self) {
        self.end.store(REVOKED, Ordering::Release);
    }

    /// Lets the actors run until this [`uptime`], unless the lease is revoked or has a later limit.
    pub fn extend(&self, end: Duration) {
        let end = end.as_millis().try_into().unwrap_or(UNLIMITED);
        let extended = |old| (old != REVOKED && (old == UNLIMITED || old < end)).then_some(end);
        if self.end.try_update(Ordering::AcqRel, Ordering::Acquire, extended).is_err() {
            return;
        }
        let paused = std::mem::take(&mut *lock(&self.paused));
        paused.into_values().for_each(Waker::wake);
    }

    /// Whether the actors may run now.
    pub fn is_valid(&self) -> bool {
        self.check().is_some()
    }

    /// Returns the uptime in milliseconds if the actors may run. Without a limit, the clock is not read, and the result is 0.
    #[inline]
    pub(crate) fn check(&self) -> Option<u64> {
        let end = self.end.load(Ordering::Acquire);
        let now = if end == UNLIMITED { 0 } else { uptime().as_millis() as u64 };
        (now < end).then_some(now)
    }

    pub(crate) fn poll_valid(&self, incarnation: u64, task: &Context<'_>) -> Poll<()> {
        if self.is_valid() {
            return Poll::Ready(());
        }
        lock(&self.paused).insert(incarnation, task.waker().clone());
        if self.is_valid() { Poll::Ready(()) } else { Poll::Pending }
    }
}
