//! The paths for the actors of a job.

use api::actors::{self, ActorQuery, ActorReport, ActorSearches, ActorView};
use api::jobs::{JobId, JobQuery};
use api::{ApiError, ErrorCode};
use libactor::codec::named;
use libactor::http::{HttpResponse, StatusCode};
use libactor::{AskError, RequestOf};
use protocol::actor_store::{
    ActorStoreAccess, ActorStoreOperation, ActorStoreRequest, ActorStoreResponse, check_service_name,
};
use protocol::store::{STORE, StoreError};
use router::{Failure, Json, Original, Query, Raw};
use scheduler_driver::limits::STORE_TIMEOUT;
use utoipa::OpenApi;

use super::{Caller, ClientSession, Timing};
use crate::core::{Refusal, responsible_team};

#[derive(OpenApi)]
#[openapi(paths(list, report, store))]
pub(super) struct ActorsApi;

/// Lists the most notable actors of a pool, or searches for actors.
///
/// In a pool with more than 100 actors, a new search takes a few seconds. Repeat the request until the response has a
/// `list`.
#[utoipa::path(get, path = actors::LIST, tag = "jobs", operation_id = "list_actors", params(ActorQuery),
    responses((status = OK, body = ActorView), (status = "default", body = ApiError)))]
pub(super) async fn list(
    session: ClientSession,
    Query(query): Query<ActorQuery>,
) -> Result<Json<ActorView>, Failure> {
    session.ask(Timing::default(), move |caller| caller.list_actors(&query)).await
}

/// Reports the actors of a pool.
///
/// The program that owns the pool sends this request every few seconds. The masters do not store the report.
#[utoipa::path(post, path = actors::REPORT, tag = "jobs", operation_id = "report_actors", request_body = ActorReport,
    responses((status = OK, body = ActorSearches), (status = "default", body = ApiError)))]
pub(super) async fn report(
    session: ClientSession,
    Json(report): Json<ActorReport>,
) -> Result<Json<ActorSearches>, Failure> {
    session.ask(super::errand::for_running_work(), |caller| caller.report_actors(report)).await
}

/// Reads or writes the state of an actor service.
///
/// The library for actors sends this request. Use the HTTP interface of the service to call its actors.
#[utoipa::path(post, path = actors::STORE, tag = "jobs", operation_id = "access_actor_store", params(JobQuery),
    request_body(description = "The request in MessagePack", content_type = "application/octet-stream"),
    responses((status = OK, description = "The response in MessagePack", content_type = "application/octet-stream"),
        (status = "default", body = ApiError)))]
pub(super) async fn store(
    session: ClientSession,
    Query(query): Query<JobQuery>,
    Original(original): Original,
) -> Result<Raw, Failure> {
    let node = session.scheduler.node().filter(|node| node.has_actor(STORE)).cloned();
    let timing = Timing { responds_at_once: true, ..super::errand::for_running_work() };
    let Json(ServiceRights { name, may_use_state }) =
        session.ask(timing, move |caller| caller.actor_service(&query.name)).await?;
    let invalid = |error| ApiError::invalid(format!("the request is not valid: {error}"));
    let request: ActorStoreRequest = named::decode(&original.body).map_err(invalid)?;
    request.operation.validate().map_err(ApiError::invalid)?;
    // Reads and writes share this path, so the audit log needs the difference.
    original.call.get_or_init(|| {
        if matches!(request.operation, ActorStoreOperation::Write(_)) { "write" } else { "read" }
    });
    if !may_use_state && !request.operation.only_reads_directory() {
        return Err(ApiError::new(ErrorCode::Forbidden, ONLY_CALLS).into());
    }
    let node =
        node.ok_or_else(|| ApiError::new(ErrorCode::Unavailable, "the store of the masters is not running"))?;
    let access = ActorStoreAccess { team: name.team(), service: name.base().to_owned(), request };
    let access = RequestOf::<_, Result<ActorStoreResponse, StoreError>>::from(access);
    let unavailable = |error: AskError| ApiError::new(ErrorCode::Unavailable, error);
    let response = match node.ask(&node.pid(STORE), access, STORE_TIMEOUT).await.map_err(unavailable)? {
        Ok(response) => response,
        Err(error @ StoreError::Unavailable(_)) => {
            return Err(ApiError::new(ErrorCode::Unavailable, error).into());
        }
        Err(error) => return Err(ApiError::invalid(error).into()),
    };
    let body =
        named::encode(&response, usize::MAX).map_err(|error| ApiError::new(ErrorCode::Internal, error))?;
    Ok(Raw(HttpResponse::new(StatusCode::OK, "application/octet-stream", body)))
}

const ONLY_CALLS: &str =
    "an actor service can only use its own state, and call the other services of its team";

struct ServiceRights {
    name: JobId,
    /// Otherwise, the client may only find the service's tasks, and call them.
    may_use_state: bool,
}

impl Caller<'_> {
    /// Returns the rights of the client on a service. The state outlives the job, so that job need not exist.
    fn actor_service(&self, name: &JobId) -> Result<ServiceRights, Refusal> {
        // A job of another team with this name must not get the calls or the deletion that are meant for the own one.
        let name = name.or_team(&self.home_team()).canonical();
        let team = name.team();
        let within_team = name.strip_suffix(&format!("@{team}")).unwrap_or(&name);
        check_service_name(within_team).map_err(|invalid| Refusal::Invalid(invalid.to_string()))?;
        let Some(own) = &self.own_job else {
            self.may_change(&name)?;
            // An administrator can delete what a removed user has left.
            if !(self.subject.is_admin() && self.policy.separates_teams()) {
                self.require_team(&team)?;
            }
            return Ok(ServiceRights { name, may_use_state: true });
        };
        // A service continues after its submitter has left the team.
        let may_call = if self.policy.separates_teams() {
            team == responsible_team(&own.spec.name, own.principal.as_deref())
        } else {
            team == own.spec.name.team() && self.may_change(&name).is_ok()
        };
        let may_use_state = name == own.spec.name;
        if may_use_state || may_call {
            Ok(ServiceRights { name, may_use_state })
        } else {
            Err(Refusal::Forbidden(ONLY_CALLS.to_owned()))
        }
    }

    fn list_actors(&mut self, query: &ActorQuery) -> Result<ActorView, Refusal> {
        let name = self.resolve(&query.name)?;
        let now = self.jobs.now();
        self.jobs.actors.search(&name, &query.search, now)
    }

    fn report_actors(&mut self, report: ActorReport) -> Result<ActorSearches, Refusal> {
        let name = match &self.own_job {
            Some(own) => own.spec.name.clone(),
            None => {
                let name = self.resolve(&report.name)?;
                self.may_change(&name)?;
                name
            }
        };
        if self.jobs.tables().jobs[&name].ended_at.is_some() {
            return Err(Refusal::Conflict(format!("the job '{name}' has ended")));
        }
        let now = self.jobs.now();
        self.jobs.actors.record(&name, report.census, now)
    }
}
