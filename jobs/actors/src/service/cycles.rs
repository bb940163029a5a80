//! Finds handlers that await one another.
//!
//! A handler whose call takes long asks the receiver's task which calls the receiver's running handler awaits, and follows
//! those. If it returns to its own call, the actors wait in a cycle. That also finds a cycle that several independent
//! requests have formed, and costs a quick call nothing. The answers are from different moments, so only a cycle that two
//! searches in a row have found is certain. The receiver's task then refuses the call, unless its handler has started. At
//! least one call of each cycle has not, because an actor runs one handler at a time.
//!
//! Source: edge chasing (Chandy, Misra and Haas, 1983).

use std::collections::BTreeMap;
use std::sync::Mutex;

use libactor::sync::lock;

use super::limits::MAX_TRACED_CALLS;
use super::messages::AwaitedCall;
use super::records::ActorAddress;

/// A handler that makes a call.
#[derive(Clone, Debug)]
pub(super) struct CallingHandler {
    pub(super) actor: ActorAddress,
    /// The ID of the request that it handles.
    pub(super) request_id: String,
}

struct HandlerWait {
    request_id: String,
    call: AwaitedCall,
}

/// The open calls of the handlers of a task, by their callers and their numbers within the client.
#[derive(Default)]
pub(super) struct HandlerWaits(Mutex<BTreeMap<(ActorAddress, u64), HandlerWait>>);

/// Lists a call in [`HandlerWaits`] until it is dropped.
pub(super) struct ListedWait<'a> {
    waits: &'a HandlerWaits,
    key: (ActorAddress, u64),
}

impl Drop for ListedWait<'_> {
    fn drop(&mut self) {
        lock(&self.waits.0).remove(&self.key);
    }
}

impl HandlerWaits {
    pub(super) fn add(&self, caller: &CallingHandler, number: u64, call: AwaitedCall) -> ListedWait<'_> {
        let key = (caller.actor.clone(), number);
        lock(&self.0).insert(key.clone(), HandlerWait { request_id: caller.request_id.clone(), call });
        ListedWait { waits: self, key }
    }

    /// Returns the first calls that the handler of a request awaits.
    pub(super) fn of(&self, actor: &ActorAddress, request_id: &str) -> Vec<AwaitedCall> {
        let waits = lock(&self.0);
        let of_actor = waits.range((actor.clone(), 0)..=(actor.clone(), u64::MAX)).map(|(_, wait)| wait);
        let of_request = of_actor.filter(|wait| wait.request_id == request_id);
        of_request.take(MAX_TRACED_CALLS).map(|wait| wait.call.clone()).collect()
    }
}

/// A search for the calls that lead from one call back to it. It follows the shortest paths first.
pub(super) struct CycleSearch {
    /// The calls that were found, each with the position of the call that has led to it.
    found: Vec<(AwaitedCall, usize)>,
    traced: usize,
}

impl CycleSearch {
    pub(super) fn new(start: AwaitedCall) -> Self {
        Self { found: vec![(start, 0)], traced: 0 }
    }

    /// Returns the call to trace next, unless the search has ended without a cycle.
    pub(super) fn next_call(&self) -> Option<AwaitedCall> {
        self.found.get(self.traced).map(|(call, _)| call.clone())
    }

    /// Takes the calls for which [`Self::next_call`] waits. Returns the cycle if they close it.
    pub(super) fn follow(&mut self, awaited: Vec<AwaitedCall>) -> Option<Vec<AwaitedCall>> {
        let mut position = self.traced;
        self.traced += 1;
        if awaited.contains(&self.found[0].0) {
            let mut cycle = vec![self.found[position].0.clone()];
            while position > 0 {
                position = self.found[position].1;
                cycle.insert(0, self.found[position].0.clone());
            }
            return Some(cycle);
        }
        for call in awaited {
            if self.found.len() < MAX_TRACED_CALLS && self.found.iter().all(|(known, _)| *known != call) {
                self.found.push((call, position));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::records::RequestId;

    /// Searches from the call 0. Each pair is a call, and one for which it waits.
    fn search(waits: &[(u64, u64)]) -> Option<Vec<u64>> {
        let call =
            |number| AwaitedCall { to: ActorAddress::new("Peer", "a"), id: RequestId { session: 1, number } };
        let mut search = CycleSearch::new(call(0));
        loop {
            let traced = search.next_call()?.id.number;
            let awaited = waits.iter().filter(|(from, _)| *from == traced).map(|(_, to)| call(*to));
            if let Some(cycle) = search.follow(awaited.collect()) {
                return Some(cycle.iter().map(|call| call.id.number).collect());
            }
        }
    }

    #[test]
    fn only_a_cycle_with_the_own_call_is_found() {
        assert_eq!(search(&[(0, 1), (0, 2), (1, 4), (2, 3), (3, 0)]), Some(vec![0, 2, 3]));
        assert_eq!(search(&[(0, 1), (0, 2), (1, 3), (2, 3)]), None);
        assert_eq!(search(&[(0, 1), (1, 2), (2, 1)]), None);
    }
}
