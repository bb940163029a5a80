//! Validation of secrets.

use crate::validate::Invalid;
use bytes::Bytes;

use crate::wire::{HasSecrets, v1};
use v1::secret::{Reference, Type};

/// The valid forms of a secret.
pub(super) enum Content<'a> {
    /// The name of a secret of the cluster.
    Reference(&'a str),
    Value(&'a Bytes),
}

/// Returns the content of a secret.
///
/// # Errors
/// The reason why the secret is invalid, in Mesos's words where it has an error for it.
pub(super) fn secret(secret: &v1::Secret) -> Result<Content<'_>, &'static str> {
    match (secret.r#type(), &secret.reference, &secret.value) {
        (Type::Reference, Some(Reference { name, key: None }), None) => Ok(Content::Reference(name)),
        (Type::Value, None, Some(value)) => Ok(Content::Value(&value.data)),
        (Type::Reference, None, _) => Err("Secret of type REFERENCE must have the 'reference' field set"),
        (Type::Reference, _, Some(_)) => Err("Secret of type REFERENCE must not have the 'value' field set"),
        (Type::Reference, ..) => Err("'reference.key' is not supported: a secret has one value"),
        (Type::Value, _, None) => Err("Secret of type VALUE must have the 'value' field set"),
        (Type::Value, ..) => Err("Secret of type VALUE must not have the 'reference' field set"),
        (Type::Unknown, ..) => Err("'secret.type' must be REFERENCE or VALUE"),
    }
}

/// Checks all secrets in the fields that are passed on.
///
/// # Errors
/// The reason why one of them is invalid.
pub(super) fn secrets(fields: &mut impl HasSecrets) -> Result<(), Invalid> {
    let mut secrets = fields.secrets_mut().into_iter();
    let invalid = secrets.find_map(|one| secret(one).err());
    invalid
        .map_or(Ok(()), |why| Err(Invalid(format!("The container or a check has an invalid secret: {why}"))))
}
