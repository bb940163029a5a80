//! Executors: the processes that run tasks on an agent.

use std::time::Duration;

use crate::invalid::Invalid;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    Carried, CarriedSecrets, CommandInfo, ExecutorId, FrameworkId, Label, MissingSecret, Resources, wire,
};

/// A custom executor, as its framework describes it. Source: Mesos `ExecutorInfo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutorInfo {
    /// The ID, unique within the framework on one agent. Tasks that use a running executor must describe it
    /// identically.
    pub executor_id: ExecutorId,
    /// The framework of the executor. Schedulers may leave it out: the master sets it.
    pub framework_id: Option<FrameworkId>,
    /// The command that starts the executor.
    pub command: CommandInfo,
    /// The resources of the executor itself, in addition to those of its tasks.
    pub resources: Resources,
    /// A name for display.
    pub name: Option<String>,
    /// Arbitrary data for the executor.
    pub data: Bytes,
    /// Time between a request to shut down and the kill. The default is the agent's
    /// `--executor_shutdown_grace_period`.
    pub shutdown_grace_period: Option<Duration>,
    /// Labels for other tools. Meseta does not interpret them.
    pub labels: Vec<Label>,
    /// The type, container, discovery and source of the executor. [`ExecutorInfo::set_details`] sets fields with secrets.
    pub details: Option<Carried<wire::v1::ExecutorInfo>>,
    /// The values of the secrets in `details`.
    pub details_secrets: CarriedSecrets,
}

impl ExecutorInfo {
    /// Creates an executor with an ID and a command.
    pub fn new(executor_id: impl Into<ExecutorId>, command: CommandInfo) -> Self {
        Self {
            executor_id: executor_id.into(),
            framework_id: None,
            command,
            resources: Resources::default(),
            name: None,
            data: Bytes::new(),
            shutdown_grace_period: None,
            labels: Vec::new(),
            details: None,
            details_secrets: CarriedSecrets::default(),
        }
    }

    /// Checks that the values of all secrets are available.
    ///
    /// # Errors
    /// The value of a secret is missing.
    pub fn check_secret_values(&self) -> Result<(), MissingSecret> {
        self.command.check_secret_values()?;
        self.details_secrets.check(self.details.as_ref())
    }

    /// Adds the values of the secrets of the cluster, which `reveal` returns for their names.
    ///
    /// # Errors
    /// Those of `reveal`, or a variable refers to a secret that is not a text.
    pub fn reveal_secrets(
        &mut self,
        reveal: &mut impl FnMut(&str) -> Result<Bytes, Invalid>,
    ) -> Result<(), Invalid> {
        self.command.reveal_secrets(reveal)?;
        self.details_secrets.reveal(self.details.as_ref(), reveal)
    }

    /// Removes the values of secrets, for records.
    pub fn remove_secret_values(&mut self) {
        self.command.remove_secret_values();
        self.details_secrets.remove();
    }

    /// Sets the type, container, discovery and source of the executor. Their secrets are stored apart.
    pub fn set_details(&mut self, fields: wire::v1::ExecutorInfo) {
        (self.details, self.details_secrets) = CarriedSecrets::split(fields);
    }

    /// Returns the type, container, discovery and source of the executor, with the values of secrets that are available.
    pub fn details(&self) -> wire::v1::ExecutorInfo {
        self.details_secrets.join(self.details.as_ref())
    }
}
