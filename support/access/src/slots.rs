//! The limit of waiting requests. Each principal gets a part of it, and administrators have as many of their own.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::Subject;

/// A principal other than the administrators gets one of this many parts of an endpoint's limit.
pub const PRINCIPAL_PARTS: usize = 8;

/// The requests that an endpoint can have in progress.
#[derive(Debug)]
pub struct RequestSlots {
    part: usize,
    of_admins: Arc<Semaphore>,
    of_others: Arc<Semaphore>,
    by_principal: Mutex<BTreeMap<Option<String>, Arc<Semaphore>>>,
}

/// Counts a request until it is dropped.
#[derive(Debug)]
pub struct RequestSlot {
    _of_principal: Option<OwnedSemaphorePermit>,
    _of_all: OwnedSemaphorePermit,
}

impl RequestSlots {
    /// Divides a limit into [`PRINCIPAL_PARTS`].
    pub fn new(limit: usize) -> Self {
        Self::with_part(limit, limit / PRINCIPAL_PARTS)
    }

    /// Lets one principal occupy `part` slots.
    pub fn with_part(limit: usize, part: usize) -> Self {
        Self {
            part,
            of_admins: Arc::new(Semaphore::new(limit)),
            of_others: Arc::new(Semaphore::new(limit)),
            by_principal: Mutex::default(),
        }
    }

    /// Occupies a slot until the result is dropped, unless the client has none left.
    pub fn try_acquire(&self, subject: Subject) -> Option<RequestSlot> {
        let acquire = |slots: &Arc<Semaphore>| slots.clone().try_acquire_owned().ok();
        if subject.is_admin() {
            return Some(RequestSlot { _of_principal: None, _of_all: acquire(&self.of_admins)? });
        }
        let mut by_principal = lock(&self.by_principal);
        by_principal.retain(|_, own| own.available_permits() < self.part);
        let own =
            by_principal.entry(subject.principal).or_insert_with(|| Arc::new(Semaphore::new(self.part)));
        Some(RequestSlot { _of_principal: Some(acquire(own)?), _of_all: acquire(&self.of_others)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_requests_are_charged_to_their_principal() {
        let slots = RequestSlots::new(PRINCIPAL_PARTS);
        let acquire = |number: usize| slots.try_acquire(Subject::new("framework", Some(&number.to_string())));
        let first = acquire(0).unwrap();
        assert!(acquire(0).is_none());
        let _others: Vec<_> = (1..PRINCIPAL_PARTS).map(|number| acquire(number).unwrap()).collect();
        assert!(acquire(PRINCIPAL_PARTS).is_none());
        assert!(slots.try_acquire(Subject::ADMIN).is_some());
        drop(first);
        assert!(acquire(0).is_some());
    }
}
