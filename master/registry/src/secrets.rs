//! Secrets in the registry. Their values are encrypted: neither the registry nor its snapshots have the key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use protocol::{Owner, TeamName, UnixTime};
use serde::{Deserialize, Serialize};

use super::{AccessRejection, State};

/// Maximum number of secrets of the team `default`. Other teams have limits of their own.
pub const MAX_SECRETS: usize = 1000;
/// Maximum size of the encrypted secrets of the team `default`, in bytes. They are a part of each snapshot.
pub const MAX_SECRETS_BYTES: usize = 16 << 20;
/// Size that another team's secrets may have for each one that its limit permits, in bytes.
const AVERAGE_SECRET_BYTES: u64 = 8 << 10;
/// Size that the secrets of every team may have, in bytes: enough for the largest value.
const MIN_TEAM_BYTES: u64 = 128 << 10;
/// Maximum size of the secrets of all teams together, in bytes. It does not restrict the team `default`.
const MAX_TOTAL_BYTES: usize = 256 << 20;

/// Secrets by their [`SecretId::key`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets(pub BTreeMap<String, Secret>);

/// The name of a secret with its team.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretId {
    pub team: TeamName,
    /// The name by which the team's tasks refer to the secret.
    name: String,
}

impl SecretId {
    /// Returns `None` for a name with a colon, which could be mistaken for the key of another team.
    pub fn new(team: TeamName, name: &str) -> Option<Self> {
        (!name.contains(':')).then(|| Self { team, name: name.to_owned() })
    }

    /// Returns the name within the team.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the stored form: `TEAM:NAME`, and for the team `default` only the name, as before there were teams.
    pub fn key(&self) -> String {
        if self.team.is_default() { self.name.clone() } else { format!("{}:{}", self.team, self.name) }
    }

    fn from_key(key: &str) -> Self {
        match key.split_once(':') {
            Some((team, name)) => Self { team: team.parse().unwrap_or_default(), name: name.to_owned() },
            None => Self { team: TeamName::default(), name: key.to_owned() },
        }
    }
}

/// Formats the name as commands accept it.
impl fmt::Display for SecretId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.team)
    }
}

impl Secrets {
    /// Returns the secrets of all teams.
    pub fn iter(&self) -> impl Iterator<Item = (SecretId, &Secret)> {
        self.0.iter().map(|(key, secret)| (SecretId::from_key(key), secret))
    }

    /// Returns the key and the secret that a task gets for a name: that of its team, or else one that the
    /// administrators share with its submitter.
    pub fn find(&self, owner: &Owner, name: &str) -> Option<(&String, &Secret)> {
        let own_key = SecretId::new(owner.team.clone(), name)?.key();
        let own = self.0.get_key_value(&own_key).filter(|_| !owner.team.is_default());
        own.or_else(|| {
            self.0.get_key_value(name).filter(|(_, secret)| secret.is_for(owner.submitter.as_deref()))
        })
    }
}

/// A stored secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Secret {
    pub value: SealedValue,
    /// Principals that may use a secret of the team `default`, besides the administrators.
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
        let team = SecretId::from_key(name).team;
        let mut max_count = MAX_SECRETS as u64;
        let mut max_bytes = MAX_SECRETS_BYTES as u64;
        if !team.is_default() {
            max_count = self.access.policy.directory.team(&team).limits.secrets;
            max_bytes = max_count.saturating_mul(AVERAGE_SECRET_BYTES).max(MIN_TEAM_BYTES);
        }
        let own = self.secrets.iter().filter(|(id, _)| id.team == team);
        let sizes: Vec<usize> = own.map(|(_, secret)| secret.value.0.len()).collect();
        if previous.is_none() && sizes.len() as u64 >= max_count {
            return Err(AccessRejection::TooManySecrets);
        }
        let growth = value.0.len().saturating_sub(previous.map_or(0, |secret| secret.value.0.len()));
        let total: usize = self.secrets.0.values().map(|secret| secret.value.0.len()).sum();
        let is_cluster_full = !team.is_default() && total + growth > MAX_TOTAL_BYTES;
        if growth > 0 && (is_cluster_full || (sizes.iter().sum::<usize>() + growth) as u64 > max_bytes) {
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
    fn teams_have_their_own_names_and_limits() {
        let mut state = State::default();
        let mut set = |key: &str| state.set_secret(key, &SealedValue(vec![7]), None, UnixTime(1));
        for number in 0..access::TeamLimits::default().secrets {
            set(&format!("bob:{number}")).unwrap();
        }
        assert_eq!(set("bob:db"), Err(AccessRejection::TooManySecrets));
        set("alice:db").unwrap();
        set("db").unwrap();
        let found = |team: &str, submitter: &str, name: &str| {
            let owner = Owner { team: team.parse().unwrap(), submitter: Some(submitter.to_owned()) };
            state.secrets.find(&owner, name).map(|(key, _)| key.as_str())
        };
        assert_eq!(found("alice", "alice", "db"), Some("alice:db"));
        assert_eq!(found("bob", "bob", "db"), None);
        assert_eq!(found("bob", "bob", "alice:db"), None);
        assert_eq!(found("default", "bob", "db"), None);
    }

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
