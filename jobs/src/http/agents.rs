//! The scheduler's findings about agents: conditions, outages, the demand, and the services that drains wait for.

use std::collections::BTreeSet;

use access::{Action, ActionKind, decide};
use api::jobs::{AgentNotices, MoveNotice, QuarantineNotice};
use api::scaling::AgentDemand;
use protocol::AgentId;

use super::Caller;
use crate::core::{Refusal, views};
use crate::time::seconds;

impl Caller<'_> {
    pub(super) fn agent_notices(&self) -> AgentNotices {
        let mut notices = AgentNotices {
            conditions: views::host_conditions(self.jobs),
            outages: views::outages(self.jobs, &|name| self.is_visible(name)),
            ..AgentNotices::default()
        };
        for (id, quarantine) in self.jobs.tables().quarantines() {
            let mut reason = "launches keep failing".to_owned();
            if self.subject.is_admin() || self.is_visible(&quarantine.job) {
                reason += &format!(", last for {}: {}", quarantine.job, quarantine.message);
            }
            notices.quarantines.push(QuarantineNotice {
                agent_id: id.clone(),
                reason,
                until: seconds(quarantine.until),
            });
        }
        for name in self.jobs.moving_services() {
            let job = self.jobs.job(name);
            let message = if !self.is_visible(name) {
                "moving a service of another team".to_owned()
            } else if self.jobs.tasks(name).any(|task| job.awaits_peers(task)) {
                format!("stopping {name} once its other instances are ready")
            } else if let Some(wait) = self.jobs.explainer().why_waiting(name) {
                format!("moving {name}: {}", wait.message)
            } else {
                format!("moving {name}")
            };
            let moving = self.jobs.tasks(name).filter(|task| job.must_move(task) || job.awaits_peers(task));
            for id in moving.map(|task| &task.agent_id).collect::<BTreeSet<_>>() {
                notices.moves.push(MoveNotice { agent_id: id.clone(), message: message.clone() });
            }
        }
        notices
    }

    pub(super) fn agent_demand(&self) -> Result<AgentDemand, Refusal> {
        let decision = decide(self.policy, &self.subject, &Action::all(ActionKind::DrainAgent));
        if !decision.allowed {
            return Err(Refusal::Forbidden(decision.rejection(&self.subject)));
        }
        let mut demand = self.jobs.agent_demand();
        for need in &mut demand.needs {
            need.job.take_if(|name| !self.is_visible(name));
        }
        Ok(demand)
    }

    pub(super) fn lift_quarantine(&mut self, id: &AgentId) -> Result<AgentNotices, Refusal> {
        let decision = decide(self.policy, &self.subject, &Action::all(ActionKind::ReactivateAgent));
        if !decision.allowed {
            return Err(Refusal::Forbidden(decision.rejection(&self.subject)));
        }
        self.jobs.lift_quarantine(id);
        Ok(self.agent_notices())
    }
}
