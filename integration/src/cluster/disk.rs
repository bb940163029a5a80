//! In-memory disk of a master, which survives when the master is stopped and restarted in this process.

use std::sync::{Arc, Mutex};

use libactor::Pid;
use libactor::sync::lock;
use registry::disk::{DiskEvent, Memory, Storage};
use registry::replication::{Parcel, Persist, Recovered, Snapshot};
use tokio::sync::mpsc;

/// Maximum number of events that wait for the replica.
const MAX_EVENTS: usize = 4096;

/// Content of a master's disk. Clones refer to the same content.
#[derive(Clone, Debug)]
pub(super) struct MemoryDisk(Arc<Mutex<Recovered>>);

impl MemoryDisk {
    pub(super) fn new(content: Recovered) -> Self {
        Self(Arc::new(Mutex::new(content)))
    }

    /// Returns the content, and a storage for the next run of the master.
    pub(super) fn open(&self) -> (Recovered, MemoryStorage, mpsc::Receiver<DiskEvent>) {
        let (report, events) = mpsc::channel(MAX_EVENTS);
        let recovered = lock(&self.0).clone();
        let memory = Memory::new(report).holding(recovered.snapshot.clone());
        (recovered, MemoryStorage { disk: self.clone(), memory }, events)
    }
}

/// Writes to the disk during one run of the master. Every write is durable at once.
pub(super) struct MemoryStorage {
    disk: MemoryDisk,
    memory: Memory,
}

impl Storage for MemoryStorage {
    fn persist(&mut self, persist: Persist) {
        {
            let mut content = lock(&self.disk.0);
            if let Some(snapshot) = &persist.install {
                content.snapshot = snapshot.clone();
                content.entries.clear();
            }
            if let Some(first) = persist.entries.first() {
                content.entries.retain(|entry| entry.index < first.index);
                content.entries.extend(persist.entries.iter().cloned());
            }
            if let Some(hard_state) = persist.hard_state {
                content.hard_state = hard_state;
            }
            if let Some(identity) = &persist.identity {
                content.identity = identity.clone();
            }
        }
        self.memory.persist(persist);
    }

    fn save(&mut self, snapshot: Snapshot) {
        lock(&self.disk.0).snapshot = snapshot.clone();
        self.memory.save(snapshot);
    }

    fn compact(&mut self, before: u64) {
        lock(&self.disk.0).entries.retain(|entry| entry.index >= before);
        self.memory.compact(before);
    }

    fn read_piece(&mut self, to: Pid, parcel: Parcel, index: u64, offset: u64) {
        self.memory.read_piece(to, parcel, index, offset);
    }
}
