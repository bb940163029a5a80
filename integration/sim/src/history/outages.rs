//! Times at which processes, or the connections between two machines, did not work.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use libactor::Time;
use libactor::sim::Fault;

/// Outages that are this close to each other count as one, because peers need some time to reconnect.
const RECONNECT_TIME: Duration = Duration::from_secs(5);

/// The faults of a run, and the outages that they cause.
#[derive(Debug, Default)]
pub struct FaultLog {
    /// Faults that are scheduled, in chronological order.
    planned: BTreeMap<Time, Vec<Fault>>,
    outages: BTreeMap<Place, Outages>,
    stopped: BTreeSet<SocketAddr>,
    suspended: BTreeSet<SocketAddr>,
    blocked: BTreeSet<(IpAddr, IpAddr)>,
    ends: BTreeMap<SocketAddr, Vec<Time>>,
    reboots: BTreeMap<IpAddr, Vec<Time>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Process(SocketAddr),
    /// Two machines, the lower address first.
    Connection(IpAddr, IpAddr),
}

#[derive(Debug, Default)]
struct Outages {
    past: Vec<(Time, Time)>,
    since: Option<Time>,
}

impl Outages {
    fn end(&mut self, now: Time) {
        self.past.extend(self.since.take().map(|since| (since, now)));
    }

    /// Returns the outages that overlap with a period.
    fn overlapping(&self, from: Time, until: Time) -> impl Iterator<Item = (Time, Time)> {
        let all = self.past.iter().copied().chain(self.since.map(|since| (since, until)));
        all.filter(move |(start, end)| *start <= until && *end >= from)
    }
}

impl Place {
    fn between(a: IpAddr, b: IpAddr) -> Self {
        Self::Connection(a.min(b), a.max(b))
    }
}

impl FaultLog {
    /// Records faults that will be injected.
    pub fn plan(&mut self, faults: &[(Time, Fault)]) {
        for (at, fault) in faults {
            self.planned.entry(*at).or_default().push(fault.clone());
        }
    }

    /// Applies the faults that are due.
    pub(super) fn advance(&mut self, now: Time) {
        while let Some(entry) = self.planned.first_entry().filter(|entry| *entry.key() <= now) {
            let (at, faults) = entry.remove_entry();
            for fault in &faults {
                self.inject(at, fault);
            }
        }
    }

    fn inject(&mut self, at: Time, fault: &Fault) {
        match fault {
            Fault::Pause { process } if !self.stopped.contains(process) => {
                self.suspended.insert(*process);
                self.begin(at, Place::Process(*process));
            }
            Fault::Resume { process } => self.resume(at, *process),
            Fault::Block { from, to } => {
                self.blocked.insert((*from, *to));
                self.begin(at, Place::between(*from, *to));
            }
            Fault::Unblock { from, to } => self.unblock(at, (*from, *to)),
            Fault::PowerOff { machine } => self.reboots.entry(*machine).or_default().push(at),
            Fault::HealAll => {
                self.suspended.clone().into_iter().for_each(|process| self.resume(at, process));
                self.blocked.clone().into_iter().for_each(|pair| self.unblock(at, pair));
            }
            // These are visible as starts and ends of processes, or concern single messages.
            Fault::Pause { .. }
            | Fault::Crash { .. }
            | Fault::Restart { .. }
            | Fault::PowerOn { .. }
            | Fault::SetMessageFaults { .. } => {}
        }
    }

    fn begin(&mut self, at: Time, place: Place) {
        self.outages.entry(place).or_default().since.get_or_insert(at);
    }

    fn end(&mut self, at: Time, place: Place) {
        if let Some(outages) = self.outages.get_mut(&place) {
            outages.end(at);
        }
    }

    fn resume(&mut self, at: Time, process: SocketAddr) {
        if self.suspended.remove(&process) {
            self.end(at, Place::Process(process));
        }
    }

    fn unblock(&mut self, at: Time, (from, to): (IpAddr, IpAddr)) {
        if self.blocked.remove(&(from, to)) && !self.blocked.contains(&(to, from)) {
            self.end(at, Place::between(from, to));
        }
    }

    pub(super) fn process_started(&mut self, now: Time, process: SocketAddr) {
        if self.stopped.remove(&process) {
            self.end(now, Place::Process(process));
        }
    }

    pub(super) fn process_ended(&mut self, now: Time, process: SocketAddr) {
        self.suspended.remove(&process);
        self.stopped.insert(process);
        self.begin(now, Place::Process(process));
        self.ends.entry(process).or_default().push(now);
    }

    /// Returns how often a process has ended since a time.
    pub fn ends_since(&self, process: SocketAddr, since: Time) -> usize {
        self.ends.get(&process).map_or(0, |ends| ends.iter().filter(|at| **at >= since).count())
    }

    /// Returns how long a process was stopped or suspended within a period.
    pub fn downtime(&self, process: SocketAddr, from: Time, until: Time) -> Duration {
        let outages = self.outages.get(&Place::Process(process));
        let overlapping = outages.into_iter().flat_map(|outages| outages.overlapping(from, until));
        overlapping.map(|(start, end)| end.min(until).since(start.max(from))).sum()
    }

    /// Whether a machine has lost power since a time.
    pub fn has_rebooted(&self, machine: IpAddr, since: Time) -> bool {
        self.reboots.get(&machine).is_some_and(|reboots| reboots.iter().any(|at| *at >= since))
    }

    /// Returns the longest time within a period, or overlapping with it, in which two processes could not
    /// communicate.
    pub fn longest_outage(&self, a: SocketAddr, b: SocketAddr, from: Time, until: Time) -> Duration {
        let places = [Place::Process(a), Place::Process(b), Place::between(a.ip(), b.ip())];
        let outages = places.iter().filter_map(|place| self.outages.get(place));
        let mut outages: Vec<_> = outages.flat_map(|outages| outages.overlapping(from, until)).collect();
        outages.sort_unstable();
        let mut longest = Duration::ZERO;
        let mut current: Option<(Time, Time)> = None;
        for (start, end) in outages {
            let (first, last) = match current {
                Some((first, last)) if start <= last + RECONNECT_TIME => (first, last.max(end)),
                _ => (start, end),
            };
            current = Some((first, last));
            longest = longest.max(last.since(first));
        }
        longest
    }

    /// Whether there was any outage of these processes, or between them, since a time.
    pub fn any_since(&self, processes: &[SocketAddr], since: Time, now: Time) -> bool {
        let machines: BTreeSet<IpAddr> = processes.iter().map(SocketAddr::ip).collect();
        let mut outages = self.outages.iter().filter(|(place, _)| match place {
            Place::Process(process) => processes.contains(process),
            Place::Connection(a, b) => machines.contains(a) && machines.contains(b),
        });
        outages.any(|(_, outages)| outages.overlapping(since, now).next().is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_that_is_planned_later_replaces_no_other() {
        let machine = |number: u8| IpAddr::from([10, 0, 0, number]);
        let power_off = |at, number| (Time::from_nanos(at), Fault::PowerOff { machine: machine(number) });
        let mut log = FaultLog::default();
        log.plan(&[power_off(1, 1), power_off(2, 2)]);
        log.advance(Time::from_nanos(1));
        log.plan(&[power_off(2, 3)]);
        log.advance(Time::from_nanos(2));
        assert!((1..=3).all(|number| log.has_rebooted(machine(number), Time::default())));
    }
}
