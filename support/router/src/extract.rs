//! Extractors for handlers. Unlike those of axum, they reject a request with an [`ApiError`], and read the
//! query and the body as libactor's server has decoded them.

use std::sync::Arc;

use api::{ApiError, ErrorCode};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use libactor::http::{HttpRequest, HttpResponse};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Failure, Raw};

/// The request as libactor's server has read it, with its headers and the identity of the client.
#[derive(Clone, Debug)]
pub struct Original(pub Arc<HttpRequest>);

impl Original {
    fn of(parts: &Parts) -> Result<&Self, ApiError> {
        let original = parts.extensions.get();
        original.ok_or_else(|| ApiError::new(ErrorCode::Internal, "The router was called without its bridge"))
    }
}

impl<S: Sync> FromRequestParts<S> for Original {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        Ok(Self::of(parts)?.clone())
    }
}

/// The parameters in the query of a request.
#[derive(Clone, Debug)]
pub struct Query<T>(pub T);

impl<S: Sync, T: DeserializeOwned> FromRequestParts<S> for Query<T> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        let invalid = |problem: String| ApiError::invalid(format_args!("Invalid parameters: {problem}"));
        // Only the parser of URLs converts texts to numbers and booleans, so the query is encoded again.
        let query = &Original::of(parts)?.0.query;
        let query = serde_urlencoded::to_string(query).map_err(|error| invalid(error.to_string()))?;
        Ok(Self(serde_urlencoded::from_str(&query).map_err(|error| invalid(error.to_string()))?))
    }
}

/// A JSON body of a request or of a response.
///
/// The content type of a request is ignored, so that `curl -d` works. Forms of other sites cannot abuse this,
/// because libactor's server rejects their origin.
#[derive(Clone, Debug)]
pub struct Json<T>(pub T);

impl<S: Sync, T: DeserializeOwned> FromRequestParts<S> for Json<T> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        match serde_json::from_slice(&Original::of(parts)?.0.body) {
            Ok(body) => Ok(Self(body)),
            Err(error) => Err(ApiError::invalid(format_args!("Invalid body: {error}")).into()),
        }
    }
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        Raw(crate::with_error_code(HttpResponse::json(&self.0))).into_response()
    }
}
