//! Checks of subscriptions. Each error is a sentence that the framework's developer can act on.

use std::collections::BTreeSet;
use std::fmt::Display;

use access::AccessPolicy;
use protocol::validate::Invalid;
use protocol::{FrameworkId, FrameworkInfo, Owner, Role};

/// The framework has described itself with another principal. Source: Mesos.
pub(super) const PRINCIPAL: &str = "Changing framework's principal is not allowed.";

/// Checks a subscription without regard to what is known of the framework.
pub(super) fn subscription(claimed: Option<&FrameworkId>, info: &FrameworkInfo) -> Result<(), Invalid> {
    if let Some(claimed) = claimed
        && info.id.as_ref() != Some(claimed)
    {
        return Err(Invalid("'framework_id' differs from 'subscribe.framework_info.id'".to_owned()));
    }
    protocol::validate::framework(info).map_err(|invalid| Invalid(invalid.0))
}

/// Checks that the framework is subscribed to each suppressed role.
pub(super) fn suppressed(info: &FrameworkInfo, suppressed: &BTreeSet<Role>) -> Result<(), Invalid> {
    let unknown: Vec<&str> = suppressed.difference(&info.roles).map(Role::as_str).collect();
    if unknown.is_empty() {
        return Ok(());
    }
    Err(Invalid(format!(
        "Suppressed roles {{ {} }} are not contained in the set of roles",
        unknown.join(", ")
    )))
}

/// Checks that the master lists each role of a framework, if it lists any. The roles of teams count as listed.
/// Source of the sentence: Mesos.
pub(super) fn listed_roles(
    info: &FrameworkInfo,
    listed: &BTreeSet<Role>,
    policy: &AccessPolicy,
) -> Result<(), Invalid> {
    if listed.is_empty() {
        return Ok(());
    }
    let has_team = |role| policy.separates_teams() && !policy.directory.team_of_role(role).is_default();
    let unknown = info.roles.difference(listed).filter(|role| !role.is_default() && !has_team(*role));
    let unknown: Vec<&str> = unknown.map(Role::as_str).collect();
    if unknown.is_empty() {
        return Ok(());
    }
    Err(Invalid(format!("Roles {{ {} }} are not present in the master's --roles", unknown.join(", "))))
}

/// Checks that an update changes none of the immutable fields.
pub(super) fn update(old: &FrameworkInfo, new: &FrameworkInfo) -> Result<(), Invalid> {
    let unsupported = |field: &str, old: &dyn Display, new: &dyn Display| {
        Err(Invalid(format!(
            "Updating 'FrameworkInfo.{field}' is unsupported; attempted to update from '{old}' to '{new}'"
        )))
    };
    if old.principal != new.principal {
        return Err(Invalid(PRINCIPAL.to_owned()));
    }
    same_team(old, new)?;
    if old.user != new.user {
        return unsupported("user", &old.user, &new.user);
    }
    if old.checkpoint != new.checkpoint {
        return unsupported("checkpoint", &old.checkpoint, &new.checkpoint);
    }
    Ok(())
}

/// Checks that a framework stays in its team. Otherwise it would take the team's tasks and sandboxes along.
pub(super) fn same_team(old: &FrameworkInfo, new: &FrameworkInfo) -> Result<(), Invalid> {
    let team = Owner::of_framework(old).team;
    if team == Owner::of_framework(new).team {
        return Ok(());
    }
    Err(Invalid(format!("The framework belongs to the team '{team}', and cannot move to another one")))
}
