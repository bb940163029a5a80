//! The session of a scheduler with the leading master, as plain data.
//!
//! ```text
//!              Start              leader detected               Subscribed
//!  NotStarted ───────► Detecting ─────────────────► Subscribing ────────────► Subscribed
//!                          ▲                         ▲       │ timeout, exit       │ exit: Disconnected
//!                          │                         │       ▼                     ▼
//!                          │                         └── BackingOff ◄──────────────┘
//!                          │                                 │
//!                          └──────────── no leader ──────────┴── from Subscribed: Disconnected
//!
//!  any of these ── another leader, or another epoch ──► Subscribing   (from Subscribed: Disconnected)
//!  any ── Stop, Abort, a panic ──► Terminated        any ── Error event ──► Failing ──► Terminated
//! ```
//!
//! A [detector](libactor::detect) reports the leader. The session subscribes with a new leader at once, retries with
//! exponential backoff while the leader does not reply, and ignores all other masters. A master that leads again in
//! another epoch has forgotten its schedulers and counts as a new leader. Every subscription carries the framework's
//! ID, if it has one, and its suppressed roles.
//!
//! Callbacks run one at a time: the next one waits for
//! [`DriverEvent::CallbackReturned`](driver::DriverEvent::CallbackReturned). With implicit acknowledgements,
//! an update is acknowledged when its callback has returned. The queue of callbacks is bounded:
//!
//! | callback | below [`MAX_CALLBACKS`] | from [`MAX_CALLBACKS`] | at [`MAX_CALLBACKS_HARD`] |
//! |---|---|---|---|
//! | offers | queued | declined | |
//! | rescinded offer, if the offer is still queued | removed with the offer | removed with the offer | removed with the offer |
//! | update with a UUID, which the agent repeats | queued once | replaces queued offers, else dropped | |
//! | status of an operation with a UUID, which the agent repeats | queued | dropped | |
//! | message of an executor (delivered at most once) | queued | dropped | |
//! | all others: updates of the master, failures, connection changes | queued | queued | the driver ends with an error |
//!
//! Without a master, calls are dropped, with three exceptions: the session remembers suppressed and revived roles, it
//! reports tasks that were to be launched as TASK_LOST (or TASK_DROPPED, to partition-aware frameworks) and operations
//! as dropped, and a stop ends the driver.
//!
//! With [`SessionConfig::reconciles`], the session tracks each task that the framework launches, asks about or receives an
//! update for. It asks the master about a task after a launch without an update and after each subscription, and repeats
//! all questions, also those of the framework, until they are answered.

mod calls;
mod connect;
mod events;
mod input;
mod queue;
mod reconcile;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use driver::{DriverEvent, Outcome, Status};
use libactor::detect::Leader;
use libactor::{Machine, Pid, Random, Time};
use protocol::messages::Call;
use protocol::{FrameworkId, FrameworkInfo, OfferConstraints, Role};

pub use input::{Callback, Input, Output};

use crate::AbortReason;
use crate::limits::{MAX_CALLBACKS, MAX_CALLBACKS_HARD};
use queue::{Admission, CallbackQueue};
use reconcile::TaskReconciler;

/// The configuration of a session.
#[derive(Clone, Debug)]
pub struct SessionConfig {
    /// The framework that subscribes. With an ID, it takes over from an earlier scheduler.
    pub framework: FrameworkInfo,
    /// Whether updates are acknowledged when their callback has returned.
    pub implicit_acknowledgements: bool,
    /// Whether the session asks the master about the framework's tasks until each has a known state.
    pub reconciles: bool,
    /// Whether an election decides which scheduler runs the framework. The session then replaces an ID that was removed before
    /// its start, has its ID stored after each subscription, and subscribes again if another scheduler has displaced it.
    pub is_elected: bool,
    /// Roles that are suppressed from the first subscription on.
    pub suppressed_roles: BTreeSet<Role>,
    /// Agents from which the framework wants offers.
    pub offer_constraints: OfferConstraints,
    /// Seed for the jitter of retries.
    pub seed: u64,
}

/// The session of a scheduler with the leading master.
#[derive(Clone, Debug)]
pub struct Session {
    framework: FrameworkInfo,
    leader: Option<Leader>,
    /// Whether the exit of the leader's actor will be reported.
    linked: bool,
    implicit_acknowledgements: bool,
    suppressed_roles: BTreeSet<Role>,
    offer_constraints: OfferConstraints,
    random: Random,
    phase: Phase,
    /// Consecutive subscriptions without a reply.
    failed_attempts: u32,
    /// Whether the log has a warning that the driver cannot subscribe.
    warned: bool,
    /// Whether [`Callback::Registered`] was queued.
    registered: bool,
    /// Absent if the framework reconciles its tasks by itself.
    reconciler: Option<TaskReconciler>,
    callbacks: CallbackQueue,
    running: Option<RunningCallback>,
    is_elected: bool,
    /// An ID that must be stored before the next callback.
    unsaved_id: Option<FrameworkId>,
    error: Option<AbortReason>,
    /// Whether [`Output::Failed`] was requested.
    has_reported_error: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    NotStarted,
    /// No master leads.
    Detecting {
        /// When to log a warning; absent if it was logged.
        warn_at: Option<Time>,
    },
    Subscribing {
        until: Time,
    },
    Subscribed,
    /// Waits before it subscribes again.
    BackingOff {
        until: Time,
    },
    /// An error callback is queued or running; the session terminates when it returns.
    Failing,
    Terminated {
        status: Status,
    },
}

/// The callback that has not returned yet.
#[derive(Clone, Debug, PartialEq, Eq)]
struct RunningCallback {
    /// The call to send when the callback returns.
    acknowledgement: Option<Call>,
    /// Whether it reports an error, after which the driver ends.
    is_error: bool,
}

impl Session {
    /// Creates a session that has not been started.
    pub fn new(config: SessionConfig) -> Self {
        Self {
            framework: config.framework,
            leader: None,
            linked: false,
            implicit_acknowledgements: config.implicit_acknowledgements,
            suppressed_roles: config.suppressed_roles,
            offer_constraints: config.offer_constraints,
            random: Random::new(config.seed),
            phase: Phase::NotStarted,
            failed_attempts: 0,
            warned: false,
            registered: false,
            reconciler: config.reconciles.then(TaskReconciler::default),
            callbacks: CallbackQueue::default(),
            running: None,
            is_elected: config.is_elected,
            unsaved_id: None,
            error: None,
            has_reported_error: false,
        }
    }

    /// Returns the number of callbacks that wait for the running one.
    pub fn queued_callbacks(&self) -> usize {
        self.callbacks.len()
    }

    /// Returns the driver's status.
    pub fn status(&self) -> Status {
        match self.phase {
            Phase::NotStarted => Status::NotStarted,
            Phase::Detecting { .. }
            | Phase::Subscribing { .. }
            | Phase::Subscribed
            | Phase::BackingOff { .. } => Status::Running,
            Phase::Failing => Status::Aborted,
            Phase::Terminated { status } => status,
        }
    }

    /// Returns the master with which the framework is subscribed.
    pub fn master(&self) -> Option<&Pid> {
        self.leader.as_ref().filter(|_| self.phase == Phase::Subscribed).map(|leader| &leader.pid)
    }

    /// Returns the detected leader, the only master whose events have an effect.
    pub fn leader(&self) -> Option<&Leader> {
        self.leader.as_ref()
    }

    /// Returns the framework, with its ID once the master has assigned one.
    pub fn framework(&self) -> &FrameworkInfo {
        &self.framework
    }

    /// Runs the next callback, unless one is running.
    fn run_next_callback(&mut self, out: &mut Vec<Output>) {
        if self.running.is_some() || matches!(self.phase, Phase::NotStarted | Phase::Terminated { .. }) {
            return;
        }
        self.report_error(out);
        if let Some(id) = self.unsaved_id.take() {
            self.running = Some(RunningCallback { acknowledgement: None, is_error: false });
            return out.push(Output::SaveId(id));
        }
        let Some(callback) = self.callbacks.pop() else { return };
        let acknowledgement = match &callback {
            Callback::Update(status) => status.acknowledgement(),
            Callback::OperationUpdate(status) => status.acknowledgement(),
            _ => None,
        };
        self.running = Some(RunningCallback {
            acknowledgement: acknowledgement.filter(|_| self.implicit_acknowledgements),
            is_error: matches!(callback, Callback::Error(_)),
        });
        out.push(Output::Callback(callback));
    }

    fn report_error(&mut self, out: &mut Vec<Output>) {
        if let Some(reason) = self.error.as_ref().filter(|_| !self.has_reported_error) {
            self.has_reported_error = true;
            out.push(Output::Failed(reason.clone()));
        }
    }

    fn terminate(&mut self, status: Status, out: &mut Vec<Output>) {
        self.report_error(out);
        self.unlink(out);
        self.callbacks.clear();
        self.phase = Phase::Terminated { status };
        out.push(Output::Terminate(Outcome { status, error: self.error.as_ref().map(ToString::to_string) }));
    }

    /// Reports an error to the scheduler and terminates after that callback.
    fn fail(&mut self, reason: AbortReason) {
        if self.phase == Phase::Failing {
            return;
        }
        let message = reason.to_string();
        tracing::error!(error = %message, "scheduler driver failed");
        self.error = Some(reason);
        self.callbacks.clear();
        self.phase = Phase::Failing;
        let admission = self.callbacks.push(Callback::Error(message), &mut Vec::new());
        assert_eq!(admission, Admission::Queued, "an empty queue has room");
    }

    fn driver_event(&mut self, event: DriverEvent, out: &mut Vec<Output>) {
        match event {
            DriverEvent::CallbackReturned => self.callback_returned(out),
            DriverEvent::CallbackPanicked { message } => {
                let message = format!("a callback of the scheduler panicked: {message}");
                self.error = Some(AbortReason::Scheduler(message));
                self.terminate(Status::Aborted, out);
            }
            DriverEvent::SubscriberEnded(end) => {
                self.error.get_or_insert_with(|| AbortReason::Scheduler(end.to_string()));
                self.terminate(Status::Aborted, out);
            }
            DriverEvent::CallsOverflowed => {
                self.fail(AbortReason::Overloaded("too many calls are queued: some were lost".to_owned()));
            }
        }
    }
}

impl Machine for Session {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        if matches!(self.phase, Phase::Terminated { .. }) {
            return;
        }
        match input {
            Input::Start => self.start(now, out),
            Input::MasterDetected { master } => self.leader_changed(now, master, out),
            Input::Master { from, event } => self.event(now, from, event, out),
            Input::Exited { pid } => self.exited(now, &pid, out),
            Input::Call(call) => self.call(now, call, out),
            Input::Stop { failover } => self.stop(failover, out),
            Input::Abort => self.terminate(Status::Aborted, out),
            Input::Fail(reason) => self.fail(reason),
            Input::NotSent { call } => self.not_sent(now, *call),
            Input::Driver(event) => self.driver_event(event, out),
        }
        self.run_next_callback(out);
    }

    fn deadline(&self) -> Option<Time> {
        match self.phase {
            Phase::Detecting { warn_at } => warn_at,
            Phase::Subscribing { until } | Phase::BackingOff { until } => Some(until),
            // Answers cannot be shed, so the questions wait for a slow scheduler.
            Phase::Subscribed if self.callbacks.len() < MAX_CALLBACKS => self.reconciler.as_ref()?.deadline(),
            Phase::NotStarted | Phase::Subscribed | Phase::Failing | Phase::Terminated { .. } => None,
        }
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.deadline().is_none_or(|until| until > now) {
            return;
        }
        match self.phase {
            Phase::BackingOff { .. } => self.subscribe(now, out),
            Phase::Subscribing { .. } => self.subscription_failed(now),
            Phase::Detecting { .. } => self.no_leader_detected(),
            Phase::Subscribed => self.reconcile(now, out),
            Phase::NotStarted | Phase::Failing | Phase::Terminated { .. } => {}
        }
    }

    fn check(&self) {
        assert!(self.callbacks.len() <= MAX_CALLBACKS_HARD, "the callback queue must be bounded");
        let with_uuid = self
            .callbacks
            .iter()
            .filter(|callback| matches!(callback, Callback::Update(status) if status.uuid.is_some()))
            .count();
        assert_eq!(
            with_uuid,
            self.callbacks.tracked_updates(),
            "queued updates must be tracked by their UUIDs"
        );
        assert!(!self.linked || self.leader.is_some(), "only the leader may be linked");
        assert!(
            !matches!(self.phase, Phase::Detecting { .. }) || self.leader.is_none(),
            "the session must subscribe with a detected leader"
        );
        if self.phase == Phase::Subscribed {
            assert!(self.linked, "the master must be linked while subscribed");
            assert!(self.framework.id.is_some(), "a subscribed framework must have an ID");
        } else {
            assert!(
                !self.callbacks.iter().any(|callback| matches!(callback, Callback::Offers(_))),
                "offers must be removed when the master disconnects"
            );
        }
        assert!(
            self.running.is_some() || self.callbacks.len() == 0 || self.phase == Phase::NotStarted,
            "a callback must run while others are queued"
        );
    }
}
