//! Checks of running tasks. Failed health checks kill the task; other checks only report their results.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::CommandInfo;
use crate::wire::v1;

/// A health check. A task that fails it several times in a row is killed. Source: Mesos `HealthCheck`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// The probe that determines whether the task is healthy.
    pub probe: Probe,
    /// The delay, interval and timeout of the probe.
    pub timing: ProbeTiming,
    /// Time after the start of the task in which failures before the first success are ignored.
    pub grace_period: Duration,
    /// Number of consecutive failures after which the task is killed. 0 means 1, as in Mesos.
    pub consecutive_failures: u32,
}

/// A general check, whose result is reported when it changes. Source: Mesos `CheckInfo`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The probe that gives the result.
    pub probe: Probe,
    /// The delay, interval and timeout of the probe.
    pub timing: ProbeTiming,
}

/// Settings for a general check that decides whether a task gets traffic. The default is the behavior of Mesos.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadinessPolicy {
    /// Replaces the interval of the check while the task is not ready.
    pub unready_interval: Option<Duration>,
    /// Number of consecutive failures after a success that are not reported.
    pub tolerated_failures: u32,
    /// Present if the `HEALTHCHECK` of the task's image replaces the command of the check.
    pub from_image: Option<ImageCheckUse>,
}

/// The way in which a task uses the `HEALTHCHECK` of its image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageCheckUse {
    /// The behavior if the image has no check.
    pub fallback: ImageCheckFallback,
    /// Whether the image's interval replaces that of the task.
    pub takes_interval: bool,
    /// Whether the image's timeout replaces that of the task.
    pub takes_timeout: bool,
    /// Whether the image's retries replace the tolerated failures of the task.
    pub takes_retries: bool,
}

/// The behavior of a task whose image has no `HEALTHCHECK`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImageCheckFallback {
    /// The task fails.
    Fail,
    /// The task is ready as soon as it runs.
    Pass,
    /// The task is ready while this TCP port is open.
    Connect(u16),
}

/// The `HEALTHCHECK` of an image. A setting is absent if the image leaves it open.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageCheck {
    /// The program and its arguments. Empty if the image has no check.
    pub command: Vec<String>,
    /// Time between probes.
    pub interval: Option<Duration>,
    /// Time after which a probe counts as failed.
    pub timeout: Option<Duration>,
    /// Number of consecutive failures that make the container unhealthy.
    pub retries: Option<u32>,
}

/// A way to determine the condition of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// Runs a command and checks its exit status.
    Command(CommandInfo),
    /// Sends a GET request to an HTTP server on the loopback address.
    Http {
        /// Whether to use TLS. The certificate is not verified.
        secure: bool,
        /// The port of the server.
        port: u16,
        /// The path of the request. It is empty or starts with a slash.
        path: String,
        /// Whether to connect to `[::1]` instead of `127.0.0.1`.
        ipv6: bool,
    },
    /// Calls `grpc.health.v1.Health/Check` of a server on the loopback address, without TLS. Not in Mesos.
    Grpc {
        /// The port of the server.
        port: u16,
        /// The service to check. Empty for the server as a whole.
        service: String,
        /// Whether to connect to `[::1]` instead of `127.0.0.1`.
        ipv6: bool,
    },
    /// Connects to a port of the loopback address.
    Tcp {
        /// The port to connect to.
        port: u16,
        /// Whether to connect to `[::1]` instead of `127.0.0.1`.
        ipv6: bool,
    },
}

impl Probe {
    /// Returns the name of the type in Mesos, such as `HTTP`.
    pub fn kind(&self) -> &'static str {
        match self {
            Probe::Command(_) => "COMMAND",
            Probe::Http { .. } => "HTTP",
            Probe::Grpc { .. } => "gRPC",
            Probe::Tcp { .. } => "TCP",
        }
    }
}

/// The timing of a repeated probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeTiming {
    /// Time from the start of the task to the first probe.
    pub delay: Duration,
    /// Time from the result of a probe to the start of the next.
    pub interval: Duration,
    /// Maximum duration of a probe. Absent for no limit, which is 0 in Mesos's messages.
    pub timeout: Option<Duration>,
}

/// The last result of a general check. It contains `None` if there is no result yet, or if the probe failed to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum CheckStatus {
    /// The exit status of the command.
    Command(Option<i32>),
    /// The status code of the response.
    Http(Option<u16>),
    /// Whether the connection was established.
    Tcp(Option<bool>),
}

impl CheckStatus {
    /// Returns the status of a check that has no result.
    pub fn without_result(probe: &Probe) -> Self {
        match probe {
            Probe::Command(_) => CheckStatus::Command(None),
            Probe::Http { .. } => CheckStatus::Http(None),
            Probe::Grpc { .. } | Probe::Tcp { .. } => CheckStatus::Tcp(None),
        }
    }

    /// Converts to Mesos's message.
    pub fn to_wire(self) -> v1::CheckStatusInfo {
        use v1::check_info::Type;
        use v1::check_status_info::{Command, Http, Tcp};
        let mut wire = v1::CheckStatusInfo::default();
        match self {
            CheckStatus::Command(exit_code) => {
                wire.set_type(Type::Command);
                wire.command = Some(Command { exit_code });
            }
            CheckStatus::Http(code) => {
                wire.set_type(Type::Http);
                wire.http = Some(Http { status_code: code.map(u32::from) });
            }
            CheckStatus::Tcp(succeeded) => {
                wire.set_type(Type::Tcp);
                wire.tcp = Some(Tcp { succeeded });
            }
        }
        wire
    }
}
