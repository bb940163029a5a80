//! The operator API, `POST /api/v1`. Reads are served from snapshots, changes are sent to the machine.
//!
//! | module | content |
//! |---|---|
//! | [`reads`], [`lists`] | GET_STATE and its parts, written element by element |
//! | [`small`] | responses that fit into one message: GET_HEALTH, GET_FLAGS, GET_METRICS, files, log levels |
//! | [`call`], [`rights`] | required fields and permissions |
//! | [`resources`] | reservations and persistent volumes |
//! | [`over_get`] | the calls that commands poll, as `GET` requests |

mod call;
pub(crate) mod fuzzing;
mod lists;
pub(super) mod over_get;
pub(super) mod reads;
pub(crate) mod resources;
mod rights;
mod small;

use std::sync::Arc;
use std::time::Duration;

use access::Subject;
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use protocol::wire::v1::master::call::{DrainAgent, Type};
use protocol::wire::v1::master::{Call, GoogleDuration};
use protocol::wire::{self, Format, negotiate};

use super::admin::{maintenance, quotas, weights};
use super::filter::Filter;
use super::pages::Page;
use super::responses::{self, InvalidCall, bad_request, reject, unavailable};
use super::subject::subject;
use super::view_rights::ViewRights;
use super::{Api, LARGE_BODIES};
use crate::core::{Input, OperatorRequest};
use registry::Drain;

pub(crate) use reads::Read;

/// Path of the operator API.
pub(crate) const PATH: &str = "/api/v1";

/// Handles a request. The order of the checks is that of Mesos.
pub(crate) async fn respond(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    let format = match negotiate::request(request.method.as_str(), request.header("content-type")) {
        Ok(format) => format,
        Err(rejection) => return reject(rejection),
    };
    let body = request.body.clone();
    let read = move || {
        let call = wire::decode::<Call>(format, &body).map_err(InvalidCall::new)?;
        match call::check(&call) {
            Ok(()) => Ok(call),
            Err(reason) => Err(InvalidCall::new(format!("Failed to validate master::Call: {reason}"))),
        }
    };
    let call = match LARGE_BODIES.read_for(request.identity.principal(), request.body.len(), read).await {
        Some(Ok(call)) => call,
        Some(Err(reason)) => return bad_request(reason),
        None => return unavailable(),
    };
    // An error is impossible: only this handler sets the name.
    let _ = request.call.set(call.r#type().as_str_name());
    execute(&api, &request, call).await
}

/// Executes a valid call, if its sender has the permission.
async fn execute(api: &Arc<Api>, request: &HttpRequest, call: Call) -> HttpResponse {
    let format = match negotiate::response(request.header("accept")) {
        Ok(format) => format,
        Err(rejection) => return reject(rejection),
    };
    let subject = subject(request);
    match rights::reject(&api.policy.current(), &subject, &call) {
        Some(rejection) => rejection,
        None => answer(api, subject, call, format).await,
    }
}

async fn answer(api: &Arc<Api>, subject: Subject, call: Call, format: Format) -> HttpResponse {
    let view = ViewRights::of(&api.policy.current(), &subject);
    let page = |read| api.pages.respond(Page::Operator(read, format), Filter::default(), view.clone());
    match call.r#type() {
        Type::GetHealth
        | Type::GetFlags
        | Type::GetVersion
        | Type::GetMetrics
        | Type::GetLoggingLevel
        | Type::GetOperations
        | Type::GetQuota
        | Type::GetWeights
        | Type::GetMaster => small::answer(api, &subject, view.as_ref(), &call, format).await,
        Type::SetLoggingLevel => small::set_logging_level(api, &call),
        Type::ListFiles => small::list_files(api, &call, format).await,
        Type::ReadFile => small::read_file(api, &call, format).await,
        Type::GetState => page(Read::State),
        Type::GetAgents => page(Read::Agents),
        Type::GetFrameworks => page(Read::Frameworks),
        Type::GetExecutors => page(Read::Executors),
        Type::GetTasks => page(Read::Tasks),
        Type::GetRoles => page(Read::Roles),
        Type::Subscribe => match api.hub.join(format, view.clone()) {
            // The hub has reviewed its subscribers before this one joined.
            Some(_) if view.is_some_and(|view| view.is_outdated(&api.policy.current())) => unavailable(),
            Some(body) => HttpResponse::of(StatusCode::OK, format.content_type(), body),
            None => unavailable(),
        },
        Type::UpdateWeights => match weights::parse(call.update_weights.unwrap_or_default().weight_infos) {
            Ok(weights) => request_change(api, subject, OperatorRequest::UpdateWeights { weights }).await,
            Err(reason) => bad_request(reason),
        },
        Type::UpdateQuota | Type::SetQuota | Type::RemoveQuota => change_quotas(api, subject, call).await,
        Type::Teardown => {
            let id = call.teardown.unwrap_or_default().framework_id;
            request_change(api, subject, OperatorRequest::Teardown { framework_id: id.value.into() }).await
        }
        Type::MarkAgentGone | Type::DrainAgent | Type::DeactivateAgent | Type::ReactivateAgent => {
            match of_agent(call) {
                Ok(request) => request_change(api, subject, request).await,
                Err(reason) => bad_request(reason),
            }
        }
        Type::GetMaintenanceSchedule => maintenance::get_schedule(api, format).await,
        Type::GetMaintenanceStatus => maintenance::get_status(api, format).await,
        Type::UpdateMaintenanceSchedule => {
            maintenance::update(api, subject, call.update_maintenance_schedule.unwrap_or_default().schedule)
                .await
        }
        Type::StartMaintenance => {
            maintenance::start(api, subject, &call.start_maintenance.unwrap_or_default().machines).await
        }
        Type::StopMaintenance => {
            maintenance::stop(api, subject, &call.stop_maintenance.unwrap_or_default().machines).await
        }
        Type::ReserveResources
        | Type::UnreserveResources
        | Type::CreateVolumes
        | Type::DestroyVolumes
        | Type::GrowVolume
        | Type::ShrinkVolume => {
            let forbidden = rights::reject_change(&api.policy.current(), &subject, call.r#type());
            match resources::change(call) {
                Ok(request) => request_change(api, subject, request).await,
                Err(reason) => forbidden.unwrap_or_else(|| bad_request(reason)),
            }
        }
        Type::Unknown => HttpResponse::text(StatusCode::NOT_IMPLEMENTED, "501 Not Implemented."),
    }
}

async fn change_quotas(api: &Api, subject: Subject, call: Call) -> HttpResponse {
    let kind = call.r#type();
    let change = match kind {
        Type::UpdateQuota => quotas::update(call.update_quota.unwrap_or_default()),
        Type::SetQuota => quotas::set(api, call.set_quota.unwrap_or_default().quota_request).await,
        _ => {
            let removed = quotas::remove(api, &call.remove_quota.unwrap_or_default().role).await;
            removed.map_err(|reason| InvalidCall::new(format!("Failed to remove quota: {reason}")))
        }
    };
    let mut response = match change {
        Ok(change) => request_change(api, subject, change).await,
        Err(reason) => bad_request(reason),
    };
    // Only the older call reports a cluster that is too small as a conflict. Source: Mesos.
    if kind == Type::UpdateQuota && response.status == StatusCode::CONFLICT {
        response.status = StatusCode::BAD_REQUEST;
    }
    response
}

/// Converts a call that changes an agent.
fn of_agent(call: Call) -> Result<OperatorRequest, InvalidCall> {
    Ok(match call.r#type() {
        Type::DrainAgent => return drain(call.drain_agent.unwrap_or_default()),
        Type::DeactivateAgent => {
            let id = call.deactivate_agent.unwrap_or_default().agent_id;
            OperatorRequest::DeactivateAgent { agent_id: id.value.into() }
        }
        Type::ReactivateAgent => {
            let id = call.reactivate_agent.unwrap_or_default().agent_id;
            OperatorRequest::ReactivateAgent { agent_id: id.value.into() }
        }
        _ => {
            let id = call.mark_agent_gone.unwrap_or_default().agent_id;
            OperatorRequest::MarkAgentGone { agent_id: id.value.into() }
        }
    })
}

/// Converts the parameters of DRAIN_AGENT.
fn drain(call: DrainAgent) -> Result<OperatorRequest, InvalidCall> {
    let grace = |given: GoogleDuration| {
        let seconds = given.seconds.unwrap_or_default();
        let nanos = given.nanos.unwrap_or_default();
        let span = || Some(Duration::new(u64::try_from(seconds).ok()?, u32::try_from(nanos).ok()?));
        let span = span().filter(|_| nanos < 1_000_000_000);
        span.ok_or_else(|| InvalidCall::new("'drain_agent.max_grace_period' must not be negative"))
    };
    let max_grace_period = call.max_grace_period.map(grace).transpose()?;
    let drain = Drain { max_grace_period, mark_gone: call.mark_gone(), drained: false };
    Ok(OperatorRequest::DrainAgent { agent_id: call.agent_id.value.into(), drain })
}

/// Sends a change to the machine and returns its response.
pub(crate) async fn request_change(api: &Api, subject: Subject, request: OperatorRequest) -> HttpResponse {
    responses::respond(
        api.request_for(subject, |request_id, subject| Input::Operator { request_id, subject, request })
            .await,
    )
}
