//! A user who cancels and requeues single array tasks, and the rows that the scheduler has stored for accounting.

use std::collections::BTreeMap;

use api::job_file::{JobId, JobKind};
use api::jobs::{JobRow, JobSelector, RowState};
use api::usage::JOB_OUTBOX;
use jobs::core::{JobResult, Jobs, RecordChange, Requester, StoredRecord};
use registry::{ADMINISTRATORS, State};

/// The array whose tasks the user selects. It has the indices 0 to 3.
pub(super) const PICKED: &str = "picked";
/// The index that the user cancels together with the submission.
const CANCELLED: u64 = 3;
/// Number of the user's requests to requeue the running tasks.
const REQUEUES: u32 = 3;

/// The state of the user, and the durable rows.
#[derive(Debug, Default)]
pub struct JobParts {
    requeues: u32,
    stored: BTreeMap<String, JobRow>,
    /// The rows of the pending write.
    writing: BTreeMap<String, JobRow>,
}

impl JobParts {
    /// Lets the user act once.
    pub(super) fn act(&mut self, jobs: &mut Jobs) {
        let name = JobId::from(PICKED);
        if !jobs.is_active(&name) {
            return;
        }
        let selector = JobSelector {
            number: jobs.current(&name).job_number,
            indices: Some([(CANCELLED, CANCELLED)].into_iter().collect()),
        };
        let part =
            jobs.catalog().find_number(jobs.tables(), &selector).expect("the array must have the index");
        // A restored cluster refuses both requests until its recovery is confirmed.
        if jobs.stop_part(&part).is_ok()
            && self.requeues < REQUEUES
            && jobs.tasks(&name).any(|task| !task.is_stopping())
        {
            self.requeues += u32::from(jobs.requeue(&name.into(), Requester::SCHEDULER).is_ok());
        }
    }

    pub(super) fn load(&mut self, state: &State) {
        let page = state.store.get(ADMINISTRATORS).map(|keys| keys.list(JOB_OUTBOX, "")).unwrap_or_default();
        self.writing.clear();
        self.stored.clear();
        for entry in page.entries {
            self.stored
                .insert(entry.key, serde_json::from_slice(&entry.value).expect("the row must be readable"));
        }
    }

    pub(super) fn start_write(&mut self, changes: &[RecordChange]) {
        for change in changes {
            if let Some(StoredRecord::EndedRow(row)) = &change.record {
                self.writing.insert(change.key.clone(), JobRow::clone(row));
            }
        }
    }

    pub(super) fn finish_write(&mut self) {
        self.stored.append(&mut self.writing);
    }

    /// Checks that each element of the batch jobs, which have all ended, has exactly one row with its true state.
    pub(super) fn check_rows(&self, jobs: &Jobs) -> Result<(), String> {
        let rows: Vec<JobRow> = self.stored.values().flat_map(JobRow::each_task).collect();
        for (name, job) in jobs.tables().jobs.iter() {
            let version = jobs.current(name);
            let spec = &version.spec;
            for element in (0..spec.elements()).filter(|_| spec.kind() == JobKind::Batch) {
                let number = version.number_at(element * spec.members());
                let is_cancelled = if *name == PICKED {
                    u64::from(element) == CANCELLED
                } else {
                    job.result() == Some(JobResult::Stopped)
                };
                let expected = if is_cancelled { RowState::Cancelled } else { RowState::Completed };
                let states: Vec<RowState> =
                    rows.iter().filter(|row| row.number == number).map(|row| row.state).collect();
                if states != [expected] {
                    return Err(format!("the element {element} of {name} has the rows {states:?}"));
                }
            }
        }
        Ok(())
    }
}
