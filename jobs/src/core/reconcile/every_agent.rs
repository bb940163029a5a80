//! Services with one task on every agent. Each matching agent has a *post*: a position that only this agent can fill.
//!
//! The posts are derived from the tasks and the agents, and are not stored. An update replaces a task in place, so the
//! old task ends before the new one starts. A drained agent retains its task, but gets no new one.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::job_file::JobId;
use api::jobs::WaitReason;

use super::service::RolloutProgress;
use crate::core::Jobs;
use crate::core::answers::Wait;
use crate::core::placement::{AgentPost, Roster};
use crate::core::store::{Attempt, InstanceEnd, JobVersion, StopCause, TaskKey, Wanted};
use crate::limits::ROOM_DELAY;

/// The meaning of a post for an update.
#[derive(Clone, Copy, PartialEq)]
enum PostState {
    /// The task of the wanted version has been ready for long enough, or has finished its work.
    Settled,
    /// The agent runs another version.
    Outdated,
    /// The task is starting, stopping or missing, or nothing is known about it.
    Changing,
    /// The agent no longer meets the constraints.
    Surplus,
    /// The agent is drained, or has never had room. It must not hold up the update of the others.
    Skipped,
}

impl Jobs {
    /// Returns the version for new tasks: the stable one while an update waits or has failed.
    fn version_for_posts(&self, name: &JobId) -> &Arc<JobVersion> {
        let job = &self.tables.jobs[name];
        self.tables
            .fallback(name)
            .filter(|_| job.is_overdue() || !job.released)
            .unwrap_or_else(|| self.current(name))
    }

    /// Derives the posts of a job again. An agent retains its position, which carries its record of failures.
    pub(super) fn update_roster(&mut self, name: &JobId) {
        let previous = self.rosters.remove(name).unwrap_or_default();
        if !self.current(name).spec.every_agent || !self.is_active(name) {
            return;
        }
        let version = self.version_for_posts(name).clone();
        let mut open = self.sites().matching_agents(&version.spec);
        let mut roster = self.filled_posts(name);
        for task in self.tasks(name) {
            open.remove(&task.agent_id);
        }
        let mut remembered = Roster::new();
        for (position, agent_id) in self.last_agents(name, version.template) {
            remembered.insert(position, AgentPost { agent_id, task: None, was_filled: true });
        }
        remembered.extend(previous);
        for (position, post) in &remembered {
            if !roster.contains_key(position) && open.remove(&post.agent_id) {
                roster.insert(*position, AgentPost { task: None, ..post.clone() });
            }
        }
        let mut position = 0;
        for agent_id in open {
            while roster.contains_key(&position)
                || (self.queue.awaits_agents(self.now) && remembered.contains_key(&position))
            {
                position += 1;
            }
            self.forget_failures(name, version.template, position);
            roster.insert(position, AgentPost { agent_id, task: None, was_filled: false });
        }
        self.rosters.insert(name.clone(), roster);
    }

    /// Returns the posts that have a task. Stops the duplicates that a recovery may have adopted.
    fn filled_posts(&mut self, name: &JobId) -> Roster {
        let mut roster = Roster::new();
        let mut agents = BTreeSet::new();
        for key in self.tables.tasks.keys_of(name) {
            let task = &self.tables.tasks[&key];
            if roster.contains_key(&task.position) || !agents.insert(task.agent_id.clone()) {
                self.stop_task(&key, StopCause::Duplicate);
            } else {
                let post = AgentPost { agent_id: task.agent_id.clone(), task: Some(key), was_filled: true };
                roster.insert(task.position, post);
            }
        }
        roster
    }

    fn state_of_task(&self, version: &JobVersion, task: &Attempt) -> PostState {
        let is_connected = self.agent(&task.agent_id).is_some_and(|agent| agent.connected);
        if task.is_stopping() || !task.confirmed || !is_connected {
            PostState::Changing
        } else if !self.sites().meets_constraints(&version.spec, &task.agent_id) {
            PostState::Surplus
        } else if task.template == version.template && self.is_settled(&version.spec, task) {
            PostState::Settled
        } else if !self.fleet.accepts_tasks(&task.agent_id) {
            PostState::Skipped
        } else if task.template == version.template {
            PostState::Changing
        } else {
            PostState::Outdated
        }
    }

    /// Returns the state of each post, in the order of the roster.
    fn post_states(&self, name: &JobId, version: &JobVersion) -> Vec<PostState> {
        let finished = self.ended_positions(name, version.template, InstanceEnd::Finished);
        let lacks_room = self.waiting_since(name).is_some_and(|since| since + ROOM_DELAY <= self.now);
        let states = self.rosters[name].iter().map(|(position, post)| match &post.task {
            Some(key) => self.state_of_task(version, &self.tables.tasks[key]),
            None if finished.contains(position) => PostState::Settled,
            None if lacks_room && !post.was_filled => PostState::Skipped,
            None => PostState::Changing,
        });
        states.collect()
    }

    pub(super) fn progress_of_posts(&self, name: &JobId) -> RolloutProgress {
        let mut states = self.post_states(name, self.current(name));
        states.retain(|state| *state != PostState::Skipped);
        let settled = states.iter().filter(|state| **state == PostState::Settled).count();
        RolloutProgress { settled, goal: states.len(), is_complete: settled > 0 && settled == states.len() }
    }

    /// Returns the tasks that make way for a version now.
    fn tasks_to_replace(&self, name: &JobId, version: &JobVersion) -> Vec<TaskKey> {
        let states = self.post_states(name, version);
        let changing = states.iter().filter(|state| **state == PostState::Changing).count();
        let min_ready = version.spec.update.min_healthy.as_ref().map(|min| min.at_least(states.len()));
        let at_once = min_ready.map_or(1, |min| states.len().saturating_sub(min).max(1));
        let mut allowed = at_once.saturating_sub(changing);
        let is_updating = version.template == self.current(name).template;
        // A mistake in the constraints must not end all tasks.
        let has_proven_itself = changing == 0 && states.contains(&PostState::Settled);
        let mut replaced = Vec::new();
        for (post, state) in self.rosters[name].values().zip(&states) {
            let Some(key) = &post.task else { continue };
            let task = &self.tables.tasks[key];
            let is_replaced = match state {
                PostState::Surplus => has_proven_itself || task.template == version.template,
                PostState::Outdated => !task.is_serving() || (is_updating && allowed > 0),
                PostState::Settled | PostState::Changing | PostState::Skipped => false,
            };
            if is_replaced {
                allowed = allowed.saturating_sub(1);
                replaced.push(key.clone());
            }
        }
        replaced
    }

    pub(super) fn review_posts(&mut self, name: &JobId) -> Option<Wanted> {
        if !self.tables.jobs[name].released && self.tables.fallback(name).is_none() {
            return None;
        }
        let version = self.version_for_posts(name).clone();
        for key in self.tasks_to_replace(name, &version) {
            self.stop_instance(&key);
        }
        let idle = self.idle_positions(name, version.template);
        let vacant = self.rosters[name]
            .iter()
            .filter(|(position, post)| post.task.is_none() && !idle.contains(position));
        let positions: protocol::Ranges =
            vacant.map(|(position, _)| (u64::from(*position), u64::from(*position))).collect();
        Some(Wanted { count: positions.count() as usize, positions, version })
    }

    pub(super) fn explain_posts(&self, name: &JobId) -> Option<Wait> {
        let spec = &self.current(name).spec;
        let mut posts = self.rosters.get(name)?.values();
        let has_agent = posts.any(|post| self.sites().meets_constraints(spec, &post.agent_id));
        (!has_agent)
            .then(|| Wait::new(WaitReason::NoAgents, "waits for an active agent that meets its constraints"))
    }

    pub(in crate::core) fn check_posts(&self) {
        for name in self.rosters.keys() {
            let mut agents = BTreeSet::new();
            for task in self.tasks(name).filter(|task| !task.is_stopping() && !self.stale.contains(name)) {
                assert!(agents.insert(&task.agent_id), "{name} must have one task on {}", task.agent_id);
            }
        }
    }
}
