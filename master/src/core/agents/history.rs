//! Terminated tasks that an agent reports when it returns to a new master, for operators.
//!
//! They fill the free places of the bounded tables: a report replaces nothing that this master has seen itself. A task of
//! a removed framework restores the framework among the completed ones. Source: Mesos, which drops the latter.

use std::collections::BTreeMap;
use std::sync::Arc;

use libactor::Time;
use protocol::{AgentId, FrameworkId, FrameworkInfo, Task};

use super::validate::is_usable_framework;
use crate::core::frameworks::{Framework, NamedOwner};
use crate::core::turn::Turn;
use crate::core::{Change, Master};

impl Master {
    pub(super) fn restore_history(
        &mut self,
        turn: &mut Turn<'_>,
        agent_id: &AgentId,
        frameworks: Vec<FrameworkInfo>,
        tasks: Vec<Task>,
    ) {
        let infos: BTreeMap<FrameworkId, FrameworkInfo> = frameworks
            .into_iter()
            .filter(is_usable_framework)
            .filter_map(|info| Some((info.id.clone()?, info)))
            .collect();
        for mut task in tasks.into_iter().filter(|task| task.state.is_terminal()) {
            task.agent_id = agent_id.clone();
            // The framework has acknowledged its last update.
            task.status_update_uuid = None;
            let id = task.framework_id.clone();
            if let Some(framework) = self.frameworks.get_mut(&id) {
                let task_id = task.task_id.clone();
                if framework.restore_task(task) {
                    turn.changed(Change::TaskMoved(id, task_id));
                }
            } else if let Some(info) = infos.get(&id) {
                self.restore_removed_framework(turn, &id, info, task);
            }
        }
    }

    fn restore_removed_framework(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        info: &FrameworkInfo,
        task: Task,
    ) {
        let Some(removed_at) = self.registry.removed_frameworks.get(id) else { return };
        let restore = || {
            let mut framework = Framework::new(id.clone(), info.clone(), &self.config);
            framework.unregistered_at = Some(Time::from_nanos(removed_at.0));
            framework
        };
        if self.frameworks.restore_removed(id, restore).is_some_and(|framework| framework.restore_task(task))
        {
            turn.changed(Change::FrameworkRestored(id.clone()));
        }
    }
}

impl Framework {
    /// Adds a task that has terminated under an earlier master, unless there is no room or another task has its ID.
    /// Returns whether the task was added.
    fn restore_task(&mut self, task: Task) -> bool {
        let id = &task.task_id;
        let known = self.tasks.contains_key(id)
            || self.unreachable.contains_key(id)
            || self.completed.contains_key(id);
        let owner = NamedOwner::of(&task.labels);
        let added = !known && !self.completed.is_full_in(&owner);
        if added {
            self.completed.insert_in(owner, id.clone(), Arc::new(task));
        }
        added
    }
}
