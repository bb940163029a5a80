//! Draining of agents.
//!
//! ```text
//!   DRAIN_AGENT ── DrainAgent ──► DRAINING: the agent is not offered, and kills its tasks
//!                                    │ it is connected, and every termination is acknowledged
//!                                    ▼ MarkAgentDrained
//!                                 DRAINED ── requested with mark_gone ── MarkAgentGone ──► GONE
//!                                    │
//!   REACTIVATE_AGENT                 └── ReactivateAgent ──► offered as before
//! ```
//! The agent learns of its drain again whenever it registers. One that is disconnected is never considered
//! drained: tasks that were declared lost may still run there. Source: Mesos 1.11, `src/master`.
//!
//! Not in Mesos: the agent learns of its drain only when its tasks with [`OnDrain::Move`] have ended, or their time is
//! over. That time is the drain's maximum grace period, or else `--drain_move_timeout`; by default, there is none.
//! Until the agent learns of its drain, REACTIVATE_AGENT cancels it.
//! [Resident](is_resident) tasks continue on a drained agent.

use protocol::AgentId;
use protocol::messages::AgentEvent;
use protocol::planning::is_resident;
use protocol::task::OnDrain;

use super::Agent;
use crate::core::turn::Turn;
use crate::core::{Master, Timer};
use registry::{Operation, Previous};

impl Master {
    /// Reports whether an agent has nothing left but the tasks that serve its host.
    fn is_drained(&self, agent: &Agent) -> bool {
        let are_all_resident = agent.tasks.iter().all(|(framework_id, task_id)| {
            let Some(framework) = self.frameworks.get(framework_id) else { return false };
            framework.tasks.get(task_id).is_some_and(|record| is_resident(&framework.info, &record.task))
        });
        agent.connected && !agent.leaving && are_all_resident && agent.orphans.is_empty()
    }

    /// Tells a connected agent to drain, if it has to and no task is being moved off it.
    pub(super) fn send_drain(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        let Some(drain) = self.registry.drain(id) else { return };
        let Some(agent) = self.agents.get(id).filter(|agent| !agent.cancelling_drain) else { return };
        let max_grace_period = drain.max_grace_period;
        let patience = max_grace_period.or(self.config.drain_move_timeout);
        let deadline = patience.map(|patience| agent.draining_since.unwrap_or(turn.now) + patience);
        let awaits_moves =
            deadline.is_none_or(|deadline| turn.now < deadline) && self.has_movable_tasks(agent);
        let is_on_hold = self.is_on_hold();
        if let Some(agent) = self.agents.get_mut(id) {
            agent.awaits_moves = awaits_moves || is_on_hold;
            agent.drain_sent |= !agent.awaits_moves;
        }
        if is_on_hold {
            return;
        }
        self.timers.cancel(&Timer::Moves(id.clone()));
        if !awaits_moves {
            self.send_to_agent(turn, id, AgentEvent::Drain { max_grace_period });
        } else if let Some(deadline) = deadline {
            self.timers.set(Timer::Moves(id.clone()), deadline);
        }
    }

    /// Reports whether the drain of an agent still waits, and has had no effect that a reactivation cannot undo.
    pub(super) fn can_cancel_drain(&self, id: &AgentId) -> bool {
        self.agents
            .get(id)
            .is_some_and(|agent| agent.awaits_moves && !agent.drain_sent && !agent.marking_drained)
    }

    /// The registry has recorded the reactivation of an agent that was draining or drained.
    pub(super) fn end_drain(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        if let Some(agent) = self.agents.get_mut(id) {
            agent.awaits_moves = false;
            agent.drain_sent = false;
            agent.cancelling_drain = false;
        }
        self.timers.cancel(&Timer::Moves(id.clone()));
        self.send_to_agent(turn, id, AgentEvent::Reactivate);
    }

    fn has_movable_tasks(&self, agent: &Agent) -> bool {
        agent.tasks.iter().any(|(framework_id, task_id)| {
            let framework = self.frameworks.get(framework_id).filter(|one| one.info.planning);
            let record = framework.and_then(|framework| framework.tasks.get(task_id));
            record.is_some_and(|record| record.task.supervision.on_drain == OnDrain::Move)
        })
    }

    /// Has [`finish_drains`](Self::finish_drains) check an agent, because a task has left it or its settings
    /// have changed.
    pub(in crate::core) fn check_drain_later(&mut self, id: &AgentId) {
        if self.registry.drain(id).is_some() {
            self.agents.drains_to_check.insert(id.clone());
        }
    }

    /// Records the drains that have finished in this turn. Called at its end.
    pub(in crate::core) fn finish_drains(&mut self, turn: &mut Turn<'_>) {
        while let Some(id) = self.agents.drains_to_check.pop_first() {
            if self.agents.get(&id).is_some_and(|agent| agent.awaits_moves) {
                self.send_drain(turn, &id);
            }
            let Some(drain) = self.registry.drain(&id) else { continue };
            if drain.drained && drain.mark_gone && !self.is_on_hold() {
                self.start_marking_gone(turn, &id);
            } else if !drain.drained
                && self.agents.get(&id).is_some_and(|agent| self.is_drained(agent))
                && let Some(agent) = self.agents.get_mut(&id)
                && !agent.marking_drained
                && !agent.cancelling_drain
            {
                agent.marking_drained = true;
                tracing::info!(agent_id = %id, "no tasks are left on the draining agent");
                turn.propose(Operation::MarkAgentDrained { agent_id: id });
            }
        }
    }

    /// The registry has recorded that an agent is drained.
    pub(in crate::core) fn agent_drained(&mut self, turn: &mut Turn<'_>, id: &AgentId, previous: Previous) {
        if let Some(agent) = self.agents.get_mut(id) {
            agent.marking_drained = false;
        }
        let (Previous::Admitted(previous) | Previous::Unreachable(previous)) = previous else { return };
        if previous.drain.is_some() {
            tracing::info!(agent_id = %id, "agent drained");
            self.apply_settings(turn, id, &previous);
            self.check_drain_later(id);
        }
    }

    /// Reports whether a registered agent is drained and nothing records that.
    pub(in crate::core) fn misses_drained_agent(&self, agent: &Agent) -> bool {
        let draining = self.registry.drain(&agent.id).is_some_and(|drain| !drain.drained);
        draining && self.is_drained(agent) && !agent.marking_drained && !agent.cancelling_drain
    }
}
