//! The HTTP server of a node: accepts connections and reads their requests.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::body::{Body, Incoming};
use hyper::header::CONTENT_ENCODING;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::body_memory::{ChargedBytes, ShareExceeded, charge_response};
use super::connection::HttpIo;
use super::forward::OriginalClient;
use super::gzip::{self, DecompressError};
use super::head::RequestError;
#[cfg(feature = "libprocess")]
use super::head::libprocess_message;
#[cfg(feature = "libprocess")]
use super::libprocess::Inbound;
use super::report::{RequestFacts, RequestReport};
use super::respond::{ResponseBody, ResponseOptions, respond};
use super::stream::Streams;
use super::{
    HeaderMap, HttpLimits, HttpRequest, HttpResponse, RequestStream, Sniffed, StatusCode, bulk, lists, path,
    route,
};
use crate::incident::Incident;
use crate::limits::{HTTP_LINGER, HTTP_STREAMS_BYTES, SLOW_CHECK_INTERVAL, SMALL_FRAME_BYTES, is_too_slow};
use crate::login::LoginError;
use crate::net::activity::{Activity, RequestGuard};
use crate::net::shares::Charge;
use crate::net::{AcceptedConnection, Stream};
use crate::security::{HttpHead, Policy, RemoteClient, RequestLimit};
use crate::{Counter, Identity, Node};

/// The HTTP server of a node.
pub(crate) struct HttpServer {
    pub(crate) node: Node,
    limits: Arc<HttpLimits>,
    requests: Counter,
    /// Limits the total size of request bodies in memory, in bytes.
    pub(super) memory: Arc<Semaphore>,
    pub(crate) streams: Arc<Streams>,
}

impl HttpServer {
    pub(crate) fn new(node: &Node) -> Arc<Self> {
        let limits = &node.config().http;
        let metrics = node.metrics();
        let connections = node.connections().clone();
        metrics.pulled("libactor/http_connections", move || connections.http_count() as f64);
        let all = limits.bodies_bytes.min(Semaphore::MAX_PERMITS);
        let memory = Arc::new(Semaphore::new(all));
        let left = memory.clone();
        metrics.pulled("libactor/http_bodies_bytes", move || (all - left.available_permits()) as f64);
        Arc::new(Self {
            limits: Arc::new(limits.clone()),
            requests: metrics.counter("libactor/http_requests"),
            memory,
            streams: Streams::new(metrics, HTTP_STREAMS_BYTES),
            node: node.clone(),
        })
    }

    /// Serves a connection until it ends.
    pub(crate) async fn serve(self: Arc<Self>, sniffed: Sniffed) {
        let Sniffed { stream, client: peer, connection } = sniffed;
        let peer = Arc::new(peer);
        let connection = Arc::new(connection);
        let mut buffer = BytesMut::with_capacity(SMALL_FRAME_BYTES);
        if let Stream::Plain(socket) = &stream {
            // The next read reports an error again, or the end of the connection.
            let _ = socket.try_read_buf(&mut buffer);
        }
        let activity = Arc::<Activity>::default();
        let mut next = Some((stream, buffer));
        while let Some((stream, buffer)) = next {
            #[cfg(feature = "libprocess")]
            if libprocess_message(&buffer).is_some() {
                next = Inbound::new(&self, &peer, stream, buffer).serve(&connection).await;
                continue;
            }
            next = if connection.becomes_http(activity.clone()) {
                let io = HttpIo::new(stream, buffer, activity.clone(), self.limits.clone());
                Box::pin(self.serve_requests(io, activity.clone(), peer.clone(), &connection)).await
            } else {
                self.node.report_incident(
                    Incident::BadHttp,
                    &format_args!("{}: too many connections", peer.address),
                );
                return Box::pin(self.reject_connection(stream, !buffer.is_empty())).await;
            };
        }
    }

    /// Serves requests. Returns the connection with its unused bytes if a libprocess message follows.
    async fn serve_requests(
        self: &Arc<Self>,
        io: HttpIo,
        activity: Arc<Activity>,
        peer: Arc<RemoteClient>,
        client: &Arc<AcceptedConnection>,
    ) -> Option<(Stream, BytesMut)> {
        let server = self.clone();
        let address = peer.address;
        let requests = client.clone();
        let progress = activity.clone();
        let service = service_fn(move |request| {
            requests.received();
            let serving = RequestGuard::new(activity.clone());
            Box::pin(handle(server.clone(), peer.clone(), serving, request))
        });
        let buffer = self.limits.head_bytes.max(64 << 10).saturating_add(1 << 10);
        let mut connection =
            http1::Builder::new().title_case_headers(true).max_buf_size(buffer).serve_connection(io, service);
        let serving = async move {
            loop {
                let is_bulk = progress.is_bulk();
                let progress = progress.clone();
                // Ends without a result when the connection must move to the other thread.
                let phase = Box::pin(async move {
                    let served = std::future::poll_fn(|cx| match connection.poll_without_shutdown(cx) {
                        Poll::Pending if progress.is_bulk() != is_bulk => Poll::Ready(None),
                        polled => polled.map(Some),
                    });
                    (served.await, connection)
                });
                match if is_bulk { bulk::run(phase).await } else { phase.await } {
                    (Some(served), ended) => return (served, ended.into_parts().io),
                    (None, moved) => connection = moved,
                }
            }
        };
        let (served, io) = tokio::select! {
            ended = serving => ended,
            () = client.must_close() => {
                self.node.report_incident(Incident::TooManyConnections, &address);
                return None;
            }
        };
        if io.has_message {
            return Some(io.into_parts());
        }
        if let Err(error) = served {
            tracing::debug!("connection to {address} closed: {error}");
        }
        if let Some(fault) = io.end().await {
            self.node.report_incident(Incident::BadHttp, &format_args!("{address}: {fault}"));
        }
        None
    }

    /// Responds that there are too many connections.
    async fn reject_connection(&self, mut stream: Stream, has_read: bool) {
        let text = format!(
            "The maximum of {} connections is reached: close some, or try again later",
            self.limits.connections
        );
        let rejection = RequestError::new(StatusCode::SERVICE_UNAVAILABLE, text).response();
        let mut sink = [0; 4096];
        let said = async {
            // Reads received bytes, because unread ones would reset the connection.
            if !has_read && stream.read(&mut sink).await? == 0 {
                return Ok(());
            }
            stream.write_all(rejection.as_bytes()).await?;
            stream.shutdown().await
        };
        // The connection is closed in any case.
        let _ = timeout(HTTP_LINGER, said).await;
    }
}

async fn handle(
    server: Arc<HttpServer>,
    client: Arc<RemoteClient>,
    serving: RequestGuard,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    let peer = client.address;
    server.requests.increment();
    let options = ResponseOptions::new(&request);
    let mut report = RequestReport::new(server.node.security().policy().cloned(), client, &request);
    let read = read(&server, &mut report, &serving, request).await;
    let RequestFacts { method, uri, .. } = &report.facts;
    let mut charge = None;
    let mut response = match read {
        Ok((segments, request, charged)) => {
            charge = charged;
            let response = route::serve_route(&server.node, &segments, request).await;
            match &mut charge {
                Some(charge) => charge_response(charge, &server.limits, method, response),
                None => response,
            }
        }
        Err(NotRead::Unauthenticated(response)) => response,
        Err(NotRead::Invalid(rejection)) => {
            // Requests for missing paths are common and only logged at debug level.
            if rejection.status != StatusCode::NOT_FOUND {
                let about = format_args!("{peer} {method} {}: {}", uri.path(), rejection.text);
                server.node.report_incident(Incident::BadHttp, &about);
            }
            rejection.into()
        }
    };
    if let Some(policy) = server.node.security().policy() {
        response = policy.rewrite_response(response);
    }
    if response.status == StatusCode::NOT_FOUND {
        tracing::debug!("{peer} {method} {}: no such path; /help lists the routes", uri.path());
    }
    let identity = report.facts.identity.clone();
    report.finish(&response);
    let mut response = respond(&server, options, response, peer, serving).await;
    response.body_mut().end_with_login(server.node.security(), &identity);
    response.body_mut().charge = charge;
    Ok(response)
}

type MemoryPermit = Option<OwnedSemaphorePermit>;

/// Reason why a request is not read.
enum NotRead {
    Invalid(RequestError),
    /// The client must log in, or must not send this request. Contains the response.
    Unauthenticated(HttpResponse),
}

impl From<RequestError> for NotRead {
    fn from(error: RequestError) -> Self {
        Self::Invalid(error)
    }
}

/// Reads a request, or returns the reason for rejecting it.
async fn read(
    server: &HttpServer,
    report: &mut RequestReport,
    serving: &RequestGuard,
    request: Request<Incoming>,
) -> Result<(Vec<String>, HttpRequest, Option<Charge>), NotRead> {
    let client = &report.client.clone();
    let (mut parts, body) = request.into_parts();
    lists::join_lines(&mut parts.headers);
    server.limits.browsers.check(&parts.method, &parts.uri, &parts.headers)?;
    let segments = route::segments(&parts.method, &parts.uri)?;
    let query = path::query(parts.uri.query().unwrap_or("")).ok_or_else(|| {
        RequestError::bad(
            "Invalid percent escape in the query: expecting UTF-8 in the form of '%' and two hexadecimal digits",
        )
    })?;
    let head = HttpHead { method: &parts.method, path: &segments, headers: &parts.headers };
    let policy = server.node.security().policy().map(AsRef::as_ref);
    let identity = authenticate(policy, &head, client).await?;
    report.facts.identity = identity.clone();
    check_revocation(server, &identity)?;
    let (peer, identity) = match OriginalClient::named_by(&parts.headers, &identity, policy)? {
        Some(original) => (original.address, original.identity()),
        None => (client.address, identity),
    };
    if peer != client.address {
        Arc::make_mut(&mut report.client).address = peer;
    }
    let facts = &mut report.facts;
    facts.identity = identity.clone();
    check_revocation(server, &identity)?;
    let mut charge = None;
    if let Some(policy) = policy
        && let Some(share) = policy.share_of(&identity, peer.ip())
    {
        let charged = charge.insert(charge_request(server, policy, share, &head).await?);
        facts.charged = ChargedBytes::new(charged, &server.limits);
    }
    let (stream, (body, permit)) = if RequestStream::is_announced(&parts.headers) {
        (Some(RequestStream::new(body, server.node.security(), &identity)), (Bytes::new(), None))
    } else {
        let whole = read_body(server, body, &mut facts.charged).await?;
        serving.has_body();
        (None, whole)
    };
    let (body, more) = decode_body(server, &parts.headers, body, &mut facts.charged).await?;
    facts.body = body.clone();
    facts.memory = [permit, more];
    let request = HttpRequest {
        method: parts.method,
        target: parts.uri.path_and_query().map(|target| target.as_str().to_owned()).unwrap_or_default(),
        actor: String::new(),
        path: String::new(),
        rest: String::new(),
        query,
        headers: parts.headers,
        body,
        stream,
        peer,
        identity,
        call: facts.call.clone(),
        parts: facts.parts.clone(),
        reporter: report.part_reporter(),
    };
    Ok((segments, request, charge))
}

async fn authenticate(
    policy: Option<&dyn Policy>,
    head: &HttpHead<'_>,
    client: &RemoteClient,
) -> Result<Identity, NotRead> {
    let Some(policy) = policy else { return Ok(Identity::Trusted) };
    match policy.authenticate(head, client) {
        Err(response) if response.status == StatusCode::UNAUTHORIZED => {
            let identity = async { policy.reconsider(head, client)?.await.ok()? }.await;
            identity.ok_or(NotRead::Unauthenticated(response))
        }
        result => result.map_err(NotRead::Unauthenticated),
    }
}

/// Counts a request against the share of its client, and waits for its turn.
async fn charge_request(
    server: &HttpServer,
    policy: &dyn Policy,
    share: String,
    head: &HttpHead<'_>,
) -> Result<Charge, RequestError> {
    let too_many = |kind: &str| {
        let text = format!("Too many {kind} are open at once: close some of yours, or try again later");
        RequestError::new(StatusCode::TOO_MANY_REQUESTS, text)
    };
    let mut charge = server.node.connections().shares.charge(share).ok_or_else(|| too_many("requests"))?;
    if let Some(RequestLimit { kind, concurrent, wait }) = policy.limit_of(head) {
        let turn = timeout(wait, charge.limit(kind, concurrent).acquire_owned()).await;
        charge.hold(turn.ok().and_then(Result::ok).ok_or_else(|| too_many(kind))?);
    }
    Ok(charge)
}

#[allow(clippy::result_large_err, reason = "a response is returned once per rejected request")]
fn check_revocation(server: &HttpServer, identity: &Identity) -> Result<(), NotRead> {
    if server.node.security().rejects(identity) {
        if server.node.security().policy().is_some_and(|policy| !policy.has_all_tokens()) {
            return Err(NotRead::Unauthenticated(HttpResponse::retry_soon(LoginError::TokensIncomplete)));
        }
        let text = "401 Unauthorized. The certificate or token is revoked or has expired, or its user was removed: log in with another one.\n";
        return Err(NotRead::Unauthenticated(HttpResponse::text(StatusCode::UNAUTHORIZED, text)));
    }
    Ok(())
}

/// Reverses the `Content-Encoding` of a body.
async fn decode_body(
    server: &HttpServer,
    headers: &HeaderMap,
    body: Bytes,
    charged: &mut ChargedBytes,
) -> Result<(Bytes, MemoryPermit), RequestError> {
    let list = headers.get(CONTENT_ENCODING).map_or("", |value| value.to_str().unwrap_or("?"));
    let encodings: Vec<&str> =
        lists::items(list).filter(|name| !name.eq_ignore_ascii_case("identity")).collect();
    match encodings[..] {
        [] => Ok((body, None)),
        [name] if name.eq_ignore_ascii_case("gzip") || name.eq_ignore_ascii_case("x-gzip") => {
            let decompressed =
                gzip::decompress(body, server.limits.body_bytes, &server.memory, charged).await;
            decompressed.map_err(|error| match error {
                // Source: Mesos.
                DecompressError::Garbage => {
                    RequestError::new(StatusCode::INTERNAL_SERVER_ERROR, "failed to decode body")
                }
                DecompressError::TooLarge => too_large(server),
                DecompressError::NoRoom => no_room(),
                DecompressError::ShareExceeded => ShareExceeded.into(),
            })
        }
        _ => {
            let text = "Unsupported 'Content-Encoding': expecting gzip, or none";
            Err(RequestError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text))
        }
    }
}

pub(super) fn too_large(server: &HttpServer) -> RequestError {
    let text = format!("The body is longer than {} bytes: split the request", server.limits.body_bytes);
    RequestError::new(StatusCode::PAYLOAD_TOO_LARGE, text)
}

pub(super) fn no_room() -> RequestError {
    let text = "Not enough memory for the body: try again later";
    RequestError::new(StatusCode::SERVICE_UNAVAILABLE, text)
}

/// Reads a body within the limits of time, size and shared memory. Dropping the permit releases the memory.
async fn read_body(
    server: &HttpServer,
    body: Incoming,
    charged: &mut ChargedBytes,
) -> Result<(Bytes, MemoryPermit), RequestError> {
    if body.is_end_stream() {
        return Ok((Bytes::new(), None));
    }
    let limit = server.limits.body_bytes;
    if body.size_hint().lower() > limit as u64 {
        // Rejected before the client sends the body, so that the client reads the response.
        return Err(too_large(server));
    }
    let within: Duration = server.limits.body_timeout;
    timeout(within, read_chunks(server, body, limit, charged)).await.unwrap_or_else(|_| {
        let text = "The request body did not arrive in time";
        Err(RequestError::new(StatusCode::REQUEST_TIMEOUT, text))
    })
}

async fn read_chunks(
    server: &HttpServer,
    mut body: Incoming,
    limit: usize,
    charged: &mut ChargedBytes,
) -> Result<(Bytes, MemoryPermit), RequestError> {
    let mut whole = BytesMut::new();
    let mut taken: MemoryPermit = None;
    let start = Instant::now();
    loop {
        let next = std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx));
        let next = timeout(SLOW_CHECK_INTERVAL, next).await;
        let scarce = server.memory.available_permits() < server.limits.bodies_bytes / 4;
        if scarce && is_too_slow(start.elapsed(), whole.len()) {
            let text =
                "There is little memory for request bodies, and this one arrives too slowly: try again later";
            return Err(RequestError::new(StatusCode::SERVICE_UNAVAILABLE, text));
        }
        let Ok(next) = next else { continue };
        let Some(frame) = next else { break };
        let frame = frame.map_err(|error| RequestError::bad(format!("Cannot read the body: {error}")))?;
        let Ok(chunk) = frame.into_data() else { continue };
        if whole.len() + chunk.len() > limit {
            return Err(too_large(server));
        }
        let more = server.memory.clone().try_acquire_many_owned(chunk.len() as u32).map_err(|_| no_room())?;
        charged.add(chunk.len(), &server.memory)?;
        match &mut taken {
            Some(taken) => taken.merge(more),
            None => taken = Some(more),
        }
        if whole.is_empty() && body.is_end_stream() {
            // The whole body usually is a single chunk.
            return Ok((chunk, taken));
        }
        whole.extend_from_slice(&chunk);
    }
    Ok((whole.freeze(), taken))
}
