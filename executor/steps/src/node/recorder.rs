//! Maintains the file with the records of the job's steps.
//!
//! The client adds up the measurements, and sends the result to the first server before it exits. At each start and
//! end of a step, that server replaces the file `.meseta-steps` in its sandbox. The agent reads the file with the
//! task's last measurement, so the records survive a kill of the container. From there they follow the task's usage
//! into the job's row. The user controls the file, so the agent ignores one that exceeds the bounds in
//! `protocol/src/step_history.rs`. A job on one node that starts no step has no file, and `sacct` derives the row of its script
//! from the job's row.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::UNIX_EPOCH;

use api::host_list::HostList;
use protocol::UnixTime;
use protocol::step_history::{HISTORY_FILE, MAX_RECORDED_STEPS, StepHistory, StepRecord};

use crate::core::variables::SANDBOX_VARIABLE;
use crate::error::print_notice;
use crate::limits::{MAX_RECORDED_HOSTS_BYTES, MAX_RECORDED_NAME_CHARS};
use crate::messages::{Grant, StepEnd};

pub(super) fn now() -> UnixTime {
    UnixTime(UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64)
}

/// Stores each change at once, because the container can be killed at any time.
#[derive(Default)]
pub(super) struct StepRecorder {
    /// Has the records of ended steps.
    history: StepHistory,
    running: BTreeMap<u32, StepRecord>,
    has_warned: bool,
}

impl StepRecorder {
    /// Records the start of a step in a job with `job_nodes` nodes.
    pub(super) fn start(&mut self, name: &str, grant: &Grant, job_nodes: usize) {
        let mut record = StepRecord {
            number: grant.layout.step,
            name: name.chars().filter(|letter| !letter.is_control()).take(MAX_RECORDED_NAME_CHARS).collect(),
            nodes: grant.nodes.len() as u32,
            tasks: grant.layout.ranks.tasks(),
            started_at: now(),
            ..StepRecord::default()
        };
        if grant.nodes.len() < job_nodes {
            let hosts = HostList(grant.nodes.iter().map(|node| node.host.clone()).collect()).to_string();
            if hosts.len() <= MAX_RECORDED_HOSTS_BYTES {
                record.hosts = hosts;
            }
        }
        for (part, node) in grant.layout.parts.iter().zip(&grant.nodes) {
            record.cpus = record.cpus.saturating_add(part.occupied.cpus.count() as u32);
            record.mem_mb +=
                if part.occupied.mem_mb > 0 { part.occupied.mem_mb } else { u64::from(node.mem_mb) };
        }
        self.running.insert(record.number, record);
        self.history.count += 1;
        self.store();
    }

    pub(super) fn end(&mut self, number: u32, StepEnd { result, is_undisturbed }: StepEnd) {
        let Some(record) = self.running.remove(&number) else { return };
        self.history.undisturbed += u64::from(is_undisturbed);
        self.history.cpu_ms = self.history.cpu_ms.saturating_add(result.used.unwrap_or_default().cpu_ms);
        self.history.insert(StepRecord { ended_at: Some(now()), result, ..record });
        self.store();
    }

    /// Records the end of the script, with its peak memory. With several nodes, the scheduler needs the proof that no
    /// step was lost, even if the script has started none.
    pub(super) fn end_script(&mut self, rss_bytes: u64, job_nodes: usize) {
        self.history.script_rss_bytes = Some(rss_bytes);
        if self.history.count > 0 || job_nodes > 1 {
            self.store();
        }
    }

    fn store(&mut self) {
        if let Err(error) = self.write()
            && !std::mem::replace(&mut self.has_warned, true)
        {
            print_notice(
                super::CALLER,
                format!("cannot record the job's steps, so sacct may lack them: {error}"),
            );
        }
    }

    fn write(&self) -> io::Result<()> {
        let Some(sandbox) = std::env::var_os(SANDBOX_VARIABLE) else { return Ok(()) };
        let mut history = self.history.clone();
        for record in self.running.values().take(MAX_RECORDED_STEPS) {
            history.insert(record.clone());
        }
        let mut file = tempfile::NamedTempFile::with_prefix_in(HISTORY_FILE, &sandbox)?;
        file.write_all(&serde_json::to_vec(&history)?)?;
        file.persist(Path::new(&sandbox).join(HISTORY_FILE))?;
        Ok(())
    }
}
