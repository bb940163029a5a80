//! The machine of one host: combines the directory, the local containers and the announcements of the other hosts.
//!
//! It trusts the list of another host according to that host's standing:
//!
//! ```text
//!            the lease ends, but the host's kernel responds
//!   Current ───────────────────────────────────────────────► Silent: its instances are the last resort
//!      │ the lease ends                                        │ the kernel stops responding, or a minute passes
//!      └──────────────► Lost: it has no instances ◄────────────┘
//! ```
//!
//! A fresh announcement makes any host current again.
//!
//! | module | content |
//! |---|---|
//! | `catalog`, `local`, `peer` | the three sources of facts |
//! | `announcement` | the message between hosts |
//! | `view` | the result, from which `names` answers DNS, and `desired` derives the state of the kernel |

mod announcement;
mod catalog;
mod desired;
pub(crate) mod limits;
mod local;
mod names;
mod peer;
#[cfg(test)]
mod tests;
mod view;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use ipnet::Ipv4Net;
use libactor::{Machine, Time};
use protocol::ContainerId;

pub(crate) use announcement::HostAnnouncement;
pub(crate) use catalog::NameCatalog;
pub(crate) use desired::kernel_subnet;
use limits::{BATCH, SETTLING, STALL, TICK};
use local::LocalHost;
pub(crate) use local::{LocalContainer, ServingReport};
use peer::PeerExchange;
pub(crate) use view::NetworkView;

/// The facts that reach the machine. Hosts are named by their subnets.
#[derive(Clone, Debug)]
pub(crate) enum Input {
    /// The leader has changed the directory.
    Directory(Arc<NameCatalog>),
    /// These are all containers of this host. The number grows with each such input.
    Attached { serial: u64, containers: BTreeMap<ContainerId, LocalContainer> },
    /// The executor of a container has reported.
    Reported { container_id: ContainerId, report: ServingReport },
    /// An announcement has arrived that only this host can have written.
    Received { from: Ipv4Net, announcement: HostAnnouncement },
    /// The kernel of a host has answered the probe of this time.
    Responded { host: Ipv4Net, at: Time },
}

/// The commands of the machine.
#[derive(Debug)]
pub(crate) enum Output {
    /// Send a datagram, which may be lost.
    Send { to: Ipv4Net, announcement: HostAnnouncement },
    /// Find out whether the kernel of a host responds.
    Probe { host: Ipv4Net, address: SocketAddr, at: Time },
    /// Answer DNS from this view, and bring the kernel to it.
    Publish(Arc<NetworkView>),
}

/// The state of the network on one host.
#[derive(Debug)]
pub(crate) struct NetworkMachine {
    catalog: Arc<NameCatalog>,
    local: LocalHost,
    peers: BTreeMap<Ipv4Net, PeerExchange>,
    /// The number of the last list of local containers.
    serial: Option<u64>,
    /// The time at which the first list of local containers has arrived.
    started_at: Time,
    /// Whether the executors and the peers have reported since the start, or have had the time to.
    is_settled: bool,
    /// Whether the published view is outdated.
    has_changed: bool,
    reviewed_at: Time,
    /// The time before which no peer is demoted, because its announcements may wait in this host's socket.
    patient_until: Time,
    /// Whether the last review has followed a stall. Reports of executors may wait, so the host announces nothing yet.
    is_catching_up: bool,
}

impl NetworkMachine {
    /// Creates the machine of a new process. `run` must be random.
    pub(crate) fn new(now: Time, run: u64, catalog: Arc<NameCatalog>) -> Self {
        let mut machine = Self {
            catalog: catalog.clone(),
            local: LocalHost { run, ..LocalHost::default() },
            peers: BTreeMap::new(),
            serial: None,
            started_at: now,
            is_settled: false,
            has_changed: true,
            reviewed_at: now,
            patient_until: now,
            is_catching_up: false,
        };
        machine.set_directory(now, catalog);
        machine
    }

    /// Returns the current view.
    pub(crate) fn view(&self) -> Arc<NetworkView> {
        let given_up = &self.catalog.directory.lost_subnets;
        let peers =
            self.peers.values().filter(|peer| !(peer.is_dead() && given_up.contains(&peer.listed.subnet)));
        let containers = peers.flat_map(PeerExchange::containers).chain(self.local.describe());
        Arc::new(NetworkView::new(self.catalog.clone(), self.serial.filter(|_| self.is_settled), containers))
    }

    fn set_directory(&mut self, now: Time, catalog: Arc<NameCatalog>) {
        let mut previous = std::mem::take(&mut self.peers);
        for listed in catalog.peers() {
            let known = previous.remove(&listed.subnet).filter(|peer| peer.listed == *listed);
            self.peers.insert(listed.subnet, known.unwrap_or_else(|| PeerExchange::new(now, listed.clone())));
        }
        self.catalog = catalog;
        self.has_changed = true;
    }

    fn set_containers(&mut self, now: Time, serial: u64, containers: BTreeMap<ContainerId, LocalContainer>) {
        if self.serial.replace(serial).is_none() {
            self.started_at = now;
        }
        self.local.reports.retain(|id, _| containers.contains_key(id));
        self.local.containers = containers;
        self.has_changed = true;
    }

    fn record_report(&mut self, container_id: ContainerId, report: ServingReport) {
        if self.local.containers.contains_key(&container_id) {
            self.has_changed |= self.local.reports.insert(container_id, report) != Some(report);
        }
    }

    fn has_stalled(&self, now: Time) -> bool {
        now.since(self.reviewed_at) >= STALL
    }

    fn receive(&mut self, now: Time, from: Ipv4Net, announcement: HostAnnouncement, out: &mut Vec<Output>) {
        let may_reply = !self.is_catching_up && !self.has_stalled(now);
        if let Some(peer) = self.peers.get_mut(&from) {
            self.has_changed |= peer.receive(now, &self.local, announcement, may_reply, out);
        }
    }

    /// Announces the local containers, and changes the kernel, only once the facts are complete. Otherwise each restart
    /// of this process would interrupt the traffic.
    fn settle(&mut self, now: Time) {
        let is_overdue = now.since(self.started_at) >= SETTLING;
        let is_due = match self.local.version {
            Some(_) => self.has_changed,
            None => is_overdue || !self.local.awaits_executors(),
        };
        if is_due {
            self.local.renew_version();
        }
        if !self.is_settled && self.local.version.is_some() {
            self.is_settled = is_overdue || self.peers.values().all(PeerExchange::has_reported);
            self.has_changed |= self.is_settled;
        }
    }
}

impl Machine for NetworkMachine {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Directory(catalog) => self.set_directory(now, catalog),
            Input::Attached { serial, containers } => self.set_containers(now, serial, containers),
            Input::Reported { container_id, report } => self.record_report(container_id, report),
            Input::Received { from, announcement } => self.receive(now, from, announcement, out),
            Input::Responded { host, at } => {
                if let Some(peer) = self.peers.get_mut(&host) {
                    peer.responded_at = peer.responded_at.max(Some(at));
                }
            }
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.serial.map(|_| self.reviewed_at + if self.has_changed { BATCH } else { TICK })
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return;
        }
        // A host that stalls all the time must still announce itself.
        self.is_catching_up = self.has_stalled(now) && !self.is_catching_up;
        if self.has_stalled(now) {
            self.patient_until = now + STALL;
        }
        self.reviewed_at = now;
        self.settle(now);
        for peer in self.peers.values_mut() {
            self.has_changed |= peer.judge(now, now >= self.patient_until);
            if !self.is_catching_up {
                peer.contact(now, &self.local, out);
            }
        }
        if std::mem::take(&mut self.has_changed) {
            out.push(Output::Publish(self.view()));
        }
    }

    fn check(&self) {
        self.peers.values().for_each(PeerExchange::check);
        let is_attached = |id| self.local.containers.contains_key(id);
        assert!(self.local.reports.keys().all(is_attached), "a report must end with its container");
        assert!(!self.is_settled || self.local.version.is_some(), "a settled host must announce itself");
    }
}
