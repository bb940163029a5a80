//! The results of elements, which are the tasks of an array or else whole batch jobs, and the requests that end them.
//!
//! An element is *open* until it has a result. Its remaining members then carry that result, and the end of the last one
//! writes the element's row for accounting. So the record of a job does not grow with its elements.

use api::job_file::{JobId, JobKind};
use api::jobs::exit_status::SIGNALED;
use api::jobs::{RowState, WaitReason};
use protocol::Ranges;

use crate::Jobs;
use crate::admission::{JobPart, Requester};
use crate::answers::Refusal;
use crate::limits::{MAX_CANCELLED_RANGES, MAX_LISTED_HOSTS};
use crate::store::{
    Attempt, ElementNotes, ElementResult, JobResult, StopCause, TaskKey, each_position, elements_of, only,
    positions_of,
};

/// The exit status of a cancelled task: that after SIGTERM.
const CANCELLED_STATUS: i32 = SIGNALED + 15;

impl Jobs {
    /// Gives the element of an ended task its result, and stops its other members.
    pub(super) fn conclude_element(&mut self, key: &TaskKey, task: &mut Attempt, result: ElementResult) {
        let version = self.current(&key.job).clone();
        let spec = &version.spec;
        self.tables.jobs.edit(&key.job).close_elements(spec, &only(spec.element(task.position)));

        for member in self.tables.members_beside(key, task.position) {
            self.tables.tasks.edit(&member).element.result = Some(result.clone());
            self.stop_task(&member, StopCause::OtherRank);
        }
        task.element.result = Some(result);
    }

    /// Passes the facts of a task that has left the table to another member. Without one, it writes the element's row.
    pub(super) fn retire_member(&mut self, key: &TaskKey, task: &Attempt) {
        let spec = &self.current(&key.job).spec;
        if spec.kind() != JobKind::Batch {
            return;
        }
        let mut notes = ElementNotes::clone(&task.element);
        if spec.rank(task.position) < MAX_LISTED_HOSTS {
            notes.hosts.insert(spec.rank(task.position), task.host.clone());
        }
        let report = task.final_report.as_deref().cloned().unwrap_or_default();
        notes.add_use(report.used);
        if spec.steps().is_some() && spec.rank(task.position) == 0 {
            notes.steps = report.steps;
        }
        let heir = self.tables.members(key, task.position).next_back().map(|(heir, _)| heir.clone());
        if let Some(heir) = heir {
            let inherited = &mut self.tables.tasks.edit(&heir).element;
            inherited.hosts.extend(notes.hosts);
            inherited.add_use(notes.used);
            inherited.steps = notes.steps.or(inherited.steps.take());
            inherited.late.add(&notes.late);
        } else {
            if notes.is_completed() {
                self.tables.jobs.edit(&key.job).tally.add_late_ranks(&notes.late);
            }
            self.tables.archive_rows(&key.job, self.job(&key.job).ended_row(task, notes), self.clock.now());
            self.stale.extend(self.reviews.take_task_followers(&key.job));
        }
    }

    /// Gives open elements a result that none of their tasks has caused, and stops these tasks.
    pub(super) fn end_elements(
        &mut self,
        name: &JobId,
        elements: &Ranges,
        result: &ElementResult,
        cause: StopCause,
    ) {
        let version = self.current(name).clone();
        let spec = &version.spec;
        let mut waiting = elements.clone();
        waiting.subtract(&elements_of(spec, self.tasks(name)));
        self.tables.archive_rows(name, self.job(name).unstarted_rows(&waiting, result), self.clock.now());
        let is_ended = |task: &Attempt| elements.contains(&only(spec.element(task.position)));
        for key in self.tables.tasks.keys_of_where(name, is_ended) {
            let mut own = result.clone();
            own.restarts = self.job(name).restart_count(self.tables.tasks[&key].position);
            if own.state == RowState::Cancelled {
                own.exit_status = CANCELLED_STATUS;
            }
            let task = self.tables.tasks.edit(&key);
            task.element.result = Some(own);
            // A task that was being interrupted gets its final kill at once, because only that shows the stop to a recovery.
            if let Some(stop) = task.stop.as_mut().filter(|_| cause == StopCause::JobStopped) {
                stop.kill_at = stop.kill_at.min(self.clock.now());
            }
            self.stop_task(&key, cause);
        }
        self.stale.extend(self.reviews.take_task_followers(name));
    }

    /// Ends the open elements of a job that is getting its result.
    pub(super) fn end_open_elements(&mut self, name: &JobId, outcome: JobResult, reason: &str) {
        if self.current(name).spec.kind() != JobKind::Batch {
            return;
        }
        let mut result = ElementResult::new(RowState::Cancelled, reason);
        match outcome {
            JobResult::Stopped => {}
            JobResult::Succeeded => result.state = RowState::Completed,
            JobResult::Failed if !self.tables.jobs[name].released => {
                result.waiting = Some(WaitReason::Dependency)
            }
            JobResult::Failed => {
                result.state = RowState::Failed;
                result.exit_status = self.tables.jobs[name].tally.exit_status.max(1);
            }
        }
        self.end_elements(name, &self.tables.open_elements(name), &result, outcome.stop_cause());
    }

    /// Counts open elements of an array as cancelled.
    pub(super) fn cancel_elements(
        &mut self,
        name: &JobId,
        elements: &Ranges,
        result: &ElementResult,
        cause: StopCause,
    ) {
        let version = self.current(name).clone();
        let Some(array) = version.spec.array().filter(|_| !elements.is_empty()) else { return };
        self.end_elements(name, elements, result, cause);
        let job = self.tables.jobs.edit(name);
        job.close_elements(&version.spec, elements);
        job.tally.failed += elements.count();
        job.tally.cut_short.cancelled += elements.count();
        job.tally.add_failed_indices(&version.spec, &array.progressions(elements));
        self.conclude_if_complete(name);
    }

    /// Stops a job, or only some tasks of its array. Tasks that have a result retain it.
    ///
    /// # Errors
    /// The job's records may be outdated, or the array would consist of too many pieces.
    pub fn stop_part(&mut self, part: &JobPart) -> Result<(), Refusal> {
        let name = &part.name;
        let Some(elements) = part.elements.as_ref().filter(|_| self.is_active(name)) else {
            self.stop(name);
            return Ok(());
        };
        self.tables.check_readable(name)?;
        self.recovery().require_recovered(name)?;
        let elements = elements.intersection(&self.tables.open_elements(name));
        let spec = &self.current(name).spec;
        let mut waiting = elements.clone();
        waiting.subtract(&elements_of(spec, self.tasks(name)));
        let before = &self.tables.jobs[name].tally.done;
        let mut after = positions_of(spec, &waiting);
        after.add(before);
        if after.len() > before.len().max(MAX_CANCELLED_RANGES) {
            return Err(Refusal::Conflict(format!(
                "the array '{name}' would have more than {MAX_CANCELLED_RANGES} gaps; stop adjacent tasks, or the whole job"
            )));
        }
        self.count_pending_failures(part);
        let elements = elements.intersection(&self.tables.open_elements(name));
        if !elements.is_empty() {
            self.record_event(name, format!("stopped {} of its array tasks", elements.count()));
        }
        self.cancel_elements(
            name,
            &elements,
            &ElementResult::new(RowState::Cancelled, ""),
            StopCause::JobStopped,
        );
        Ok(())
    }

    /// Stops the running tasks of a batch job or of some of its elements, and lets them wait for another start. Their
    /// exit statuses do not count.
    ///
    /// # Errors
    /// The tasks have ended, or must not run twice.
    pub fn requeue(&mut self, part: &JobPart, requester: &Requester) -> Result<(), Refusal> {
        self.admission(requester).check_requeue(part)?;
        let name = &part.name;
        let version = self.current(name).clone();
        let spec = &version.spec;
        // A preemption, or an earlier request, has counted the restart of the other tasks that are stopping.
        let is_uncounted = |task: &Attempt| !task.is_stopping() || task.element.pending_end.is_some();
        let is_affected = |task: &Attempt| {
            part.contains(spec, task.position)
                && task.element.result.is_none()
                && (is_uncounted(task) || task.is_preempted())
        };
        let restarted =
            elements_of(spec, self.tasks(name).filter(|task| is_affected(task) && is_uncounted(task)));
        for key in self.tables.tasks.keys_of_where(name, is_affected) {
            let task = self.tables.tasks.edit(&key);
            let cause = StopCause::Requeue { is_preempted: task.is_preempted() };
            task.element.pending_end = None;
            match &mut task.stop {
                Some(stop) => stop.cause = cause,
                None => self.stop_task(&key, cause),
            }
        }
        for element in each_position(&restarted) {
            self.tables.jobs.edit(name).count_restart(spec, version.template, element * spec.members());
        }
        if !restarted.is_empty() {
            // Otherwise a job could avoid its time limit, and stay ahead of all others by its age.
            self.tables.jobs.edit(name).queued_at = Some(self.clock.now());
            let event = if spec.array().is_some() {
                format!("requeued {} of its array tasks", restarted.count())
            } else {
                "requeued".to_owned()
            };
            self.record_event(name, event);
        }
        Ok(())
    }
}
