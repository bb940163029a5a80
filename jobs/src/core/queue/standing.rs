//! The properties of a job that decide about its turn: its tier, its account, and the limits that apply to it.

use std::sync::Arc;

use protocol::{JobClass, Owner, Role, TeamName};

use super::quotas::LimitScope;
use super::shares::ShareAccount;
use crate::core::{JobVersion, Jobs};

/// The first criterion of the queue's order. The highest tier is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tier {
    /// The priority that the master's `--priorities` give to the top role of the job's team.
    pub(super) role_priority: i32,
    pub(super) class: JobClass,
}

/// The position of a job's owner in the queue.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Standing {
    pub(super) tier: Tier,
    /// The priority of a role below the top one, which counts only within the team.
    pub(super) inner_priority: i32,
    pub(super) account: ShareAccount,
    pub(super) role: Role,
    pub(super) owner: Owner,
    pub(super) scopes: Vec<LimitScope>,
    /// Whether jobs with a higher role priority may preempt the tasks, whatever their class is.
    pub(super) has_preemptible_role: bool,
    /// The innermost role with a guarantee. It protects the tasks from preemption by jobs outside of that role.
    pub(super) guarantor: Option<Role>,
}

impl Standing {
    /// Reports whether a job may stop the tasks of another one. A victim is always in a lower tier, so that it cannot
    /// take its resources back.
    pub(super) fn preempts(&self, victim: &Self) -> bool {
        if self.tier <= victim.tier {
            return false;
        }
        let is_protected = victim.tier.class != JobClass::Scavenger
            && victim.guarantor.as_ref().is_some_and(|guarantor| !self.role.is_in(guarantor));
        let by_role = victim.has_preemptible_role && self.tier.role_priority > victim.tier.role_priority;
        !is_protected && (by_role || self.tier.class.preempts(victim.tier.class))
    }
}

impl Jobs {
    /// Returns the standing of the tasks of a version. Their class is that of the job's current version.
    pub(super) fn standing(&self, version: &JobVersion, class: JobClass) -> Arc<Standing> {
        let policy = &self.queue.roles;
        let role = version.spec.role();
        let owner = version.owner();
        let path: Vec<Role> = role.with_ancestors().collect();
        let top_levels = if TeamName::of_personal_role(role.as_str()).is_some() { 2 } else { 1 };
        let (inner, top) = path.split_at(path.len().saturating_sub(top_levels));
        let priority =
            |roles: &[Role]| roles.iter().find_map(|role| policy.priorities.get(role)).map_or(0, |one| *one);
        let mut scopes = vec![LimitScope::Team(owner.team.clone())];
        scopes.extend(owner.submitter.clone().map(LimitScope::User));
        let has_quota =
            |role: &&Role| policy.limits.contains_key(*role) || policy.guarantees.contains_key(*role);
        scopes.extend(path.iter().filter(has_quota).cloned().map(LimitScope::Role));
        let standing = Standing {
            tier: Tier { role_priority: priority(top), class },
            inner_priority: priority(inner),
            account: ShareAccount::of(version, policy),
            has_preemptible_role: policy.preemption_notice.is_some()
                && path.iter().any(|role| policy.preemptible.contains(role)),
            guarantor: path.iter().find(|role| policy.guarantees.contains_key(*role)).cloned(),
            role,
            owner,
            scopes,
        };
        self.queue.standings.get(&standing).cloned().unwrap_or_else(|| Arc::new(standing))
    }
}
