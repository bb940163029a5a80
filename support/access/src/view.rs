//! Which frameworks, tasks and executors a subject may see.

use std::collections::BTreeSet;

use protocol::team::TEAM_LABEL;
use protocol::user::user_of;
use protocol::{ExecutorInfo, FrameworkInfo, Label, Owner, Role, Task, TaskInfo, TeamName};

use crate::action::{Action, ActionKind};
use crate::decision::decide;
use crate::level::Subject;
use crate::policy::AccessPolicy;

/// The permissions of a subject to read descriptions, prepared for many objects.
#[derive(Clone, Debug)]
pub struct Visibility {
    policy: AccessPolicy,
    subject: Subject,
    /// The teams whose objects are visible, unless an ACL hides them. Absent: all.
    teams: Option<BTreeSet<TeamName>>,
}

impl Visibility {
    /// Looks up the teams of a subject.
    pub fn new(policy: &AccessPolicy, subject: &Subject) -> Self {
        let sees = |team: &TeamName| {
            decide(policy, subject, &Action::all(ActionKind::ViewTeam).in_team(team)).allowed
        };
        let own =
            subject.principal.iter().flat_map(|principal| policy.directory.teams_of(principal).into_keys());
        // The team `default` has no members, so only those see it who see all teams.
        let teams = (!sees(&TeamName::default())).then(|| own.filter(sees).collect());
        Self { policy: policy.clone(), subject: subject.clone(), teams }
    }

    /// Returns the reader.
    pub fn subject(&self) -> &Subject {
        &self.subject
    }

    /// Returns the teams whose objects are visible, unless the subject sees all teams.
    pub fn teams(&self) -> Option<&BTreeSet<TeamName>> {
        self.teams.as_ref()
    }

    /// Returns the policy at the time of the creation.
    pub fn policy(&self) -> &AccessPolicy {
        &self.policy
    }

    /// Reports whether the subject would see other teams under a newer policy.
    pub fn is_outdated(&self, policy: &AccessPolicy) -> bool {
        Self::new(policy, &self.subject).teams != self.teams
    }

    /// Reports whether a framework is visible: it belongs to one of the subject's teams, or works for one.
    pub fn framework(&self, info: &FrameworkInfo) -> bool {
        let user = user_of(None, &info.user);
        self.allows(ActionKind::ViewFramework, user, &Owner::of_framework(info).team)
            || info.roles.iter().any(|role| self.works_in(role))
    }

    /// Reports whether a role belongs to one of the subject's own teams.
    fn works_in(&self, role: &Role) -> bool {
        self.teams.as_ref().is_some_and(|teams| teams.contains(&self.policy.directory.team_of_role(role)))
            && !self.policy.has_acls_for(ActionKind::ViewFramework)
    }

    /// Reports whether a task is visible. If so, its framework is shown too.
    pub fn task(&self, framework: &FrameworkInfo, task: &Task) -> bool {
        self.part(ActionKind::ViewTask, framework, task.user.as_deref(), &task.labels)
    }

    /// Reports whether a task that waits for its executor is visible.
    pub fn queued_task(&self, framework: &FrameworkInfo, task: &TaskInfo) -> bool {
        let user = task.command.as_ref().and_then(|command| command.user.as_deref());
        self.part(ActionKind::ViewTask, framework, user, &task.labels)
    }

    /// Reports whether an executor is visible.
    pub fn executor(&self, framework: &FrameworkInfo, executor: &ExecutorInfo) -> bool {
        self.part(ActionKind::ViewExecutor, framework, executor.command.user.as_deref(), &executor.labels)
    }

    /// For the ACL `view_frameworks`, an object that names its owner counts as a framework of its own user.
    fn part(
        &self,
        kind: ActionKind,
        framework: &FrameworkInfo,
        user: Option<&str>,
        labels: &[Label],
    ) -> bool {
        let team = Owner::of(labels, framework).team;
        let names_owner = labels.iter().any(|label| label.key == TEAM_LABEL);
        let framework_user = user_of(user.filter(|_| names_owner), &framework.user);
        self.allows(kind, user_of(user, &framework.user), &team)
            && self.allows(ActionKind::ViewFramework, framework_user, &team)
    }

    fn allows(&self, kind: ActionKind, user: &str, team: &TeamName) -> bool {
        self.teams.as_ref().is_none_or(|teams| teams.contains(team))
            && (!self.policy.has_acls_for(kind)
                || decide(&self.policy, &self.subject, &Action::on(kind, user).in_team(team)).allowed)
    }
}
