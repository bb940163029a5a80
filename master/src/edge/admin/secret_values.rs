//! Encrypts secrets for the registry, and decrypts them for the tasks that may use them. Clear values exist
//! only in messages to agents: the master machine never has them.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use access::AccessState;
use access::keyring::KeyError;
use access::login::SealingKey;
use access::master_keys::MasterKeys;
use access::record_keys::RecordKeys;
use api::secrets::SecretUse;
use bytes::Bytes;
use protocol::limits::{MAX_GROUP_BYTES, MAX_TASK_BYTES};
use protocol::messages::AgentEvent;
use protocol::validate::Invalid;
use protocol::{Owner, TaskInfo, TeamName};
use tokio::sync::watch;

use super::external_secrets::{ExternalSecrets, PREFIX, ResolveError};
use super::secret_budgets::AgentBudget;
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
    #[error("The secrets of the task have more than {0} bytes together")]
    TooLarge(usize),
    /// The only reason that passes with time.
    #[error("The tasks of the team receive too many bytes of secrets at present: launch the task again")]
    OverBudget,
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
    pub(crate) fn sealing_keys(&self) -> Option<Vec<SealingKey>> {
        Some(match self.keys.get()? {
            SecretKeys::Keyring(keys) => keys.keyring().sealing_keys(),
            SecretKeys::Fixed(key) => vec![(**key).clone()],
        })
    }

    /// Returns the keys of the private records, after adopting those of a state of the registry.
    ///
    /// # Errors
    /// The registry has newer keys, which this master cannot write to its disk.
    pub(crate) fn record_keys(&self, access: &AccessState) -> Result<RecordKeys, KeyError> {
        if let Some(keys) = self.master_keys()
            && access.keys.generation > keys.keyring().history.generation
        {
            keys.follow(access)?;
        }
        Ok(RecordKeys(self.sealing_keys().unwrap_or_default()))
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

    /// Adds the values of all secrets to which the tasks in a message refer. Without a budget, teams have no limits.
    ///
    /// # Errors
    /// The reason for the framework: it may not use one of the secrets, there is none with this name, its
    /// value cannot be a variable, or the team has used its budget.
    pub(crate) fn add_to(
        &self,
        event: &mut AgentEvent,
        budget: Option<AgentBudget<'_>>,
    ) -> Result<(), RevealError> {
        let owner = match event {
            AgentEvent::RunTask { framework, task, .. } => {
                // The machine has checked that the tasks of a group and their executor have one owner.
                Owner::of(task.containers().first().map_or(&[], |task| &task.labels), framework)
            }
            AgentEvent::Files { owner, .. } => owner.clone(),
            _ => return Ok(()),
        };
        let budget = budget.filter(|_| !owner.team.is_default());
        let mut secrets = MessageSecrets {
            source: self,
            owner: &owner,
            has_budget: budget.as_ref().is_none_or(|budget| budget.has_room(&owner.team)),
            max_container_bytes: if budget.is_some() { MAX_TASK_BYTES } else { MAX_REVEALED_BYTES },
            values: BTreeMap::new(),
            bytes: 0,
        };
        let result = secrets.add_to(event);
        // A rejected message has caused the same work.
        if let Some(budget) = budget.filter(|_| secrets.bytes > 0) {
            budget.charge(&owner.team, secrets.bytes);
        }
        result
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

/// The secrets of one message. Decrypts each of them once, and counts each reference.
struct MessageSecrets<'a> {
    source: &'a SecretValues,
    owner: &'a Owner,
    has_budget: bool,
    max_container_bytes: usize,
    values: BTreeMap<String, Bytes>,
    bytes: usize,
}

impl MessageSecrets<'_> {
    fn add_to(&mut self, event: &mut AgentEvent) -> Result<(), RevealError> {
        match event {
            AgentEvent::RunTask { task, .. } => {
                task.containers_mut().iter_mut().try_for_each(|task| self.add_to_container(task))
            }
            AgentEvent::Files { order, .. } if !order.files.secrets.is_empty() => {
                if !self.has_budget {
                    return Err(RevealError::OverBudget);
                }
                // The executor retains the values of external and of removed secrets, and reports any other missing one.
                for (name, value) in &mut order.files.secrets {
                    let revealed = self.source.reveal(name, self.owner).ok();
                    self.bytes += revealed.as_ref().map_or(0, Bytes::len);
                    *value = revealed.map(protocol::task_files::SecretBytes);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn add_to_container(&mut self, task: &mut TaskInfo) -> Result<(), RevealError> {
        let before = self.bytes;
        let mut reveal = |name: &str| self.value(name, before).map_err(|error| Invalid(error.to_string()));
        let result = task.reveal_secrets(&mut reveal);
        // Without a budget, the first reference fails.
        result.map_err(
            |invalid| if self.has_budget { RevealError::Task(invalid.0) } else { RevealError::OverBudget },
        )
    }

    /// Returns the value for a reference. `before` is the size of the secrets of the previous containers.
    fn value(&mut self, name: &str, before: usize) -> Result<Bytes, RevealError> {
        if !self.has_budget {
            return Err(RevealError::OverBudget);
        }
        if !self.values.contains_key(name) {
            let value = match name.strip_prefix(PREFIX) {
                Some(rest) => {
                    let value = self.source.external.value(rest, self.owner);
                    value.map_err(|cause| RevealError::External { name: name.to_owned(), cause })?
                }
                None => self.source.reveal(name, self.owner)?,
            };
            self.values.insert(name.to_owned(), value);
        }
        let value = self.values[name].clone();
        self.bytes += value.len();
        if self.bytes - before > self.max_container_bytes {
            return Err(RevealError::TooLarge(self.max_container_bytes));
        }
        if self.bytes > MAX_REVEALED_BYTES {
            return Err(RevealError::TooLarge(MAX_REVEALED_BYTES));
        }
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use libactor::Time;
    use protocol::{CommandInfo, ExecutorInfo, FrameworkInfo, UnixTime};

    use super::super::secret_budgets::SecretBudgets;
    use super::*;

    /// A master whose teams `red` and `blue` have the secrets `large` and `small`.
    struct Launches {
        values: SecretValues,
        budgets: SecretBudgets,
        now: Time,
    }

    impl Launches {
        fn new() -> Self {
            let (publish, stored) = watch::channel(Arc::default());
            let values = SecretValues::new(stored);
            values.set_keys(SecretKeys::Fixed(Box::new(SealingKey::derive(b"key", "secrets").unwrap())));
            let secret = |(name, bytes): (&str, usize)| {
                let value = values.seal(name, &vec![b'x'; bytes]).unwrap();
                let principals = ["red", "blue"].map(str::to_owned).into();
                (name.to_owned(), Secret { value, principals, version: 1, changed: UnixTime(1) })
            };
            let secrets = [("large", 64 << 10), ("small", 2 << 10)].map(secret);
            publish.send_replace(Arc::new(Secrets(secrets.into())));
            Self { values, budgets: SecretBudgets::default(), now: Time::default() }
        }

        fn launch(
            &mut self,
            team: &str,
            agent: u16,
            secret: &str,
            references: usize,
        ) -> Result<(), RevealError> {
            let framework = FrameworkInfo { principal: Some(team.to_owned()), ..FrameworkInfo::new("f") };
            let mut command = CommandInfo::shell("true").secret_env("X", secret);
            command.secrets = vec![command.secrets[0].clone(); references];
            let executor = ExecutorInfo::new("e", command);
            let task = TaskInfo::with_executor("t", "S0".into(), "cpus:1".parse().unwrap(), executor);
            let mut event = AgentEvent::RunTask { framework, task: task.into(), launch_executor: true };
            let agent = format!("agent@10.0.0.1:{}", 5051 + agent).parse().unwrap();
            self.values.add_to(&mut event, Some(self.budgets.of_agent(&agent, self.now)))
        }
    }

    #[test]
    fn rejected_references_use_up_the_budget_of_their_team_only() {
        let mut launches = Launches::new();
        let error = launches.launch("red", 0, "large", 240).unwrap_err().to_string();
        assert!(error.contains("more than 1048576 bytes together"), "{error}");
        let is_decrypted = |agent: &u16| {
            !matches!(launches.launch("red", *agent, "large", 240), Err(RevealError::OverBudget))
        };
        assert_eq!((1..1000).filter(is_decrypted).count(), 240);
        launches.launch("red", 0, "large", 0).unwrap();
        launches.launch("blue", 0, "large", 16).unwrap();
        launches.now = launches.now + Duration::from_secs(1);
        launches.launch("red", 0, "large", 16).unwrap();
    }

    #[test]
    fn secrets_of_one_team_cannot_fill_the_queue_to_an_agent() {
        let mut launches = Launches::new();
        assert_eq!((0..100).filter(|_| launches.launch("red", 0, "large", 16).is_ok()).count(), 16);
        launches.launch("red", 1, "large", 16).unwrap();
    }

    #[test]
    fn large_array_with_ordinary_secrets_is_launched_at_once() {
        let mut launches = Launches::new();
        for task in 0..10_000 {
            launches.launch("red", task % 10, "small", 4).unwrap();
        }
    }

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
        assert!(values.add_to(&mut event(None, "db"), None).unwrap_err().to_string().contains("--insecure"));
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
            values.add_to(&mut event, None).unwrap();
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
            values
                .add_to(&mut many, None)
                .unwrap_err()
                .to_string()
                .contains("more than 15728640 bytes together")
        );
        for (principal, secret, part) in [
            (Some("bob"), "db", "There is no secret 'db' for the principal 'bob'"),
            (None, "missing", "There is no secret 'missing': "),
            (Some("alice"), "other", "cannot be decrypted"),
        ] {
            let error = values.add_to(&mut event(principal, secret), None).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
