//! Counts the ends of batch tasks.

use std::time::Duration;

use api::job_file::JobId;

use crate::Jobs;
use crate::admission::JobPart;
use crate::limits::RANK_PATIENCE;
use crate::store::{
    Attempt, EndEffect, JobResult, MemberEnd, Outcome, StopCause, TaskKey, only, positions_of,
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

    /// Counts the end of a task. An end that decides for a whole gang waits for the ends of the other members,
    /// because a rank often notices the loss of another one before the cluster does. It then fails, or its script goes on
    /// to the last line and succeeds. A script that has provably lost no step does not wait.
    pub(super) fn count_batch_task(&mut self, key: &TaskKey, task: &mut Attempt, own: MemberEnd) {
        let name = &key.job;
        let version = self.current(name).clone();
        let spec = &version.spec;
        if self.tables.jobs[name].tally.has_result(task.position) {
            return;
        }
        if spec.gang().is_none() {
            if !self.tables.jobs.edit(name).plan_rerun(&version, &own, self.clock.now())
                && !task.element.is_repeated
            {
                self.count_result(key, task, own);
            }
            return;
        }
        let pending = task.element.pending_end.take();
        let is_script = spec.steps().is_some() && spec.rank(task.position) == 0;
        let is_uncontested = pending.is_none() && !task.is_stopping() && !task.element.is_repeated;
        if is_script && is_uncontested && own.is_success() && task.has_lost_no_step() {
            return self.count_result(key, task, own);
        }
        let is_last_run = task.is_preempted() && spec.placement.queue.no_requeue;
        if pending.is_none() && task.is_stopping() && !is_last_run {
            return self.abort_gang(key, task.position);
        }
        let ranks = positions_of(spec, &only(spec.element(task.position)));
        let may_have_run = own.may_have_run
            || pending.as_ref().is_some_and(|earlier| earlier.may_have_run)
            || !self.tables.jobs[name].tally.done.intersection(&ranks).is_empty();
        let earlier = pending.filter(|earlier| !earlier.yields_to(own.end));
        let deciding = MemberEnd { may_have_run, ..earlier.unwrap_or(own) };
        let has_others = self.tables.members(key, task.position).next().is_some();
        let succeeds = deciding.is_success() && spec.ends_with_rank_0() && spec.rank(deciding.position) == 0;
        // No other rank can have caused the failure of a command that has never run.
        let has_run = !deciding.end.is_failed_launch || deciding.exit_status.is_some();
        // Only the ends of the other ranks show whether a command has started that must not start twice.
        let needs_proof = spec.placement.queue.no_requeue && !may_have_run && !deciding.end.is_failure();
        let must_wait = (succeeds || needs_proof || (deciding.end.is_failure() && has_run)) && has_others;
        let pending = must_wait.then_some(&deciding);
        let others = self.tables.members_without(key, task.position, |member| {
            Some(member.element.pending_end.as_ref() == pending)
        });
        let is_killed =
            |member| self.tables.tasks[member].stop.is_some_and(|stop| stop.cause == StopCause::Kill);
        if succeeds && others.iter().any(is_killed) {
            return self.abort_gang(key, task.position);
        }
        let delay = if succeeds && spec.steps().is_none() { RANK_PATIENCE } else { Duration::ZERO };
        for member in &others {
            if self.tables.tasks[member].element.pending_end.as_ref() != pending {
                self.tables.tasks.edit(member).element.pending_end = pending.cloned();
                self.stop_task_after(member, StopCause::OtherRank, delay);
            }
        }
        if !must_wait {
            self.judge_gang(key, task, deciding);
        }
    }

    /// Lets a gang start again, or gives it its result.
    fn judge_gang(&mut self, key: &TaskKey, task: &mut Attempt, deciding: MemberEnd) {
        let version = self.current(&key.job).clone();
        if self.tables.jobs.edit(&key.job).plan_rerun(&version, &deciding, self.clock.now())
            || task.element.is_repeated
        {
            self.abort_gang(key, task.position);
        } else {
            self.count_result(key, task, deciding);
        }
    }

    /// Counts the failures that wait for the ends of other ranks, before a stop would discard them.
    pub(super) fn count_pending_failures(&mut self, part: &JobPart) {
        let spec = &self.current(&part.name).spec;
        let is_pending = |task: &Attempt| {
            task.element.pending_end.as_ref().is_some_and(|pending| !pending.is_success())
                && task.element.result.is_none()
                && part.contains(spec, task.position)
        };
        for key in self.tables.tasks.keys_of_where(&part.name, is_pending) {
            let mut task = self.tables.tasks[&key].clone();
            let Some(failure) = task.element.pending_end.take() else { continue };
            for member in self.tables.members_beside(&key, task.position) {
                self.tables.tasks.edit(&member).element.pending_end = None;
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
        if !tally.add_result(spec, position, (!succeeded).then_some(result.exit_status)) {
            return;
        }
        self.conclude_element(key, task, result.clone());
        if spec.gang().is_some() && spec.array().is_none() && !succeeded {
            self.decide(name, JobResult::Failed, format!("rank {position}: {}", result.message));
        }
        self.conclude_if_complete(name);
    }

    /// Stops the remaining members of a gang, so that all start again.
    pub(super) fn abort_gang(&mut self, key: &TaskKey, position: u32) {
        let spec = &self.current(&key.job).spec;
        let positions = positions_of(spec, &only(spec.element(position)));
        let tally = &mut self.tables.jobs.edit(&key.job).tally;
        tally.succeeded = tally.succeeded.saturating_sub(tally.done.intersection(&positions).count());
        tally.done.subtract(&positions);
        let stops_with_all = |member: &Attempt| {
            let Some(stop) = member.stop else { return Some(false) };
            matches!(stop.cause, StopCause::OtherRank | StopCause::Preemption | StopCause::Requeue { .. })
                .then_some(true)
        };
        for member in self.tables.members_without(key, position, stops_with_all) {
            self.stop_task(&member, StopCause::OtherRank);
        }
    }
}
