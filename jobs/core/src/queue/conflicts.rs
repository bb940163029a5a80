//! The pauses after the master has refused a launch.

use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use protocol::AgentId;
use protocol::planning::LaunchConflict;

use super::JobQueue;
use super::handles::QueueEditor;
use super::waiting::GroupKey;
use crate::limits::{MAX_CONFLICT_PAUSE, MIN_CONFLICT_PAUSE};
use crate::store::{JobVersion, Wanted};

/// The time after a conflict in which the launch is not tried again.
#[derive(Debug, Default)]
pub(super) struct ConflictPause {
    pub(super) until: Time,
    length: Duration,
    /// The master's description of the conflict.
    pub(super) message: String,
}

impl ConflictPause {
    /// Reports whether the conflict has repeated itself so often that nothing should idle for the job any more.
    pub(super) fn is_lasting(&self) -> bool {
        self.length >= MAX_CONFLICT_PAUSE
    }

    /// Starts the next pause, which is twice as long if the previous one has just ended.
    fn extend(&mut self, now: Time, message: String) {
        if self.until <= now {
            let is_repeated = now < self.until + self.length + MIN_CONFLICT_PAUSE * 4;
            let doubled = if is_repeated { 2 * self.length } else { Duration::ZERO };
            self.length = doubled.clamp(MIN_CONFLICT_PAUSE, MAX_CONFLICT_PAUSE);
            self.until = now + self.length;
        }
        self.message = message;
    }
}

impl JobQueue {
    /// Returns the last pause of a group. A conflict does not depend on the agents that a retry avoids.
    pub(super) fn last_pause(&self, group: &GroupKey) -> Option<&ConflictPause> {
        if group.shape.shunned.is_empty() {
            return self.paused_groups.get(group);
        }
        let mut general = group.clone();
        general.shape.shunned.clear();
        self.paused_groups.get(&general)
    }

    /// Forgets old conflicts, and returns the next time at which a launch may be tried again.
    pub(super) fn end_of_next_pause(&mut self, now: Time) -> Option<Time> {
        let is_recent = |pause: &ConflictPause| now < pause.until + MAX_CONFLICT_PAUSE;
        self.paused_agents.retain(|_, pause| is_recent(pause));
        self.paused_groups.retain(|_, pause| is_recent(pause));
        let pauses = self.paused_agents.values().chain(self.paused_groups.values());
        pauses.map(|pause| pause.until).filter(|until| *until > now).min()
    }
}

impl QueueEditor<'_> {
    /// Keeps launches from the agent or from the group that a conflict concerns.
    pub(crate) fn pause_launches(
        &mut self,
        version: &Arc<JobVersion>,
        agent_id: &AgentId,
        conflict: LaunchConflict,
        message: String,
    ) {
        let pause = match conflict {
            LaunchConflict::Agent => self.queue.paused_agents.entry(agent_id.clone()).or_default(),
            LaunchConflict::Role | LaunchConflict::Sibling => {
                let wanted = Wanted::one(version.clone());
                let group =
                    self.view().new_demand(wanted, &self.tables.current(&version.spec.name).spec).group;
                self.queue.paused_groups.entry(group).or_default()
            }
        };
        pause.extend(self.inputs.now, message);
    }
}
