//! Roles with their frameworks and resources.

use std::collections::{BTreeMap, BTreeSet};

use protocol::wire::v0::reserved;
use protocol::{DEFAULT_WEIGHT, FrameworkId, Resources, Role};
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::list::List;
use super::resources::Quantities;
use crate::edge::snapshot::Snapshot;

/// Frameworks of a role, and the resources of the role with its descendants.
#[derive(Debug, Default)]
pub(crate) struct RoleView {
    pub(crate) frameworks: BTreeSet<FrameworkId>,
    pub(crate) used: Resources,
    pub(crate) offered: Resources,
    pub(crate) reserved: Resources,
    /// What counts towards the quota: reserved and used resources of the role and its descendants.
    consumed: Resources,
}

impl RoleView {
    /// Returns the used and offered resources.
    pub(crate) fn resources(&self) -> Resources {
        self.used.clone() + self.offered.clone()
    }
}

/// Returns the roles that have subscribed frameworks, resources, a quota or an explicit weight, and their ancestors.
pub(crate) fn roles(snapshot: &Snapshot) -> BTreeMap<Role, RoleView> {
    let mut roles: BTreeMap<Role, RoleView> = BTreeMap::new();
    for role in snapshot.weights.keys().chain(snapshot.quotas.keys()) {
        roles.entry(role.clone()).or_default();
    }
    for framework in snapshot.unfiltered_frameworks.as_ref().unwrap_or(&snapshot.frameworks).values() {
        let visible_id = snapshot.frameworks.get(&framework.id).map(|visible| &visible.id);
        for role in &framework.info.roles {
            roles.entry(role.clone()).or_default().frameworks.extend(visible_id.cloned());
        }
        for (role, used) in framework.used_by_role() {
            let view = roles.entry(role).or_default();
            view.used += &used;
            view.frameworks.extend(visible_id.cloned());
        }
        for (role, offered) in framework.offered_by_role() {
            roles.entry(role).or_default().offered += &offered;
        }
    }
    for agent in snapshot.agents.values() {
        for (role, theirs) in reserved(&agent.info.resources) {
            roles.entry(role).or_default().reserved += &theirs;
        }
    }
    let mut roles = sum_subtrees(roles);
    roles.retain(|role, _| !snapshot.hidden_roles.contains(role));
    roles
}

/// Adds the resources of each role to its ancestors, as Mesos does.
fn sum_subtrees(own: BTreeMap<Role, RoleView>) -> BTreeMap<Role, RoleView> {
    let mut sums: BTreeMap<Role, RoleView> = BTreeMap::new();
    for (role, view) in own {
        let consumed =
            view.used.filtered(|one| one.reservations.is_empty() && !one.revocable) + view.reserved.clone();
        let [used, offered, reserved, consumed] =
            [&view.used, &view.offered, &view.reserved, &consumed].map(amounts);
        for ancestor in role.with_ancestors() {
            let sum = sums.entry(ancestor).or_default();
            sum.used += &used;
            sum.offered += &offered;
            sum.reserved += &reserved;
            sum.consumed += &consumed;
        }
        sums.entry(role).or_default().frameworks = view.frameworks;
    }
    sums
}

/// Returns resources without the labels of their reservations, which each ancestor of a role would copy.
fn amounts(resources: &Resources) -> Resources {
    let without_labels = |resource: &protocol::Resource| {
        let mut resource = resource.clone();
        for reservation in &mut resource.reservations {
            reservation.labels = Vec::new();
        }
        resource
    };
    resources.iter().map(without_labels).collect()
}

/// Returns the weight of a role.
pub(crate) fn weight(snapshot: &Snapshot, role: &Role) -> f64 {
    snapshot.weights.get(role).copied().unwrap_or(DEFAULT_WEIGHT) as f64 / 1000.0
}

/// Content of `/roles`.
pub(crate) struct RolesPage<'a>(pub(crate) &'a Snapshot);

impl Serialize for RolesPage<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let roles = roles(self.0);
        let mut map = serializer.serialize_map(None)?;
        let quota = |role| self.0.quotas.get(role);
        let entry = |(role, view)| RoleEntry { role, view, weight: weight(self.0, role), quota: quota(role) };
        let shown = || roles.iter().map(entry);
        map.serialize_entry("roles", &List(shown))?;
        map.end()
    }
}

struct RoleEntry<'a> {
    role: &'a Role,
    view: &'a RoleView,
    weight: f64,
    quota: Option<&'a registry::Quota>,
}

impl Serialize for RoleEntry<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { role, view, weight, quota } = self;
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("name", role)?;
        map.serialize_entry("weight", weight)?;
        map.serialize_entry("quota", &Quota { role, view, quota: *quota })?;
        map.serialize_entry("resources", &Quantities(&view.resources()))?;
        map.serialize_entry("allocated", &Quantities(&view.used))?;
        map.serialize_entry("offered", &Quantities(&view.offered))?;
        map.serialize_entry("reserved", &Quantities(&view.reserved))?;
        map.serialize_entry("frameworks", &view.frameworks)?;
        map.end()
    }
}

/// The quota of a role, and its use.
struct Quota<'a> {
    role: &'a Role,
    view: &'a RoleView,
    quota: Option<&'a registry::Quota>,
}

impl Serialize for Quota<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let amounts = |amounts: Option<&registry::Amounts>| -> BTreeMap<String, f64> {
            let amounts = amounts.into_iter().flatten();
            amounts.map(|(name, amount)| (name.clone(), amount.as_f64())).collect()
        };
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("role", self.role)?;
        map.serialize_entry("guarantee", &amounts(self.quota.map(|quota| &quota.guarantees)))?;
        map.serialize_entry("limit", &amounts(self.quota.map(|quota| &quota.limits)))?;
        map.serialize_entry("consumed", &Quantities(&self.view.consumed))?;
        map.end()
    }
}
