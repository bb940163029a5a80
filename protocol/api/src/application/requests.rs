//! Requests and responses for whole applications. As for jobs, `NAME@TEAM` selects a team.

use std::collections::{BTreeMap, BTreeSet};

use protocol::resources::bounded;
use protocol::sealed_upload::UploadKeys;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::ToSchema;

use super::MAX_APPLICATION_JOBS;
use crate::job_file::parse::ParsedJobFile;
use crate::job_file::{JobFile, JobId};
use crate::jobs::{JobPlan, JobSummary};

/// `GET` with a [`JobQuery`](crate::jobs::JobQuery) returns an [`ApplicationStatus`].
pub const STATUS: &str = "/meseta/v1/jobs/applications/status";
/// `POST` of an [`UpRequest`] changes nothing, and returns an [`ApplicationPlan`].
pub const PLAN: &str = "/meseta/v1/jobs/applications/plan";
/// `POST` of an [`UpRequest`] returns an [`ApplicationReceipt`].
pub const UP: &str = "/meseta/v1/jobs/applications/up";
/// `POST` of a [`DownRequest`] returns an [`ApplicationReceipt`].
pub const DOWN: &str = "/meseta/v1/jobs/applications/down";

/// Creates, updates and removes jobs of an application. The jobs that the request does not name stay as they are.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpRequest {
    /// The name of the application, such as `shop` or `shop@web`.
    pub name: JobId,
    /// The job files, with whole names such as `shop/db`.
    #[serde(serialize_with = "serialize_jobs", deserialize_with = "deserialize_jobs")]
    #[schema(value_type = Vec<Object>)]
    pub jobs: Vec<JobFile>,
    /// The whole names of the jobs to remove. Their data remains, and jobs that do not exist are skipped.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub remove: BTreeSet<String>,
    /// The jobs that must run the newest builds of their images, by their whole names. Each value maps the names of
    /// images to the digests that they have now. A job gets new tasks if one of its digests differs or is missing.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pulled: BTreeMap<String, BTreeMap<String, String>>,
    /// The Unix account for the jobs that name none, as in the submission of one job.
    #[serde(default)]
    pub default_user: Option<String>,
    /// The secrets that the client stores for the application. They are not reported as missing.
    #[serde(default)]
    pub own_secrets: BTreeSet<String>,
    /// The volumes with data that the update may detach, by their names or host paths. The data is not destroyed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub detach_volumes: Vec<String>,
    /// The keys of the uploads with private files, by their hashes. The command line sets them. Only jobs with the same
    /// team and account can read these uploads, and no response contains a key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, BTreeMap<String, String>>)]
    pub upload_keys: UploadKeys,
}

/// Stops at the first job above the limit, because a job needs far more memory than its text.
fn deserialize_jobs<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<JobFile>, D::Error> {
    let jobs: Vec<ParsedJobFile> = bounded(deserializer, MAX_APPLICATION_JOBS, "jobs in an application")?;
    Ok(jobs.into_iter().map(|ParsedJobFile(file)| file).collect())
}

fn serialize_jobs<S: Serializer>(jobs: &[JobFile], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(jobs.iter().map(JobFile::to_json))
}

/// Stops and removes the jobs of an application at once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DownRequest {
    /// The name of the application.
    pub name: JobId,
    /// Destroy the data in its persistent volumes.
    #[serde(default)]
    pub volumes: bool,
    /// Limits the request to a part of the application. Default: all jobs and volumes.
    #[serde(default)]
    pub only: Option<ApplicationPart>,
}

/// Some jobs and volumes of an application, such as those of one file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplicationPart {
    /// The whole names of the jobs, such as `shop/db`.
    pub jobs: BTreeSet<String>,
    /// The whole names of the named volumes, such as `shop/data`.
    pub volumes: BTreeSet<String>,
}

impl DownRequest {
    /// Reports whether the request removes a job of its application.
    pub fn removes(&self, job: &JobId) -> bool {
        self.only.as_ref().is_none_or(|part| part.jobs.contains(job.base()))
    }

    /// Reports whether the request destroys a named volume of its application.
    pub fn destroys(&self, volume: &JobId) -> bool {
        self.volumes && self.only.as_ref().is_none_or(|part| part.volumes.contains(volume.base()))
    }
}

/// The effect of a request on one job of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MemberEffect {
    /// The job is new, or had ended.
    Started,
    /// The job has a new version.
    Updated,
    /// The job continues as it is, or has already succeeded.
    Unchanged,
    /// The job is stopped, and remains because it has volumes.
    Stopped,
    /// The job is stopped and removed.
    Removed,
}

/// A job of an application with the effect of a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MemberChange {
    /// The name of the job.
    pub name: JobId,
    /// The effect on the job.
    pub effect: MemberEffect,
    /// The version of the job after the request.
    pub version: u64,
    /// The fields that differ from the previous version, with their old and new values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
}

/// Confirms that a change of an application has been saved.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ApplicationReceipt {
    /// The name of the application.
    pub name: JobId,
    /// The effect on each job.
    pub jobs: Vec<MemberChange>,
    /// The named volumes that the application has after the request.
    pub volumes: Vec<JobId>,
    /// Sentences about jobs that cannot start on the present cluster, or about a likely mistake in the team.
    pub warnings: Vec<String>,
}

/// A preview of the changes to an application.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ApplicationPlan {
    /// The name of the application.
    pub name: JobId,
    /// The effect on each job.
    pub jobs: Vec<MemberChange>,
    /// The details for the jobs that would start or change. Each plan counts the tasks of the earlier ones.
    pub plans: Vec<JobPlan>,
    /// Sentences about jobs whose secrets do not exist.
    pub missing_secrets: Vec<String>,
}

/// The state of an application.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ApplicationStatus {
    /// The name of the application.
    pub name: JobId,
    /// Its jobs, in the order of their names.
    pub jobs: Vec<JobSummary>,
    /// Its named volumes, which remain after its jobs.
    pub volumes: Vec<JobId>,
}
