//! The condition and the logs of masters and agents, for operators and administrators.
//!
//! Every master serves these paths, also while none leads. It requests the data from the other daemons.

use std::collections::BTreeMap;

use protocol::AgentId;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// `GET` returns a [`DaemonSurvey`] of all masters.
pub const MASTERS: &str = "/meseta/v1/diagnosis/masters";
/// `GET` with a [`SurveyQuery`] returns a [`DaemonSurvey`] of some agents.
pub const AGENTS: &str = "/meseta/v1/diagnosis/agents";
/// `GET` with a [`DaemonQuery`] returns the [`DaemonDetails`].
pub const DETAILS: &str = "/meseta/v1/diagnosis/details";
/// `GET` with a [`DaemonQuery`] and a [`LogSelection`] returns a [`LogPart`].
pub const LOG: &str = "/meseta/v1/diagnosis/log";

/// Selects a daemon. Without parameters, it is the master that receives the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct DaemonQuery {
    /// The master's numeric ID.
    pub master_id: Option<u64>,
    /// The agent's ID, short ID or host name.
    pub agent: Option<String>,
}

/// Selects a page of agents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SurveyQuery {
    /// The `next` value from the previous page.
    #[param(value_type = Option<String>)]
    pub after: Option<AgentId>,
}

/// Health reports that one master collected from a set of daemons.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DaemonSurvey {
    /// The time the survey started, by the master's clock.
    pub started_at: f64,
    /// The time the survey finished, by the master's clock.
    pub finished_at: f64,
    /// The daemons, sorted by ID.
    pub daemons: Vec<SurveyedDaemon>,
    /// Pass this as `after` to get the next page. Null on the last page.
    #[schema(value_type = Option<String>)]
    pub next: Option<AgentId>,
}

/// The survey result for one daemon: either a report or an error.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SurveyedDaemon {
    /// The master or agent ID.
    pub id: String,
    /// The registered name of the daemon, as `host:port`.
    pub host: String,
    /// The daemon's health report.
    pub report: Option<DaemonReport>,
    /// The offset between the daemon's clock and the querying master's clock.
    pub clock: Option<ClockOffset>,
    /// The reason why there is no report.
    pub error: Option<String>,
}

/// How far one host's clock is ahead of another's. The offset is a range because it is measured over the
/// network: the longer the host takes to respond, the wider the range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ClockOffset {
    /// The lower bound, in seconds.
    pub min_secs: f64,
    /// The upper bound, in seconds.
    pub max_secs: f64,
}

/// Raw health data about a daemon and its host, for the client to interpret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct DaemonReport {
    /// The version of Meseta.
    pub version: String,
    /// The commit that the daemon was built from; empty if unknown.
    pub commit: String,
    /// The kernel release.
    pub kernel: String,
    /// The work directory of the daemon.
    pub work_dir: String,
    /// The time the process started.
    pub started_at: f64,
    /// The time of the report, by the daemon's clock.
    pub now: f64,
    /// Whether the previous process died without a clean shutdown or a crash report, for example from
    /// SIGKILL.
    pub was_killed: bool,
    /// The time of the last crash report, if there is one.
    pub crashed_at: Option<f64>,
    /// Whether the daemon runs with `--insecure`.
    pub insecure: bool,
    /// Validity period of the certificate that the daemon uses to connect to other daemons.
    pub certificate: Option<CertificatePeriod>,
    /// Validity period of the currently loaded `--https_certificate`.
    pub https_certificate: Option<CertificatePeriod>,
    /// Free and total bytes on the disk that holds the work directory.
    pub disk_bytes: Option<Headroom>,
    /// Free and total inodes on the work directory's disk; null if there is no inode limit.
    pub disk_inodes: Option<Headroom>,
    /// Why the work directory's disk is unusable.
    pub disk_error: Option<String>,
    /// Free and total file descriptors for the process.
    pub open_files: Option<Headroom>,
    /// Isolation features that are disabled because the agent's host does not support them, each with the
    /// reason.
    pub disabled_isolators: BTreeMap<String, String>,
    /// Whether the agent is part of a `meseta local` without root, where disabled isolators are normal.
    pub rootless: bool,
    /// The number of offered ports that the kernel may also assign to outgoing connections.
    pub ephemeral_task_ports: u64,
    /// The parts of the network `cluster` that do not work on the agent's host, each with its remedy.
    pub network_problems: Vec<String>,
    /// The traffic that the agent has sent as a test, and that got no answer.
    pub blocked_traffic: Vec<String>,
    /// The commands that open the firewalls of the host for the daemon; empty if it has found none.
    pub firewall_commands: Vec<String>,
    /// The reasons why the daemon is not ready, as in `/ready`.
    pub problems: Vec<String>,
}

/// The period in which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CertificatePeriod {
    /// The start of the period.
    pub from: f64,
    /// The end of the period.
    pub until: f64,
}

/// How much of a limited resource is still free.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Headroom {
    /// The amount that is still available.
    pub free: u64,
    /// The total amount.
    pub total: u64,
}

/// Details about a daemon that are too large to include in its health report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct DaemonDetails {
    /// The flags by name, without those that hold secrets.
    pub flags: BTreeMap<String, String>,
    /// The message and the backtrace of the last crash.
    pub crash_report: Option<String>,
}

/// Selects the start of a part of a log. Without parameters, it is the oldest line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct LogSelection {
    /// The `next` value from the previous response. Offsets stay valid across daemon restarts.
    pub offset: Option<u64>,
    /// Start this many lines from the end. Cannot be combined with `offset`.
    pub tail: Option<u64>,
}

/// A chunk of a log, up to about 256 KiB. Offsets count from the first byte that the daemon ever logged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogPart {
    /// The offset of the text. It differs from the requested offset if the daemon no longer has those lines.
    pub offset: u64,
    /// The offset to read from next.
    pub next: u64,
    /// The offset after the newest line.
    pub end: u64,
    /// The lines of this part.
    pub text: String,
}
