//! Limits the CPU time that handshakes take from established connections.
//!
//! All connections of a node share one thread. Thousands of TLS handshakes at once, as after the election of a master, would
//! otherwise delay every message by seconds, including the heartbeats that prevent the next election.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use tokio::sync::Semaphore;

use crate::limits::MAX_HANDSHAKE_TURNS;

/// The queue of handshakes that are ready to compute.
pub(crate) struct Turns(Semaphore);

impl Turns {
    pub(crate) fn new() -> Self {
        Self(Semaphore::new(MAX_HANDSHAKE_TURNS))
    }

    /// Runs a future that needs a turn each time it is woken. It has none while it waits, so slow peers delay no others.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            let turn = self.0.acquire().await;
            tokio::task::yield_now().await;
            let mut turn = Some(turn);
            let polled = poll_fn(|context| match turn.take() {
                Some(_turn) => work.as_mut().poll(context).map(Some),
                None => Poll::Ready(None),
            });
            if let Some(output) = polled.await {
                return output;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::watch;

    use super::*;

    #[tokio::test]
    async fn storm_of_handshakes_delays_other_tasks_by_a_few_steps() {
        const HANDSHAKES: usize = 500;
        let (turns, steps) = (Arc::new(Turns::new()), Arc::new(AtomicUsize::new(0)));
        let (reply, replies) = watch::channel(false);
        for _ in 0..HANDSHAKES {
            let (turns, steps, mut replies) = (turns.clone(), steps.clone(), replies.clone());
            let handshake = async move {
                steps.fetch_add(1, Ordering::Relaxed);
                replies.wait_for(|has_replied| *has_replied).await.unwrap();
                steps.fetch_add(1, Ordering::Relaxed);
            };
            tokio::spawn(async move { turns.run(handshake).await });
        }
        let heartbeats = tokio::spawn(async move {
            let (mut before, mut longest) = (0, 0);
            while before < 2 * HANDSHAKES {
                tokio::task::yield_now().await;
                let now = steps.load(Ordering::Relaxed);
                longest = longest.max(now - std::mem::replace(&mut before, now));
                // No peer replies before all handshakes have begun.
                if now == HANDSHAKES {
                    reply.send_replace(true);
                }
            }
            longest
        });
        let longest = heartbeats.await.unwrap();
        assert!(longest <= 2 * MAX_HANDSHAKE_TURNS, "{longest} steps in a row");
    }
}
