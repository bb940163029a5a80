//! Registration with the master: attempts, pings, and lost connections.

pub(super) mod reconfiguration;

use std::time::Duration;

use libactor::detect::Leader;
use libactor::{Pid, Time};
use protocol::messages::{AgentCall, AgentEvent};
use protocol::notation::Span;
use protocol::version::NodeVersion;
use protocol::{AgentId, FrameworkId, Reason, TaskId};

use crate::core::Output;
use crate::core::parts::{RegistrationPhase, Timer};
use crate::core::state::Agent;

impl Agent {
    /// State of the registration with the master.
    pub fn phase(&self) -> RegistrationPhase {
        self.registration.phase()
    }

    /// The detected master.
    pub fn master(&self) -> Option<&Pid> {
        self.registration.master()
    }

    /// Whether to accept a message. Only the detected master is trusted, because a deposed master may not know yet that
    /// it was deposed. Until it has accepted a registration, messages from its address may stem from an earlier term,
    /// so that only those about the registration itself are accepted.
    pub(super) fn accepts_event(&mut self, from: &Pid, event: &AgentEvent) -> bool {
        let concerns_registration = matches!(
            event,
            AgentEvent::Registered { .. }
                | AgentEvent::Reregistered { .. }
                | AgentEvent::Ping { .. }
                | AgentEvent::Shutdown { .. }
                | AgentEvent::Rejected { .. }
        );
        let accepted = self.recovery.is_none()
            && self.master() == Some(from)
            && (concerns_registration || self.registration.was_accepted());
        if !accepted {
            self.counters.ignored_master_messages += 1;
            tracing::warn!(%from, "message ignored: the sender is not the leading master");
        }
        accepted
    }

    pub(super) fn master_detected(&mut self, now: Time, master: Option<Leader>, out: &mut Vec<Output>) {
        if self.registration.detect(master, &mut self.timers, out) {
            self.start_registration(now, out);
        }
    }

    /// Starts to register. A new agent sends its first attempt at once; a returning agent first waits for a random
    /// time, because after a failover all agents return at the same moment.
    pub(super) fn start_registration(&mut self, now: Time, out: &mut Vec<Output>) {
        self.update_streams.pause(&mut self.timers);
        self.operation_results.pause(&mut self.timers);
        if !self.registration.start(self.config.registration_backoff_factor, &mut self.timers) {
            return;
        }
        if self.id.is_some() {
            self.registration.schedule_attempt(now, &mut self.random, &mut self.timers);
        } else {
            self.send_registration(now, out);
        }
    }

    /// Sends one registration attempt and schedules the next.
    pub(super) fn send_registration(&mut self, now: Time, out: &mut Vec<Output>) {
        let Some(to) = self.registration.link(out) else { return };
        self.counters.registration_attempts += 1;
        let mut agent = self.config.info.clone();
        agent.id = self.id.clone();
        let mut version = NodeVersion::from(self.config.version.as_str());
        version.missing_features = self.config.missing_features;
        version.gpus = self.config.gpus.clone();
        let incarnation = self.started.as_nanos();
        version.network = self
            .config
            .network
            .map(|identity| Box::new(protocol::directory::NetworkAbility { identity, incarnation }));
        let call = match self.id {
            None => AgentCall::Register { agent, version },
            Some(_) if to.is_libprocess() => self.reregister_call(agent, version),
            Some(_) => {
                let complete = self.reregister_call(agent, version);
                self.fit_reregistration(complete, out)
            }
        };
        self.registration.send(call, out);
        self.registration.schedule_attempt(now, &mut self.random, &mut self.timers);
        self.registration.double_backoff();
    }

    fn reregister_call(&self, agent: protocol::AgentInfo, version: NodeVersion) -> AgentCall {
        let mut executors = Vec::new();
        let mut tasks = Vec::new();
        let mut frameworks = Vec::new();
        let operations = self.unacknowledged_operations();
        for (framework_id, framework) in self.frameworks() {
            if framework.removed {
                continue;
            }
            frameworks.push(framework.info.clone());
            tasks.extend(framework.tasks.values().cloned());
            executors.extend(
                framework
                    .executors
                    .values()
                    .filter(|executor| !executor.command_executor)
                    .map(|executor| (framework_id.clone(), executor.info.clone())),
            );
        }
        let stamp = self.witness.stamp().cloned();
        AgentCall::Reregister { agent, version, executors, tasks, frameworks, operations, stamp }
    }

    pub(super) fn registered(
        &mut self,
        now: Time,
        agent_id: AgentId,
        ping_timeout: Duration,
        out: &mut Vec<Output>,
    ) {
        if !self.accept_agent_id(&agent_id, out) {
            return;
        }
        // A slow master also answers the repetitions of the request.
        if !self.registration.was_accepted() {
            tracing::info!(%agent_id, "registered");
        }
        self.registration_accepted(now, ping_timeout, out);
    }

    pub(super) fn reregistered(
        &mut self,
        now: Time,
        agent_id: AgentId,
        ping_timeout: Duration,
        reconcile: Vec<(FrameworkId, TaskId)>,
        out: &mut Vec<Output>,
    ) {
        if self.id.is_none() {
            // Accepting it would make the master take this agent for the previous one, with all of its tasks.
            tracing::warn!(%agent_id, "reregistration ignored: it was meant for a previous agent process at this address");
            return;
        }
        if !self.accept_agent_id(&agent_id, out) {
            return;
        }
        tracing::info!(%agent_id, "reregistered");
        // If the agent is still to be drained, the master sends the request again right after this.
        self.drain.suspend(&mut self.checkpoint);
        let new_master = !self.registration.was_accepted();
        self.registration_accepted(now, ping_timeout, out);
        if new_master {
            self.report_history(out);
        }
        for (framework_id, task_id) in reconcile {
            if !self.knows_task(&framework_id, &task_id) {
                let message = "Reconciliation: task unknown to the agent";
                self.report_unknown_task(now, framework_id, task_id, Reason::Reconciliation, message, out);
            }
        }
    }

    /// Accepts the id that the master has assigned. An agent cannot change its id: a different one means that the
    /// master has mistaken it for another agent.
    fn accept_agent_id(&mut self, agent_id: &AgentId, out: &mut Vec<Output>) -> bool {
        match &self.id {
            None => {
                self.id = Some(agent_id.clone());
                self.persist_agent();
            }
            Some(id) if id == agent_id => {}
            Some(id) => {
                let message = format!("the master registered this agent as {agent_id}, but its id is {id}");
                out.push(Output::Terminate { message, failed: true });
                return false;
            }
        }
        true
    }

    /// The master does not accept this agent under its ID. The agent terminates without its executors, because the operator may
    /// restore what it has lost.
    pub(super) fn registration_rejected(&mut self, message: String, out: &mut Vec<Output>) {
        if self.phase() != RegistrationPhase::Registering || self.id.is_none() {
            tracing::warn!(message, "rejection ignored: this agent is not registering again");
            return;
        }
        match &mut self.shutdown {
            None => {
                let message = format!("rejected by the master: {message}");
                out.push(Output::Terminate { message, failed: true });
            }
            // The master will neither acknowledge the last updates nor accept that the agent unregisters.
            Some(shutdown) => {
                shutdown.await_acknowledgements = false;
                shutdown.unregister = false;
                self.finish_shutdown_if_idle(out);
            }
        }
    }

    fn registration_accepted(&mut self, now: Time, ping_timeout: Duration, out: &mut Vec<Output>) {
        if self.registration.accept(now, ping_timeout, &mut self.timers) {
            self.registration.report_deferred_exits(&self.workloads, out);
            self.report_total_resources(out);
            self.resume_operations(now, out);
            self.resend_updates(now, None, out);
            self.finish_shutdown_if_idle(out);
        }
        self.renew_lease(now, out);
        if self.conditions.all().next().is_some() {
            self.report_conditions(out);
        }
    }

    pub(super) fn ping(&mut self, now: Time, connected: bool, out: &mut Vec<Output>) {
        self.registration.send(AgentCall::Pong, out);
        if !self.registration.is_registered() {
            return;
        }
        if connected {
            self.timers.set(Timer::PingTimeout, now + self.registration.ping_timeout());
            self.renew_lease(now, out);
        } else {
            tracing::warn!("the master reports this agent as not connected; reregistering");
            self.start_registration(now, out);
        }
    }

    pub(super) fn ping_timed_out(&mut self, now: Time, out: &mut Vec<Output>) {
        tracing::warn!(timeout = %Span(self.registration.ping_timeout()), "no ping from the master; reregistering");
        self.start_registration(now, out);
    }

    /// The connection to the master is lost; the master itself may return at the same address. If its host is down,
    /// detection soon reports no master, and the next one is contacted without the backoff that has grown here.
    pub(super) fn master_disconnected(&mut self, now: Time, out: &mut Vec<Output>) {
        self.registration.link_lost();
        if matches!(self.phase(), RegistrationPhase::Registering | RegistrationPhase::Recovering) {
            return; // The attempts continue; the next one links again.
        }
        tracing::warn!("lost the connection to the master; reregistering");
        self.start_registration(now, out);
    }
}
