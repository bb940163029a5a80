//! Access of containers to device files, beyond those that every process needs. Any isolator can grant it;
//! `cgroups/devices` enforces it.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, OnceLock};

use protocol::ContainerId;

use super::error::IsolationError;
use crate::plan::DeviceRule;

/// The access of a container to the devices that no rule names.
#[derive(Debug)]
pub(crate) enum OtherDevices {
    Denied,
    /// The modes of their files decide, except for the character devices with these major numbers.
    PermittedExcept(BTreeSet<u32>),
}

/// Enforces the access to device files.
pub trait DeviceControl: Send + Sync + 'static {
    /// Permits a container to use these devices, in addition to those of every container, and revokes all
    /// others. The isolator that implements this trait must have prepared or recovered the container before.
    ///
    /// # Errors
    /// The kernel rejects the rules.
    fn grant(&self, container_id: &ContainerId, rules: &[DeviceRule]) -> Result<(), IsolationError>;
}

/// Connects the isolators that grant devices to the one that enforces access. That one is created before
/// them, and prepares, recovers and updates each container before them.
#[derive(Clone, Default)]
pub struct DeviceAccess(Arc<OnceLock<Arc<dyn DeviceControl>>>);

impl DeviceAccess {
    /// Registers the isolator that enforces access. Called once.
    pub fn set_control(&self, control: Arc<dyn DeviceControl>) {
        // Cannot be set already: each context belongs to one agent, which has at most one such isolator.
        let _ = self.0.set(control);
    }

    /// Whether any isolator enforces access.
    pub fn is_enforced(&self) -> bool {
        self.0.get().is_some()
    }

    /// See [`DeviceControl::grant`]. Does nothing if no isolator enforces access.
    ///
    /// # Errors
    /// The kernel rejects the rules.
    pub fn grant(&self, container_id: &ContainerId, rules: &[DeviceRule]) -> Result<(), IsolationError> {
        self.0.get().map_or(Ok(()), |control| control.grant(container_id, rules))
    }
}

impl fmt::Debug for DeviceAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DeviceAccess").field(&self.is_enforced()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_has_the_format_of_the_kernel() {
        let rule = DeviceRule { block: false, major: 195, minor: Some(3) };
        assert_eq!(rule.to_string(), "c 195:3 rwm");
        assert_eq!(DeviceRule { block: true, minor: None, ..rule }.to_string(), "b 195:* rwm");
    }
}
