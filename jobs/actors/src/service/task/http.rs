//! Offers requests as JSON: `POST /actors/TYPE/KEY/MESSAGE`. Each task accepts them for all actors.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use libactor::http::{BrowserAccess, HttpLimits, Method, StatusCode};
use libactor::security::{Authority, HttpHead, Policy, RemoteClient, Security};
use libactor::{
    HttpBody, HttpRequest, HttpResponse, Identity, Install, Node, NodeConfig, Pid, SpawnError, Stateless,
};
use percent_encoding::percent_decode_str;
use serde::Serialize;
use tokio_util::task::TaskTracker;

use super::TaskEnvironment;
use crate::process::issue_certificate;
use crate::service::limits::MAX_CALL_BYTES;
use crate::service::messages::{CallContent, RefusalKind};
use crate::service::records::{ActorAddress, EncodedMessage};
use crate::{ActorService, ActorTypes, ServiceError};

/// The first segment of all paths.
const ROOT: &str = "actors";
const JSON: &str = "application/json";
const USAGE: &str = "send POST /actors/TYPE/KEY/MESSAGE, with the message as JSON";
/// Time for which a request is repeated. It is below the timeouts of usual proxies and clients.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// The body of a response that is no reply.
#[derive(Serialize)]
struct ErrorBody<'a> {
    code: &'a str,
    message: String,
}

fn failure(status: StatusCode, code: &str, message: impl ToString) -> HttpResponse {
    HttpResponse { status, ..HttpResponse::json(&ErrorBody { code, message: message.to_string() }) }
}

/// Accepts everything from the nodes of the service, and only the offered requests from others.
struct OfferedRequests {
    token: Option<String>,
}

/// Compares in a time that does not depend on the position of a difference.
pub(super) fn is_same_secret(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one.iter().zip(other).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}

impl Policy for OfferedRequests {
    fn accepts(&self, _: &str, _: &str) -> bool {
        true
    }

    fn accepts_libprocess(&self, _: &RemoteClient) -> bool {
        false
    }

    fn authenticate(&self, request: &HttpHead<'_>, _: &RemoteClient) -> Result<Identity, HttpResponse> {
        let sent =
            request.headers.get("authorization").and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        if self
            .token
            .as_ref()
            .is_some_and(|token| !sent.is_some_and(|sent| is_same_secret(sent, token.as_bytes())))
        {
            let response = failure(
                StatusCode::UNAUTHORIZED,
                "unauthorized",
                "send the header 'Authorization: Bearer TOKEN'",
            );
            return Err(response.with_header("www-authenticate", "Bearer"));
        }
        if request.path.first().is_none_or(|first| first != ROOT) {
            return Err(failure(StatusCode::NOT_FOUND, "not_found", USAGE));
        }
        Ok(Identity::Anonymous)
    }

    /// The node rejects some requests itself, with plain text.
    fn rewrite_response(&self, response: HttpResponse) -> HttpResponse {
        let HttpBody::Full(text) = &response.body else { return response };
        if response.status.is_success() || response.content_type == JSON {
            return response;
        }
        let code = match response.status {
            StatusCode::FORBIDDEN => "forbidden",
            StatusCode::NOT_FOUND => "not_found",
            StatusCode::PAYLOAD_TOO_LARGE => "too_large",
            StatusCode::SERVICE_UNAVAILABLE => "unavailable",
            _ => "invalid",
        };
        let converted = failure(response.status, code, String::from_utf8_lossy(text).trim_end());
        HttpResponse { headers: response.headers, ..converted }
    }
}

/// Opens a node for HTTP requests.
pub(super) fn configure(
    config: &mut NodeConfig,
    authority: &str,
    environment: &TaskEnvironment,
) -> io::Result<()> {
    let certificate =
        issue_certificate(&Authority::from_pem(authority).map_err(io::Error::other)?, environment.ip)?;
    config.security =
        Security::closed(Arc::new(OfferedRequests { token: environment.http_token.clone() }), None, None);
    config.security.set_certificate(certificate).map_err(io::Error::other)?;
    config.http = HttpLimits {
        body_bytes: MAX_CALL_BYTES,
        bodies_bytes: (environment.settings.memory_bytes / 8).max(2 * MAX_CALL_BYTES),
        browsers: BrowserAccess { hosts: environment.settings.hosts.clone(), ..BrowserAccess::default() },
        ..HttpLimits::default()
    };
    Ok(())
}

/// Call it on the node's thread. `open` counts the requests in progress.
pub(super) fn serve(
    node: &Node,
    types: ActorTypes,
    service: ActorService,
    open: TaskTracker,
) -> Result<Pid, SpawnError> {
    let types = Arc::new(types);
    let install = move |install: &mut Install<Stateless>| {
        install.route("/", USAGE, move |request| {
            open.track_future(respond(types.clone(), service.clone(), request))
        });
    };
    node.spawn_with(ROOT, |_| Stateless, install)
}

/// Returns the actor and the name of the message. The node has rejected paths with an encoded slash already.
fn parse_target(target: &str) -> Option<(ActorAddress, String)> {
    let path = target.split('?').next()?.strip_prefix("/actors/")?;
    let decoded = path.split('/').map(|segment| percent_decode_str(segment).decode_utf8().ok());
    let [type_name, key, message] = &decoded.collect::<Option<Vec<_>>>()?[..] else { return None };
    Some((ActorAddress::new(type_name, key), message.to_string()))
}

async fn respond(types: Arc<ActorTypes>, service: ActorService, request: HttpRequest) -> HttpResponse {
    let Some((actor, name)) = parse_target(&request.target) else {
        return failure(StatusCode::NOT_FOUND, "not_found", USAGE);
    };
    let keyed = types.named(&actor.type_name);
    let offered = keyed.and_then(|keyed| {
        types.http.iter().find(|known| known.type_name == keyed.short_name && known.name == name)
    });
    let Some((keyed, message)) = keyed.zip(offered) else {
        let reason =
            format!("the service offers no message '{name:.100}' of the type '{:.100}'", actor.type_name);
        return failure(StatusCode::NOT_FOUND, "not_found", reason);
    };
    if request.method != Method::POST {
        return failure(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", USAGE)
            .with_header("allow", "POST");
    }
    let body = match (message.from_json)(&request.body) {
        Ok(body) => body,
        Err(reason) => {
            return failure(
                StatusCode::BAD_REQUEST,
                "invalid",
                format!("the body is no '{name}': {:.1000}", reason.to_string()),
            );
        }
    };
    let key =
        request.headers.get("idempotency-key").map(|key| key.to_str().ok().filter(|key| !key.is_empty()));
    if key == Some(None) {
        return failure(
            StatusCode::BAD_REQUEST,
            "invalid",
            "the header Idempotency-Key must have ASCII text",
        );
    }
    let actor = ActorAddress { type_name: keyed.name.into(), ..actor };
    let content = CallContent::Message(EncodedMessage { name, body });
    let reply =
        service.client.call(&actor, content, key.flatten(), None, CALL_TIMEOUT).await.and_then(|reply| {
            let unwritable =
                |reason| ServiceError::ReplyLost(format!("its reply has no JSON form: {reason}"));
            (message.reply_to_json)(&reply).map_err(unwritable)
        });
    match reply {
        Ok(json) => HttpResponse::new(StatusCode::OK, JSON, json),
        Err(error) => {
            let (status, code) = classify(&error);
            failure(status, code, error)
        }
    }
}

fn classify(error: &ServiceError) -> (StatusCode, &'static str) {
    match error {
        ServiceError::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        ServiceError::Uncertain(_) => (StatusCode::GATEWAY_TIMEOUT, "uncertain"),
        ServiceError::ReplyLost(_) => (StatusCode::BAD_GATEWAY, "reply_lost"),
        ServiceError::Refused(refusal) => match refusal.kind {
            RefusalKind::UnknownType | RefusalKind::UnknownMessage => (StatusCode::NOT_FOUND, "not_found"),
            RefusalKind::Invalid => (StatusCode::BAD_REQUEST, "invalid"),
            RefusalKind::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
            RefusalKind::ReusedKey => (StatusCode::UNPROCESSABLE_ENTITY, "reused_key"),
            RefusalKind::StoreFull => (StatusCode::INSUFFICIENT_STORAGE, "store_full"),
            RefusalKind::Cycle => (StatusCode::LOOP_DETECTED, "cycle"),
            RefusalKind::Failed => (StatusCode::INTERNAL_SERVER_ERROR, "failed"),
            RefusalKind::UnreadableState => (StatusCode::INTERNAL_SERVER_ERROR, "unreadable_state"),
        },
    }
}
