//! The relation with one other host: the facts that each side needs, when to send them, and how far to trust them.

use std::collections::{BTreeMap, BTreeSet};

use libactor::Time;
use protocol::directory::ListedHost;
use protocol::serving::Serving;

use super::Output;
use super::announcement::{AnnouncedContainer, ClockEcho, HostAnnouncement};
use super::channel::PeerChannel;
use super::interest::{NetworkTopic, PeerInterest};
use super::limits::{
    DEADLY_SILENCE, HEARTBEAT, IDLE_HEARTBEAT, LEASE, MAX_SILENCE, PROBE_INTERVAL, RETRY_PERIOD, SUSPICION,
    TICK,
};
use super::local::LocalHost;

/// How far the instances of a peer can be trusted. Better states compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PeerStanding {
    /// The scheduler has given the host up, and this host agrees.
    Dead,
    /// The host is dead or cut off, or this host does not use its instances.
    Lost,
    /// The host's kernel responds, but its network process does not.
    Silent,
    Current,
}

/// Another host of the network.
#[derive(Debug)]
pub(super) struct PeerExchange {
    pub(super) listed: ListedHost,
    /// Whether the directory lists the peer's subnet as lost.
    pub(super) is_given_up: bool,
    /// Whether the peer's part of the view may have changed.
    pub(super) has_changed: bool,
    /// The start of the latest probe that the peer's kernel has answered.
    pub(super) responded_at: Option<Time>,
    channel: PeerChannel,
    topics: BTreeSet<NetworkTopic>,
    /// Absent while the hosts are unrelated, because the peer then does not report changes.
    containers: Option<Vec<AnnouncedContainer>>,
    /// Whether a round trip has confirmed the containers since the hosts became related.
    is_visible: bool,
    /// The interest that follows from the topics of both hosts.
    derived_interest: PeerInterest,
    /// The revision of the first view that no longer lets local containers connect to those of the peer.
    closing_revision: u64,
    /// Whether the peer has yet to confirm or withdraw the interest of its previous process.
    has_inherited_interest: bool,
    /// The interest that this host announces.
    own_interest: PeerInterest,
    /// The peer's interest in this host. It outlasts any silence, as the rules in the peer's kernel do.
    peer_interest: PeerInterest,
    standing: PeerStanding,
    /// The time from which this host has expected regular announcements.
    watched_since: Option<Time>,
    /// The time of the first announcement that still needs a reply.
    waiting_since: Option<Time>,
    probed_at: Time,
    sent_at: Time,
    sent_version: Option<u64>,
}

impl PeerExchange {
    pub(super) fn new(now: Time, listed: ListedHost) -> Self {
        let mut channel = PeerChannel::default();
        channel.request_round_trip(now);
        Self {
            listed,
            is_given_up: false,
            has_changed: false,
            responded_at: None,
            channel,
            topics: BTreeSet::new(),
            containers: None,
            is_visible: false,
            derived_interest: PeerInterest::Topics,
            closing_revision: 0,
            has_inherited_interest: false,
            own_interest: PeerInterest::Topics,
            peer_interest: PeerInterest::Topics,
            standing: PeerStanding::Lost,
            watched_since: None,
            waiting_since: None,
            probed_at: Time::default(),
            sent_at: Time::default(),
            sent_version: None,
        }
    }

    pub(super) fn is_dead(&self) -> bool {
        self.standing == PeerStanding::Dead
    }

    pub(super) fn is_synchronized(&self) -> bool {
        self.channel.is_synchronized()
    }

    /// Reports whether either host needs the containers of the other. Both then exchange their lists, because the
    /// receiver of a connection checks its sender too.
    pub(super) fn is_related(&self) -> bool {
        self.own_interest.max(self.peer_interest) > PeerInterest::Topics
    }

    pub(super) fn topics(&self) -> &BTreeSet<NetworkTopic> {
        &self.topics
    }

    /// Returns the containers as far as they can be trusted, and concern this host.
    pub(super) fn containers(&self, local: &LocalHost) -> Vec<AnnouncedContainer> {
        let trusted = |container: AnnouncedContainer| {
            let is_used = container
                .service
                .is_some_and(|tag| local.interests.contains_key(&NetworkTopic::Service(tag)));
            if !is_used || self.standing <= PeerStanding::Lost {
                // It retains its team, because it may still be the client of others.
                AnnouncedContainer { service: None, serving: Serving::NotReady, ..container }
            } else if self.standing == PeerStanding::Silent {
                AnnouncedContainer { serving: container.serving.min(Serving::Unconfirmed), ..container }
            } else {
                container
            }
        };
        self.containers
            .iter()
            .filter(|_| self.is_visible && !self.is_dead())
            .flatten()
            .cloned()
            .map(trusted)
            .collect()
    }

    /// Derives this host's interest from the peer's topics, and returns whether the interest has grown.
    pub(super) fn reconsider(&mut self, now: Time, local: &LocalHost) -> bool {
        let previous = self.own_interest;
        self.derive_interest(local);
        self.set_interests(now, local, self.peer_interest);
        self.has_changed = true;
        self.own_interest > previous
    }

    /// Returns the revision that the kernel must reach before this host may withdraw its interest.
    pub(super) fn awaited_revision(&self, local: &LocalHost) -> Option<u64> {
        (self.closing_revision > local.applied_revision).then_some(self.closing_revision)
    }

    fn derive_interest(&mut self, local: &LocalHost) {
        let interest = local.interest_in(&self.listed, &self.topics);
        if interest == PeerInterest::Topics && interest < self.derived_interest {
            self.closing_revision = local.published_revision + 1;
        }
        self.derived_interest = interest;
    }

    fn set_interests(&mut self, now: Time, local: &LocalHost, of_peer: PeerInterest) {
        // A host accepts the packets of unknown containers, so the relation must outlast the rules in the sender's kernel.
        let own = if self.awaited_revision(local).is_some() || self.has_inherited_interest {
            self.derived_interest.max(PeerInterest::Containers)
        } else {
            self.derived_interest
        };
        let was_related = self.is_related();
        if own != self.own_interest {
            self.channel.request_round_trip(now);
        }
        self.own_interest = own;
        self.peer_interest = of_peer;
        if !self.is_related() {
            self.containers = None;
        } else if !was_related && self.containers.is_none() {
            self.channel.request_list(now);
        }
        let is_visible = self.is_related() && (self.is_visible || self.is_synchronized());
        self.has_changed |= is_visible != self.is_visible;
        self.is_visible = is_visible;
    }

    /// Handles an authentic announcement. Returns the previous topics if it has completed a list.
    pub(super) fn receive(
        &mut self,
        now: Time,
        local: &LocalHost,
        message: HostAnnouncement,
        may_reply: bool,
        out: &mut Vec<Output>,
    ) -> Option<BTreeSet<NetworkTopic>> {
        let Some(echo) = message.echo.filter(|echo| echo.reading.run == local.run) else {
            // This may be a replay, so it changes nothing. A living peer answers the reply with a valid echo.
            let announcement = HostAnnouncement {
                echo: Some(ClockEcho { reading: message.sent, held_nanos: None }),
                acknowledged: None,
                wants_reply: true,
                ..self.channel.header(now, local, self.own_interest)
            };
            out.push(Output::Send { to: self.listed.subnet, announcement });
            return None;
        };
        if self.channel.is_outdated(now, &message, echo) {
            return None;
        }
        // A new process cannot derive its interest before it has both lists, and its kernel still has the old rules.
        let is_informed = message.version.is_some() && message.acknowledged.is_some();
        let peer_interest =
            if is_informed { message.interest } else { message.interest.max(self.peer_interest) };
        // A new process learns from the interest of its peers which of them the old rules may concern, and stays related
        // to these peers until it has applied its first view.
        self.has_inherited_interest =
            message.interest == PeerInterest::Topics && peer_interest > PeerInterest::Topics;
        if message.interest > PeerInterest::Topics {
            self.closing_revision = self.closing_revision.max(1);
        }
        let wants_reply = message.wants_reply;
        let mut previous_topics = None;
        if let Some(listing) = self.channel.receive(now, message, echo) {
            // A host speaks only for its own addresses, which also bounds the list.
            let own = listing.containers.into_iter().filter(|one| self.listed.subnet.contains(&one.address));
            let by_address: BTreeMap<_, _> = own.map(|container| (container.address, container)).collect();
            self.containers = Some(by_address.into_values().collect());
            previous_topics = Some(std::mem::replace(&mut self.topics, listing.topics));
            self.derive_interest(local);
            self.has_changed = true;
        }
        self.set_interests(now, local, peer_interest);
        self.judge(now, false);
        self.waiting_since = None;
        if may_reply && (wants_reply || previous_topics.is_some() || self.has_unsent_request()) {
            self.send(now, local, self.has_unsent_request(), out);
        }
        previous_topics
    }

    /// Updates the standing.
    pub(super) fn judge(&mut self, now: Time, may_demote: bool) {
        let is_used = self.own_interest == PeerInterest::Instances;
        let is_watched = is_used || self.is_given_up || self.peer_interest == PeerInterest::Instances;
        self.watched_since = is_watched.then(|| self.watched_since.unwrap_or(now));
        let standing = match self.channel.confirmed_at().filter(|_| is_used).map(|at| now.since(at)) {
            Some(age) if age < LEASE => PeerStanding::Current,
            // A host that was lost may have rebooted, so only an announcement brings it back.
            Some(age)
                if age < MAX_SILENCE
                    && self.standing > PeerStanding::Lost
                    && self.responded_at.is_some_and(|at| now.since(at) < LEASE) =>
            {
                PeerStanding::Silent
            }
            Some(_) | None if self.dead_at().is_some_and(|at| now >= at) => PeerStanding::Dead,
            Some(_) | None => PeerStanding::Lost,
        };
        let is_postponed =
            standing < self.standing && !may_demote && (is_used || standing == PeerStanding::Dead);
        if standing == self.standing || is_postponed {
            return;
        }
        if is_used || self.is_dead() || standing == PeerStanding::Dead {
            tracing::info!(host = %self.listed.address, ?standing, "standing of a host changed");
        }
        self.standing = standing;
        self.has_changed = true;
    }

    /// Returns the time from which this host agrees with the scheduler that the peer has died.
    fn dead_at(&self) -> Option<Time> {
        let watched_since = self.watched_since.filter(|_| self.is_given_up)?;
        Some(self.channel.confirmed_at().map_or(watched_since, |at| at.max(watched_since) + DEADLY_SILENCE))
    }

    /// Returns the time from which an announcement of the peer is overdue.
    fn suspect_at(&self) -> Option<Time> {
        let confirmed_at = self.channel.confirmed_at()?;
        if self.own_interest == PeerInterest::Instances {
            return Some(confirmed_at + SUSPICION);
        }
        self.is_given_up.then_some(confirmed_at + IDLE_HEARTBEAT)
    }

    fn is_suspect(&self, now: Time) -> bool {
        self.suspect_at().is_some_and(|at| now >= at)
    }

    fn has_unsent_request(&self) -> bool {
        self.sent_at < self.channel.requested_at()
    }

    /// Returns the oldest version of this host's list that suffices for the peer.
    fn owed_version(&self, local: &LocalHost) -> Option<u64> {
        if self.is_related() { local.version } else { local.topics_version }
    }

    fn needs_reply(&self, now: Time, local: &LocalHost) -> bool {
        !self.is_synchronized() || self.channel.lacks(self.owed_version(local)) || self.is_suspect(now)
    }

    /// Returns the time of the next announcement. Absent if the hosts have nothing to exchange.
    fn send_at(&self, now: Time, local: &LocalHost) -> Option<Time> {
        if self.has_unsent_request() || self.sent_version < self.owed_version(local) {
            return Some(now);
        }
        let is_recent = |at: Time| now.since(at) < RETRY_PERIOD;
        let interval = if self.needs_reply(now, local) {
            if self.waiting_since.is_none_or(is_recent) { TICK } else { IDLE_HEARTBEAT }
        } else if self.peer_interest == PeerInterest::Instances
            && self.channel.received_at().is_some_and(is_recent)
        {
            HEARTBEAT
        } else if self.own_interest.max(self.peer_interest) == PeerInterest::Instances {
            IDLE_HEARTBEAT
        } else {
            return None;
        };
        Some(self.sent_at + interval)
    }

    /// Returns the time from which [`Self::judge`] or [`Self::contact`] may have work.
    pub(super) fn deadline(&self, now: Time, local: &LocalHost) -> Option<Time> {
        let suspect_at = self.suspect_at().filter(|at| *at > now || self.standing > PeerStanding::Lost);
        let dead_at = self.dead_at().filter(|_| !self.is_dead());
        [self.send_at(now, local), suspect_at, dead_at].into_iter().flatten().min()
    }

    /// Sends the announcements and the probe that are due.
    pub(super) fn contact(&mut self, now: Time, local: &LocalHost, out: &mut Vec<Output>) {
        if self.is_suspect(now)
            && self.standing > PeerStanding::Lost
            && now.since(self.probed_at) >= PROBE_INTERVAL
        {
            self.probed_at = now;
            out.push(Output::Probe { host: self.listed.subnet, address: self.listed.address, at: now });
        }
        if self.send_at(now, local).is_some_and(|at| now >= at) {
            self.send(now, local, self.needs_reply(now, local), out);
        }
    }

    fn send(&mut self, now: Time, local: &LocalHost, wants_reply: bool, out: &mut Vec<Output>) {
        self.sent_at = now.max(self.channel.requested_at());
        self.sent_version = local.version;
        self.waiting_since = wants_reply.then(|| self.waiting_since.unwrap_or(now));
        let to = self.listed.subnet;
        let header = self.channel.header(now, local, self.own_interest);
        if !self.channel.lacks(local.version) {
            return out.push(Output::Send { to, announcement: HostAnnouncement { wants_reply, ..header } });
        }
        for page in &local.pages {
            let wants_reply = wants_reply && page.number + 1 == page.count;
            let announcement = HostAnnouncement { wants_reply, page: Some(page.clone()), ..header };
            out.push(Output::Send { to, announcement });
        }
    }

    pub(super) fn check(&self) {
        let is_own = |container: &AnnouncedContainer| self.listed.subnet.contains(&container.address);
        assert!(self.containers.iter().flatten().all(is_own), "a peer must speak only for its subnet");
        assert!(
            self.standing <= PeerStanding::Lost || self.channel.confirmed_at().is_some(),
            "trust must rest on a report"
        );
        assert!(
            self.is_related() || self.containers.is_none(),
            "a list must be dropped when its updates end"
        );
        assert!(!self.is_visible || self.containers.is_some(), "a visible peer must have a list");
        self.channel.check();
    }
}
