//! The network at one moment, as one host sees it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use protocol::directory::ListedService;
use protocol::serving::Serving;

use super::announcement::AnnouncedContainer;
use super::catalog::NameCatalog;

/// The facts from which the answers of DNS and the state of the kernel follow.
#[derive(Debug)]
pub(crate) struct NetworkView {
    pub(crate) catalog: Arc<NameCatalog>,
    /// The number of the newest [`Input::Attached`](super::Input::Attached) that this view includes. Absent while a new
    /// process still collects reports: the kernel then has the better state.
    pub(crate) serial: Option<u64>,
    /// The containers of all hosts.
    pub(super) containers: BTreeMap<Ipv4Addr, AnnouncedContainer>,
    /// The addresses of the instances behind each virtual address.
    instances: BTreeMap<Ipv4Addr, Vec<Ipv4Addr>>,
}

impl NetworkView {
    pub(super) fn new(
        catalog: Arc<NameCatalog>,
        serial: Option<u64>,
        containers: impl Iterator<Item = AnnouncedContainer>,
    ) -> Self {
        let containers: BTreeMap<_, _> = containers.map(|container| (container.address, container)).collect();
        let mut instances = BTreeMap::<Ipv4Addr, Vec<Ipv4Addr>>::new();
        for container in containers.values() {
            if let Some(service) = catalog.service_of(container) {
                instances.entry(service.address).or_default().push(container.address);
            }
        }
        Self { catalog, serial, containers, instances }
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
