//! Endpoints for the login of browsers. The policy of the node has checked the header `Authorization` before.

use access::{Action, ActionKind, decide};
use api::permissions::{LOGIN_LINK, LoginLink};
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use serde::Serialize;

use super::seconds;
use super::sessions::{GrantKind, TICKET_LIFETIME};
use crate::edge::Api;
use crate::edge::responses::{only_get, only_post};
use crate::edge::subject::subject;

type LoginHandler = fn(&Api, &HttpRequest) -> HttpResponse;

/// Paths with their handlers and help texts.
pub(crate) const ROUTES: [(&str, LoginHandler, &str); 4] = [
    ("/ui/api/session", session, "the login of the client, and its permissions"),
    ("/ui/api/login", log_in, "exchanges a login for the session of a browser"),
    ("/ui/api/logout", log_out, "ends the session of a browser"),
    (LOGIN_LINK, link, "creates a link to the web interface that logs in once"),
];

/// Maximum size of a request body, in bytes. The endpoints have no parameters.
const MAX_BODY_BYTES: usize = 16;

/// The login of a browser, and what its pages need to know about the master.
#[derive(Serialize)]
struct SessionInfo<'a> {
    principal: Option<&'a str>,
    role: &'a str,
    /// The actions that the pages offer.
    actions: Vec<&'static str>,
    /// Whether the cluster is open to everyone.
    insecure: bool,
    version: &'a str,
    /// The time of the master, in seconds since 1970.
    now: f64,
}

/// The response to a login.
#[derive(Serialize)]
struct NewSession {
    /// Absent if the cluster is open to everyone.
    session: Option<String>,
}

fn session(api: &Api, request: &HttpRequest) -> HttpResponse {
    let subject = subject(request);
    // ACLs can permit an action for some objects only. The page offers it then, and the master decides about each request.
    let may_try = |kind: &&ActionKind| match kind.objects() {
        Some("agents" | "machines") => decide(&api.policy.current(), &subject, &Action::all(**kind)).allowed,
        _ => subject.level >= kind.level(),
    };
    let actions: Vec<_> = ActionKind::ALL.iter().filter(may_try).map(|kind| kind.name()).collect();
    only_get(request).unwrap_or_else(|| {
        HttpResponse::json(&SessionInfo {
            principal: request.identity.principal(),
            role: request.identity.role(),
            actions,
            insecure: api.web.sessions.is_none(),
            version: &api.process_info.version.meseta_version,
            now: seconds(api.node.clock().now().as_nanos()),
        })
    })
}

fn log_in(api: &Api, request: &HttpRequest) -> HttpResponse {
    grant(api, request, GrantKind::Session, |session| NewSession { session })
}

fn link(api: &Api, request: &HttpRequest) -> HttpResponse {
    api.gate.redirect(request).unwrap_or_else(|| {
        grant(api, request, GrantKind::Ticket, |secret| {
            let mut is_remote = !request.peer.ip().to_canonical().is_loopback();
            // The name under which the client has reached this master may be one that browsers cannot use.
            let requested = request.header("host").filter(|host| !host.is_empty());
            let host = match requested.filter(|host| api.node.http_limits().browsers.allows_host(host)) {
                Some(host) => host.to_owned(),
                None => {
                    is_remote |= !api.node.address().ip().is_loopback();
                    api.node.address().to_string()
                }
            };
            // The ticket must not cross a network in clear.
            let needs_tls = is_remote && api.node.security().certificate().is_some();
            let scheme = if needs_tls { "https" } else { "http" };
            let lifetime = secret.is_some().then_some(TICKET_LIFETIME.as_secs());
            let page = secret.map(|secret| format!("#/?ticket={secret}")).unwrap_or_default();
            LoginLink { url: format!("{scheme}://{host}/{page}"), lifetime_secs: lifetime }
        })
    })
}

/// Responds with a new secret. An open cluster needs none.
fn grant<T: Serialize>(
    api: &Api,
    request: &HttpRequest,
    kind: GrantKind,
    body: impl FnOnce(Option<String>) -> T,
) -> HttpResponse {
    if let Some(rejection) = only_post(request, MAX_BODY_BYTES) {
        return rejection;
    }
    let used = request.header("authorization").and_then(GrantKind::of);
    if used == Some(GrantKind::Session) || used == Some(kind) {
        let reason = "A session or link cannot be extended: log in with a token or a password";
        return HttpResponse::text(StatusCode::FORBIDDEN, reason);
    }
    let Some(sessions) = &api.web.sessions else { return HttpResponse::json(&body(None)) };
    match sessions.grant(kind, &request.identity, api.node.clock().now()) {
        Some(secret) => HttpResponse::json(&body(Some(secret))).with_header("cache-control", "no-store"),
        None => HttpResponse::text(StatusCode::SERVICE_UNAVAILABLE, "Too many sessions; try again later"),
    }
}

fn log_out(api: &Api, request: &HttpRequest) -> HttpResponse {
    only_post(request, MAX_BODY_BYTES).unwrap_or_else(|| {
        if let (Some(sessions), Some(authorization)) = (&api.web.sessions, request.header("authorization")) {
            sessions.log_out(authorization);
        }
        HttpResponse::empty(StatusCode::OK)
    })
}
