//! Secrets in the registry. Their values are encrypted: neither the registry nor its snapshots have the key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use protocol::UnixTime;
use serde::{Deserialize, Serialize};

use super::{AccessRejection, State};

/// Maximum number of secrets. Not in Mesos.
pub const MAX_SECRETS: usize = 1000;
/// Maximum size of all encrypted secrets together, in bytes. Not in Mesos: they are a part of each snapshot.
pub const MAX_SECRETS_BYTES: usize = 16 << 20;

/// Secrets by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets(pub BTreeMap<String, Secret>);

/// A stored secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Secret {
    pub value: SealedValue,
    /// Principals of the frameworks that may use the secret. Frameworks without a principal belong to administrators, and may
    /// use all secrets.
    pub principals: BTreeSet<String>,
    /// Number of times that the secret was set.
    pub version: u64,
    /// Time of the last change.
    pub changed: UnixTime,
}

/// An encrypted value.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SealedValue(pub Vec<u8>);

impl fmt::Debug for SealedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealedValue({} bytes)", self.0.len())
    }
}

impl Secret {
    /// Reports whether frameworks with this principal may use the secret.
    pub fn is_for(&self, principal: Option<&str>) -> bool {
        principal.is_none_or(|principal| self.principals.contains(principal))
    }
}

impl State {
    /// Stores a value. Without `principals`, those of the previous value stay.
    pub(super) fn set_secret(
        &mut self,
        name: &str,
        value: &SealedValue,
        principals: Option<&BTreeSet<String>>,
        at: UnixTime,
    ) -> Result<(), AccessRejection> {
        let previous = self.secrets.0.get(name);
        if previous.is_none() && self.secrets.0.len() >= MAX_SECRETS {
            return Err(AccessRejection::TooManySecrets);
        }
        let others = self.secrets.0.iter().filter(|(other, _)| *other != name);
        let bytes = others.map(|(_, secret)| secret.value.0.len()).sum::<usize>() + value.0.len();
        if bytes > MAX_SECRETS_BYTES {
            return Err(AccessRejection::TooLargeSecrets);
        }
        let kept = previous.map(|secret| &secret.principals);
        let secret = Secret {
            value: value.clone(),
            principals: principals.or(kept).cloned().unwrap_or_default(),
            version: previous.map_or(0, |secret| secret.version).saturating_add(1),
            changed: at,
        };
        Arc::make_mut(&mut self.secrets).0.insert(name.to_owned(), secret);
        Ok(())
    }

    pub(super) fn remove_secret(&mut self, name: &str) -> Result<(), AccessRejection> {
        let removed = Arc::make_mut(&mut self.secrets).0.remove(name);
        removed.map(drop).ok_or(AccessRejection::UnknownSecret)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_value_keeps_the_principals_and_limits_apply() {
        let mut state = State::default();
        let mut set = |name: &str, bytes: usize, principals: Option<&BTreeSet<String>>| {
            let result = state.set_secret(name, &SealedValue(vec![7; bytes]), principals, UnixTime(1));
            result.map(|()| state.secrets.0[name].clone())
        };
        let alice = BTreeSet::from(["alice".to_owned()]);
        set("db", 5, Some(&alice)).unwrap();
        let rotated = set("db", 6, None).unwrap();
        assert_eq!((rotated.version, &rotated.principals), (2, &alice));
        assert!(rotated.is_for(Some("alice")) && rotated.is_for(None) && !rotated.is_for(Some("bob")));
        assert!(!set("db", 6, Some(&BTreeSet::new())).unwrap().is_for(Some("alice")));

        assert_eq!(set("large", MAX_SECRETS_BYTES - 5, None), Err(AccessRejection::TooLargeSecrets));
        set("large", MAX_SECRETS_BYTES - 6, None).unwrap();
        assert_eq!(set("small", 1, None), Err(AccessRejection::TooLargeSecrets));
        set("large", 1, None).unwrap();
        for number in 2..MAX_SECRETS {
            set(&number.to_string(), 1, None).unwrap();
        }
        assert_eq!(set("new", 1, None), Err(AccessRejection::TooManySecrets));
        set("db", 1, None).unwrap();
        assert_eq!(state.remove_secret("new"), Err(AccessRejection::UnknownSecret));
        assert_eq!(state.remove_secret("db"), Ok(()));
    }
}
