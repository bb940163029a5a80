//! A limit of concurrent work, which takes its parties in turn. A party is usually a team.
//!
//! A free place goes to the waiting party that has the fewest. Slow work cannot be interrupted, so a party that has no
//! place at all gets one even if the others have taken all that they share.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use tokio::sync::oneshot;

/// With the first places of further parties, there is at most this multiple of the shared places. Not in Mesos.
const OVERFLOW_FACTOR: usize = 4;

/// The places of one kind of work. Clones refer to the same places.
#[derive(Clone)]
pub(crate) struct Turns<P>(Arc<Mutex<Places<P>>>);

/// A place, or a position in the queue for one, until it is dropped.
pub(crate) struct Turn<P: Ord + Clone> {
    turns: Turns<P>,
    party: P,
    ticket: u64,
}

struct Places<P> {
    of_one_party: usize,
    shared: usize,
    taken: usize,
    /// Increases with each request and each granted place.
    sequence: u64,
    /// The parties that have a place, or wait for one.
    parties: BTreeMap<P, PartyQueue>,
}

struct PartyQueue {
    taken: usize,
    /// The sequence number of the party's latest place, or else of its first request.
    served: u64,
    /// Ordered by ticket.
    waiting: VecDeque<WaitingTurn>,
}

struct WaitingTurn {
    ticket: u64,
    granted: oneshot::Sender<()>,
}

impl<P: Ord + Clone> Turns<P> {
    pub(crate) fn new(of_one_party: usize, shared: usize) -> Self {
        Self(Arc::new(Mutex::new(Places {
            of_one_party,
            shared,
            taken: 0,
            sequence: 0,
            parties: BTreeMap::new(),
        })))
    }

    /// Waits for a place. Cancel safe.
    pub(crate) async fn acquire(&self, party: P) -> Turn<P> {
        let (granted, grant) = oneshot::channel();
        let ticket = lock(&self.0).enqueue(party.clone(), granted);
        let turn = Turn { turns: self.clone(), party, ticket };
        grant.await.expect("a request stays in its queue until it is granted or dropped");
        turn
    }
}

impl<P: Ord + Clone> Drop for Turn<P> {
    fn drop(&mut self) {
        lock(&self.turns.0).release(&self.party, self.ticket);
    }
}

impl<P: Ord> Places<P> {
    fn enqueue(&mut self, party: P, granted: oneshot::Sender<()>) -> u64 {
        self.sequence += 1;
        let ticket = self.sequence;
        let new = PartyQueue { taken: 0, served: ticket, waiting: VecDeque::new() };
        self.parties.entry(party).or_insert(new).waiting.push_back(WaitingTurn { ticket, granted });
        self.grant();
        ticket
    }

    fn release(&mut self, party: &P, ticket: u64) {
        let queue = self.parties.get_mut(party).expect("the party of a turn has a queue");
        if let Ok(position) = queue.waiting.binary_search_by_key(&ticket, |waiting| waiting.ticket) {
            queue.waiting.remove(position);
        } else {
            queue.taken -= 1;
            self.taken -= 1;
        }
        if queue.taken == 0 && queue.waiting.is_empty() {
            self.parties.remove(party);
        }
        self.grant();
    }

    fn grant(&mut self) {
        loop {
            let waiting = self.parties.values_mut().filter(|queue| !queue.waiting.is_empty());
            let Some(queue) = waiting.min_by_key(|queue| (queue.taken, queue.served)) else { return };
            let limit = if queue.taken == 0 { self.shared * OVERFLOW_FACTOR } else { self.shared };
            if self.taken >= limit || queue.taken >= self.of_one_party {
                return;
            }
            self.sequence += 1;
            self.taken += 1;
            queue.served = self.sequence;
            queue.taken += 1;
            let next = queue.waiting.pop_front().expect("the party is waiting");
            // Fails if the request is being dropped. Its turn then releases the place.
            let _ = next.granted.send(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    type Request = Pin<Box<dyn Future<Output = Turn<u8>>>>;

    fn granted(request: &mut Request) -> Option<Turn<u8>> {
        match request.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(turn) => Some(turn),
            Poll::Pending => None,
        }
    }

    fn request(turns: &Turns<u8>, party: u8) -> Request {
        let turns = turns.clone();
        Box::pin(async move { turns.acquire(party).await })
    }

    fn take_all(turns: &Turns<u8>, party: u8) -> Vec<Turn<u8>> {
        std::iter::from_fn(|| granted(&mut request(turns, party))).collect()
    }

    #[test]
    fn party_without_a_place_gets_one_although_the_others_have_taken_all() {
        let turns = Turns::new(2, 3);
        let held = Vec::from_iter((0..12).map(|party| take_all(&turns, party)));
        assert_eq!(Vec::from_iter(held.iter().map(Vec::len)), [2, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 0]);
        drop(held);
        assert!(lock(&turns.0).parties.is_empty());
        assert_eq!(lock(&turns.0).taken, 0);
    }

    #[test]
    fn free_place_goes_to_the_party_with_the_fewest() {
        let turns = Turns::new(4, 4);
        let mut of_flood = take_all(&turns, 0);
        let _of_other = take_all(&turns, 1);
        let mut waiting = [0, 1].map(|party| request(&turns, party));
        assert!(waiting.iter_mut().all(|one| granted(one).is_none()));
        of_flood.truncate(2);
        let second = granted(&mut waiting[1]);
        assert!(second.is_some() && granted(&mut waiting[0]).is_none());
    }

    #[test]
    fn request_that_is_dropped_after_its_grant_frees_the_place() {
        let turns = Turns::new(1, 1);
        let held = take_all(&turns, 0);
        let mut cancelled = request(&turns, 0);
        assert!(granted(&mut cancelled).is_none());
        drop(held);
        drop(cancelled);
        assert_eq!(take_all(&turns, 0).len(), 1);
    }
}
