//! Tasks on unreachable agents. A *lost* task may be replaced, but continues if its agent returns first. Once it has a
//! replacement, it is *abandoned*: it continues only if it returns before that replacement has started. Otherwise it is
//! killed, and only its success still counts.

use api::job_file::JobKind;
use libactor::Time;
use protocol::{Ranges, TaskState};

use super::JobView;
use crate::limits::{NO_REQUEUE_PATIENCE, RETURN_PATIENCE};
use crate::store::{Attempt, TaskKey, only};

impl JobView<'_> {
    /// Returns the time from which an unreachable task may be replaced.
    pub(super) fn lost_at(&self, task: &Attempt) -> Option<Time> {
        let since = task.unreachable_since?;
        let current = self.version;
        let versions = [current, self.tables.version(self.name, task.version)];
        if versions
            .iter()
            .any(|version| version.spec.is_exclusive() && !self.sites.volumes.is_fenced(&version.spec))
        {
            return None;
        }
        if task.is_stopping() {
            return Some(since);
        }
        let due = match &current.spec.lifecycle.replace_after {
            Some(delay) => since + delay.0,
            // The client of an attached job is waiting for this very task, and can give up itself.
            None if current.lease.is_some() => return None,
            // The job would only fail sooner.
            None if current.spec.placement.queue.no_requeue => since + NO_REQUEUE_PATIENCE,
            None => since,
        };
        // An agent that returns has free resources before it has reported its tasks.
        Some(task.agent_returned_at.map_or(due, |at| due.max(at + RETURN_PATIENCE)))
    }

    pub(crate) fn is_lost(&self, task: &Attempt) -> bool {
        self.lost_at(task).is_some_and(|at| at <= self.now)
    }

    /// Returns the number of tasks that may be running on hosts that do not respond, and are not reported as running.
    pub(crate) fn count_unreachable(&self) -> usize {
        let unreachable = self.exceptional_attempts().filter(|task| task.state == TaskState::Unreachable);
        // The start of a batch task is rarely stored, so a new leader learns of it only from the agent.
        let unknown = self.endangered_attempts().filter(|task| {
            !task.confirmed
                && !matches!(task.state, TaskState::Running | TaskState::Unreachable)
                && self.sites.fleet.silence(&task.agent_id).is_some()
        });
        unreachable.chain(unknown).filter(|task| !task.is_stopping()).count()
    }

    pub(super) fn is_live(&self, task: &Attempt) -> bool {
        !task.is_stopping() && !self.is_lost(task)
    }

    /// Reports whether an abandoned task can take its place again, because nothing else has started there.
    pub(crate) fn has_place_for(&self, task: &Attempt) -> bool {
        let spec = self.spec;
        // The other ranks, the disk or the client of these jobs have moved on without the task.
        let is_independent = spec.members() == 1
            && spec.task.disk().is_none()
            && self.version.lease.is_none()
            && !spec.is_exclusive()
            && !spec.is_on_every_agent();
        let is_current = task.template == self.version.template
            && task.launched_at >= self.record.submitted_at
            && self.tables.find_version(self.name, task.version).is_some();
        let is_wanted = if spec.kind() == JobKind::Service {
            task.position < self.size()
        } else {
            !self.record.tally.has_result(task.position)
        };
        let is_rival = |other: &Attempt| other.position == task.position && other.started_at.is_some();
        is_independent && is_current && is_wanted && !task.is_stopping() && !self.attempts().any(is_rival)
    }

    /// Returns the lost tasks to give up. `fits_again` reports whether the reachable agents suffice for a gang.
    pub(crate) fn replaced_tasks(&self, fits_again: impl FnOnce() -> bool) -> Vec<TaskKey> {
        let mut lost = self.tables.exceptional_keys(self.name, |task| self.is_lost(task));
        let version = self.version;
        // The replacement of a task with a network disk needs the position and the disk of that task.
        if lost.is_empty()
            || version.lease.is_some()
            || version.spec.task.disk().is_some()
            || version.spec.placement.queue.no_requeue
        {
            return lost;
        }
        let spec = &version.spec;
        let mut taken = Ranges::default();
        let are_all_replaced = if spec.kind() == JobKind::Service {
            // No other agent replaces a task that serves its host.
            spec.is_on_every_agent() || self.staying_instances() >= self.size()
        } else if spec.gang().is_some() {
            // The other members must end before a gang can start again.
            fits_again()
        } else {
            taken = self.tables.held_positions(self.name, None, |task| self.is_live(task));
            false
        };
        lost.retain(|key| {
            let task = &self.tables.tasks[key];
            are_all_replaced || task.is_stopping() || taken.contains(&only(task.position))
        });
        lost
    }
}
