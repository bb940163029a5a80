//! Filters what a subject may see: a copy of a snapshot, and events.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use access::{AccessPolicy, Action, ActionKind, Level, SharedMap, Subject, Visibility, decide};
use protocol::{AgentInfo, FrameworkInfo, Resources, Role, TaskId};

use super::snapshot::{AgentView, FrameworkView, Snapshot, TaskView};
use super::usage::AgentUsages;
use super::v0;
use crate::core::{Change, Master};

#[cfg(test)]
thread_local! {
    /// Number of tasks of snapshots whose visibility was checked.
    pub(super) static CHECKED_TASKS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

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
pub(crate) struct ViewRights(Visibility);

impl ViewRights {
    /// Returns the permissions of a subject, or `None` if it may see everything, whatever teams it is in.
    pub(crate) fn of(policy: &AccessPolicy, subject: &Subject) -> Option<Self> {
        let has_acls = KINDS.into_iter().any(|kind| policy.has_acls_for(kind));
        let depends_on_teams = policy.separates_teams() && subject.level < Some(Level::Operator);
        let is_restricted = !subject.is_admin() && (has_acls || depends_on_teams);
        is_restricted.then(|| Self(Visibility::new(policy, subject)))
    }

    /// Returns the subject, which determines everything else.
    pub(crate) fn subject(&self) -> &Subject {
        self.0.subject()
    }

    /// Reports whether the subject has joined or left a team.
    pub(crate) fn is_outdated(&self, policy: &AccessPolicy) -> bool {
        let has_other_acls = self.0.policy().rules.acls != policy.rules.acls;
        self.0.is_outdated(policy) || (has_other_acls && !self.subject().is_admin())
    }

    fn allows(&self, kind: ActionKind, object: Option<&str>) -> bool {
        decide(self.0.policy(), self.subject(), &Action { kind, object, team: None }).allowed
    }

    pub(crate) fn role(&self, role: &Role) -> bool {
        self.allows(ActionKind::ViewRole, Some(role.as_str()))
    }

    pub(crate) fn task(&self, framework: &FrameworkView, view: &TaskView) -> bool {
        #[cfg(test)]
        CHECKED_TASKS.set(CHECKED_TASKS.get() + 1);
        self.0.task(&framework.info, &view.task)
    }

    /// Returns the part of a snapshot that the subject may see.
    pub(crate) fn filter(&self, all: &Snapshot) -> Snapshot {
        let hidden_roles: BTreeSet<Role> = if self.0.policy().restrict(ActionKind::ViewRole) {
            v0::roles::roles(all).into_keys().filter(|role| !self.role(role)).collect()
        } else {
            BTreeSet::new()
        };
        let frameworks =
            all.frameworks.iter().filter_map(|(id, view)| Some((id.clone(), self.part_of(view)?)));
        let completed = all.completed_frameworks.iter().filter_map(|view| self.part_of(view));
        let weights = all.weights.iter().filter(|(role, _)| !hidden_roles.contains(*role));
        let quotas = all.quotas.iter().filter(|(role, _)| !hidden_roles.contains(*role));
        let mut visible = Snapshot {
            quotas: Arc::new(quotas.map(|(role, quota)| (role.clone(), quota.clone())).collect()),
            frameworks: frameworks.collect(),
            unfiltered_frameworks: Some(all.frameworks.clone()),
            completed_frameworks: Arc::new(completed.collect()),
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

    /// Returns a framework with its visible tasks and executors, unless nothing of it is visible.
    fn part_of(&self, framework: &FrameworkView) -> Option<Arc<FrameworkView>> {
        let info = &framework.info;
        let tasks = |all: &SharedMap<TaskId, TaskView>| {
            let visible = all.iter().filter(|(_, view)| self.task(framework, view));
            visible.map(|(id, view)| (id.clone(), view.clone())).collect()
        };
        let executors = framework.executors.iter().filter_map(|(agent_id, all)| {
            let visible: Vec<_> =
                all.iter().filter(|view| self.0.executor(info, &view.info)).cloned().collect();
            (!visible.is_empty()).then(|| (agent_id.clone(), Arc::new(visible)))
        });
        let part = FrameworkView {
            tasks: tasks(&framework.tasks),
            unreachable_tasks: tasks(&framework.unreachable_tasks),
            completed_tasks: tasks(&framework.completed_tasks),
            executors: executors.collect(),
            ..framework.clone()
        };
        let has_tasks = part.task_tables().iter().any(|tasks| tasks.values().next().is_some());
        (has_tasks || self.0.framework(info)).then(|| Arc::new(part))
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
                with_info(&task.framework_id, &|info| self.0.task(info, task))
            }
            Change::FrameworkAdded(id) | Change::FrameworkUpdated(id) => {
                with_info(id, &|info| self.0.framework(info))
            }
            Change::FrameworkRemoved(info) => self.0.framework(info),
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
