//! Runs the checks of a task: with the clock, and one probe of each kind at a time.

use std::collections::VecDeque;

use libactor::Machine;
use protocol::check::{ImageCheckFallback, ReadinessPolicy};
use protocol::container::TaskRuntime;
use protocol::wire::convert;
use protocol::{Check, CheckStatus, Command, HealthCheck, Probe, TaskInfo};

use super::machine::{CheckKind, CheckReport, Checks, Input, Output, ProbeResult};
use super::probe::{Prober, RunningProbe};
use crate::error::LaunchFailure;

/// The checks that a task requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TaskChecks {
    health: Option<HealthCheck>,
    general: Option<Check>,
    policy: ReadinessPolicy,
    /// Whether the general check passes without a probe, because the image has no `HEALTHCHECK`.
    passes_at_once: bool,
}

impl TaskChecks {
    /// Reads the checks of a task.
    ///
    /// # Errors
    /// If a check is invalid, or has a secret whose value is not available.
    pub(crate) fn from_task(task: &TaskInfo) -> Result<Self, LaunchFailure> {
        if task.details.is_none() {
            return Ok(Self::default());
        }
        task.check_secret_values()?;
        let details = task.details();
        let health = details.health_check.as_ref().map(convert::health_check).transpose();
        let general = details.check.as_ref().map(convert::check).transpose();
        Ok(Self {
            health: health.map_err(|invalid| LaunchFailure::InvalidCheck(invalid.0))?,
            policy: task.execution.readiness,
            passes_at_once: false,
            general: general.map_err(|invalid| LaunchFailure::InvalidCheck(invalid.0))?,
        })
    }

    /// Replaces the command of the general check by the `HEALTHCHECK` of the image, if the task requests that.
    ///
    /// # Errors
    /// The task requires that check, but the image has none.
    pub(crate) fn with_image_check(mut self, runtime: &TaskRuntime) -> Result<Self, LaunchFailure> {
        let Some(usage) = self.policy.from_image else { return Ok(self) };
        let Some(Check { probe: Probe::Command(info), timing }) = &mut self.general else { return Ok(self) };
        let check = match runtime {
            TaskRuntime::Image(image) => &image.health_check,
            TaskRuntime::Docker { health_check, .. } => health_check,
            TaskRuntime::Host => return Err(LaunchFailure::NoImageCheck),
        };
        let Some(path) = check.command.first() else {
            return self.with_fallback(usage.fallback).ok_or(LaunchFailure::NoImageCheck);
        };
        info.command = Command::Argv { path: path.clone(), arguments: check.command.clone() };
        if let Some(interval) = check.interval.filter(|_| usage.takes_interval) {
            timing.interval = interval;
            self.policy.unready_interval.take_if(|unready| *unready > interval);
        }
        if let Some(timeout) = check.timeout.filter(|_| usage.takes_timeout) {
            timing.timeout = Some(timeout);
        }
        if let Some(retries) = check.retries.filter(|_| usage.takes_retries) {
            self.policy.tolerated_failures = retries.saturating_sub(1);
        }
        Ok(self)
    }

    /// Returns the checks for an image without a `HEALTHCHECK`, unless the task must fail.
    fn with_fallback(mut self, fallback: ImageCheckFallback) -> Option<Self> {
        match fallback {
            ImageCheckFallback::Fail => return None,
            ImageCheckFallback::Pass => {
                self.general = None;
                self.passes_at_once = true;
            }
            ImageCheckFallback::Connect(port) => {
                // A connection is cheap, so a closed port need not wait for the long intervals of Docker.
                let check = self.general.as_mut()?;
                check.probe = Probe::Tcp { port, ipv6: false };
                check.timing.interval = self.policy.unready_interval.unwrap_or(check.timing.interval);
                self.policy.tolerated_failures = 0;
            }
        }
        Some(self)
    }

    /// Returns the status of the check before its first result, or `None` if the task has no check.
    pub(crate) fn initial_status(&self) -> Option<CheckStatus> {
        self.general.as_ref().map(|check| CheckStatus::without_result(&check.probe))
    }
}

/// Checks a task until it is dropped, which aborts running probes.
pub(crate) struct Checker {
    machine: Checks,
    prober: Prober,
    checks: TaskChecks,
    health_probe: Option<RunningProbe>,
    general_probe: Option<RunningProbe>,
    reports: VecDeque<CheckReport>,
}

impl Checker {
    /// Starts checking a task. Returns `None` if the task has no checks.
    pub(crate) fn start(checks: TaskChecks, prober: Prober) -> Option<Self> {
        if checks == TaskChecks::default() {
            return None;
        }
        let machine = Checks::new(checks.health.as_ref(), checks.general.as_ref()).with_policy(checks.policy);
        let mut checker = Self {
            machine,
            prober,
            checks,
            health_probe: None,
            general_probe: None,
            reports: VecDeque::new(),
        };
        if checker.checks.passes_at_once {
            checker.reports.push_back(CheckReport::Check(CheckStatus::Command(Some(0))));
        }
        checker.feed(Input::Start);
        Some(checker)
    }

    /// Waits for the next report. Probes make progress only while this future is polled.
    ///
    /// # Cancel safety
    /// No report is lost if the future is dropped, and running probes continue with the next call.
    pub(crate) async fn next(&mut self) -> CheckReport {
        loop {
            if let Some(report) = self.reports.pop_front() {
                return report;
            }
            let clock = self.prober.clock.clone();
            let timer = clock.sleep_until_some(self.machine.deadline());
            tokio::select! {
                result = finish(&mut self.health_probe) => {
                    self.feed(Input::ProbeFinished { kind: CheckKind::Health, result });
                }
                result = finish(&mut self.general_probe) => {
                    self.feed(Input::ProbeFinished { kind: CheckKind::General, result });
                }
                () = timer => {
                    let mut out = Vec::new();
                    self.machine.tick(clock.now(), &mut out);
                    self.execute(out);
                }
            }
        }
    }

    /// Stops checking, because the task is being killed.
    pub(crate) fn stop(&mut self) {
        self.reports.clear();
        self.feed(Input::Stop);
    }

    fn feed(&mut self, input: Input) {
        let mut out = Vec::new();
        self.machine.handle(self.prober.clock.now(), input, &mut out);
        self.execute(out);
    }

    fn execute(&mut self, out: Vec<Output>) {
        if cfg!(debug_assertions) {
            self.machine.check();
        }
        for output in out {
            match output {
                Output::Probe { kind, timeout } => {
                    if let Some(probe) = self.probe(kind) {
                        *self.running_probe(kind) = Some(self.prober.probe(&probe, timeout));
                    }
                }
                Output::Cancel { kind } => *self.running_probe(kind) = None,
                Output::Report(report) => self.reports.push_back(report),
            }
        }
    }

    fn probe(&self, kind: CheckKind) -> Option<Probe> {
        match kind {
            CheckKind::Health => self.checks.health.as_ref().map(|check| check.probe.clone()),
            CheckKind::General => self.checks.general.as_ref().map(|check| check.probe.clone()),
        }
    }

    fn running_probe(&mut self, kind: CheckKind) -> &mut Option<RunningProbe> {
        match kind {
            CheckKind::Health => &mut self.health_probe,
            CheckKind::General => &mut self.general_probe,
        }
    }
}

/// Waits for the result of a running probe and removes the probe.
async fn finish(probe: &mut Option<RunningProbe>) -> ProbeResult {
    let Some(running) = probe else { return std::future::pending().await };
    let result = running.await;
    *probe = None;
    result
}
