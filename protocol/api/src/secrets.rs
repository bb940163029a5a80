//! Secrets for tasks. Members manage the secrets of their teams, and no endpoint returns a value.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::job_file::JobId;

/// `GET` returns a [`SecretList`].
pub const LIST: &str = "/meseta/v1/secrets";
/// `POST` of a [`SetSecret`] returns a [`SecretReceipt`].
pub const SET: &str = "/meseta/v1/secrets/set";
/// `POST` of a [`SecretName`] removes this secret, and returns the same body. It takes a [`SecretRemoval`] as its query.
pub const REMOVE: &str = "/meseta/v1/secrets/remove";

/// The secrets of the client's teams, without their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SecretList {
    /// The secrets, without their values.
    pub secrets: Vec<SecretDescription>,
}

/// A secret without its value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SecretDescription {
    /// The name by which tasks refer to the secret.
    pub name: String,
    /// The team that owns the secret.
    pub team: String,
    /// Principals outside of the team that may use the secret.
    pub principals: BTreeSet<String>,
    /// Increases with each new value.
    pub version: u64,
    /// Time of the last new value, in seconds since 1970.
    pub changed: f64,
}

impl SecretDescription {
    /// Returns the time of the last new value, in milliseconds since 1970.
    pub fn changed_millis(&self) -> u64 {
        (self.changed * 1000.0).round() as u64
    }
}

/// Stores a secret. Exactly one of `value` and `value_base64` is required.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSecret {
    /// The name by which tasks refer to the secret.
    pub name: String,
    /// The team that owns the secret. Default: the client's personal team, or `default` for an administrator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The value, if it is text.
    pub value: Option<String>,
    /// The value in padded base64, for binary data.
    pub value_base64: Option<String>,
    /// Principals that may use the secret, if it belongs to the `default` team. If omitted, the list is
    /// unchanged.
    pub principals: Option<BTreeSet<String>>,
}

impl std::fmt::Debug for SetSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetSecret").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Identifies a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SecretName {
    /// The name by which tasks refer to the secret.
    pub name: String,
    /// The team that owns the secret. Default: the client's personal team, or `default` for an administrator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
}

/// The options for the removal of a secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SecretRemoval {
    /// Remove the secret even if jobs use it.
    pub force: bool,
}

/// The result of storing a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SecretReceipt {
    /// The name by which tasks refer to the secret.
    pub name: String,
    /// The team that the request has named.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// Whether the secret had this value already.
    #[serde(default)]
    pub unchanged: bool,
    /// The first 100 active jobs that get the new value. Empty if the master cannot ask the scheduler.
    #[serde(default)]
    pub jobs: Vec<SecretUse>,
}

/// Maximum number of jobs in a response about a secret.
pub const MAX_LISTED_USES: usize = 100;

/// An active job that needs a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SecretUse {
    /// The name of the job.
    pub job: JobId,
    /// The way in which the job gets a new value.
    pub effect: SecretEffect,
}

/// The way in which a job gets the new value of a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SecretEffect {
    /// A rolling update replaces the instances.
    Update,
    /// The running instances get new files.
    Rewrite,
    /// The running tasks continue as they are.
    NextUse,
}
