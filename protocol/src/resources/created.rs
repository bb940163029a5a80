//! The configured resources of an agent, and the reservations and volumes that operations have created from them.

use std::sync::Arc;

use super::{Disk, Resource, Resources};

/// Returns the part of an agent's resources that operations have created: dynamic reservations and persistent volumes.
pub fn changed(total: &Resources) -> Resources {
    total.filtered(|one| one.is_dynamically_reserved() || one.volume().is_some())
}

/// Replaces a part of the configured resources by the reservations and volumes that operations have created from them.
/// Also returns those for which there is no room.
pub fn combine(configured: Resources, changed: Resources) -> (Resources, Resources) {
    let mut total = configured;
    let mut missing = Resources::new();
    // On a disk that has become smaller, data is more important than reserved space.
    let (volumes, reserved): (Vec<_>, Vec<_>) = changed.into_iter().partition(|one| one.volume().is_some());
    for one in volumes.into_iter().chain(reserved) {
        let original = Resources::from_iter([original(&one)]);
        let one = Resources::from_iter([one]);
        if total.contains(&original) {
            total = total - original + one;
        } else {
            missing += &one;
        }
    }
    (total, missing)
}

/// Returns a resource as it was configured.
fn original(changed: &Resource) -> Resource {
    let mut original = changed.clone();
    while original.is_dynamically_reserved() {
        original.reservations.pop();
    }
    let source = changed.disk.as_ref().and_then(|disk| disk.source.clone());
    original.disk = source.map(|source| Arc::new(Disk { source: Some(source), volume: None }));
    original
}

/// Returns the resources of an agent as they were configured.
pub fn configured(total: &Resources) -> Resources {
    total.iter().filter(|one| !one.revocable).map(original).collect()
}
