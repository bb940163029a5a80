//! The limits of teams.

use std::collections::BTreeMap;
use std::time::Duration;

use access::Subject;
use libactor::Time;
use protocol::validate::{Invalid, resources_size};
use protocol::{FrameworkId, FrameworkInfo, Owner, Quota, ResourceChange, Resources, Role, TeamName};

use super::Permissions;
use crate::core::agents::Agent;
use crate::core::agents::table::Agents;
use crate::core::frameworks::table::Frameworks;
use crate::core::limits::{
    MAX_ROLE_COMPONENTS, MAX_ROLES_PER_TEAM, MAX_TEAM_OPERATIONS_PER_AGENT, MAX_TEAM_RESERVATION_BYTES,
    RESERVATION_COUNT_INTERVAL,
};

/// The number of reservations and volumes of each team. A count visits all agents, so it is reused for a moment.
#[derive(Debug, Default)]
pub(super) struct ReservationCounts {
    valid_until: Time,
    /// The result of the last count, plus what was requested since.
    by_team: BTreeMap<TeamName, u64>,
}

impl Permissions {
    /// Checks that the team of a new framework may run it, and has room for it. A framework that is older than a limit
    /// of the queue can still subscribe, so that it can end its tasks.
    pub(in crate::core) fn check_new_framework(
        &self,
        frameworks: &Frameworks,
        subject: &Subject,
        info: &FrameworkInfo,
    ) -> Result<(), Invalid> {
        if subject.is_admin() || !self.policy.separates_teams() {
            return Ok(());
        }
        access::check_queue_bypass(&self.policy, subject, info)?;
        let team = Owner::of_framework(info).team;
        let limit = self.policy.directory.team(&team).limits.frameworks;
        let own = frameworks.descriptions().filter(|other| Owner::of_framework(other).team == team);
        if (own.count() as u64) < limit {
            return Ok(());
        }
        Err(Invalid(format!(
            "The team '{team}' has reached its limit of {limit} frameworks; remove one with 'meseta cluster framework \
             teardown', or ask an administrator to raise --max_frameworks"
        )))
    }

    /// Checks that the frameworks of a team have a bounded number of roles if one of them gets further ones. `id` is
    /// absent for a new framework. A planning framework needs a privilege, and serves the roles of all teams.
    pub(in crate::core) fn check_role_count(
        &self,
        frameworks: &Frameworks,
        subject: &Subject,
        id: Option<&FrameworkId>,
        info: &FrameworkInfo,
    ) -> Result<(), Invalid> {
        // The first role of each framework is bounded by the team's limit of frameworks.
        if subject.is_admin() || !self.policy.separates_teams() || info.planning || info.roles.len() <= 1 {
            return Ok(());
        }
        let team = Owner::of_framework(info).team;
        let mut count = info.roles.len();
        for other in frameworks.newest_descriptions() {
            if id.is_some() && other.id.as_ref() == id {
                if info.roles.len() <= other.roles.len() {
                    return Ok(());
                }
            } else if !other.planning && Owner::of_framework(other).team == team {
                count += other.roles.len();
            }
        }
        if count <= MAX_ROLES_PER_TEAM {
            return Ok(());
        }
        Err(Invalid(format!(
            "The frameworks of the team '{team}' would have {count} roles together: at most {MAX_ROLES_PER_TEAM}; \
             use fewer roles"
        )))
    }

    /// Charges a message for an executor to the team of its framework. Returns whether it may be sent. `uptime` is the
    /// time since the start of this master.
    pub(in crate::core) fn admit_message(
        &mut self,
        subject: &Subject,
        framework: &FrameworkInfo,
        bytes: usize,
        uptime: Duration,
    ) -> bool {
        subject.is_admin()
            || !self.policy.separates_teams()
            || self.message_budgets.admit(&Owner::of_framework(framework).team, bytes, uptime)
    }

    /// Checks that a team does not evade the share or the limit of its role by using the role `*`. A personal team
    /// without a limit may use it, because frameworks for Mesos do so by default.
    pub(super) fn check_charged_role(
        &self,
        quotas: &BTreeMap<Role, Quota>,
        team: &TeamName,
        role: &Role,
    ) -> Result<(), Invalid> {
        if !role.is_default() || !self.policy.separates_teams() {
            return Ok(());
        }
        if let Some(own) = self.policy.directory.teams.get(team).and_then(|shared| shared.roles.first()) {
            return Err(Invalid(format!("The team '{team}' must use its role '{own}' instead of '*'")));
        }
        let has_limit = |role: Role| quotas.get(&role).is_some_and(|quota| !quota.limits.is_empty());
        match self.policy.directory.roles(team).iter().find(|own| own.with_ancestors().any(has_limit)) {
            None => Ok(()),
            Some(own) => Err(Invalid(format!(
                "The resources of the team '{team}' are limited, so it must use the role '{own}' instead of '*'"
            ))),
        }
    }

    /// Charges new reservations and volumes to the team of a role.
    ///
    /// # Errors
    /// The team has reached its limit.
    pub(in crate::core) fn charge_reservations(
        &mut self,
        agents: &Agents,
        now: Time,
        role: &Role,
        added: u64,
    ) -> Result<(), Invalid> {
        self.check_reservation_room(agents, now, role, added)?;
        if added > 0 {
            *self.reservation_counts.by_team.entry(self.policy.directory.team_of_role(role)).or_default() +=
                added;
        }
        Ok(())
    }

    /// Returns the number of reservations and volumes that a change adds for the team of a role, if that has limits.
    ///
    /// # Errors
    /// The team has reached a limit on this agent.
    pub(in crate::core) fn added_reservations(
        &self,
        frameworks: &Frameworks,
        subject: &Subject,
        agent: &Agent,
        role: &Role,
        change: &ResourceChange,
    ) -> Result<u64, Invalid> {
        let directory = &self.policy.directory;
        let team = directory.team_of_role(role);
        if !self.policy.separates_teams() || team.is_default() {
            return Ok(0);
        }
        let senders = agent.operations.iter().filter_map(|one| frameworks.get(one.framework_id.as_ref()?));
        let pending = senders.filter(|sender| Owner::of_framework(&sender.info).team == team).count();
        if pending >= MAX_TEAM_OPERATIONS_PER_AGENT && !subject.is_admin() {
            return Err(Invalid(format!(
                "The team '{team}' has {pending} operations on this agent; acknowledge their statuses first"
            )));
        }
        if !matches!(change, ResourceChange::Reserve { .. } | ResourceChange::Create { .. }) {
            return Ok(0);
        }
        let own_part = |all: &Resources| all.filtered(|one| directory.has_reserved(&team, one));
        let before = own_part(&agent.info.resources);
        let after = own_part(&change.apply(&agent.info.resources)?);
        if resources_size(&after) > MAX_TEAM_RESERVATION_BYTES {
            return Err(Invalid(format!(
                "The reservations of a team on one agent may have {MAX_TEAM_RESERVATION_BYTES} bytes; use fewer, \
                 or shorter labels"
            )));
        }
        Ok(after.iter().count().saturating_sub(before.iter().count()) as u64)
    }

    /// Checks that the team of a role may have more reservations and volumes.
    pub(in crate::core) fn check_reservation_room(
        &mut self,
        agents: &Agents,
        now: Time,
        role: &Role,
        added: u64,
    ) -> Result<(), Invalid> {
        if added == 0 {
            return Ok(());
        }
        let team = self.policy.directory.team_of_role(role);
        let limit = self.policy.directory.team(&team).limits.reservations;
        self.count_reservations(agents, now);
        if self.reservation_counts.by_team.get(&team).unwrap_or(&0) + added > limit {
            return Err(Invalid(format!(
                "The team '{team}' has reached its limit of {limit} reservations and volumes; release some, or \
                 ask an administrator to raise --max_reservations"
            )));
        }
        Ok(())
    }

    fn count_reservations(&mut self, agents: &Agents, now: Time) {
        if now < self.reservation_counts.valid_until {
            return;
        }
        let mut by_role: BTreeMap<&str, u64> = BTreeMap::new();
        let resources = agents.registered().values().flat_map(|agent| agent.info.resources.iter());
        for resource in resources.filter(|resource| resource.is_made_by_operation()) {
            *by_role.entry(resource.role_name()).or_default() += 1;
        }
        let mut by_team = BTreeMap::new();
        for (role, count) in by_role {
            *by_team.entry(self.policy.directory.team_of_role(&Role::from(role))).or_default() += count;
        }
        self.reservation_counts =
            ReservationCounts { valid_until: now + RESERVATION_COUNT_INTERVAL, by_team };
    }
}

/// Checks that the roles of a framework add only a bounded number of nodes to the tree of roles.
pub(super) fn check_role_components(info: &FrameworkInfo) -> Result<(), Invalid> {
    let count: usize = info.roles.iter().map(|role| role.as_str().split('/').count()).sum();
    if count <= MAX_ROLE_COMPONENTS {
        return Ok(());
    }
    Err(Invalid(format!(
        "The roles of the framework have {count} components together: at most {MAX_ROLE_COMPONENTS}; use fewer \
         roles, or fewer levels"
    )))
}

#[cfg(test)]
mod tests {
    use protocol::{FrameworkInfo, Role};

    use super::check_role_components;

    #[test]
    fn roles_can_be_numerous_or_deep_but_not_both() {
        let is_accepted = |count: usize, depth: usize| {
            let role = |number: usize| Role::new(format!("ml/{number}{}", "/a".repeat(depth)));
            let info = FrameworkInfo { roles: (0..count).map(role).collect(), ..FrameworkInfo::new("") };
            check_role_components(&info).is_ok()
        };
        assert!(is_accepted(1000, 0));
        assert!(is_accepted(1, 110));
        assert!(!is_accepted(1000, 110));
    }
}
