//! The scheduler's access to the secrets of the cluster.

use std::fmt;

use futures_util::future::LocalBoxFuture;
use protocol::{Owner, TeamName};

/// The secrets of the cluster.
pub trait SecretReader: fmt::Debug + Send + Sync {
    /// Returns the value that a task of this owner would get.
    ///
    /// # Errors
    /// The owner has no such secret.
    fn read(&self, name: &str, owner: &Owner) -> Result<Vec<u8>, VaultFailure>;

    /// Returns the means to store secrets, unless the cluster cannot encrypt any.
    fn vault(&self) -> Option<&dyn SecretVault> {
        None
    }
}

/// The reason why a secret cannot be read or changed.
pub type VaultFailure = Box<dyn std::error::Error + Send + Sync>;

/// A secret of a team.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VaultEntry {
    /// The team that owns the secret.
    pub team: TeamName,
    /// The name within that team.
    pub name: String,
}

/// The changes of secrets that the leader makes by itself.
pub trait SecretVault {
    /// Returns the secrets of all teams whose names start with a text.
    fn list(&self, prefix: &str) -> Vec<VaultEntry>;

    /// Stores a value durably, or removes the secret.
    fn write(&self, entry: VaultEntry, value: Option<String>)
    -> LocalBoxFuture<'_, Result<(), VaultFailure>>;
}
