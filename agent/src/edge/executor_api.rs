//! `POST /api/v1/executor`: the executor API.
//!
//! Requests are decoded and responses encoded here; the machine decides whether a call is accepted. The order of the checks is that
//! of Mesos: method, content type, syntax of the body, required fields, `Accept` (of a subscription), and then the machine's checks.
//!
//! The token of its run, or the user of the process, proves which executor a client is ([`executor_identity`]).

use std::sync::Arc;

use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use protocol::messages::ExecutorCallKind;
use protocol::wire::convert::{self, CallError};
use protocol::wire::{self, negotiate, v1};

use super::LARGE_BODIES;
use super::api::Api;
use super::error_response::ErrorResponse;
use super::executor_identity;
use super::streams;
use crate::core::{Input, Rejection};

/// Handles a request.
pub(crate) async fn handle(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let format = negotiate::request(request.method.as_str(), request.header("content-type"))?;
    let body = request.body.clone();
    let decode = move || {
        let call = wire::decode::<v1::executor::Call>(format, &body).map_err(ErrorResponse::bad_request)?;
        convert::executor_call(call).map_err(|error| match error {
            CallError::Invalid(why) | CallError::Subscription(why) | CallError::Constraints(why) => {
                ErrorResponse::bad_request(format_args!("Failed to validate Executor::Call: {why}"))
            }
            CallError::NotYet(_) => ErrorResponse::not_implemented(),
        })
    };
    let decoded = LARGE_BODIES.read_for(request.identity.principal(), request.body.len(), decode).await;
    let (framework_id, executor_id, call) = decoded.ok_or_else(ErrorResponse::unavailable)??;
    executor_identity::check(&api, &request.identity, &framework_id, &executor_id).await?;
    let mut opened = None;
    if matches!(call, ExecutorCallKind::Subscribe { .. }) {
        let format = negotiate::response(request.header("accept"))?;
        let stream = streams::open(&api.streams, format).ok_or_else(|| {
            let text = "The agent has too many open streams; try again later";
            ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, text)
        })?;
        opened = Some((format, stream));
    }
    let stream = opened.as_ref().map(|(_, stream)| stream.pid().clone());
    let result = api
        .request(|request_id| Input::HttpCall { request_id, framework_id, executor_id, stream, call })
        .await;
    result.map_err(|(rejection, message)| ErrorResponse::new(status_of(rejection), message))?;
    Ok(match opened {
        Some((format, stream)) => HttpResponse::of(StatusCode::OK, format.content_type(), stream.into_body()),
        None => HttpResponse::empty(StatusCode::ACCEPTED),
    })
}

fn status_of(rejection: Rejection) -> StatusCode {
    match rejection {
        Rejection::Invalid => StatusCode::BAD_REQUEST,
        Rejection::Forbidden => StatusCode::FORBIDDEN,
        Rejection::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
    }
}
