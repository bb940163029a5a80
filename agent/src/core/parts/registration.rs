//! The connection to the leading master. All calls to the master leave through it.

use std::collections::BTreeMap;
use std::time::Duration;

use libactor::detect::Leader;
use libactor::{Pid, Random, Time, Timers};
use protocol::messages::AgentCall;
use protocol::{ExecutorId, FrameworkId};

use super::timer::Timer;
use super::workloads::Workloads;
use crate::core::Output;
use crate::core::limits::MAX_REGISTRATION_BACKOFF;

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
pub(crate) struct Registration {
    /// The detected master.
    master: Option<Leader>,
    phase: RegistrationPhase,
    /// Whether the master's actor is linked, so that its exit will be reported.
    linked: bool,
    /// Whether this master has accepted a registration since it was detected.
    accepted: bool,
    /// The wait after the next attempt is a random part of this.
    backoff: Duration,
    /// Set by the master when it accepts the registration.
    ping_timeout: Duration,
    /// Exit statuses of executors that exited while the agent was registering; reported once it is registered. Bounded
    /// by the number of executors at that time.
    deferred_exits: BTreeMap<(FrameworkId, ExecutorId), i32>,
}

impl Registration {
    pub(crate) fn phase(&self) -> RegistrationPhase {
        self.phase
    }

    pub(crate) fn is_registered(&self) -> bool {
        self.phase == RegistrationPhase::Running
    }

    /// Whether this master has accepted a registration since it was detected.
    pub(crate) fn was_accepted(&self) -> bool {
        self.accepted
    }

    pub(crate) fn master(&self) -> Option<&Pid> {
        self.master.as_ref().map(|leader| &leader.pid)
    }

    pub(crate) fn ping_timeout(&self) -> Duration {
        self.ping_timeout
    }

    /// Sends a call if a master is detected, whether or not it has registered the agent.
    pub(crate) fn send(&self, call: AgentCall, out: &mut Vec<Output>) {
        out.extend(self.master().map(|to| Output::ToMaster { to: to.clone(), call }));
    }

    /// Stores the detected master. Returns whether that has ended the previous registration.
    pub(crate) fn detect(
        &mut self,
        master: Option<Leader>,
        timers: &mut Timers<Timer>,
        out: &mut Vec<Output>,
    ) -> bool {
        let previous = std::mem::replace(&mut self.master, master);
        if self.phase == RegistrationPhase::Recovering || previous == self.master {
            return false;
        }
        if let Some(Leader { pid, .. }) = previous
            && std::mem::take(&mut self.linked)
        {
            out.push(Output::Unlink { pid });
        }
        self.accepted = false;
        self.phase = RegistrationPhase::Disconnected;
        timers.cancel(&Timer::Register);
        timers.cancel(&Timer::PingTimeout);
        true
    }

    /// Starts a series of attempts with this initial backoff. Returns `false` if no master is detected.
    pub(crate) fn start(&mut self, backoff: Duration, timers: &mut Timers<Timer>) -> bool {
        if self.master.is_none() {
            self.phase = RegistrationPhase::Disconnected;
            return false;
        }
        timers.cancel(&Timer::PingTimeout);
        self.phase = RegistrationPhase::Registering;
        self.deferred_exits.clear();
        self.backoff = backoff;
        true
    }

    /// Schedules the next attempt after a random part of the backoff.
    pub(crate) fn schedule_attempt(&self, now: Time, random: &mut Random, timers: &mut Timers<Timer>) {
        let nanos = u64::try_from(self.backoff.as_nanos()).unwrap_or(u64::MAX);
        timers.set(Timer::Register, now + Duration::from_nanos(random.below(nanos.max(1))));
    }

    pub(crate) fn double_backoff(&mut self) {
        self.backoff = (self.backoff * 2).min(MAX_REGISTRATION_BACKOFF);
    }

    /// Links the detected master unless it is linked already, and returns it.
    pub(crate) fn link(&mut self, out: &mut Vec<Output>) -> Option<Pid> {
        let pid = self.master()?.clone();
        if !std::mem::replace(&mut self.linked, true) {
            out.push(Output::Link { pid: pid.clone() });
        }
        Some(pid)
    }

    pub(crate) fn link_lost(&mut self) {
        self.linked = false;
    }

    /// Ends the attempts. Returns `false` if the agent was registered already.
    pub(crate) fn accept(&mut self, now: Time, ping_timeout: Duration, timers: &mut Timers<Timer>) -> bool {
        timers.cancel(&Timer::Register);
        timers.set(Timer::PingTimeout, now + ping_timeout);
        self.accepted = true;
        self.ping_timeout = ping_timeout;
        std::mem::replace(&mut self.phase, RegistrationPhase::Running) != RegistrationPhase::Running
    }

    pub(crate) fn report_executor_exit(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        status: i32,
        out: &mut Vec<Output>,
    ) {
        let framework_id = framework_id.clone();
        let executor_id = executor_id.clone();
        match self.phase {
            RegistrationPhase::Running => {
                self.send(AgentCall::ExecutorExited { framework_id, executor_id, status }, out)
            }
            // The pending registration may still name the executor.
            RegistrationPhase::Registering => {
                self.deferred_exits.insert((framework_id, executor_id), status);
            }
            // The master sees that it is missing from the list of executors at the next registration.
            RegistrationPhase::Disconnected | RegistrationPhase::Recovering => {}
        }
    }

    /// Reports the executors that exited after the accepted registration was sent, unless they run again.
    pub(crate) fn report_deferred_exits(&mut self, workloads: &Workloads, out: &mut Vec<Output>) {
        for ((framework_id, executor_id), status) in std::mem::take(&mut self.deferred_exits) {
            if workloads.executor(&framework_id, &executor_id).is_none() {
                self.report_executor_exit(&framework_id, &executor_id, status, out);
            }
        }
    }

    pub(crate) fn check(&self, timers: &Timers<Timer>) {
        assert!(self.phase != RegistrationPhase::Disconnected || self.master.is_none());
        assert!(self.master.is_some() || self.phase <= RegistrationPhase::Disconnected);
        assert_eq!(self.phase == RegistrationPhase::Registering, timers.is_set(&Timer::Register));
        assert_eq!(self.phase == RegistrationPhase::Running, timers.is_set(&Timer::PingTimeout));
    }
}
