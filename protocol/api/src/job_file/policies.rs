//! Checks, updates, restarts and schedules in a job file.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::check::{ImageCheckFallback, ImageCheckUse, ReadinessPolicy};
use protocol::notation::Span;
use protocol::{Scalar, UnixTime};
use serde::{Deserialize, Serialize};

use super::{Cron, Dependency, Interval, Portion, RestartCondition, Written, Zone, is_default};

crate::share_defaults!(UpdatePolicy, RestartPolicy);

/// A check that probes the task. If you set none of `http`, `https`, `grpc`, `command`, `program` or `from_image`,
/// the check tries to open a TCP connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct CheckSpec {
    /// A path that must respond with a status from 200 to 399.
    pub http: Option<String>,
    /// Health checks: like `http`, but over TLS. The certificate is not verified.
    pub https: Option<String>,
    /// Health checks: the gRPC service to check, using grpc.health.v1 without TLS. Use "" to check the whole
    /// server.
    #[serde(skip_serializing_if = "is_default")]
    pub grpc: Option<String>,
    /// A shell command that must exit with 0.
    pub command: Option<String>,
    /// Like `command`, but a program and its arguments as a list, for images that have no shell.
    #[serde(skip_serializing_if = "is_default")]
    pub program: Vec<String>,
    /// The name of one of the job's ports, or a number. Default: the first port.
    pub port: Option<Written<String>>,
    /// Time before the first probe.
    pub delay: Written<Span>,
    /// Time between probes.
    pub interval: Written<Span>,
    /// How long a probe may take before it counts as failed.
    pub timeout: Written<Span>,
    /// Health checks: startup grace period. Failures are ignored until it ends or the check first passes.
    pub grace: Written<Span>,
    /// Health checks: kill the task after this many consecutive failures. Use 0 to never kill it.
    pub failures: u32,
    /// Readiness checks: the HTTP statuses that mean ready. Default: 200 to 399.
    pub statuses: Vec<u32>,
    /// Readiness checks: time between probes while the task is not ready. Default: the same as `interval`.
    #[serde(skip_serializing_if = "is_default")]
    pub unready_interval: Option<Written<Span>>,
    /// Readiness checks: a task stays ready although this many consecutive probes fail. Default: 0.
    #[serde(skip_serializing_if = "is_default")]
    pub tolerated_failures: u32,
    /// Readiness checks: run the command of the image's HEALTHCHECK. The task fails if its image has none, unless
    /// the check is `optional`.
    #[serde(skip_serializing_if = "is_default")]
    pub from_image: bool,
    /// With `from_image`: accept an image without a HEALTHCHECK. Its task is ready at once, or, if you set `port`,
    /// while that port is open.
    #[serde(skip_serializing_if = "is_default")]
    pub optional: bool,
    /// With `from_image`: the settings of the HEALTHCHECK that replace those of this check, if the image has them.
    #[serde(skip_serializing_if = "is_default")]
    pub inherit: BTreeSet<ImageCheckSetting>,
}

/// A setting of an image's HEALTHCHECK.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ImageCheckSetting {
    /// The time between probes, which replaces `interval`.
    Interval,
    /// The time limit of a probe, which replaces `timeout`.
    Timeout,
    /// The number of failures that make a container unhealthy, which replaces `tolerated_failures`.
    Retries,
}

impl CheckSpec {
    /// Reports whether the check starts a process, instead of connecting to a port.
    pub fn starts_process(&self) -> bool {
        self.command.is_some() || !self.program.is_empty() || self.from_image
    }

    /// Returns the settings of a readiness check that Mesos's checks lack. `port` is the number of its port.
    pub fn readiness_policy(&self, port: Option<u16>) -> ReadinessPolicy {
        let fallback = if self.optional {
            port.filter(|_| self.port.is_some()).map_or(ImageCheckFallback::Pass, ImageCheckFallback::Connect)
        } else {
            ImageCheckFallback::Fail
        };
        ReadinessPolicy {
            unready_interval: self.unready_interval.as_ref().map(|interval| interval.0),
            tolerated_failures: self.tolerated_failures,
            from_image: self.from_image.then(|| ImageCheckUse {
                fallback,
                takes_interval: self.inherit.contains(&ImageCheckSetting::Interval),
                takes_timeout: self.inherit.contains(&ImageCheckSetting::Timeout),
                takes_retries: self.inherit.contains(&ImageCheckSetting::Retries),
            }),
        }
    }
}

impl Default for CheckSpec {
    fn default() -> Self {
        Self {
            http: None,
            https: None,
            grpc: None,
            command: None,
            program: Vec::new(),
            port: None,
            delay: Written::of("0s"),
            interval: Written::of("2s"),
            timeout: Written::of("5s"),
            grace: Written::of("1m"),
            failures: 3,
            statuses: Vec::new(),
            unready_interval: None,
            tolerated_failures: 0,
            from_image: false,
            optional: false,
            inherit: BTreeSet::new(),
        }
    }
}

/// Controls how a new version of a service is rolled out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct UpdatePolicy {
    /// How many instances must stay ready during an update, such as 4 or "80%". Default: all of them, or all
    /// but one if the cluster has no room for an extra instance.
    pub min_healthy: Option<Written<Portion>>,
    /// Maximum number of extra instances during an update. One extra is always allowed if the update cannot
    /// proceed without it.
    pub max_surge: Written<Portion>,
    /// How long a new instance must stay ready before it replaces an old one.
    pub min_healthy_time: Written<Span>,
    /// Number of new instances to try out while all the old ones keep running. Run 'meseta job promote' to
    /// continue the update.
    pub canaries: u32,
    /// Continue as soon as the canaries are ready.
    pub auto_promote: bool,
    /// Fail the update if this much time passes without another instance becoming ready.
    pub deadline: Written<Span>,
    /// Roll back to the last working version if the update fails. If false, a failed update pauses.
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

/// Controls how long Meseta waits before it restarts a failed task. By default, the delay doubles with each
/// consecutive failure.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct RestartPolicy {
    /// Delay after the first failure.
    pub delay: Written<Span>,
    /// Multiplier applied to the delay after each additional failure.
    pub factor: Written<Scalar>,
    /// Maximum delay. An instance that ran at least this long before failing is restarted immediately.
    pub max_delay: Written<Span>,
    /// Services: give up on an instance that fails again after this many restarts. Default: no limit.
    #[serde(skip_serializing_if = "is_default")]
    pub attempts: Option<u32>,
    /// Services: the period in which the attempts are counted, from the first failure on. Default: until the next update.
    #[serde(skip_serializing_if = "is_default")]
    pub window: Option<Written<Span>>,
    /// Services: restart after every "exit" (the default), or only after a "failure".
    #[serde(skip_serializing_if = "is_default")]
    pub on: RestartCondition,
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            delay: Written::of("1s"),
            factor: Written::of("2"),
            max_delay: Written::of("5m"),
            attempts: None,
            window: None,
            on: RestartCondition::default(),
        }
    }
}

impl RestartPolicy {
    /// Returns the delay that follows another one, or the first delay after zero.
    pub fn delay_after(&self, previous: Duration) -> Duration {
        let factor = u32::try_from(self.factor.millis()).unwrap_or(u32::MAX);
        (previous.saturating_mul(factor) / 1000).max(self.delay.0).min(self.max_delay.0)
    }
}

/// Defines when a scheduled job runs. Set exactly one of `cron`, `interval` or `parents`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Schedule {
    /// A cron expression (minute, hour, day, month, weekday), such as "20 2 * * mon-fri".
    pub cron: Option<Written<Cron>>,
    /// A duration such as "15m", or an ISO 8601 repeating interval such as "R5/2026-12-18T10:00:00Z/PT1H".
    pub interval: Option<Written<Interval>>,
    /// Scheduled jobs that trigger this one. It runs whenever all of them have completed a new successful
    /// run. Names accept the same prefixes as in `after`.
    pub parents: Vec<Written<Dependency>>,
    /// A time zone, such as "Europe/Berlin". Default: UTC.
    pub time_zone: Option<Written<Zone>>,
    /// How to handle a run that is due while an earlier run is still active.
    pub overlap: Overlap,
    /// How to handle runs that are more than a minute overdue because the scheduler was down.
    pub missed: Missed,
    /// Fail a run whose first task has not started within this time. Default: a run waits until it can start.
    #[serde(skip_serializing_if = "is_default")]
    pub start_within: Option<Written<Span>>,
    /// Pause the schedule, so that it starts no new runs.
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

/// How to handle a run that is due while an earlier run is still active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Overlap {
    /// Skip the new run.
    #[default]
    Skip,
    /// Queue a single run to start when the active run ends.
    Queue,
    /// Start the new run alongside the active one.
    Allow,
    /// Stop the active run, and then start the new one.
    Replace,
}

/// How to handle runs that could not start at their scheduled time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Missed {
    /// Start a single run to catch up, no matter how many were missed.
    #[default]
    RunOnce,
    /// Skip the missed runs and wait for the next scheduled time.
    Skip,
}
