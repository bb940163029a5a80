//! The resources that the container of each executor has consumed, together with the containers in it.
//!
//! The ledger reads the kernel's counters of CPU time and peak memory when a task ends, and before it removes a
//! cgroup. Every five seconds, it also takes samples of what the kernel does not count: GPUs, Docker containers, and
//! containers without cgroups.
//!
//! The agent adds the totals to the terminal update, in its field `usage`. The agent stores that update, and repeats
//! it until the scheduler acknowledges it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use protocol::ContainerId;
use protocol::step_history::StepHistory;

use crate::plan::{Consumption, Usage};

/// Number of intervals for which the agent can read the totals of an ended container. Not in Mesos.
const RETAINED_INTERVALS: u32 = 12;

/// The consumption of an executor's container.
#[derive(Debug, Default)]
struct LedgerEntry {
    /// The running containers that are measured apart.
    parts: BTreeMap<ContainerId, Consumption>,
    /// The sum of the parts that have ended.
    ended: Consumption,
    step_history: Option<Arc<StepHistory>>,
    /// Number of intervals since a part was running.
    idle_intervals: u32,
}

/// The consumption of all executors' containers.
#[derive(Debug, Default)]
pub(super) struct UsageLedger(Mutex<BTreeMap<ContainerId, LedgerEntry>>);

impl UsageLedger {
    /// Starts to count a container. A sample that arrives after its end is thus ignored.
    pub(super) fn open(&self, id: &ContainerId) {
        lock(&self.0).entry(id.root()).or_default().parts.entry(id.clone()).or_default();
    }

    pub(super) fn record(&self, id: &ContainerId, reading: Consumption) {
        if let Some(part) = lock(&self.0).get_mut(&id.root()).and_then(|entry| entry.parts.get_mut(id)) {
            part.advance(reading);
        }
    }

    pub(super) fn record_steps(&self, id: &ContainerId, history: StepHistory) {
        if let Some(entry) = lock(&self.0).get_mut(&id.root()) {
            entry.step_history = Some(Arc::new(history));
        }
    }

    pub(super) fn step_history(&self, root: &ContainerId) -> Option<Arc<StepHistory>> {
        lock(&self.0).get(root)?.step_history.clone()
    }

    pub(super) fn close(&self, id: &ContainerId) {
        if let Some(entry) = lock(&self.0).get_mut(&id.root())
            && let Some(part) = entry.parts.remove(id)
        {
            entry.ended = entry.ended.plus(part);
        }
    }

    pub(super) fn total(&self, root: &ContainerId) -> Option<Consumption> {
        lock(&self.0)
            .get(root)
            .map(|entry| entry.parts.values().copied().fold(entry.ended, Consumption::plus))
    }

    pub(super) fn parts_of(&self, root: &ContainerId) -> Vec<ContainerId> {
        lock(&self.0).get(root).map(|entry| entry.parts.keys().cloned().collect()).unwrap_or_default()
    }

    /// Removes the entries that ended long ago, and returns all running parts.
    pub(super) fn next_interval(&self) -> Vec<ContainerId> {
        let mut entries = lock(&self.0);
        entries.retain(|_, entry| {
            entry.idle_intervals += u32::from(entry.parts.is_empty());
            entry.idle_intervals <= RETAINED_INTERVALS
        });
        entries.values().flat_map(|entry| entry.parts.keys().cloned()).collect()
    }
}

pub(super) fn sample(usage: &Usage) -> Consumption {
    let percentages = usage.gpus.iter().filter_map(|gpu| gpu.utilization_percent);
    Consumption {
        cpu_time: Some(usage.cpus_user + usage.cpus_system),
        peak_mem_bytes: Some(usage.mem_rss_bytes),
        peak_gpu_mem_bytes: usage
            .gpus
            .iter()
            .filter_map(|gpu| gpu.memory_used_bytes)
            .reduce(u64::saturating_add),
        gpu_samples: percentages.clone().count() as u64,
        gpu_percent_sum: percentages.map(u64::from).sum(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::plan::GpuUsage;

    fn reading(cpu_secs: u64, bytes: u64, percent: u32) -> Consumption {
        let gpu = GpuUsage {
            utilization_percent: Some(percent),
            memory_used_bytes: Some(bytes),
            ..GpuUsage::default()
        };
        let cpus_user = Duration::from_secs(cpu_secs);
        sample(&Usage { cpus_user, mem_rss_bytes: bytes, gpus: vec![gpu; 2], ..Usage::default() })
    }

    #[test]
    fn pod_has_the_sum_of_its_containers_until_a_while_after_its_end() {
        let ledger = UsageLedger::default();
        let root = ContainerId::from("pod");
        let child = root.child("main");
        for id in [&root, &child] {
            ledger.open(id);
            ledger.record(id, reading(1, 500, 100));
            ledger.record(id, reading(3, 100, 20));
            ledger.close(id);
            ledger.record(id, reading(9, 900, 0));
        }
        let total = ledger.total(&root).unwrap();
        assert_eq!((total.cpu_time, total.peak_mem_bytes), (Some(Duration::from_secs(6)), Some(1000)));
        assert_eq!((total.gpu_percent(), total.peak_gpu_mem_bytes), (Some(60), Some(2000)));
        for _ in 0..=RETAINED_INTERVALS {
            assert!(ledger.next_interval().is_empty());
        }
        assert_eq!(ledger.total(&root), None);
    }
}
