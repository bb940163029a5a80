//! Delivers lists between this host and one peer, although datagrams are lost, reordered and replayed.

use std::collections::BTreeMap;
use std::time::Duration;

use libactor::Time;

use super::announcement::{ClockEcho, ClockReading, HostAnnouncement, HostListing, ListingPage};
use super::interest::PeerInterest;
use super::limits::MAX_PAGES;
use super::local::LocalHost;

/// The exchange with one process of a peer.
#[derive(Debug)]
struct PeerRun {
    /// The peer's clock in its newest announcement.
    reading: ClockReading,
    received_at: Time,
    /// The newest version that the peer has named.
    version: Option<u64>,
    /// The pages of that version, until all have arrived.
    pages: BTreeMap<usize, HostListing>,
    /// The newest version whose pages have all arrived.
    complete: Option<u64>,
    /// The version of this host's list that the peer has.
    acknowledged: Option<u64>,
}

/// The progress of the delivery in both directions.
#[derive(Debug, Default)]
pub(super) struct PeerChannel {
    run: Option<PeerRun>,
    /// The latest time at which the peer's list is known to have been the last complete one.
    confirmed_at: Option<Time>,
    /// The time of the last request for a round trip. All earlier announcements have an earlier reading.
    requested_at: Time,
    /// Whether the peer has confirmed its list after it has received that request.
    is_answered: bool,
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl PeerChannel {
    pub(super) fn confirmed_at(&self) -> Option<Time> {
        self.confirmed_at
    }

    pub(super) fn received_at(&self) -> Option<Time> {
        self.run.as_ref().map(|run| run.received_at)
    }

    pub(super) fn requested_at(&self) -> Time {
        self.requested_at
    }

    /// Reports whether the peer has answered the last request, and no part of its list is missing.
    pub(super) fn is_synchronized(&self) -> bool {
        self.is_answered && self.run.as_ref().is_some_and(PeerRun::is_complete)
    }

    /// Reports whether the peer has only a list of this host that is older than this version.
    pub(super) fn lacks(&self, version: Option<u64>) -> bool {
        self.run.as_ref().is_some_and(|run| run.acknowledged < version)
    }

    pub(super) fn request_round_trip(&mut self, now: Time) {
        self.requested_at = self.requested_at.max(now) + Duration::from_nanos(1);
        self.is_answered = false;
    }

    /// Withdraws the acknowledgement of the peer's list, so that the peer sends the list again.
    pub(super) fn request_list(&mut self, now: Time) {
        self.request_round_trip(now);
        if let Some(run) = &mut self.run {
            run.complete = None;
        }
    }

    pub(super) fn is_outdated(&self, now: Time, message: &HostAnnouncement, echo: ClockEcho) -> bool {
        match &self.run {
            Some(run) if run.reading.run == message.sent.run => {
                message.sent.nanos < run.reading.nanos || message.version < run.version
            }
            Some(_) | None => Some(echo.sent_after(now)) <= self.confirmed_at,
        }
    }

    /// Returns the peer's list if this announcement has its last missing page.
    pub(super) fn receive(
        &mut self,
        now: Time,
        message: HostAnnouncement,
        echo: ClockEcho,
    ) -> Option<HostListing> {
        if self.run.take_if(|run| run.reading.run != message.sent.run).is_some() {
            // The announcement may be a late one of an earlier process, and no heartbeat might follow to correct that.
            self.request_round_trip(now);
        }
        let run = self.run.get_or_insert_with(|| PeerRun::new(now, message.sent));
        let completed = run.receive(now, message);
        // The reply to a possible replay is also sent right after a stall, when the peer's list may be outdated.
        if run.is_complete() && echo.held_nanos.is_some() {
            self.confirmed_at = self.confirmed_at.max(Some(echo.sent_after(now)));
            self.is_answered |= Time::from_nanos(echo.reading.nanos) >= self.requested_at;
        }
        completed
    }

    /// Returns an announcement without a page, which requests no reply.
    pub(super) fn header(&self, now: Time, local: &LocalHost, interest: PeerInterest) -> HostAnnouncement {
        // Unlike `as_nanos`, a difference does not jump when the host's clock is set.
        let steady = now.max(self.requested_at).since(Time::default());
        let echo = |run: &PeerRun| ClockEcho {
            reading: run.reading,
            held_nanos: Some(nanos(now.since(run.received_at))),
        };
        HostAnnouncement {
            sent: ClockReading { run: local.run, nanos: nanos(steady) },
            echo: self.run.as_ref().map(echo),
            version: local.version,
            acknowledged: self.run.as_ref().and_then(|run| run.complete),
            interest,
            wants_reply: false,
            page: None,
        }
    }

    pub(super) fn check(&self) {
        assert!(self.run.as_ref().is_none_or(|run| run.pages.len() <= MAX_PAGES), "pages must be bounded");
    }
}

impl PeerRun {
    fn new(now: Time, reading: ClockReading) -> Self {
        Self {
            reading,
            received_at: now,
            version: None,
            pages: BTreeMap::new(),
            complete: None,
            acknowledged: None,
        }
    }

    fn is_complete(&self) -> bool {
        self.complete.is_some() && self.complete == self.version
    }

    fn receive(&mut self, now: Time, message: HostAnnouncement) -> Option<HostListing> {
        if message.sent != self.reading {
            self.reading = message.sent;
            self.received_at = now;
        }
        self.acknowledged = message.acknowledged;
        if message.version != self.version {
            self.version = message.version;
            self.pages.clear();
        }
        let ListingPage { number, count, part } = message.page?;
        if self.complete == self.version || number >= count || count > MAX_PAGES {
            return None;
        }
        self.pages.insert(number, part);
        if self.pages.len() < count {
            return None;
        }
        self.complete = self.version;
        let mut whole = HostListing::default();
        for part in std::mem::take(&mut self.pages).into_values() {
            whole.topics.extend(part.topics);
            whole.containers.extend(part.containers);
        }
        Some(whole)
    }
}
