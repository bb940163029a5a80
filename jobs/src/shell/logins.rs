//! The valid tokens of tasks. The node checks them here, so that a wrong token never reaches the machine's thread.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use access::Level;
use api::jobs;
use libactor::Identity;
use libactor::http::{HttpResponse, StatusCode};
use libactor::login::Token;
use libactor::sync::lock;
use protocol::TaskId;
use protocol::job_access::SCHEME;

use crate::core::{Attempt, Jobs, RecordChange, Requester, StoredRecord};
use crate::http::OWN_JOB_ONLY;

/// The paths of the scheduler that accept a token. `http::own_job` decides about each job.
const SCHEDULER_PATHS: [&str; 13] = [
    jobs::STATUS,
    jobs::STATUSES,
    jobs::SUMMARY,
    jobs::TASKS,
    jobs::WATCH,
    jobs::ROWS,
    jobs::NODES,
    jobs::DEFAULTS,
    jobs::CHANGE,
    jobs::CHANGES,
    jobs::SUBMIT,
    jobs::PLAN,
    api::application::STATUS,
];

/// The only paths of the scheduler that accept the token of the ingress.
const INGRESS_PATHS: [&str; 3] = [jobs::ENDPOINTS, api::ingress::STATUS, api::ingress::REPORT];

/// The only paths of the scheduler that accept the token of an actor service.
const ACTOR_SERVICE_PATHS: [&str; 2] = [api::actors::STORE, api::actors::REPORT];

/// The lists that a token may read if it may submit jobs. Workflow tools check their account, and poll for results.
const WORKFLOW_PATHS: [&str; 3] = [api::usage::JOBS, api::teams::LIST, api::teams::USERS];

/// Reason why a request with the token of a task is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JobLoginError {
    /// The client should try the other masters.
    #[error("only the leading master can verify the token of a job")]
    Inactive,
    /// No active task has the token.
    #[error("the token of the job is not valid; it ends with its task")]
    Unknown,
    /// The path is closed to jobs.
    #[error("{OWN_JOB_ONLY}")]
    Forbidden,
}

impl JobLoginError {
    /// Returns the response for the client.
    pub fn response(self) -> HttpResponse {
        match self {
            Self::Inactive => HttpResponse::retry_soon(self),
            Self::Unknown => HttpResponse::text(StatusCode::UNAUTHORIZED, self.to_string()),
            Self::Forbidden => HttpResponse::text(StatusCode::FORBIDDEN, self.to_string()),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct TokenHolder {
    pub(super) task_id: TaskId,
    submitter: Option<String>,
    may_submit: bool,
    /// The paths of the scheduler that accept the token.
    paths: &'static [&'static str],
}

/// The tokens of the active tasks.
#[derive(Debug, Default)]
pub(super) struct HolderIndex {
    by_hash: BTreeMap<[u8; 32], TokenHolder>,
    /// The hashes by the keys of their records.
    hashes: BTreeMap<String, [u8; 32]>,
}

impl HolderIndex {
    pub(super) fn of(jobs: &Jobs) -> Self {
        let mut index = Self::default();
        for (key, task) in jobs.tables().tasks.iter() {
            index.add(jobs, &format!("tasks/{key}"), task);
        }
        index
    }

    fn add(&mut self, jobs: &Jobs, record_key: &str, task: &Attempt) {
        let Some(hash) = task.token_hash.as_deref() else { return };
        let Some((name, _)) = jobs.tables().task(&task.id) else { return };
        let version = jobs.tables().version(name, task.version);
        let holder = TokenHolder {
            task_id: task.id.clone(),
            submitter: version.principal.clone(),
            may_submit: jobs
                .focus
                .try_view(|| jobs.admission(Requester::SCHEDULER).may_submit_jobs(version))
                .unwrap_or(false),
            paths: if version.spec.ingress().is_some() {
                &INGRESS_PATHS
            } else if version.spec.task.serves_actors() {
                &ACTOR_SERVICE_PATHS
            } else {
                &SCHEDULER_PATHS
            },
        };
        self.by_hash.insert(*hash, holder);
        self.hashes.insert(record_key.to_owned(), *hash);
    }

    /// Applies a write of the machine. Launches follow their writes, so no task is earlier than its entry.
    pub(super) fn apply(&mut self, jobs: &Jobs, changes: &[RecordChange]) {
        for change in changes {
            if let Some(StoredRecord::Task(task)) = &change.record {
                self.add(jobs, &change.key, task);
            } else if let Some(hash) = self.hashes.remove(&change.key) {
                self.by_hash.remove(&hash);
            }
        }
    }
}

/// Verifies the tokens of tasks while the scheduler of this node is active. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct JobLogins(Arc<Mutex<Option<Arc<Mutex<HolderIndex>>>>>);

impl JobLogins {
    /// Sets the index of a new term, or removes that of an ended one.
    pub(super) fn set_index(&self, index: Option<Arc<Mutex<HolderIndex>>>) {
        *lock(&self.0) = index;
    }

    pub(super) fn holder(&self, authorization: &str) -> Result<TokenHolder, JobLoginError> {
        let index = lock(&self.0).clone().ok_or(JobLoginError::Inactive)?;
        let token = authorization.strip_prefix(SCHEME).and_then(|text| text.parse::<Token>().ok());
        let hash = token.ok_or(JobLoginError::Unknown)?.secret_hash();
        lock(&index).by_hash.get(hash.as_bytes()).cloned().ok_or(JobLoginError::Unknown)
    }

    /// Returns the identity that the value of a header `Authorization` proves for one request to a path.
    ///
    /// # Errors
    /// See [`JobLoginError`].
    pub fn log_in(&self, authorization: &str, path: &[String]) -> Result<Identity, JobLoginError> {
        let holder = self.holder(authorization)?;
        let is_for = |known: &str| path.iter().eq(known.split('/').skip(1));
        if holder.paths.iter().copied().any(is_for) {
            return Ok(Identity::verified(access::login::JOB_ROLE, holder.submitter));
        }
        if is_for(api::masters::STATUS) || (holder.may_submit && WORKFLOW_PATHS.into_iter().any(is_for)) {
            return Ok(Identity::verified(Level::Viewer.name(), holder.submitter));
        }
        Err(JobLoginError::Forbidden)
    }
}
