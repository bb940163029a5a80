//! Requests that change or describe several jobs. Each job gets the result that a request of its own would get.

use protocol::resources::bounded;
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{ChangeRequest, JobDetails, JobReceipt};
use crate::ApiError;

/// Changes of several jobs, which the scheduler makes in this order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeList {
    /// Up to 2,000 changes other than rollbacks. To make retries safe, give each change its own `token`.
    #[serde(deserialize_with = "deserialize_changes")]
    pub changes: Vec<ChangeRequest>,
}

impl ChangeList {
    /// Maximum number of changes in one request.
    pub const MAX_CHANGES: usize = 2000;
}

fn deserialize_changes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<ChangeRequest>, D::Error> {
    bounded(deserializer, ChangeList::MAX_CHANGES, "changes in a request")
}

/// The results of a list of changes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChangeResults {
    /// One result for each change, in the order of the request.
    pub results: Vec<ChangeResult>,
}

/// The result of one change in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeResult {
    /// The change has been saved.
    Receipt(JobReceipt),
    /// The change was refused.
    Error(ApiError),
}

impl From<ChangeResult> for Result<JobReceipt, ApiError> {
    fn from(result: ChangeResult) -> Self {
        match result {
            ChangeResult::Receipt(receipt) => Ok(receipt),
            ChangeResult::Error(error) => Err(error),
        }
    }
}

/// Names several jobs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct JobNames {
    /// Up to 200 names or numbers of jobs, one per line.
    #[serde(with = "super::lines")]
    #[param(value_type = String)]
    pub names: Vec<String>,
}

/// The descriptions of several jobs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StatusResults {
    /// One result for each name, in the order of the request. If the jobs are large, the list ends early, but has at
    /// least one result. Send another request for the remaining names.
    pub results: Vec<StatusResult>,
}

/// The result for one name in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum StatusResult {
    /// The job with its tasks and its history.
    Job(Box<JobDetails>),
    /// The reason why the job cannot be shown.
    Error(ApiError),
}

impl From<StatusResult> for Result<JobDetails, ApiError> {
    fn from(result: StatusResult) -> Self {
        match result {
            StatusResult::Job(details) => Ok(*details),
            StatusResult::Error(error) => Err(error),
        }
    }
}
