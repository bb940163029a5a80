//! The differences between the resources in effect, which are in the description of the agent, and those that
//! the master should offer.

use protocol::resources::created::combine;
use protocol::validate::Invalid;
use protocol::{Resource, ResourceChange, Resources};

use super::volume_changes::is_same_volume;

/// The changes of the resources since the agent started.
#[derive(Clone, Debug, Default)]
pub(crate) struct OfferedResources {
    /// New total resources that take effect as soon as the used resources fit into them.
    pending_total: Option<Resources>,
    /// Whether the total has changed since the agent started: the master may have launched tasks without knowing it.
    total_changed: bool,
    /// The latest estimate of revocable resources. Absent if there have never been any.
    revocable: Option<Resources>,
    /// Reservations and volumes for which the agent has no resources at present. They return with their disk.
    missing: Resources,
}

impl OfferedResources {
    pub(crate) fn pending_total(&self) -> Option<&Resources> {
        self.pending_total.as_ref()
    }

    pub(crate) fn has_changed(&self) -> bool {
        self.total_changed
    }

    pub(crate) fn revocable(&self) -> Option<&Resources> {
        self.revocable.as_ref()
    }

    pub(crate) fn missing(&self) -> &Resources {
        &self.missing
    }

    pub(crate) fn estimate_revocable(&mut self, total: Resources) {
        self.revocable = Some(total);
    }

    /// Records a change that the master has not requested.
    pub(crate) fn mark_changed(&mut self) {
        self.total_changed = true;
    }

    pub(crate) fn propose_total(&mut self, total: Resources) {
        self.pending_total = Some(total);
    }

    /// Removes and returns the pending total, if the used resources fit into it.
    pub(crate) fn take_total_for(&mut self, used: &Resources) -> Option<Resources> {
        self.pending_total.take_if(|total| total.contains(used))
    }

    /// Applies a change to the total in effect and to the pending one. After an error, both are unchanged.
    pub(crate) fn apply(&mut self, change: &ResourceChange, total: &mut Resources) -> Result<(), Invalid> {
        let changed_total = change.apply(total)?;
        let pending = self.pending_total.as_ref().map(|pending| change.apply(pending)).transpose()?;
        *total = changed_total;
        self.pending_total = pending;
        Ok(())
    }

    /// Returns the total resources of the agent for new configured ones. Reservations and volumes without room remain
    /// recorded, and return with their resources.
    pub(crate) fn combine_resources(&mut self, configured: Resources, existing: Resources) -> Resources {
        let (total, missing) = combine(configured, existing + std::mem::take(&mut self.missing));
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
        self.missing = missing;
        total
    }

    /// Checks that new volumes have other IDs than those on missing disks.
    pub(crate) fn check_missing_volumes(&self, volumes: &Resources) -> Result<(), Invalid> {
        let missing = |volume: &&Resource| self.missing.iter().any(|one| is_same_volume(one, volume));
        match volumes.iter().find(missing) {
            Some(volume) => Err(Invalid(format!(
                "the persistent volume {volume} exists on a disk that is missing at present; use another ID"
            ))),
            None => Ok(()),
        }
    }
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
