//! Permissions for changes of resources.

use super::{AccessPolicy, Action, ActionKind, Decision, Level, Subject, decide};
use protocol::{Resource, ResourceChange, Role};

/// Returns the decision that prohibits a change, if there is one. Reservations and volumes are created for a role, and removed
/// from the principal that has created them. Source: Mesos. They belong to the team that has the role.
pub fn prohibition(policy: &AccessPolicy, subject: &Subject, change: &ResourceChange) -> Option<Decision> {
    let (kind, resources): (_, Vec<&Resource>) = match change {
        ResourceChange::Reserve { resources } => (ActionKind::ReserveResources, resources.iter().collect()),
        ResourceChange::Unreserve { resources } => {
            (ActionKind::UnreserveResources, resources.iter().collect())
        }
        ResourceChange::Create { volumes } => (ActionKind::CreateVolume, volumes.iter().collect()),
        ResourceChange::Destroy { volumes } => (ActionKind::DestroyVolume, volumes.iter().collect()),
        ResourceChange::Grow { volume, .. } | ResourceChange::Shrink { volume, .. } => {
            (ActionKind::ResizeVolume, vec![volume])
        }
    };
    let decide_about = |resource: &&Resource| {
        let object = match kind {
            ActionKind::UnreserveResources => {
                resource.reservations.last().and_then(|last| last.principal.as_deref())
            }
            ActionKind::DestroyVolume => resource.volume().and_then(|volume| volume.principal.as_deref()),
            _ => Some(resource.role_name()),
        };
        let team = policy.directory.team_of_role(&Role::from(resource.role_name()));
        let decision = decide(policy, subject, &Action { kind, object, team: Some(&team) });
        // A reservation outlasts its framework, and neither fair share nor preemption takes it back.
        if decision.allowed && kind == ActionKind::ReserveResources && subject.level < Some(Level::Operator) {
            return decide(policy, subject, &Action::all(ActionKind::HoldReservations).in_team(&team));
        }
        decision
    };
    let about_all = resources.is_empty().then(|| decide(policy, subject, &Action::all(kind)));
    resources.iter().map(decide_about).chain(about_all).find(|decision| !decision.allowed)
}
