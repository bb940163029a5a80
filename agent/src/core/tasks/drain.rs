//! Draining: all tasks are killed within their grace periods, and new ones are rejected. Source: Mesos, `Slave::drain`.
//!
//! The request is checkpointed and survives a restart of the agent. Only the master ends it: with an explicit
//! reactivation, or by not repeating the request when the agent reregisters.

use std::time::Duration;

use libactor::Time;
use protocol::planning::is_resident;
use protocol::pod::Purpose;
use protocol::{ContainerId, FrameworkId, FrameworkInfo, Task, TaskId};

use crate::core::Output;
use crate::core::checkpoint::DrainRecord;
use crate::core::state::Agent;

impl Agent {
    /// The operator drains the agent. A repeated request replaces the earlier one.
    pub(in crate::core) fn drain(
        &mut self,
        now: Time,
        max_grace_period: Option<Duration>,
        out: &mut Vec<Output>,
    ) {
        self.drain.request(DrainRecord { max_grace_period }, &mut self.checkpoint);
        self.kill_tasks_to_drain(now, out);
    }

    /// Kills all tasks besides the [resident](is_resident) ones, once per drain request.
    pub(in crate::core) fn kill_tasks_to_drain(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.drain.enforce() {
            self.kill_live_tasks(now, |framework, task| !is_resident(framework, task), out);
        }
    }

    /// Kills the selected tasks with their own grace periods.
    pub(in crate::core) fn kill_live_tasks(
        &mut self,
        now: Time,
        is_selected: impl Fn(&FrameworkInfo, &Task) -> bool,
        out: &mut Vec<Output>,
    ) {
        let is_sidecar = |task: &Task| task.supervision.member.purpose == Purpose::Sidecar;
        let frameworks = self.frameworks().iter().filter(|(_, framework)| !framework.removed);
        let mut live: Vec<(bool, FrameworkId, TaskId)> = frameworks
            .flat_map(|(framework_id, framework)| {
                let live = framework
                    .tasks
                    .values()
                    .filter(|task| !task.state.is_terminal() && is_selected(&framework.info, task));
                live.map(|task| (is_sidecar(task), framework_id.clone(), task.task_id.clone()))
            })
            .collect();
        // The default executor lets a sidecar wait for the tasks that are stopping already.
        live.sort();
        for (_, framework_id, task_id) in live {
            // Killing one task of a group kills the whole group.
            let task = self.workloads.task(&framework_id, &task_id);
            if task.is_some_and(|task| !task.state.is_terminal()) {
                self.kill_task(now, framework_id, task_id, None, out);
            }
        }
    }

    /// Schedules the kills of a disconnected executor's tasks for when it reconnects, because it may not have received
    /// the earlier ones.
    pub(in crate::core) fn queue_drain_kills(&mut self, container_id: &ContainerId) {
        let Some((framework_id, executor_id)) = self.workloads.containers().get(container_id).cloned() else {
            return;
        };
        if !self.drain.is_active() {
            return;
        }
        let framework = &self.frameworks()[&framework_id];
        let tasks = framework.tasks.values().filter(|task| !is_resident(&framework.info, task));
        let live = tasks.filter(|task| task.executor_id == executor_id && !task.state.is_terminal());
        let kills = live.filter(|task| !framework.executors[&executor_id].has_queued(&task.task_id));
        let kills: Vec<_> = kills
            .map(|task| (task.task_id.clone(), self.drain.kill_policy(task.kill_policy, None)))
            .collect();
        if let Some(executor) = self.workloads.executor_mut(container_id) {
            executor.pending_kills.extend(kills);
        }
    }
}
