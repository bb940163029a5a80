//! The rows of steps in `sacct`, such as `42.batch` and `42.0`.

use api::jobs::exit_status::SIGNALED;
use api::jobs::{JobRow, RowState};
use api::usage::{MeasuredUse, RequestedResources};
use protocol::UnixTime;
use protocol::step_history::{StepHistory, StepRecord};

use super::jobs::ShownJob;

/// The ID and the name of the step that stands for a job's script.
pub(crate) const SCRIPT_STEP: &str = "batch";
/// The exit status of a step that the end of its job has interrupted: that after SIGTERM.
const INTERRUPTED: i32 = SIGNALED + 15;

/// The values of a step for which the row of a job has no place.
#[derive(Clone)]
pub(crate) struct ShownStep {
    /// The part of the ID after the dot.
    pub(crate) id: String,
    pub(crate) tasks: u32,
    pub(crate) hosts: String,
    /// The sum of the peaks of all tasks.
    pub(crate) total_rss_bytes: Option<u64>,
}

impl ShownJob {
    /// Returns the rows of the job's script and of its recorded steps.
    pub(crate) fn step_rows(&self, history: &StepHistory) -> Vec<Self> {
        let script = (self.row.has_script && self.row.started_at.is_some()).then(|| self.script_row(history));
        script.into_iter().chain(history.records.iter().map(|record| self.step_row(record))).collect()
    }

    /// Returns the row of the script, which has all use that no step accounts for.
    fn script_row(&self, history: &StepHistory) -> Self {
        let mut row = self.row.clone();
        row.title = Some(SCRIPT_STEP.to_owned());
        row.nodes = 1;
        for amount in [&mut row.resources.cpus, &mut row.resources.mem, &mut row.resources.gpus] {
            *amount = self.per_node(*amount);
        }
        row.used.cpu_ms = row.used.cpu_ms.map(|total| total.saturating_sub(history.cpu_ms));
        row.used.peak_mem_bytes = history.script_rss_bytes.or(row.used.peak_mem_bytes);
        if matches!(row.state, RowState::Completed | RowState::Failed) {
            set_exit(&mut row, self.row.exit_status);
        } else {
            follow_job(&mut row);
        }
        let hosts = row.hosts.first().cloned().unwrap_or_default();
        let step = ShownStep {
            id: SCRIPT_STEP.to_owned(),
            tasks: 1,
            hosts,
            total_rss_bytes: row.used.peak_mem_bytes,
        };
        self.with_step(row, step)
    }

    fn step_row(&self, record: &StepRecord) -> Self {
        let used = record.result.used;
        let mut row = JobRow {
            title: Some(record.name.clone()),
            nodes: record.nodes,
            resources: RequestedResources {
                cpus: record.cpus.into(),
                mem: record.mem_mb as f64,
                ..RequestedResources::default()
            },
            started_at: Some(record.started_at.as_secs_f64()),
            ended_at: record.ended_at.map(UnixTime::as_secs_f64).or(self.row.ended_at),
            used: MeasuredUse {
                cpu_ms: used.map(|used| used.cpu_ms),
                peak_mem_bytes: used.map(|used| used.max_rss_bytes),
                ..MeasuredUse::default()
            },
            ..self.row.clone()
        };
        if record.result.out_of_memory {
            row.state = RowState::OutOfMemory;
        } else if record.ended_at.is_some() {
            row.state = RowState::Completed;
            set_exit(&mut row, record.result.status.into());
        } else {
            follow_job(&mut row);
        }
        let step = ShownStep {
            id: record.number.to_string(),
            tasks: record.tasks,
            hosts: if record.nodes == self.row.nodes { self.hosts() } else { record.hosts.clone() },
            total_rss_bytes: used.map(|used| used.total_rss_bytes),
        };
        self.with_step(row, step)
    }

    fn with_step(&self, mut row: JobRow, step: ShownStep) -> Self {
        row.submitted_at = row.started_at.unwrap_or(row.submitted_at);
        row.begin_at = None;
        // The step has its own list, so a long one need not be retained for each row.
        row.hosts = row.hosts.first().cloned().into_iter().collect();
        Self { row, step: Some(step), spec: None, clock: self.clock.clone(), unit: self.unit }
    }
}

/// Sets the exit status, and the state of a failure. A step that a signal has ended counts as cancelled. Source: Slurm.
fn set_exit(row: &mut JobRow, status: i32) {
    row.exit_status = status;
    if row.signal().is_some() {
        row.state = RowState::Cancelled;
    } else if status != 0 {
        row.state = RowState::Failed;
    }
}

/// Converts the state of a job into that of a step without an end of its own.
fn follow_job(row: &mut JobRow) {
    if !row.state.has_ended() {
        row.state = RowState::Running;
    } else if row.state != RowState::OutOfMemory {
        set_exit(row, INTERRUPTED);
    }
}
