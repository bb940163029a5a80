//! A queue between the two machines of a master process.

use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use tokio::sync::Notify;

/// Hands items from one machine to the other, in order and in batches. The sender never waits: the queue contains at
/// most the pending operations of the leading machine, which are limited by `core::limits`. The receiver waits for room
/// in the next mailbox. Clones refer to the same queue.
#[derive(Clone, Debug)]
pub(super) struct HandoffQueue<T> {
    state: Arc<Mutex<State<T>>>,
    filled: Arc<Notify>,
}

#[derive(Debug)]
struct State<T> {
    items: Vec<T>,
    closed: bool,
}

impl<T> HandoffQueue<T> {
    pub(super) fn new() -> Self {
        let state = Mutex::new(State { items: Vec::new(), closed: false });
        Self { state: Arc::new(state), filled: Arc::default() }
    }

    /// Appends items. A closed queue drops them.
    pub(super) fn put(&self, items: impl IntoIterator<Item = T>) {
        let mut state = lock(&self.state);
        if !state.closed {
            state.items.extend(items);
            self.filled.notify_one();
        }
    }

    /// Closes the queue and drops its items.
    pub(super) fn close(&self) {
        let mut state = lock(&self.state);
        state.closed = true;
        state.items.clear();
        self.filled.notify_one();
    }

    /// Waits for items and returns all of them; `None` if the queue is closed. Supports a single receiver.
    ///
    /// # Cancel safety
    /// This method is cancel safe: no items are lost.
    pub(super) async fn take(&self) -> Option<Vec<T>> {
        loop {
            {
                let mut state = lock(&self.state);
                if state.closed {
                    return None;
                }
                if !state.items.is_empty() {
                    return Some(std::mem::take(&mut state.items));
                }
            }
            self.filled.notified().await;
        }
    }

    /// Returns the number of waiting items.
    pub(super) fn len(&self) -> usize {
        lock(&self.state).items.len()
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.state).closed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn items_are_received_in_order_until_the_queue_is_closed() {
        let handoff = HandoffQueue::new();
        let mut taken = Vec::new();
        let puts = async {
            for number in 0..100 {
                handoff.put([number]);
                if number % 7 == 0 {
                    tokio::task::yield_now().await;
                }
            }
        };
        let takes = async {
            while taken.len() < 100 {
                taken.extend(handoff.take().await.expect("it is open"));
            }
        };
        tokio::join!(takes, puts);
        assert_eq!(taken, Vec::from_iter(0..100));
        handoff.put([100]);
        let (end, ()) = tokio::join!(handoff.take(), async { handoff.close() });
        assert_eq!(end, Some(vec![100]));
        handoff.put([101]);
        assert_eq!(handoff.take().await, None);
    }
}
