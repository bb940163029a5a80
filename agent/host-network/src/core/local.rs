//! The containers of this host.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use containerizer::network::cluster::SegmentTag;
use protocol::directory::ServiceMembership;
use protocol::serving::Serving;
use protocol::{ContainerId, TeamName};

use super::announcement::{AnnouncedContainer, ContainerPage, ServiceTag};

/// A container that the agent has attached to the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocalContainer {
    pub(crate) address: Ipv4Addr,
    pub(crate) team: TeamName,
    pub(crate) membership: ServiceMembership,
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
    pub(super) pages: Vec<ContainerPage>,
}

impl LocalHost {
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

    pub(super) fn has_instances(&self) -> bool {
        self.containers.values().any(|container| container.membership.service.is_some())
    }

    pub(super) fn awaits_executors(&self) -> bool {
        self.containers
            .iter()
            .any(|(id, one)| one.membership.service.is_some() && !self.reports.contains_key(id))
    }

    /// Starts a new version if the containers have changed.
    pub(super) fn renew_version(&mut self) {
        let pages = ContainerPage::split(&self.describe());
        if pages != self.pages {
            self.pages = pages;
            self.version = Some(self.version.map_or(0, |version| version + 1));
        }
    }
}
