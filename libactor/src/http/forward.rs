//! Forwards a request to another node, which handles it with the identity of the client.
//!
//! The forwarding node authenticates the client, and names it in a header. The client's password or token stays behind. The other
//! node accepts the header only from nodes that its [`Policy`](crate::security::Policy::accepts_forwarded) names.
//!
//! Passing on the header `Authorization` would not work for clients that are known by a certificate, a session or
//! their local account. A forwarded request is never forwarded again.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use hyper::body::{Body, Incoming};
use hyper::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_TYPE, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::head::RequestError;
use super::relay::{OpenResponse, RelayTarget, send};
use super::request_stream::next_chunk;
use super::{HeaderMap, HttpBody, HttpRequest, HttpResponse, StatusCode};
use crate::security::Policy;
use crate::{Identity, Node, VerifiedIdentity};

/// Header with the [`OriginalClient`] as JSON.
const CLIENT_HEADER: HeaderName = HeaderName::from_static("libactor-forwarded-for");
/// Headers of the client that are passed on.
const PASSED_HEADERS: [HeaderName; 3] = [ACCEPT, ACCEPT_ENCODING, CONTENT_TYPE];

/// The client of a forwarded request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct OriginalClient {
    pub(super) address: SocketAddr,
    identity: ForwardedIdentity,
}

/// An [`Identity`] in a header. That type itself cannot be deserialized, so that no other message can claim one.
#[derive(Debug, Serialize, Deserialize)]
enum ForwardedIdentity {
    Anonymous,
    Trusted,
    Verified(Arc<VerifiedIdentity>),
}

impl OriginalClient {
    fn of(request: &HttpRequest) -> Self {
        let identity = match &request.identity {
            Identity::Anonymous => ForwardedIdentity::Anonymous,
            Identity::Trusted => ForwardedIdentity::Trusted,
            Identity::Verified(verified) => ForwardedIdentity::Verified(verified.clone()),
        };
        Self { address: request.peer, identity }
    }

    /// Returns the client that the headers of a request name, if the request was forwarded.
    ///
    /// # Errors
    /// The sender may not forward requests, or the header is invalid.
    pub(super) fn named_by(
        headers: &HeaderMap,
        sender: &Identity,
        policy: Option<&dyn Policy>,
    ) -> Result<Option<Self>, RequestError> {
        let Some(header) = headers.get(CLIENT_HEADER) else { return Ok(None) };
        if policy.is_some_and(|policy| !policy.accepts_forwarded(sender)) {
            let text = format!("This client may not act for others: remove the header '{CLIENT_HEADER}'");
            return Err(RequestError::new(StatusCode::FORBIDDEN, text));
        }
        match serde_json::from_slice(header.as_bytes()) {
            Ok(client) => Ok(Some(client)),
            Err(error) => Err(RequestError::bad(format!("Invalid header '{CLIENT_HEADER}': {error}"))),
        }
    }

    pub(super) fn identity(&self) -> Identity {
        match &self.identity {
            ForwardedIdentity::Anonymous => Identity::Anonymous,
            ForwardedIdentity::Trusted => Identity::Trusted,
            ForwardedIdentity::Verified(verified) => Identity::Verified(verified.clone()),
        }
    }
}

impl HttpRequest {
    /// Whether another node has [forwarded](forward) this request. Forwarding it again could cause a loop.
    pub fn is_forwarded(&self) -> bool {
        self.headers.contains_key(CLIENT_HEADER)
    }
}

/// Sends a request to the same path of another node, whose certificate must name `role`, and returns its response.
///
/// The other node may stop responding without closing its connection. When `abandoned` completes, the wait for the response ends,
/// and so does a stream.
///
/// # Errors
/// The other node cannot be reached or has another role, its response is incomplete, or `abandoned` has completed. The other node
/// may have executed the request.
pub async fn forward(
    node: &Node,
    address: SocketAddr,
    role: &str,
    request: HttpRequest,
    abandoned: impl Future<Output = ()> + Send + 'static,
) -> io::Result<HttpResponse> {
    let mut headers = HeaderMap::new();
    for name in PASSED_HEADERS {
        if let Some(value) = request.headers.get(&name) {
            headers.insert(name, value.clone());
        }
    }
    let client = serde_json::to_vec(&OriginalClient::of(&request))?;
    headers.insert(CLIENT_HEADER, HeaderValue::from_bytes(&client).map_err(io::Error::other)?);
    let path = request.target.clone();
    let target = RelayTarget { address, role, path: &path, headers };

    let mut abandoned = Box::pin(abandoned);
    let interrupted = || io::Error::new(io::ErrorKind::Interrupted, "the request was abandoned");
    let OpenResponse { head, mut body, connection } = tokio::select! {
        response = send(node, target, request) => response?,
        () = &mut abandoned => return Err(interrupted()),
    };
    if body.size_hint().exact().is_some() {
        return tokio::select! {
            whole = read_whole(&mut body) => Ok(HttpResponse { body: HttpBody::Full(whole?), ..head }),
            () = abandoned => Err(interrupted()),
        };
    }
    let (chunks, receiver) = mpsc::channel(1);
    crate::task::spawn(async move {
        tokio::select! {
            () = copy_stream(&mut body, &chunks) => {}
            () = chunks.closed() => {}
            () = abandoned => {}
        }
        drop(connection);
    });
    Ok(HttpResponse { body: HttpBody::Stream(receiver), ..head })
}

async fn read_whole(body: &mut Incoming) -> io::Result<Bytes> {
    let mut whole = BytesMut::new();
    while let Some(chunk) = next_chunk(body).await {
        whole.extend_from_slice(&chunk?);
    }
    Ok(whole.freeze())
}

/// Copies a stream of events. A broken connection ends it, as the end of the other node's stream does: the client subscribes again.
async fn copy_stream(body: &mut Incoming, chunks: &mpsc::Sender<Bytes>) {
    while let Some(Ok(chunk)) = next_chunk(body).await
        && chunks.send(chunk).await.is_ok()
    {}
}
