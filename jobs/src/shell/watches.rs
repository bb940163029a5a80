//! The requests that wait for a change. A tick visits only those whose subject has changed, or whose time is over.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use libactor::{Time, Timers};

use crate::core::{EventId, Jobs};
use crate::http::Errand;
use crate::limits::MAX_WATCHES;

/// The change for which a request waits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum WatchSubject {
    Job(JobId),
    EventAfter(EventId),
}

/// A request that waits for an event, or for a change of its job.
pub(super) struct WaitingWatch {
    pub(super) errand: Errand,
    pub(super) since: Time,
}

impl WaitingWatch {
    fn subject(&self) -> Option<WatchSubject> {
        let timing = &self.errand.timing;
        let job = timing.watch.as_ref().map(|watch| WatchSubject::Job(watch.name.clone()));
        timing.after_event.map(WatchSubject::EventAfter).or(job)
    }
}

/// The waiting requests by serial numbers.
#[derive(Default)]
pub(super) struct WaitingWatches {
    watches: BTreeMap<u64, WaitingWatch>,
    by_subject: BTreeMap<WatchSubject, BTreeSet<u64>>,
    timeouts: Timers<u64>,
    last_serial: u64,
    /// The events whose successors are awaited. Requests that have seen an older event only wait for their timeouts.
    newest_events: BTreeSet<EventId>,
}

impl WaitingWatches {
    /// Adds a request that is answered at `due` unless its subject changes.
    pub(super) fn add(&mut self, jobs: &mut Jobs, watch: WaitingWatch, due: Time) {
        // A client that disconnects frees its permit at once, so at least half of these are abandoned.
        if self.watches.len() >= 2 * MAX_WATCHES {
            self.remove_abandoned();
        }
        self.last_serial += 1;
        if let Some(subject) = watch.subject() {
            match &subject {
                WatchSubject::Job(name) => jobs.revisions.watch(name),
                WatchSubject::EventAfter(_) => {
                    self.newest_events.insert(jobs.tables().events.last_id());
                }
            }
            self.by_subject.entry(subject).or_default().insert(self.last_serial);
        }
        self.timeouts.set(self.last_serial, due);
        self.watches.insert(self.last_serial, watch);
    }

    fn remove(&mut self, serial: u64) -> Option<WaitingWatch> {
        let watch = self.watches.remove(&serial)?;
        self.timeouts.cancel(&serial);
        if let Some(subject) = watch.subject()
            && self.by_subject.get_mut(&subject).is_some_and(|own| own.remove(&serial) && own.is_empty())
        {
            self.by_subject.remove(&subject);
        }
        Some(watch)
    }

    fn remove_abandoned(&mut self) {
        let abandoned = self.watches.iter().filter(|(_, watch)| watch.errand.is_abandoned());
        let serials: Vec<u64> = abandoned.map(|(serial, _)| *serial).collect();
        for serial in serials {
            self.remove(serial);
        }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.timeouts.next()
    }

    /// Removes and returns the requests that may be due.
    pub(super) fn take_affected(&mut self, jobs: &mut Jobs, now: Time) -> Vec<WaitingWatch> {
        let mut changed: Vec<_> = jobs.revisions.take_changed().into_iter().map(WatchSubject::Job).collect();
        let newest = jobs.tables().events.last_id();
        changed.extend(
            self.newest_events.iter().copied().filter(|id| *id != newest).map(WatchSubject::EventAfter),
        );
        self.newest_events.retain(|id| *id == newest);
        let mut serials: BTreeSet<u64> = std::iter::from_fn(|| self.timeouts.pop(now)).collect();
        serials.extend(changed.iter().filter_map(|subject| self.by_subject.get(subject)).flatten());
        serials.into_iter().filter_map(|serial| self.remove(serial)).collect()
    }

    pub(super) fn check(&self) {
        let mut by_subject: BTreeMap<WatchSubject, BTreeSet<u64>> = BTreeMap::new();
        for (serial, watch) in &self.watches {
            assert!(self.timeouts.is_set(serial), "each watch must have a timeout");
            if let Some(subject) = watch.subject() {
                by_subject.entry(subject).or_default().insert(*serial);
            }
        }
        assert_eq!(by_subject, self.by_subject, "each watch must be found by its subject");
    }
}
