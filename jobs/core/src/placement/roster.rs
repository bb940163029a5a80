//! The posts of a service on every agent. A review derives only the posts of the agents that have changed.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use protocol::{AgentId, Ranges};

use crate::store::TaskKey;

/// The place of a service on one agent.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AgentPost {
    pub(crate) agent_id: AgentId,
    /// The task at the time of the last review.
    pub(crate) task: Option<TaskKey>,
    /// Whether this scheduler has seen a task on the agent.
    pub(crate) was_filled: bool,
    /// Whether the agent is registered, and meets the constraints.
    pub(crate) is_matching: bool,
}

/// The new posts of some agents.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RosterChange {
    /// The number of the version whose constraints apply.
    pub(crate) version: u64,
    /// The agents that lose their previous posts.
    pub(crate) agents: BTreeSet<AgentId>,
    pub(crate) posts: BTreeMap<u32, AgentPost>,
    /// Whether a task has no post, because another one has its agent or its position.
    pub(crate) has_duplicates: bool,
}

/// The posts of one service.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    /// The number of the version for which changes of single agents suffice; absent while there are duplicates.
    version: Option<u64>,
    posts: BTreeMap<u32, AgentPost>,
    positions: BTreeMap<AgentId, u32>,
    used: Ranges,
    /// The positions without a task.
    vacant: Ranges,
    /// The positions whose agents do not match.
    mismatched: BTreeSet<u32>,
    /// The agents that have changed since the last review, or whose tasks have.
    changed: BTreeSet<AgentId>,
}

fn ranges_of<'a>(positions: impl IntoIterator<Item = &'a u32>) -> Ranges {
    positions.into_iter().map(|position| (u64::from(*position), u64::from(*position))).collect()
}

impl Roster {
    /// Returns the posts by their positions.
    pub(crate) fn posts(&self) -> &BTreeMap<u32, AgentPost> {
        &self.posts
    }

    pub(crate) fn position_of(&self, id: &AgentId) -> Option<u32> {
        self.positions.get(id).copied()
    }

    /// Returns the positions that remain in use without the posts of some agents.
    pub(crate) fn used_beside(&self, agents: &BTreeSet<AgentId>) -> Ranges {
        let mut used = self.used.clone();
        used.subtract(&ranges_of(agents.iter().filter_map(|id| self.positions.get(id))));
        used
    }

    pub(crate) fn vacant(&self) -> &Ranges {
        &self.vacant
    }

    /// Returns the posts whose agents are not registered, or no longer meet the constraints.
    pub(crate) fn mismatched(&self) -> impl Iterator<Item = &AgentPost> {
        self.mismatched.iter().map(|position| &self.posts[position])
    }

    /// Returns the agents whose posts may be outdated, unless that is true of all posts for this version.
    pub(crate) fn changed_agents(&self, version: u64) -> Option<&BTreeSet<AgentId>> {
        (self.version == Some(version)).then_some(&self.changed)
    }

    /// Lets the next review of a service on every agent derive its post on an agent again. Other jobs have no roster.
    pub(crate) fn note_post(rosters: &mut BTreeMap<JobId, Self>, name: &JobId, id: &AgentId) {
        if let Some(roster) = rosters.get_mut(name) {
            roster.note_change(id);
        }
    }

    pub(crate) fn note_change(&mut self, id: &AgentId) {
        self.changed.insert(id.clone());
    }

    pub(crate) fn apply(&mut self, change: RosterChange) {
        self.used = self.used_beside(&change.agents);
        self.vacant = self.vacant.intersection(&self.used);
        for position in change.agents.iter().filter_map(|id| self.positions.remove(id)) {
            self.posts.remove(&position);
            self.mismatched.remove(&position);
        }
        self.used.add(&ranges_of(change.posts.keys()));
        let vacant = change.posts.iter().filter(|(_, post)| post.task.is_none());
        self.vacant.add(&ranges_of(vacant.map(|(position, _)| position)));
        for (position, post) in change.posts {
            self.positions.insert(post.agent_id.clone(), position);
            if !post.is_matching {
                self.mismatched.insert(position);
            }
            self.posts.insert(position, post);
        }
        self.version = (!change.has_duplicates).then_some(change.version);
        self.changed.clear();
    }
}
