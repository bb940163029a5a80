//! `POST /can-i`: explains permissions, for `meseta auth can-i`.

use access::{Action, ActionKind, Level, Subject, decide};
use libactor::http::{HttpRequest, HttpResponse, Method, StatusCode};
use serde::{Deserialize, Serialize};

use super::Api;
use super::access::subject;
use super::responses::bad_request;

/// Path of the endpoint.
pub(crate) const PATH: &str = "/can-i";

/// Body of a request. Without a principal and a role, it is about its sender.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Question {
    action: String,
    object: Option<String>,
    principal: Option<String>,
    role: Option<String>,
}

#[derive(Serialize)]
struct Explanation {
    allowed: bool,
    explanation: String,
}

/// Handles a request.
pub(crate) fn respond(api: &Api, request: &HttpRequest) -> HttpResponse {
    if request.method != Method::POST {
        return HttpResponse::method_not_allowed(&[Method::POST], &request.method);
    }
    let Question { action, object, principal, role } = match request.json() {
        Ok(question) => question,
        Err(reason) => return bad_request(reason),
    };
    let kind = match action.parse::<ActionKind>() {
        Ok(kind) => kind,
        Err(reason) => {
            let names: Vec<&str> = ActionKind::ALL.iter().map(|kind| kind.name()).collect();
            return bad_request(format!("{reason}: expected one of {}", names.join(", ")));
        }
    };
    let own = subject(request);
    let about = if principal.is_none() && role.is_none() {
        own
    } else if own.level < Some(Level::Operator) {
        let reason =
            "403 Forbidden. The permissions of others are shown only to the roles operator and admin";
        return HttpResponse::text(StatusCode::FORBIDDEN, reason);
    } else {
        let level = role.map_or(Ok(Level::Framework), |role| role.parse());
        match level {
            Ok(level) => Subject { level: Some(level), principal },
            Err(reason) => return bad_request(reason),
        }
    };
    let decision = decide(&api.acls, &about, &Action { kind, object: object.as_deref() });
    HttpResponse::json(&Explanation { allowed: decision.allowed, explanation: decision.to_string() })
}
