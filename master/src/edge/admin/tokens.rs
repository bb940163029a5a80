//! Tokens and revoked nodes. Only administrators may use these endpoints. Not in Mesos.
//!
//! The secret of a token appears only in the response to its creation, and its hash nowhere.

use std::collections::BTreeSet;
use std::time::Duration;

use ::access::{AccessToken, Level, NODE_ROLES, PolicyChange, TokenHash};
use api::tokens::{
    CREATE, CreateToken, CreatedToken, LIST, REVOKE, REVOKE_NODE, ROTATE, RevokeNode, RevokedNode,
    TokenDescription, TokenList, TokenReference,
};
use api::{ApiError, Empty, ErrorCode};
use libactor::login::Token;
use protocol::{Attributes, TeamName, UnixTime};
use registry::{AccessChange, AgentNode, HostChange, State};
use router::{Failure, Json};

use super::administrator::{Administrator, check_name};

/// Maximum size of a request body, in bytes: enough for a name with escaped characters.
pub(crate) const MAX_BODY_BYTES: usize = 4096;
/// Lifetime of a token whose request names none.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);
/// Period for which a revoked node is remembered: longer than the validity of any node certificate.
const REVOCATION_PERIOD: Duration = Duration::from_secs(2 * 366 * 24 * 3600);

/// Lists tokens and revoked nodes. Token secrets are not included.
#[utoipa::path(get, path = LIST, tag = "access", responses(
    (status = OK, description = "Tokens and revoked nodes", body = TokenList),
))]
pub(crate) async fn list_tokens(admin: Administrator) -> Result<Json<TokenList>, Failure> {
    let registry = admin.registry().await?;
    let agents = agent_names(&registry);
    let revoked = registry.access.revoked_nodes.iter();
    Ok(Json(TokenList {
        expiring: registry.access.tokens.expiring(admin.now()).cloned().collect(),
        tokens: registry
            .access
            .tokens
            .iter()
            .map(|(id, token)| describe(id, token, registry.hosts.assigned.tokens.get(id)))
            .collect(),
        revoked_nodes: revoked.map(|(name, until)| describe_revoked(name, *until, &agents)).collect(),
    }))
}

/// Creates a token.
#[utoipa::path(post, path = CREATE, tag = "access", request_body = CreateToken, responses(
    (status = OK, description = "The token with its secret, which cannot be shown again", body = CreatedToken),
))]
pub(crate) async fn create_token(
    admin: Administrator,
    Json(request): Json<CreateToken>,
) -> Result<Json<CreatedToken>, Failure> {
    let principal = validate(&request)?;
    let attributes = request.attributes.as_deref().map(str::parse).transpose().map_err(ApiError::invalid)?;
    let no_randomness =
        || ApiError::new(ErrorCode::Internal, "the operating system provides no random numbers");
    let mut generated = Token::generate().ok_or_else(no_randomness)?;
    if let Some(own) = admin.api.node.security().certificate() {
        generated = generated.with_fingerprint(own.authority_fingerprint());
    }
    let now = admin.now();
    let lifetime = request.lifetime_secs.map_or(DEFAULT_LIFETIME, Duration::from_secs);
    let token = AccessToken {
        hash: TokenHash(*generated.secret_hash().as_bytes()),
        principal,
        role: request.role,
        created: now,
        expires: (!request.never_expires).then(|| after(now, lifetime)),
        remaining_uses: request.uses,
    };
    let description = describe(generated.id(), &token, attributes.as_ref());
    admin.commit(AccessChange::CreateToken { id: generated.id().to_owned(), token }).await?;
    if let Some(attributes) = attributes {
        let change = HostChange::AssignToToken { token: generated.id().to_owned(), attributes };
        admin.commit(AccessChange::Hosts(change)).await?;
    }
    Ok(Json(CreatedToken { description, token: generated.to_string() }))
}

/// Revokes a token.
#[utoipa::path(post, path = REVOKE, tag = "access", request_body = TokenReference, responses(
    (status = OK, description = "The token is revoked", body = TokenReference),
    (status = CONFLICT, description = "There is no such token", body = ApiError),
))]
pub(crate) async fn revoke_token(
    admin: Administrator,
    Json(token): Json<TokenReference>,
) -> Result<Json<TokenReference>, Failure> {
    let access = admin.registry().await?.access.clone();
    if let Some(login) = access.tokens.get(&token.id)
        && !login.admits_nodes()
        && !access.policy.directory.users.contains_key(&login.principal)
        && !access.policy.directory.teams.contains_key(&TeamName::personal(&login.principal))
        && access
            .tokens
            .of_principal(&login.principal)
            .all(|(id, other)| *id == token.id || other.admits_nodes() || other.has_expired(admin.now()))
    {
        // The token is the last trace of a principal whose logs and backups may remain.
        let change = PolicyChange::Abandon { principal: login.principal.clone() };
        admin.commit(AccessChange::Policy(Box::new(change))).await?;
    }
    admin.commit(AccessChange::RevokeToken { id: token.id.clone() }).await?;
    Ok(Json(token))
}

/// Replaces the join tokens in the work directories of the masters.
#[utoipa::path(post, path = ROTATE, tag = "access", responses(
    (status = OK, description = "The join tokens are replaced", body = Empty),
))]
pub(crate) async fn rotate_join_tokens(admin: Administrator) -> Result<Json<Empty>, Failure> {
    admin.commit(AccessChange::RotateJoinTokens).await?;
    Ok(Json(Empty {}))
}

/// Revokes the certificates of a node (a master or an agent).
#[utoipa::path(post, path = REVOKE_NODE, tag = "access", request_body = RevokeNode, responses(
    (status = OK, description = "The node is revoked", body = RevokedNode),
))]
pub(crate) async fn revoke_node(
    admin: Administrator,
    Json(RevokeNode { name }): Json<RevokeNode>,
) -> Result<Json<RevokedNode>, Failure> {
    check_name("name", &name)?;
    check_node_name(&name)?;
    let registry = admin.registry().await?;
    let at = admin.now();
    let until = after(at, REVOCATION_PERIOD);
    admin.commit(AccessChange::RevokeNode { name: name.clone(), at, until }).await?;
    Ok(Json(describe_revoked(&name, until, &agent_names(&registry))))
}

/// Returns the node names of the admitted and the unreachable agents.
fn agent_names(registry: &State) -> BTreeSet<u64> {
    let admitted = registry.admitted.values().filter_map(|agent| agent.node?.name);
    admitted.chain(registry.unreachable.values().filter_map(|agent| agent.node?.name)).collect()
}

fn describe_revoked(name: &str, until: UnixTime, agents: &BTreeSet<u64>) -> RevokedNode {
    let unknown = AgentNode::number_of(name).is_none_or(|number| !agents.contains(&number));
    RevokedNode { name: name.to_owned(), until: until.as_secs_f64(), unknown }
}

/// Rejects a name that no certificate can have, such as a host name. Revoking it would lock nobody out.
fn check_node_name(name: &str) -> Result<(), ApiError> {
    let digits = name.rsplit_once('.').map_or(name, |(_login, digits)| digits);
    if AgentNode::number_of(digits).is_some() {
        return Ok(());
    }
    Err(ApiError::invalid(format!(
        "'{name}' is no node name, such as 3f9c2a71d04be658; the master has logged \
         that name when it issued the host's certificate"
    )))
}

/// Checks the request for a token, and returns the principal of the token.
fn validate(request: &CreateToken) -> Result<String, ApiError> {
    let role = &request.role;
    let admits_nodes = NODE_ROLES.contains(&role.as_str());
    if !admits_nodes && role.parse::<Level>().is_err() {
        let roles = "expected admin, operator, framework, viewer, agent or master";
        return Err(ApiError::invalid(format!("unknown role '{role}': {roles}")));
    }
    if request.uses == Some(0) || request.lifetime_secs == Some(0) {
        return Err(ApiError::invalid("'uses' and 'lifetime_secs' must not be 0"));
    }
    if request.never_expires && request.lifetime_secs.is_some() {
        return Err(ApiError::invalid("set either 'lifetime_secs' or 'never_expires'"));
    }
    if request.uses.is_some() && !admits_nodes {
        let reason = "'uses' limits how many nodes can join: only the roles agent and master have it";
        return Err(ApiError::invalid(reason));
    }
    if request.attributes.is_some() && role != ::access::messages::AGENT {
        return Err(ApiError::invalid(
            "'attributes' describe the hosts that join: only the role agent has them",
        ));
    }
    match &request.principal {
        Some(principal) => check_name("principal", principal).map(|()| principal.clone()),
        None if admits_nodes => Ok(role.clone()),
        None => {
            Err(ApiError::invalid("'principal' is missing: name the person or framework that uses the token"))
        }
    }
}

fn after(now: UnixTime, duration: Duration) -> UnixTime {
    UnixTime(now.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
}

/// Returns a token as clients see it.
pub fn describe(id: &str, token: &AccessToken, attributes: Option<&Attributes>) -> TokenDescription {
    TokenDescription {
        id: id.to_owned(),
        principal: token.principal.clone(),
        role: token.role.clone(),
        created: token.created.as_secs_f64(),
        expires: token.expires.map(UnixTime::as_secs_f64),
        remaining_uses: token.remaining_uses,
        attributes: attributes.map(Attributes::to_string),
    }
}
