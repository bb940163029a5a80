//! The interface of the code that operators add to a master.

use std::fmt::Debug;

use serde_json::Value;

/// Reason why a [`Hook`] has failed. The master logs it, and does not show it to users.
pub type HookError = Box<dyn std::error::Error + Send + Sync>;

/// Code that a master calls for launched tasks, removed agents or secrets. `docs/operations/plugins.md` lists the events.
pub trait Hook: Debug + Send + Sync {
    /// Handles an event, and returns its output, or `Null` without one. May block.
    ///
    /// # Errors
    /// The reason of a failure.
    fn call(&self, event: &str, input: &Value) -> Result<Value, HookError>;

    /// Returns whether tasks are refused if this hook cannot review them. Otherwise they start unchanged.
    fn is_required(&self) -> bool {
        false
    }
}
