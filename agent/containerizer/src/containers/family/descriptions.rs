//! Limits the descriptions of a team's nested containers, which the agent retains outside the limits of any task.
//!
//! A container is charged when it is admitted, again when its image and its parent have added their variables, and with its
//! record from its end until it is removed.

use std::sync::atomic::Ordering::Relaxed;

use libactor::message_size;
use libactor::sync::lock;
use protocol::{ContainerId, TeamName};
use serde::Serialize;

use super::relative::Relative;
use super::table::{Family, Relatives};
use crate::containers::records::ContainerRecord;
use crate::interface::ContainerKind;

/// Maximum size of the descriptions of one team, in bytes: enough for about 10,000 ordinary containers. Not in Mesos.
const MAX_TEAM_BYTES: usize = 128 << 20;
/// Memory for a variable besides its text, in bytes.
const VARIABLE_OVERHEAD_BYTES: usize = 96;

/// A team has no room for the description of a further container.
#[derive(Debug, thiserror::Error)]
#[error(
    "the descriptions of the nested containers and sessions of the team '{0}' on this agent would exceed {MAX_TEAM_BYTES} bytes; end and remove some of them, or give them fewer variables"
)]
pub(crate) struct DescriptionsTooLarge(TeamName);

/// Returns the size of a description with these variables, in bytes.
pub(crate) fn cost(description: &impl Serialize, variables: &[(String, String)]) -> usize {
    message_size(description) + variables.len() * VARIABLE_OVERHEAD_BYTES
}

/// Replaces the charge of a container, if its team has room. The master limits executors, and the team `default` has no limit.
pub(super) fn charge(
    all: &Relatives,
    container: &Relative,
    bytes: usize,
) -> Result<(), DescriptionsTooLarge> {
    let team = &container.origin.team;
    if team.is_default() || container.origin.kind == ContainerKind::Executor {
        return Ok(());
    }
    let others = all.values().filter(|one| one.origin.team == *team && one.id != container.id);
    let used: usize = others.map(|one| one.charged_bytes.load(Relaxed)).sum();
    if used + bytes > MAX_TEAM_BYTES {
        return Err(DescriptionsTooLarge(team.clone()));
    }
    container.charged_bytes.store(bytes, Relaxed);
    Ok(())
}

/// Charges a recovered or ended container with its record, which cannot be rejected.
pub(super) fn charge_record(container: &Relative, record: &ContainerRecord) {
    if container.origin.kind != ContainerKind::Executor {
        container.charged_bytes.store(cost(record, &record.heritage.environment), Relaxed);
    }
}

impl Family {
    /// Charges the description of a nested container to its executor, as [`charge`] does.
    pub(crate) fn charge(&self, id: &ContainerId, bytes: usize) -> Result<(), DescriptionsTooLarge> {
        let all = lock(&self.relatives);
        all.get(id).map_or(Ok(()), |container| charge(&all, container, bytes))
    }
}
