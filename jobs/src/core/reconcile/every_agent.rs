//! Services with one task on every agent. Each matching agent has a *post*: a position that only this agent can fill.
//!
//! The posts are derived from the tasks and the agents, and are not stored. An update replaces a task in place, so the
//! old task ends before the new one starts. A drained agent retains its task, but gets no new one.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::jobs::WaitReason;

use super::JobView;
use super::plan::{Plan, PlanStep};
use super::rollout::RolloutProgress;
use crate::core::answers::Wait;
use crate::core::attempts::instance_key;
use crate::core::placement::{AgentPost, Roster};
use crate::core::store::{Attempt, InstanceEnd, JobVersion, StopCause, Wanted};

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

impl JobView<'_> {
    /// Returns the version for new tasks: the stable one while an update waits or has failed.
    fn version_for_posts(&self) -> &Arc<JobVersion> {
        self.fallback().filter(|_| self.record.is_overdue() || !self.record.released).unwrap_or(self.version)
    }

    /// Derives the posts of a job again. An agent retains its position, which carries its record of failures.
    pub(in crate::core) fn plan_roster(&self) -> Plan {
        if !self.spec.is_on_every_agent() || !self.record.is_active() {
            return Plan::from_iter(self.roster.map(|_| PlanStep::SetRoster(None)));
        }
        let version = self.version_for_posts();
        let mut plan = Plan::default();
        let mut open = self.sites.matching_agents(&version.spec);
        let mut roster = self.filled_posts(&mut plan);
        for task in self.attempts() {
            open.remove(&task.agent_id);
        }
        let mut remembered = Roster::new();
        for (position, agent_id) in self.last_agents(version.template) {
            remembered.insert(position, AgentPost { agent_id, task: None, was_filled: true });
        }
        remembered.extend(self.roster.cloned().unwrap_or_default());
        for (position, post) in &remembered {
            if !roster.contains_key(position) && open.remove(&post.agent_id) {
                roster.insert(*position, AgentPost { task: None, ..post.clone() });
            }
        }
        let mut position = 0;
        for agent_id in open {
            while roster.contains_key(&position) || (self.awaits_agents && remembered.contains_key(&position))
            {
                position += 1;
            }
            let key = instance_key(version.template, position);
            plan.steps
                .extend(self.record.retries.contains_key(&key).then_some(PlanStep::ForgetFailures(key)));
            roster.insert(position, AgentPost { agent_id, task: None, was_filled: false });
        }
        plan.steps.push(PlanStep::SetRoster(Some(roster)));
        plan
    }

    /// Returns the posts that have a task. Stops the duplicates that a recovery may have adopted.
    fn filled_posts(&self, plan: &mut Plan) -> Roster {
        let mut roster = Roster::new();
        let mut agents = BTreeSet::new();
        for (key, task) in self.tables.tasks.of(self.name) {
            if roster.contains_key(&task.position) || !agents.insert(task.agent_id.clone()) {
                plan.steps.push(PlanStep::Stop(key.clone(), StopCause::Duplicate));
            } else {
                let post =
                    AgentPost { agent_id: task.agent_id.clone(), task: Some(key.clone()), was_filled: true };
                roster.insert(task.position, post);
            }
        }
        roster
    }

    fn state_of_task(&self, version: &JobVersion, task: &Attempt) -> PostState {
        let is_connected = self.sites.fleet.is_connected(&task.agent_id);
        if task.is_stopping() || !task.confirmed || !is_connected {
            PostState::Changing
        } else if !self.sites.meets_constraints(&version.spec, &task.agent_id) {
            PostState::Surplus
        } else if task.template == version.template && self.is_settled(&version.spec, task) {
            PostState::Settled
        } else if !self.sites.fleet.accepts_tasks(&task.agent_id) {
            PostState::Skipped
        } else if task.template == version.template {
            PostState::Changing
        } else {
            PostState::Outdated
        }
    }

    /// Returns the state of each post, in the order of the roster.
    fn post_states(&self, version: &JobVersion) -> Vec<PostState> {
        let finished = self.ended_positions(version.template, InstanceEnd::Finished);
        let lacks_room = self.lacks_room();
        let states = self.roster.into_iter().flatten().map(|(position, post)| match &post.task {
            Some(key) => self.state_of_task(version, &self.tables.tasks[key]),
            None if finished.contains(position) => PostState::Settled,
            None if lacks_room && !post.was_filled => PostState::Skipped,
            None => PostState::Changing,
        });
        states.collect()
    }

    pub(super) fn progress_of_posts(&self) -> RolloutProgress {
        let mut states = self.post_states(self.version);
        states.retain(|state| *state != PostState::Skipped);
        let settled = states.iter().filter(|state| **state == PostState::Settled).count();
        RolloutProgress { settled, goal: states.len(), is_complete: settled > 0 && settled == states.len() }
    }

    /// Stops the tasks that make way for a version now.
    fn plan_replacements(&self, version: &JobVersion) -> Plan {
        let states = self.post_states(version);
        let changing = states.iter().filter(|state| **state == PostState::Changing).count();
        let min_healthy = version.spec.service().and_then(|service| service.update.min_healthy.as_ref());
        let min_ready = min_healthy.map(|min| min.at_least(states.len()));
        let at_once = min_ready.map_or(1, |min| states.len().saturating_sub(min).max(1));
        let mut allowed = at_once.saturating_sub(changing);
        let is_updating = version.template == self.version.template;
        // A mistake in the constraints must not end all tasks.
        let has_proven_itself = changing == 0 && states.contains(&PostState::Settled);
        let mut plan = Plan::default();
        for ((_, post), state) in self.roster.into_iter().flatten().zip(&states) {
            let Some(key) = &post.task else { continue };
            let task = &self.tables.tasks[key];
            let is_replaced = match state {
                PostState::Surplus => has_proven_itself || task.template == version.template,
                PostState::Outdated => !task.is_serving() || (is_updating && allowed > 0),
                PostState::Settled | PostState::Changing | PostState::Skipped => false,
            };
            if is_replaced {
                allowed = allowed.saturating_sub(1);
                let cause = if *state == PostState::Surplus { StopCause::Surplus } else { StopCause::Update };
                plan.steps.push(PlanStep::Stop(key.clone(), cause));
            }
        }
        plan
    }

    pub(super) fn plan_posts(&self, roster: &Roster) -> Plan {
        if !self.record.released && self.fallback().is_none() {
            return Plan::default();
        }
        let version = self.version_for_posts().clone();
        let mut plan = self.plan_replacements(&version);
        let idle = self.idle_positions(version.template);
        let vacant = roster.iter().filter(|(position, post)| post.task.is_none() && !idle.contains(position));
        let positions: protocol::Ranges =
            vacant.map(|(position, _)| (u64::from(*position), u64::from(*position))).collect();
        plan.wanted = Some(Wanted { count: positions.count() as usize, positions, version });
        plan
    }

    pub(in crate::core) fn explain_posts(&self) -> Option<Wait> {
        let mut posts = self.roster?.values();
        let has_agent = posts.any(|post| self.sites.meets_constraints(self.spec, &post.agent_id));
        (!has_agent)
            .then(|| Wait::new(WaitReason::NoAgents, "waits for an active agent that meets its constraints"))
    }
}
