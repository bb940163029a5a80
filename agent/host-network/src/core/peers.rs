//! All other hosts, with the indexes by which an event reaches only the hosts that it concerns.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use ipnet::Ipv4Net;
use libactor::{Time, Timers};

use super::Output;
use super::announcement::{AnnouncedContainer, HostAnnouncement};
use super::catalog::NameCatalog;
use super::interest::NetworkTopic;
use super::limits::SWEEP_HOSTS;
use super::local::LocalHost;
use super::peer::PeerExchange;

/// The other hosts by their subnets.
#[derive(Debug, Default)]
pub(super) struct PeerTable {
    all: BTreeMap<Ipv4Net, PeerExchange>,
    by_topic: BTreeSet<(NetworkTopic, Ipv4Net)>,
    /// The related peers, with their parts of the view.
    related: BTreeMap<Ipv4Net, Vec<AnnouncedContainer>>,
    dead: BTreeSet<Ipv4Net>,
    /// The peers that stay related until this host's kernel has newer rules.
    awaiting_kernel: BTreeSet<Ipv4Net>,
    /// A peer with which there is nothing to exchange has no timer.
    timers: Timers<Ipv4Net>,
    /// The last peer of the sweep, which contacts all peers in portions.
    swept: Ipv4Net,
    /// The number of peers that remain in the sweep.
    unswept: usize,
    /// Whether the containers or the dead hosts differ from the published view, or a peer waits for the next view.
    pub(super) has_changed: bool,
    /// The number of times that a peer was handled.
    #[cfg(test)]
    pub(super) visits: usize,
}

impl PeerTable {
    pub(super) fn new(now: Time, catalog: &NameCatalog) -> Self {
        let all = catalog.peers().map(|host| (host.subnet, PeerExchange::new(now, host.clone()))).collect();
        // Each host starts at another place, so that no peer is contacted by all at once.
        let mut table = Self { all, swept: catalog.own.subnet, ..Self::default() };
        table.set_directory(now, catalog);
        table.start_sweep();
        table
    }

    pub(super) fn containers(&self) -> impl Iterator<Item = AnnouncedContainer> {
        self.related.values().flatten().cloned()
    }

    pub(super) fn dead(&self) -> &BTreeSet<Ipv4Net> {
        &self.dead
    }

    pub(super) fn is_sweeping(&self) -> bool {
        self.unswept > 0
    }

    pub(super) fn is_synchronized(&self, host: Ipv4Net) -> bool {
        self.all.get(&host).is_none_or(PeerExchange::is_synchronized)
    }

    pub(super) fn set_directory(&mut self, now: Time, catalog: &NameCatalog) {
        let listed: BTreeMap<_, _> = catalog.peers().map(|host| (host.subnet, host)).collect();
        self.all.retain(|subnet, peer| {
            let remains = listed.get(subnet) == Some(&&peer.listed);
            if !remains {
                for topic in peer.topics() {
                    self.by_topic.remove(&(*topic, *subnet));
                }
                self.related.remove(subnet);
                self.dead.remove(subnet);
                self.awaiting_kernel.remove(subnet);
                self.timers.cancel(subnet);
            }
            remains
        });
        for (subnet, host) in listed {
            let peer = self.all.entry(subnet).or_insert_with(|| {
                self.timers.set(subnet, now);
                // The new peer must not take the turn of another one.
                self.unswept += usize::from(self.unswept > 0);
                PeerExchange::new(now, host.clone())
            });
            let is_given_up = catalog.directory.lost_subnets.contains(&subnet);
            if peer.is_given_up != is_given_up {
                peer.is_given_up = is_given_up;
                peer.judge(now, false);
                self.timers.set(subnet, now);
            }
        }
    }

    /// Changes a peer, and updates its timer and its part of the view.
    fn visit<T>(
        &mut self,
        now: Time,
        local: &LocalHost,
        host: Ipv4Net,
        change: impl FnOnce(&mut PeerExchange) -> T,
    ) -> Option<T> {
        #[cfg(test)]
        {
            self.visits += 1;
        }
        let peer = self.all.get_mut(&host)?;
        let result = change(peer);
        if let Some(deadline) = peer.deadline(now, local) {
            self.timers.set(host, deadline);
        } else {
            self.timers.cancel(&host);
        }
        self.has_changed |= if peer.is_dead() { self.dead.insert(host) } else { self.dead.remove(&host) };
        if let Some(revision) = peer.awaited_revision(local) {
            self.awaiting_kernel.insert(host);
            self.has_changed |= revision > local.published_revision;
        }
        if peer.is_related() {
            let published = self.related.entry(host).or_default();
            if std::mem::take(&mut peer.has_changed) {
                let containers = peer.containers(local);
                self.has_changed |= *published != containers;
                *published = containers;
            }
        } else if let Some(published) = self.related.remove(&host) {
            self.has_changed |= !published.is_empty();
        }
        Some(result)
    }

    pub(super) fn receive(
        &mut self,
        now: Time,
        local: &LocalHost,
        from: Ipv4Net,
        message: HostAnnouncement,
        may_reply: bool,
        out: &mut Vec<Output>,
    ) {
        let received = self.visit(now, local, from, |peer| peer.receive(now, local, message, may_reply, out));
        let Some(previous) = received.flatten() else { return };
        let topics = self.all[&from].topics();
        for topic in previous.difference(topics) {
            self.by_topic.remove(&(*topic, from));
        }
        self.by_topic.extend(topics.difference(&previous).map(|topic| (*topic, from)));
    }

    pub(super) fn record_response(&mut self, host: Ipv4Net, at: Time) {
        if let Some(peer) = self.all.get_mut(&host) {
            peer.responded_at = peer.responded_at.max(Some(at));
        }
    }

    /// Applies a change of the interest in these topics. Returns the living peers from which this host now needs more.
    pub(super) fn reconsider(
        &mut self,
        now: Time,
        local: &LocalHost,
        topics: &[NetworkTopic],
    ) -> BTreeSet<Ipv4Net> {
        let mut hosts = BTreeSet::new();
        for topic in topics {
            let entries = self.by_topic.range((*topic, Ipv4Net::default())..);
            hosts.extend(entries.take_while(|(other, _)| other == topic).map(|(_, host)| *host));
        }
        let needs_more = |peer: &mut PeerExchange| peer.reconsider(now, local) && !peer.is_dead();
        hosts.retain(|host| self.visit(now, local, *host, needs_more) == Some(true));
        hosts
    }

    /// Withdraws the interests whose rules the kernel no longer has.
    pub(super) fn withdraw_interests(&mut self, now: Time, local: &LocalHost) {
        for host in std::mem::take(&mut self.awaiting_kernel) {
            self.visit(now, local, host, |peer| peer.reconsider(now, local));
        }
    }

    /// Includes the related peers in the next review.
    pub(super) fn notify_related(&mut self, now: Time) {
        for host in self.related.keys() {
            self.timers.set(*host, now);
        }
    }

    /// Includes each peer in one of the next reviews.
    pub(super) fn start_sweep(&mut self) {
        self.unswept = self.all.len();
    }

    /// Applies `change` to the peers whose timers have expired, and to the next portion of the sweep.
    pub(super) fn review(&mut self, now: Time, local: &LocalHost, mut change: impl FnMut(&mut PeerExchange)) {
        let mut due: BTreeSet<_> = std::iter::from_fn(|| self.timers.pop(now)).collect();
        let count = self.unswept.min(SWEEP_HOSTS);
        self.unswept -= count;
        for (host, _) in
            self.all.range((Bound::Excluded(self.swept), Bound::Unbounded)).chain(&self.all).take(count)
        {
            self.swept = *host;
            due.insert(*host);
        }
        for host in due {
            self.visit(now, local, host, &mut change);
        }
    }

    pub(super) fn check(&self) {
        self.all.values().for_each(PeerExchange::check);
        let related = self.all.iter().filter(|(_, peer)| peer.is_related()).map(|(host, _)| host);
        assert!(related.eq(self.related.keys()), "exactly the related peers must be indexed");
        let topics: usize = self.all.values().map(|peer| peer.topics().len()).sum();
        assert_eq!(topics, self.by_topic.len(), "exactly the topics of the peers must be indexed");
    }
}
