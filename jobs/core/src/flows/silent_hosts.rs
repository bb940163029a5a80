//! Follows the master's opinion about hosts that do not respond.
//!
//! The master reports a task as unreachable only after the timeouts of Mesos. The scheduler anticipates that report, so
//! everything else treats the task like any other unreachable one.

use std::collections::{BTreeMap, BTreeSet};

use api::cluster::Silence;
use api::events::EventKind;
use api::job_file::{JobKind, JobSpec};
use protocol::{AgentId, Source, TaskState, TaskStatus};

use crate::store::TaskKey;
use crate::{Jobs, Output};

/// Returns the stage at which a task counts as unreachable. A needless replacement is cheap only for a plain service.
fn tolerated_silence(spec: &JobSpec) -> Silence {
    let is_tied = spec.is_exclusive() || spec.task.is_bound() || spec.is_on_every_agent();
    let is_patient = spec.lifecycle.replace_after.as_ref().is_some_and(|delay| !delay.0.is_zero());
    if spec.kind() == JobKind::Service && !is_tied && !is_patient {
        Silence::PresumedDead
    } else {
        Silence::Overdue
    }
}

impl Jobs {
    pub(crate) fn follow_silences(&mut self, silences: BTreeMap<AgentId, Silence>, out: &mut Vec<Output>) {
        for id in self.fleet.replace_silences(silences) {
            let silence = self.fleet.silence(&id);
            // The reset of its connections would end a batch job, which may yet continue.
            let mut needs_connections = false;
            for key in self.fleet.tasks_on(&id).cloned().collect::<Vec<_>>() {
                let _focus = self.focus.on(&key.job);
                let version = self.tables.version(&key.job, self.tables.tasks[&key].version).clone();
                let spec = &version.spec;
                self.touch_task(&key);
                let tolerated = tolerated_silence(spec).max(tolerated_silence(&self.current(&key.job).spec));
                // The client of an attached job decides about a replacement, and this task has no progress to lose.
                let is_awaited = version.lease.is_some()
                    && spec.lifecycle.replace_after.is_none()
                    && self.tables.tasks[&key].started_at.is_none();
                if silence >= Some(if is_awaited { Silence::PresumedDead } else { tolerated }) {
                    self.presume_unreachable(&key, out);
                } else {
                    needs_connections |= spec.kind() == JobKind::Batch && spec.task.joins_cluster_network();
                }
                self.stale.insert(key.job);
            }
            if silence == Some(Silence::PresumedDead) {
                self.publish_about_agent(&id, EventKind::AgentLost, "does not respond, and is presumed dead");
            }
            let has_left = silence.is_none() && self.fleet.agent(&id).is_none();
            if has_left || (silence >= Some(Silence::PresumedDead) && !needs_connections) {
                self.routing.network.give_up_host(&mut self.tables, &id);
            }
        }
    }

    pub(super) fn presume_unreachable(&mut self, key: &TaskKey, out: &mut Vec<Output>) {
        for id in self.tables.tasks[key].live_ids() {
            self.status_update(TaskStatus::new(id, TaskState::Unreachable, Source::Master), out);
        }
    }

    /// Asks for the states of the unreachable tasks on agents that have returned. The master reports by itself only
    /// those that it has regarded as unreachable too.
    pub(super) fn reconcile_returned(&mut self, agents: &BTreeSet<AgentId>) {
        if agents.is_empty() {
            return;
        }
        let mut active: Vec<_> = agents.iter().flat_map(|id| self.fleet.tasks_on(id)).cloned().collect();
        active.retain(|key| self.tables.tasks[key].unreachable_since.is_some());
        for key in &active {
            self.tables.tasks.edit_in_memory(key).confirmed = false;
        }
        let abandoned = agents
            .iter()
            .flat_map(|id| self.tables.abandoned.keys_on(id))
            .map(|id| &self.tables.abandoned[&id]);
        let tasks: Vec<_> = active.iter().map(|key| &self.tables.tasks[key]).chain(abandoned).collect();
        if !tasks.is_empty() {
            self.subscription.add_tasks(tasks);
            self.reconcile();
        }
    }
}
