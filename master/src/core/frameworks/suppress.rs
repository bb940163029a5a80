//! Roles that a framework wants no offers for.

use std::collections::BTreeSet;

use protocol::{FrameworkId, FrameworkInfo, Role};

use crate::core::turn::Turn;
use crate::core::{Change, Master};

impl Master {
    /// Clears the suppression and the filters of some roles, so that they receive offers again.
    pub(in crate::core) fn revive(&mut self, turn: &mut Turn<'_>, id: &FrameworkId, roles: &BTreeSet<Role>) {
        self.counters.count("messages_revive_offers");
        let Some(framework) = self.frameworks.get_mut(id) else { return };
        let Some(roles) = subscribed_roles(&framework.info, roles) else {
            return self.counters.count("dropped_messages");
        };
        framework.suppressed.retain(|role| !roles.contains(role));
        self.allocator.revive(id, &roles);
        self.pace.allocate_on_demand(&mut self.timers, turn.now, id);
        turn.changed(Change::FrameworkState(id.clone()));
    }

    /// Stops offers to some roles.
    pub(in crate::core) fn suppress(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        roles: &BTreeSet<Role>,
    ) {
        self.counters.count("messages_suppress_offers");
        let Some(framework) = self.frameworks.get_mut(id) else { return };
        let Some(roles) = subscribed_roles(&framework.info, roles) else {
            return self.counters.count("dropped_messages");
        };
        framework.suppressed.extend(roles.iter().cloned());
        self.allocator.suppress(id, &roles);
        turn.changed(Change::FrameworkState(id.clone()));
    }
}

/// Returns the roles that a call names, or all of the framework's if it names none. A call with a role that
/// the framework is not subscribed to is ignored as a whole, as in Mesos.
fn subscribed_roles(info: &FrameworkInfo, named: &BTreeSet<Role>) -> Option<BTreeSet<Role>> {
    if named.is_empty() {
        return Some(info.roles.clone());
    }
    if let Some(role) = named.difference(&info.roles).next() {
        let framework_id = info.id.as_ref().map_or("", FrameworkId::as_str);
        tracing::warn!(framework_id, %role, "ignoring a call: the framework is not subscribed to the role");
        return None;
    }
    Some(named.clone())
}
