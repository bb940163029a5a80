//! State that survives an agent's process: its checkpoint, and the processes of its executors.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use agent::core::checkpoint::{Batch, Records, VolumeChange, VolumeChangeKind};
use libactor::{Pid, Random, Time};
use protocol::{ContainerId, Resources};

/// Disk of one agent. Clones refer to the same disk.
#[derive(Clone, Debug, Default)]
pub struct AgentDisk(Rc<RefCell<AgentDiskContent>>);

#[derive(Debug, Default)]
struct AgentDiskContent {
    records: Records,
    /// Executor processes that the containerizer has started and that have not exited.
    processes: BTreeMap<ContainerId, Pid>,
    /// Number of running containers that restarted agents have recovered.
    recovered: u64,
    /// IDs of the volumes that have a directory.
    directories: BTreeSet<String>,
    /// Number of rows that programs have written into each volume.
    rows: BTreeMap<String, u32>,
    /// IDs of the volumes of each running container.
    mounts: BTreeMap<ContainerId, BTreeSet<String>>,
    /// Whether a GPU has reported an error that no operator has cleared.
    has_gpu_error: bool,
}

/// Returns the IDs of the volumes among some resources.
pub(super) fn volume_ids(resources: &Resources) -> BTreeSet<String> {
    resources.iter().filter_map(|one| Some(one.volume()?.id.clone())).collect()
}

impl AgentDisk {
    /// Returns the IDs of the volumes that have a directory.
    pub(super) fn directories(&self) -> BTreeSet<String> {
        self.0.borrow().directories.clone()
    }

    /// Creates or erases directories, which no container may use.
    pub(super) fn change_volumes(&self, change: &VolumeChange) {
        let mut disk = self.0.borrow_mut();
        for id in volume_ids(&change.volumes) {
            assert!(
                disk.mounts.values().all(|ids| !ids.contains(&id)),
                "a container has the volume of {change:?}"
            );
            match change.kind {
                VolumeChangeKind::Create => disk.directories.insert(id),
                VolumeChangeKind::Erase => {
                    disk.rows.remove(&id);
                    disk.directories.remove(&id)
                }
            };
        }
    }

    /// Gives a container its volumes, whose directories must exist.
    pub(super) fn mount(&self, container_id: &ContainerId, resources: &Resources) {
        let mut disk = self.0.borrow_mut();
        let ids = volume_ids(resources);
        assert!(ids.is_subset(&disk.directories), "{container_id} starts without the directories of {ids:?}");
        disk.mounts.insert(container_id.clone(), ids);
    }

    /// Appends a row to a volume, and returns the number of earlier rows.
    pub(super) fn append_row(&self, volume: &str) -> u32 {
        let mut disk = self.0.borrow_mut();
        let rows = disk.rows.entry(volume.to_owned()).or_default();
        std::mem::replace(rows, *rows + 1)
    }

    /// Lets a GPU report an error that its task survives, or clears that error.
    pub fn set_gpu_error(&self, has_error: bool) {
        self.0.borrow_mut().has_gpu_error = has_error;
    }

    /// Reports whether a GPU is out of service.
    pub fn has_gpu_error(&self) -> bool {
        self.0.borrow().has_gpu_error
    }

    /// Removes all records and volumes.
    pub(super) fn erase(&self) {
        self.0.take();
    }

    /// Returns the durable records.
    pub fn records(&self) -> Records {
        self.0.borrow().records.clone()
    }

    /// Changes the records behind the agent's back, to plant a fault that the invariants must notice.
    pub fn tamper(&self, change: impl FnOnce(&mut Records)) {
        change(&mut self.0.borrow_mut().records);
    }

    /// Returns the number of running containers that restarted agents have recovered.
    pub fn recovered_containers(&self) -> u64 {
        self.0.borrow().recovered
    }

    pub(super) fn count_recovered(&self, containers: usize) {
        self.0.borrow_mut().recovered += containers as u64;
    }

    pub(super) fn started(&self, container_id: &ContainerId, process: &Pid) {
        self.0.borrow_mut().processes.insert(container_id.clone(), process.clone());
    }

    pub(super) fn ended(&self, container_id: &ContainerId) {
        self.0.borrow_mut().processes.remove(container_id);
        self.0.borrow_mut().mounts.remove(container_id);
    }

    pub(super) fn processes(&self) -> BTreeMap<ContainerId, Pid> {
        self.0.borrow().processes.clone()
    }
}

/// Longest time for which a disk stalls from time to time.
pub(super) const STALL: Duration = Duration::from_secs(8);

/// Writes checkpoint batches to an agent's disk. The agent learns some time later that a batch is durable.
/// Batches that are not durable when the process ends are lost.
#[derive(Debug)]
pub(super) struct CheckpointWriter {
    disk: AgentDisk,
    max_delay: Duration,
    unsynced: VecDeque<(Time, Batch)>,
    unreported: VecDeque<(Time, u64)>,
}

impl CheckpointWriter {
    pub(super) fn new(disk: AgentDisk, max_delay: Duration) -> Self {
        Self { disk, max_delay, unsynced: VecDeque::new(), unreported: VecDeque::new() }
    }

    pub(super) fn write(&mut self, now: Time, batch: Batch, random: &mut Random) {
        let mut delay = || {
            let longest = match random.below(1000) {
                0 => STALL,
                1..50 => self.max_delay,
                _ => self.max_delay / 20,
            };
            let nanos = u64::try_from(longest.as_nanos()).unwrap_or(u64::MAX);
            Duration::from_nanos(random.below(nanos.max(1)))
        };
        let newest = self.unsynced.back().map(|(at, _)| *at).max(self.unreported.back().map(|(at, _)| *at));
        let durable = newest.unwrap_or(now).max(now) + delay();
        self.unreported.push_back((durable + delay(), batch.number));
        self.unsynced.push_back((durable, batch));
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        let unsynced = self.unsynced.front().map(|(at, _)| *at);
        let unreported = self.unreported.front().map(|(at, _)| *at);
        unsynced.into_iter().chain(unreported).min()
    }

    /// Applies the batches that are due, and returns the number of the newest batch that the agent learns to
    /// be durable.
    pub(super) fn tick(&mut self, now: Time) -> Option<u64> {
        while self.unsynced.front().is_some_and(|(at, _)| *at <= now) {
            let changes = self.unsynced.pop_front().map(|(_, batch)| batch.changes).unwrap_or_default();
            let mut content = self.disk.0.borrow_mut();
            changes.into_iter().for_each(|change| content.records.apply(change));
        }
        let mut newest = None;
        while self.unreported.front().is_some_and(|(at, _)| *at <= now) {
            newest = self.unreported.pop_front().map(|(_, number)| number);
        }
        newest
    }
}
