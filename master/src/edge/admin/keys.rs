//! The keys of the cluster. Only administrators may use these endpoints. Not in Mesos.

use access::keyring::{KeyError, RotationPlan};
use api::keys::{
    AuthorityStatus, FINISH, KeyStatus, NewAuthority, ROTATE, RotateKeys, RotationProgress, STATUS,
};
use api::{ApiError, Empty, ErrorCode};
use libactor::security::Authority;
use protocol::UnixTime;
use router::{Failure, Json};

use super::administrator::Administrator;
use super::current_keys::CurrentKeys;

/// Maximum size of a request body, in bytes: enough for a chain of certificates and a key.
pub(crate) const MAX_BODY_BYTES: usize = 128 << 10;

/// Describes the cluster's keys and, if they are being replaced, the progress of the rotation.
#[utoipa::path(get, path = STATUS, tag = "access", responses(
    (status = OK, description = "The state of the keys", body = KeyStatus),
    (status = CONFLICT, description = "The cluster has no keys", body = ApiError),
))]
pub(crate) async fn key_status(admin: Administrator) -> Result<Json<KeyStatus>, Failure> {
    let current = current_keys(&admin).await?;
    let secrets = current.scan_secrets().await;
    let waiting_for_masters = current.lagging_masters().await;
    let authority = &current.keyring.authority;
    let history = &current.keyring.history;
    Ok(Json(KeyStatus {
        generation: history.generation,
        authority: AuthorityStatus {
            fingerprint: authority.fingerprint().to_string(),
            is_supplied: authority.is_supplied(),
            expires: UnixTime(authority.expires().as_nanos()).as_secs_f64(),
            rotated: history.authority_rotated.map(UnixTime::as_secs_f64),
        },
        secrets_rotated: history.secrets_rotated.map(UnixTime::as_secs_f64),
        signing_rotated: history.signing_rotated.map(UnixTime::as_secs_f64),
        unreadable_secrets: secrets.unreadable,
        rotation: history.rotation.as_ref().map(|rotation| RotationProgress {
            started: rotation.started.as_secs_f64(),
            waiting_for_masters,
            waiting_for_connections: admin.api.node.security().unconfirmed_connections(),
            waiting_for_secrets: secrets.outdated.len(),
        }),
    }))
}

/// Starts a key rotation.
#[utoipa::path(post, path = ROTATE, tag = "access", request_body = RotateKeys, responses(
    (status = OK, description = "The rotation has started", body = Empty),
    (status = CONFLICT, description = "Another rotation is in progress", body = ApiError),
))]
pub(crate) async fn rotate_keys(
    admin: Administrator,
    Json(request): Json<RotateKeys>,
) -> Result<Json<Empty>, Failure> {
    let RotateKeys { authority, secrets, signing, request_id } = request;
    if authority.is_none() && !secrets && !signing {
        return Err(ApiError::invalid("set at least one of 'authority', 'secrets' and 'signing'").into());
    }
    let current = current_keys(&admin).await?;
    if request_id.is_some() && request_id == current.keyring.history.request_id {
        return Ok(Json(Empty {}));
    }
    let now = admin.api.node.clock().now();
    let authority = authority.map(|origin| match origin {
        NewAuthority::Generated => Authority::create(now),
        NewAuthority::Supplied { certificate, key } => Authority::supplied(&certificate, &key, now),
    });
    let authority = authority.transpose().map_err(ApiError::invalid)?;
    let masters = current.registry.masters.values().map(|member| member.address.clone()).collect();
    let plan = RotationPlan { authority, secrets, signing, masters, request_id };
    let next = current.keyring.rotated(plan, admin.now()).map_err(rejection)?;
    admin.commit(current.change_to(next).map_err(rejection)?).await?;
    Ok(Json(Empty {}))
}

/// Finishes a key rotation without waiting for masters that have not yet received the new keys.
///
/// If a master does not have the new certificate authority yet, it will need a join token to rejoin the
/// cluster.
#[utoipa::path(post, path = FINISH, tag = "access", responses(
    (status = OK, description = "The rotation is no longer waiting for any master", body = Empty),
))]
pub(crate) async fn finish_rotation(admin: Administrator) -> Result<Json<Empty>, Failure> {
    let current = current_keys(&admin).await?;
    let lagging = current.lagging_masters().await;
    let mut next = current.keyring.clone();
    if let Some(rotation) = next.history.rotation.as_mut().filter(|_| !lagging.is_empty()) {
        if lagging.len() * 2 >= current.registry.masters.len() {
            let reason = "the masters with the new authority are no majority yet; start the others";
            return Err(ApiError::new(ErrorCode::Conflict, reason).into());
        }
        rotation.masters.clear();
        admin.commit(current.change_to(next).map_err(rejection)?).await?;
    }
    Ok(Json(Empty {}))
}

async fn current_keys(admin: &Administrator) -> Result<CurrentKeys, Failure> {
    let Some(keys) = admin.api.secrets.master_keys() else {
        let reason = "this cluster has no keys: it runs with --insecure, or as 'meseta local'";
        return Err(ApiError::new(ErrorCode::Conflict, reason).into());
    };
    Ok(CurrentKeys::new(keys, admin.registry().await?).map_err(rejection)?)
}

fn rejection(error: KeyError) -> ApiError {
    let code = match error {
        KeyError::InProgress => ErrorCode::Conflict,
        KeyError::Authority(_) => ErrorCode::InvalidRequest,
        KeyError::NoRandomness | KeyError::Damaged | KeyError::File(_) => ErrorCode::Internal,
    };
    ApiError::new(code, error)
}
