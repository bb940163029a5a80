//! B10b: durable writes to the disk of one replica, without a cluster.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use libactor::Clock;
use protocol::Uuid;
use registry::disk::{DiskError, DiskEvent, Sled, Storage};
use registry::replication::{Entry, EntryKind, Persist, Recovered};
use registry::{DiskId, MemberId};
use tokio::sync::mpsc;

use super::DISK_EVENTS;
use crate::measurement::{Measurement, Results};
use crate::setup::Scale;

/// The writes of one measurement.
#[derive(Clone, Copy, Debug)]
struct WriteLoad {
    /// Number of entries, each a write of its own.
    entries: u64,
    /// Size of an entry, in bytes.
    bytes: usize,
    /// Number of writes that are started before the first of them is durable.
    in_flight: usize,
}

const LOADS: [WriteLoad; 6] = [
    WriteLoad { entries: 1_000, bytes: 200, in_flight: 1 },
    WriteLoad { entries: 8_000, bytes: 200, in_flight: 16 },
    WriteLoad { entries: 60_000, bytes: 200, in_flight: 256 },
    WriteLoad { entries: 60_000, bytes: 200, in_flight: 1_024 },
    WriteLoad { entries: 1_000, bytes: 10_000, in_flight: 1 },
    WriteLoad { entries: 1_000, bytes: 65_536, in_flight: 16 },
];

struct WriteTimes {
    /// Time from the first write until the last one is durable.
    elapsed: Duration,
    /// Time of each write until it is durable.
    latencies: Vec<Duration>,
    /// Number of groups of writes. Each group needs at least one sync.
    groups: u64,
}

pub(crate) fn run(scale: Scale, directory: &Path) -> Results {
    let loads = if scale == Scale::Quick { &LOADS[..2] } else { &LOADS[..] };
    let mut results = Vec::new();
    for (index, load) in loads.iter().enumerate() {
        let times = measure(&directory.join(index.to_string()), *load)?;
        let params =
            format!("{} entries of {} bytes, {} in flight", load.entries, load.bytes, load.in_flight);
        let rate = load.entries as f64 / times.elapsed.as_secs_f64();
        let writes = Measurement::new("B10b", &params, "durable writes", rate, "writes/s");
        results.push(writes.with_percentiles(times.latencies));
        results.push(Measurement::new("B10b", &params, "groups", times.groups as f64, "groups"));
    }
    Ok(results)
}

fn open(directory: &Path, events: mpsc::Sender<DiskEvent>) -> Result<(Sled, Recovered), DiskError> {
    let create = |disk| Recovered::newcomer(MemberId(1), disk, None);
    Sled::open(directory, create, DiskId(Uuid::from_random(1)), events)
}

/// Turns the directory into that of a replica, and writes entries into it. Blocks, so it must be called outside
/// of a runtime.
fn measure(directory: &Path, load: WriteLoad) -> anyhow::Result<WriteTimes> {
    let clock = Clock::real();
    let (sender, mut events) = mpsc::channel(DISK_EVENTS);
    let (mut sled, recovered) = open(directory, sender)?;
    let first = recovered.entries.last().map_or(recovered.snapshot.position.index, |entry| entry.index) + 1;
    let data = Bytes::from(vec![0x5a; load.bytes]);
    let mut started = VecDeque::new();
    let mut latencies = Vec::new();
    let mut number = 0;
    let mut groups = 0;
    let start = clock.now();
    while (latencies.len() as u64) < load.entries {
        while started.len() < load.in_flight && number < load.entries {
            let index = first + number;
            number += 1;
            let entry =
                Entry { kind: EntryKind::Normal, term: 1, index, data: data.clone(), context: Bytes::new() };
            started.push_back(clock.now());
            sled.persist(Persist { number, entries: vec![entry], sync: true, ..Persist::default() });
        }
        match events.blocking_recv().context("the thread of the disk has stopped")? {
            DiskEvent::Persisted(done) => {
                groups += 1;
                let now = clock.now();
                for _ in latencies.len() as u64..done {
                    let at = started.pop_front().expect("a persisted write must have been started");
                    latencies.push(now.since(at));
                }
            }
            DiskEvent::Saved(..) | DiskEvent::Piece(..) | DiskEvent::SnapshotDamaged(_) => {}
            DiskEvent::Failed(message) => bail!("cannot write to {}: {message}", directory.display()),
        }
    }
    Ok(WriteTimes { elapsed: clock.now().since(start), latencies, groups })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measured_writes_are_stored() {
        let root = tempfile::tempdir().unwrap();
        let load = WriteLoad { entries: 300, bytes: 200, in_flight: 64 };
        let times = measure(root.path(), load).unwrap();
        assert!(0 < times.groups && times.groups < load.entries, "{} groups", times.groups);
        assert_eq!(times.latencies.len() as u64, load.entries);
        let (sender, _events) = mpsc::channel(DISK_EVENTS);
        let (_disk, found) = open(root.path(), sender).unwrap();
        assert_eq!(found.entries.len() as u64, load.entries);
    }
}
