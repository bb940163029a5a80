//! Reads the configuration that an agent passes to its executors: the `MESOS_*` environment variables.

use std::time::Duration;

use libactor::Pid;
use protocol::notation::Span;

use crate::core::SessionConfig;
use crate::limits::{DEFAULT_BACKOFF_MAX, DEFAULT_RECOVERY_TIMEOUT, DEFAULT_SHUTDOWN_GRACE};

/// An error in the environment of an executor.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnvironmentError {
    /// A required variable is missing or empty.
    #[error("{name} is not set; an agent must start this process")]
    Missing {
        /// The name of the variable.
        name: &'static str,
    },
    /// The value of a variable is invalid.
    #[error("invalid value of {name}, '{value}': {reason}")]
    Invalid {
        /// The name of the variable.
        name: &'static str,
        /// The invalid value.
        value: String,
        /// The error of the parser.
        reason: String,
    },
}

impl SessionConfig {
    /// Reads the configuration from the environment of this process.
    ///
    /// # Errors
    /// If a variable is missing or invalid.
    pub fn from_environment(seed: u64) -> Result<Self, EnvironmentError> {
        Self::from_variables(|name| std::env::var(name).ok(), seed)
    }

    /// Reads the configuration with a function that returns the value of a variable.
    ///
    /// # Errors
    /// If a variable is missing or invalid.
    pub fn from_variables(
        variable: impl Fn(&str) -> Option<String>,
        seed: u64,
    ) -> Result<Self, EnvironmentError> {
        let set = |name: &'static str| variable(name).filter(|value| !value.is_empty());
        let required = |name: &'static str| set(name).ok_or(EnvironmentError::Missing { name });
        let duration = |name: &'static str, default: Duration| match set(name) {
            None => Ok(default),
            Some(value) => match value.parse::<Span>() {
                Ok(Span(duration)) => Ok(duration),
                Err(error) => {
                    Err(EnvironmentError::Invalid { name, value: value.clone(), reason: error.to_string() })
                }
            },
        };
        let agent = required("MESOS_SLAVE_PID")?;
        let agent: Pid =
            agent.parse().map_err(|error: libactor::ParsePidError| EnvironmentError::Invalid {
                name: "MESOS_SLAVE_PID",
                value: agent.clone(),
                reason: error.to_string(),
            })?;
        Ok(Self {
            framework_id: required("MESOS_FRAMEWORK_ID")?.into(),
            executor_id: required("MESOS_EXECUTOR_ID")?.into(),
            container_id: required("MESOS_CONTAINER_ID")?.into(),
            agent,
            checkpoint: set("MESOS_CHECKPOINT").is_some_and(|value| value == "1" || value == "true"),
            recovery_timeout: duration("MESOS_RECOVERY_TIMEOUT", DEFAULT_RECOVERY_TIMEOUT)?,
            backoff_max: duration("MESOS_SUBSCRIPTION_BACKOFF_MAX", DEFAULT_BACKOFF_MAX)?,
            shutdown_grace: duration("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", DEFAULT_SHUTDOWN_GRACE)?,
            ip: set("LIBPROCESS_IP").and_then(|ip| ip.parse().ok()),
            token: set("MESOS_EXECUTOR_AUTHENTICATION_TOKEN"),
            sandbox: set("MESOS_SANDBOX").unwrap_or_else(|| ".".to_owned()).into(),
            seed,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(changed: &str, value: &str) -> Result<SessionConfig, EnvironmentError> {
        let variables = [
            ("MESOS_FRAMEWORK_ID", "F"),
            ("MESOS_EXECUTOR_ID", "E"),
            ("MESOS_CONTAINER_ID", "c1"),
            ("MESOS_SLAVE_PID", "slave(1)@10.0.0.9:5051"),
            ("MESOS_CHECKPOINT", "0"),
            ("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", "7secs"),
        ];
        let find = |name: &str| {
            if name == changed {
                Some(value.to_owned())
            } else {
                variables.iter().find(|(other, _)| *other == name).map(|(_, value)| (*value).to_owned())
            }
        };
        SessionConfig::from_variables(find, 1)
    }

    #[test]
    fn the_environment_of_an_executor_is_read() {
        let config = read("", "").unwrap();
        assert_eq!(config.agent.to_string(), "slave(1)@10.0.0.9:5051");
        assert_eq!(config.shutdown_grace, Duration::from_secs(7));
        assert_eq!(config.recovery_timeout, Duration::from_secs(900));
        assert!(!config.checkpoint);
        assert!(read("MESOS_CHECKPOINT", "1").unwrap().checkpoint);
    }

    #[test]
    fn errors_name_the_variable() {
        assert_eq!(
            read("MESOS_CONTAINER_ID", ""),
            Err(EnvironmentError::Missing { name: "MESOS_CONTAINER_ID" })
        );
        for (name, value) in [("MESOS_SLAVE_PID", "nobody"), ("MESOS_RECOVERY_TIMEOUT", "15 apples")] {
            assert!(read(name, value).unwrap_err().to_string().contains(name), "{name}");
        }
    }
}
