//! The machine of one host: combines the directory, the local containers and the announcements of the other hosts.
//!
//! It exchanges changes only with *related* hosts, and heartbeats only where a host uses the instances of another one.
//! It trusts the instances of another host according to that host's standing:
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
//! | `catalog`, `local`, `peers` | the three sources of facts |
//! | `interest`, `peer` | the facts that two hosts need from each other |
//! | `gate` | the peers for which a new process or a new container waits |
//! | `announcement`, `channel` | the message between hosts, and its delivery |
//! | `view` | the result, from which `names` answers DNS, and `desired` derives the state of the kernel |
//!
//! # Connections with a dead host are reset
//! Missing announcements alone end no connection, because TCP survives a short outage. Once the scheduler has given
//! up a host, the directory lists the subnet of that host as lost. Each host that has not heard from that host for
//! ten seconds either then refuses all packets for the subnet. A host that is cut off only from the masters thus
//! keeps its connections. Between hosts without heartbeats, the ten seconds start when the directory arrives.
//! `half_open.rs` in the containerizer explains how a connection ends that sends no packets.

mod announcement;
mod catalog;
mod channel;
mod desired;
mod gate;
mod interest;
pub(crate) mod limits;
mod local;
mod names;
mod peer;
mod peers;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use ipnet::Ipv4Net;
use libactor::{Machine, Time};
use protocol::ContainerId;

pub(crate) use announcement::HostAnnouncement;
pub(crate) use catalog::NameCatalog;
pub(crate) use desired::{HostRules, kernel_subnet};
use gate::ReportGate;
use limits::{BATCH, SETTLING, STALL, SWEEP_HOSTS, TICK};
use local::LocalHost;
pub(crate) use local::{LocalContainer, ServingReport};
use peers::PeerTable;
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
    /// This host's kernel has the rules of the view with this revision.
    Applied { revision: u64 },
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
    peers: PeerTable,
    gate: ReportGate,
    /// The number of the last list of local containers.
    serial: Option<u64>,
    /// The time at which the first list of local containers has arrived.
    started_at: Time,
    /// The number of the last list for which the executors and the peers have reported, or have had the time to.
    settled_serial: Option<u64>,
    /// Whether the directory or the local topics have changed since the interests were derived.
    has_outdated_interests: bool,
    /// Whether the local list or the published view may be outdated.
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
        let mut local = LocalHost::new(run);
        local.renew_interests(&catalog);
        Self {
            local,
            peers: PeerTable::new(now, &catalog),
            catalog,
            gate: ReportGate::default(),
            serial: None,
            started_at: now,
            settled_serial: None,
            has_outdated_interests: false,
            has_changed: true,
            reviewed_at: now,
            patient_until: now,
            is_catching_up: false,
        }
    }

    /// Returns the current view.
    pub(crate) fn view(&self) -> Arc<NetworkView> {
        Arc::new(NetworkView::new(
            self.catalog.clone(),
            self.local.published_revision,
            self.settled_serial,
            self.local.services.clone(),
            self.peers.dead().clone(),
            self.peers.containers().chain(self.local.describe()),
        ))
    }

    fn set_directory(&mut self, now: Time, catalog: Arc<NameCatalog>) {
        self.peers.set_directory(now, &catalog);
        self.catalog = catalog;
        self.has_outdated_interests = true;
        self.has_changed = true;
    }

    fn set_containers(&mut self, now: Time, serial: u64, containers: BTreeMap<ContainerId, LocalContainer>) {
        if self.serial.replace(serial).is_none() {
            self.started_at = now;
            let hosts = self.catalog.peers().map(|host| host.subnet);
            let awaited: BTreeSet<_> = hosts.filter(|host| !self.peers.is_synchronized(*host)).collect();
            let sweep = BATCH * (awaited.len() / SWEEP_HOSTS) as u32;
            self.gate.wait_for(awaited, now + sweep + SETTLING);
        }
        self.has_outdated_interests |= self.local.set_containers(now, containers);
        self.has_changed = true;
    }

    fn record_report(&mut self, container_id: ContainerId, report: ServingReport) {
        if self.local.containers.contains_key(&container_id) {
            self.has_changed |= self.local.reports.insert(container_id, report) != Some(report);
        }
    }

    fn record_applied(&mut self, now: Time, revision: u64) {
        self.local.applied_revision = revision;
        self.peers.withdraw_interests(now, &self.local);
    }

    fn has_stalled(&self, now: Time) -> bool {
        now.since(self.reviewed_at) >= STALL
    }

    fn receive(&mut self, now: Time, from: Ipv4Net, announcement: HostAnnouncement, out: &mut Vec<Output>) {
        let may_reply = !self.is_catching_up && !self.has_stalled(now);
        self.peers.receive(now, &self.local, from, announcement, may_reply, out);
        if self.peers.is_synchronized(from) {
            self.has_changed |= self.gate.record_report(from);
        }
    }

    fn renew_interests(&mut self, now: Time) {
        self.has_outdated_interests |= self.local.expire_topics(now);
        if std::mem::take(&mut self.has_outdated_interests) {
            let topics = self.local.renew_interests(&self.catalog);
            let awaited = self.peers.reconsider(now, &self.local, &topics);
            self.gate.wait_for(awaited, now + SETTLING);
            self.has_changed = true;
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
        if is_due && self.local.renew_version() {
            self.peers.notify_related(now);
            if self.local.topics_version == self.local.version {
                self.peers.start_sweep();
            }
        }
        let settled = self.gate.advance(now, self.local.version.and(self.serial));
        self.has_changed |= settled != self.settled_serial;
        self.settled_serial = settled;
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
            Input::Responded { host, at } => self.peers.record_response(host, at),
            Input::Applied { revision } => self.record_applied(now, revision),
        }
    }

    fn deadline(&self) -> Option<Time> {
        let has_work = self.has_changed || self.peers.has_changed || self.peers.is_sweeping();
        self.serial.map(|_| self.reviewed_at + if has_work { BATCH } else { TICK })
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
        self.renew_interests(now);
        self.settle(now);
        self.peers.review(now, &self.local, |peer| {
            peer.judge(now, now >= self.patient_until);
            if !self.is_catching_up {
                peer.contact(now, &self.local, out);
            }
        });
        self.has_changed |= std::mem::take(&mut self.peers.has_changed);
        if std::mem::take(&mut self.has_changed) {
            self.local.published_revision += 1;
            out.push(Output::Publish(self.view()));
        }
    }

    fn check(&self) {
        self.peers.check();
        let is_attached = |id| self.local.containers.contains_key(id);
        assert!(self.local.reports.keys().all(is_attached), "a report must end with its container");
        assert!(
            self.settled_serial.is_none() || self.local.version.is_some(),
            "a settled host must announce itself"
        );
    }
}
