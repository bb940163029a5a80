//! Measures how fast a disk is under a replica's load.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use libactor::{Clock, Time};
use tokio::sync::mpsc;

use super::{DiskError, DiskEvent, Sled, Storage};
use crate::DiskId;
use crate::replication::{Entry, EntryKind, Persist, Recovered};

/// The load of a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Number of entries, each a write of its own.
    pub entries: u64,
    /// Size of an entry, in bytes.
    pub bytes: usize,
    /// Number of writes that are started before the first of them is durable.
    pub in_flight: usize,
}

/// The result of a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Measurement {
    pub load: Load,
    /// Time from the first write until the last one is durable.
    pub took: Duration,
    /// Median time until a write is durable.
    pub p50: Duration,
    /// 99th percentile of the time until a write is durable.
    pub p99: Duration,
    /// Longest time until a write is durable.
    pub max: Duration,
    /// Number of groups of writes; each group is one sync.
    pub groups: u64,
}

impl Measurement {
    /// Returns the number of entries that became durable per second.
    pub fn per_second(&self) -> u64 {
        let nanos = self.took.as_nanos().max(1);
        u64::try_from(u128::from(self.load.entries) * 1_000_000_000 / nanos).unwrap_or(u64::MAX)
    }
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Load { entries, bytes, in_flight } = self.load;
        write!(
            f,
            "{entries} entries of {bytes} bytes, {in_flight} in flight: {}/s, {} syncs, durable after p50 {:?}, p99 {:?}, \
             at most {:?}",
            self.per_second(),
            self.groups,
            self.p50,
            self.p99,
            self.max
        )
    }
}

/// Turns the directory into a replica's, writes entries into it, and measures how long they take. Blocks: call it
/// outside of a runtime.
///
/// # Errors
/// The directory cannot be used, or the disk fails.
pub fn measure(directory: &Path, disk: DiskId, load: Load) -> Result<Measurement, DiskError> {
    let clock = Clock::real();
    let (sender, mut events) = mpsc::channel(1024);
    let begin = |disk| Recovered::newcomer(crate::MemberId(1), disk, None);
    let (mut sled, recovered) = Sled::open(directory, begin, disk, sender)?;
    let first = recovered.entries.last().map_or(recovered.snapshot.position.index, |entry| entry.index) + 1;
    let data = Bytes::from(vec![0x5a; load.bytes]);
    let mut started: VecDeque<Time> = VecDeque::new();
    let mut taken = Vec::new();
    let (mut number, mut groups) = (0, 0);
    let start = clock.now();
    while (taken.len() as u64) < load.entries {
        while started.len() < load.in_flight.max(1) && number < load.entries {
            let index = first + number;
            number += 1;
            let entry =
                Entry { kind: EntryKind::Normal, term: 1, index, data: data.clone(), context: Bytes::new() };
            started.push_back(clock.now());
            sled.persist(Persist { number, entries: vec![entry], sync: true, ..Persist::default() });
        }
        match events.blocking_recv() {
            Some(DiskEvent::Persisted(done)) => {
                groups += 1;
                let now = clock.now();
                for _ in taken.len() as u64..done {
                    let at = started.pop_front().expect("a persisted write must have been started");
                    taken.push(now.since(at));
                }
            }
            Some(DiskEvent::Saved(..) | DiskEvent::Piece(..)) => {}
            Some(DiskEvent::Failed(message)) => return Err(failed(directory, message)),
            None => return Err(failed(directory, "its thread has stopped".to_owned())),
        }
    }
    let took = clock.now().since(start);
    taken.sort_unstable();
    let share =
        |percent: usize| taken.get(taken.len() * percent / 100).or(taken.last()).copied().unwrap_or_default();
    Ok(Measurement { load, took, p50: share(50), p99: share(99), max: share(100), groups })
}

fn failed(directory: &Path, message: String) -> DiskError {
    DiskError::Io { doing: "write to", path: directory.to_owned(), source: io::Error::other(message) }
}
