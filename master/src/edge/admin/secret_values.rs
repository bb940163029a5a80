//! Encrypts secrets for the registry, and decrypts them for the tasks that may use them. Clear values exist
//! only in messages to agents: the master machine never has them.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use access::login::SealingKey;
use access::master_keys::MasterKeys;
use api::secrets::SecretUse;
use bytes::Bytes;
use protocol::limits::MAX_GROUP_BYTES;
use protocol::messages::AgentEvent;
use protocol::validate::Invalid;
use protocol::{Owner, TeamName};
use tokio::sync::watch;

use super::external_secrets::{ExternalSecrets, PREFIX, ResolveError};
use registry::{SealedValue, Secret, SecretId, Secrets};

/// Reason why an open cluster has no secrets.
const OPEN: &str =
    "this cluster is open (--insecure), so that everyone could read its secrets: protect it first";

/// Maximum size of all secrets that the master adds to a message, in bytes. A short description can refer to
/// a secret many times.
const MAX_REVEALED_BYTES: usize = MAX_GROUP_BYTES;

/// Reason why a value cannot be encrypted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SealError {
    #[error("{OPEN}")]
    OpenCluster,
    #[error("the operating system provides no random numbers")]
    NoRandomness,
}

/// Reason why a task cannot get a secret. The framework receives it in a status update.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RevealError {
    #[error("Cannot use the secret '{}': {OPEN}", .0.escape_debug())]
    OpenCluster(String),
    #[error("There is no secret '{}': set it with 'meseta secret set'", .0.escape_debug())]
    Missing(String),
    #[error(
        "There is no secret '{}' for the principal '{principal}' in the team '{team}': set it with 'meseta secret set'",
        name.escape_debug()
    )]
    MissingFor { name: String, principal: String, team: TeamName },
    #[error("The secret '{}' cannot be decrypted: an administrator must set it again", .0.escape_debug())]
    Undecryptable(String),
    #[error("The secrets of the task have more than {MAX_REVEALED_BYTES} bytes together")]
    TooLarge,
    #[error("Cannot use the secret '{}': {cause}", name.escape_debug())]
    External { name: String, cause: ResolveError },
    /// The description of a task reports one of the other reasons, or a value that cannot be a variable.
    #[error("{0}")]
    Task(String),
}

/// The origin of the keys of the secrets.
#[derive(Debug)]
pub(crate) enum SecretKeys {
    Keyring(Arc<MasterKeys>),
    /// The only key of a cluster that exists in memory.
    Fixed(Box<SealingKey>),
}

/// The result of [`SecretUsers::users_of`].
pub type SecretUsersFuture = Pin<Box<dyn Future<Output = Option<Vec<SecretUse>>> + Send>>;

/// The scheduler in a master's process, which has the jobs that use secrets.
pub trait SecretUsers: std::fmt::Debug + Send + Sync {
    /// Returns the active jobs that need a secret, unless the scheduler is not available.
    fn users_of(&self, secret: SecretId) -> SecretUsersFuture;
}

/// The secrets of the registry, and the key for them.
#[derive(Clone, Debug)]
pub(crate) struct SecretValues {
    pub(crate) stored: watch::Receiver<Arc<Secrets>>,
    /// Absent in a master without a scheduler.
    pub(crate) users: Arc<OnceLock<Box<dyn SecretUsers>>>,
    /// Absent in an open cluster.
    keys: Arc<OnceLock<SecretKeys>>,
    pub(crate) external: ExternalSecrets,
}

impl SecretValues {
    pub(crate) fn new(stored: watch::Receiver<Arc<Secrets>>) -> Self {
        Self { stored, users: Arc::default(), keys: Arc::default(), external: ExternalSecrets::default() }
    }

    /// Sets the keys. The first call counts.
    pub(crate) fn set_keys(&self, keys: SecretKeys) {
        // An error means that it was set before.
        let _ = self.keys.set(keys);
    }

    /// Returns the keys of this master, if it has a keyring.
    pub(crate) fn master_keys(&self) -> Option<&Arc<MasterKeys>> {
        match self.keys.get()? {
            SecretKeys::Keyring(keys) => Some(keys),
            SecretKeys::Fixed(_) => None,
        }
    }

    /// Returns the stored secrets, unless the cluster is open.
    pub(crate) fn sealed(&self) -> Option<Arc<Secrets>> {
        self.keys.get().map(|_| self.stored.borrow().clone())
    }

    /// Returns the keys that decrypt. The first one encrypts.
    fn sealing_keys(&self) -> Option<Vec<SealingKey>> {
        Some(match self.keys.get()? {
            SecretKeys::Keyring(keys) => keys.keyring().sealing_keys(),
            SecretKeys::Fixed(key) => vec![(**key).clone()],
        })
    }

    /// Encrypts a value for the registry.
    ///
    /// # Errors
    /// The cluster is open, or the operating system provides no random numbers.
    pub(crate) fn seal(&self, name: &str, value: &[u8]) -> Result<SealedValue, SealError> {
        let keys = self.sealing_keys().unwrap_or_default();
        let sealed = keys.first().ok_or(SealError::OpenCluster)?.seal(name, value);
        sealed.map(SealedValue).ok_or(SealError::NoRandomness)
    }

    /// Reports whether a stored secret has a value, unless its key is lost.
    pub(crate) fn has_value(&self, name: &str, secret: &Secret, value: &[u8]) -> Option<bool> {
        let keys = self.sealing_keys().unwrap_or_default();
        keys.iter().find_map(|key| key.open(name, &secret.value.0)).map(|stored| stored == value)
    }

    /// Returns the active jobs that need a secret, unless the scheduler is not available.
    pub(crate) async fn users_of(&self, secret: SecretId) -> Option<Vec<SecretUse>> {
        match self.users.get() {
            Some(users) => users.users_of(secret).await,
            None => Some(Vec::new()),
        }
    }

    /// Adds the values of all secrets to which the tasks in a message refer.
    ///
    /// # Errors
    /// The reason for the framework: it may not use one of the secrets, there is none with this name, or
    /// its value cannot be a variable.
    pub(crate) fn add_to(&self, event: &mut AgentEvent) -> Result<(), RevealError> {
        let (framework, tasks) = match event {
            AgentEvent::RunTask { framework, task, .. } => (framework, task.containers_mut()),
            AgentEvent::Files { owner, order, .. } => {
                // The executor retains the values of external and of removed secrets, and reports any other missing one.
                for (name, value) in &mut order.files.secrets {
                    *value = self.reveal(name, owner).ok().map(protocol::task_files::SecretBytes);
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        // The machine has checked that the tasks of a group and their executor have one owner.
        let owner = Owner::of(tasks.first().map_or(&[], |task| &task.labels), framework);
        let mut bytes = 0;
        let mut reveal_within_limit = |name: &str| {
            let value = match name.strip_prefix(PREFIX) {
                Some(rest) => {
                    let value = self.external.value(rest, &owner);
                    value.map_err(|cause| RevealError::External { name: name.to_owned(), cause })?
                }
                None => self.reveal(name, &owner)?,
            };
            bytes += value.len();
            if bytes > MAX_REVEALED_BYTES { Err(RevealError::TooLarge) } else { Ok(value) }
        };
        let reveal = &mut |name: &str| reveal_within_limit(name).map_err(|error| Invalid(error.to_string()));
        tasks
            .iter_mut()
            .try_for_each(|task| task.reveal_secrets(reveal))
            .map_err(|invalid| RevealError::Task(invalid.0))
    }

    pub(crate) fn reveal(&self, name: &str, owner: &Owner) -> Result<Bytes, RevealError> {
        let keys = self.sealing_keys().ok_or_else(|| RevealError::OpenCluster(name.to_owned()))?;
        let stored = self.stored.borrow();
        let Some((stored_name, secret)) = stored.find(owner, name) else {
            let name = name.to_owned();
            return Err(match &owner.submitter {
                Some(principal) => {
                    RevealError::MissingFor { name, principal: principal.clone(), team: owner.team.clone() }
                }
                None => RevealError::Missing(name),
            });
        };
        let value = keys.iter().find_map(|key| key.open(stored_name, &secret.value.0));
        value.map(Bytes::from).ok_or_else(|| RevealError::Undecryptable(name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use protocol::{CommandInfo, ExecutorInfo, FrameworkInfo, TaskInfo, UnixTime};

    use super::*;

    #[test]
    fn secrets_are_added_for_their_principals_only() {
        let (publish, stored) = watch::channel(Arc::new(Secrets::default()));
        let values = SecretValues::new(stored);
        assert!(values.seal("db", b"x").unwrap_err().to_string().contains("--insecure"));
        let event = |principal: Option<&str>, secret: &str| {
            let principal = principal.map(ToOwned::to_owned);
            let framework = FrameworkInfo { principal, ..FrameworkInfo::new("f") };
            let executor = ExecutorInfo::new("e", CommandInfo::shell("true").secret_env("PASSWORD", secret));
            let task = TaskInfo::with_executor("t", "S0".into(), "cpus:1".parse().unwrap(), executor.clone());
            AgentEvent::RunTask {
                framework,
                task: protocol::TaskSpec::group(vec![task]),
                launch_executor: true,
            }
        };
        assert!(values.add_to(&mut event(None, "db")).unwrap_err().to_string().contains("--insecure"));
        values.set_keys(SecretKeys::Fixed(Box::new(SealingKey::derive(b"key", "secrets").unwrap())));
        let secret = Secret {
            value: values.seal("db", b"hunter2").unwrap(),
            principals: ["alice".to_owned()].into(),
            version: 1,
            changed: UnixTime(1),
        };
        let misplaced = ("other".to_owned(), secret.clone());
        publish.send_replace(Arc::new(Secrets(BTreeMap::from([("db".to_owned(), secret), misplaced]))));
        for principal in [Some("alice"), None] {
            let mut event = event(principal, "db");
            values.add_to(&mut event).unwrap();
            let AgentEvent::RunTask { task, .. } = &event else { unreachable!() };
            assert_eq!(task.executor().unwrap().command.variables(), Ok(vec![("PASSWORD", "hunter2")]));
            assert!(!format!("{event:?}").contains("hunter2"));
        }
        let mut many = event(None, "db");
        let AgentEvent::RunTask { task, .. } = &mut many else { unreachable!() };
        let executor = task.containers_mut()[0].executor.as_mut().unwrap();
        let variable = executor.command.secrets[0].clone();
        executor.command.secrets = vec![variable; MAX_REVEALED_BYTES / "hunter2".len() + 1];
        assert!(
            values.add_to(&mut many).unwrap_err().to_string().contains("more than 15728640 bytes together")
        );
        for (principal, secret, part) in [
            (Some("bob"), "db", "There is no secret 'db' for the principal 'bob'"),
            (None, "missing", "There is no secret 'missing': "),
            (Some("alice"), "other", "cannot be decrypted"),
        ] {
            let error = values.add_to(&mut event(principal, secret)).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
