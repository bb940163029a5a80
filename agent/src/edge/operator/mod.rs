//! `POST /api/v1`: the operator API.
//!
//! Calls that only read are answered from a snapshot, on another thread. Calls that exist in Mesos but not in this
//! agent are validated as usual and then rejected with 501 and their name.

mod responses;
mod rights;
mod validate;

use std::sync::Arc;

use access::Subject;
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use protocol::wire::common;
use protocol::wire::convert;
use protocol::wire::negotiate::{self, BodyFormat};
use protocol::wire::v1::agent::call::{self, Type};
use protocol::wire::v1::agent::{Call, Response, response};
use protocol::wire::{self, Format, v1};

use super::LARGE_BODIES;
use super::access::ViewRights;
use super::api::{Api, page};
use super::containers::{self, CallStream, ContainerCall, ContainerClient, listing};
use super::error_response::ErrorResponse;
use super::file_rights::ClientFiles;
use super::tickets::RequestSender;

/// Handles a request.
pub(crate) async fn handle(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let content = negotiate::agent_request(
        request.method.as_str(),
        request.header("content-type"),
        request.header("message-content-type"),
    )?;
    let accept = negotiate::agent_response(request.header("accept"), request.header("message-accept"))?;
    let (mut call, further) = decode_call(&api, content, &request).await?;
    let kind = validate::call(&call).map_err(|reason| {
        ErrorResponse::bad_request(format_args!("Failed to validate agent::Call: {reason}"))
    })?;
    validate::streaming(kind, content, accept)?;
    let on_container = ContainerCall::take(&mut call)?;
    let sender = RequestSender::of(&api.policy, &request);
    sender.check_call(kind, on_container.as_ref().map(|call| &call.id))?;
    let client = ContainerClient::indirect(&request).unwrap_or(ContainerClient::Direct(sender.subject));
    if let Some(call) = on_container {
        request.call.get_or_init(|| kind.as_str_name());
        return containers::respond(&api, &client, call, accept, further).await;
    }
    let ContainerClient::Direct(subject) = client else {
        let text = "403 Forbidden. Executors and clients of a master can only make calls on containers";
        return Err(ErrorResponse::new(StatusCode::FORBIDDEN, text));
    };
    rights::check(&api, &subject, &call)?;
    dispatch(&api, &subject, kind, call, accept.format()).await
}

/// Decodes the call of a request. In a stream of records, that is the first one, and the others are returned too.
async fn decode_call(
    api: &Api,
    content: BodyFormat,
    request: &HttpRequest,
) -> Result<(Call, Option<CallStream>), ErrorResponse> {
    if let BodyFormat::Stream(format) = content {
        let is_admin = ContainerClient::indirect(request).is_none()
            && RequestSender::of(&api.policy, request).subject.is_admin();
        let mut calls = CallStream::new(request, format, !is_admin && api.policy.latest().separates_teams());
        let first = tokio::time::timeout(api.node.http_limits().body_timeout, calls.next()).await;
        let late =
            |_| ErrorResponse::new(StatusCode::REQUEST_TIMEOUT, "The first record did not arrive in time");
        return Ok((first.map_err(late)??.ok_or_else(CallStream::truncated)?, Some(calls)));
    }
    let body = request.body.clone();
    let decoded = LARGE_BODIES
        .read_for(request.identity.principal(), body.len(), move || {
            wire::decode::<Call>(content.format(), &body)
        })
        .await;
    let decoded = decoded.ok_or_else(ErrorResponse::unavailable)?;
    Ok((decoded.map_err(|error| ErrorResponse::bad_request(error.on_agent()))?, None))
}

async fn dispatch(
    api: &Arc<Api>,
    subject: &Subject,
    kind: Type,
    call: Call,
    format: Format,
) -> Result<HttpResponse, ErrorResponse> {
    let rights = ViewRights::new(&api.policy, subject.clone())?;
    let respond = |response: Response| Ok(ok(format, wire::encode(format, &response)));
    match kind {
        Type::Unknown => Err(ErrorResponse::not_implemented()),
        Type::GetHealth => respond(Response {
            get_health: Some(response::GetHealth { healthy: true }),
            ..responses::empty(kind)
        }),
        Type::GetFlags => respond(Response {
            get_flags: Some(response::GetFlags { flags: common::flags(&api.flags) }),
            ..responses::empty(kind)
        }),
        Type::GetVersion => respond(Response {
            get_version: Some(response::GetVersion { version_info: (&api.version).into() }),
            ..responses::empty(kind)
        }),
        Type::GetMetrics => respond(Response {
            get_metrics: Some(response::GetMetrics {
                metrics: common::metrics(api.node.metrics().snapshot()),
            }),
            ..responses::empty(kind)
        }),
        Type::GetLoggingLevel => respond(Response {
            get_logging_level: Some(response::GetLoggingLevel { level: api.node.log_level() }),
            ..responses::empty(kind)
        }),
        Type::SetLoggingLevel => set_logging_level(api, call.set_logging_level),
        Type::PruneImages => super::images::prune(api, call.prune_images).await,
        Type::ListFiles => list_files(api, subject, call.list_files, format).await,
        Type::ReadFile => respond(read_file(api, subject, call.read_file).await?),
        Type::GetContainers => {
            get_containers(api, &rights, call.get_containers.unwrap_or_default(), format).await
        }
        Type::GetState
        | Type::GetFrameworks
        | Type::GetExecutors
        | Type::GetOperations
        | Type::GetTasks
        | Type::GetAgent
        | Type::GetResourceProviders => get_state(api, rights, kind, format).await,
        Type::KillNestedContainer
        | Type::WaitNestedContainer
        | Type::RemoveNestedContainer
        | Type::LaunchNestedContainer
        | Type::LaunchNestedContainerSession
        | Type::AttachContainerInput
        | Type::AttachContainerOutput
        | Type::LaunchContainer
        | Type::WaitContainer
        | Type::KillContainer
        | Type::RemoveContainer
        | Type::AddResourceProviderConfig
        | Type::UpdateResourceProviderConfig
        | Type::RemoveResourceProviderConfig
        | Type::MarkResourceProviderGone => Err(ErrorResponse::unsupported_call(kind.as_str_name())),
    }
}

/// Responds to a call that needs only a snapshot.
async fn get_state(
    api: &Api,
    rights: ViewRights,
    kind: Type,
    format: Format,
) -> Result<HttpResponse, ErrorResponse> {
    let snapshot = api.snapshot().await?;
    Ok(page(format.content_type(), move |out| {
        out.write_all(&responses::encode_snapshot_response(kind, &rights.state(snapshot), format))
    }))
}

async fn get_containers(
    api: &Api,
    rights: &ViewRights,
    call: call::GetContainers,
    format: Format,
) -> Result<HttpResponse, ErrorResponse> {
    let snapshot = rights.containers(api.snapshot().await?);
    let usage = api.statistics.measure(&snapshot).await;
    let further = listing::further_containers(api, rights, call).await;
    let now = api.node.clock().now();
    Ok(page(format.content_type(), move |out| {
        out.write_all(&wire::encode(format, &responses::containers(&snapshot, &usage, further, now)))
    }))
}

fn ok(format: Format, body: Vec<u8>) -> HttpResponse {
    HttpResponse::new(StatusCode::OK, format.content_type(), body)
}

fn set_logging_level(api: &Api, call: Option<call::SetLoggingLevel>) -> Result<HttpResponse, ErrorResponse> {
    let Some(call::SetLoggingLevel { level, duration }) = call else {
        return Err(ErrorResponse::unavailable());
    };
    let duration = convert::duration(duration).ok_or_else(|| {
        ErrorResponse::bad_request("Expecting 'set_logging_level.duration' to be non-negative")
    })?;
    api.node
        .set_log_level(level, duration)
        .map_err(|error| ErrorResponse::bad_request(format_args!("{error}\n")))?;
    Ok(HttpResponse::empty(StatusCode::OK))
}

async fn list_files(
    api: &Api,
    subject: &Subject,
    call: Option<call::ListFiles>,
    format: Format,
) -> Result<HttpResponse, ErrorResponse> {
    let path = call.map(|call| call.path).unwrap_or_default();
    let infos = ClientFiles::at(api, subject, &path)?.files.browse(&path).await?;
    let response = Response {
        list_files: Some(response::ListFiles { file_infos: infos.iter().map(v1::FileInfo::from).collect() }),
        ..responses::empty(Type::ListFiles)
    };
    Ok(HttpResponse::new(StatusCode::OK, format.content_type(), wire::encode(format, &response)))
}

async fn read_file(
    api: &Api,
    subject: &Subject,
    call: Option<call::ReadFile>,
) -> Result<Response, ErrorResponse> {
    let Some(call::ReadFile { path, offset, length }) = call else {
        return Err(ErrorResponse::unavailable());
    };
    let files = ClientFiles::at(api, subject, &path)?.files;
    let content = super::output::read_file(&files, &path, Some(offset), length).await?;
    // The response has no field for another offset, so the client would take the bytes for those that it has requested.
    if content.offset != offset {
        let missing = content.offset - offset;
        let message =
            format!("{missing} bytes of the output are missing: continue at the offset {}.", content.offset);
        return Err(ErrorResponse::new(StatusCode::RANGE_NOT_SATISFIABLE, message));
    }
    Ok(Response {
        read_file: Some(response::ReadFile { size: content.size, data: content.data }),
        ..responses::empty(Type::ReadFile)
    })
}
