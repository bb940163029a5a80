//! The log of what happens to jobs and agents. It is replicated, so a client can follow it through failovers.

use std::fmt;
use std::str::FromStr;

use protocol::{AgentId, TeamName};
use serde::de::IntoDeserializer;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::job_file::JobId;

/// `GET` with an [`EventQuery`] returns an [`EventPage`].
pub const LIST: &str = "/meseta/v1/jobs/events";

/// The type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A service or a scheduled job has a new version.
    Submitted,
    /// A batch job has left the queue.
    Started,
    /// All instances of a service's current version are ready.
    Ready,
    /// A batch job or a run has succeeded.
    Succeeded,
    /// A batch job or a run has failed.
    Failed,
    /// A job was stopped.
    Stopped,
    /// A task has failed.
    TaskFailed,
    /// A service is short of instances.
    Degraded,
    /// A service is no longer short of instances.
    Recovered,
    /// An update has missed its deadline.
    UpdateFailed,
    /// A job was rolled back to an earlier version.
    RolledBack,
    /// A scheduled job has missed or skipped a run.
    RunMissed,
    /// An agent is in quarantine.
    Quarantined,
    /// An agent is presumed dead, is unreachable, or was removed.
    AgentLost,
    /// Notifications cannot be delivered to a receiver.
    Undelivered,
    /// Any other change to a job, or a test notification.
    Info,
}

impl EventKind {
    /// Reports whether a rule for notifications includes this kind by default.
    pub fn is_trouble(self) -> bool {
        self.concerns_agent()
            || matches!(
                self,
                Self::Failed | Self::Degraded | Self::UpdateFailed | Self::RolledBack | Self::Undelivered
            )
    }

    /// Reports whether these events belong to no job, and are visible to all teams.
    pub fn concerns_agent(self) -> bool {
        matches!(self, Self::Quarantined | Self::AgentLost)
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl FromStr for EventKind {
    type Err = serde::de::value::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::deserialize(text.into_deserializer())
    }
}

/// A job or agent event, in the format that is sent to clients and webhooks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ClusterEvent {
    /// Identifies the event. A later event has a higher number.
    pub id: u64,
    /// The time of the event, in seconds since 1970.
    pub at: f64,
    /// The kind of the event.
    pub kind: EventKind,
    /// The team of the job or receiver; `default` for an agent.
    #[schema(value_type = String)]
    pub team: TeamName,
    /// The job or run that the event concerns.
    pub job: Option<JobId>,
    /// The agent that the event concerns.
    #[schema(value_type = Option<String>)]
    pub agent_id: Option<AgentId>,
    /// A human-readable description, meant to be shown after the job name.
    pub message: String,
}

impl fmt::Display for ClusterEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.job {
            Some(job) => write!(f, "{job} {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

/// Selects some events.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct EventQuery {
    /// The `next` value from the previous page, or an event ID. Default: start at the oldest event.
    pub after: Option<u64>,
    /// Omit the events before this time, in seconds since 1970.
    pub since: Option<f64>,
    /// Return only the events of this team.
    #[param(value_type = Option<String>)]
    pub team: Option<TeamName>,
    /// Return only the events of this job and its runs. A name without a team matches in all teams.
    #[param(value_type = Option<String>)]
    pub job: Option<JobId>,
    /// Return only these kinds, separated by commas.
    pub kinds: Option<String>,
    /// Return only the newest N matching events, up to 2,000.
    pub last: Option<usize>,
    /// Wait up to five seconds for an event that follows `after`. The page may still be empty.
    pub wait: bool,
}

/// A page of the event log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EventPage {
    /// The events, oldest first.
    pub events: Vec<ClusterEvent>,
    /// The value of `after` for the next request.
    pub next: u64,
    /// Whether more events are available now.
    pub more: bool,
    /// Whether events that follow `after` or `since` were removed to make room for newer ones.
    pub incomplete: bool,
}
