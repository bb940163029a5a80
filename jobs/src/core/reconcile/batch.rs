//! Batch jobs: arrays, gangs and retries.

use api::job_file::{Array, JobId, JobSpec, Progression};
use api::jobs::RowState;
use protocol::{Ranges, TaskState};

use crate::core::Jobs;
use crate::core::attempts::DecidingEnd;
use crate::core::store::{
    Attempt, ElementResult, EndCause, EndEffect, JobRecord, JobResult, MemberEnd, StopCause, Tally, TaskKey,
    Wanted, elements_of, max_active, only, positions_of,
};
use crate::limits::{MAX_ENDED_TASKS, MAX_FOLLOWED_TASKS, MAX_RETRYING};

impl Jobs {
    pub(super) fn review_batch(&mut self, name: &JobId) -> Option<Wanted> {
        let blocked = self.follow_same_indices(name);
        self.conclude_if_complete(name);
        let job = &self.tables.jobs[name];
        if !job.is_active() || job.pause.as_ref().is_some_and(|pause| pause.at > self.now) {
            return None;
        }
        let version = self.current(name).clone();
        let spec = &version.spec;
        // A gang starts again only after all its members have ended.
        let present = elements_of(
            spec,
            self.tasks(name).filter(|task| spec.nodes.is_some() || !self.is_lost(name, task)),
        );
        let delayed = job.retries.iter().filter(|(_, retry)| retry.at > self.now);
        let mut elements = self.tables.open_elements(name);
        elements.subtract(&present);
        elements.subtract(&blocked);
        elements.subtract(&delayed.map(|(element, _)| (*element, *element)).collect());
        if job.retries.len() >= MAX_RETRYING {
            let retrying = job.retries.keys().map(|element| (*element, *element)).collect();
            elements = elements.intersection(&retrying);
        }
        let members = spec.members() as usize;
        let mut limit = max_active(spec) / members;
        if spec.retries > 0 {
            // Each active task may add a retry to the job's record, which must fit into a value of the store.
            limit = limit.min(8 * MAX_RETRYING);
        }
        let starts = limit.saturating_sub(present.count() as usize).min(elements.count() as usize);
        let positions = positions_of(spec, &elements);
        Some(Wanted { version, positions, count: starts * members })
    }

    /// Decides the result of a job that needs no further task. This cannot wait for the next review, because a stop
    /// could arrive first.
    pub(super) fn conclude_if_complete(&mut self, name: &JobId) {
        let spec = &self.current(name).spec;
        let tally = &self.tables.jobs[name].tally;
        let is_complete = tally.done.count() == u64::from(spec.size());
        if !is_complete
            || !self.is_active(name)
            || self.tables.is_frozen(name)
            || self.waits_for_recovery(name)
        {
            return;
        }
        let failed = tally.failed.saturating_sub(tally.cut_short.cancelled);
        let mut reasons = Vec::new();
        if tally.cut_short.cancelled > 0 {
            reasons.push(format!(
                "{} of {} tasks were cancelled",
                tally.cut_short.cancelled,
                spec.elements()
            ));
        }
        let result = if failed > 0 {
            reasons.push(self.describe_failures(name, failed));
            JobResult::Failed
        } else if reasons.is_empty() {
            JobResult::Succeeded
        } else {
            JobResult::Stopped
        };
        self.decide(name, result, reasons.join(", and "));
    }

    fn describe_failures(&self, name: &JobId, failed: u64) -> String {
        let spec = &self.current(name).spec;
        let ended = || self.tables.ended.of(name).rev().map(|(_, task)| task);
        let submitted_at = self.tables.jobs[name].submitted_at;
        let last = ended()
            .find(|task| task.has_failed() && task.launched_at >= submitted_at)
            .or_else(|| ended().find(|task| task.state != TaskState::Finished));
        let reason = last.map(|task| task.verdict(spec).message).unwrap_or_default();
        if spec.elements() > 1 {
            format!("{failed} of {} tasks failed, the last with: {reason}", spec.elements())
        } else {
            reason
        }
    }

    /// Counts the end of a task. The failure of a gang's member waits for the ends of the others, because a rank often
    /// fails before the cluster reports that it has ended another one.
    pub(in crate::core) fn count_batch_task(&mut self, key: &TaskKey, task: &mut Attempt, own: MemberEnd) {
        let name = &key.job;
        let version = self.current(name).clone();
        let spec = &version.spec;
        if self.tables.jobs[name].tally.has_result(task.position) {
            return;
        }
        if spec.nodes.is_none() {
            if !self.tables.jobs.edit(name).plan_rerun(&version, &own) {
                self.count_result(key, task, own);
            }
            return;
        }
        let pending = task.element.pending_failure.take();
        let is_last_run = task.is_preempted() && spec.queue.no_requeue;
        if pending.is_none() && task.is_stopping() && !is_last_run {
            return self.abort_gang(key, task.position);
        }
        let deciding = pending.filter(|_| !matches!(own.end.cause, EndCause::Cluster(_))).unwrap_or(own);
        let others = self.tables.members_beside(key, task.position);
        // No other rank can have caused the failure of a command that has never run.
        let has_run = !deciding.end.is_failed_launch || deciding.exit_status.is_some();
        let must_wait = deciding.end.is_failure() && has_run && !others.is_empty();
        for member in &others {
            if self.tables.tasks[member].element.pending_failure.is_some() != must_wait {
                self.tables.tasks.edit(member).element.pending_failure = must_wait.then(|| deciding.clone());
                self.stop_task(member, StopCause::OtherRank);
            }
        }
        if must_wait {
            return;
        }
        if self.tables.jobs.edit(name).plan_rerun(&version, &deciding) {
            self.abort_gang(key, task.position);
        } else {
            self.count_result(key, task, deciding);
        }
    }

    /// Counts an end after which the task does not run again.
    fn count_result(&mut self, key: &TaskKey, task: &mut Attempt, deciding: MemberEnd) {
        let name = &key.job;
        let version = self.current(name).clone();
        let spec = &version.spec;
        let MemberEnd { position, end, result, .. } = deciding;
        let succeeded = end.effect() == EndEffect::Success;
        let tally = &mut self.tables.jobs.edit(name).tally;
        if succeeded {
            tally.add_success(position);
            if !tally.completes_element(spec, position) {
                return;
            }
        } else {
            tally.add_failure(spec, position, result.exit_status);
        }
        self.conclude_element(key, task, result.clone());
        if spec.nodes.is_some() && spec.array.is_none() && !succeeded {
            self.decide(name, JobResult::Failed, format!("rank {position}: {}", result.message));
        }
        self.conclude_if_complete(name);
    }

    /// Counts the end of a member whose gang had succeeded with rank 0, for the job's final message.
    pub(in crate::core) fn count_late_member(&mut self, name: &JobId, task: &Attempt, verdict: &DecidingEnd) {
        if task.element.result.as_ref().is_none_or(|result| result.state != RowState::Completed) {
            return;
        }
        let version = self.current(name).clone();
        let rank = only(version.spec.rank(task.position));
        let tally = &mut self.tables.jobs.edit(name).tally;
        if verdict.state == TaskState::Finished || version.spec.steps.is_some() {
            tally.succeeded += 1;
        } else if verdict.state == TaskState::Killed {
            tally.cut_short.stopped_ranks.add(&rank);
        } else {
            tally.cut_short.failed_ranks.add(&rank);
        }
    }

    /// Adds the ranks that have not succeeded after rank 0 to the result of a job that has ended.
    pub(super) fn report_late_members(&mut self, name: &JobId) {
        let late = &self.tables.jobs[name].tally.cut_short;
        let mut parts = Vec::new();
        for (ranks, fate) in [(&late.stopped_ranks, "had to be stopped"), (&late.failed_ranks, "failed")] {
            let noun = if ranks.count() == 1 { "rank" } else { "ranks" };
            if !ranks.is_empty() {
                parts.push(format!("{noun} {:.200} {fate}", Array::format(ranks)));
            }
        }
        if parts.is_empty() {
            return;
        }
        let note = format!(
            "{} after rank 0 had ended (use --wait_all_ranks to wait for every rank)",
            parts.join(" and ")
        );
        if let Some(outcome) = &mut self.tables.jobs.edit(name).outcome {
            let separator = if outcome.reason.is_empty() { "" } else { "; " };
            outcome.reason = format!("{}{separator}{note}", outcome.reason);
        }
        self.record_event(name, note);
    }

    /// Counts a result for which no task has a record, unless the position has one. The exit status 0 is a success.
    pub(super) fn add_unrecorded_result(&mut self, name: &JobId, position: u32, exit_status: i32) {
        let version = self.current(name).clone();
        let spec = &version.spec;
        let tally = &mut self.tables.jobs.edit(name).tally;
        if tally.has_result(position) {
            return;
        }
        let state = if exit_status == 0 {
            tally.add_success(position);
            if !tally.completes_element(spec, position) {
                return;
            }
            RowState::Completed
        } else {
            tally.add_failure(spec, position, exit_status);
            RowState::Failed
        };
        let element = only(spec.element(position));
        self.end_elements(
            name,
            &element,
            &ElementResult { state, exit_status, ..ElementResult::default() },
            StopCause::OtherRank,
        );
        self.tables.jobs.edit(name).close_elements(spec, &element);
    }

    /// Stops the remaining members of a gang, so that all start again.
    fn abort_gang(&mut self, key: &TaskKey, position: u32) {
        let spec = &self.current(&key.job).spec;
        let positions = positions_of(spec, &only(spec.element(position)));
        let tally = &mut self.tables.jobs.edit(&key.job).tally;
        tally.succeeded = tally.succeeded.saturating_sub(tally.done.intersection(&positions).count());
        tally.done.subtract(&positions);
        for member in self.tables.members_beside(key, position) {
            self.stop_task(&member, StopCause::OtherRank);
        }
    }
}

impl JobRecord {
    /// Records that elements need no further task.
    pub(super) fn close_elements(&mut self, spec: &JobSpec, elements: &Ranges) {
        self.tally.done.add(&positions_of(spec, elements));
        for (first, last) in elements.iter() {
            while let Some((&element, _)) = self.retries.range(first..=last).next() {
                self.retries.remove(&element);
            }
        }
    }
}

impl Tally {
    /// Reports whether the success at a position is the last one that its element needs.
    fn completes_element(&self, spec: &JobSpec, position: u32) -> bool {
        (spec.ends_with_rank_0() && spec.rank(position) == 0)
            || self.done.contains(&positions_of(spec, &only(spec.element(position))))
    }

    pub(super) fn add_success(&mut self, position: u32) {
        self.done.add(&only(position));
        self.succeeded += 1;
    }

    pub(super) fn has_result(&self, position: u32) -> bool {
        self.done.contains(&only(position))
    }

    fn add_failure(&mut self, spec: &JobSpec, position: u32, exit_status: i32) {
        self.failed += 1;
        self.exit_status = self.exit_status.max(exit_status);
        let index =
            Progression { offset: spec.element(position), first: spec.index(position), step: 1, length: 1 };
        self.add_failed_indices(spec, &[index]);
    }

    /// Adds all indices of an array that other jobs can follow, and the first ones of a larger array.
    pub(super) fn add_failed_indices(&mut self, spec: &JobSpec, indices: &[Progression]) {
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
