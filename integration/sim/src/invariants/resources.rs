//! The resources that a master offers are always part of the agent's unused resources.

use super::Invariant;
use crate::SimulatedCluster;
use crate::master::MasterHost;

/// Checks the offered resources of every agent.
#[derive(Debug, Default)]
pub struct ResourceLimits;

impl Invariant for ResourceLimits {
    fn check(&mut self, cluster: &SimulatedCluster) {
        for agent in cluster.leading_masters().flat_map(MasterHost::agents) {
            // Resources that the agent has lost, such as a failed device, may still be in use.
            let free = agent.total.available_besides(&agent.used);
            assert!(
                free.contains(&agent.offered),
                "{}: {} offered and {} used of {}",
                agent.id,
                agent.offered,
                agent.used,
                agent.total
            );
        }
    }
}
