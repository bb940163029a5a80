//! The containers of this host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use containerizer::network::cluster::SegmentTag;
use libactor::{Time, Timers};
use protocol::directory::{ListedHost, ServiceMembership};
use protocol::serving::Serving;
use protocol::{ContainerId, TeamName};

use super::announcement::{AnnouncedContainer, HostListing, ListingPage, ServiceTag};
use super::catalog::NameCatalog;
use super::interest::{NetworkTopic, PeerInterest};
use super::limits::{MAX_RETAINED_TOPICS, TOPIC_RETENTION};

/// A container that the agent has attached to the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocalContainer {
    pub(crate) address: Ipv4Addr,
    pub(crate) team: TeamName,
    pub(crate) membership: ServiceMembership,
}

impl LocalContainer {
    fn topics(&self) -> impl Iterator<Item = NetworkTopic> {
        let segments = self.membership.segments().map(|name| NetworkTopic::segment(&self.team, name));
        let service = self.membership.service.as_deref().map(NetworkTopic::service);
        segments.chain(service).chain([NetworkTopic::team(&self.team)])
    }
}

/// The last news from the executor of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServingReport {
    State(Serving),
    /// The executor has closed its connection, or has died.
    Ended,
}

/// The containers of this host, and the version of them that is announced.
#[derive(Debug, Default)]
pub(super) struct LocalHost {
    /// The random number of this process.
    pub(super) run: u64,
    pub(super) containers: BTreeMap<ContainerId, LocalContainer>,
    pub(super) reports: BTreeMap<ContainerId, ServingReport>,
    /// Absent until the executors have had time to report.
    pub(super) version: Option<u64>,
    /// The last version that has added a topic. Unrelated peers need no later one.
    pub(super) topics_version: Option<u64>,
    pub(super) pages: Vec<ListingPage>,
    /// The keys of the services to which a client on this host may connect.
    pub(super) services: BTreeSet<String>,
    /// The topics that make a peer related.
    pub(super) interests: BTreeMap<NetworkTopic, PeerInterest>,
    /// The revision of the last published view.
    pub(super) published_revision: u64,
    /// The revision of the view that the kernel has. Zero while it may have the rules of an earlier process.
    pub(super) applied_revision: u64,
    topics: BTreeSet<NetworkTopic>,
    /// The ends of the topics that have no container.
    retained: Timers<NetworkTopic>,
    /// Whether a topic was added since the last version.
    has_new_topic: bool,
    /// The agent's address. Absent until the interests are derived.
    address: Option<IpAddr>,
}

impl LocalHost {
    pub(super) fn new(run: u64) -> Self {
        Self { run, has_new_topic: true, ..Self::default() }
    }

    pub(super) fn describe(&self) -> Vec<AnnouncedContainer> {
        let describe = |(id, container): (&ContainerId, &LocalContainer)| {
            let report = self.reports.get(id).copied();
            let service =
                container.membership.service.as_deref().filter(|_| report != Some(ServingReport::Ended));
            AnnouncedContainer {
                address: container.address,
                team: container.team.clone(),
                service: service.map(ServiceTag::of),
                index: container.membership.index,
                segments: container.membership.segments().map(SegmentTag::of).collect(),
                is_internal: container.membership.is_internal,
                serving: match report {
                    Some(ServingReport::State(serving)) => serving,
                    Some(ServingReport::Ended) | None => Serving::NotReady,
                },
            }
        };
        self.containers.iter().map(describe).collect()
    }

    /// Replaces the containers, and returns whether that has added a topic.
    pub(super) fn set_containers(
        &mut self,
        now: Time,
        containers: BTreeMap<ContainerId, LocalContainer>,
    ) -> bool {
        let current: BTreeSet<_> = containers.values().flat_map(LocalContainer::topics).collect();
        for topic in self.topics.difference(&current) {
            self.retained.set_at_latest(*topic, now + TOPIC_RETENTION);
        }
        let mut has_added = false;
        for topic in current {
            self.retained.cancel(&topic);
            has_added |= self.topics.insert(topic);
        }
        self.has_new_topic |= has_added;
        self.reports.retain(|id, _| containers.contains_key(id));
        self.containers = containers;
        has_added
    }

    /// Removes the retained topics that are too old or too many, and returns whether there were any.
    pub(super) fn expire_topics(&mut self, now: Time) -> bool {
        let count = self.topics.len();
        while let Some(end) = self.retained.next()
            && (end <= now || self.retained.len() > MAX_RETAINED_TOPICS)
            && let Some(topic) = self.retained.pop(end)
        {
            self.topics.remove(&topic);
        }
        self.topics.len() < count
    }

    /// Derives the services and the interests from the topics. Returns the topics in which the interest has changed.
    pub(super) fn renew_interests(&mut self, catalog: &NameCatalog) -> Vec<NetworkTopic> {
        self.address = Some(catalog.own.address.ip());
        self.services = catalog.services_for(&self.topics);
        let segments = self.topics.iter().filter(|topic| matches!(topic, NetworkTopic::Segment(_)));
        let services = self.services.iter().map(|key| (NetworkTopic::service(key), PeerInterest::Instances));
        let current = segments.map(|topic| (*topic, PeerInterest::Containers)).chain(services).collect();
        let previous = std::mem::replace(&mut self.interests, current);
        let all = previous.keys().chain(self.interests.keys()).copied();
        all.filter(|topic| previous.get(topic) != self.interests.get(topic)).collect()
    }

    pub(super) fn interest_in(&self, peer: &ListedHost, topics: &BTreeSet<NetworkTopic>) -> PeerInterest {
        // The rules of all agents on a host check the connections of that host's users, and drop those to unknown
        // containers instead of refusing them. `Surroundings::shares_host` also compares the addresses of the interfaces,
        // which the core lacks. Without them, a forbidden connection between such agents merely fails later.
        let shares_host = self.address == Some(peer.address.ip());
        let least = if shares_host { PeerInterest::Containers } else { PeerInterest::Topics };
        topics.iter().filter_map(|topic| self.interests.get(topic).copied()).fold(least, PeerInterest::max)
    }

    pub(super) fn awaits_executors(&self) -> bool {
        self.containers
            .iter()
            .any(|(id, one)| one.membership.service.is_some() && !self.reports.contains_key(id))
    }

    /// Starts a new version if the list has changed, and returns whether it has.
    pub(super) fn renew_version(&mut self) -> bool {
        let pages =
            ListingPage::split(HostListing { topics: self.topics.clone(), containers: self.describe() });
        if pages == self.pages {
            return false;
        }
        self.pages = pages;
        self.version = Some(self.version.map_or(0, |version| version + 1));
        if std::mem::take(&mut self.has_new_topic) {
            self.topics_version = self.version;
        }
        true
    }
}
