//! Measures the memory of tasks by samples from `/proc`, because the processes of a job may not create cgroups.
//!
//! Each supervisor reads the resident memory of its descendants from `/proc`, more often near the step's limit,
//! normally with at most 2% of a CPU. Only if that sum exceeds the limit does it read the proportional sizes, which
//! decide about the kill. `wait4` adds the peaks that fall between two samples. The limit guards against mistakes;
//! the container's cgroup protects other jobs.

use std::collections::BTreeMap;
use std::time::Duration;

use linux::procfs::Stat;
use nix::sys::resource::UsageWho;
use protocol::step_history::StepUsage;
use tokio::time::Instant;

use super::process;
use crate::limits::{
    GROWTH_BYTES_PER_MS, MAX_SAMPLE_PAUSE, MIN_SAMPLE_INTERVAL, SAMPLE_INTERVAL, SAMPLE_PAUSE_FACTOR,
};
use crate::messages::StepProgress;

/// The peak memory of the tasks that this process has started, and their common limit.
pub(super) struct MemoryGauge {
    limit_mb: Option<u64>,
    /// The resident bytes of each task, by rank.
    peaks: BTreeMap<u32, u64>,
    next_sample: Instant,
}

impl MemoryGauge {
    pub(super) fn new(limit_mb: Option<u64>) -> Self {
        Self { limit_mb, peaks: BTreeMap::new(), next_sample: Instant::now() + MIN_SAMPLE_INTERVAL }
    }

    /// Returns the time at which [`Self::sample`] is due.
    pub(super) fn next_sample(&self) -> Instant {
        self.next_sample
    }

    pub(super) fn raise_peak(&mut self, rank: u32, bytes: u64) {
        let peak = self.peaks.entry(rank).or_default();
        *peak = bytes.max(*peak);
    }

    /// Measures the descendants of this process, and returns a report if they exceed the limit. `ranks` has the first
    /// process of each task.
    pub(super) fn sample(
        &mut self,
        ranks: &BTreeMap<i32, u32>,
        is_skipped: impl Fn(i32) -> bool,
    ) -> Option<StepProgress> {
        let cpu_before = process::cpu_time(UsageWho::RUSAGE_SELF);
        let processes = address_spaces(process::descendants(&is_skipped));
        let resident = resident_bytes_by_rank(&processes, ranks.clone());
        for (rank, bytes) in &resident {
            self.raise_peak(*rank, *bytes);
        }
        let limit = self.limit_mb.unwrap_or(u64::MAX).saturating_mul(1 << 20);
        let mut used: u64 = resident.values().sum();
        // The exact size is expensive. It is read twice, because an exit during one reading counts shared pages again.
        for _ in 0..2 {
            if used > limit {
                let current = address_spaces(process::descendants(&is_skipped));
                used = current.iter().filter_map(unreclaimable_bytes).sum();
            }
        }
        let cost = process::cpu_time(UsageWho::RUSAGE_SELF).saturating_sub(cpu_before);
        let until_limit = Duration::from_millis(limit.saturating_sub(used) / GROWTH_BYTES_PER_MS);
        let pause = until_limit.clamp(MIN_SAMPLE_INTERVAL, SAMPLE_INTERVAL).max(cost * SAMPLE_PAUSE_FACTOR);
        self.next_sample = Instant::now() + pause.min(MAX_SAMPLE_PAUSE);
        let limit_mb = self.limit_mb.filter(|_| used > limit)?;
        let (rank, _) = resident.into_iter().max_by_key(|(_, bytes)| *bytes)?;
        Some(StepProgress::OutOfMemory { rank, limit_mb })
    }

    /// Returns the peaks, with the CPU time of all reaped processes.
    pub(super) fn usage(&self) -> StepUsage {
        StepUsage {
            cpu_ms: process::cpu_time(UsageWho::RUSAGE_CHILDREN).as_millis() as u64,
            max_rss_bytes: self.peaks.values().copied().max().unwrap_or(0),
            total_rss_bytes: self.peaks.values().sum(),
        }
    }
}

/// Reads processes whose parents precede them. Omits those between `vfork` and `exec`, which show their parent's memory.
fn address_spaces(pids: Vec<i32>) -> Vec<Stat> {
    let mut processes: Vec<Stat> = pids.into_iter().filter_map(Stat::read).collect();
    let by_pid: BTreeMap<i32, Stat> = processes.iter().map(|stat| (stat.pid, *stat)).collect();
    processes.retain(|stat| {
        by_pid.get(&stat.parent).is_none_or(|parent| {
            parent.program != stat.program || parent.resident_pages != stat.resident_pages
        })
    });
    processes
}

/// Sums up the processes of each task. An orphan with a session of its own counts for the first task.
fn resident_bytes_by_rank(processes: &[Stat], mut ranks: BTreeMap<i32, u32>) -> BTreeMap<u32, u64> {
    let first = ranks.values().copied().min().unwrap_or(0);
    let mut sums = BTreeMap::new();
    for stat in processes {
        let rank = [stat.pid, stat.parent, stat.session]
            .iter()
            .find_map(|pid| ranks.get(pid).copied())
            .unwrap_or(first);
        ranks.insert(stat.pid, rank);
        *sums.entry(rank).or_default() += stat.resident_pages * process::page_bytes();
    }
    sums
}

/// Returns a process's share of the pages that no file on a disk backs. Linux before 5.3 includes the other pages too.
fn unreclaimable_bytes(stat: &Stat) -> Option<u64> {
    let text = match std::fs::read_to_string(format!("/proc/{}/smaps_rollup", stat.pid)) {
        Ok(text) => text,
        // A program with privileges hides its pages. A process that has exited has none.
        Err(_) => return Some(Stat::read(stat.pid)?.resident_pages * process::page_bytes()),
    };
    let kilobytes = |name: &str| -> Option<u64> {
        text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
    };
    Some(kilobytes("Pss:")?.saturating_sub(kilobytes("Pss_File:").unwrap_or(0)) << 10)
}
