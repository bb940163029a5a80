//! Tokens and revoked nodes. Only administrators may use these endpoints. Not in Mesos.
//!
//! | path | content |
//! |---|---|
//! | `GET /tokens` | tokens without their secrets, and revoked nodes |
//! | `POST /tokens/create` | creates a token. Body: `{"principal": "alice", "role": "operator", "lifetime_secs": 3600}`. Roles of nodes also have `uses`. |
//! | `POST /tokens/revoke` | revokes a token. Body: `{"id": "abcdefgh"}` |
//! | `POST /tokens/rotate` | replaces the tokens that the masters write to their work directories |
//! | `POST /nodes/revoke` | rejects the certificates of a node. Body: `{"name": "node7"}` |
//!
//! Secrets appear only in the response to `/tokens/create`, and hashes nowhere.

use std::sync::Arc;
use std::time::Duration;

use access::{AccessState, AccessToken, Level, NODE_ROLES, TokenHash};
use libactor::http::{HttpRequest, HttpResponse};
use libactor::login::Token;
use protocol::UnixTime;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Api;
use super::administration::{self, valid_name};
use super::masters::parse_body;
use registry::AccessChange;

/// Maximum size of a request body, in bytes: enough for a name with escaped characters.
const MAX_BODY_BYTES: usize = 4096;
/// Period for which a revoked node is remembered: longer than the validity of any node certificate.
const REVOCATION_PERIOD: Duration = Duration::from_secs(2 * 366 * 24 * 3600);

/// Changes with their paths and help texts.
pub(super) const CHANGES: [(&str, TokenEndpoint, &str); 4] = [
    (
        "/tokens/create",
        TokenEndpoint::CreateToken,
        "creates a token. Body: principal, role, lifetime_secs, uses",
    ),
    ("/tokens/revoke", TokenEndpoint::RevokeToken, "revokes a token. Body: id"),
    (
        "/tokens/rotate",
        TokenEndpoint::RotateJoinTokens,
        "replaces the join tokens in the work directories of the masters",
    ),
    ("/nodes/revoke", TokenEndpoint::RevokeNode, "rejects the certificates of a node. Body: name"),
];

#[derive(Clone, Copy, Debug)]
pub(super) enum TokenEndpoint {
    CreateToken,
    RevokeToken,
    RotateJoinTokens,
    RevokeNode,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateToken {
    /// Optional for nodes.
    principal: Option<String>,
    role: String,
    /// Absent: valid until it is revoked.
    lifetime_secs: Option<u64>,
    /// Number of nodes that can join with the token. Absent: unlimited.
    uses: Option<u32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RevokeToken {
    id: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RevokeNode {
    name: String,
}

/// Handles `GET /tokens`.
pub(super) async fn list(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    administration::list(api, request, |state| access_json(&state.access)).await
}

/// Handles one of [`CHANGES`].
pub(super) async fn change(api: Arc<Api>, request: HttpRequest, change: TokenEndpoint) -> HttpResponse {
    let now = UnixTime(api.node.clock().now().as_nanos());
    let plan = |body: &[u8]| match change {
        TokenEndpoint::CreateToken => plan_token(&api, parse_body(body)?, now),
        TokenEndpoint::RevokeToken => {
            let RevokeToken { id } = parse_body(body)?;
            Ok((AccessChange::RevokeToken { id: id.clone() }, json!({ "id": id })))
        }
        TokenEndpoint::RotateJoinTokens => Ok((AccessChange::RotateJoinTokens, json!({}))),
        TokenEndpoint::RevokeNode => {
            let RevokeNode { name } = parse_body(body)?;
            let (name, until) = (valid_name("name", name)?, after(now, REVOCATION_PERIOD));
            let response = json!({ "name": name, "until": until.as_secs_f64() });
            Ok((AccessChange::RevokeNode { name, at: now, until }, response))
        }
    };
    administration::change(&api, request, MAX_BODY_BYTES, plan).await
}

/// Generates a token. Returns the change of the registry, and the response to the client.
fn plan_token(api: &Api, body: CreateToken, now: UnixTime) -> Result<(AccessChange, Value), String> {
    let CreateToken { principal, role, lifetime_secs, uses } = body;
    let admits_nodes = NODE_ROLES.contains(&role.as_str());
    if !admits_nodes && role.parse::<Level>().is_err() {
        let roles = "expected admin, operator, framework, viewer, agent or master";
        return Err(format!("unknown role '{role}': {roles}"));
    }
    if uses == Some(0) || lifetime_secs == Some(0) {
        return Err("'uses' and 'lifetime_secs' must not be 0".to_owned());
    }
    if uses.is_some() && !admits_nodes {
        return Err(
            "'uses' limits how many nodes can join: only the roles agent and master have it".to_owned()
        );
    }
    let principal = match principal {
        Some(principal) => valid_name("principal", principal)?,
        None if admits_nodes => role.clone(),
        None => {
            return Err("'principal' is missing: name the person or framework that uses the token".to_owned());
        }
    };
    let generated = Token::generate().ok_or("the operating system provides no random numbers")?;
    let secret_hash = TokenHash(*generated.secret_hash().as_bytes());
    let generated = match api.authority.get() {
        Some(fingerprint) => generated.with_fingerprint(fingerprint.clone()),
        None => generated,
    };
    let token = AccessToken {
        hash: secret_hash,
        principal,
        role,
        created: now,
        expires: lifetime_secs.map(|seconds| after(now, Duration::from_secs(seconds))),
        remaining_uses: uses,
    };
    let id = generated.id().to_owned();
    let mut response = token_json(&id, &token);
    response["token"] = generated.to_string().into();
    Ok((AccessChange::CreateToken { id, token }, response))
}

fn after(now: UnixTime, duration: Duration) -> UnixTime {
    UnixTime(now.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
}

fn access_json(access: &AccessState) -> Value {
    let revoked = access.revoked_nodes.iter();
    let revoked = revoked.map(|(name, until)| json!({ "name": name, "until": until.as_secs_f64() }));
    json!({
        "tokens": access.tokens.iter().map(|(id, token)| token_json(id, token)).collect::<Vec<_>>(),
        "revoked_nodes": revoked.collect::<Vec<_>>(),
    })
}

/// Describes a token without its secret and its hash. Times are seconds since 1970.
fn token_json(id: &str, token: &AccessToken) -> Value {
    json!({
        "id": id,
        "principal": token.principal,
        "role": token.role,
        "created": token.created.as_secs_f64(),
        "expires": token.expires.map(UnixTime::as_secs_f64),
        "remaining_uses": token.remaining_uses,
    })
}
