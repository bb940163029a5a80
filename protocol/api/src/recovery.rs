//! The review of a cluster whose state was restored. Only administrators can use these paths.
//!
//! The master and the scheduler of jobs each have a hold of their own. Confirm that of the scheduler first.

use protocol::recovery::HoldCause;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `GET` returns the master's [`RecoveryReport`].
pub const STATUS: &str = "/meseta/v1/recovery";
/// `POST` with a [`Confirmation`] ends the master's hold.
pub const CONFIRM: &str = "/meseta/v1/recovery/confirm";
/// `GET` returns the scheduler's [`RecoveryReport`].
pub const JOBS_STATUS: &str = "/meseta/v1/jobs/recovery";
/// `POST` with a [`Confirmation`] ends the scheduler's hold.
pub const JOBS_CONFIRM: &str = "/meseta/v1/jobs/recovery/confirm";

/// The differences between the stored state and what the agents report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoveryReport {
    /// Present until the recovery is confirmed.
    pub hold: Option<HoldSummary>,
    /// Number of agents that have reported their tasks.
    pub reported_agents: usize,
    /// Number of known agents that have not reported their tasks yet.
    pub missing_agents: usize,
    /// The differences, sorted by the object they concern.
    pub differences: Vec<StateDifference>,
}

/// Explains why the cluster is on hold after a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HoldSummary {
    /// One of `backup`, `survivor`, `older_copy` or `no_state`.
    #[schema(value_type = String)]
    pub cause: HoldCause,
    /// The start of the hold.
    pub since: u64,
    /// The time the restored state dates from, if known.
    pub state_at: Option<u64>,
}

impl From<protocol::recovery::RecoveryHold> for HoldSummary {
    fn from(hold: protocol::recovery::RecoveryHold) -> Self {
        let seconds = |time: protocol::UnixTime| time.0 / 1_000_000_000;
        Self { cause: hold.cause, since: seconds(hold.restored_at), state_at: hold.state_at.map(seconds) }
    }
}

/// The kind of object that differs between the restored state and the running cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DifferenceKind {
    /// An agent, by its host name.
    Agent,
    /// A framework, by its ID.
    Framework,
    /// A team or a user.
    Team,
    /// A job or a run.
    Job,
    /// A task that names no job.
    Task,
    /// A volume or its reservation.
    Volume,
}

impl std::fmt::Display for DifferenceKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

/// A difference between the restored state and the running cluster, and its consequence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct StateDifference {
    /// The kind of the object.
    pub kind: DifferenceKind,
    /// The name of the object.
    pub name: String,
    /// A description of the difference, meant to be shown after the object's name.
    pub finding: String,
    /// Describes what confirming with the default options will do, or how to resolve the difference.
    pub consequence: String,
}

impl DifferenceKind {
    /// Describes a difference of this kind.
    pub fn of(
        self,
        name: &str,
        finding: impl Into<String>,
        consequence: impl Into<String>,
    ) -> StateDifference {
        StateDifference {
            kind: self,
            name: name.to_owned(),
            finding: finding.into(),
            consequence: consequence.into(),
        }
    }
}

/// Options for confirming a recovery. By default, no tasks are killed or rerun.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Confirmation {
    /// Confirm even if some agents have not reported.
    pub without_missing_agents: bool,
    /// Rerun batch tasks that ended after the restored state was saved, or whose outcome is unknown.
    pub rerun: bool,
    /// Revert services and schedules to their restored versions, and resume any restored drains.
    pub revert: bool,
    /// Kill the tasks that no job has adopted. This also works after the confirmation.
    pub kill_unknown: bool,
}

impl Confirmation {
    /// Returns the reason why a hold cannot end yet, if there is one.
    pub fn objection(&self, missing_agents: usize) -> Option<String> {
        (missing_agents > 0 && !self.without_missing_agents).then(|| {
            format!(
                "{missing_agents} of the agents did not report yet, so work on them could start a second time. Wait \
                 for them ('meseta cluster recovery status' names them), or add --without_missing_agents"
            )
        })
    }
}
