//! The paths that change or describe several jobs. The docstrings of the handlers are the descriptions in the OpenAPI
//! document.
//!
//! A list of changes reaches the machine in portions. Each portion is one step with one write, and the next one waits
//! for that write and for the client's turn, so other clients and the queue advance in between.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::jobs::{
    self, ChangeList, ChangeRequest, ChangeResult, ChangeResults, JobAction, JobId, JobNames, StatusResult,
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

/// Counts the responses that describe fewer jobs than were requested.
pub(crate) const SHORT_PAGES_METRIC: &str = "jobs/short_status_pages";

#[derive(OpenApi)]
#[openapi(paths(change, describe))]
pub(super) struct SeveralJobsApi;

/// The state of a list of changes, which makes its repetition safe.
///
/// A job stores only its last token. If that is the token of a later change in the list, an earlier attempt has got
/// past the current change, which is therefore skipped. Its result is still known: either a check that changes nothing
/// refuses it again, or it has succeeded, because any other refusal would have blocked the later change.
#[derive(Default)]
pub(super) struct ListProgress {
    /// The position of the last change with each token.
    token_positions: BTreeMap<String, usize>,
    /// The position of the current change.
    position: usize,
    /// The jobs that accept no further change of this list.
    blocked: BTreeSet<JobId>,
}

impl ListProgress {
    fn new(changes: &[ChangeRequest]) -> Self {
        let numbered = changes.iter().enumerate();
        let token_positions =
            numbered.filter_map(|(position, change)| Some((change.token.clone()?, position))).collect();
        Self { token_positions, ..Self::default() }
    }

    /// Reports whether a token belongs to a change after the current one.
    pub(super) fn is_later(&self, token: &str) -> bool {
        self.token_positions.get(token).is_some_and(|position| *position > self.position)
    }

    /// Changes a job, unless an earlier attempt for that job has failed or panicked.
    pub(super) fn attempt<T>(
        &mut self,
        name: &JobId,
        change: impl FnOnce() -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        if !self.blocked.insert(name.clone()) {
            return Err(Refusal::Conflict(format!(
                "an earlier change of the job '{name}' in this request was refused; request this one again"
            )));
        }
        let result = change()?;
        self.blocked.remove(name);
        Ok(result)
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

    /// Makes the current change of a list, and as many of the following ones as fit into a portion.
    fn change_portion(
        &mut self,
        changes: &[ChangeRequest],
        list: &mut ListProgress,
        is_late: impl Fn() -> bool,
    ) -> Vec<ChangeResult> {
        let mut results = Vec::new();
        for change in changes.iter().skip(list.position).take(CHANGES_PER_PORTION) {
            let result = self.for_one_job(|caller| caller.change(change.clone(), list));
            list.position += 1;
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
/// Each change has its own result. A refused change does not affect other jobs, but later changes of its own job may
/// be refused with it. If the scheduler fails in the middle of the list, all remaining changes get that error. After
/// the code `unavailable`, for these changes or for the whole request, repeat them with the same tokens, because some
/// may have been made.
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
    let changes = Arc::new(changes);
    let mut list = ListProgress::new(&changes);
    let mut results = Vec::new();
    while results.len() < changes.len() {
        let first = results.len();
        let all = changes.clone();
        let mut progress = std::mem::take(&mut list);
        let clock = clock_of(&session);
        let step = session.clone().perform(timing.clone(), move |caller| {
            Ok((caller.change_portion(&all, &mut progress, portion_timer(clock)), progress))
        });
        match step.await {
            Ok((portion, progress)) => {
                results.extend(portion);
                list = progress;
            }
            Err(error) if first == 0 => return Err(error.into()),
            // The client needs the results of the stored portions, because it must not repeat those.
            Err(error) => results.resize(changes.len(), ChangeResult::Error(error)),
        }
        for (part, result) in lock(&original.parts).iter_mut().zip(&results).skip(first) {
            record_result(part, result);
        }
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
    let short_pages = session.scheduler.node().map(|node| node.metrics().counter(SHORT_PAGES_METRIC));
    session
        .ask(with_agents(AGENTS_AGE), move |caller| {
            let page = caller.describe_portion(&query.names, portion_timer(clock));
            if let Some(counter) = short_pages.filter(|_| page.results.len() < query.names.len()) {
                counter.increment();
            }
            Ok(page)
        })
        .await
}
