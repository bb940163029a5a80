//! Secrets in the environment of commands, and in the volumes and checks of tasks.
//!
//! A framework sends the value, or refers to a secret of the cluster. The leading master adds the values of references when it sends
//! a task to its agent. Only descriptions on their way to a process have values: records and pages have none.

use std::collections::BTreeSet;
use std::fmt;

use crate::invalid::Invalid;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Carried;
use crate::wire::HasSecrets;
use crate::wire::v1::secret::{Type, Value};

/// An environment variable with a secret value. Source: Mesos `Environment.Variable` of type SECRET.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretVariable {
    /// The name of the variable.
    pub name: String,
    /// The name of a secret of the cluster. Absent if the framework sends the value.
    pub reference: Option<String>,
    /// The value. Absent in records, and in references that no master has replaced.
    pub value: Option<SecretText>,
}

/// A secret text. Messages between nodes contain it, but `Debug` does not.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretText(String);

impl SecretText {
    /// Wraps a secret.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Converts the value of the cluster's secret `name` for an environment variable.
    ///
    /// # Errors
    /// The value is not UTF-8, or contains NUL. The message does not contain the value.
    pub(crate) fn for_variable(name: &str, value: &[u8]) -> Result<Self, Invalid> {
        match str::from_utf8(value) {
            Ok(text) if !text.contains('\0') => Ok(Self::new(text)),
            _ => Err(Invalid(format!(
                "The secret '{}' cannot be an environment variable, because it is not UTF-8 or contains NUL: mount it as a file \
                 (--secret_volume, or a volume with 'secret'), or store it in base64",
                name.escape_debug()
            ))),
        }
    }

    /// Returns the secret, for the process that needs it.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretText(..)")
    }
}

/// The values of the secrets in a [`Carried`] message, which contains none: one for each secret, in the order of
/// [`HasSecrets::secrets_mut`]. A value is absent if no master has replaced a reference. Records have no values at all.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CarriedSecrets(Vec<Option<Bytes>>);

impl CarriedSecrets {
    /// Encodes a message without the values of its secrets, which are returned too.
    pub fn split<T: HasSecrets>(mut message: T) -> (Option<Carried<T>>, Self) {
        let secrets = message.secrets_mut().into_iter();
        let values = secrets.map(|secret| secret.value.take().map(|value| value.data)).collect();
        (Carried::new(&message), Self(values))
    }

    /// Decodes a message and adds the values that are available.
    pub(crate) fn join<T: HasSecrets>(&self, carried: Option<&Carried<T>>) -> T {
        let mut message = carried.map(Carried::read).unwrap_or_default();
        for (secret, value) in message.secrets_mut().into_iter().zip(&self.0) {
            if let Some(data) = value {
                secret.set_type(Type::Value);
                secret.reference = None;
                secret.value = Some(Value { data: data.clone() });
            }
        }
        message
    }

    /// Adds the values of references, which `reveal` returns for their names.
    pub(crate) fn reveal<T: HasSecrets>(
        &mut self,
        carried: Option<&Carried<T>>,
        reveal: &mut impl FnMut(&str) -> Result<Bytes, Invalid>,
    ) -> Result<(), Invalid> {
        if self.0.iter().all(Option::is_some) {
            return Ok(());
        }
        let mut message = carried.map(Carried::read).unwrap_or_default();
        let of_variables: BTreeSet<String> = message
            .variable_secrets_mut()
            .into_iter()
            .filter_map(|secret| Some(secret.reference.as_ref()?.name.clone()))
            .collect();
        for (secret, value) in message.secrets_mut().into_iter().zip(&mut self.0) {
            if let (None, Some(reference)) = (&value, &secret.reference) {
                let revealed = reveal(&reference.name)?;
                if of_variables.contains(&reference.name) {
                    SecretText::for_variable(&reference.name, &revealed)?;
                }
                *value = Some(revealed);
            }
        }
        Ok(())
    }

    /// Checks that the values of all secrets in the message are available.
    pub(crate) fn check<T: HasSecrets>(&self, carried: Option<&Carried<T>>) -> Result<(), MissingSecret> {
        let secrets = carried.map_or(0, |carried| carried.read().secrets_mut().len());
        let available = self.0.iter().flatten().count();
        let missing = || MissingSecret("a volume or check".to_owned());
        if available < secrets { Err(missing()) } else { Ok(()) }
    }

    /// Removes the values, for records.
    pub(crate) fn remove(&mut self) {
        self.0.clear();
    }

    /// Returns the length of all values in bytes.
    pub(crate) fn len(&self) -> usize {
        self.0.iter().flatten().map(Bytes::len).sum()
    }
}

impl fmt::Debug for CarriedSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CarriedSecrets({})", self.0.len())
    }
}

/// Error for a secret whose value is not available. Contains its place, such as `the environment variable 'A'`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the secret value of {0} is not available, because agents do not store secrets; launch the task again"
)]
pub struct MissingSecret(pub String);
