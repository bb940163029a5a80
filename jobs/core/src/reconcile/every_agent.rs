//! Services with one task on every agent. Each matching agent has a *post*: a position that only this agent can fill.
//!
//! The posts are derived from the tasks and the agents, and are not stored. An update replaces a task in place, so the
//! old task ends before the new one starts. A drained agent retains its task, but gets no new one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::jobs::WaitReason;
use protocol::AgentId;

use super::JobView;
use super::plan::{Plan, PlanStep};
use super::rollout::RolloutProgress;
use crate::answers::Wait;
use crate::attempts::instance_key;
use crate::placement::{AgentPost, Roster, RosterChange};
use crate::store::{
    Attempt, InstanceEnd, JobVersion, StopCause, TaskKey, Wanted, each_position, free_positions, only,
};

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

/// New posts, with the steps that they need.
struct RosterDraft {
    plan: Plan,
    change: RosterChange,
}

impl JobView<'_> {
    /// Returns the version for new tasks: the stable one while an update waits or has failed.
    fn version_for_posts(&self) -> &Arc<JobVersion> {
        self.fallback().filter(|_| self.record.is_overdue() || !self.record.released).unwrap_or(self.version)
    }

    /// Derives the posts that may have changed. An agent retains its position, which carries its record of failures.
    pub(crate) fn plan_roster(&self) -> Plan {
        if !self.spec.is_on_every_agent() || !self.record.is_active() {
            return Plan::from_iter(self.roster.map(|_| PlanStep::RemoveRoster));
        }
        let empty = Roster::default();
        let roster = self.roster.unwrap_or(&empty);
        let mut draft = roster
            .changed_agents(self.version_for_posts().number)
            .map(|agents| self.draft_posts(roster, agents.clone(), self.tasks_on(agents)))
            .filter(|draft| !draft.change.has_duplicates)
            .unwrap_or_else(|| self.draft_all_posts(roster));
        draft.plan.steps.push(PlanStep::ChangeRoster(draft.change));
        draft.plan
    }

    /// Returns the job's tasks on some agents, the oldest first.
    fn tasks_on(&self, agents: &BTreeSet<AgentId>) -> Vec<&TaskKey> {
        let tasks = agents.iter().flat_map(|id| self.sites.fleet.tasks_on(id));
        let mut own: Vec<&TaskKey> = tasks.filter(|key| key.job == *self.name).collect();
        own.sort();
        own
    }

    fn draft_all_posts(&self, roster: &Roster) -> RosterDraft {
        let mut agents = self.sites.matching_agents(&self.version_for_posts().spec);
        agents.extend(roster.posts().values().map(|post| post.agent_id.clone()));
        self.draft_posts(roster, agents, self.tables.tasks.of(self.name).map(|(key, _)| key).collect())
    }

    /// Replaces the posts of some agents, given the tasks on them. Stops the duplicates that a recovery may have adopted.
    fn draft_posts(&self, roster: &Roster, agents: BTreeSet<AgentId>, tasks: Vec<&TaskKey>) -> RosterDraft {
        let version = self.version_for_posts();
        self.sites.fleet.count_steps(agents.len());
        let is_matching = |id: &AgentId| self.sites.meets_constraints(&version.spec, id);
        let others = roster.used_beside(&agents);
        let mut plan = Plan::default();
        let mut posts = BTreeMap::new();
        let is_free = |posts: &BTreeMap<u32, AgentPost>, position: u32| {
            !posts.contains_key(&position) && !others.contains(&only(position))
        };
        let mut open: BTreeSet<&AgentId> =
            agents.iter().filter(|id| self.sites.fleet.accepts_tasks(id) && is_matching(id)).collect();
        let mut filled = BTreeSet::new();
        for key in tasks {
            let task = &self.tables.tasks[key];
            open.remove(&task.agent_id);
            if !is_free(&posts, task.position) || !filled.insert(&task.agent_id) {
                plan.steps.push(PlanStep::Stop(key.clone(), StopCause::Duplicate));
                continue;
            }
            let post = AgentPost {
                agent_id: task.agent_id.clone(),
                task: Some(key.clone()),
                was_filled: true,
                is_matching: is_matching(&task.agent_id),
            };
            posts.insert(task.position, post);
        }
        let has_duplicates = !plan.steps.is_empty();

        let vacancy =
            |agent_id, was_filled| AgentPost { agent_id, task: None, was_filled, is_matching: true };
        let mut remembered = BTreeMap::new();
        for (position, agent_id) in self.last_agents(version.template) {
            remembered.insert(position, vacancy(agent_id, true));
        }
        for position in agents.iter().filter_map(|id| roster.position_of(id)) {
            let old = &roster.posts()[&position];
            remembered.insert(position, vacancy(old.agent_id.clone(), old.was_filled));
        }
        for (position, post) in &remembered {
            if is_free(&posts, *position) && open.remove(&post.agent_id) {
                posts.insert(*position, post.clone());
            }
        }

        let mut unused = free_positions(u32::MAX, posts.keys().copied());
        unused.subtract(&others);
        let is_awaited = |position: &u32| self.awaits_agents && remembered.contains_key(position);
        let positions = each_position(&unused).filter(|position| !is_awaited(position));
        for (agent_id, position) in open.into_iter().zip(positions) {
            let key = instance_key(version.template, position);
            plan.steps
                .extend(self.record.retries.contains_key(&key).then_some(PlanStep::ForgetFailures(key)));
            posts.insert(position, vacancy(agent_id.clone(), false));
        }
        RosterDraft { plan, change: RosterChange { version: version.number, agents, posts, has_duplicates } }
    }

    /// Asserts that the changes of single agents have given each agent the post that a visit of all agents gives it.
    pub(crate) fn check_roster(&self) {
        let Some(roster) = self.roster else { return };
        if roster.changed_agents(self.version_for_posts().number).is_none() {
            return;
        }
        let by_agent = |posts: &BTreeMap<u32, AgentPost>| -> BTreeMap<_, _> {
            posts
                .values()
                .map(|post| (post.agent_id.clone(), (post.task.clone(), post.is_matching)))
                .collect()
        };
        let whole = self.draft_all_posts(roster).change;
        assert_eq!(by_agent(roster.posts()), by_agent(&whole.posts), "{} must have current posts", self.name);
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
        let states =
            self.roster.into_iter().flat_map(Roster::posts).map(|(position, post)| match &post.task {
                Some(key) => self.state_of_task(version, self.tables.tasks.visit(key)),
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
        for ((_, post), state) in self.roster.into_iter().flat_map(Roster::posts).zip(&states) {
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

    /// Stops the tasks on agents that no longer meet the constraints. All tasks must have the template of this version.
    fn plan_surplus(&self, roster: &Roster, version: &JobVersion) -> Plan {
        let tasks = roster.mismatched().filter_map(|post| post.task.as_ref());
        let surplus = tasks
            .filter(|key| self.state_of_task(version, self.tables.tasks.visit(key)) == PostState::Surplus);
        surplus.map(|key| PlanStep::Stop(key.clone(), StopCause::Surplus)).collect()
    }

    pub(super) fn plan_posts(&self, roster: &Roster) -> Plan {
        if !self.record.released && self.fallback().is_none() {
            return Plan::default();
        }
        let version = self.version_for_posts().clone();
        let mut plan = if self.has_other_templates(version.template) {
            self.plan_replacements(&version)
        } else {
            self.plan_surplus(roster, &version)
        };
        let idle = self.idle_positions(version.template);
        let mut positions = roster.vacant().clone();
        positions.subtract(&idle.into_iter().map(|position| (position.into(), position.into())).collect());
        plan.wanted = Some(Wanted { count: positions.count() as usize, positions, version });
        plan
    }

    pub(crate) fn explain_posts(&self) -> Option<Wait> {
        let mut posts = self.roster?.posts().values();
        let has_agent = posts.any(|post| self.sites.meets_constraints(self.spec, &post.agent_id));
        (!has_agent)
            .then(|| Wait::new(WaitReason::NoAgents, "waits for an active host that meets its constraints"))
    }
}
