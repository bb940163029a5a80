//! Permissions for changes of resources.

use super::{AccessPolicy, Action, ActionKind, Decision, Subject, decide};
use protocol::{Resource, ResourceChange};

/// Returns the decision that prohibits a change, if there is one. Reservations and volumes are created for a role, and removed
/// from the principal that has created them. Source: Mesos.
pub fn prohibition(policy: &AccessPolicy, subject: &Subject, change: &ResourceChange) -> Option<Decision> {
    let reserver = |one: &Resource| one.reservations.last().and_then(|innermost| innermost.principal.clone());
    let creator = |one: &Resource| one.volume().and_then(|volume| volume.principal.clone());
    let role = |one: &Resource| Some(one.role_name().to_owned());
    let mut objects: Vec<Option<String>> = match change {
        ResourceChange::Reserve { resources } => resources.iter().map(role).collect(),
        ResourceChange::Unreserve { resources } => resources.iter().map(reserver).collect(),
        ResourceChange::Create { volumes } => volumes.iter().map(role).collect(),
        ResourceChange::Destroy { volumes } => volumes.iter().map(creator).collect(),
        ResourceChange::Grow { volume, .. } | ResourceChange::Shrink { volume, .. } => vec![role(volume)],
    };
    if objects.is_empty() {
        objects.push(None);
    }
    let kind = match change {
        ResourceChange::Reserve { .. } => ActionKind::ReserveResources,
        ResourceChange::Unreserve { .. } => ActionKind::UnreserveResources,
        ResourceChange::Create { .. } => ActionKind::CreateVolume,
        ResourceChange::Destroy { .. } => ActionKind::DestroyVolume,
        ResourceChange::Grow { .. } | ResourceChange::Shrink { .. } => ActionKind::ResizeVolume,
    };
    let decisions = objects
        .iter()
        .map(|object| decide(policy, subject, &Action { kind, object: object.as_deref(), team: None }));
    decisions.into_iter().find(|decision| !decision.allowed)
}
