//! The names of accounts.

use anyhow::Result;
use protocol::TeamName;

use crate::invocation::variable;

/// Returns the team of an account. Slurm ignores the case of accounts, and only a personal team can have capitals.
pub(crate) fn parse(name: &str) -> Result<TeamName> {
    let shared: TeamName = name.to_ascii_lowercase().parse()?;
    let is_personal = !shared.suits_shared_team()
        || ["USER", "SLURM_JOB_ACCOUNT"].into_iter().any(|own| variable(own).as_deref() == Some(name));
    Ok(if is_personal { name.parse()? } else { shared })
}
