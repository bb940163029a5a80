//! The return of agents that have an ID.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::messages::AgentEvent;
use protocol::validate::Invalid;
use protocol::version::NodeVersion;
use protocol::{AgentId, AgentInfo, ExecutorId, ExecutorInfo, FrameworkId, Task};

use super::maintenance::MACHINE_IS_DOWN;
use super::register::{AGENT_LIMIT, REPLACED};
use super::removal::MARKED_GONE;
use super::reregistration::Reregistration;
use super::takeover::ReturnKind;
use super::{Agent, Rival, validate};
use crate::core::turn::Turn;
use crate::core::{Change, Master, Timer};
use registry::{AgentNode, Operation};

impl Master {
    /// Handles the return of an agent. The agent repeats its call until it is answered.
    pub(super) fn reregister_agent(&mut self, turn: &mut Turn<'_>, mut agent: Reregistration) {
        self.counters.count("messages_reregister_slave");
        let Some(id) = agent.info.id.clone() else {
            let reason = "an agent without an id can't register again".to_owned();
            return self.reject_agent(turn, agent.pid, reason);
        };
        if AgentNode::differ(self.registry.node(&id), agent.node.as_ref()) {
            return self.reject_other_node(turn, agent.pid, &id);
        }
        if self.agents.departure(&id).is_some() || self.agents.is_arriving(&id) {
            return;
        }
        if let Some(stamp) = agent.stamp.take() {
            self.examine_stamp(turn, &id, &stamp);
        }
        // Only the agent of a machine may end its maintenance.
        if self.is_on_hold()
            && self.is_down(&agent.info, &agent.pid)
            && !self.accept_description(turn, &agent.pid, agent.node, &mut agent.info)
        {
            return;
        }
        if !self.registry.gone.contains_key(&id)
            && self.end_outdated_maintenance(turn, &agent.info, &agent.pid)
        {
            return;
        }
        if self.defer_return_from_new_address(turn, &id, &agent) {
            return;
        }
        if let Err(reason) = self.validate_return(&id, &agent) {
            return self.reject_agent(turn, agent.pid, reason.0);
        }
        if self.reject_domain(turn, &agent.pid, &agent.info)
            || !self.accept_description(turn, &agent.pid, agent.node, &mut agent.info)
        {
            return;
        }
        if let Some(other) = self.agents.sender(&agent.pid).map(|other| other.id.clone())
            && other != id
        {
            if let Some(pid) = self.agents.release_pid(&other) {
                turn.unlink(pid);
            }
            self.start_leaving(turn, &other, REPLACED);
        }
        self.cancel_removal(&id);
        self.cancel_arrival(turn, &agent.pid);
        if self.agents.get(&id).is_some() {
            return self.registered_agent_returned(turn, &id, agent);
        }
        turn.link(agent.pid.clone());
        // A new master meets all its agents at once: the registry need not confirm what it holds already.
        // But no scheduler may learn of the agent before a new hold is committed.
        let admitted = self.admitted_as(&id, &agent.info).is_some()
            && self.knows_node(&id, agent.node)
            && !self.recovery.is_marking()
            && !self.agents.is_departing(&id);
        let info = (!admitted).then(|| Arc::new(agent.info.clone()));
        let node = agent.node;
        self.agents.begin_return(id.clone(), agent);
        match info {
            Some(agent) => {
                turn.propose(Operation::MarkAgentReachable { agent, node });
            }
            None => self.agent_reachable(turn, id),
        }
    }

    /// Returns the registry's copy of a description if the registry admits the agent with exactly this one.
    fn admitted_as(&self, id: &AgentId, info: &AgentInfo) -> Option<Arc<AgentInfo>> {
        let admitted = self.registry.admitted.get(id).map(|agent| &agent.info);
        admitted.filter(|admitted| ***admitted == *info).cloned()
    }

    /// Reports whether the registry has what an agent has proven about its node, and has pinned its host.
    fn knows_node(&self, id: &AgentId, node: Option<AgentNode>) -> bool {
        node.is_none_or(|node| {
            self.registry.node(id) == Some(&node) && self.hosts.is_pinned(&node.key.into())
        })
    }

    /// Reports whether a return from another address must be ignored for now. Nothing closes the link to a host that has lost
    /// its address, so only a later response from the old address proves that the caller is a copy.
    fn defer_return_from_new_address(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        caller: &Reregistration,
    ) -> bool {
        let Some(agent) = self.agents.get_mut(id).filter(|agent| agent.connected) else { return false };
        let ip = caller.pid.address().ip();
        if agent.info.hostname != caller.info.hostname || agent.pid.address().ip() == ip {
            return false;
        }
        if agent.rival.take().is_some_and(|rival| rival.ip == ip && rival.is_copy) {
            return false;
        }
        agent.rival = Some(Rival { ip, is_copy: false });
        turn.send_to_agent(agent.pid.clone(), AgentEvent::Ping { connected: true });
        true
    }

    /// Checks whether an agent may return.
    ///
    /// # Errors
    /// The reason for the agent's operator.
    fn validate_return(&self, id: &AgentId, agent: &Reregistration) -> Result<(), Invalid> {
        validate::agent(&agent.info)?;
        if self.registry.gone.contains_key(id) {
            return Err(Invalid(MARKED_GONE.to_owned()));
        }
        if self.agents.is_removed(id) {
            return Err(Invalid(format!("agent {id} was removed: it must register as a new one")));
        }
        let registered = self.agents.get(id);
        let counted = registered.is_some() || self.agents.is_recovered(&self.registry, id);
        if !counted && self.agent_limit_reached() {
            return Err(Invalid(AGENT_LIMIT.to_owned()));
        }
        for task in &agent.tasks {
            validate::reported_state(task.status_update_state.unwrap_or(task.state), task.state)
                .map_err(|reason| format!("task {}: {reason}", task.task_id))?;
        }
        if self.is_down(&agent.info, &agent.pid) {
            return Err(Invalid(MACHINE_IS_DOWN.to_owned()));
        }
        // Two machines may use copies of one work directory. A disconnected agent may have got another
        // address.
        if let Some(registered) = registered.filter(|registered| registered.connected)
            && (registered.info.hostname != agent.info.hostname
                || registered.pid.address().ip() != agent.pid.address().ip())
        {
            return Err(Invalid(format!("agent {id} is registered from another host or address")));
        }
        Ok(())
    }

    /// Updates an agent that registers again while this master has it as registered.
    fn registered_agent_returned(&mut self, turn: &mut Turn<'_>, id: &AgentId, returned: Reregistration) {
        let kind = match self.agents.connected(id) {
            Some(agent) if agent.is_described_by(&returned) => ReturnKind::Repeated,
            _ => ReturnKind::Changed,
        };
        if kind == ReturnKind::Changed {
            self.rescind_offers_of_agent(turn, id);
        }
        if self.agents.connected(id).is_none_or(|agent| agent.pid != returned.pid) {
            if let Some(pid) = self.agents.move_to(id, returned.pid.clone()) {
                turn.unlink(pid);
            }
            turn.link(returned.pid.clone());
        }
        let used = self.executors_in_use(id);
        let node = returned.node;
        let knows_node = self.knows_node(id, node);
        let Some(agent) = self.agents.get_mut(id) else { return };
        if *agent.info != returned.info || !knows_node {
            agent.info = Arc::new(returned.info.clone());
            turn.propose(Operation::UpdateAgent { agent: agent.info.clone(), node });
        }
        let exited = agent.reconcile_executors(&returned, &used);
        let running: BTreeSet<_> =
            returned.tasks.iter().map(|task| (task.framework_id.clone(), task.task_id.clone())).collect();
        let ended: Vec<_> = agent.orphans.keys().filter(|key| !running.contains(key)).cloned().collect();
        agent.reregister(returned.version.clone(), turn);
        for (framework_id, executor_id) in exited {
            self.remove_executor(turn, id, &framework_id, &executor_id);
        }
        for key in ended {
            self.remove_orphan(turn, id, &key);
        }
        self.timers.cancel(&Timer::Reregister(id.clone()));
        turn.changed(Change::AgentUpdated(id.clone()));
        self.take_over(turn, id, returned, kind);
    }

    /// Returns the custom executors that the running tasks of an agent need.
    fn executors_in_use(&self, id: &AgentId) -> BTreeSet<(FrameworkId, ExecutorId)> {
        let Some(agent) = self.agents.get(id) else { return BTreeSet::new() };
        let executors = agent.tasks.iter().filter_map(|(framework_id, task_id)| {
            let record = self.frameworks.get(framework_id)?.tasks.get(task_id)?;
            let needed = record.uses_resources() && !record.task.command_executor;
            needed.then(|| (framework_id.clone(), record.task.executor_id.clone()))
        });
        executors.collect()
    }

    /// Removes the executor of a task that has terminated if the agent returned without naming the executor
    /// and no other task needs it: the executor was never started.
    pub(in crate::core) fn remove_doubtful_executor(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
    ) {
        let key = (framework_id.clone(), executor_id.clone());
        let executor = self.agents.get(id).and_then(|agent| agent.executors.get(&key));
        let doubtful = executor.is_some_and(|executor| executor.doubtful.is_some());
        if doubtful && !self.executors_in_use(id).contains(&key) {
            self.remove_executor(turn, id, framework_id, executor_id);
        }
    }

    /// The registry admits an agent that has returned.
    pub(in crate::core) fn agent_reachable(&mut self, turn: &mut Turn<'_>, id: AgentId) {
        self.agents.confirm(&id);
        if self.agents.get(&id).is_some() {
            return; // The agent had to ask twice, and has returned with the first answer.
        }
        turn.changed(Change::AgentMoved(id.clone()));
        let mut returned = self.agents.take_return(&id);
        if let Some(rejected) = returned.take_if(|agent| self.is_down(&agent.info, &agent.pid)) {
            // Maintenance of its machine has started in the meantime.
            self.reject_agent(turn, rejected.pid.clone(), MACHINE_IS_DOWN.to_owned());
            turn.unlink(rejected.pid);
        }
        let Some(returned) = returned else {
            // The process has exited in the meantime.
            return self.wait_for_return(turn, id);
        };
        self.timers.cancel(&Timer::Return(id.clone()));
        let info = self.admitted_as(&id, &returned.info).unwrap_or_else(|| Arc::new(returned.info.clone()));
        let mut agent =
            Agent::new(id.clone(), info, returned.pid.clone(), returned.version.clone(), turn.now);
        agent.reregistered_at = Some(turn.now);
        agent.responded = true;
        self.agents.register(agent);
        turn.changed(Change::AgentAdded(id.clone()));
        self.take_over(turn, &id, returned, ReturnKind::New);
    }
}

impl Agent {
    /// Reports whether a return has the known address and description, and names only known tasks and executors.
    /// Nothing is adopted from such a return, so it cannot take resources that are offered.
    fn is_described_by(&self, returned: &Reregistration) -> bool {
        let knows_task = |task: &Task| {
            let key = (task.framework_id.clone(), task.task_id.clone());
            self.tasks.contains(&key) || self.orphans.contains_key(&key)
        };
        let knows_executor = |(framework_id, executor): &(FrameworkId, ExecutorInfo)| {
            self.executors.contains_key(&(framework_id.clone(), executor.executor_id.clone()))
        };
        self.pid == returned.pid
            && *self.info == returned.info
            && self.version == returned.version
            && returned.tasks.iter().all(knows_task)
            && returned.executors.iter().all(knows_executor)
    }

    /// Resets the health of an agent that has registered again.
    fn reregister(&mut self, version: NodeVersion, turn: &Turn<'_>) {
        self.connected = true;
        // An agent that has an ID registers as a new one only after a restart.
        self.responded = true;
        self.restart_suspected_at = None;
        self.ponged = true;
        self.missed_pings = 0;
        self.rival = None;
        self.reregistered_at = Some(turn.now);
        self.version = version;
    }

    /// Compares the executors with those that the agent names. Returns the ones that have exited. An executor
    /// that a task needs stays: the agent may have sent its message before the launch reached it.
    fn reconcile_executors(
        &mut self,
        returned: &Reregistration,
        used: &BTreeSet<(FrameworkId, ExecutorId)>,
    ) -> Vec<(FrameworkId, ExecutorId)> {
        let named = returned.executors.iter();
        let named: BTreeSet<_> =
            named.map(|(owner, executor)| (owner.clone(), executor.executor_id.clone())).collect();
        for (key, executor) in &mut self.executors {
            let own = |task: &&Task| (&task.framework_id, &task.executor_id) == (&key.0, &key.1);
            let tasks = || returned.tasks.iter().filter(own).map(|task| task.task_id.clone()).collect();
            executor.doubtful = (!named.contains(key)).then(tasks);
        }
        let exited = self.executors.keys().filter(|key| !named.contains(key) && !used.contains(key));
        exited.cloned().collect()
    }
}
