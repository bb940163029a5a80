//! HTTP responses that several endpoints share.

use std::fmt::Display;

use api::explain::OfferExplanations;
use libactor::http::{HttpRequest, HttpResponse, Method, StatusCode};
use protocol::wire::negotiate;

use super::admin::maintenance_status;
use crate::core::{RejectionKind, Response};
use libactor::RequestError;

/// Reason why a request to one of Mesos's endpoints is invalid. The client receives it with the status 400.
/// Mesos's clients compare these texts, so they have no other form.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidCall(String);

impl InvalidCall {
    pub(crate) fn new(reason: impl Display) -> Self {
        Self(reason.to_string())
    }
}

/// Returns a 400 response.
pub(crate) fn bad_request(reason: impl Display) -> HttpResponse {
    HttpResponse::text(StatusCode::BAD_REQUEST, reason.to_string())
}

/// Returns the response to a request that is not a `GET` of exactly the route.
pub(crate) fn only_get(request: &HttpRequest) -> Option<HttpResponse> {
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return Some(HttpResponse::method_not_allowed(&[Method::GET], &request.method));
    }
    (!request.rest.is_empty()).then(HttpResponse::not_found)
}

/// Returns the response to a request that is not a `POST` to exactly the route, or whose body is too large.
pub(crate) fn only_post(request: &HttpRequest, max_body_bytes: usize) -> Option<HttpResponse> {
    if request.method != Method::POST {
        return Some(HttpResponse::method_not_allowed(&[Method::POST], &request.method));
    }
    if !request.rest.is_empty() {
        return Some(HttpResponse::not_found());
    }
    let text = || format!("The body is longer than {max_body_bytes} bytes");
    let is_large = request.body.len() > max_body_bytes;
    is_large.then(|| HttpResponse::text(StatusCode::PAYLOAD_TOO_LARGE, text()))
}

/// Returns the response while the master is stopping or overloaded.
pub(crate) fn unavailable() -> HttpResponse {
    HttpResponse::text(StatusCode::SERVICE_UNAVAILABLE, "The master is not available; try again later")
}

/// Returns the response for a feature of Mesos that is not supported yet.
pub(crate) fn not_implemented(name: &str) -> HttpResponse {
    let text = format!("501 Not Implemented. This master does not support {name} yet.");
    HttpResponse::text(StatusCode::NOT_IMPLEMENTED, text)
}

/// Returns the response for a failed content negotiation.
pub(crate) fn reject(rejection: negotiate::Rejection) -> HttpResponse {
    let status = StatusCode::from_u16(rejection.status).unwrap_or(StatusCode::BAD_REQUEST);
    let response = HttpResponse::text(status, rejection.text);
    match rejection.allow {
        Some(allow) => response.with_header("allow", allow),
        None => response,
    }
}

/// Returns the response for the machine's answer to a request.
pub(crate) fn respond(answer: Response) -> HttpResponse {
    match answer {
        Response::Accepted => HttpResponse::empty(StatusCode::ACCEPTED),
        Response::Done => HttpResponse::empty(StatusCode::OK),
        Response::Explained(explanations) => HttpResponse::json(&OfferExplanations { explanations }),
        Response::Cluster(changes) => HttpResponse::json(&changes),
        Response::Recovery(report) => HttpResponse::json(&report),
        Response::Maintenance(status) => maintenance_status::status_json(&status),
        Response::Rejected(rejection, reason) => HttpResponse::text(status_of(rejection), reason),
    }
}

/// Returns the message for a client whose request got no response.
pub(crate) fn unavailable_reason(error: RequestError) -> &'static str {
    match error {
        RequestError::Starting => "The master is starting; try again later",
        RequestError::Stopping => "The master is stopping",
        RequestError::TooManyPending => "The master has too many pending requests; try again later",
        RequestError::MailboxFull => "The master has too many messages waiting; try again later",
    }
}

fn status_of(rejection: RejectionKind) -> StatusCode {
    match rejection {
        RejectionKind::Invalid => StatusCode::BAD_REQUEST,
        RejectionKind::Forbidden => StatusCode::FORBIDDEN,
        RejectionKind::Unknown => StatusCode::NOT_FOUND,
        RejectionKind::Conflict => StatusCode::CONFLICT,
        RejectionKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
    }
}
