//! Requests by which administrators read and change tokens, revoked nodes and secrets.

use std::sync::Arc;

use libactor::Identity;
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use serde_json::Value;

use super::Api;
use super::masters::{ask_replica, only_get, only_post};
use super::responses::{bad_request, unavailable};
use registry::replication::{MembersRequest, ReplicaResponse};
use registry::{AccessChange, State};

/// Maximum length of a principal, or of the name of a node or secret, in bytes.
const MAX_NAME_BYTES: usize = 256;

/// Responds with a part of the registry.
pub(super) async fn list(api: Arc<Api>, request: HttpRequest, json: fn(&State) -> Value) -> HttpResponse {
    if let Some(rejection) = only_get(&request).or_else(|| only_admin(&request)) {
        return rejection;
    }
    match ask_replica(&api.replica, &request, MembersRequest::Registry).await {
        Ok(ReplicaResponse::Registry(state)) => HttpResponse::json(&json(&state)),
        Ok(_) => unavailable(),
        Err(response) => response,
    }
}

/// Changes the registry. `plan` returns the change for a request body, and the response to the client.
pub(super) async fn change(
    api: &Api,
    request: HttpRequest,
    max_body_bytes: usize,
    plan: impl FnOnce(&[u8]) -> Result<(AccessChange, Value), String>,
) -> HttpResponse {
    if let Some(rejection) = only_post(&request, max_body_bytes).or_else(|| only_admin(&request)) {
        return rejection;
    }
    let (access_change, response) = match plan(&request.body) {
        Ok(planned) => planned,
        Err(reason) => return bad_request(reason),
    };
    let subject = describe(&access_change);
    match ask_replica(&api.replica, &request, MembersRequest::ChangeAccess(access_change)).await {
        Ok(_) => {
            tracing::info!(by = %request.identity, from = %request.peer, "{subject}");
            HttpResponse::json(&response)
        }
        Err(response) => response,
    }
}

fn only_admin(request: &HttpRequest) -> Option<HttpResponse> {
    let is_admin = request.identity.role() == Identity::TRUSTED_ROLE;
    let reason = || format!("Only administrators may do this, and this request is {}", request.identity);
    (!is_admin).then(|| HttpResponse::text(StatusCode::FORBIDDEN, reason()))
}

/// Validates a principal, or the name of a node or secret. A colon would end the principal in a `Basic` login.
pub(super) fn valid_name(field: &str, name: String) -> Result<String, String> {
    let is_valid = (1..=MAX_NAME_BYTES).contains(&name.len())
        && !name.contains(|letter: char| letter.is_control() || letter == ':');
    let rules = format!("must have 1 to {MAX_NAME_BYTES} bytes, and no colon or control character");
    if is_valid { Ok(name) } else { Err(format!("'{field}' {rules}")) }
}

/// Returns the log line of a change, without secrets.
fn describe(change: &AccessChange) -> String {
    match change {
        AccessChange::CreateToken { id, token } => {
            format!("token created id={id} principal={} role={}", token.principal, token.role)
        }
        AccessChange::RevokeToken { id } => format!("token revoked id={id}"),
        AccessChange::UseToken { id, .. } => format!("token used id={id}"),
        AccessChange::RevokeNode { name, .. } => format!("node revoked name={name}"),
        AccessChange::RotateJoinTokens => "join tokens rotated".to_owned(),
        AccessChange::SetSecret { name, .. } => format!("secret set name={name}"),
        AccessChange::RemoveSecret { name } => format!("secret removed name={name}"),
    }
}

#[cfg(test)]
mod tests {
    use libactor::http::Method;

    use super::*;

    #[test]
    fn only_administrators_are_served() {
        let rejection = |identity: Identity| {
            let request = HttpRequest { identity, ..HttpRequest::for_test(Method::GET, "/tokens") };
            only_admin(&request)
        };
        let verified = |role: &str| Identity::verified(role, Some("bob".to_owned()));
        assert!(rejection(Identity::Trusted).is_none() && rejection(verified("admin")).is_none());
        for identity in ["operator", "framework", "viewer", "agent", "master", ""].map(verified) {
            assert!(rejection(identity).is_some());
        }
        let response = rejection(Identity::Anonymous).expect("anonymous clients are rejected");
        let (status, text) = response.status_and_text();
        assert_eq!(status, 403);
        assert!(text.ends_with("this request is anonymous"), "{text}");
    }
}
