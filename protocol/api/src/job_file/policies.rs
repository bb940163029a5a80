//! Checks, updates, restarts and schedules in a job file.

use std::time::Duration;

use protocol::notation::Span;
use protocol::{Scalar, UnixTime};
use serde::{Deserialize, Serialize};

use super::{Cron, Dependency, Interval, Portion, Written, Zone, is_default};

crate::share_defaults!(UpdatePolicy, RestartPolicy);

/// A check that runs beside the task. Without http, https, grpc and command, it opens a TCP connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct CheckSpec {
    /// A path that must respond with a status from 200 to 399.
    pub http: Option<String>,
    /// Health checks: a path as for http, over TLS. The certificate is not verified.
    pub https: Option<String>,
    /// Health checks: the service to ask for with grpc.health.v1, without TLS; "" for the whole server.
    #[serde(skip_serializing_if = "is_default")]
    pub grpc: Option<String>,
    /// A shell command that must exit with 0.
    pub command: Option<String>,
    /// The name of one of the job's ports, or a number. Default: the first port.
    pub port: Option<Written<String>>,
    /// Time before the first probe.
    pub delay: Written<Span>,
    /// Time between two probes.
    pub interval: Written<Span>,
    /// Time after which a probe fails.
    pub timeout: Written<Span>,
    /// Health checks: failures before the first success do not count for this long.
    pub grace: Written<Span>,
    /// Health checks: the number of consecutive failures that kills the task; 0 for never.
    pub failures: u32,
    /// Readiness checks: the HTTP statuses that mean ready. Default: 200 to 399.
    pub statuses: Vec<u32>,
}

impl Default for CheckSpec {
    fn default() -> Self {
        Self {
            http: None,
            https: None,
            grpc: None,
            command: None,
            port: None,
            delay: Written::of("0s"),
            interval: Written::of("2s"),
            timeout: Written::of("5s"),
            grace: Written::of("1m"),
            failures: 3,
            statuses: Vec::new(),
        }
    }
}

/// The replacement of a service's tasks by a new version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct UpdatePolicy {
    /// Instances that must stay ready, such as 4 or "80%". Default: all, or one less if a new instance only
    /// fits in place of an old one.
    pub min_healthy: Option<Written<Portion>>,
    /// Additional instances during an update. One is added if the update could not proceed otherwise.
    pub max_surge: Written<Portion>,
    /// Time that a new instance must be ready before it replaces an old one.
    pub min_healthy_time: Written<Span>,
    /// New instances that start first, beside all old ones. 'meseta job promote' continues the update.
    pub canaries: u32,
    /// Continue as soon as the canaries are ready.
    pub auto_promote: bool,
    /// The update fails if no further instance becomes ready for this long.
    pub deadline: Written<Span>,
    /// Return to the last working version if the update fails. Otherwise it pauses.
    pub auto_rollback: bool,
}

impl Default for UpdatePolicy {
    fn default() -> Self {
        Self {
            min_healthy: None,
            max_surge: Written::of("25%"),
            min_healthy_time: Written::of("2s"),
            canaries: 0,
            auto_promote: false,
            deadline: Written::of("10m"),
            auto_rollback: true,
        }
    }
}

/// Exponential backoff after failures.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct RestartPolicy {
    /// Delay after the first failure.
    pub delay: Written<Span>,
    /// Growth of the delay with each further failure.
    pub factor: Written<Scalar>,
    /// Maximum delay. An instance that has run for this long is restarted at once.
    pub max_delay: Written<Span>,
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self { delay: Written::of("1s"), factor: Written::of("2"), max_delay: Written::of("5m") }
    }
}

impl RestartPolicy {
    /// Returns the delay that follows another one, or the first delay after zero.
    pub fn delay_after(&self, previous: Duration) -> Duration {
        let factor = u32::try_from(self.factor.millis()).unwrap_or(u32::MAX);
        (previous.saturating_mul(factor) / 1000).max(self.delay.0).min(self.max_delay.0)
    }
}

/// The times of a scheduled job, by exactly one of cron, interval and parents.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Schedule {
    /// Minute, hour, day, month and weekday, such as "20 2 * * mon-fri".
    pub cron: Option<Written<Cron>>,
    /// A period such as "15m", or a repeating interval of ISO 8601 such as "R5/2026-12-18T10:00:00Z/PT1H".
    pub interval: Option<Written<Interval>>,
    /// Run whenever each of these scheduled jobs has had another successful run. The prefixes of 'after'
    /// apply.
    pub parents: Vec<Written<Dependency>>,
    /// A zone such as "Europe/Berlin". Default: UTC.
    pub time_zone: Option<Written<Zone>>,
    /// The action if a run is due while another one is active.
    pub overlap: Overlap,
    /// The action for times that passed more than a minute ago while no scheduler ran.
    pub missed: Missed,
    /// Start no runs.
    pub paused: bool,
}

impl Schedule {
    /// Returns the first scheduled time after another one, for a schedule that was submitted at `origin`.
    pub fn next(&self, after: UnixTime, origin: UnixTime) -> Option<UnixTime> {
        let zone = self.time_zone.as_deref();
        match &self.cron {
            Some(cron) => cron.next(after, zone),
            None => self.interval.as_ref()?.next(after, zone, origin),
        }
    }
}

/// Actions for a run that is due while another one is active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Overlap {
    /// Omit the run.
    #[default]
    Skip,
    /// Start one run when the active one has ended.
    Queue,
    /// Start the run beside the active one.
    Allow,
    /// Stop the active run, and then start the new one.
    Replace,
}

/// Actions for scheduled times that were missed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Missed {
    /// Start one run for all of them.
    #[default]
    RunOnce,
    /// Wait for the next time.
    Skip,
}
