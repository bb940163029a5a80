//! The records of a job's steps. Not in Mesos.
//!
//! The step server writes them to a file, and the agent adds that file to the task's last update. The job's user can
//! forge them, so they may decide only about the result of that job, and about no charge.

use std::io::{self, Read};

use serde::{Deserialize, Serialize};

use crate::UnixTime;

/// The file with the [`StepHistory`] as JSON, in the sandbox of the job's first node.
pub const HISTORY_FILE: &str = ".meseta-steps";
/// Maximum number of records in a history.
pub const MAX_RECORDED_STEPS: usize = 100;
/// Maximum size of all names and hosts in a history, in bytes. A full history must fit into a status update of 16 KiB.
const MAX_TEXT_BYTES: usize = 5000;
/// Maximum size of the file, in bytes.
const MAX_FILE_BYTES: u64 = 64 << 10;

/// The consumption of the tasks of a step. A task includes its child processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepUsage {
    /// CPU time of all tasks, in milliseconds.
    pub cpu_ms: u64,
    /// Peak resident memory of the largest task.
    pub max_rss_bytes: u64,
    /// The sum of the peaks of all tasks.
    pub total_rss_bytes: u64,
}

impl StepUsage {
    /// Includes further tasks.
    pub fn include(&mut self, other: Self) {
        self.cpu_ms = self.cpu_ms.saturating_add(other.cpu_ms);
        self.max_rss_bytes = self.max_rss_bytes.max(other.max_rss_bytes);
        self.total_rss_bytes = self.total_rss_bytes.saturating_add(other.total_rss_bytes);
    }
}

/// The result of a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepResult {
    /// The exit status as a shell reports it.
    pub status: u8,
    /// Whether the step was killed at its own memory limit.
    pub out_of_memory: bool,
    /// Absent unless all nodes have reported a measurement.
    pub used: Option<StepUsage>,
}

/// A step that has got its resources.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    /// The number in the job, from 0.
    pub number: u32,
    /// The name that the user has chosen, or else that of the program.
    pub name: String,
    /// The hosts, such as `n[1-4]`. Empty if the step has all nodes of its job, or if the list is too long.
    pub hosts: String,
    /// Number of nodes.
    pub nodes: u32,
    /// Number of tasks on all nodes.
    pub tasks: u32,
    /// Number of CPUs that the step occupies on all nodes.
    pub cpus: u32,
    /// The memory that the step may use on all nodes, in megabytes.
    pub mem_mb: u64,
    /// The time at which the step got its resources.
    pub started_at: UnixTime,
    /// Absent while the step runs, and if the end of its job has interrupted it.
    pub ended_at: Option<UnixTime>,
    /// Has its default until the step has ended.
    pub result: StepResult,
}

/// The steps of one run of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepHistory {
    /// The retained records, in the order of their numbers.
    pub records: Vec<StepRecord>,
    /// Number of all steps, including those without a record.
    pub count: u64,
    /// CPU time of all ended steps, in milliseconds.
    pub cpu_ms: u64,
    /// Peak resident memory of the job's script without its steps, once the script has ended.
    pub script_rss_bytes: Option<u64>,
    /// Number of the steps whose tasks have all exited by themselves, so that no loss of a node has cut them short.
    #[serde(default)]
    pub undisturbed: u64,
}

impl StepHistory {
    /// Reads a file that the job's user controls.
    ///
    /// # Errors
    /// The file is unreadable or malformed, or exceeds a bound.
    pub fn read(file: impl Read) -> io::Result<Self> {
        let mut text = Vec::new();
        file.take(MAX_FILE_BYTES).read_to_end(&mut text)?;
        let history: Self = serde_json::from_slice(&text)?;
        // JSON needs six bytes for a control character.
        let has_control = |text: &str| text.contains(char::is_control);
        if history.records.iter().any(|record| has_control(&record.name) || has_control(&record.hosts)) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        if history.is_too_large() { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(history) }
    }

    /// Adds a record. A full history retains the step with the largest task, then the steps that have not succeeded,
    /// and then the earliest ones.
    pub fn insert(&mut self, record: StepRecord) {
        let position = self.records.partition_point(|other| other.number < record.number);
        self.records.insert(position, record);
        while self.is_too_large() {
            let peak = |record: &&StepRecord| record.result.used.map(|used| used.max_rss_bytes);
            let largest = self.records.iter().rev().max_by_key(peak).map(|record| record.number);
            let is_minor = |record: &StepRecord| Some(record.number) != largest;
            let has_succeeded = |record: &StepRecord| record.ended_at.is_some() && record.result.status == 0;
            let success = self.records.iter().rposition(|record| is_minor(record) && has_succeeded(record));
            let omitted = success.or_else(|| self.records.iter().rposition(is_minor));
            self.records.remove(omitted.unwrap_or(0));
        }
    }

    /// Returns the number of steps without a record.
    pub fn omitted(&self) -> u64 {
        self.count.saturating_sub(self.records.len() as u64)
    }

    /// Reports whether the script has ended, and its result cannot be due to the loss of another node.
    pub fn proves_result(&self) -> bool {
        self.script_rss_bytes.is_some() && self.undisturbed == self.count
    }

    /// Reports whether the records can be trusted to include the peak memory of the steps.
    pub fn has_all_peaks(&self) -> bool {
        (self.count == 0 || !self.records.is_empty())
            && self.records.iter().all(|record| record.result.used.is_some())
    }

    fn is_too_large(&self) -> bool {
        let text_bytes: usize =
            self.records.iter().map(|record| record.name.len() + record.hosts.len()).sum();
        self.records.len() > MAX_RECORDED_STEPS || text_bytes > MAX_TEXT_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_history_retains_the_first_the_failed_and_the_largest_steps() {
        let mut history = StepHistory { count: 1000, ..StepHistory::default() };
        for number in 0..1000 {
            let used = Some(StepUsage { max_rss_bytes: (number == 500).into(), ..StepUsage::default() });
            let result = StepResult { status: (number == 700).into(), used, out_of_memory: false };
            history.insert(StepRecord {
                number,
                result,
                ended_at: Some(UnixTime(1)),
                ..StepRecord::default()
            });
        }
        assert!(history.records.iter().map(|record| record.number).eq((0..98).chain([500, 700])));
        assert_eq!(history.omitted(), 900);
    }

    #[test]
    fn forged_file_cannot_exceed_the_bounds() {
        for (count, name_bytes, is_accepted) in [(100, 50, true), (101, 0, false), (100, 51, false)] {
            let record = StepRecord { name: "x".repeat(name_bytes), ..StepRecord::default() };
            let history = StepHistory { records: vec![record; count], ..StepHistory::default() };
            let text = serde_json::to_vec(&history).unwrap();
            assert_eq!(StepHistory::read(&text[..]).is_ok(), is_accepted);
        }
        assert!(StepHistory::read(io::repeat(b' ')).is_err());
    }
}
