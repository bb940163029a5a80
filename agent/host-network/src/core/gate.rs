//! Delays the start of a container until the peers that it needs have reported, so that its first connection succeeds.

use std::collections::BTreeSet;

use ipnet::Ipv4Net;
use libactor::Time;

/// The peers that became necessary at one moment.
#[derive(Debug)]
struct AwaitedPeers {
    /// The number of the last list of local containers that does not need these peers.
    previous_serial: Option<u64>,
    hosts: BTreeSet<Ipv4Net>,
    until: Time,
}

/// Determines the newest list of local containers for which the view is complete.
#[derive(Debug, Default)]
pub(super) struct ReportGate {
    /// The open waits, oldest first.
    waits: Vec<AwaitedPeers>,
    newest_serial: Option<u64>,
}

impl ReportGate {
    /// Holds back all further lists until these hosts have reported, or the time is up.
    pub(super) fn wait_for(&mut self, hosts: BTreeSet<Ipv4Net>, until: Time) {
        self.waits.push(AwaitedPeers { previous_serial: self.newest_serial, hosts, until });
    }

    /// Records the report of a host, and returns whether that was the last one of a wait.
    pub(super) fn record_report(&mut self, host: Ipv4Net) -> bool {
        let mut was_last = false;
        for wait in &mut self.waits {
            was_last |= wait.hosts.remove(&host) && wait.hosts.is_empty();
        }
        was_last
    }

    /// Records the number of the newest list, and returns that of the newest one that waits for no peer.
    pub(super) fn advance(&mut self, now: Time, serial: Option<u64>) -> Option<u64> {
        self.newest_serial = serial;
        self.waits.retain(|wait| now < wait.until && !wait.hosts.is_empty());
        self.waits.first().map_or(serial, |wait| wait.previous_serial)
    }
}
