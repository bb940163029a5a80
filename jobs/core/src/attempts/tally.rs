//! The results of the elements of a batch job.

use api::job_file::{Array, JobKind, JobSpec, Progression};
use api::jobs::RowState;
use api::usage::MeasuredUse;
use protocol::{Ranges, TaskState};

use super::pods::DecidingEnd;
use crate::limits::{MAX_ENDED_TASKS, MAX_FOLLOWED_TASKS};
use crate::store::{
    Attempt, AttemptEnd, ElementNotes, ElementResult, EndEffect, JobRecord, LateRanks, MemberEnd, Revisions,
    Tables, Tally, TaskKey, only, positions_of,
};

impl JobRecord {
    /// Records that elements need no further task.
    pub(crate) fn close_elements(&mut self, spec: &JobSpec, elements: &Ranges) {
        self.tally.done.add(&positions_of(spec, elements));
        for (first, last) in elements.iter() {
            while let Some((&element, _)) = self.retries.range(first..=last).next() {
                self.retries.remove(&element);
            }
        }
    }

    /// Adds the ranks that have not succeeded after rank 0 to the result of a job that has ended, and returns that note.
    pub(crate) fn report_late_members(&mut self) -> Option<String> {
        let late = &self.tally.cut_short;
        let mut parts = Vec::new();
        for (ranks, fate) in [(&late.stopped_ranks, "had to be stopped"), (&late.failed_ranks, "failed")] {
            let noun = if ranks.count() == 1 { "rank" } else { "ranks" };
            if !ranks.is_empty() {
                parts.push(format!("{noun} {:.200} {fate}", Array::format(ranks)));
            }
        }
        if parts.is_empty() {
            return None;
        }
        let note = format!("{} after rank 0 had ended (the job has end_with_rank_0)", parts.join(" and "));
        if let Some(outcome) = &mut self.outcome {
            let separator = if outcome.reason.is_empty() { "" } else { "; " };
            outcome.reason = format!("{}{separator}{note}", outcome.reason);
        }
        Some(note)
    }
}

impl Tally {
    pub(crate) fn add_late_ranks(&mut self, late: &LateRanks) {
        self.succeeded += late.succeeded;
        self.cut_short.stopped_ranks.add(&late.stopped);
        self.cut_short.failed_ranks.add(&late.failed);
    }

    pub(crate) fn add_success(&mut self, position: u32) {
        self.done.add(&only(position));
        self.succeeded += 1;
    }

    pub(crate) fn has_result(&self, position: u32) -> bool {
        self.done.contains(&only(position))
    }

    /// Counts a success, or a `failure` with its exit status. Returns whether that result ends the element.
    pub(crate) fn add_result(&mut self, spec: &JobSpec, position: u32, failure: Option<i32>) -> bool {
        let Some(exit_status) = failure else {
            self.add_success(position);
            return (spec.ends_with_rank_0() && spec.rank(position) == 0)
                || self.done.contains(&positions_of(spec, &only(spec.element(position))));
        };
        self.failed += 1;
        self.exit_status = self.exit_status.max(exit_status);
        let index =
            Progression { offset: spec.element(position), first: spec.index(position), step: 1, length: 1 };
        self.add_failed_indices(spec, &[index]);
        true
    }

    /// Adds all indices of an array that other jobs can follow, and the first ones of a larger array.
    pub(crate) fn add_failed_indices(&mut self, spec: &JobSpec, indices: &[Progression]) {
        let max_ranges = if spec.elements() <= MAX_FOLLOWED_TASKS { usize::MAX } else { MAX_ENDED_TASKS };
        let ranges = indices.iter().flat_map(|part| {
            let width = if part.step == 1 { part.length } else { 1 };
            let starts = (u64::from(part.first)..=part.last().into()).step_by(part.step.max(width) as usize);
            starts.map(move |first| (first, first + u64::from(width) - 1))
        });
        let room = max_ranges.saturating_sub(self.failed_indices.len());
        self.failed_indices.add(&ranges.take(room).collect());
    }
}

impl ElementResult {
    pub(crate) fn new(state: RowState, message: &str) -> Self {
        Self { state, message: message.to_owned(), ..Self::default() }
    }
}

impl ElementNotes {
    pub(crate) fn is_completed(&self) -> bool {
        self.result.as_ref().is_some_and(|result| result.state == RowState::Completed)
    }

    /// Reports whether the success of rank 0 waits for the end of this member.
    pub(crate) fn has_pending_success(&self) -> bool {
        self.pending_end.as_ref().is_some_and(MemberEnd::is_success)
    }

    pub(super) fn follows_success(&self) -> bool {
        self.is_completed() || self.has_pending_success()
    }

    pub(crate) fn add_use(&mut self, other: MeasuredUse) {
        let own = &mut self.used;
        own.cpu_ms = own.cpu_ms.into_iter().chain(other.cpu_ms).reduce(u64::saturating_add);
        own.peak_mem_bytes = own.peak_mem_bytes.max(other.peak_mem_bytes);
        own.gpu_percent = own.gpu_percent.max(other.gpu_percent);
        own.peak_gpu_mem_bytes = own.peak_gpu_mem_bytes.max(other.peak_gpu_mem_bytes);
    }
}

impl LateRanks {
    pub(crate) fn add(&mut self, other: &Self) {
        self.succeeded += other.succeeded;
        self.stopped.add(&other.stopped);
        self.failed.add(&other.failed);
    }
}

impl Attempt {
    /// Notes the end of a member whose rank 0 has succeeded before, for the job's final message.
    pub(crate) fn note_late_end(&mut self, spec: &JobSpec, verdict: &DecidingEnd) {
        if !self.element.follows_success() {
            return;
        }
        let rank = only(spec.rank(self.position));
        let late = &mut self.element.late;
        if verdict.state == TaskState::Finished || spec.steps().is_some() {
            late.succeeded += 1;
        } else if verdict.state == TaskState::Killed {
            late.stopped.add(&rank);
        } else {
            late.failed.add(&rank);
        }
    }

    /// Returns the partition in which the task has started.
    pub fn partition(&self) -> &str {
        self.element.partition.as_deref().unwrap_or(api::job_file::ALL_AGENTS)
    }
}

impl Tables {
    pub(crate) fn check_elements(&self) {
        for (key, task) in self.tasks.iter().filter(|(key, _)| !self.is_frozen(&key.job)) {
            let must_stop = task.element.result.is_some() || task.element.pending_end.is_some();
            assert!(!must_stop || task.is_stopping(), "{key} continues after the end of its element");
        }
    }

    /// Marks the attempts that were launched together, if the last of them has ended and they have produced no result.
    /// Their order cannot show that: an earlier attempt can succeed late, and failures stay longer in the history.
    pub(crate) fn void_run_without_result(
        &mut self,
        key: &TaskKey,
        last: &Attempt,
        end: AttemptEnd,
        revisions: &mut Revisions,
    ) {
        let version = self.current(&key.job).clone();
        let spec = &version.spec;
        let has_other_succeeded =
            spec.members() == 1 && last.element.is_completed() && end.effect() != EndEffect::Success;
        let counts = last.element.result.is_some() && !has_other_succeeded;
        if counts || spec.kind() != JobKind::Batch || self.members(key, last.position).next().is_some() {
            return;
        }
        let first = key.serial.saturating_sub(spec.rank(last.position).into());
        for serial in first..first + u64::from(spec.members()) {
            let member = TaskKey { job: key.job.clone(), serial };
            if self.ended.contains_key(&member) {
                let attempt = self.ended.edit(&member);
                attempt.is_void = true;
                attempt.revision = revisions.advance();
            }
        }
    }
}
