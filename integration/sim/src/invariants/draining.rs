//! A drained agent receives no tasks, and has none in the end.

use std::collections::BTreeSet;

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use protocol::messages::AgentEvent;

use super::{Invariant, ensure};
use crate::{Message, SimulatedCluster};

/// Checks the draining of agents.
#[derive(Debug, Default)]
pub struct Draining {
    /// Pairs of a master and an agent that this master drains.
    drained: BTreeSet<(Pid, Pid)>,
}

impl Invariant for Draining {
    fn observe(&mut self, _now: Time, event: &SimEvent<'_, Message>) {
        let SimEvent::Sent { from, to, message: Message::AgentEvent(event) } = event else { return };
        let pair = ((*from).clone(), (*to).clone());
        match event {
            AgentEvent::Drain { .. } => {
                self.drained.insert(pair);
            }
            // If the agent is still to be drained, the master says so again right after the registration.
            AgentEvent::Registered { .. } | AgentEvent::Reregistered { .. } | AgentEvent::Reactivate => {
                self.drained.remove(&pair);
            }
            AgentEvent::RunTask { task, .. } => {
                assert!(
                    !self.drained.contains(&pair),
                    "the drained agent {to} receives task {}",
                    task.containers()[0].task_id
                );
            }
            _ => {}
        }
    }

    fn converged(&self, cluster: &SimulatedCluster) -> Result<(), String> {
        let master = cluster.master().ok_or("not exactly one master leads")?;
        let registry = cluster.registry().ok_or("there is no registry")?;
        for (pid, host) in cluster.agents() {
            let Some(id) = host.machine().id() else { continue };
            let settings = registry.admitted.get(id).map(|agent| agent.settings.clone()).unwrap_or_default();
            ensure!(
                host.machine().is_draining() == settings.drain.is_some(),
                "{pid} and the registry disagree about draining"
            );
            let Some(drain) = settings.drain else { continue };
            // The last updates of a framework that nobody uses any more are acknowledged when its failover timeout ends.
            let tasks = master.machine().agents().get(id).map(|agent| &agent.tasks);
            let mut owners = tasks.into_iter().flatten().map(|(framework_id, _)| framework_id);
            if owners.any(|framework_id| !cluster.is_current(framework_id)) {
                continue;
            }
            ensure!(drain.drained, "{pid} is not drained");
            ensure!(!drain.mark_gone, "{pid} is drained, but not marked gone");
            let agent = master.machine().agents().get(id);
            ensure!(
                agent.is_some_and(|agent| agent.tasks.is_empty()),
                "the master has tasks on {pid}, which is drained"
            );
            let frameworks = host.machine().frameworks().values();
            let mut tasks = frameworks.flat_map(|framework| framework.tasks.values());
            ensure!(tasks.all(|task| task.state.is_terminal()), "{pid} runs tasks, though it is drained");
        }
        Ok(())
    }
}
