//! The exchange with one other host.

use std::collections::BTreeMap;

use libactor::Time;
use protocol::directory::ListedHost;
use protocol::serving::Serving;

use super::Output;
use super::announcement::{AnnouncedContainer, ClockReading, ContainerPage, HostAnnouncement};
use super::limits::{
    DEADLY_SILENCE, HEARTBEAT, IDLE_HEARTBEAT, LEASE, MAX_PAGES, MAX_SILENCE, PROBE_INTERVAL, RETRY_PERIOD,
    SUSPICION, TICK,
};
use super::local::LocalHost;

/// How far the last list of a peer can be trusted. Better states compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PeerStanding {
    /// The host has been lost for longer than an idle host pauses between announcements.
    Dead,
    /// The host is dead, or cut off.
    Lost,
    /// The host's kernel responds, but its network process does not.
    Silent,
    Current,
}

/// The exchange with one process of a peer.
#[derive(Debug)]
struct PeerRun {
    /// The peer's clock in its newest announcement.
    reading: ClockReading,
    received_at: Time,
    /// The newest version that the peer has named.
    version: Option<u64>,
    /// The pages of that version, until all have arrived.
    pages: BTreeMap<usize, Vec<AnnouncedContainer>>,
    /// The newest version whose pages have all arrived.
    complete: Option<u64>,
    /// The version of this host's containers that the peer has.
    acknowledged: Option<u64>,
}

/// Another host of the network.
#[derive(Debug)]
pub(super) struct PeerExchange {
    pub(super) listed: ListedHost,
    added_at: Time,
    run: Option<PeerRun>,
    containers: Vec<AnnouncedContainer>,
    standing: PeerStanding,
    /// The latest time at which the containers are known to have been as listed.
    confirmed_at: Option<Time>,
    /// The start of the latest probe that the peer's kernel has answered.
    pub(super) responded_at: Option<Time>,
    probed_at: Time,
    sent_at: Time,
    sent_version: Option<u64>,
}

impl PeerExchange {
    pub(super) fn new(now: Time, listed: ListedHost) -> Self {
        Self {
            listed,
            added_at: now,
            run: None,
            containers: Vec::new(),
            standing: PeerStanding::Lost,
            confirmed_at: None,
            responded_at: None,
            probed_at: Time::default(),
            sent_at: Time::default(),
            sent_version: None,
        }
    }

    pub(super) fn is_dead(&self) -> bool {
        self.standing == PeerStanding::Dead
    }

    pub(super) fn has_reported(&self) -> bool {
        self.confirmed_at.is_some()
    }

    /// Returns the containers as far as they can be trusted.
    pub(super) fn containers(&self) -> impl Iterator<Item = AnnouncedContainer> {
        self.containers.iter().cloned().map(|container| match self.standing {
            PeerStanding::Current => container,
            PeerStanding::Silent => {
                AnnouncedContainer { serving: container.serving.min(Serving::Unconfirmed), ..container }
            }
            // They retain their team, because they may still be the clients of others.
            PeerStanding::Lost | PeerStanding::Dead => AnnouncedContainer { service: None, ..container },
        })
    }

    /// Handles an authentic announcement, and returns whether it has completed a new list of containers.
    pub(super) fn receive(
        &mut self,
        now: Time,
        local: &LocalHost,
        message: HostAnnouncement,
        may_reply: bool,
        out: &mut Vec<Output>,
    ) -> bool {
        let echo = message.echo.filter(|echo| echo.run == local.run);
        let Some(sent_after) = echo.map(|echo| Time::from_nanos(echo.nanos).min(now)) else {
            // This may be a replay, so it changes nothing. A living peer answers the reply with a valid echo.
            let announcement = HostAnnouncement {
                echo: Some(message.sent),
                acknowledged: None,
                ..self.announcement(now, local, true)
            };
            out.push(Output::Send { to: self.listed.subnet, announcement });
            return false;
        };
        if self.is_outdated(&message, sent_after) {
            return false;
        }
        self.run.take_if(|run| run.reading.run != message.sent.run);
        let run = self.run.get_or_insert_with(|| PeerRun::new(now, message.sent));
        let wants_reply = message.wants_reply;
        let completed = run.receive(now, message);
        if run.complete.is_some() && run.complete == run.version {
            self.confirmed_at = self.confirmed_at.max(Some(sent_after));
        }
        if may_reply && (wants_reply || completed.is_some()) {
            self.send(now, local, false, out);
        }
        let Some(containers) = completed else { return false };
        // A host speaks only for its own addresses, which also bounds the list.
        let own = containers.into_iter().filter(|container| self.listed.subnet.contains(&container.address));
        let by_address: BTreeMap<_, _> = own.map(|container| (container.address, container)).collect();
        self.containers = by_address.into_values().collect();
        true
    }

    fn is_outdated(&self, message: &HostAnnouncement, sent_after: Time) -> bool {
        match &self.run {
            Some(run) if run.reading.run == message.sent.run => {
                message.sent.nanos < run.reading.nanos || message.version < run.version
            }
            Some(_) | None => Some(sent_after) <= self.confirmed_at,
        }
    }

    /// Updates the standing, and returns whether that affects the view.
    pub(super) fn judge(&mut self, now: Time, may_demote: bool) -> bool {
        let standing = match self.confirmed_at.map(|at| now.since(at)) {
            Some(age) if age < LEASE => PeerStanding::Current,
            Some(age) if age < MAX_SILENCE && self.responded_at.is_some_and(|at| now.since(at) < LEASE) => {
                // A host that was lost may have rebooted, so only an announcement brings it back.
                self.standing.min(PeerStanding::Silent)
            }
            Some(age) if age >= DEADLY_SILENCE => PeerStanding::Dead,
            Some(_) | None => PeerStanding::Lost,
        };
        if standing == self.standing || (standing < self.standing && !may_demote) {
            return false;
        }
        let matters = self.has_instances() || self.is_dead() || standing == PeerStanding::Dead;
        self.standing = standing;
        if matters {
            tracing::info!(host = %self.listed.address, ?standing, "standing of a host changed");
        }
        matters
    }

    fn has_instances(&self) -> bool {
        self.containers.iter().any(|container| container.service.is_some())
    }

    /// Sends the announcements and the probe that are due.
    pub(super) fn contact(&mut self, now: Time, local: &LocalHost, out: &mut Vec<Output>) {
        let is_suspect =
            self.confirmed_at.is_none_or(|at| now.since(at) >= SUSPICION && self.has_instances());
        if is_suspect && self.standing > PeerStanding::Lost && now.since(self.probed_at) >= PROBE_INTERVAL {
            self.probed_at = now;
            out.push(Output::Probe { host: self.listed.subnet, address: self.listed.address, at: now });
        }
        let last_sign = self.run.as_ref().map_or(self.added_at, |run| run.received_at);
        let is_responsive = now.since(last_sign) < RETRY_PERIOD;
        let interval = if is_responsive && (is_suspect || self.lacks_version(local)) {
            TICK
        } else if is_responsive && local.has_instances() {
            HEARTBEAT
        } else {
            IDLE_HEARTBEAT
        };
        if now.since(self.sent_at) >= interval || self.sent_version != local.version {
            self.send(now, local, is_suspect || self.lacks_version(local), out);
        }
    }

    fn lacks_version(&self, local: &LocalHost) -> bool {
        self.run.as_ref().is_some_and(|run| run.acknowledged < local.version)
    }

    fn send(&mut self, now: Time, local: &LocalHost, wants_reply: bool, out: &mut Vec<Output>) {
        self.sent_at = now;
        self.sent_version = local.version;
        let to = self.listed.subnet;
        if !self.lacks_version(local) {
            return out.push(Output::Send { to, announcement: self.announcement(now, local, wants_reply) });
        }
        for page in &local.pages {
            let header = self.announcement(now, local, wants_reply && page.number + 1 == page.count);
            out.push(Output::Send {
                to,
                announcement: HostAnnouncement { page: Some(page.clone()), ..header },
            });
        }
    }

    fn announcement(&self, now: Time, local: &LocalHost, wants_reply: bool) -> HostAnnouncement {
        HostAnnouncement {
            sent: ClockReading { run: local.run, nanos: now.as_nanos() },
            echo: self.run.as_ref().map(|run| run.echo(now)),
            version: local.version,
            acknowledged: self.run.as_ref().and_then(|run| run.complete),
            wants_reply,
            page: None,
        }
    }

    pub(super) fn check(&self) {
        let is_own = |container: &AnnouncedContainer| self.listed.subnet.contains(&container.address);
        assert!(self.containers.iter().all(is_own), "a peer must speak only for its subnet");
        assert!(self.standing == PeerStanding::Lost || self.has_reported(), "trust must rest on a report");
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

    fn echo(&self, now: Time) -> ClockReading {
        let held = now.as_nanos().saturating_sub(self.received_at.as_nanos());
        ClockReading { run: self.reading.run, nanos: self.reading.nanos.saturating_add(held) }
    }

    /// Returns the peer's containers if this announcement has their last missing page.
    fn receive(&mut self, now: Time, message: HostAnnouncement) -> Option<Vec<AnnouncedContainer>> {
        if message.sent != self.reading {
            self.reading = message.sent;
            self.received_at = now;
        }
        self.acknowledged = message.acknowledged;
        if message.version != self.version {
            self.version = message.version;
            self.pages.clear();
        }
        let ContainerPage { number, count, containers } = message.page?;
        if self.complete == self.version || number >= count || count > MAX_PAGES {
            return None;
        }
        self.pages.insert(number, containers);
        if self.pages.len() < count {
            return None;
        }
        self.complete = self.version;
        Some(std::mem::take(&mut self.pages).into_values().flatten().collect())
    }
}
