//! Runs the checks of a task: with the clock, and one probe of each kind at a time.

use std::collections::VecDeque;

use libactor::Machine;
use protocol::check::ReadinessPolicy;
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
            general: general.map_err(|invalid| LaunchFailure::InvalidCheck(invalid.0))?,
        })
    }

    /// Replaces the command of the general check by the `HEALTHCHECK` of the image, if the task requests that.
    ///
    /// # Errors
    /// The image has no such command, or the executor runs outside the image.
    pub(crate) fn with_image_check(mut self, runtime: &TaskRuntime) -> Result<Self, LaunchFailure> {
        if self.policy.from_image
            && let Some(Check { probe: Probe::Command(info), .. }) = &mut self.general
        {
            let TaskRuntime::Image(image) = runtime else {
                return Err(LaunchFailure::ImageCheckUnsupported);
            };
            let path = image.health_check.first().ok_or(LaunchFailure::NoImageCheck)?.clone();
            info.command = Command::Argv { path, arguments: image.health_check.to_vec() };
        }
        Ok(self)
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
