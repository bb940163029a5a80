//! The paths that change or describe several jobs. The docstrings of the handlers are the descriptions in the OpenAPI
//! document.
//!
//! A list of changes reaches the machine in portions. Each portion is one step with one write, and the next one waits
//! for that write and for the client's turn, so other clients and the queue advance in between.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::jobs::{
    self, ChangeList, ChangeRequest, ChangeResult, ChangeResults, JobAction, JobNames, StatusResult,
    StatusResults,
};
use api::{ApiError, ErrorCode};
use libactor::Clock;
use libactor::http::{RequestPart, StatusCode};
use libactor::panics::contain;
use libactor::sync::lock;
use router::{Failure, Json, Original, Query};
use utoipa::OpenApi;

use super::errand::{client_error, with_agents};
use super::{Caller, ClientSession, Timing};
use crate::core::Refusal;
use crate::limits::{AGENTS_AGE, CHANGES_PER_PORTION, PORTION_TIME, STATUS_PAGE_BYTES};

#[derive(OpenApi)]
#[openapi(paths(change, describe))]
pub(super) struct SeveralJobsApi;

/// The changes of one request.
struct OrderedChanges {
    changes: Vec<ChangeRequest>,
    /// The position of the last change with each token.
    positions: BTreeMap<String, usize>,
}

impl OrderedChanges {
    fn new(changes: Vec<ChangeRequest>) -> Self {
        let numbered = changes.iter().enumerate();
        let positions =
            numbered.filter_map(|(position, change)| Some((change.token.clone()?, position))).collect();
        Self { changes, positions }
    }

    fn is_after(&self, token: &str, position: usize) -> bool {
        self.positions.get(token).is_some_and(|own| *own > position)
    }
}

/// Returns a function that reports whether a portion which starts now has used its time. The cost of a job is
/// unknown in advance, because a job may have thousands of tasks. A model has no clock.
fn portion_timer(clock: Option<Clock>) -> impl Fn() -> bool {
    let started = clock.map(|clock| (clock.now(), clock));
    move || started.as_ref().is_some_and(|(start, clock)| clock.now().since(*start) >= PORTION_TIME)
}

impl Caller<'_> {
    /// Does the work for one job of a list. As for a whole request, the machine survives a panic that has changed nothing.
    fn for_one_job<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T, Refusal>) -> Result<T, ApiError> {
        let edits = self.jobs.edits();
        match contain(|| work(self)) {
            Ok(result) => result.map_err(ApiError::from),
            Err(panic) if self.jobs.edits() == edits => {
                let panic = self.jobs.describe_panic(&panic, self.jobs.now());
                Err(ApiError::new(ErrorCode::Internal, client_error(&panic.message)))
            }
            Err(panic) => std::panic::resume_unwind(Box::new(panic.message)),
        }
    }

    /// Makes the change at the position `first`, and as many of the following ones as fit into a portion.
    fn change_portion(
        &mut self,
        list: &OrderedChanges,
        first: usize,
        is_late: impl Fn() -> bool,
    ) -> Vec<ChangeResult> {
        let mut results = Vec::new();
        for (position, change) in list.changes.iter().enumerate().skip(first).take(CHANGES_PER_PORTION) {
            let is_later = |token: &str| list.is_after(token, position);
            let result = self.for_one_job(|caller| caller.change(change.clone(), is_later));
            results.push(result.map_or_else(ChangeResult::Error, ChangeResult::Receipt));
            if is_late() {
                break;
            }
        }
        results
    }

    /// Describes the first job, and as many of the following ones as fit into a response.
    fn describe_portion(&mut self, names: &[String], is_late: impl Fn() -> bool) -> StatusResults {
        let mut results = Vec::new();
        let mut bytes = 0;
        for name in names {
            let details = self.for_one_job(|caller| caller.details(&name.as_str().into()).map(Box::new));
            let result = details.map_or_else(StatusResult::Error, StatusResult::Job);
            bytes += serde_json::to_vec(&result).map_or(0, |json| json.len());
            results.push(result);
            if bytes >= STATUS_PAGE_BYTES || is_late() {
                break;
            }
        }
        StatusResults { results }
    }
}

/// Returns the entry of a change for the audit log.
fn audited_part(change: &ChangeRequest) -> RequestPart {
    RequestPart { call: change.action.name(), names: vec![change.name.to_string()], status: None }
}

fn record_result(part: &mut RequestPart, result: &ChangeResult) {
    match result {
        ChangeResult::Receipt(receipt) => {
            part.names.push(receipt.name.to_string());
            part.status = Some(StatusCode::OK);
        }
        ChangeResult::Error(error) => part.status = StatusCode::from_u16(error.code.status()).ok(),
    }
}

fn clock_of(session: &ClientSession) -> Option<Clock> {
    session.scheduler.node().map(|node| node.clock().clone())
}

/// Changes several existing jobs.
///
/// Each change has its own result, and a refused change does not affect the others. If the whole request fails with
/// status 503, some of the changes may have been made. Repeat the request with the same tokens.
#[utoipa::path(post, path = jobs::CHANGES, tag = "jobs", operation_id = "change_jobs", request_body = ChangeList,
    responses((status = OK, body = ChangeResults), (status = "default", body = ApiError)))]
pub(super) async fn change(
    session: ClientSession,
    Original(original): Original,
    Json(ChangeList { changes }): Json<ChangeList>,
) -> Result<Json<ChangeResults>, Failure> {
    // The receipt of a rollback lists the changed fields, so a list of them would have no bound.
    if changes.iter().any(|change| matches!(change.action, JobAction::Rollback { .. })) {
        return Err(ApiError::invalid(format_args!("send each rollback alone, to {}", jobs::CHANGE)).into());
    }
    *lock(&original.parts) = changes.iter().map(audited_part).collect();
    // A pool grows only if it could fit.
    let is_scaling = changes.iter().any(|change| matches!(change.action, JobAction::Scale { .. }));
    let timing = if is_scaling { with_agents(Duration::ZERO) } else { Timing::default() };
    let list = Arc::new(OrderedChanges::new(changes));
    let mut results = Vec::new();
    while results.len() < list.changes.len() {
        let first = results.len();
        let list = list.clone();
        let clock = clock_of(&session);
        let Json(portion) = session
            .clone()
            .ask(timing.clone(), move |caller| Ok(caller.change_portion(&list, first, portion_timer(clock))))
            .await?;
        for (part, result) in lock(&original.parts).iter_mut().skip(first).zip(&portion) {
            record_result(part, result);
        }
        results.extend(portion);
    }
    Ok(Json(ChangeResults { results }))
}

/// Describes several jobs with their tasks and their histories.
#[utoipa::path(get, path = jobs::STATUSES, tag = "jobs", operation_id = "describe_jobs", params(JobNames),
    responses((status = OK, body = StatusResults), (status = "default", body = ApiError)))]
pub(super) async fn describe(
    session: ClientSession,
    Query(query): Query<JobNames>,
) -> Result<Json<StatusResults>, Failure> {
    let clock = clock_of(&session);
    session
        .ask(with_agents(AGENTS_AGE), move |caller| {
            Ok(caller.describe_portion(&query.names, portion_timer(clock)))
        })
        .await
}
