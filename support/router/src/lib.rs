//! The bridge from libactor's HTTP server to an axum router, for Meseta's own API.
//!
//! libactor's server has already authenticated the client, applied its limits, and asked the node whether the
//! client may use the path. It also writes the audit log afterwards. The router only selects a handler, and
//! converts parameters and bodies. Routes have whole paths, such as [`api::tokens::LIST`].
//!
//! ```
//! use api::{ApiError, Empty};
//! use router::{Failure, Json};
//!
//! async fn handler(Json(_): Json<Empty>) -> Result<Json<Empty>, Failure> {
//!     Err(ApiError::invalid("never").into())
//! }
//!
//! let routes: axum::Router = axum::Router::new().route("/meseta/v1/example", axum::routing::post(handler));
//! // In the installation of an actor: install.route(path, help, move |r| router::serve(routes.clone(), r))
//! ```

#![warn(missing_docs)]

mod extract;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex};

use api::{ApiError, ErrorCode};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{Request, Uri};
use axum::response::{IntoResponse, Response};
use libactor::http::{HttpBody, HttpRequest, HttpResponse, StatusCode};
use libactor::sync::lock;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tower_service::Service;

pub use extract::{Json, Original, Query};

/// Name of the actor that serves the paths below [`api::PREFIX`] first. If it does not exist, or has no route
/// for a path, the delegate of the node is asked.
pub const ACTOR: &str = "meseta";

/// Characters that are escaped in the path that the router sees.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');

/// Lets a router handle a request. Errors of axum itself, such as an unknown path, get a code too.
pub async fn serve(mut router: Router, request: HttpRequest) -> HttpResponse {
    let path = path_of(&request);
    // The node has checked the permissions for the decoded path. Routing by the raw target could select
    // another handler than the one that was checked.
    let uri = match utf8_percent_encode(&path, ESCAPED).to_string().parse::<Uri>() {
        Ok(uri) => uri,
        Err(error) => return error_response(&ApiError::invalid(format_args!("Invalid path: {error}"))),
    };
    let method = request.method.clone();
    let mut routed = Request::new(Body::empty());
    *routed.method_mut() = method.clone();
    *routed.uri_mut() = uri;
    routed.extensions_mut().insert(Original(Arc::new(request)));
    // A router is always ready, and never fails.
    let Ok(response) = router.call(routed).await;
    if let Some(passed) = response.extensions().get::<PassedResponse>().and_then(|slot| lock(&slot.0).take())
    {
        return passed;
    }
    let response = convert(response).await;
    let error = match response.status {
        StatusCode::NOT_FOUND => unknown_endpoint(&path),
        StatusCode::METHOD_NOT_ALLOWED => {
            ApiError::new(ErrorCode::MethodNotAllowed, format_args!("{path:.200} does not accept {method}"))
        }
        _ => return with_error_code(response),
    };
    HttpResponse { headers: response.headers, ..error_response(&error) }
}

/// Returns the whole decoded path of a request, without the name of a delegate such as `/master`.
pub fn path_of(request: &HttpRequest) -> String {
    if request.actor == ACTOR { format!("/{ACTOR}{}", request.path) } else { request.path.clone() }
}

/// Returns the response that reports an error.
pub fn error_response(error: &ApiError) -> HttpResponse {
    let status = StatusCode::from_u16(error.code.status()).expect("each code must have a valid status");
    HttpResponse { status, ..HttpResponse::json(error) }
}

/// Converts a response that reports a failure in plain text to an [`ApiError`], and keeps its headers. Other
/// responses are returned as they are.
pub fn with_error_code(response: HttpResponse) -> HttpResponse {
    let is_failure = response.status.is_client_error() || response.status.is_server_error();
    let HttpBody::Full(body) = &response.body else { return response };
    if !is_failure {
        return response;
    }
    let error = ApiError::from_response(response.status.as_u16(), body);
    HttpResponse { status: response.status, headers: response.headers, ..HttpResponse::json(&error) }
}

/// Returns the error for a path that no endpoint has.
pub fn unknown_endpoint(path: &str) -> ApiError {
    let message = format!("This server has no endpoint {path:.200}; /help lists all endpoints");
    ApiError::new(ErrorCode::UnknownEndpoint, message)
}

/// Converts a response that axum itself has produced. Its body is in memory already.
async fn convert(response: Response) -> HttpResponse {
    let (mut head, body) = response.into_parts();
    let content_type = head.headers.remove(CONTENT_TYPE);
    let content_type = content_type.as_ref().and_then(|value| value.to_str().ok()).unwrap_or_default();
    // libactor's server sets the length, after it has compressed the body.
    head.headers.remove(CONTENT_LENGTH);
    match to_bytes(body, usize::MAX).await {
        Ok(body) => {
            HttpResponse { headers: head.headers, ..HttpResponse::new(head.status, content_type, body) }
        }
        Err(error) => error_response(&ApiError::new(ErrorCode::Internal, error)),
    }
}

/// A response of libactor that passes the router unchanged: a stream, a shared body, a redirect, or the
/// response of another node.
#[derive(Debug)]
pub struct Raw(pub HttpResponse);

/// Carries a [`Raw`] response through the router. Extensions must be `Clone` and `Sync`, which it is not.
#[derive(Clone)]
struct PassedResponse(Arc<Mutex<Option<HttpResponse>>>);

impl IntoResponse for Raw {
    fn into_response(self) -> Response {
        let mut response = self.0.status.into_response();
        response.extensions_mut().insert(PassedResponse(Arc::new(Mutex::new(Some(self.0)))));
        response
    }
}

/// The response of a handler that has not carried out its request: an error, or a redirect to the leader.
#[derive(Debug)]
pub struct Failure(Box<HttpResponse>);

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        Self(Box::new(error_response(&error)))
    }
}

impl From<HttpResponse> for Failure {
    fn from(response: HttpResponse) -> Self {
        Self(Box::new(with_error_code(response)))
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        Raw(*self.0).into_response()
    }
}
