//! The calls of the operator API on nested and standalone containers.
//!
//! | module | contents |
//! |---|---|
//! | `calls` | converts and validates the calls, whose NESTED forms mean the same |
//! | `rights` | permissions of clients and executors |
//! | `attach` | streams of input and output |
//! | `listing` | the containers in the response to GET_CONTAINERS |
//! | `socket` | the calls of default executors, on a socket |

mod attach;
mod calls;
pub(super) mod listing;
mod rights;
pub(crate) mod socket;

use std::sync::Arc;

use agent_base::interface::{ContainerApi, ContainerCallError, ContainerKind};
use libactor::http::{HttpResponse, StatusCode};
use protocol::task::ContainerResult;
use protocol::wire::negotiate::BodyFormat;
use protocol::wire::v1::agent::call::Type;
use protocol::wire::v1::agent::{Response, response};
use protocol::wire::{self, v1};

use super::api::Api;
use super::error_response::ErrorResponse;
use calls::Verb;
use rights::ContainerRights;

pub(super) use attach::CallStream;
pub(super) use calls::ContainerCall;
pub(super) use rights::ContainerClient;

/// Executes a call. `input` has the further records of a streaming request.
pub(super) async fn respond(
    api: &Arc<Api>,
    client: &ContainerClient,
    call: ContainerCall,
    accept: BodyFormat,
    input: Option<CallStream>,
) -> Result<HttpResponse, ErrorResponse> {
    let ContainerRights { permit, is_elevated } = rights::check(api, client, &call).await?;
    let lasts = matches!(call.verb, Verb::Wait | Verb::AttachInput);
    let executed = execute(api, call, is_elevated, accept, input);
    let Some(permit) = permit else { return executed.await };
    let response = tokio::select! {
        response = executed => response?,
        rejection = permit.withdrawn(), if lasts => return Err(rejection),
    };
    Ok(permit.guard(response))
}

async fn execute(
    api: &Api,
    call: ContainerCall,
    is_elevated: bool,
    accept: BodyFormat,
    input: Option<CallStream>,
) -> Result<HttpResponse, ErrorResponse> {
    let ContainerCall { kind, id, verb } = call;
    let containers = api.containers.as_deref().ok_or_else(|| ContainerCallError::NotFound(id.clone()));
    match verb {
        Verb::Launch(mut request) => {
            request.is_elevated = is_elevated;
            api.idle_clocks.record_input(&id);
            request.command.user.take_if(|_| !api.switches_user);
            let is_session = request.kind == ContainerKind::Session;
            let containers = containers.map_err(|_| ErrorResponse::unsupported_call(kind.as_str_name()))?;
            match containers.launch(request).await {
                Ok(Some(output)) => return Ok(attach::stream_output(output, accept)),
                // A client that has missed the response repeats the call. Source: Mesos.
                Err(ContainerCallError::Exists(_)) if !is_session => {
                    return Ok(HttpResponse::empty(StatusCode::ACCEPTED));
                }
                launched => drop(launched?),
            }
        }
        Verb::Wait => {
            let result = containers?.find(&id)?.ended().await;
            let format = accept.format();
            return Ok(HttpResponse::new(
                StatusCode::OK,
                format.content_type(),
                wire::encode(format, &waited(kind, result)),
            ));
        }
        Verb::Kill(signal) => match containers.and_then(|all| all.find(&id)?.signal(signal)) {
            Err(ContainerCallError::NotFound(_)) => {
                // Source: Mesos.
                let text = format!("Container '{id}' cannot be found (or is already killed)");
                return Err(ErrorResponse::new(StatusCode::NOT_FOUND, text));
            }
            signaled => signaled?,
        },
        Verb::Remove => remove(containers?, &id).await?,
        Verb::AttachOutput => return attach::output(containers?, &api.files, &id, accept).await,
        Verb::AttachInput => {
            attach::input(containers?, &id, input, || api.idle_clocks.record_input(&id)).await?
        }
    }
    Ok(HttpResponse::empty(StatusCode::OK))
}

async fn remove(containers: &dyn ContainerApi, id: &protocol::ContainerId) -> Result<(), ContainerCallError> {
    match containers.find(id) {
        // Removing a container twice is no error. Source: Mesos.
        Err(ContainerCallError::NotFound(_)) => Ok(()),
        found => found?.remove().await,
    }
}

/// Returns the response to WAIT_CONTAINER or WAIT_NESTED_CONTAINER.
fn waited(kind: Type, result: ContainerResult) -> Response {
    let ContainerResult { wait_status: exit_status, message, limitation } = result;
    let state = limitation.as_ref().map(|_| v1::TaskState::TaskFailed.into());
    let reason = limitation.as_ref().map(|limitation| limitation.reason.number().into());
    let limitation = limitation.map(|limitation| limitation.to_wire());
    let mut response = Response::default();
    if kind == Type::WaitContainer {
        response.set_type(response::Type::WaitContainer);
        response.wait_container =
            Some(response::WaitContainer { exit_status, state, reason, limitation, message });
    } else {
        response.set_type(response::Type::WaitNestedContainer);
        response.wait_nested_container =
            Some(response::WaitNestedContainer { exit_status, state, reason, limitation, message });
    }
    response
}

impl From<ContainerCallError> for ErrorResponse {
    fn from(error: ContainerCallError) -> Self {
        let status = match error {
            ContainerCallError::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            ContainerCallError::NotFound(_) => StatusCode::NOT_FOUND,
            ContainerCallError::Exists(_) | ContainerCallError::Conflict(_) => StatusCode::CONFLICT,
            ContainerCallError::Invalid(_) => StatusCode::BAD_REQUEST,
            ContainerCallError::Launch(ref cause) if cause.is_temporary => StatusCode::BAD_GATEWAY,
            ContainerCallError::Launch(_) | ContainerCallError::Failed(_) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
        };
        Self::new(status, error.to_string())
    }
}
