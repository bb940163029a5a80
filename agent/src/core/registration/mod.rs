//! Registration with the master: attempts, pings, lost connections, and changes of the total resources at run
//! time, for example because a GPU becomes unhealthy or recovers.

pub(in crate::core) mod reconfiguration;

use std::time::Duration;

use libactor::detect::Leader;
use libactor::{Pid, Time};
use protocol::gpus::GpuStock;
use protocol::messages::{AgentCall, AgentEvent};
use protocol::notation::Span;
use protocol::version::NodeVersion;
use protocol::{AgentId, FrameworkId, FrameworkInfo, Reason, Resources, TaskId, TaskSpec};

use crate::core::limits::MAX_REGISTRATION_BACKOFF;
use crate::core::revocable::guaranteed;
use crate::core::state::{Agent, Timer};
use crate::core::tasks::{TaskRejection, dropped_state_for};
use crate::core::{Output, operations};

/// State of the registration with the master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RegistrationPhase {
    /// Containers of the previous agent process are being recovered; the master is not contacted yet.
    #[default]
    Recovering,
    /// No master is detected.
    Disconnected,
    /// A master is detected; registration attempts are sent with growing backoff.
    Registering,
    /// The master has accepted the registration.
    Running,
}

/// State of the registration.
#[derive(Clone, Debug, Default)]
pub(in crate::core) struct Registration {
    /// The detected master.
    pub(in crate::core) master: Option<Leader>,
    pub(in crate::core) phase: RegistrationPhase,
    /// Whether the master's actor is linked, so that its exit will be reported.
    linked: bool,
    /// Whether this master has accepted a registration since it was detected.
    accepted: bool,
    /// The wait after the next attempt is a random part of this.
    backoff: Duration,
    /// Set by the master when it accepts the registration.
    ping_timeout: Duration,
}

impl Agent {
    /// State of the registration with the master.
    pub fn phase(&self) -> RegistrationPhase {
        self.registration.phase
    }

    /// The detected master.
    pub fn master(&self) -> Option<&Pid> {
        self.registration.master.as_ref().map(|leader| &leader.pid)
    }

    /// Whether to accept a message. Only the detected master is trusted, because a deposed master may not know yet that
    /// it was deposed. Until it has accepted a registration, messages from its address may stem from an earlier term,
    /// so that only those about the registration itself are accepted.
    pub(in crate::core) fn accepts_event(&mut self, from: &Pid, event: &AgentEvent) -> bool {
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
            && (concerns_registration || self.registration.accepted);
        if !accepted {
            self.counters.ignored_master_messages += 1;
            tracing::warn!(%from, "message ignored: the sender is not the leading master");
        }
        accepted
    }

    pub(in crate::core) fn master_detected(
        &mut self,
        now: Time,
        master: Option<Leader>,
        out: &mut Vec<Output>,
    ) {
        if self.recovery.is_some() {
            self.registration.master = master;
            return;
        }
        if self.registration.master == master {
            return;
        }
        if let Some(Leader { pid, .. }) = self.registration.master.take()
            && std::mem::take(&mut self.registration.linked)
        {
            out.push(Output::Unlink { pid });
        }
        self.registration.accepted = false;
        self.pause_updates();
        self.pause_operations();
        self.timers.cancel(&Timer::Register);
        self.timers.cancel(&Timer::PingTimeout);
        self.registration.phase = RegistrationPhase::Disconnected;
        if master.is_some() {
            self.registration.master = master;
            self.start_registration(now, out);
        }
    }

    /// Recovery has finished: the master may be contacted.
    pub(in crate::core) fn recovery_finished(&mut self, now: Time, out: &mut Vec<Output>) {
        self.registration.phase = RegistrationPhase::Disconnected;
        if self.master().is_some() {
            self.start_registration(now, out);
        }
    }

    /// Starts to register. A new agent sends its first attempt at once; a returning agent first waits for a random
    /// time, because after a failover all agents return at the same moment.
    fn start_registration(&mut self, now: Time, out: &mut Vec<Output>) {
        self.pause_updates();
        self.pause_operations();
        self.timers.cancel(&Timer::PingTimeout);
        self.registration.phase = RegistrationPhase::Registering;
        self.deferred_exits.clear();
        self.registration.backoff = self.config.registration_backoff_factor;
        if self.id.is_some() {
            let wait = self.random_below(self.registration.backoff);
            self.timers.set(Timer::Register, now + wait);
        } else {
            self.send_registration(now, out);
        }
    }

    fn random_below(&mut self, bound: Duration) -> Duration {
        let nanos = u64::try_from(bound.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.random.below(nanos.max(1)))
    }

    /// Sends one registration attempt and schedules the next.
    pub(in crate::core) fn send_registration(&mut self, now: Time, out: &mut Vec<Output>) {
        let Some(to) = self.master().cloned() else { return };
        if !std::mem::replace(&mut self.registration.linked, true) {
            out.push(Output::Link { pid: to.clone() });
        }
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
        out.push(Output::ToMaster { to, call });
        let wait = self.random_below(self.registration.backoff);
        self.registration.backoff = (self.registration.backoff * 2).min(MAX_REGISTRATION_BACKOFF);
        self.timers.set(Timer::Register, now + wait);
    }

    fn reregister_call(&self, agent: protocol::AgentInfo, version: NodeVersion) -> AgentCall {
        let mut executors = Vec::new();
        let mut tasks = Vec::new();
        let mut frameworks = Vec::new();
        let operations = self.unacknowledged_operations();
        for (framework_id, framework) in &self.frameworks {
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
        let stamp = self.witness.stamp.clone();
        AgentCall::Reregister { agent, version, executors, tasks, frameworks, operations, stamp }
    }

    pub(in crate::core) fn registered(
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
        if !self.registration.accepted {
            tracing::info!(%agent_id, "registered");
        }
        self.registration_accepted(now, ping_timeout, out);
    }

    pub(in crate::core) fn reregistered(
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
        self.reactivate();
        let new_master = !self.registration.accepted;
        self.registration_accepted(now, ping_timeout, out);
        if new_master {
            self.report_history(out);
        }
        for (framework_id, task_id) in reconcile {
            let known = self
                .frameworks
                .get(&framework_id)
                .is_some_and(|framework| framework.tasks.contains_key(&task_id))
                || self.update_streams.contains_key(&(framework_id.clone(), task_id.clone()));
            if !known {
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
    pub(in crate::core) fn registration_rejected(&mut self, message: String, out: &mut Vec<Output>) {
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
        self.timers.cancel(&Timer::Register);
        self.registration.accepted = true;
        self.registration.ping_timeout = ping_timeout;
        self.timers.set(Timer::PingTimeout, now + ping_timeout);
        if self.registration.phase != RegistrationPhase::Running {
            self.registration.phase = RegistrationPhase::Running;
            self.report_deferred_exits(out);
            self.report_total_resources(out);
            self.resume_operations(now, out);
            self.resume_updates(now, out);
            self.finish_shutdown_if_idle(out);
        }
        if self.health_problem.is_some() {
            self.report_health(out);
        }
    }

    pub(in crate::core) fn ping(&mut self, now: Time, connected: bool, out: &mut Vec<Output>) {
        let Some(to) = self.master().cloned() else { return };
        out.push(Output::ToMaster { to, call: AgentCall::Pong });
        if self.registration.phase != RegistrationPhase::Running {
            return;
        }
        if connected {
            self.timers.set(Timer::PingTimeout, now + self.registration.ping_timeout);
        } else {
            tracing::warn!("the master reports this agent as not connected; reregistering");
            self.start_registration(now, out);
        }
    }

    pub(in crate::core) fn ping_timed_out(&mut self, now: Time, out: &mut Vec<Output>) {
        tracing::warn!(timeout = %Span(self.registration.ping_timeout), "no ping from the master; reregistering");
        self.start_registration(now, out);
    }

    /// The connection to the master is lost; the master itself may return at the same address. If its host is down,
    /// detection soon reports no master, and the next one is contacted without the backoff that has grown here.
    pub(in crate::core) fn master_disconnected(&mut self, now: Time, out: &mut Vec<Output>) {
        self.registration.linked = false;
        if matches!(self.registration.phase, RegistrationPhase::Registering | RegistrationPhase::Recovering) {
            return; // The attempts continue; the next one links again.
        }
        tracing::warn!("lost the connection to the master; reregistering");
        self.start_registration(now, out);
    }

    /// Returns the total resources that the master should know.
    pub(in crate::core) fn latest_total(&self) -> &Resources {
        self.pending_total.as_ref().unwrap_or(&self.config.info.resources)
    }

    /// Reports new total resources to the master at once, so that it does not offer too much. They take effect on the
    /// agent as soon as the used resources fit into them. `configured` has no dynamic reservations and no volumes.
    pub(in crate::core) fn total_resources_changed(
        &mut self,
        configured: Resources,
        gpus: Vec<GpuStock>,
        out: &mut Vec<Output>,
    ) {
        let total = self.combine_resources(configured, operations::changed(self.latest_total()));
        if total == *self.latest_total() && gpus == self.config.gpus {
            return;
        }
        if total != *self.latest_total() {
            tracing::warn!(from = %self.config.info.resources, to = %total, "total resources changed");
            self.pending_total = Some(total);
        }
        self.config.gpus = gpus;
        self.total_changed = true;
        self.report_total_resources(out);
    }

    /// Reports the total to the master if it has changed, since the registration may have had an older one.
    pub(in crate::core) fn report_total_resources(&mut self, out: &mut Vec<Output>) {
        if let (true, RegistrationPhase::Running, Some(to)) =
            (self.total_changed || self.revocable.is_some(), self.phase(), self.master().cloned())
        {
            let total = self.latest_total().clone() + self.revocable();
            let gpus = self.config.gpus.clone();
            out.push(Output::ToMaster { to, call: AgentCall::UpdateResources { total, gpus } });
        }
    }

    /// Applies a changed total if the used resources fit into it. Called at the end of each turn.
    pub(in crate::core) fn apply_pending_total(&mut self) {
        if self.pending_total.is_none() || self.recovery.is_some() {
            return;
        }
        let used = guaranteed(&self.used_resources());
        if let Some(total) = self.pending_total.take_if(|total| total.contains(&used)) {
            self.config.info.resources = total;
            self.persist_agent();
        }
    }

    /// Checks whether tasks fit into the total resources if these have changed: the master may have launched the tasks
    /// before it learned about the change. Reservations and volumes are always checked, because the operation that should
    /// have created them may have been dropped.
    pub(in crate::core) fn check_fits(
        &self,
        framework: &FrameworkInfo,
        work: &TaskSpec,
        new_executor: bool,
    ) -> Result<(), TaskRejection> {
        let total = self.latest_total();
        let executor = work.containers()[0].executor.as_ref().filter(|_| new_executor);
        let tasks = work.containers().iter().map(|task| &task.resources);
        let requested: Resources = tasks.chain(executor.map(|executor| &executor.resources)).sum();
        let created = operations::changed(&requested);
        let state = dropped_state_for(framework);
        if !total.contains(&created) {
            let message = format!("the tasks need {created}, which the agent does not have");
            return Err(TaskRejection { state, reason: Reason::ResourcesUnknown, message });
        }
        if !self.total_changed {
            return Ok(());
        }
        let used = guaranteed(&self.used_resources());
        if total.contains(&(used.clone() + guaranteed(&requested))) {
            return Ok(());
        }
        let message = format!(
            "the agent's resources have changed: the tasks need {requested}, but {used} of {total} are in use"
        );
        Err(TaskRejection { state, reason: Reason::InvalidOffers, message })
    }
}
