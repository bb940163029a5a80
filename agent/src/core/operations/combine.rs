//! Combines the resources of the flags with the reservations and volumes that operations have created.

use protocol::resources::created::combine;
use protocol::resources::{Resource, Resources};

use crate::core::state::Agent;

impl Agent {
    /// Returns the total resources of the agent for new configured ones. Reservations and volumes without room remain
    /// recorded, and return with their resources.
    pub(in crate::core) fn combine_resources(
        &mut self,
        configured: Resources,
        existing: Resources,
    ) -> Resources {
        let (total, missing) = combine(configured, existing + std::mem::take(&mut self.operations.missing));
        for volume in missing.iter().filter(|one| one.volume().is_some()) {
            tracing::error!(
                volume = %volume,
                "persistent volume is missing: its disk is not in --resources, or has another size. Its data is kept; restore the disk \
                 and start the agent again"
            );
        }
        let reserved = missing.filtered(|one| one.volume().is_none());
        if !reserved.is_empty() {
            tracing::warn!(reserved = %reserved, "reservations are suspended: --resources has no room for them");
        }
        self.operations.missing = missing;
        total
    }

    /// Checks that new volumes have other IDs than those on missing disks.
    pub(super) fn check_missing_volumes(&self, volumes: &Resources) -> Result<(), String> {
        let missing =
            |volume: &&Resource| self.operations.missing.iter().any(|one| is_same_volume(one, volume));
        match volumes.iter().find(missing) {
            Some(volume) => Err(format!(
                "the persistent volume {volume} exists on a disk that is missing at present; use another ID"
            )),
            None => Ok(()),
        }
    }
}

/// Whether two resources are the same persistent volume, whatever its size. The IDs of a role are unique.
pub(super) fn is_same_volume(a: &Resource, b: &Resource) -> bool {
    let ids = a.volume().zip(b.volume());
    ids.is_some_and(|(a, b)| a.id == b.id) && a.role_name() == b.role_name()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_apply_to_configured_resources_with_room_for_them() {
        for (configured, existing, total, missing) in [
            ("cpus:4;mem:64", "cpus(db, DYNAMIC):1", "cpus:3;cpus(db, DYNAMIC):1;mem:64", ""),
            ("cpus:1;mem:64", "cpus(db, DYNAMIC):2", "cpus:1;mem:64", "cpus(db, DYNAMIC):2"),
            (
                "disk:4",
                "disk(db, DYNAMIC):1;disk(db, DYNAMIC)[a:p]:4",
                "disk(db, DYNAMIC)[a:p]:4",
                "disk(db, DYNAMIC):1",
            ),
            ("disk(db):9", "disk(db)[a:p]:4", "disk(db):5;disk(db)[a:p]:4", ""),
            (
                "disk:9",
                "disk(db, DYNAMIC):1;disk(db, DYNAMIC)[a:p]:4",
                "disk:4;disk(db, DYNAMIC):1;disk(db, DYNAMIC)[a:p]:4",
                "",
            ),
            ("disk:9", "disk(db, DYNAMIC)[MOUNT:/m,a:p]:4", "disk:9", "disk(db, DYNAMIC)[MOUNT:/m,a:p]:4"),
            (
                "disk[MOUNT:/m]:4",
                "disk(db, DYNAMIC)[MOUNT:/m,a:p]:4",
                "disk(db, DYNAMIC)[MOUNT:/m,a:p]:4",
                "",
            ),
        ] {
            let parse = |text: &str| text.parse::<Resources>().unwrap();
            assert_eq!(
                combine(parse(configured), parse(existing)),
                (parse(total), parse(missing)),
                "{existing}"
            );
        }
    }
}
