//! The paths of accounting. The docstrings of the handlers are the descriptions in the OpenAPI document.

use std::ops::ControlFlow;
use std::sync::Arc;

use access::{AccessPolicy, Action, ActionKind, Subject, decide};
use api::job_file::format_time;
use api::jobs::{JobRow, JobRowPage, RowFilter};
use api::usage::{self, EndedTask, EndedTaskPage, TaskCursor, UsageFilter, UsageGrouping, UsageReport};
use api::{ApiError, ErrorCode};
use axum::Router;
use axum::extract::State;
use axum::routing::get;
use libactor::http::HttpRequest;
use libactor::{Context, Install};
use protocol::{TeamName, UnixTime};
use router::{Failure, Json, Original, Query};
use utoipa::{IntoParams, OpenApi};

use crate::Accounting;
use crate::database::{Database, DatabaseError, ScanPosition};
use crate::limits::{PAGE_RECORDS, PAGE_STEPS, READER_WAIT};
use crate::report::ReportBuilder;

#[derive(OpenApi)]
#[openapi(paths(report, tasks, jobs))]
struct UsageApi;

/// Returns the part of the OpenAPI document that describes accounting.
pub fn openapi() -> utoipa::openapi::OpenApi {
    UsageApi::openapi()
}

/// The records that one client asks for, and may see.
#[derive(Debug)]
pub(crate) struct RecordSelection {
    pub(crate) filter: UsageFilter,
    pub(crate) policy: AccessPolicy,
    pub(crate) subject: Subject,
    /// The reason why this master is not up to date.
    pub(crate) problem: Option<String>,
}

impl RecordSelection {
    /// Applies the rule by which the scheduler shows jobs.
    fn may_view(&self, team: &TeamName, submitter: Option<&str>, account: &str) -> bool {
        let personal = submitter.filter(|_| team.is_default()).map(TeamName::personal);
        let team = personal.as_ref().unwrap_or(team);
        [ActionKind::ViewFramework, ActionKind::ViewTask]
            .into_iter()
            .all(|kind| decide(&self.policy, &self.subject, &Action::on(kind, account).in_team(team)).allowed)
    }

    fn is_visible(&self, task: &EndedTask) -> bool {
        self.may_view(&task.team, task.submitter.as_deref(), &task.account)
    }

    fn is_row_visible(&self, row: &JobRow) -> bool {
        let account = row.user.as_deref().unwrap_or_default();
        row.team.as_ref().is_some_and(|team| self.may_view(team, row.submitter.as_deref(), account))
    }

    pub(crate) fn rows(&self, database: &Database, filter: &RowFilter) -> Result<JobRowPage, ApiError> {
        let principal = self.subject.principal.clone().filter(|_| !self.subject.is_admin());
        let users = if filter.mine && principal.is_some() { principal.as_slice() } else { &filter.users };
        let mut page = JobRowPage { warnings: self.warnings(database)?, ..JobRowPage::default() };
        let mut steps = 0;
        database.scan_rows(filter, users, |row| {
            let number = row.number;
            if filter.admits_state(row.state)
                && filter.admits_job(&row, principal.as_deref())
                && self.is_row_visible(&row)
            {
                steps += row.steps.as_ref().map_or(0, |history| history.records.len());
                page.rows.extend(row.select(&filter.jobs));
            }
            page.next = (page.rows.len() == PAGE_RECORDS || steps >= PAGE_STEPS).then_some(number);
            if page.next.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(page)
    }

    fn warnings(&self, database: &Database) -> Result<Vec<String>, DatabaseError> {
        let coverage = database.coverage()?;
        let since = self.filter.since.unwrap_or(0.0).max(0.0);
        let date = |seconds: f64| format_time(UnixTime((seconds * 1e9) as u64));
        let mut warnings = Vec::new();
        if let Some(problem) = &self.problem {
            warnings.push(format!("this master may lack records: {problem}"));
        }
        if since < coverage.lost_before {
            warnings.push(format!("some records from before {} are lost", date(coverage.lost_before)));
        }
        let trimmed = database.trimmed()?;
        if self.filter.account.is_some() && trimmed.values().any(|end| since < *end) {
            warnings.push(
                "this account may lack records that were removed to stay within --accounting_max_size"
                    .to_owned(),
            );
        }
        for (team, end) in trimmed {
            // The team `default` also has records that their submitters see.
            let is_selected = self.filter.team.as_ref().is_none_or(|wanted| *wanted == team);
            if since < end && is_selected && (team.is_default() || self.may_view(&team, None, "")) {
                warnings.push(format!(
                    "the records of the team '{team}' up to {} were removed to stay within --accounting_max_size",
                    date(end)
                ));
            }
        }
        Ok(warnings)
    }

    pub(crate) fn report(
        &self,
        database: &Database,
        grouping: UsageGrouping,
    ) -> Result<UsageReport, ApiError> {
        let mut builder = ReportBuilder::new(&self.filter, grouping);
        // Those who see a team also see the hours that are charged to it, but not the jobs.
        let names_jobs = grouping.by_job || self.filter.job.is_some();
        database.scan(&self.filter, None, |task| {
            if self.is_visible(&task) {
                builder.add(&task)
            } else if !names_jobs
                && task.charged_to.as_ref().is_some_and(|team| self.may_view(team, None, &task.account))
            {
                builder.add_to_sums(&task)
            } else {
                ControlFlow::Continue(())
            }
        })?;
        builder.finish(self.warnings(database)?)
    }

    pub(crate) fn page(&self, database: &Database, after: Option<&str>) -> Result<EndedTaskPage, ApiError> {
        let invalid = || ApiError::invalid("'after' must be the field 'next' of the previous page");
        let after = after.map(|text| parse_position(text).ok_or_else(invalid)).transpose()?;
        let mut page = EndedTaskPage { warnings: self.warnings(database)?, ..EndedTaskPage::default() };
        database.scan(&self.filter, after, |task| {
            if self.is_visible(&task) {
                page.next =
                    (page.tasks.len() + 1 == PAGE_RECORDS).then(|| format!("{}/{}", task.ended_at, task.id));
                page.tasks.push(task);
            }
            if page.next.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(page)
    }
}

fn parse_position(text: &str) -> Option<ScanPosition> {
    let (time, id) = text.split_once('/')?;
    Some(ScanPosition { ended_at: time.parse().ok()?, id: id.to_owned() })
}

impl From<DatabaseError> for ApiError {
    fn from(error: DatabaseError) -> Self {
        Self::new(ErrorCode::Internal, format_args!("this master cannot read accounting.db: {error}"))
    }
}

/// Rejects an impossible time, and parameters that belong neither to the filter nor to `P`.
fn check_parameters<P: IntoParams>(request: &HttpRequest, filter: &UsageFilter) -> Result<(), ApiError> {
    let known = [UsageFilter::into_params(|| None), P::into_params(|| None)].concat();
    if let Some(name) = request.query.keys().find(|name| known.iter().all(|other| other.name != **name)) {
        return Err(ApiError::invalid(format_args!("unknown parameter '{name:.100}'")));
    }
    if (filter.since.unwrap_or(0.0)..filter.until.unwrap_or(f64::MAX)).is_empty() {
        return Err(ApiError::invalid("'since' must be earlier than 'until'"));
    }
    Ok(())
}

impl Accounting {
    /// Adds the paths of accounting to the actor [`router::ACTOR`].
    pub fn install_routes<A: actix::Actor<Context = Context<A>>>(self: Arc<Self>, install: &mut Install<A>) {
        let routes = Router::new()
            .route(usage::REPORT, get(report))
            .route(usage::TASKS, get(tasks))
            .route(usage::JOBS, get(jobs))
            .with_state(self);
        install.route(
            "/v1/usage",
            "the resources that ended tasks have used; see 'meseta help reference/api'",
            move |request| router::serve(routes.clone(), request),
        );
    }

    async fn respond<T: Send + 'static>(
        &self,
        request: &HttpRequest,
        filter: UsageFilter,
        work: impl FnOnce(&RecordSelection, &Database) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<Json<T>, ApiError> {
        let problem = self.refresh().await;
        let permit = tokio::select! {
            turn = self.readers.acquire(request.identity.principal().map(str::to_owned)) => turn,
            () = self.node.clock().sleep(READER_WAIT) => {
                return Err(ApiError::new(ErrorCode::TooManyRequests, "too many reports are running; try again later"));
            }
        };
        let subject = Subject::new(request.identity.role(), request.identity.principal());
        let selection = RecordSelection { filter, policy: self.config.policy.current(), subject, problem };
        let result = self.read(move |database| {
            // The thread continues after its client has left, so it must hold the permit.
            let _permit = permit;
            Ok(work(&selection, database))
        });
        result.await?.map(Json)
    }
}

/// Totals the resource usage of finished tasks, and lists jobs that requested far more than they used.
#[utoipa::path(get, path = usage::REPORT, tag = "jobs", operation_id = "report_usage", params(UsageFilter, UsageGrouping),
    responses((status = OK, body = UsageReport), (status = "default", body = ApiError)))]
async fn report(
    State(accounting): State<Arc<Accounting>>,
    Original(request): Original,
    Query(filter): Query<UsageFilter>,
    Query(grouping): Query<UsageGrouping>,
) -> Result<Json<UsageReport>, Failure> {
    check_parameters::<UsageGrouping>(&request, &filter)?;
    Ok(accounting
        .respond(&request, filter, move |selection, database| selection.report(database, grouping))
        .await?)
}

/// Lists usage records for finished tasks, one page at a time.
#[utoipa::path(get, path = usage::TASKS, tag = "jobs", operation_id = "list_ended_tasks", params(UsageFilter, TaskCursor),
    responses((status = OK, body = EndedTaskPage), (status = "default", body = ApiError)))]
async fn tasks(
    State(accounting): State<Arc<Accounting>>,
    Original(request): Original,
    Query(filter): Query<UsageFilter>,
    Query(TaskCursor { after }): Query<TaskCursor>,
) -> Result<Json<EndedTaskPage>, Failure> {
    check_parameters::<TaskCursor>(&request, &filter)?;
    Ok(accounting
        .respond(&request, filter, move |selection, database| selection.page(database, after.as_deref()))
        .await?)
}

/// Lists ended batch jobs and array tasks by number, one page at a time.
#[utoipa::path(get, path = usage::JOBS, tag = "jobs", operation_id = "list_ended_job_rows", params(RowFilter),
    responses((status = OK, body = JobRowPage), (status = "default", body = ApiError)))]
async fn jobs(
    State(accounting): State<Arc<Accounting>>,
    Original(request): Original,
    Query(filter): Query<RowFilter>,
) -> Result<Json<JobRowPage>, Failure> {
    let period = UsageFilter { since: filter.since, ..UsageFilter::default() };
    Ok(accounting
        .respond(&request, period, move |selection, database| selection.rows(database, &filter))
        .await?)
}
