//! The session of an executor with its agent, as plain data.
//!
//! ```text
//!              Start               Subscribed
//!  NotStarted ───────► Subscribing ───────────► Subscribed          connection
//!                       ▲     │ exit                │ exit
//!                       │     ▼                     ▼
//!                       └── BackingOff ◄────────────┤   framework with checkpointing
//!                              │ recovery timeout   │   framework without checkpointing
//!                              └─────► Lost ◄───────┘
//!
//!  Running ──► ShuttingDown ──► Draining ──► Terminated             phase
//!     └───────────── Stop ─────────▲
//! ```
//!
//! The session stores each update until the agent acknowledges it, and each task until an update of it is
//! acknowledged. Every subscription carries both.
//!
//! When the connection is lost, the executor shuts down: the session runs [`Callback::Shutdown`], waits for the last
//! acknowledgements (`Draining`) and terminates. From the beginning of a shutdown, a watchdog ensures that the process
//! exits. If the framework checkpoints, a draining session also waits for an agent that is restarting: no other process
//! knows the final states of its tasks. A request to terminate the process ends that wait.

mod agent;
mod calls;
mod input;
mod lease;
mod start_delay;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use driver::{DriverEvent, Outcome, Status, SubscriberEnd};
use libactor::{Machine, Pid, Random, Time};
use protocol::messages::{ExecutorCall, ExecutorCallKind};
use protocol::{ContainerId, ExecutorId, FrameworkId, StatusUpdate, TaskId, TaskInfo, Uuid};

pub use input::{Callback, Input, Output};
pub use lease::TaskLease;
pub use start_delay::StartDelay;

use crate::limits::{
    DRAIN_TIMEOUT, DRAIN_TIMEOUT_CHECKPOINT, MAX_CALLBACKS, MAX_CALLBACKS_HARD, MAX_UNACKNOWLEDGED,
};

/// The configuration of a session. Agents pass it to executors in the environment variables named here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionConfig {
    /// The framework that launched the executor: `MESOS_FRAMEWORK_ID`.
    pub framework_id: FrameworkId,
    /// The ID that the framework gave the executor: `MESOS_EXECUTOR_ID`.
    pub executor_id: ExecutorId,
    /// The container of this run of the executor: `MESOS_CONTAINER_ID`.
    pub container_id: ContainerId,
    /// The agent's actor: `MESOS_SLAVE_PID`.
    pub agent: Pid,
    /// Whether the executor survives a restart of the agent's process: `MESOS_CHECKPOINT`.
    pub checkpoint: bool,
    /// How long it waits for the agent to restart: `MESOS_RECOVERY_TIMEOUT`.
    pub recovery_timeout: Duration,
    /// Maximum delay before it subscribes again: `MESOS_SUBSCRIPTION_BACKOFF_MAX`.
    pub backoff_max: Duration,
    /// Time between the request to shut down and the kill: `MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD`.
    pub shutdown_grace: Duration,
    /// The address that the executor listens on: `LIBPROCESS_IP`. The default is the agent's address, which is on the
    /// same host.
    pub ip: Option<IpAddr>,
    /// Seed for the jitter of retries and the UUIDs of updates.
    pub seed: u64,
    /// Proves to the agent which executor this is. Absent if the agent does not require it.
    pub token: Option<String>,
    /// The directory of the executor's files and volumes: `MESOS_SANDBOX`.
    pub sandbox: std::path::PathBuf,
}

/// The session of an executor with its agent.
#[derive(Clone, Debug)]
pub struct Session {
    config: SessionConfig,
    random: Random,
    connection: Connection,
    phase: Phase,
    /// When the session stops waiting for the agent to restart.
    recovery_deadline: Option<Time>,
    /// Subscriptions since the last one that succeeded.
    failed_attempts: u32,
    /// Whether [`Callback::Registered`] was queued.
    registered: bool,
    /// Launched tasks without an acknowledged update.
    tasks: BTreeMap<TaskId, TaskInfo>,
    /// Unacknowledged updates, oldest first.
    updates: VecDeque<StatusUpdate>,
    /// The newest update that the last subscription carried.
    last_subscribed_update: Option<Uuid>,
    /// When to send all unacknowledged updates again, after a call was lost.
    resend_at: Option<Time>,
    callbacks: VecDeque<Callback>,
    running: Option<RunningCallback>,
    error: Option<String>,
    /// Whether the watchdog starts when the session terminates. An earlier start would cut the drain short.
    watchdog_deferred: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Connection {
    NotStarted,
    Subscribing {
        until: Time,
    },
    Subscribed,
    /// Waits before it subscribes again.
    BackingOff {
        until: Time,
    },
    /// The agent has exited for good.
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    ShuttingDown,
    /// An error callback is queued or running; the session terminates when it returns.
    Failing,
    /// Waits until the agent has acknowledged the last updates.
    Draining {
        status: Status,
        /// When to stop waiting; absent while the agent is restarting.
        until: Option<Time>,
    },
    Terminated {
        status: Status,
    },
}

/// The callback that has not returned yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RunningCallback {
    Shutdown,
    Error,
    Other,
}

impl Session {
    /// Creates a session that has not been started.
    pub fn new(config: SessionConfig) -> Self {
        Self {
            random: Random::new(config.seed),
            config,
            connection: Connection::NotStarted,
            phase: Phase::Running,
            recovery_deadline: None,
            failed_attempts: 0,
            registered: false,
            tasks: BTreeMap::new(),
            updates: VecDeque::new(),
            last_subscribed_update: None,
            resend_at: None,
            callbacks: VecDeque::new(),
            running: None,
            error: None,
            watchdog_deferred: false,
        }
    }

    /// Returns the driver's status.
    pub fn status(&self) -> Status {
        match (self.phase, self.connection) {
            (Phase::Terminated { status } | Phase::Draining { status, .. }, _) => status,
            (Phase::Failing, _) => Status::Aborted,
            (Phase::Running | Phase::ShuttingDown, Connection::NotStarted) => Status::NotStarted,
            (Phase::Running | Phase::ShuttingDown, _) => Status::Running,
        }
    }

    /// Returns the session's configuration.
    pub fn config(&self) -> &SessionConfig {
        &self.config
    }

    fn send(&mut self, call: ExecutorCallKind, out: &mut Vec<Output>) {
        let call = ExecutorCall {
            framework_id: self.config.framework_id.clone(),
            executor_id: self.config.executor_id.clone(),
            container_id: self.config.container_id.clone(),
            call,
        };
        out.push(Output::Send { to: self.config.agent.clone(), call });
    }

    /// Queues a callback. Only messages are dropped if the executor is too slow.
    fn push(&mut self, callback: Callback, out: &mut Vec<Output>) {
        if matches!(callback, Callback::Message(_)) && self.callbacks.len() >= MAX_CALLBACKS {
            tracing::warn!("dropping a message: callbacks are too slow");
        } else if self.callbacks.len() >= MAX_CALLBACKS_HARD {
            self.fail(
                format!("more than {MAX_CALLBACKS_HARD} callbacks are queued: the executor is too slow"),
                out,
            );
        } else {
            self.callbacks.push_back(callback);
        }
    }

    /// Runs the next callback, unless one is running.
    fn run_next_callback(&mut self, out: &mut Vec<Output>) {
        if self.running.is_some() || matches!(self.phase, Phase::Draining { .. } | Phase::Terminated { .. }) {
            return;
        }
        let Some(callback) = self.callbacks.pop_front() else { return };
        self.running = Some(match callback {
            Callback::Shutdown => RunningCallback::Shutdown,
            Callback::Error(_) => RunningCallback::Error,
            _ => RunningCallback::Other,
        });
        out.push(Output::Callback(callback));
    }

    /// Asks the executor to shut down. Queued callbacks are dropped: no further task is launched.
    fn shut_down(&mut self, out: &mut Vec<Output>) {
        if self.phase != Phase::Running {
            return;
        }
        self.phase = Phase::ShuttingDown;
        out.push(Output::Watchdog { after: self.config.shutdown_grace });
        self.callbacks.clear();
        self.callbacks.push_back(Callback::Shutdown);
    }

    /// Reports an error to the executor and terminates after that callback.
    fn fail(&mut self, message: String, out: &mut Vec<Output>) {
        if !matches!(self.phase, Phase::Running | Phase::ShuttingDown) {
            return;
        }
        tracing::error!(%message, "executor driver failed");
        if self.phase == Phase::Running {
            out.push(Output::Watchdog { after: self.config.shutdown_grace });
        }
        self.error = Some(message.clone());
        self.phase = Phase::Failing;
        self.callbacks.clear();
        self.callbacks.push_back(Callback::Error(message));
    }

    /// Terminates as soon as the agent has acknowledged all updates, or after a timeout.
    fn drain(&mut self, now: Time, status: Status, out: &mut Vec<Output>) {
        self.phase = Phase::Draining { status, until: None };
        if self.connection == Connection::Subscribed || self.connection == Connection::NotStarted {
            self.start_drain_timeout(now);
        }
        self.callbacks.clear();
        self.terminate_if_drained(out);
    }

    /// Limits the time that a draining session waits for acknowledgements. The agent is running and can send them.
    fn start_drain_timeout(&mut self, now: Time) {
        if let Phase::Draining { until, .. } = &mut self.phase {
            let timeout = if self.config.checkpoint { DRAIN_TIMEOUT_CHECKPOINT } else { DRAIN_TIMEOUT };
            *until = Some(now + timeout);
        }
    }

    /// Lets a draining session wait while the agent restarts, up to the recovery timeout.
    fn stop_drain_timeout(&mut self) {
        if let Phase::Draining { until, .. } = &mut self.phase {
            *until = None;
        }
    }

    /// Ends the wait for an absent agent when the process is asked to terminate: the host may be going down.
    fn limit_drain(&mut self, out: &mut Vec<Output>) {
        let Phase::Draining { status, .. } = self.phase else { return };
        if self.connection == Connection::Subscribed {
            // The agent may exit before it acknowledges the updates.
            out.push(Output::Watchdog { after: self.config.shutdown_grace });
        } else {
            self.terminate(status, out);
        }
    }

    fn terminate_if_drained(&mut self, out: &mut Vec<Output>) {
        let Phase::Draining { status, .. } = self.phase else { return };
        let can_deliver_updates = match self.connection {
            Connection::Subscribed => true,
            Connection::Subscribing { .. } | Connection::BackingOff { .. } => {
                self.config.checkpoint || self.recovery_deadline.is_some()
            }
            Connection::NotStarted | Connection::Lost => false,
        };
        if self.updates.is_empty() || !can_deliver_updates {
            self.terminate(status, out);
        }
    }

    fn terminate(&mut self, status: Status, out: &mut Vec<Output>) {
        self.phase = Phase::Terminated { status };
        self.callbacks.clear();
        if self.connection != Connection::NotStarted && self.connection != Connection::Lost {
            out.push(Output::Unlink { pid: self.config.agent.clone() });
        }
        if self.watchdog_deferred {
            out.push(Output::Watchdog { after: self.config.shutdown_grace });
        }
        out.push(Output::Terminate(Outcome { status, error: self.error.clone() }));
    }

    fn subscriber_ended(&mut self, now: Time, end: &SubscriberEnd, out: &mut Vec<Output>) {
        // An actor may stop once the driver is ending, but a failure is always an error.
        if self.phase == Phase::Running || *end != SubscriberEnd::Stopped {
            self.error.get_or_insert_with(|| end.to_string());
        }
        match self.phase {
            Phase::Running => {
                self.watchdog_deferred = true;
                self.drain(now, Status::Aborted, out);
            }
            Phase::ShuttingDown => self.drain(now, Status::Aborted, out),
            Phase::Failing => self.terminate(Status::Aborted, out),
            Phase::Draining { .. } | Phase::Terminated { .. } => {}
        }
    }

    fn driver_event(&mut self, now: Time, event: DriverEvent, out: &mut Vec<Output>) {
        match event {
            DriverEvent::CallbackReturned => match (self.phase, self.running.take()) {
                (Phase::ShuttingDown, Some(RunningCallback::Shutdown)) => {
                    self.drain(now, Status::Aborted, out);
                }
                (Phase::Failing, Some(RunningCallback::Error)) => self.terminate(Status::Aborted, out),
                _ => {}
            },
            DriverEvent::CallbackPanicked { message } => {
                self.error = Some(format!("a callback of the executor panicked: {message}"));
                out.push(Output::Watchdog { after: self.config.shutdown_grace });
                self.terminate(Status::Aborted, out);
            }
            DriverEvent::SubscriberEnded(end) => self.subscriber_ended(now, &end, out),
            DriverEvent::CallsOverflowed => {
                self.fail("too many calls are queued: some were lost".to_owned(), out);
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
            Input::Agent { from, event } => self.event(now, &from, event, out),
            Input::Exited { pid } => self.exited(now, &pid, self.config.checkpoint, out),
            // The agent is suspended or overloaded. Its process exists, so that the executor waits for it.
            Input::Unresponsive { pid } => self.exited(now, &pid, true, out),
            Input::Call(call) => self.call(now, call, out),
            Input::Stop if self.takes_calls() => self.drain(now, Status::Stopped, out),
            Input::ShutDown if self.takes_calls() => self.shut_down(out),
            Input::ShutDown => self.limit_drain(out),
            Input::Stop => {}
            Input::Abort => self.terminate(Status::Aborted, out),
            Input::NotSent => self.not_sent(now),
            Input::Driver(event) => self.driver_event(now, event, out),
        }
        self.run_next_callback(out);
    }

    fn deadline(&self) -> Option<Time> {
        if matches!(self.phase, Phase::Terminated { .. }) {
            return None;
        }
        let connection = match self.connection {
            Connection::Subscribing { until } | Connection::BackingOff { until } => Some(until),
            Connection::NotStarted | Connection::Subscribed | Connection::Lost => None,
        };
        let drain = match self.phase {
            Phase::Draining { until, .. } => until,
            _ => None,
        };
        [connection, drain, self.recovery_deadline, self.resend_at].into_iter().flatten().min()
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.deadline().is_none_or(|until| until > now) {
            return;
        }
        match self.phase {
            Phase::Draining { status, until: Some(until) } if until <= now => {
                return self.terminate(status, out);
            }
            _ => {}
        }
        self.tick_connection(now, out);
        self.run_next_callback(out);
    }

    fn check(&self) {
        assert!(self.callbacks.len() <= MAX_CALLBACKS_HARD, "the callback queue must be bounded");
        assert!(self.updates.len() <= MAX_UNACKNOWLEDGED, "unacknowledged updates must be bounded");
        let uuids: BTreeSet<_> = self.updates.iter().map(|update| update.status.uuid).collect();
        assert_eq!(uuids.len(), self.updates.len(), "the UUIDs of updates must be unique");
        assert!(!uuids.contains(&None), "every update must have a UUID");
        let runs_callbacks = !matches!(self.phase, Phase::Draining { .. } | Phase::Terminated { .. });
        assert!(
            !runs_callbacks || self.running.is_some() || self.callbacks.is_empty(),
            "a callback must run while others are queued"
        );
    }
}
