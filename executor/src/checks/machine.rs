//! Schedules probes of a task and judges their results.
//!
//! ```text
//!       Start            delay, interval
//!  Idle ─────► Waiting ─────────────────► Probing
//!               │   ▲────── result ─────────┘ │
//!               └─── Stop ──► Stopped ◄─ Stop ┘
//! ```
//!
//! A health check reports every failure, the first success, and the first success after failures. A general check reports
//! changes of its result. Each reports at most once in [`MIN_REPORT_INTERVAL`], and then its newest result.
//!
//! Failures before the first success are ignored during the grace period. When the number of consecutive failures reaches
//! the limit, the health check always reports the last failure and requests that the task is killed.

use std::time::Duration;

use libactor::{Machine, Time};
use protocol::check::ReadinessPolicy;
use protocol::{Check, CheckStatus, HealthCheck, ProbeTiming};
use serde::{Deserialize, Serialize};

use crate::limits::{MIN_PROBE_INTERVAL, MIN_REPORT_INTERVAL};

/// A task has at most one check of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckKind {
    Health,
    General,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    /// The exit status of the command.
    Exited(i32),
    /// The status code of the HTTP response.
    HttpStatus(u16),
    /// The TCP connection succeeded, or the gRPC service is serving.
    Connected,
    /// The TCP connection failed, with the reason.
    NotConnected(String),
    /// The probe timed out or could not run, with the reason.
    Failed(String),
}

#[derive(Clone, Debug)]
pub(crate) enum Input {
    /// The task is running.
    Start,
    ProbeFinished {
        kind: CheckKind,
        result: ProbeResult,
    },
    /// The task is being killed.
    Stop,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// Run a probe and report [`Input::ProbeFinished`]. At most one of each kind runs at a time.
    Probe { kind: CheckKind, timeout: Option<Duration> },
    /// Abort the running probe of this kind.
    Cancel { kind: CheckKind },
    /// Pass a result on to the task.
    Report(CheckReport),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CheckReport {
    /// The result of the health check.
    Health { healthy: bool, message: String },
    /// The new result of the check.
    Check(CheckStatus),
    /// The health check failed too often: the task must be killed.
    Kill { message: String },
}

/// The checks of one task.
#[derive(Clone, Debug)]
pub(crate) struct Checks {
    health: Option<Health>,
    general: Option<General>,
}

#[derive(Clone, Debug)]
struct Health {
    schedule: ProbeSchedule,
    /// The name of the probe's kind, such as `HTTP`.
    probe: &'static str,
    grace_period: Duration,
    max_failures: u32,
    started: Option<Time>,
    /// Whether no probe has succeeded yet.
    initializing: bool,
    consecutive_failures: u32,
    last: Option<bool>,
    /// Message that explains `last`.
    message: String,
    reported: Reported<bool>,
}

#[derive(Clone, Debug)]
struct General {
    schedule: ProbeSchedule,
    last: CheckStatus,
    reported: Reported<CheckStatus>,
    /// The status of this kind of check without a result.
    no_result: CheckStatus,
    policy: ReadinessPolicy,
    /// Number of further failures that leave the task ready.
    tolerance: u32,
}

#[derive(Clone, Debug)]
struct ProbeSchedule {
    kind: CheckKind,
    timing: ProbeTiming,
    state: ScheduleState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScheduleState {
    Idle,
    Waiting { until: Time },
    Probing,
    Stopped,
}

/// The last reported value, and the time from which another one may be reported.
#[derive(Clone, Debug)]
struct Reported<T> {
    value: Option<T>,
    next: Time,
}

impl<T: PartialEq> Reported<T> {
    /// Returns when to report a value, or `None` if it was reported.
    fn due(&self, value: Option<T>) -> Option<Time> {
        (value.is_some() && value != self.value).then_some(self.next)
    }

    fn set(&mut self, now: Time, value: T) {
        self.value = Some(value);
        self.next = now + MIN_REPORT_INTERVAL;
    }
}

impl ProbeSchedule {
    fn new(kind: CheckKind, timing: ProbeTiming) -> Self {
        Self { kind, timing, state: ScheduleState::Idle }
    }

    fn deadline(&self) -> Option<Time> {
        match self.state {
            ScheduleState::Waiting { until } => Some(until),
            ScheduleState::Idle | ScheduleState::Probing | ScheduleState::Stopped => None,
        }
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.deadline().is_some_and(|until| until <= now) {
            self.state = ScheduleState::Probing;
            out.push(Output::Probe { kind: self.kind, timeout: self.timing.timeout });
        }
    }

    /// Schedules the next probe. Returns false if no result was expected, which must be ignored then.
    fn probe_finished(&mut self, now: Time) -> bool {
        let expected = self.state == ScheduleState::Probing;
        if expected {
            self.state = ScheduleState::Waiting { until: now + self.timing.interval.max(MIN_PROBE_INTERVAL) };
        }
        expected
    }

    fn control(&mut self, now: Time, input: &Input, out: &mut Vec<Output>) {
        match (input, self.state) {
            (Input::Start, ScheduleState::Idle) => {
                self.state = ScheduleState::Waiting { until: now + self.timing.delay };
            }
            (Input::Stop, ScheduleState::Probing) => {
                out.push(Output::Cancel { kind: self.kind });
                self.state = ScheduleState::Stopped;
            }
            (Input::Stop, _) => self.state = ScheduleState::Stopped,
            _ => {}
        }
    }
}

impl Health {
    fn probe_finished(&mut self, now: Time, result: &ProbeResult, out: &mut Vec<Output>) {
        if !self.schedule.probe_finished(now) {
            return;
        }
        match failure(result) {
            None => {
                self.initializing = false;
                self.consecutive_failures = 0;
                self.last = Some(true);
                self.message = format!("{} health check passed", self.probe);
                self.report_if_due(now, out);
            }
            Some(error) => self.failed(now, &error, out),
        }
    }

    fn failed(&mut self, now: Time, error: &str, out: &mut Vec<Output>) {
        let probe = self.probe;
        let in_grace_period = self
            .started
            .is_some_and(|started| !self.grace_period.is_zero() && now.since(started) <= self.grace_period);
        if self.initializing && in_grace_period {
            tracing::info!(%error, "{probe} health check failed within the grace period");
            return;
        }
        self.consecutive_failures = self.consecutive_failures.saturating_add(1);
        self.last = Some(false);
        tracing::warn!(%error, failures = self.consecutive_failures, "{probe} health check failed");
        // Mesos treats a limit of 0 as 1.
        let max_failures = self.max_failures.max(1);
        let failures = self.consecutive_failures;
        self.message = format!("{probe} health check failed ({failures} of {max_failures}): {error}");
        if failures >= max_failures || self.reported.next <= now {
            self.report(now, false, out);
        }
        if failures >= max_failures {
            let times = match failures {
                1 => "once".to_owned(),
                more => format!("{more} times in a row"),
            };
            out.push(Output::Report(CheckReport::Kill {
                message: format!("{probe} health check failed {times}: {error}"),
            }));
            self.schedule.state = ScheduleState::Stopped;
        }
    }

    fn report_if_due(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.reported.due(self.last).is_some_and(|at| at <= now)
            && let Some(healthy) = self.last
        {
            self.report(now, healthy, out);
        }
    }

    fn report(&mut self, now: Time, healthy: bool, out: &mut Vec<Output>) {
        self.reported.set(now, healthy);
        out.push(Output::Report(CheckReport::Health { healthy, message: self.message.clone() }));
    }
}

impl General {
    fn probe_finished(&mut self, now: Time, result: &ProbeResult, out: &mut Vec<Output>) {
        if !self.schedule.probe_finished(now) {
            return;
        }
        if failure(result).is_none() {
            self.tolerance = self.policy.tolerated_failures;
        } else if self.tolerance > 0 {
            self.tolerance -= 1;
            return;
        } else if let Some(interval) = self.policy.unready_interval {
            self.schedule.state = ScheduleState::Waiting { until: now + interval.max(MIN_PROBE_INTERVAL) };
        }
        self.last = match (result, self.no_result) {
            (ProbeResult::Exited(status), CheckStatus::Command(_)) => CheckStatus::Command(Some(*status)),
            (ProbeResult::HttpStatus(code), CheckStatus::Http(_)) => CheckStatus::Http(Some(*code)),
            (ProbeResult::Connected, CheckStatus::Tcp(_)) => CheckStatus::Tcp(Some(true)),
            (ProbeResult::NotConnected(_), CheckStatus::Tcp(_)) => CheckStatus::Tcp(Some(false)),
            (ProbeResult::Failed(error), _) => {
                tracing::warn!(%error, "check has no result");
                self.no_result
            }
            _ => self.no_result,
        };
        self.report_if_due(now, out);
    }

    fn report_if_due(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.reported.due(Some(self.last)).is_some_and(|at| at <= now) {
            self.reported.set(now, self.last);
            out.push(Output::Report(CheckReport::Check(self.last)));
        }
    }
}

impl Checks {
    pub(crate) fn new(health: Option<&HealthCheck>, general: Option<&Check>) -> Self {
        Self {
            health: health.map(|check| Health {
                schedule: ProbeSchedule::new(CheckKind::Health, check.timing),
                probe: check.probe.kind(),
                grace_period: check.grace_period,
                max_failures: check.consecutive_failures,
                started: None,
                initializing: true,
                consecutive_failures: 0,
                last: None,
                message: String::new(),
                reported: Reported { value: None, next: Time::default() },
            }),
            general: general.map(|check| {
                let no_result = CheckStatus::without_result(&check.probe);
                General {
                    schedule: ProbeSchedule::new(CheckKind::General, check.timing),
                    last: no_result,
                    // The first updates of the task carry it.
                    reported: Reported { value: Some(no_result), next: Time::default() },
                    no_result,
                    policy: ReadinessPolicy::default(),
                    tolerance: 0,
                }
            }),
        }
    }

    /// Applies a policy to the general check.
    pub(crate) fn with_policy(mut self, policy: ReadinessPolicy) -> Self {
        if let Some(general) = &mut self.general {
            general.policy = policy;
        }
        self
    }
}

/// Returns why a result is that of an unhealthy task, or `None` if it is healthy. Source: Mesos
/// `health_checker.cpp`.
fn failure(result: &ProbeResult) -> Option<String> {
    match result {
        ProbeResult::Exited(0) | ProbeResult::HttpStatus(200..400) | ProbeResult::Connected => None,
        ProbeResult::Exited(status) => Some(format!("Command exited with status {status}")),
        ProbeResult::HttpStatus(code) => Some(format!("Unexpected HTTP response code: {code}")),
        ProbeResult::NotConnected(error) => Some(format!("TCP connection failed: {error}")),
        ProbeResult::Failed(error) => Some(error.clone()),
    }
}

impl Machine for Checks {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        if let Some(health) = &mut self.health {
            match &input {
                Input::ProbeFinished { kind: CheckKind::Health, result } => {
                    health.probe_finished(now, result, out);
                }
                other => health.schedule.control(now, other, out),
            }
            if matches!(input, Input::Start) {
                health.started.get_or_insert(now);
            }
        }
        if let Some(general) = &mut self.general {
            match &input {
                Input::ProbeFinished { kind: CheckKind::General, result } => {
                    general.probe_finished(now, result, out);
                }
                other => general.schedule.control(now, other, out),
            }
        }
    }

    fn deadline(&self) -> Option<Time> {
        let health = self.health.as_ref().filter(|health| health.schedule.state != ScheduleState::Stopped);
        let general =
            self.general.as_ref().filter(|general| general.schedule.state != ScheduleState::Stopped);
        [
            health.and_then(|health| health.schedule.deadline()),
            health.and_then(|health| health.reported.due(health.last)),
            general.and_then(|general| general.schedule.deadline()),
            general.and_then(|general| general.reported.due(Some(general.last))),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        let health = self.health.as_mut();
        if let Some(health) = health.filter(|health| health.schedule.state != ScheduleState::Stopped) {
            health.report_if_due(now, out);
            health.schedule.tick(now, out);
        }
        let general = self.general.as_mut();
        if let Some(general) = general.filter(|general| general.schedule.state != ScheduleState::Stopped) {
            general.report_if_due(now, out);
            general.schedule.tick(now, out);
        }
    }

    fn check(&self) {
        if let Some(health) = &self.health {
            assert!(health.initializing || health.last.is_some(), "a success must set the last result");
            assert!(
                health.consecutive_failures == 0 || health.last == Some(false),
                "a failure must make the task unhealthy"
            );
        }
    }
}

#[cfg(test)]
mod tests;
