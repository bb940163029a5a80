//! Secrets for tasks. Members manage those of their teams. Not in Mesos.
//!
//! Neither a response nor an error contains a value.

use std::collections::BTreeSet;

use access::ActionKind;
use api::secrets::{
    LIST, REMOVE, SET, SecretDescription, SecretEffect, SecretList, SecretName, SecretReceipt, SecretRemoval,
    SetSecret,
};
use api::{ApiError, ErrorCode};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use protocol::UnixTime;
use registry::{AccessChange, Secret, SecretId};
use router::{Failure, Json, Query};

use super::administrator::{RegistryClient, check_name};

/// Maximum length of a value, in bytes. Not in Mesos: Linux allows 128 KiB for a variable.
const MAX_VALUE_BYTES: usize = 64 << 10;
/// Maximum size of a request body, in bytes: enough for a value of which each character is escaped.
pub(crate) const MAX_BODY_BYTES: usize = 512 << 10;
/// Maximum number of principals of a secret. Not in Mesos.
const MAX_PRINCIPALS: usize = 100;
/// Minimum distance between the times of two values, in nanoseconds. The scheduler detects a new value by its time.
const MIN_CHANGE_NANOS: u64 = 2_000_000;

/// Lists the secrets that the client may manage, without their values.
#[utoipa::path(get, path = LIST, tag = "secrets", responses(
    (status = OK, description = "Names, principals and versions", body = SecretList),
))]
pub(crate) async fn list_secrets(client: RegistryClient) -> Result<Json<SecretList>, Failure> {
    let registry = client.registry().await?;
    let own =
        registry.secrets.iter().filter(|(id, _)| client.require(ActionKind::ManageSecrets, &id.team).is_ok());
    Ok(Json(SecretList { secrets: own.map(|(id, secret)| describe_secret(&id, secret)).collect() }))
}

/// Returns a secret without its value.
pub fn describe_secret(id: &SecretId, secret: &Secret) -> SecretDescription {
    SecretDescription {
        name: id.name().to_owned(),
        team: id.team.to_string(),
        principals: secret.principals.clone(),
        version: secret.version,
        changed: secret.changed.as_secs_f64(),
    }
}

/// Stores a secret, or replaces its value. The services that use the secret get the new value.
#[utoipa::path(post, path = SET, tag = "secrets", request_body = SetSecret, responses(
    (status = OK, description = "The secret is stored", body = SecretReceipt),
))]
pub(crate) async fn set_secret(
    client: RegistryClient,
    Json(request): Json<SetSecret>,
) -> Result<Json<SecretReceipt>, Failure> {
    let id = authorize(&client, &request.name, request.team.as_deref())?;
    if client.subject().is_admin() && !client.registry().await?.access.policy.directory.has_team(&id.team) {
        return Err(ApiError::new(ErrorCode::NotFound, access::PolicyRejection::UnknownTeam).into());
    }
    let value = value_of(&request)?;
    if let Some(principals) = &request.principals {
        if !id.team.is_default() {
            let reason =
                "all tasks of a team can use its secrets; 'principals' is only for the team 'default'";
            return Err(ApiError::invalid(reason).into());
        }
        check_principals(principals)?;
    }
    let SetSecret { name, team, principals, .. } = request;
    let secrets = &client.api.secrets;
    let old = client.registry().await?.secrets.0.get(&id.key()).cloned();
    let is_equal = old.as_ref().and_then(|old| secrets.has_value(&id.key(), old, &value));
    let same = old.as_ref().filter(|_| is_equal == Some(true));
    // A value whose key is lost is being repaired. The running tasks still have it, so its time stays the same.
    let lost = old.as_ref().filter(|_| is_equal.is_none());
    let has_effect = same.is_none_or(|old| principals.as_ref().is_some_and(|new| *new != old.principals));
    // After the commit, the scheduler would describe the effects of the next value.
    let jobs = if same.is_some() { None } else { secrets.users_of(id.clone()).await };
    if has_effect {
        let earliest = old.as_ref().map_or(0, |old| old.changed.0.saturating_add(MIN_CHANGE_NANOS));
        let at = same.or(lost).map_or(UnixTime(client.now().0.max(earliest)), |old| old.changed);
        let value = secrets.seal(&id.key(), &value).map_err(ApiError::invalid)?;
        client.commit(AccessChange::SetSecret { name: id.key(), value, principals, at }).await?;
    }
    let mut jobs = jobs.unwrap_or_default();
    if lost.is_some() {
        for job in jobs.iter_mut().filter(|job| job.effect == SecretEffect::Update) {
            job.effect = SecretEffect::NextUse;
        }
    }
    Ok(Json(SecretReceipt { name, team, unchanged: same.is_some(), jobs }))
}

/// Removes a secret. Tasks that are already running keep their copy of its value.
#[utoipa::path(post, path = REMOVE, tag = "secrets", params(SecretRemoval), request_body = SecretName, responses(
    (status = OK, description = "The secret is removed", body = SecretName),
    (status = CONFLICT, description = "There is no such secret, or jobs use it", body = ApiError),
))]
pub(crate) async fn remove_secret(
    client: RegistryClient,
    Query(removal): Query<SecretRemoval>,
    Json(secret): Json<SecretName>,
) -> Result<Json<SecretName>, Failure> {
    let id = authorize(&client, &secret.name, secret.team.as_deref())?;
    if !removal.force && client.registry().await?.secrets.0.contains_key(&id.key()) {
        require_unused(&client, id.clone()).await?;
    }
    client.commit(AccessChange::RemoveSecret { name: id.key() }).await?;
    Ok(Json(secret))
}

async fn require_unused(client: &RegistryClient, id: SecretId) -> Result<(), ApiError> {
    let Some(users) = client.api.secrets.users_of(id).await else {
        let reason = "the scheduler cannot report which jobs use the secret; try again, or add --force";
        return Err(ApiError::new(ErrorCode::Unavailable, reason));
    };
    if users.is_empty() {
        return Ok(());
    }
    let names: Vec<&str> = users.iter().map(|one| one.job.as_str()).collect();
    let reason =
        format!("it is used by {}; change or stop these jobs first, or add --force", names.join(", "));
    Err(ApiError::new(ErrorCode::Conflict, reason))
}

/// Returns the secret that a request names, if the client may manage it.
fn authorize(client: &RegistryClient, name: &str, team: Option<&str>) -> Result<SecretId, ApiError> {
    let team = team.map_or(Ok(client.subject().own_team()), str::parse).map_err(ApiError::invalid)?;
    client.require(ActionKind::ManageSecrets, &team)?;
    check_name("name", name)?;
    Ok(SecretId::new(team, name).expect("a valid name must have no colon"))
}

fn value_of(request: &SetSecret) -> Result<Vec<u8>, ApiError> {
    if request.value.is_some() == request.value_base64.is_some() {
        return Err(ApiError::invalid("the body needs exactly one of 'value' and 'value_base64'"));
    }
    let value = match &request.value_base64 {
        // The error of the decoder quotes a character of the value, so it is not passed on.
        Some(encoded) => BASE64_STANDARD
            .decode(encoded)
            .map_err(|_| ApiError::invalid("'value_base64' must be base64 with padding"))?,
        None => request.value.clone().unwrap_or_default().into_bytes(),
    };
    if value.len() > MAX_VALUE_BYTES {
        return Err(ApiError::invalid(format!("'value' must have at most {MAX_VALUE_BYTES} bytes")));
    }
    Ok(value)
}

fn check_principals(principals: &BTreeSet<String>) -> Result<(), ApiError> {
    if principals.len() > MAX_PRINCIPALS {
        return Err(ApiError::invalid(format!("'principals' must have at most {MAX_PRINCIPALS} names")));
    }
    principals.iter().try_for_each(|name| check_name("principals", name))
}
