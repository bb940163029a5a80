//! The order of waiting jobs. The master divides the cluster between roles, and the scheduler divides a role between
//! *lanes*: each owner has one for its gangs, and one for its other jobs. The lane with the lowest dominant share is
//! served first. Priorities order the jobs within a lane, so they never outrank the jobs of another owner.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::resources::Value;
use protocol::{AgentId, Owner, Resources, Role};

use super::review::Rank;
use super::{JobVersion, Jobs};
use crate::launch;

/// The way in which the jobs of a lane get their resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LaneKind {
    /// Task by task, from ordinary offers.
    Tasks,
    /// All at once, by a request.
    Gangs,
}

/// Identifies a lane.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LaneId {
    pub(super) role: Role,
    pub(super) kind: LaneKind,
    pub(super) owner: Owner,
}

impl LaneId {
    pub(super) fn of(version: &JobVersion) -> Self {
        let kind = if version.spec.nodes.is_some() { LaneKind::Gangs } else { LaneKind::Tasks };
        Self { role: version.spec.role(), kind, owner: version.owner() }
    }
}

/// An agent that only those jobs of a lane may use that have at least a certain priority, so that small ones cannot
/// starve a large one.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ReservedAgent {
    pub(super) agent_id: AgentId,
    pub(super) min_priority: i32,
}

/// The jobs of one owner and kind in a role.
#[derive(Debug, Default)]
pub(super) struct Lane {
    /// The jobs that wait for offers.
    pub(super) waiting: BTreeSet<Rank>,
    /// The scalar resources of the active tasks.
    pub(super) used: Resources,
    pub(super) reserved: Option<ReservedAgent>,
    /// Orders the lanes by their last launch or request. Between equal shares, the lowest is first.
    pub(super) last_turn: u64,
}

/// The lanes of all roles.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    by_role: BTreeMap<Role, BTreeMap<LaneId, Lane>>,
    turns: u64,
}

impl Lanes {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&LaneId, &Lane)> {
        self.by_role.values().flatten()
    }

    /// Returns the lanes of a role in which jobs wait.
    pub(super) fn waiting_in(
        &self,
        role: &Role,
        kind: LaneKind,
    ) -> impl Iterator<Item = (&LaneId, &Lane)> + use<'_> {
        let lanes = self.by_role.get(role).into_iter().flatten();
        lanes.filter(move |(id, lane)| id.kind == kind && !lane.waiting.is_empty())
    }

    pub(super) fn get(&self, id: &LaneId) -> Option<&Lane> {
        self.by_role.get(&id.role)?.get(id)
    }

    /// Returns a lane, which is created if necessary.
    pub(super) fn entry(&mut self, id: &LaneId) -> &mut Lane {
        self.by_role.entry(id.role.clone()).or_default().entry(id.clone()).or_default()
    }

    /// Puts a lane behind the others with the same share, and returns it.
    pub(super) fn count_turn(&mut self, id: &LaneId) -> &mut Lane {
        self.turns += 1;
        let turn = self.turns;
        let lane = self.entry(id);
        lane.last_turn = turn;
        lane
    }

    pub(super) fn add_task(&mut self, version: &JobVersion) {
        self.count_turn(&LaneId::of(version)).used += size_of_task(version);
    }

    pub(super) fn remove_task(&mut self, version: &JobVersion) {
        self.entry(&LaneId::of(version)).used -= &size_of_task(version);
    }

    pub(super) fn remove_idle(&mut self) {
        for lanes in self.by_role.values_mut() {
            lanes.retain(|_, lane| !(lane.waiting.is_empty() && lane.used.is_empty()));
        }
        self.by_role.retain(|_, lanes| !lanes.is_empty());
    }
}

/// Returns the scalar resources of one instance.
pub(super) fn size_of_task(version: &JobVersion) -> Resources {
    launch::sizes(&version.spec).iter().sum()
}

/// The amounts of the scalar resources of all agents, in thousandths.
#[derive(Debug, Default)]
pub(super) struct ClusterSize(BTreeMap<Arc<str>, u64>);

impl ClusterSize {
    /// Returns the largest fraction of any resource, in units of 2⁻⁶⁴.
    pub(super) fn dominant_share(&self, used: &Resources) -> u128 {
        let shares = used.iter().filter_map(|one| {
            (u128::from(used.scalar(&one.name).millis()) << 64).checked_div((*self.0.get(&one.name)?).into())
        });
        shares.max().unwrap_or(0)
    }
}

impl Jobs {
    /// Returns the size of the cluster. It is computed at most once for each list of the agents.
    pub(super) fn cluster_size(&self) -> &ClusterSize {
        self.cluster_size.get_or_init(|| {
            let mut size = ClusterSize::default();
            for resource in self.agents.values().flat_map(|agent| agent.info.resources.iter()) {
                if let Value::Scalar(amount) = resource.value {
                    let total = size.0.entry(resource.name.clone()).or_default();
                    *total = total.saturating_add(amount.millis());
                }
            }
            size
        })
    }
}
