//! The attributes that the hosts of agents may have. Only administrators may use these endpoints. Not in Mesos.

use api::hosts::{ASSIGN, AssignAttributes, UNPIN, UnpinHost};
use api::{ApiError, Empty, ErrorCode};
use registry::{AccessChange, HostChange, HostKey};
use router::{Failure, Json};

use super::administrator::Administrator;

/// Replaces the attributes assigned to an agent's host.
///
/// Once you have assigned an attribute, such as `rack`, agents can no longer set an attribute with that name
/// in their own configuration.
#[utoipa::path(post, path = ASSIGN, tag = "access", request_body = AssignAttributes, responses(
    (status = OK, description = "The attributes are assigned", body = Empty),
))]
pub(crate) async fn assign_attributes(
    admin: Administrator,
    Json(request): Json<AssignAttributes>,
) -> Result<Json<Empty>, Failure> {
    let attributes = request.attributes.parse().map_err(ApiError::invalid)?;
    let host = find_host(&admin, &request.agent).await?;
    admin.commit(AccessChange::Hosts(HostChange::Assign { host, attributes })).await?;
    Ok(Json(Empty {}))
}

/// Allows an agent's host to change its name, domain or attributes the next time it registers.
#[utoipa::path(post, path = UNPIN, tag = "access", request_body = UnpinHost, responses(
    (status = OK, description = "The host may register with new details", body = Empty),
))]
pub(crate) async fn unpin_host(
    admin: Administrator,
    Json(request): Json<UnpinHost>,
) -> Result<Json<Empty>, Failure> {
    let host = find_host(&admin, &request.agent).await?;
    admin.commit(AccessChange::Hosts(HostChange::Unpin { host })).await?;
    Ok(Json(Empty {}))
}

async fn find_host(admin: &Administrator, name: &str) -> Result<HostKey, Failure> {
    let mut hosts = admin.registry().await?.hosts_named(name);
    let Some(host) = hosts.pop_first() else {
        let reason =
            format!("no agent with a certificate is named '{name}'; 'meseta host list' lists all hosts");
        return Err(ApiError::new(ErrorCode::NotFound, reason).into());
    };
    if !hosts.is_empty() {
        return Err(ApiError::invalid(format!(
            "several hosts are named '{name}'; give the whole ID of the agent"
        ))
        .into());
    }
    Ok(host)
}
