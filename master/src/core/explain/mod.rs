//! Explains why a framework gets no offers, or none that are large enough.
//!
//! Each agent has one cause: the first that prevents an offer. When that is removed, another one may be next. Agents with the same
//! cause are counted together.

mod obstacle;
mod sampler;
mod sentences;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use access::{AccessPolicy, ActionKind, Subject, Visibility};
use allocator::{Allocator, AllocatorConfig};
use api::explain::{OfferExplanation, OfferObstacle};
use libactor::Time;
use protocol::{FrameworkId, Resources, Role, TaskId};

use super::agents::Agent;
use super::frameworks::Framework;
use super::{Agents, Frameworks, Gangs, Master, Offers, Pace, RejectionKind};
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

fn explanation(framework: &Framework, role: Role, causes: Vec<OfferObstacle>) -> OfferExplanation {
    OfferExplanation {
        framework_id: framework.id.clone(),
        framework_name: framework.info.name.clone(),
        role,
        causes,
    }
}

/// Returns a cause that names no agents.
fn general_cause(code: &str, text: impl Into<String>) -> OfferObstacle {
    OfferObstacle {
        cause: code.to_owned(),
        text: text.into(),
        seconds: None,
        agents: 0,
        examples: Vec::new(),
    }
}

/// Reads the facts that decide about offers.
pub(super) struct OfferExplainer<'a> {
    config: &'a AllocatorConfig,
    policy: &'a AccessPolicy,
    registry: &'a registry::State,
    agents: &'a Agents,
    frameworks: &'a Frameworks,
    offers: &'a Offers,
    pace: &'a Pace,
    gangs: &'a Gangs,
    allocator: &'a dyn Allocator,
}

impl Master {
    pub(super) fn explainer(&self) -> OfferExplainer<'_> {
        let Self { registry, agents, frameworks, offers, pace, gangs, .. } = self;
        let config = &self.config.allocator;
        let policy = self.permissions.policy();
        let allocator = &*self.allocator;
        OfferExplainer { config, policy, registry, agents, frameworks, offers, pace, gangs, allocator }
    }
}

impl OfferExplainer<'_> {
    /// Answers a question about offers.
    ///
    /// # Errors
    /// Nothing that the subject may see has this name.
    pub(super) fn explain(
        &self,
        now: Time,
        subject: &Subject,
        question: &Question,
    ) -> Result<Vec<OfferExplanation>, (RejectionKind, String)> {
        let about = question.about.as_str();
        let visibility = Visibility::new(self.policy, subject);
        // Every team can have jobs in the role `*`. Their scheduler has no principal, and shows its ID to their owners.
        let is_public = |framework: &Framework| {
            framework.id.as_str() == about
                && framework.info.principal.is_none()
                && question.role.as_ref().is_some_and(Role::is_default)
                && !self.policy.has_acls_for(ActionKind::ViewFramework)
        };
        let visible =
            self.frameworks.all().values().filter(|one| visibility.framework(&one.info) || is_public(one));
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
        let most = (MAX_CHECKS / self.agents.registered().len().max(1)).clamp(1, MAX_EXPLANATIONS);
        let mut explanations = Vec::new();
        for (number, &(framework, role)) in clients.iter().enumerate().take(most + 1) {
            let causes = if number < most {
                self.causes(&visibility, &OfferQuery { now, framework, role, needed: &question.needed })
            } else {
                let more = clients.len() - most - 1;
                vec![general_cause(
                    "OMITTED",
                    format!("This and {more} more are omitted. Ask for one framework and role."),
                )]
            };
            explanations.push(explanation(framework, role.clone(), causes));
        }
        if clients.is_empty() {
            let task_id = TaskId::from(about);
            let tasks = self
                .frameworks
                .all()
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

    fn causes(&self, visibility: &Visibility, query: &OfferQuery<'_>) -> Vec<OfferObstacle> {
        let cause = |obstacle: &Obstacle| {
            general_cause(obstacle.kind(), self.sentence(visibility, query.role, obstacle))
        };
        if let Some((obstacle, seconds)) = self.obstacle_in_framework(query) {
            return vec![OfferObstacle { seconds, ..cause(&obstacle) }];
        }
        let agents: Vec<&Agent> = self.agents.registered().values().collect();
        let mut obstacles = self.obstacles(query, &agents);
        for (agent, (obstacle, _)) in agents.iter().zip(&mut obstacles) {
            if let Obstacle::InUse(names, user) = obstacle {
                *user = self.largest_user(agent, names.first().map_or("cpus", |name| name));
            }
        }
        merge_small_holders(&mut obstacles);
        let mut causes: BTreeMap<Obstacle, OfferObstacle> = BTreeMap::new();
        for (agent, (obstacle, seconds)) in agents.into_iter().zip(obstacles) {
            let cause = causes.entry(obstacle).or_insert_with_key(cause);
            cause.seconds = cause.seconds.max(seconds);
            cause.agents += 1;
            if cause.examples.len() < MAX_EXAMPLES {
                cause.examples.push(agent.id.clone());
            }
        }
        let mut causes: Vec<OfferObstacle> = causes.into_values().collect();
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
    ) -> Option<OfferExplanation> {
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
        Some(explanation(framework, role, vec![general_cause("TASK_STATE", text.trim_end())]))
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
