//! `--max_executors_per_agent`: an agent at the limit gets no offers and no direct launches. As in Mesos, the offers
//! that are outstanding stay valid, so their frameworks can exceed the limit.

use std::collections::BTreeSet;

use libactor::Time;

use super::Agent;
use crate::core::{Change, Master, Output};

impl Master {
    /// Stops or resumes the offers of the agents whose executors have changed in a step.
    pub(in crate::core) fn apply_executor_limit(&mut self, now: Time, outputs: &[Output]) {
        let Some(limit) = self.config.max_executors_per_agent else { return };
        let changed = outputs.iter().filter_map(|output| match output {
            Output::Changed(Change::AgentAdded(id) | Change::AgentUpdated(id) | Change::Executor(_, id)) => {
                Some(id)
            }
            Output::Changed(Change::TaskAdded(task) | Change::TaskUpdated { task, .. }) => {
                Some(&task.agent_id)
            }
            _ => None,
        });
        for id in changed.collect::<BTreeSet<_>>() {
            let is_full = self.agents.get(id).is_some_and(|agent| self.executor_count(agent) >= limit);
            let Some(agent) = self.agents.get_mut(id).filter(|agent| agent.is_full != is_full) else {
                continue;
            };
            agent.is_full = is_full;
            let is_offered = self.agents.get(id).is_some_and(|agent| self.is_offered(agent));
            self.allocator.set_agent_active(id, is_offered);
            self.feed.note_agent(id);
            if is_offered {
                self.pace.allocate_soon(&mut self.timers, now);
            }
        }
    }

    /// Counts the executors of an agent, including the one of each command task.
    fn executor_count(&self, agent: &Agent) -> usize {
        let tasks = agent
            .tasks
            .iter()
            .filter_map(|(framework_id, id)| self.frameworks.get(framework_id)?.tasks.get(id));
        let commands =
            tasks.filter(|record| record.task.command_executor && !record.task.state.is_terminal());
        agent.executors.len() + commands.count()
    }
}
