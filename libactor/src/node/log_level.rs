//! Temporary changes of the log level, as with glog's `-v` in Mesos.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Node;
use crate::limits::MAX_LOG_LEVEL_CHANGE;
use crate::sync::{read, write};

/// Sets the log level, or restores the initial one with `None`. The error says why the level is invalid.
pub(crate) type LogLevelHook = Arc<dyn Fn(Option<&str>) -> Result<(), String> + Send + Sync>;

/// Reason why the log level was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogLevelError {
    /// The program has not set a hook, see [`Node::set_log_level_hook`].
    #[error("This program cannot change its log level: restart it with another one")]
    Fixed,
    /// The hook has returned this error.
    #[error("{0}")]
    Rejected(String),
    /// The duration is longer than allowed.
    #[error("The log level can be changed for at most {} days", .0.as_secs() / 86_400)]
    TooLong(Duration),
}

impl Node {
    /// Enables changes of the log level. `set` gets the new level (`debug`, `trace`, or the name that a
    /// client has sent), or `None` to restore the initial level. Clients see the errors of `set`.
    pub fn set_log_level_hook(
        &self,
        set: impl Fn(Option<&str>) -> Result<(), String> + Send + Sync + 'static,
    ) {
        *write(&self.0.log_level) = Some(Arc::new(set));
    }

    /// Returns the verbosity in addition to the initial log level: 0 for none, 1 for debug, more for trace.
    pub fn log_level(&self) -> u32 {
        self.0.log_level_now.load(Ordering::Acquire)
    }

    /// Sets the verbosity that [`Node::log_level`] returns, for `duration` of the node's clock.
    ///
    /// # Errors
    /// The level cannot be changed, or not for so long.
    pub fn set_log_level(&self, level: u32, duration: Duration) -> Result<(), LogLevelError> {
        let name = match level {
            0 => None,
            1 => Some("debug"),
            _ => Some("trace"),
        };
        self.change_log_level(level, name, duration)
    }

    /// Sets the log level by a name that the hook knows.
    pub(crate) fn set_log_level_named(&self, name: &str, duration: Duration) -> Result<(), LogLevelError> {
        let level = match name.to_ascii_lowercase().as_str() {
            "debug" => 1,
            "trace" => 2,
            _ => 0,
        };
        self.change_log_level(level, Some(name), duration)
    }

    fn change_log_level(
        &self,
        level: u32,
        name: Option<&str>,
        duration: Duration,
    ) -> Result<(), LogLevelError> {
        let set = read(&self.0.log_level).clone().ok_or(LogLevelError::Fixed)?;
        if duration > MAX_LOG_LEVEL_CHANGE {
            return Err(LogLevelError::TooLong(MAX_LOG_LEVEL_CHANGE));
        }
        set(name).map_err(LogLevelError::Rejected)?;
        self.0.log_level_now.store(level, Ordering::Release);
        let turn = self.0.toggled.fetch_add(1, Ordering::AcqRel) + 1;
        if name.is_none() {
            return Ok(());
        }
        let node = self.clone();
        let sleep = self.clock().sleep(duration);
        self.spawn_task(async move {
            sleep.await;
            if node.0.toggled.load(Ordering::Acquire) != turn {
                return;
            }
            match set(None) {
                Ok(()) => node.0.log_level_now.store(0, Ordering::Release),
                Err(reason) => tracing::warn!("cannot restore the log level: {reason}"),
            }
        });
        Ok(())
    }
}
