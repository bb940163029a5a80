//! Explains why a framework gets no offers, or none that are large enough.
//!
//! Each agent has one cause: the first that prevents an offer. When that is removed, another one may be next. Agents with the same
//! cause are counted together.

mod obstacle;
mod sampler;
mod sentences;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use access::{ActionKind, Subject, Visibility};
use libactor::Time;
use protocol::{AgentId, FrameworkId, Resources, Role, TaskId};

use super::agents::Agent;
use super::frameworks::Framework;
use super::{Master, RejectionKind};
use obstacle::{Obstacle, OfferQuery};
pub(super) use sampler::Sampler;

/// Maximum number of explanations in an answer.
const MAX_EXPLANATIONS: usize = 20;
/// Maximum number of agents that are checked for all explanations of an answer, unless the first one needs more.
const MAX_CHECKS: usize = 50_000;
/// Maximum number of agents that are named for a cause, and of frameworks that are named for their offers.
const MAX_EXAMPLES: usize = 10;

/// A question about offers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Question {
    /// ID or name of a framework, name of a role, or ID of a task.
    pub about: String,
    /// One role of the framework. Absent: all of them.
    pub role: Option<Role>,
    /// Resources that one offer must contain. Empty: any offer is enough.
    pub needed: Resources,
}

/// Why a framework gets no offers for a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    pub framework_id: FrameworkId,
    pub framework_name: String,
    pub role: Role,
    /// Sorted by the number of agents, largest first.
    pub causes: Vec<Cause>,
}

impl Explanation {
    fn new(framework: &Framework, role: Role, causes: Vec<Cause>) -> Self {
        Self { framework_id: framework.id.clone(), framework_name: framework.info.name.clone(), role, causes }
    }
}

/// Something that prevents offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    /// A name for programs, such as `FILTERED`.
    pub kind: &'static str,
    /// A sentence for people, with what can be done.
    pub text: String,
    /// The longest time for which a filter still holds, or for which an offer has been held.
    pub seconds: Option<u64>,
    /// Number of agents. Zero if the cause is not about agents.
    pub agents: usize,
    /// Some of these agents.
    pub examples: Vec<AgentId>,
}

impl Cause {
    fn new(kind: &'static str, text: impl Into<String>) -> Self {
        Self { kind, text: text.into(), seconds: None, agents: 0, examples: Vec::new() }
    }
}

impl Master {
    /// Answers a question about offers.
    ///
    /// # Errors
    /// Nothing that the subject may see has this name.
    pub(super) fn explain(
        &self,
        now: Time,
        subject: &Subject,
        question: &Question,
    ) -> Result<Vec<Explanation>, (RejectionKind, String)> {
        let about = question.about.as_str();
        let visibility = Visibility::new(&self.policy, subject);
        // Every team can have jobs in the role `*`. Their scheduler has no principal, and shows its ID to their owners.
        let is_public = |framework: &Framework| {
            framework.id.as_str() == about
                && framework.info.principal.is_none()
                && question.role.as_ref().is_some_and(Role::is_default)
                && !self.policy.has_acls_for(ActionKind::ViewFramework)
        };
        let visible =
            self.frameworks().values().filter(|one| visibility.framework(&one.info) || is_public(one));
        let visible: Vec<&Framework> = visible.collect();
        let is_named = |framework: &Framework| framework.id.as_str() == about || framework.info.name == about;
        let is_framework = visible.iter().any(|framework| is_named(framework));
        let role = Role::from(about);
        let mut clients: Vec<(&Framework, &Role)> = Vec::new();
        for &framework in &visible {
            match &question.role {
                _ if !is_framework => {
                    clients.extend(framework.info.roles.get(&role).map(|role| (framework, role)))
                }
                _ if !is_named(framework) => {}
                Some(role) => clients.push((framework, role)),
                None => clients.extend(framework.info.roles.iter().map(|role| (framework, role))),
            }
        }
        let most = (MAX_CHECKS / self.agents().len().max(1)).clamp(1, MAX_EXPLANATIONS);
        let mut explanations = Vec::new();
        for (number, &(framework, role)) in clients.iter().enumerate().take(most + 1) {
            let causes = if number < most {
                self.causes(&visibility, &OfferQuery { now, framework, role, needed: &question.needed })
            } else {
                let more = clients.len() - most - 1;
                vec![Cause::new(
                    "OMITTED",
                    format!("This and {more} more are omitted. Ask for one framework and role."),
                )]
            };
            explanations.push(Explanation::new(framework, role.clone(), causes));
        }
        if clients.is_empty() {
            let task_id = TaskId::from(about);
            let tasks = self
                .frameworks()
                .values()
                .filter_map(|framework| self.explain_task(&visibility, framework, &task_id));
            explanations.extend(tasks.take(MAX_EXPLANATIONS));
        }
        if explanations.is_empty() {
            let reason = format!("No framework, subscribed role or task has the name '{about}'");
            return Err((RejectionKind::Invalid, reason));
        }
        Ok(explanations)
    }

    fn causes(&self, visibility: &Visibility, query: &OfferQuery<'_>) -> Vec<Cause> {
        let cause = |obstacle: &Obstacle| {
            Cause::new(obstacle.kind(), self.sentence(visibility, query.role, obstacle))
        };
        if let Some((obstacle, seconds)) = self.obstacle_in_framework(query) {
            return vec![Cause { seconds, ..cause(&obstacle) }];
        }
        let agents: Vec<&Agent> = self.agents().values().collect();
        let mut obstacles = self.obstacles(query, &agents);
        for (agent, (obstacle, _)) in agents.iter().zip(&mut obstacles) {
            if let Obstacle::InUse(names, user) = obstacle {
                *user = self.largest_user(agent, names.first().map_or("cpus", |name| name));
            }
        }
        merge_small_holders(&mut obstacles);
        let mut causes: BTreeMap<Obstacle, Cause> = BTreeMap::new();
        for (agent, (obstacle, seconds)) in agents.into_iter().zip(obstacles) {
            let cause = causes.entry(obstacle).or_insert_with_key(cause);
            cause.seconds = cause.seconds.max(seconds);
            cause.agents += 1;
            if cause.examples.len() < MAX_EXAMPLES {
                cause.examples.push(agent.id.clone());
            }
        }
        let mut causes: Vec<Cause> = causes.into_values().collect();
        causes.sort_by_key(|cause| Reverse(cause.agents));
        causes
    }

    /// Returns the framework whose tasks and executors use most of a scalar resource on an agent.
    fn largest_user(&self, agent: &Agent, name: &str) -> Option<FrameworkId> {
        let mut used = BTreeMap::<FrameworkId, u64>::new();
        for ((id, _), resources) in self.allocator.allocated(&agent.id) {
            *used.entry(id).or_default() += resources.scalar(name).millis();
        }
        for offer in agent.offers.iter().filter_map(|id| self.offers.get(id)) {
            let amount = used.entry(offer.framework_id.clone()).or_default();
            *amount = amount.saturating_sub(offer.resources.scalar(name).millis());
        }
        used.into_iter().filter(|(_, amount)| *amount > 0).max_by_key(|(_, amount)| *amount).map(|(id, _)| id)
    }

    /// Explains the state of a task that is active, unreachable or completed.
    fn explain_task(
        &self,
        visibility: &Visibility,
        framework: &Framework,
        task_id: &TaskId,
    ) -> Option<Explanation> {
        let record = framework.tasks.get(task_id).or_else(|| framework.unreachable.get(task_id));
        let task = record.map(|record| &record.task).or_else(|| framework.completed.get(task_id))?;
        if !visibility.task(&framework.info, task) {
            return None;
        }
        let reason = match record {
            Some(record) if record.preemption.is_some() && record.uses_resources() => {
                "It is being preempted for a framework with a higher priority."
            }
            _ => task.statuses.last().and_then(|status| status.message.as_deref()).unwrap_or_default(),
        };
        let text = format!("The task is {} on agent {}. {reason}", task.state, task.agent_id);
        let role = record
            .map(|record| record.role.clone())
            .or_else(|| task.allocated_to.clone())
            .unwrap_or_default();
        Some(Explanation::new(framework, role, vec![Cause::new("TASK_STATE", text.trim_end())]))
    }
}

/// Leaves only the frameworks that hold the most agents named, so that the answer stays short.
fn merge_small_holders(obstacles: &mut [(Obstacle, Option<u64>)]) {
    let mut counts: BTreeMap<FrameworkId, usize> = BTreeMap::new();
    for (obstacle, _) in &*obstacles {
        if let Obstacle::OfferedTo(Some(holder)) | Obstacle::InUse(_, Some(holder)) = obstacle {
            *counts.entry(holder.clone()).or_default() += 1;
        }
    }
    let mut named: Vec<_> = counts.into_iter().collect();
    named.sort_by_key(|(_, count)| Reverse(*count));
    named.truncate(MAX_EXAMPLES);
    for (obstacle, _) in obstacles {
        if let Obstacle::OfferedTo(holder) | Obstacle::InUse(_, holder) = obstacle {
            holder.take_if(|holder| named.iter().all(|(id, _)| id != holder));
        }
    }
}
