//! Permissions of HTTP clients.
//!
//! Every request passes [`reject`] before its endpoint is called, so that an endpoint without a requirement is closed to everyone
//! but administrators. The machine decides about changes again, because it knows their objects, and
//! [`ViewRights`](super::view_rights::ViewRights) filter reads.

use access::{AccessPolicy, Action, ActionKind, Level, Requirement, SharedPolicy, Subject, decide};
use libactor::Node;
use libactor::http::{HttpRequest, HttpResponse, Method, StatusCode};
use protocol::store::STORE;

use super::admin::masters::REGISTRAR;
use super::own_api;
use super::subject::subject;
use crate::edge::NAME;
use registry::replication;

/// Maximum size of a body that a member sends to an endpoint for operators, in bytes. Not in Mesos.
const MAX_MEMBER_BODY_BYTES: usize = 64 << 10;

/// Applies the ACLs to all endpoints of a node.
pub(crate) fn protect(node: &Node, policy: SharedPolicy) {
    node.authorize_http(move |request| reject(&policy.current(), request));
}

/// Returns the response to a request whose sender may not use the endpoint.
fn reject(policy: &AccessPolicy, request: &HttpRequest) -> Option<HttpResponse> {
    let subject = subject(request);
    let route = request.path.strip_suffix(request.rest.as_str()).unwrap_or(&request.path);
    if matches!(request.actor.as_str(), replication::NAME | REGISTRAR) && route == "/registry" {
        // The registry is not filtered, so it needs the permissions to see all of its content.
        let content = [ActionKind::ViewFramework, ActionKind::ViewRole, ActionKind::GetQuota];
        return content.into_iter().find_map(|kind| forbid(policy, &subject, Action::all(kind)));
    }
    let rejection = check(policy, &subject, requirement(request, route))
        .or_else(|| reject_large_body(policy, &subject, request, route))?;
    let is_own_api = router::path_of(request).starts_with(api::PREFIX);
    Some(if is_own_api { router::with_error_code(rejection) } else { rejection })
}

/// Limits the bodies that members send to the endpoints of Mesos's operators. Members can only read there, but a body
/// is decoded before the machine denies its change.
fn reject_large_body(
    policy: &AccessPolicy,
    subject: &Subject,
    request: &HttpRequest,
    route: &str,
) -> Option<HttpResponse> {
    let is_member = policy.separates_teams() && subject.level < Some(Level::Operator);
    let is_for_operators = request.actor == NAME
        && route != super::scheduler::PATH
        && matches!(of_master(route, false), Requirement::Level(Level::Viewer));
    let text = || format!("A body can have {MAX_MEMBER_BODY_BYTES} bytes here, unless an operator sends it");
    (is_member && is_for_operators && request.body.len() > MAX_MEMBER_BODY_BYTES)
        .then(|| HttpResponse::text(StatusCode::PAYLOAD_TOO_LARGE, text()))
}

/// Returns the response to a subject that may not perform an action.
pub(crate) fn forbid(policy: &AccessPolicy, subject: &Subject, action: Action<'_>) -> Option<HttpResponse> {
    let decision = decide(policy, subject, &action);
    (!decision.allowed).then(|| HttpResponse::text(StatusCode::FORBIDDEN, decision.rejection(subject)))
}

fn check(policy: &AccessPolicy, subject: &Subject, requirement: Requirement) -> Option<HttpResponse> {
    let rejection = requirement.check(policy, subject).err()?;
    Some(HttpResponse::text(StatusCode::FORBIDDEN, rejection))
}

/// Returns the requirement of the endpoint that serves a request.
fn requirement(request: &HttpRequest, route: &str) -> Requirement {
    let reads = matches!(request.method, Method::GET | Method::HEAD);
    match request.actor.as_str() {
        "" => Requirement::of_node(route, !request.query.is_empty()),
        NAME => own_api::requirement(route)
            .unwrap_or_else(|| of_master(route.strip_suffix(".json").unwrap_or(route), reads)),
        replication::NAME if route == "/status" => Requirement::Level(Level::Viewer),
        api::login::ACTOR => Requirement::Nothing,
        STORE => Requirement::Level(Level::Framework),
        // The built-in scheduler decides about each job.
        router::ACTOR if request.identity.role() == access::login::JOB_ROLE => Requirement::Nothing,
        router::ACTOR | "v0" | "v1" | "v2" | "ping" | "teams" => Requirement::Level(Level::Viewer),
        _ => Requirement::all(ActionKind::ManageMasters),
    }
}

fn of_master(route: &str, reads: bool) -> Requirement {
    match route {
        "/health" | "/version" | "/redirect" => Requirement::Nothing,
        "/index.html" | "/ui" => Requirement::Nothing,
        route if route.starts_with("/ui/api/") => Requirement::Level(Level::Viewer),
        "/flags" => Requirement::all(ActionKind::ViewFlags),
        "/files/browse" | "/files/read" | "/files/download" => Requirement::all(ActionKind::AccessMesosLog),
        "/files/debug" => Requirement::endpoint("/files/debug"),
        "/maintenance/schedule" if reads => Requirement::all(ActionKind::GetMaintenanceSchedule),
        "/maintenance/status" => Requirement::all(ActionKind::GetMaintenanceStatus),
        // Filtered, or decided by the machine.
        "/state"
        | "/state-summary"
        | "/slaves"
        | "/agents"
        | "/frameworks"
        | "/tasks"
        | "/roles"
        | "/weights"
        | "/quota"
        | "/reserve"
        | "/unreserve"
        | "/create-volumes"
        | "/destroy-volumes"
        | "/teardown"
        | "/machine/down"
        | "/machine/up"
        | "/maintenance/schedule"
        | "/api/v1"
        | "/api/v1/scheduler" => Requirement::Level(Level::Viewer),
        _ => Requirement::Level(Level::Admin),
    }
}

#[cfg(test)]
mod tests {
    use libactor::Identity;

    use super::*;

    #[test]
    fn members_send_large_bodies_only_to_the_scheduler_api() {
        let status = |role: &str, path: &str| {
            let request = HttpRequest {
                actor: NAME.to_owned(),
                path: path.to_owned(),
                rest: String::new(),
                identity: Identity::verified(role, Some("bob".into())),
                body: vec![0; MAX_MEMBER_BODY_BYTES + 1].into(),
                ..HttpRequest::for_test(Method::POST, path)
            };
            reject(&AccessPolicy::default(), &request).map(|response| response.status)
        };
        for path in ["/api/v1", "/reserve", "/weights", "/machine/down"] {
            assert_eq!(status("framework", path), Some(StatusCode::PAYLOAD_TOO_LARGE), "{path}");
            assert_eq!(status("operator", path), None, "{path}");
        }
        assert_eq!(status("framework", "/api/v1/scheduler"), None);
    }
}
