//! Error responses of the HTTP endpoints.

use std::fmt::Display;

use files::FilesError;
use libactor::http::{HttpResponse, StatusCode};
use protocol::wire::negotiate;

/// An error response. Boxed, to keep the `Result` of successful requests small.
#[derive(Debug)]
pub(crate) struct ErrorResponse(Box<HttpResponse>);

impl ErrorResponse {
    /// Creates a response with a status and a message.
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self(Box::new(HttpResponse::text(status, message)))
    }

    /// 400 Bad Request.
    pub(crate) fn bad_request(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message.to_string())
    }

    /// 403 Forbidden, with the reason.
    pub(crate) fn forbidden(reason: impl Display) -> Self {
        Self::new(StatusCode::FORBIDDEN, format!("403 Forbidden. {reason}"))
    }

    /// 503 Service Unavailable, for a request that the client should repeat.
    pub(crate) fn retry_soon(reason: &str) -> Self {
        Self(Box::new(HttpResponse::retry_soon(reason)))
    }

    /// 501 Not Implemented, for calls of type `UNKNOWN`. Source: Mesos.
    pub(crate) fn not_implemented() -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, "501 Not Implemented.")
    }

    /// 501 Not Implemented, for a call that exists in Mesos.
    pub(crate) fn unsupported_call(name: &str) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, format!("{name} is not implemented\n"))
    }

    /// 503 Service Unavailable.
    pub(crate) fn unavailable() -> Self {
        let message = "The agent is terminating or has too many pending requests; try again later\n";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }
}

impl From<negotiate::Rejection> for ErrorResponse {
    fn from(rejection: negotiate::Rejection) -> Self {
        let status = StatusCode::from_u16(rejection.status).unwrap_or(StatusCode::BAD_REQUEST);
        let response = HttpResponse::text(status, rejection.text);
        Self(Box::new(match rejection.allow {
            Some(allow) => response.with_header("allow", allow),
            None => response,
        }))
    }
}

impl From<FilesError> for ErrorResponse {
    fn from(error: FilesError) -> Self {
        Self(Box::new(error.response()))
    }
}

impl From<ErrorResponse> for HttpResponse {
    fn from(error: ErrorResponse) -> Self {
        *error.0
    }
}
