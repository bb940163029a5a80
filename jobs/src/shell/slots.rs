//! The limit of waiting requests. Each principal gets a part of it, and administrators have as many of their own.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use access::Subject;
use libactor::sync::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::PRINCIPAL_PARTS;

#[derive(Debug)]
pub(super) struct RequestSlots {
    part: usize,
    of_admins: Arc<Semaphore>,
    of_others: Arc<Semaphore>,
    by_principal: Mutex<BTreeMap<Option<String>, Arc<Semaphore>>>,
}

impl RequestSlots {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            part: limit / PRINCIPAL_PARTS,
            of_admins: Arc::new(Semaphore::new(limit)),
            of_others: Arc::new(Semaphore::new(limit)),
            by_principal: Mutex::default(),
        }
    }

    /// Occupies a slot until the result is dropped, unless the client has none left.
    pub(super) fn try_acquire(&self, subject: Subject) -> Option<Vec<OwnedSemaphorePermit>> {
        let acquire = |slots: &Arc<Semaphore>| slots.clone().try_acquire_owned().ok();
        if subject.is_admin() {
            return Some(vec![acquire(&self.of_admins)?]);
        }
        let mut by_principal = lock(&self.by_principal);
        by_principal.retain(|_, own| own.available_permits() < self.part);
        let own =
            by_principal.entry(subject.principal).or_insert_with(|| Arc::new(Semaphore::new(self.part)));
        Some(vec![acquire(own)?, acquire(&self.of_others)?])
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
