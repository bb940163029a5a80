//! Filters what a subject may see: a copy of a snapshot, and events.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use access::launch::user_of;
use access::{AccessPolicy, Action, ActionKind, Level, Subject, decide};
use protocol::{AgentInfo, FrameworkInfo, Resources, Role, Task, TaskId};

use super::mirror::SharedMap;
use super::snapshot::{AgentView, ExecutorView, FrameworkView, Snapshot, TaskView};
use super::usage::AgentUsages;
use super::v0;
use crate::core::{Change, Master};

/// Kinds of actions that hide parts of a snapshot.
const KINDS: [ActionKind; 5] = [
    ActionKind::ViewFramework,
    ActionKind::ViewTask,
    ActionKind::ViewExecutor,
    ActionKind::ViewRole,
    ActionKind::ViewFlags,
];

/// View permissions of a subject that may not see everything.
#[derive(Clone, Debug)]
pub(crate) struct ViewRights {
    policy: AccessPolicy,
    subject: Subject,
}

impl ViewRights {
    /// Returns the permissions of a subject, or `None` if it may see everything.
    pub(crate) fn of(policy: &AccessPolicy, subject: &Subject) -> Option<Self> {
        let is_restricted =
            subject.level != Some(Level::Admin) && KINDS.into_iter().any(|kind| policy.restrict(kind));
        is_restricted.then(|| Self { policy: policy.clone(), subject: subject.clone() })
    }

    /// Returns the subject, which determines everything else.
    pub(crate) fn subject(&self) -> &Subject {
        &self.subject
    }

    fn allows(&self, kind: ActionKind, object: Option<&str>) -> bool {
        decide(&self.policy, &self.subject, &Action { kind, object, team: None }).allowed
    }

    pub(crate) fn role(&self, role: &Role) -> bool {
        self.allows(ActionKind::ViewRole, Some(role.as_str()))
    }

    fn framework(&self, info: &FrameworkInfo) -> bool {
        self.allows(ActionKind::ViewFramework, Some(user_of(None, &info.user)))
    }

    fn task(&self, info: &FrameworkInfo, task: &Task) -> bool {
        self.allows(ActionKind::ViewTask, Some(user_of(task.user.as_deref(), &info.user)))
    }

    fn executor(&self, info: &FrameworkInfo, view: &ExecutorView) -> bool {
        let user = user_of(view.info.command.user.as_deref(), &info.user);
        self.allows(ActionKind::ViewExecutor, Some(user))
    }

    /// Returns the part of a snapshot that the subject may see.
    pub(crate) fn filter(&self, all: &Snapshot) -> Snapshot {
        let hidden_roles: BTreeSet<Role> = if self.policy.restrict(ActionKind::ViewRole) {
            v0::roles::roles(all).into_keys().filter(|role| !self.role(role)).collect()
        } else {
            BTreeSet::new()
        };
        let frameworks = all.frameworks.iter().filter(|(_, view)| self.framework(&view.info));
        let completed = all.completed_frameworks.iter().filter(|view| self.framework(&view.info));
        let weights = all.weights.iter().filter(|(role, _)| !hidden_roles.contains(*role));
        let quotas = all.quotas.iter().filter(|(role, _)| !hidden_roles.contains(*role));
        let mut visible = Snapshot {
            quotas: Arc::new(quotas.map(|(role, quota)| (role.clone(), quota.clone())).collect()),
            frameworks: frameworks.map(|(id, view)| (id.clone(), Arc::new(self.part_of(view)))).collect(),
            completed_frameworks: Arc::new(completed.map(|view| Arc::new(self.part_of(view))).collect()),
            weights: Arc::new(weights.map(|(role, weight)| (role.clone(), *weight)).collect()),
            hides_flags: !self.allows(ActionKind::ViewFlags, None),
            usages: Arc::default(),
            ..all.clone()
        };
        if !hidden_roles.is_empty() {
            let agents = all.agents.iter();
            visible.agents =
                agents.map(|(id, view)| (id.clone(), Arc::new(without_roles(view, &hidden_roles)))).collect();
            let recovered = all.recovered_agents.iter();
            visible.recovered_agents =
                Arc::new(recovered.map(|info| info_without_roles(info, &hidden_roles)).collect());
        }
        let usages = AgentUsages::visible(all, &visible, &hidden_roles);
        visible.hidden_roles = Arc::new(hidden_roles);
        visible.usages = Arc::new(OnceLock::from(usages));
        visible
    }

    fn part_of(&self, framework: &FrameworkView) -> FrameworkView {
        let info = &framework.info;
        let tasks = |all: &SharedMap<TaskId, TaskView>| {
            let visible = all.iter().filter(|(_, view)| self.task(info, &view.task));
            visible.map(|(id, view)| (id.clone(), view.clone())).collect()
        };
        let executors = framework.executors.iter().filter_map(|(agent_id, all)| {
            let visible: Vec<_> = all.iter().filter(|view| self.executor(info, view)).cloned().collect();
            (!visible.is_empty()).then(|| (agent_id.clone(), Arc::new(visible)))
        });
        FrameworkView {
            tasks: tasks(&framework.tasks),
            unreachable_tasks: tasks(&framework.unreachable_tasks),
            completed_tasks: tasks(&framework.completed_tasks),
            executors: executors.collect(),
            ..framework.clone()
        }
    }

    /// Returns whether the subject may see the event for a change.
    pub(crate) fn event(&self, master: &Master, change: &Change) -> bool {
        let with_info = |id, sees: &dyn Fn(&FrameworkInfo) -> bool| {
            let known = master.frameworks().get(id);
            let framework =
                known.or_else(|| master.completed_frameworks().find(|framework| framework.id == *id));
            framework.is_some_and(|framework| sees(&framework.info))
        };
        match change {
            Change::TaskAdded(task) | Change::TaskUpdated { task, .. } => {
                with_info(&task.framework_id, &|info| self.framework(info) && self.task(info, task))
            }
            Change::FrameworkAdded(id) | Change::FrameworkUpdated(id) => {
                with_info(id, &|info| self.framework(info))
            }
            Change::FrameworkRemoved(info) => self.framework(info),
            _ => true,
        }
    }

    /// Returns an agent without the resources of roles that the subject may not see, or `None` if there are no such roles.
    pub(crate) fn agent(&self, view: &AgentView) -> Option<(AgentView, BTreeSet<Role>)> {
        let roles = [&view.info.resources, &view.used, &view.offered];
        let reserved =
            roles.into_iter().flat_map(|all| all.iter()).flat_map(|resource| &resource.reservations);
        let roles =
            reserved.map(|reservation| &reservation.role).chain(view.orphans.iter().map(|(role, _)| role));
        let hidden: BTreeSet<Role> = roles.filter(|role| !self.role(role)).cloned().collect();
        (!hidden.is_empty()).then(|| (without_roles(view, &hidden), hidden))
    }
}

fn visible_resources(resources: &Resources, hidden: &BTreeSet<Role>) -> Resources {
    resources.filtered(|resource| {
        !resource.reservations.iter().any(|reservation| hidden.contains(&reservation.role))
    })
}

fn info_without_roles(info: &Arc<AgentInfo>, hidden: &BTreeSet<Role>) -> Arc<AgentInfo> {
    let resources = visible_resources(&info.resources, hidden);
    if resources == info.resources {
        info.clone()
    } else {
        Arc::new(AgentInfo { resources, ..(**info).clone() })
    }
}

fn without_roles(view: &AgentView, hidden: &BTreeSet<Role>) -> AgentView {
    let orphans = view.orphans.iter().filter(|(role, _)| !hidden.contains(role));
    AgentView {
        info: info_without_roles(&view.info, hidden),
        used: visible_resources(&view.used, hidden),
        offered: visible_resources(&view.offered, hidden),
        orphans: orphans.cloned().collect(),
        ..view.clone()
    }
}

#[cfg(test)]
pub(super) mod tests;
