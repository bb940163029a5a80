//! The input variables that stand for no option.

use anyhow::{Context as _, Result};
use nix::sys::stat::{Mode, umask};

use crate::invocation::variable;

/// A job with `--immediate` has not got its resources in time. Source: Slurm, for the message.
#[derive(Debug, thiserror::Error)]
#[error("Unable to allocate resources: Requested nodes are busy")]
pub struct NodesBusy;

impl NodesBusy {
    /// Returns the status with which the command exits.
    pub fn exit_status() -> u8 {
        status_in("SLURM_EXIT_IMMEDIATE")
    }
}

/// Returns the status with which `sbatch`, `srun` and `salloc` exit after an error of their own.
pub(crate) fn error_status() -> u8 {
    status_in("SLURM_EXIT_ERROR")
}

/// Returns the status in a variable. A failure never gets the status 0.
fn status_in(name: &str) -> u8 {
    variable(name).and_then(|text| text.parse().ok()).filter(|status| *status != 0).unwrap_or(1)
}

/// Gives this process the mask in `SLURM_UMASK`, so that its job or step inherits that.
pub(crate) fn apply_umask() -> Result<()> {
    let Some(text) = variable("SLURM_UMASK").filter(|text| !text.is_empty()) else { return Ok(()) };
    let bits = nix::libc::mode_t::from_str_radix(&text, 8).ok().filter(|bits| *bits <= 0o777);
    let bits = bits.with_context(|| format!("invalid SLURM_UMASK '{text}': expected a mask such as 0027"))?;
    umask(Mode::from_bits_truncate(bits));
    Ok(())
}
