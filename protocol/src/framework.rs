//! Frameworks: the applications that run tasks on the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{FrameworkId, Label, Role, Scalar};

/// A framework, as it describes itself to the master. Source: Mesos `FrameworkInfo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkInfo {
    /// The default user of the framework's tasks. If it is empty, they run as the agent's user.
    pub user: String,
    /// A name for display.
    pub name: String,
    /// The ID that the master assigned. Absent in the first subscription of a framework.
    pub id: Option<FrameworkId>,
    /// Time that the framework's tasks keep running after its scheduler has disconnected. With zero, they are killed
    /// at once.
    pub failover_timeout: Duration,
    /// Whether the framework's executors survive a restart of the agent's process.
    pub checkpoint: bool,
    /// The roles for which the framework gets offers. Never empty in a subscription: the default is `*`.
    pub roles: BTreeSet<Role>,
    /// The host of the scheduler, for display.
    pub hostname: Option<String>,
    /// The principal for authorization. A framework cannot change it.
    pub principal: Option<String>,
    /// The URL of the framework's web interface, for display.
    pub webui_url: Option<String>,
    /// The optional features that the framework supports.
    pub capabilities: BTreeSet<Capability>,
    /// Labels for other tools. Those that start with `meseta.` ask for priorities and gangs: see `docs/operations/resources.md`.
    pub labels: Vec<Label>,
    /// Minimum amounts of an offer for a role: each offer has those of at least one alternative. Without alternatives,
    /// any offer is large enough. For other roles, the setting of the master applies.
    #[serde(default)]
    pub offer_filters: BTreeMap<Role, Vec<BTreeMap<String, Scalar>>>,
    /// Whether the framework [chooses its agents itself](crate::planning). Not in Mesos.
    #[serde(default)]
    pub planning: bool,
}

impl FrameworkInfo {
    /// Returns the size of all texts, in bytes.
    pub fn text_bytes(&self) -> usize {
        let optional = [&self.hostname, &self.principal, &self.webui_url].into_iter().flatten();
        let roles = self.roles.iter().map(|role| role.as_str().len());
        let labels =
            self.labels.iter().map(|label| label.key.len() + label.value.as_ref().map_or(0, String::len));
        let filters = self.offer_filters.iter().map(|(role, alternatives)| {
            let names =
                alternatives.iter().flat_map(BTreeMap::keys).map(|name| size_of::<Scalar>() + name.len());
            role.as_str().len() + names.sum::<usize>()
        });
        self.user.len()
            + self.name.len()
            + filters.sum::<usize>()
            + optional.map(String::len).chain(roles).chain(labels).sum::<usize>()
    }
}

/// An optional feature that a framework supports. Source: Mesos `FrameworkInfo.Capability`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Capability {
    /// The framework accepts offers with revocable resources.
    RevocableResources,
    /// The framework handles the state TASK_KILLING.
    TaskKillingState,
    /// The framework uses GPUs. Agents with GPUs are offered only to such frameworks.
    GpuResources,
    /// The framework handles shared volumes.
    SharedResources,
    /// The framework handles TASK_UNREACHABLE, TASK_DROPPED, TASK_GONE and similar states, which replace TASK_LOST.
    PartitionAware,
    /// The framework can have several roles.
    MultiRole,
    /// The framework handles resources with several reservations.
    ReservationRefinement,
    /// The framework accepts offers from agents in other regions than the master's.
    RegionAware,
}

impl FrameworkInfo {
    /// Creates a framework with a name and the role `*`.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            user: String::new(),
            name: name.into(),
            id: None,
            failover_timeout: Duration::ZERO,
            checkpoint: false,
            roles: BTreeSet::from([Role::default()]),
            hostname: None,
            principal: None,
            webui_url: None,
            capabilities: BTreeSet::new(),
            labels: Vec::new(),
            offer_filters: BTreeMap::new(),
            planning: false,
        }
    }

    /// Whether the framework supports a feature.
    pub fn can(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
    }
}
