//! Removes the parts of the networks that all agents of a host share.

use super::{bridge, cluster, forwarding};
use crate::host::context::{During, StepError};

/// Removes the bridges and the file of locks, and restores forwarding, as far as nothing else uses them. Needs root.
///
/// # Errors
/// A part remains, and another call removes it.
pub fn remove_shared_parts() -> Result<(), StepError> {
    bridge::remove_unused().during("cannot remove the bridges")?;
    forwarding::release().during("cannot switch forwarding off")?;
    cluster::remove_subnet_locks().during("cannot remove the locks of the subnets")
}
