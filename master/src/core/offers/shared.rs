//! Shared volumes in offers. Each offer, task and executor has its own copy of a shared volume in the allocator.

use protocol::validate::Invalid;
use protocol::{AgentId, Capability, FrameworkId, Resource, ResourceChange, Resources};

use super::accept::Pool;
use crate::core::Master;
use crate::core::turn::Turn;
use allocator::Allocator;

impl Pool {
    /// Removes the resources of a task or an executor. Shared volumes remain for further tasks.
    pub(super) fn consume(
        &mut self,
        allocator: &mut dyn Allocator,
        framework_id: &FrameworkId,
        resources: &Resources,
    ) {
        let copies = resources.filtered(Resource::is_shared);
        if !copies.is_empty() {
            allocator.add_copies(framework_id, &self.role, &self.agent_id, &copies);
            self.resources += copies;
        }
        self.resources -= resources;
    }
}

impl Master {
    /// Leaves one copy of each shared volume in a pool of several offers.
    pub(super) fn return_extra_copies(
        &mut self,
        turn: &Turn<'_>,
        framework_id: &FrameworkId,
        pool: &mut Pool,
    ) {
        let extra = pool.resources.filtered(Resource::is_shared) - pool.resources.shared();
        if !extra.is_empty() {
            pool.resources -= &extra;
            self.allocator.recover(turn.now, framework_id, &pool.role, &pool.agent_id, &extra, None);
        }
    }

    /// Checks whether a framework can create or destroy the shared volumes of a change.
    ///
    /// # Errors
    /// The reason for the framework. Source of the sentences: Mesos.
    pub(in crate::core) fn validate_shared(
        &self,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        change: &ResourceChange,
    ) -> Result<(), Invalid> {
        let capable =
            self.frameworks.get(framework_id).is_some_and(|one| one.info.can(Capability::SharedResources));
        let is_used =
            |volumes| self.agents.get(agent_id).is_some_and(|agent| share_a_volume(&agent.used, volumes));
        match change {
            ResourceChange::Create { volumes } if !capable && volumes.iter().any(Resource::is_shared) => {
                Err(Invalid(format!(
                    "Create volume operation for '{}' has been attempted by framework '{framework_id}' with no \
                 SHARED_RESOURCES capability",
                    volumes.shared()
                )))
            }
            ResourceChange::Destroy { volumes } if is_used(volumes) => {
                Err(Invalid("Persistent volumes in use".to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Rescinds the offers that have a copy of a shared volume among these resources.
    pub(in crate::core) fn rescind_copies(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        resources: &Resources,
    ) {
        for offer_id in self.agents.get(id).map(|agent| agent.offers.clone()).unwrap_or_default() {
            if self.offers.get(&offer_id).is_some_and(|offer| share_a_volume(&offer.resources, resources)) {
                self.rescind(turn, &offer_id);
            }
        }
    }
}

fn share_a_volume(one: &Resources, other: &Resources) -> bool {
    other.shared().into_iter().any(|volume| one.contains(&volume.into()))
}
