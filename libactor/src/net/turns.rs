//! Limits the CPU time that handshakes take from established connections.
//!
//! All connections of a node share one thread. Thousands of TLS handshakes at once, as after the election of a leader, would
//! otherwise delay every message by seconds, including the heartbeats that prevent the next election.
//!
//! A handshake needs a turn only while it computes, so silent clients cannot use up the turns. Clients are spread
//! over many queues by their addresses, so a storm from one host keeps out only the clients that share its queue.

use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::pin::pin;
use std::task::Poll;

use tokio::sync::Semaphore;

use crate::limits::MAX_HANDSHAKE_TURNS;

/// Number of queues that the addresses of clients are spread over.
const CLIENT_QUEUES: usize = 256;

/// The side that has opened a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Origin {
    /// This node has dialed a peer.
    Own,
    /// The client at this address.
    Client(IpAddr),
}

/// The handshakes that are ready to compute. They wait in the queue of their origin first, so one client that starts thousands
/// delays others by a few steps only (stochastic fair queueing).
pub(crate) struct Turns {
    shared: Semaphore,
    own: Semaphore,
    clients: Box<[Semaphore]>,
    /// Clients must not know which addresses share a queue.
    hasher: RandomState,
}

impl Turns {
    pub(crate) fn new() -> Self {
        let queue = || Semaphore::new(MAX_HANDSHAKE_TURNS);
        let clients = std::iter::repeat_with(queue).take(CLIENT_QUEUES).collect();
        Self { shared: queue(), own: queue(), clients, hasher: RandomState::new() }
    }

    fn queue_of(&self, origin: Origin) -> &Semaphore {
        let Origin::Client(address) = origin else { return &self.own };
        let network = match address.to_canonical() {
            IpAddr::V4(address) => address.to_bits().into(),
            // One host can use all addresses of its /64 network.
            IpAddr::V6(address) => address.to_bits() >> 64,
        };
        &self.clients[self.hasher.hash_one(network) as usize % CLIENT_QUEUES]
    }

    /// Runs a future that needs a turn each time it is woken. It has none while it waits, so slow peers delay no others.
    pub(crate) async fn run<T>(&self, origin: Origin, work: impl Future<Output = T>) -> T {
        let queue = self.queue_of(origin);
        let mut work = pin!(work);
        loop {
            let turn = (queue.acquire().await, self.shared.acquire().await);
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
    use std::net::Ipv4Addr;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::watch;

    use super::*;

    const HANDSHAKES: usize = 500;

    fn client(number: usize) -> Origin {
        Origin::Client(Ipv4Addr::from_bits(number as u32).into())
    }

    #[tokio::test]
    async fn storm_of_one_client_delays_other_handshakes_by_a_few_steps() {
        let turns = Arc::new(Turns::new());
        let steps = Arc::new(AtomicUsize::new(0));
        let start = |origin| {
            let turns = turns.clone();
            let steps = steps.clone();
            tokio::spawn(
                async move { turns.run(origin, async { steps.fetch_add(1, Ordering::Relaxed) }).await },
            )
        };
        let is_apart = |other: &Origin| !std::ptr::eq(turns.queue_of(*other), turns.queue_of(client(0)));
        let other = (1..100).map(client).find(is_apart).unwrap();
        let _storm: Vec<_> = (0..HANDSHAKES).map(|_| start(client(0))).collect();
        for handshake in [start(other), start(Origin::Own)] {
            let before = handshake.await.unwrap();
            assert!(before < HANDSHAKES / 4, "{before} steps came first");
        }
    }

    #[tokio::test]
    async fn storm_of_handshakes_delays_other_tasks_by_a_few_steps() {
        let turns = Arc::new(Turns::new());
        let steps = Arc::new(AtomicUsize::new(0));
        let (reply, replies) = watch::channel(false);
        for number in 0..HANDSHAKES {
            let turns = turns.clone();
            let steps = steps.clone();
            let mut replies = replies.clone();
            let handshake = async move {
                steps.fetch_add(1, Ordering::Relaxed);
                replies.wait_for(|has_replied| *has_replied).await.unwrap();
                steps.fetch_add(1, Ordering::Relaxed);
            };
            tokio::spawn(async move { turns.run(client(number), handshake).await });
        }
        let heartbeats = tokio::spawn(async move {
            let mut before = 0;
            let mut longest = 0;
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
