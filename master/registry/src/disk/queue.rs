//! Queues of the disk's threads.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex};

use libactor::sync::lock;

/// A bounded queue whose single consumer takes all items at once.
#[derive(Debug)]
pub(super) struct Queue<T> {
    waiting: Mutex<Waiting<T>>,
    woken: Condvar,
    /// Maximum sum of the items' sizes.
    bound: usize,
}

#[derive(Debug)]
struct Waiting<T> {
    items: VecDeque<T>,
    size: usize,
    closed: bool,
}

/// Why an item was not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PushError {
    Full,
    Closed,
}

impl<T> Queue<T> {
    pub(super) fn new(bound: usize) -> Self {
        let waiting = Waiting { items: VecDeque::new(), size: 0, closed: false };
        Self { waiting: Mutex::new(waiting), woken: Condvar::new(), bound }
    }

    /// Adds an item of this size. An empty queue accepts an item of any size.
    pub(super) fn push(&self, item: T, size: usize) -> Result<(), PushError> {
        let mut waiting = lock(&self.waiting);
        if waiting.closed {
            return Err(PushError::Closed);
        }
        if !waiting.items.is_empty() && waiting.size + size > self.bound {
            return Err(PushError::Full);
        }
        waiting.items.push_back(item);
        waiting.size += size;
        self.woken.notify_one();
        Ok(())
    }

    /// Waits for items and takes all of them; `None` if the queue is closed and empty.
    pub(super) fn take_all(&self) -> Option<VecDeque<T>> {
        let mut waiting = lock(&self.waiting);
        while waiting.items.is_empty() {
            if waiting.closed {
                return None;
            }
            waiting = self.woken.wait(waiting).unwrap_or_else(std::sync::PoisonError::into_inner);
        }
        Some(waiting.take())
    }

    /// Takes all items without waiting; `None` if the queue is closed and empty.
    pub(super) fn try_take_all(&self) -> Option<VecDeque<T>> {
        let mut waiting = lock(&self.waiting);
        (!waiting.closed || !waiting.items.is_empty()).then(|| waiting.take())
    }

    /// Replaces all queued items with this one, and closes the queue.
    pub(super) fn replace_all(&self, item: T) {
        let mut waiting = lock(&self.waiting);
        waiting.take();
        waiting.items.push_back(item);
        waiting.closed = true;
        self.woken.notify_all();
    }

    /// Closes the queue. The consumer still receives the queued items.
    pub(super) fn close(&self) {
        lock(&self.waiting).closed = true;
        self.woken.notify_all();
    }
}

impl<T> Waiting<T> {
    fn take(&mut self) -> VecDeque<T> {
        self.size = 0;
        std::mem::take(&mut self.items)
    }
}
