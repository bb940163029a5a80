//! Tasks on unreachable agents. A *lost* task may be replaced, but continues if its agent returns first. Once it has a
//! replacement, it is *abandoned*: it is killed if it returns, and only its success still counts.

use std::collections::BTreeSet;

use api::job_file::{JobId, JobKind};
use api::jobs::RowState;
use libactor::Time;
use protocol::{TaskState, TaskStatus};

use crate::core::Jobs;
use crate::core::attempts::message_of;
use crate::core::store::{Attempt, ElementResult, RecordKey, StopCause, TaskKey};
use crate::limits::RETURN_PATIENCE;

impl Jobs {
    /// Returns the time from which an unreachable task may be replaced.
    pub(super) fn lost_at(&self, name: &JobId, task: &Attempt) -> Option<Time> {
        let since = task.unreachable_since?;
        let current = self.current(name);
        let versions = [current, self.version(name, task.version)];
        if versions
            .iter()
            .any(|version| version.spec.is_exclusive() && !self.volume_view().is_fenced(&version.spec))
        {
            return None;
        }
        if task.is_stopping() {
            return Some(since);
        }
        let due = match &current.spec.replace_after {
            Some(delay) => since + delay.0,
            // The client of an attached job is waiting for this very task, and can give up itself.
            None if current.lease.is_some() => return None,
            None => since,
        };
        // An agent that returns has free resources before it has reported its tasks.
        Some(task.agent_returned_at.map_or(due, |at| due.max(at + RETURN_PATIENCE)))
    }

    pub(in crate::core) fn is_lost(&self, name: &JobId, task: &Attempt) -> bool {
        self.lost_at(name, task).is_some_and(|at| at <= self.now)
    }

    /// Gives up the lost tasks that have replacements, or need none.
    pub(in crate::core) fn abandon_lost(&mut self, name: &JobId) {
        for key in self.tables.tasks.keys_of_where(name, |task| task.unreachable_since.is_some()) {
            let is_back = self.agent(&self.tables.tasks[&key].agent_id).is_some_and(|agent| agent.connected);
            let task = self.tables.tasks.edit_in_memory(&key);
            task.agent_returned_at =
                is_back.then(|| task.agent_returned_at.map_or(self.now, |at| at.min(self.now)));
        }
        for key in self.replaced_tasks(name) {
            let task = Attempt { record_key: Some(key.to_string()), ..self.tables.tasks[&key].clone() };
            self.tables.abandoned.insert(task.id.clone(), task);
            self.end_task(&key);
        }
        let lost: BTreeSet<u32> =
            self.tasks(name).filter(|task| self.is_lost(name, task)).map(|task| task.position).collect();
        if self.replacements.lost.remove(name).unwrap_or_default() != lost {
            self.rebook_job(name);
        }
        if !lost.is_empty() {
            self.replacements.lost.insert(name.clone(), lost);
        }
    }

    fn replaced_tasks(&self, name: &JobId) -> Vec<TaskKey> {
        let mut lost = self.tables.tasks.keys_of_where(name, |task| self.is_lost(name, task));
        let version = self.current(name);
        // The replacement of a task with a network disk needs the position and the disk of that task.
        if lost.is_empty()
            || version.lease.is_some()
            || version.spec.disk().is_some()
            || version.spec.queue.no_requeue
        {
            return lost;
        }
        let spec = &version.spec;
        let live = self.tasks(name).filter(|task| !task.is_stopping() && !self.is_lost(name, task));
        let mut taken = BTreeSet::new();
        let are_all_replaced = if spec.kind() == JobKind::Service {
            // No other agent replaces a task that serves its host.
            spec.every_agent || live.count() >= self.size(name) as usize
        } else if spec.nodes.is_some() {
            // The other members must end before a gang can start again.
            self.queue_view().fits_without(name, Vec::new())
        } else {
            taken.extend(live.map(|task| task.position));
            false
        };
        lost.retain(|key| {
            let task = &self.tables.tasks[key];
            are_all_replaced || task.is_stopping() || taken.contains(&task.position)
        });
        lost
    }

    /// Counts the success of an abandoned batch task, and stops its replacement.
    pub(in crate::core) fn count_late_result(&mut self, mut task: Attempt, status: &TaskStatus) {
        let Some(key) = task.record_key.take().and_then(|key| TaskKey::parse(&key)) else { return };
        let name = &key.job;
        if status.state != TaskState::Finished || task.is_stopping() || !self.is_active(name) {
            return;
        }
        let version = self.current(name).clone();
        let spec = &version.spec;
        let is_whole_result = spec.members() == 1 && spec.sidecars.iter().all(|sidecar| !sidecar.main);
        let is_same_job =
            task.template == version.template && task.launched_at >= self.tables.jobs[name].submitted_at;
        if spec.kind() != JobKind::Batch
            || !is_whole_result
            || !is_same_job
            || self.tables.jobs[name].tally.has_result(task.position)
        {
            return;
        }
        self.record_event(name, format!("counts the late result of {} from {}", task.id, task.host));
        for replacement in self.tables.tasks.keys_of_where(name, |other| other.position == task.position) {
            self.stop_task(&replacement, StopCause::Duplicate);
        }
        task.end_sidecars();
        task.state = status.state;
        task.reason = None;
        task.exit_status = status.exit_status;
        task.message = message_of(status);
        task.unreachable_since = None;
        self.close_attempt(name, &mut task);
        self.tables.jobs.edit(name).tally.add_success(task.position);
        self.conclude_element(&key, &mut task, ElementResult::new(RowState::Completed, ""));
        self.retire_member(&key, &task);
        self.archive(&key, task);
        self.conclude_if_complete(name);
        self.stale.insert(key.job);
    }
}
