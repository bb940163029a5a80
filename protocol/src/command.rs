//! Commands: what tasks and executors run.

use crate::invalid::Invalid;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::secret::{MissingSecret, SecretText, SecretVariable};

/// A command with its environment, user and files. Source: Mesos `CommandInfo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandInfo {
    /// The program or shell command to run.
    pub command: Command,
    /// Variables in addition to those of the agent (`MESOS_*`, `PATH`). The last value of a variable applies.
    pub environment: Environment,
    /// Variables with secret values. They override the others.
    #[serde(default)]
    pub secrets: Vec<SecretVariable>,
    /// Files to download into the sandbox before the command starts, in this order.
    pub uris: Vec<Uri>,
    /// The user that runs the command. The default is the framework's user.
    pub user: Option<String>,
}

/// A shell command or a program with arguments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// A command for `/bin/sh -c`.
    Shell(String),
    /// A program. Unlike in most APIs, `arguments` include `argv[0]`, as in Mesos.
    Argv {
        /// The program, which is searched in `PATH` unless it contains a slash.
        path: String,
        /// The argument vector. If it is empty, `argv[0]` is `path`.
        arguments: Vec<String>,
    },
}

/// Environment variables as name and value, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Environment(pub Vec<(String, String)>);

/// A file to download into the sandbox. Source: Mesos `CommandInfo.URI`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uri {
    /// The URI of the file.
    pub value: String,
    /// Whether to make the file executable. Executable files are never extracted.
    pub executable: bool,
    /// Whether to extract the file if it is an archive of a known format.
    pub extract: bool,
    /// Whether the agent may take the file from its fetcher cache.
    pub cache: bool,
    /// The path of the file in the sandbox. The default is the last component of the URI.
    pub output_file: Option<String>,
}

impl Uri {
    /// The start of a URI that contains its file, which follows in base64.
    pub const INLINE_PREFIX: &str = "data:;base64,";
}

impl CommandInfo {
    /// Creates a shell command without environment, files and user.
    pub fn shell(text: impl Into<String>) -> Self {
        Self {
            command: Command::Shell(text.into()),
            environment: Environment::default(),
            secrets: Vec::new(),
            uris: Vec::new(),
            user: None,
        }
    }

    /// Creates a command that runs a program. `arguments` include `argv[0]`.
    pub fn argv<S: Into<String>>(path: impl Into<String>, arguments: impl IntoIterator<Item = S>) -> Self {
        let arguments = arguments.into_iter().map(Into::into).collect();
        Self { command: Command::Argv { path: path.into(), arguments }, ..Self::shell("") }
    }

    /// Adds an environment variable.
    #[must_use]
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.environment.0.push((name.into(), value.into()));
        self
    }

    /// Adds an environment variable with the value of a secret of the cluster.
    #[must_use]
    pub fn secret_env(mut self, name: impl Into<String>, secret: impl Into<String>) -> Self {
        let reference = Some(secret.into());
        self.secrets.push(SecretVariable { name: name.into(), reference, value: None });
        self
    }

    /// Returns the names and values of all variables, for the process that runs the command.
    ///
    /// # Errors
    /// The value of a secret is not available.
    pub fn variables(&self) -> Result<Vec<(&str, &str)>, MissingSecret> {
        self.check_secret_values()?;
        let plain = self.environment.0.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let secret = self.secrets.iter();
        let secret =
            secret.filter_map(|variable| Some((variable.name.as_str(), variable.value.as_ref()?.reveal())));
        Ok(plain.chain(secret).collect())
    }

    /// Checks that the values of all secrets are available.
    ///
    /// # Errors
    /// The value of a secret is missing.
    pub fn check_secret_values(&self) -> Result<(), MissingSecret> {
        let missing = self.secrets.iter().find(|variable| variable.value.is_none());
        let place = |name: &str| format!("the environment variable '{name}'");
        missing.map_or(Ok(()), |variable| Err(MissingSecret(place(&variable.name))))
    }

    /// Adds the values of the secrets of the cluster, which `reveal` returns for their names.
    ///
    /// # Errors
    /// Those of `reveal`, or a variable refers to a secret that is not a text.
    pub fn reveal_secrets(
        &mut self,
        reveal: &mut impl FnMut(&str) -> Result<Bytes, Invalid>,
    ) -> Result<(), Invalid> {
        for variable in &mut self.secrets {
            if let Some(name) = &variable.reference {
                variable.value = Some(SecretText::for_variable(name, &reveal(name)?)?);
            }
        }
        Ok(())
    }

    /// Removes the values of secrets, for records and pages.
    pub fn remove_secret_values(&mut self) {
        self.secrets.iter_mut().for_each(|variable| variable.value = None);
    }
}
