//! Counts the ends of batch tasks.

use api::job_file::JobId;
use api::jobs::RowState;

use crate::core::Jobs;
use crate::core::admission::JobPart;
use crate::core::store::{
    Attempt, ElementResult, EndCause, EndEffect, JobResult, MemberEnd, Outcome, StopCause, TaskKey, only,
    positions_of,
};

impl Jobs {
    /// Decides the result of a job that needs no further task. This cannot wait for the next review, because a stop
    /// could arrive first.
    pub(super) fn conclude_if_complete(&mut self, name: &JobId) {
        if let Some(Outcome { result, reason }) = self.job(name).batch_outcome()
            && !self.tables.is_frozen(name)
            && !self.recovery().suspends(name)
        {
            self.decide(name, result, reason);
        }
    }

    /// Counts the end of a task. The failure of a gang's member waits for the ends of the others, because a rank often
    /// fails before the cluster reports that it has ended another one.
    pub(super) fn count_batch_task(&mut self, key: &TaskKey, task: &mut Attempt, own: MemberEnd) {
        let name = &key.job;
        let version = self.current(name).clone();
        let spec = &version.spec;
        if self.tables.jobs[name].tally.has_result(task.position) {
            return;
        }
        if spec.gang().is_none() {
            if !self.tables.jobs.edit(name).plan_rerun(&version, &own, self.now) {
                self.count_result(key, task, own);
            }
            return;
        }
        let pending = task.element.pending_failure.take();
        let is_last_run = task.is_preempted() && spec.placement.queue.no_requeue;
        if pending.is_none() && task.is_stopping() && !is_last_run {
            return self.abort_gang(key, task.position);
        }
        let deciding = match pending {
            Some(failure) if !matches!(own.end.cause, EndCause::Cluster(_)) => failure,
            Some(failure) => MemberEnd { may_have_run: own.may_have_run || failure.may_have_run, ..own },
            None => own,
        };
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
        if !must_wait {
            self.judge_gang(key, task, deciding);
        }
    }

    /// Lets a gang start again, or gives it its result.
    fn judge_gang(&mut self, key: &TaskKey, task: &mut Attempt, deciding: MemberEnd) {
        let version = self.current(&key.job).clone();
        if self.tables.jobs.edit(&key.job).plan_rerun(&version, &deciding, self.now) {
            self.abort_gang(key, task.position);
        } else {
            self.count_result(key, task, deciding);
        }
    }

    /// Counts the failures that wait for the ends of other ranks, before a stop would discard them.
    pub(super) fn count_pending_failures(&mut self, part: &JobPart) {
        let spec = &self.current(&part.name).spec;
        let is_pending = |task: &Attempt| {
            task.element.pending_failure.is_some()
                && task.element.result.is_none()
                && part.contains(spec, task.position)
        };
        for key in self.tables.tasks.keys_of_where(&part.name, is_pending) {
            let mut task = self.tables.tasks[&key].clone();
            let Some(failure) = task.element.pending_failure.take() else { continue };
            for member in self.tables.members_beside(&key, task.position) {
                self.tables.tasks.edit(&member).element.pending_failure = None;
            }
            self.judge_gang(&key, &mut task, failure);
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
        if spec.gang().is_some() && spec.array().is_none() && !succeeded {
            self.decide(name, JobResult::Failed, format!("rank {position}: {}", result.message));
        }
        self.conclude_if_complete(name);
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
