//! Job files as text, for editors.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::job_file::{FileProblem, JobKind};

/// The text of a job file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JobText {
    /// The file in TOML. A request may also use JSON.
    pub text: String,
}

/// Selects the file of an existing job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct JobFileQuery {
    /// The name of the job, or of a run such as `backup:3`.
    pub name: super::JobId,
    /// Return the file for an update of this job. Otherwise, the file also names the network that a new job would need.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub for_update: bool,
}

/// The file of an existing job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StoredJobText {
    /// The file in TOML.
    pub text: String,
    /// The version that the file describes, for the `base_version` of a submission.
    pub version: u64,
    /// Whether the job was found in another team than the one to which a submission with the requested name would go.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_other_team: bool,
    /// The values of `container_port` that Meseta has chosen. The program learns those from `$PORT`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chosen_ports: Vec<u16>,
}

/// The result of parsing a job file: either the job or a list of errors.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ParsedJob {
    /// The parsed job, ready to submit or plan. Absent if there are errors.
    #[schema(value_type = Option<Object>)]
    pub job: Option<serde_json::Value>,
    /// The errors, sorted by line number.
    pub problems: Vec<FileProblem>,
}

/// Selects the template of a job file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct TemplateQuery {
    /// The type of the job. Default: a service.
    #[serde(rename = "type")]
    pub kind: Option<JobKind>,
}
