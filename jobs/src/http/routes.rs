//! The paths of Meseta's own API for jobs. The docstrings of the handlers are the descriptions in the OpenAPI
//! document.

use std::sync::Arc;
use std::time::Duration;

use api::events::{EventPage, EventQuery};
use api::job_file::limits::MAX_SPEC_BYTES;
use api::job_file::{JobFile, JobKind, SCHEMA, TEMPLATE_NAME};
use api::jobs::{
    self, AgentNotices, ChangeRequest, EndpointsQuery, FetchReport, JobDefaults, JobDetails, JobFileQuery,
    JobList, JobListQuery, JobPlan, JobQuery, JobReceipt, JobRowPage, JobSummary, JobTasks, JobTasksQuery,
    JobText, JobUpdate, LiftRequest, NodeList, NodeQuery, ParsedJob, QueuePage, QueueQuery, RenewRequest,
    RowFilter, ServiceEndpoints, ShareList, StoredJobText, SubmitRequest, TemplateQuery, TimelinePage,
    TimelineQuery, WatchQuery,
};
use api::notifications::{NotificationList, RuleChange, RuleReceipt};
use api::recovery::{Confirmation, JOBS_CONFIRM, JOBS_STATUS, RecoveryReport};
use api::scaling::AgentDemand;
use api::targets::TargetGroup;
use api::volumes::{self, ReplacementRequest, VolumeList, VolumeQuery, VolumeReplacement, VolumeRequest};
use api::{ApiError, Empty, ErrorCode};
use axum::Router;
use axum::routing::{get, post};
use libactor::http::{HttpResponse, Readers, StatusCode};
use router::{Failure, Json, Original, Query, Raw};
use utoipa::openapi::schema::{AnyOfBuilder, Schema};
use utoipa::openapi::{Ref, RefOr};
use utoipa::{OpenApi, PartialSchema, ToSchema};

use super::applications::{self, ApplicationsApi};
use super::errand::{ClientSession, Scheduler, Timing, for_running_work, with_agents};
use super::several::{self, ListProgress, SeveralJobsApi};
use super::uploads::{self, UploadsApi};
use crate::core::EventId;
use crate::discovery::prometheus::TargetsApi;
use crate::limits::{AGENTS_AGE, MAX_PARSERS};

/// Parses job files apart from the thread that serves connections.
static PARSERS: Readers = Readers::new(MAX_PARSERS);

type JsonResult<T> = Result<Json<T>, Failure>;

#[derive(OpenApi)]
#[openapi(paths(
    list,
    queue,
    status,
    summary,
    tasks,
    endpoints,
    watch,
    defaults,
    schema,
    file,
    template,
    parse,
    submit,
    plan,
    change,
    renew,
    fetched,
    agents,
    agent_demand,
    lift,
    recovery,
    confirm,
    list_volumes,
    change_volume,
    replace_volume
))]
struct JobsApi;

#[derive(OpenApi)]
#[openapi(paths(events, notifications, change_rule, targets, timeline, rows, nodes, shares))]
struct MonitoringApi;

/// Returns the part of the OpenAPI document that describes jobs.
pub fn openapi() -> utoipa::openapi::OpenApi {
    JobsApi::openapi()
        .merge_from(MonitoringApi::openapi())
        .merge_from(SeveralJobsApi::openapi())
        .merge_from(ApplicationsApi::openapi())
        .merge_from(super::ingress::IngressApi::openapi())
        .merge_from(super::actors::ActorsApi::openapi())
        .merge_from(TargetsApi::openapi())
        .merge_from(UploadsApi::openapi())
}

pub(crate) fn router(scheduler: Arc<dyn Scheduler>) -> Router {
    Router::new()
        .route(jobs::LIST, get(list))
        .route(jobs::QUEUE, get(queue))
        .route(jobs::ROWS, get(rows))
        .route(jobs::NODES, get(nodes))
        .route(jobs::SHARES, get(shares))
        .route(jobs::TIMELINE, get(timeline))
        .route(jobs::STATUS, get(status))
        .route(jobs::STATUSES, get(several::describe))
        .route(jobs::SUMMARY, get(summary))
        .route(jobs::TASKS, get(tasks))
        .route(jobs::ENDPOINTS, get(endpoints))
        .route(api::ingress::STATUS, get(super::ingress::status))
        .route(api::ingress::ACCESS_LOG, get(super::ingress::access_log))
        .route(api::ingress::REPORT, post(super::ingress::report))
        .route(api::actors::LIST, get(super::actors::list))
        .route(api::actors::REPORT, post(super::actors::report))
        .route(api::actors::STORE, post(super::actors::store))
        .route(jobs::WATCH, get(watch))
        .route(api::events::LIST, get(events))
        .route(api::notifications::LIST, get(notifications))
        .route(api::notifications::CHANGE, post(change_rule))
        .route(api::targets::SERVICES, get(targets))
        .route(jobs::DEFAULTS, get(defaults))
        .route(jobs::SCHEMA, get(schema))
        .route(jobs::FILE, get(file))
        .route(jobs::TEMPLATE, get(template))
        .route(jobs::PARSE, post(parse))
        .route(JOBS_STATUS, get(recovery))
        .route(JOBS_CONFIRM, post(confirm))
        .route(jobs::SUBMIT, post(submit))
        .route(api::uploads::MISSING, post(uploads::missing))
        .route(api::uploads::SALT, get(uploads::salt))
        .route(api::uploads::STORE, post(uploads::store))
        .route(jobs::PLAN, post(plan))
        .route(api::application::STATUS, get(applications::status))
        .route(api::application::PLAN, post(applications::plan))
        .route(api::application::UP, post(applications::up))
        .route(api::application::DOWN, post(applications::down))
        .route(jobs::CHANGE, post(change))
        .route(jobs::CHANGES, post(several::change))
        .route(jobs::RENEW, post(renew))
        .route(jobs::FETCHED, post(fetched))
        .route(jobs::AGENTS, get(agents))
        .route(api::scaling::DEMAND, get(agent_demand))
        .route(jobs::LIFT_QUARANTINE, post(lift))
        .route(volumes::LIST, get(list_volumes))
        .route(volumes::CHANGE, post(change_volume))
        .route(volumes::REPLACE, post(replace_volume))
        .with_state(scheduler)
}

/// Lists jobs, one page at a time.
#[utoipa::path(get, path = jobs::LIST, tag = "jobs", operation_id = "list_jobs", params(JobListQuery),
    responses((status = OK, body = JobListPage), (status = "default", body = ApiError)))]
async fn list(session: ClientSession, Query(query): Query<JobListQuery>) -> JsonResult<JobListPage> {
    let select =
        if query.brief { |page: JobList| JobListPage::Brief(page.into()) } else { JobListPage::Whole };
    session.ask(with_agents(AGENTS_AGE), move |caller| caller.list(&query).map(select)).await
}

/// A page of jobs, with the fields that the client has requested.
#[derive(serde::Serialize)]
#[serde(untagged)]
enum JobListPage {
    Whole(JobList),
    Brief(jobs::BriefJobList),
}

// The derived schema would be a `oneOf`, but a whole page is also a valid brief one.
impl PartialSchema for JobListPage {
    fn schema() -> RefOr<Schema> {
        let bodies = AnyOfBuilder::new()
            .item(Ref::from_schema_name(JobList::name()))
            .item(Ref::from_schema_name(jobs::BriefJobList::name()))
            .description(Some(
                "A page of jobs: a `BriefJobList` for a request with `brief`, and otherwise a `JobList`.",
            ));
        Schema::AnyOf(bodies.build()).into()
    }
}

impl ToSchema for JobListPage {
    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        schemas.push((JobList::name().into(), JobList::schema()));
        schemas.push((jobs::BriefJobList::name().into(), jobs::BriefJobList::schema()));
        JobList::schemas(schemas);
        jobs::BriefJobList::schemas(schemas);
    }
}

/// Lists waiting jobs across all teams, one page at a time.
#[utoipa::path(get, path = jobs::QUEUE, tag = "jobs", operation_id = "list_job_queue", params(QueueQuery),
    responses((status = OK, body = QueuePage), (status = "default", body = ApiError)))]
async fn queue(session: ClientSession, Query(query): Query<QueueQuery>) -> JsonResult<QueuePage> {
    session.ask(Timing::default(), move |caller| Ok(caller.queue(query))).await
}

/// Lists unfinished batch jobs and array tasks by number, one page at a time.
///
/// To list the ended ones too without a gap, request `GET /meseta/v1/usage/jobs` afterwards.
#[utoipa::path(get, path = jobs::ROWS, tag = "jobs", operation_id = "list_job_rows", params(RowFilter),
    responses((status = OK, body = JobRowPage), (status = "default", body = ApiError)))]
async fn rows(session: ClientSession, Query(filter): Query<RowFilter>) -> JsonResult<JobRowPage> {
    session.ask(Timing::default(), move |caller| Ok(caller.rows(&filter))).await
}

/// Lists agents with their partitions and allocated resources, one page at a time.
#[utoipa::path(get, path = jobs::NODES, tag = "jobs", operation_id = "list_job_nodes", params(NodeQuery),
    responses((status = OK, body = NodeList), (status = "default", body = ApiError)))]
async fn nodes(session: ClientSession, Query(query): Query<NodeQuery>) -> JsonResult<NodeList> {
    session
        .ask(with_agents(AGENTS_AGE), move |caller| {
            let owner = protocol::Owner { team: caller.home_team(), submitter: caller.principal() };
            Ok(caller.jobs.admission(&caller.requester).nodes(query.offset, &owner))
        })
        .await
}

/// Lists the fair shares and the past usage of your teams and their members.
#[utoipa::path(get, path = jobs::SHARES, tag = "jobs", operation_id = "list_job_shares",
    responses((status = OK, body = ShareList), (status = "default", body = ApiError)))]
async fn shares(session: ClientSession) -> JsonResult<ShareList> {
    session.ask(with_agents(AGENTS_AGE), |caller| Ok(caller.shares())).await
}

/// Lists agents with their running jobs, reservations and maintenance windows, one page at a time.
#[utoipa::path(get, path = jobs::TIMELINE, tag = "jobs", operation_id = "list_agent_timelines", params(TimelineQuery),
    responses((status = OK, body = TimelinePage), (status = "default", body = ApiError)))]
async fn timeline(session: ClientSession, Query(query): Query<TimelineQuery>) -> JsonResult<TimelinePage> {
    session.ask(with_agents(AGENTS_AGE), move |caller| Ok(caller.timeline(query))).await
}

/// Describes a job with its tasks and its history.
#[utoipa::path(get, path = jobs::STATUS, tag = "jobs", operation_id = "describe_job", params(JobQuery),
    responses((status = OK, body = JobDetails), (status = "default", body = ApiError)))]
async fn status(session: ClientSession, Query(query): Query<JobQuery>) -> JsonResult<JobDetails> {
    session.ask(with_agents(AGENTS_AGE), move |caller| caller.details(&query.name)).await
}

/// Returns the state of a job.
#[utoipa::path(get, path = jobs::SUMMARY, tag = "jobs", operation_id = "summarize_job", params(JobQuery),
    responses((status = OK, body = JobSummary), (status = "default", body = ApiError)))]
async fn summary(session: ClientSession, Query(query): Query<JobQuery>) -> JsonResult<JobSummary> {
    session.ask(Timing::default(), move |caller| caller.summary(&query.name)).await
}

/// Searches for tasks in the job history, which goes back further than the master's task list.
#[utoipa::path(get, path = jobs::TASKS, tag = "jobs", operation_id = "find_job_tasks", params(JobTasksQuery),
    responses((status = OK, body = JobTasks), (status = "default", body = ApiError)))]
async fn tasks(session: ClientSession, Query(query): Query<JobTasksQuery>) -> JsonResult<JobTasks> {
    session.ask(Timing::default(), move |caller| caller.find_tasks(&query)).await
}

/// Lists the addresses to route each service's traffic to.
#[utoipa::path(get, path = jobs::ENDPOINTS, tag = "jobs", operation_id = "list_endpoints", params(EndpointsQuery),
    responses((status = OK, body = Vec<ServiceEndpoints>), (status = "default", body = ApiError)))]
async fn endpoints(
    session: ClientSession,
    Query(query): Query<EndpointsQuery>,
) -> JsonResult<Vec<ServiceEndpoints>> {
    // The shutdown delay of a task starts before its record is durable. Load balancers must get the whole
    // delay, however slow the disks are.
    let timing = Timing { responds_at_once: true, ..for_running_work() };
    session.ask(timing, move |caller| caller.endpoints(&query)).await
}

/// Waits until a job or one of its tasks changes.
///
/// If the job finishes, the response is sent immediately. After any other change, the scheduler waits a few
/// milliseconds so that it can report several changes in one response.
#[utoipa::path(get, path = jobs::WATCH, tag = "jobs", operation_id = "watch_job", params(WatchQuery),
    responses((status = OK, body = JobUpdate), (status = "default", body = ApiError)))]
async fn watch(session: ClientSession, Query(query): Query<WatchQuery>) -> JsonResult<JobUpdate> {
    let timing = Timing { watch: Some(query.clone()), ..Timing::default() };
    session.ask(timing, move |caller| caller.update(&query)).await
}

/// Lists job and agent events, one page at a time.
#[utoipa::path(get, path = api::events::LIST, tag = "jobs", operation_id = "list_events", params(EventQuery),
    responses((status = OK, body = EventPage), (status = "default", body = ApiError)))]
async fn events(session: ClientSession, Query(query): Query<EventQuery>) -> JsonResult<EventPage> {
    let after_event = query.wait.then_some(EventId(query.after.unwrap_or(0)));
    session.ask(Timing { after_event, ..Timing::default() }, move |caller| caller.events(&query)).await
}

/// Lists notification receivers and their delivery status.
#[utoipa::path(get, path = api::notifications::LIST, tag = "jobs", operation_id = "list_notifications",
    responses((status = OK, body = NotificationList), (status = "default", body = ApiError)))]
async fn notifications(session: ClientSession) -> JsonResult<NotificationList> {
    session.ask(Timing::default(), |caller| Ok(caller.notifications())).await
}

/// Sets, removes or tests a team's notification rule.
#[utoipa::path(post, path = api::notifications::CHANGE, tag = "jobs", operation_id = "change_notifications",
    request_body = RuleChange, responses((status = OK, body = RuleReceipt), (status = "default", body = ApiError)))]
async fn change_rule(session: ClientSession, Json(change): Json<RuleChange>) -> JsonResult<RuleReceipt> {
    session.ask(Timing::default(), |caller| caller.change_rule(change)).await
}

/// Lists the instances of services for Prometheus's HTTP service discovery.
#[utoipa::path(get, path = api::targets::SERVICES, tag = "jobs", operation_id = "list_service_targets",
    responses((status = OK, body = Vec<TargetGroup>), (status = "default", body = ApiError)))]
async fn targets(session: ClientSession) -> JsonResult<Vec<TargetGroup>> {
    session.ask(for_running_work(), |caller| Ok(caller.service_targets())).await
}

/// Returns the settings of the cluster that clients apply to the jobs that they submit.
#[utoipa::path(get, path = jobs::DEFAULTS, tag = "jobs", operation_id = "read_job_defaults",
    responses((status = OK, body = JobDefaults), (status = "default", body = ApiError)))]
async fn defaults(session: ClientSession) -> JsonResult<JobDefaults> {
    let timing = Timing { responds_at_once: true, ..Timing::default() };
    session
        .ask(timing, |caller| {
            Ok(JobDefaults { has_teams: caller.has_teams(), ..caller.jobs.settings.defaults })
        })
        .await
}

/// Returns the JSON schema of job files.
#[utoipa::path(get, path = jobs::SCHEMA, tag = "jobs", operation_id = "read_job_schema",
    responses((status = OK, body = Object), (status = "default", body = ApiError)))]
async fn schema() -> Raw {
    Raw(HttpResponse::new(StatusCode::OK, "application/json", SCHEMA))
}

/// Returns the current version of a job as a TOML job file.
#[utoipa::path(get, path = jobs::FILE, tag = "jobs", operation_id = "read_job_file", params(JobFileQuery),
    responses((status = OK, body = StoredJobText), (status = "default", body = ApiError)))]
async fn file(session: ClientSession, Query(query): Query<JobFileQuery>) -> JsonResult<StoredJobText> {
    session.ask(Timing::default(), move |caller| caller.file(&query)).await
}

/// Returns a commented job file to start from.
#[utoipa::path(get, path = jobs::TEMPLATE, tag = "jobs", operation_id = "read_job_template", params(TemplateQuery),
    responses((status = OK, body = JobText), (status = "default", body = ApiError)))]
async fn template(Query(query): Query<TemplateQuery>) -> Json<JobText> {
    Json(JobText { text: query.kind.unwrap_or(JobKind::Service).template(&TEMPLATE_NAME.into()) })
}

/// Parses a job file and returns either the job or a list of errors.
///
/// This checks only the file itself. To also check permissions, secrets and resources, use `POST
/// /meseta/v1/jobs/plan`.
#[utoipa::path(post, path = jobs::PARSE, tag = "jobs", operation_id = "parse_job_file", request_body = JobText,
    responses((status = OK, body = ParsedJob), (status = "default", body = ApiError)))]
async fn parse(session: ClientSession, Json(file): Json<JobText>) -> JsonResult<ParsedJob> {
    if file.text.len() > MAX_SPEC_BYTES {
        let message = format!("the job file has more than {MAX_SPEC_BYTES} bytes");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).into());
    }
    let read = move || match JobFile::parse(&file.text) {
        Ok(spec) => ParsedJob { job: Some(spec.to_json()), problems: Vec::new() },
        Err(error) => ParsedJob { job: None, problems: error.problems },
    };
    if !session.scheduler.has_threads() {
        return Ok(Json(read()));
    }
    // The search for mistakes is slow even in a short file, so each file counts as a large one.
    let parsed = PARSERS.read_for(session.subject.principal.as_deref(), usize::MAX, read).await;
    parsed
        .map(Json)
        .ok_or_else(|| ApiError::new(ErrorCode::Unavailable, "the parser of job files has stopped").into())
}

/// Creates or updates a job.
#[utoipa::path(post, path = jobs::SUBMIT, tag = "jobs", operation_id = "submit_job", request_body = SubmitRequest,
    responses((status = OK, body = JobReceipt), (status = "default", body = ApiError)))]
async fn submit(session: ClientSession, Json(request): Json<SubmitRequest>) -> JsonResult<JobReceipt> {
    let mut uploads = crate::core::InspectedUploads::default();
    session.clone().secure_uploads(&request.job, &mut uploads).await?;
    let scheduler = session.scheduler.clone();
    let Json((mut receipt, secrets)) = session
        .ask(with_agents(Duration::ZERO), |caller| caller.with_uploads(uploads).submit(request))
        .await?;
    if let Some(message) = secrets.explain_missing(&*scheduler) {
        let other = receipt.warning.map(|warning| format!("; also, {warning}")).unwrap_or_default();
        receipt.warning = Some(format!("the job {message}{other}"));
    }
    Ok(Json(receipt))
}

/// Previews what submitting a job would change.
#[utoipa::path(post, path = jobs::PLAN, tag = "jobs", operation_id = "plan_job", request_body = SubmitRequest,
    responses((status = OK, body = JobPlan), (status = "default", body = ApiError)))]
async fn plan(session: ClientSession, Json(request): Json<SubmitRequest>) -> JsonResult<JobPlan> {
    let scheduler = session.scheduler.clone();
    let Json((plan, secrets)) =
        session.ask(with_agents(Duration::ZERO), |caller| caller.plan(request)).await?;
    Ok(Json(match secrets.explain_missing(&*scheduler) {
        Some(message) => JobPlan { fits: false, message, placements: [].into(), queue: None, ..plan },
        None => plan,
    }))
}

/// Changes an existing job.
#[utoipa::path(post, path = jobs::CHANGE, tag = "jobs", operation_id = "change_job", request_body = ChangeRequest,
    responses((status = OK, body = JobReceipt), (status = "default", body = ApiError)))]
async fn change(
    session: ClientSession,
    Original(original): Original,
    Json(request): Json<ChangeRequest>,
) -> JsonResult<JobReceipt> {
    // All actions share this path, so the audit log needs the name of the action.
    original.call.get_or_init(|| request.action.name());
    // A pool grows only if it could fit.
    let is_scaling = matches!(request.action, jobs::JobAction::Scale { .. });
    let timing = if is_scaling { with_agents(Duration::ZERO) } else { Timing::default() };
    session.ask(timing, |caller| caller.change(request, &mut ListProgress::default())).await
}

/// Lists the differences between the restored jobs and what the agents report.
#[utoipa::path(get, path = JOBS_STATUS, tag = "recovery", operation_id = "review_job_recovery",
    responses((status = OK, body = RecoveryReport), (status = "default", body = ApiError)))]
async fn recovery(session: ClientSession) -> JsonResult<RecoveryReport> {
    session.ask(with_agents(Duration::ZERO), |caller| caller.review_recovery(None)).await
}

/// Confirms the recovery so that the scheduler resumes, and lists any remaining differences.
#[utoipa::path(post, path = JOBS_CONFIRM, tag = "recovery", operation_id = "confirm_job_recovery",
    request_body = Confirmation, responses((status = OK, body = RecoveryReport), (status = "default", body = ApiError)))]
async fn confirm(session: ClientSession, Json(choice): Json<Confirmation>) -> JsonResult<RecoveryReport> {
    session.ask(with_agents(Duration::ZERO), move |caller| caller.review_recovery(Some(choice))).await
}

/// Renews a job's lease.
///
/// If you submit a job with `lease_ms`, Meseta stops the job unless you renew the lease before it expires.
#[utoipa::path(post, path = jobs::RENEW, tag = "jobs", operation_id = "renew_job", request_body = RenewRequest,
    responses((status = OK, body = JobReceipt), (status = "default", body = ApiError)))]
async fn renew(session: ClientSession, Json(request): Json<RenewRequest>) -> JsonResult<JobReceipt> {
    session.ask(for_running_work(), move |caller| caller.renew(&request)).await
}

/// Reports that the results or the output of tasks have been fetched.
///
/// Until then, or until its time ends, Meseta keeps such data even on a full disk, and needs the hosts that have it.
#[utoipa::path(post, path = jobs::FETCHED, tag = "jobs", operation_id = "report_fetched", request_body = FetchReport,
    responses((status = OK, body = Empty), (status = "default", body = ApiError)))]
async fn fetched(session: ClientSession, Json(report): Json<FetchReport>) -> JsonResult<Empty> {
    session.ask(Timing::default(), move |caller| caller.note_fetched(&report)).await
}

/// Lists the conditions of hosts, the outages that jobs wait for, and the services that still have instances on a draining agent.
#[utoipa::path(get, path = jobs::AGENTS, tag = "jobs", operation_id = "list_agent_notices",
    responses((status = OK, body = AgentNotices), (status = "default", body = ApiError)))]
async fn agents(session: ClientSession) -> JsonResult<AgentNotices> {
    session.ask(with_agents(AGENTS_AGE), |caller| Ok(caller.agent_notices())).await
}

/// Lists the tasks that need further agents, and the agents that are idle.
///
/// Use this to grow and shrink a cluster in a cloud. It requires the permission to drain agents.
#[utoipa::path(get, path = api::scaling::DEMAND, tag = "jobs", operation_id = "read_agent_demand",
    responses((status = OK, body = AgentDemand), (status = "default", body = ApiError)))]
async fn agent_demand(session: ClientSession) -> JsonResult<AgentDemand> {
    session.ask(with_agents(Duration::ZERO), |caller| caller.agent_demand()).await
}

/// Releases an agent from quarantine.
#[utoipa::path(post, path = jobs::LIFT_QUARANTINE, tag = "jobs", operation_id = "lift_quarantine",
    request_body = LiftRequest, responses((status = OK, body = AgentNotices), (status = "default", body = ApiError)))]
async fn lift(session: ClientSession, Json(request): Json<LiftRequest>) -> JsonResult<AgentNotices> {
    session.ask(Timing::default(), move |caller| caller.lift_quarantine(&request.agent_id)).await
}

/// Lists persistent volumes, including unclaimed ones, one page at a time.
#[utoipa::path(get, path = volumes::LIST, tag = "volumes", params(VolumeQuery),
    responses((status = OK, body = VolumeList), (status = "default", body = ApiError)))]
async fn list_volumes(session: ClientSession, Query(query): Query<VolumeQuery>) -> JsonResult<VolumeList> {
    session.ask(with_agents(Duration::ZERO), move |caller| Ok(caller.volumes(&query))).await
}

/// Takes a step in moving or restoring a volume.
///
/// Send `start`, and repeat `continue` until you have finished. When the stage is `copying`, import the files into each
/// new volume, and then send `finish`. Until then, any failure leaves the jobs with their old volumes.
#[utoipa::path(post, path = volumes::REPLACE, tag = "volumes", request_body = ReplacementRequest,
    responses((status = OK, body = VolumeReplacement), (status = "default", body = ApiError)))]
async fn replace_volume(
    session: ClientSession,
    Json(request): Json<ReplacementRequest>,
) -> JsonResult<VolumeReplacement> {
    session.ask(with_agents(Duration::ZERO), move |caller| caller.replace_volume(&request)).await
}

/// Starts growing or removing a volume.
///
/// The response does not wait for the change to finish, so check the volume list for the result. A master
/// failover can interrupt the change. If the volume is unchanged after 20 seconds, send the request again.
#[utoipa::path(post, path = volumes::CHANGE, tag = "volumes", request_body = VolumeRequest,
    responses((status = OK, body = Empty), (status = "default", body = ApiError)))]
async fn change_volume(
    session: ClientSession,
    Original(original): Original,
    Json(request): Json<VolumeRequest>,
) -> JsonResult<Empty> {
    original.call.get_or_init(|| match request.action {
        volumes::VolumeAction::Grow { .. } => "grow",
        volumes::VolumeAction::Remove { .. } => "remove",
    });
    session.ask(with_agents(Duration::ZERO), |caller| caller.change_volume(request).map(|()| Empty {})).await
}
