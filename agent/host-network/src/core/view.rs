//! The network at one moment, as one host sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use ipnet::Ipv4Net;
use protocol::directory::ListedService;
use protocol::serving::Serving;

use super::announcement::AnnouncedContainer;
use super::catalog::NameCatalog;

/// The facts from which the answers of DNS and the state of the kernel follow.
#[derive(Debug)]
pub(crate) struct NetworkView {
    pub(crate) catalog: Arc<NameCatalog>,
    /// The position among the published views of this process, from 1.
    pub(crate) revision: u64,
    /// The number of the newest [`Input::Attached`](super::Input::Attached) whose tasks may start. Absent while a new
    /// process still collects reports: the kernel then has the better state.
    pub(crate) serial: Option<u64>,
    /// The keys of the services that this host uses.
    pub(super) services: BTreeSet<String>,
    /// The subnets of the peers that both the scheduler and this host consider dead.
    pub(super) lost_subnets: BTreeSet<Ipv4Net>,
    /// The containers of this host and of the related ones.
    pub(super) containers: BTreeMap<Ipv4Addr, AnnouncedContainer>,
    /// The addresses of the instances behind each virtual address.
    instances: BTreeMap<Ipv4Addr, Vec<Ipv4Addr>>,
}

impl NetworkView {
    pub(super) fn new(
        catalog: Arc<NameCatalog>,
        revision: u64,
        serial: Option<u64>,
        services: BTreeSet<String>,
        lost_subnets: BTreeSet<Ipv4Net>,
        containers: impl Iterator<Item = AnnouncedContainer>,
    ) -> Self {
        let containers: BTreeMap<_, _> = containers.map(|container| (container.address, container)).collect();
        let mut instances = BTreeMap::<Ipv4Addr, Vec<Ipv4Addr>>::new();
        for container in containers.values() {
            if let Some(service) = catalog.service_of(container) {
                instances.entry(service.address).or_default().push(container.address);
            }
        }
        Self { catalog, revision, serial, services, lost_subnets, containers, instances }
    }

    /// Returns the instances of a service, whether they are ready or not.
    pub(super) fn instances(
        &self,
        service: &ListedService,
    ) -> impl Iterator<Item = &AnnouncedContainer> + use<'_> {
        self.instances.get(&service.address).into_iter().flatten().map(|address| &self.containers[address])
    }

    /// Returns the instances that get new connections: the ready ones, or else the unconfirmed ones.
    pub(super) fn backends(&self, service: &ListedService) -> Vec<Ipv4Addr> {
        let best =
            self.instances(service).map(|instance| instance.serving).fold(Serving::Unconfirmed, Serving::max);
        self.instances(service)
            .filter(|instance| instance.serving == best)
            .map(|instance| instance.address)
            .collect()
    }
}
