//! Encoding of responses in the form that the client accepts.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response};

use super::serve::HttpServer;
use super::shared::SharedReader;
use super::{HttpBody, HttpResponse, Method, StatusCode, StreamBody, gzip, path};
use crate::Advice;
use crate::Identity;
use crate::limits::{GZIP_MIN_BYTES, MAX_JSONP_BYTES, SHARED_CHUNK_BYTES as TURN_BYTES};
use crate::net::activity::{Activity, RequestGuard};
use crate::net::shares::Charge;
use crate::security::Security;

/// The properties of a request that its response depends on.
pub(crate) struct ResponseOptions {
    gzip: bool,
    /// Function name for JSONP.
    callback: Option<String>,
}

impl ResponseOptions {
    pub(crate) fn new<B>(request: &Request<B>) -> Self {
        let query = request.uri().query().filter(|query| query.contains("jsonp="));
        let get = request.method() == Method::GET;
        let callback =
            query.filter(|_| get).and_then(path::query).and_then(|mut query| query.remove("jsonp"));
        Self { gzip: gzip::is_accepted(request.headers()), callback }
    }
}

/// Whether a page may call a function of this name: identifiers separated by dots.
fn valid_callback(name: &str) -> bool {
    (1..=MAX_JSONP_BYTES).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.$".contains(&byte))
}

/// Returns the rejection of a request for JSONP.
fn jsonp_disabled() -> HttpResponse {
    let setting = Advice::current().jsonp_setting;
    let text = format!(
        "JSONP is disabled, because it lets pages of any site read this node's state: enable it with {setting}"
    );
    HttpResponse::text(StatusCode::FORBIDDEN, text)
}

/// Creates the response that is sent.
pub(crate) async fn respond(
    server: &HttpServer,
    options: ResponseOptions,
    mut response: HttpResponse,
    peer: SocketAddr,
    serving: RequestGuard,
) -> Response<ResponseBody> {
    let mut wrapper = None;
    if let Some(callback) = options.callback
        && response.status == StatusCode::OK
        && response.content_type == "application/json"
        && matches!(response.body, HttpBody::Full(_) | HttpBody::Shared(_))
    {
        if !server.node.http_limits().browsers.jsonp {
            response = jsonp_disabled();
        } else if valid_callback(&callback) {
            response.content_type = "text/javascript".to_owned();
            wrapper = Some(callback);
        } else {
            response = HttpResponse::bad_request(
                "Invalid 'jsonp' callback: expecting letters, digits, '_', '.' and '$'",
            );
        }
    }
    let HttpResponse { mut status, mut content_type, mut headers, body } = response;
    let has_body = !(status.is_informational() || status == 204 || status == 304);
    let gzip = options.gzip && has_body && !headers.contains_key(CONTENT_ENCODING);
    let (form, length, packed) = match body {
        HttpBody::Full(bytes) => full(bytes, wrapper, gzip).await,
        HttpBody::Shared(shared) => match shared.reader().length().await {
            Ok(length) => {
                let gzip = gzip && wrapper.is_none() && length.is_none_or(|length| length >= GZIP_MIN_BYTES);
                let reader = if gzip { shared.gzip_reader().await } else { shared.reader() };
                let length = reader.length().await.ok().flatten();
                let length = length.map(|length| length + wrapper.as_ref().map_or(0, |name| name.len() + 2));
                (
                    Form::Shared { before: before(wrapper.as_deref()), reader, after: after(wrapper) },
                    length,
                    gzip,
                )
            }
            Err(error) => {
                status = StatusCode::INTERNAL_SERVER_ERROR;
                content_type = "text/plain; charset=utf-8".to_owned();
                full(Bytes::from(format!("Cannot create the response: {error}")), None, false).await
            }
        },
        HttpBody::Pushed(stream) => {
            stream.assign(&server.streams, peer, serving.activity().clone());
            (Form::Pushed(stream), None, false)
        }
        HttpBody::Stream(chunks) => (Form::Stream(chunks), None, false),
        HttpBody::Abortable(chunks) => (Form::Abortable(chunks), None, false),
        HttpBody::Interactive(chunks) => {
            serving.activity().allow_pauses();
            (Form::Abortable(chunks), None, false)
        }
    };
    if packed {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    if let Ok(content_type) = HeaderValue::from_str(&content_type)
        && !content_type.is_empty()
    {
        headers.insert(CONTENT_TYPE, content_type);
    }
    if let (Some(length), true) = (length, has_body) {
        headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
    }
    let mut answer = Response::new(ResponseBody::new(form, serving));
    *answer.status_mut() = status;
    *answer.headers_mut() = headers;
    answer
}

fn before(callback: Option<&str>) -> Bytes {
    callback.map_or_else(Bytes::new, |name| Bytes::from(format!("{name}(")))
}

fn after(callback: Option<String>) -> Bytes {
    callback.map_or_else(Bytes::new, |_| Bytes::from_static(b")"))
}

/// Returns the form in which a complete body is sent, its length, and whether it is compressed.
async fn full(bytes: Bytes, callback: Option<String>, gzip: bool) -> (Form, Option<usize>, bool) {
    let bytes = match callback {
        Some(callback) => [before(Some(&callback)), bytes, after(Some(callback))].concat().into(),
        None => bytes,
    };
    if gzip && bytes.len() >= GZIP_MIN_BYTES {
        match gzip::compress(bytes.clone()).await {
            Ok(packed) => return (Form::Full(packed.clone()), Some(packed.len()), true),
            Err(error) => tracing::warn!("sending a body without compression: {error}"),
        }
    }
    let length = bytes.len();
    (Form::Full(bytes), Some(length), false)
}

/// Body of a response that is being sent.
pub(crate) struct ResponseBody {
    form: Form,
    /// Whether the last poll returned a chunk of a long body. The next poll yields first, so that other tasks
    /// can run.
    gave: bool,
    activity: Arc<Activity>,
    /// Ends when the client of a stream is no longer allowed to read it.
    rejected: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// Counts the request against the share of its client until the response ends.
    pub(super) charge: Option<Charge>,
    _serving: RequestGuard,
}

impl ResponseBody {
    fn new(form: Form, serving: RequestGuard) -> Self {
        let activity = serving.activity().clone();
        Self { form, gave: false, activity, rejected: None, charge: None, _serving: serving }
    }

    /// Ends a stream when the certificate or token of its client is revoked or expires.
    pub(crate) fn end_with_login(&mut self, security: &Security, identity: &Identity) {
        if let Identity::Verified(verified) = identity
            && (verified.node.is_some() || verified.login.is_some() || verified.principal.is_some())
            && matches!(self.form, Form::Pushed(_) | Form::Stream(_) | Form::Abortable(_))
        {
            self.rejected = Some(Box::pin(security.clone().rejected(verified.clone())));
        }
    }
}

enum Form {
    Full(Bytes),
    Shared { before: Bytes, reader: SharedReader, after: Bytes },
    Pushed(StreamBody),
    Stream(tokio::sync::mpsc::Receiver<Bytes>),
    Abortable(tokio::sync::mpsc::Receiver<std::io::Result<Bytes>>),
}

/// Splits off as many bytes as may be sent at a time, if any are left.
fn take_some(bytes: &mut Bytes) -> Option<Bytes> {
    Some(bytes.split_to(bytes.len().min(TURN_BYTES))).filter(|bytes| !bytes.is_empty())
}

/// Takes the remaining bytes, if any are left.
fn take(bytes: &mut Bytes) -> Option<Bytes> {
    Some(std::mem::take(bytes)).filter(|bytes| !bytes.is_empty())
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = std::io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, std::io::Error>>> {
        let this = &mut *self;
        if matches!(this.form, Form::Full(_) | Form::Shared { .. }) && std::mem::take(&mut this.gave) {
            this.activity.count_chunk();
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if this.rejected.as_mut().is_some_and(|rejected| rejected.as_mut().poll(cx).is_ready()) {
            return Poll::Ready(Some(Err(std::io::ErrorKind::ConnectionAborted.into())));
        }
        let chunk = match &mut this.form {
            Form::Full(bytes) => take_some(bytes).map(Ok),
            Form::Shared { before, reader, after } => match take(before) {
                Some(before) => Some(Ok(before)),
                None => ready!(reader.poll_chunk(cx)).or_else(|| take(after).map(Ok)),
            },
            Form::Pushed(stream) => ready!(stream.poll_chunk(cx)).map(Ok),
            Form::Abortable(_) if this.activity.is_client_closed() => {
                Some(Err(std::io::ErrorKind::ConnectionAborted.into()))
            }
            Form::Abortable(chunks) => ready!(chunks.poll_recv(cx)),
            Form::Stream(chunks) => match chunks.poll_recv(cx) {
                Poll::Ready(chunk) => chunk.map(Ok),
                Poll::Pending if this.activity.is_client_closed() => {
                    Some(Err(std::io::ErrorKind::ConnectionAborted.into()))
                }
                Poll::Pending => return Poll::Pending,
            },
        };
        this.gave = matches!(&chunk, Some(Ok(chunk)) if chunk.len() >= TURN_BYTES);
        Poll::Ready(chunk.map(|chunk| chunk.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        matches!(&self.form, Form::Full(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.form {
            Form::Full(bytes) => SizeHint::with_exact(bytes.len() as u64),
            _ => SizeHint::default(),
        }
    }
}
