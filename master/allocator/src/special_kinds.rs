//! The kinds of resources that need a capability of the framework.

use protocol::{Capability, FrameworkInfo, Resource, Resources};

/// Kinds of special resources that a framework accepts, or that an agent has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SpecialResources {
    /// Shared volumes, which need the capability SHARED_RESOURCES.
    pub shared: bool,
    /// Revocable resources, which need the capability REVOCABLE_RESOURCES.
    pub revocable: bool,
    /// Resources with several reservations, which need the capability RESERVATION_REFINEMENT.
    pub refined: bool,
}

impl SpecialResources {
    /// Returns the kinds for which a framework has the capabilities.
    pub fn accepted_by(framework: &FrameworkInfo) -> Self {
        Self {
            shared: framework.can(Capability::SharedResources),
            revocable: framework.can(Capability::RevocableResources),
            refined: framework.can(Capability::ReservationRefinement),
        }
    }

    /// Returns the kinds that occur in some resources.
    pub(super) fn among(resources: &Resources) -> Self {
        Self {
            shared: resources.iter().any(Resource::is_shared),
            revocable: resources.iter().any(|one| one.revocable),
            refined: resources.iter().any(|one| one.reservations.len() > 1),
        }
    }

    pub(super) fn any(self) -> bool {
        self != Self::default()
    }

    /// Whether a framework that accepts these kinds can be offered a resource.
    pub fn allow(self, resource: &Resource) -> bool {
        (self.shared || !resource.is_shared())
            && (self.revocable || !resource.revocable)
            && (self.refined || resource.reservations.len() <= 1)
    }
}
