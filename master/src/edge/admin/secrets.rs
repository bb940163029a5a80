//! Secrets for tasks. Only administrators may use these endpoints. Not in Mesos.
//!
//! Neither a response nor an error contains a value.

use std::collections::BTreeSet;

use api::ApiError;
use api::secrets::{LIST, REMOVE, SET, SecretDescription, SecretList, SecretName, SetSecret};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use registry::AccessChange;
use router::{Failure, Json};

use super::administrator::{Administrator, check_name};

/// Maximum length of a value, in bytes. Not in Mesos: Linux allows 128 KiB for a variable.
const MAX_VALUE_BYTES: usize = 64 << 10;
/// Maximum size of a request body, in bytes: enough for a value of which each character is escaped.
pub(crate) const MAX_BODY_BYTES: usize = 512 << 10;
/// Maximum number of principals of a secret. Not in Mesos.
const MAX_PRINCIPALS: usize = 100;

/// Lists the secrets, without their values.
#[utoipa::path(get, path = LIST, tag = "secrets", responses(
    (status = OK, description = "Names, principals and versions", body = SecretList),
))]
pub(crate) async fn list_secrets(admin: Administrator) -> Result<Json<SecretList>, Failure> {
    let registry = admin.registry().await?;
    let secrets = registry.secrets.0.iter().map(|(name, secret)| SecretDescription {
        name: name.clone(),
        principals: secret.principals.clone(),
        version: secret.version,
        changed: secret.changed.as_secs_f64(),
    });
    Ok(Json(SecretList { secrets: secrets.collect() }))
}

/// Stores a secret, or replaces its value.
#[utoipa::path(post, path = SET, tag = "secrets", request_body = SetSecret, responses(
    (status = OK, description = "The secret is stored", body = SecretName),
))]
pub(crate) async fn set_secret(
    admin: Administrator,
    Json(request): Json<SetSecret>,
) -> Result<Json<SecretName>, Failure> {
    check_name("name", &request.name)?;
    let value = value_of(&request)?;
    if let Some(principals) = &request.principals {
        check_principals(principals)?;
    }
    let SetSecret { name, principals, .. } = request;
    let value = admin.api.secrets.seal(&name, &value).map_err(ApiError::invalid)?;
    admin.commit(AccessChange::SetSecret { name: name.clone(), value, principals, at: admin.now() }).await?;
    Ok(Json(SecretName { name }))
}

/// Removes a secret. Running tasks keep their values.
#[utoipa::path(post, path = REMOVE, tag = "secrets", request_body = SecretName, responses(
    (status = OK, description = "The secret is removed", body = SecretName),
    (status = CONFLICT, description = "There is no such secret", body = ApiError),
))]
pub(crate) async fn remove_secret(
    admin: Administrator,
    Json(secret): Json<SecretName>,
) -> Result<Json<SecretName>, Failure> {
    admin.commit(AccessChange::RemoveSecret { name: secret.name.clone() }).await?;
    Ok(Json(secret))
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
