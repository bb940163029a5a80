//! Requests and responses as routes use them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use super::report::PartReporter;
use super::{HeaderMap, Method, RequestStream, SharedBody, StatusCode, StreamBody};
use crate::Identity;

/// Body of a response with status 404. Source: Mesos.
pub(crate) const NOT_FOUND: &str = "404 Not Found.";

/// A request with its complete body.
#[derive(Clone, Debug)]
pub struct HttpRequest {
    /// The HTTP method.
    pub method: Method,
    /// The request target as received: the path, and the query after a `?`.
    pub target: String,
    /// Name of the actor that serves the path.
    pub actor: String,
    /// The decoded path within the actor, such as `/state`.
    pub path: String,
    /// The part of the path after the route: empty, or starting with `/`.
    pub rest: String,
    /// The decoded query. If a name occurs twice, the last value counts.
    pub query: BTreeMap<String, String>,
    /// Headers as received. Several lines of a list such as `Accept` are joined by commas.
    pub headers: HeaderMap,
    /// The body, at most [`MAX_REQUEST_BYTES`](crate::limits::MAX_REQUEST_BYTES) long.
    pub body: Bytes,
    /// The body as it arrives, if it is a stream of records or an archive in chunked encoding. `body` is empty then.
    pub stream: Option<RequestStream>,
    /// Address of the client.
    pub peer: SocketAddr,
    /// Identity of the client.
    pub identity: Identity,
    /// Name of the call in the body, which the handler sets for the program's log of requests.
    pub call: CallName,
    /// The operations in the body, which the handler lists for that log if each has a result of its own.
    pub parts: RequestParts,
    /// Adds operations to that log whose results the status of the response does not show.
    pub reporter: PartReporter,
}

#[cfg(any(test, feature = "sim"))]
impl HttpRequest {
    /// Creates a request for tests, without headers, body and query, from an unauthenticated client.
    pub fn for_test(method: Method, target: &str) -> Self {
        Self {
            method,
            target: target.to_owned(),
            actor: String::new(),
            path: String::new(),
            rest: String::new(),
            query: BTreeMap::new(),
            headers: HeaderMap::new(),
            body: Bytes::new(),
            stream: None,
            peer: SocketAddr::from(([127, 0, 0, 1], 1)),
            identity: Identity::default(),
            call: CallName::default(),
            parts: RequestParts::default(),
            reporter: PartReporter::default(),
        }
    }
}

#[cfg(any(test, feature = "sim"))]
impl HttpResponse {
    /// Returns the status and the text of a response, for tests. The text is empty if the body is not available at once.
    pub fn status_and_text(self) -> (u16, String) {
        let HttpBody::Full(body) = self.body else { return (self.status.as_u16(), String::new()) };
        (self.status.as_u16(), String::from_utf8_lossy(&body).into_owned())
    }
}

/// Name of a call, shared by the copies of its request. Empty until it is set.
pub type CallName = Arc<OnceLock<&'static str>>;

/// The parts of a request, shared by its copies. Empty until the handler lists them.
pub type RequestParts = Arc<Mutex<Vec<RequestPart>>>;

/// One of several operations in a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestPart {
    /// Name of the operation.
    pub call: &'static str,
    /// The names of its object.
    pub names: Vec<String>,
    /// The status that a request for this operation alone would get. Absent until the operation has a result.
    pub status: Option<StatusCode>,
}

impl HttpRequest {
    /// Returns a header as text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the items of a header whose value is a list.
    pub fn header_items(&self, name: &str) -> impl Iterator<Item = &str> {
        super::lists::items(self.header(name).unwrap_or_default())
    }

    /// Returns names and values of a form in the body (`a=1&b=2`), or an empty map if the body is not a form.
    pub fn form(&self) -> BTreeMap<String, String> {
        std::str::from_utf8(&self.body).ok().and_then(super::path::query).unwrap_or_default()
    }

    /// Parses the body as JSON.
    ///
    /// # Errors
    /// The body is not JSON, or does not have the shape of `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_slice(&self.body)
    }
}

/// Response to a request.
#[derive(Debug)]
pub struct HttpResponse {
    /// The HTTP status.
    pub status: StatusCode,
    /// Content type of the body; empty if there is no body.
    pub content_type: String,
    /// Headers other than the content type.
    pub headers: HeaderMap,
    /// The response body.
    pub body: HttpBody,
}

/// Body of a response.
#[derive(Debug)]
pub enum HttpBody {
    /// A complete body.
    Full(Bytes),
    /// A body that is produced once on another thread and sent to many clients.
    Shared(SharedBody),
    /// Events from a [`StreamSender`](super::StreamSender). See [`stream`](super::stream()).
    Pushed(StreamBody),
    /// Chunks until the sender is dropped. A sender that is faster than its client waits for room in the
    /// channel; its `closed()` resolves when the client has disconnected.
    Stream(mpsc::Receiver<Bytes>),
    /// As `Stream`, but an error aborts the response, so that the client can tell that it is incomplete.
    Abortable(mpsc::Receiver<std::io::Result<Bytes>>),
    /// As `Abortable`, but the client may stop reading for any time, as the user of a pager does.
    Interactive(mpsc::Receiver<std::io::Result<Bytes>>),
}

impl HttpResponse {
    /// Creates a response with a body of this content type.
    pub fn new(status: StatusCode, content_type: &str, body: impl Into<Bytes>) -> Self {
        Self {
            status,
            content_type: content_type.to_owned(),
            headers: HeaderMap::new(),
            body: HttpBody::Full(body.into()),
        }
    }

    /// Creates a response with the status 503, which asks the client to repeat its request in a second.
    pub fn retry_soon(reason: impl std::fmt::Display) -> Self {
        let status = StatusCode::SERVICE_UNAVAILABLE;
        Self::text(status, format!("{status}: {reason}.\n")).with_header("retry-after", "1")
    }

    /// Creates a response with plain text.
    pub fn text(status: StatusCode, text: impl Into<String>) -> Self {
        Self::new(status, "text/plain; charset=utf-8", text.into())
    }

    /// Creates a response with a value as JSON and status 200, or with status 500 if the value cannot be
    /// serialized.
    pub fn json<T: Serialize>(value: &T) -> Self {
        match serde_json::to_vec(value) {
            Ok(json) => Self::new(StatusCode::OK, "application/json", json),
            Err(error) => Self::text(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        }
    }

    /// Creates a response without a body.
    pub fn empty(status: StatusCode) -> Self {
        Self::new(status, "", Bytes::new())
    }

    /// Creates a response with status 200 whose body arrives in chunks.
    pub fn stream(content_type: &str, chunks: mpsc::Receiver<Bytes>) -> Self {
        Self {
            status: StatusCode::OK,
            content_type: content_type.to_owned(),
            headers: HeaderMap::new(),
            body: HttpBody::Stream(chunks),
        }
    }

    /// Creates a response with any kind of body.
    pub fn of(status: StatusCode, content_type: &str, body: HttpBody) -> Self {
        Self { status, content_type: content_type.to_owned(), headers: HeaderMap::new(), body }
    }

    /// Creates a response with status 404 and Mesos's text.
    pub fn not_found() -> Self {
        Self::text(StatusCode::NOT_FOUND, NOT_FOUND)
    }

    /// Creates a response with status 400 and a text that says what to change.
    pub fn bad_request(text: impl Into<String>) -> Self {
        Self::text(StatusCode::BAD_REQUEST, text)
    }

    /// Creates a response with status 405 and Mesos's text.
    pub fn method_not_allowed(allowed: &[Method], received: &Method) -> Self {
        let names: Vec<_> = allowed.iter().map(Method::as_str).collect();
        let quoted: Vec<_> = names.iter().map(|name| format!("'{name}'")).collect();
        let text = format!(
            "405 Method Not Allowed. Expecting one of {{ {} }}, but received '{received}'.",
            quoted.join(", ")
        );
        Self::text(StatusCode::METHOD_NOT_ALLOWED, text).with_header("allow", &names.join(", "))
    }

    /// Adds a header.
    ///
    /// # Panics
    /// The name or the value is not valid in a header.
    pub fn with_header(mut self, name: &'static str, value: &str) -> Self {
        let value = value.parse().expect("the value of a header must be printable text");
        self.headers.insert(name, value);
        self
    }
}
