//! In a quiet cluster one master leads, and all members have its registry.

use api::masters::MemberRole;

use super::{Invariant, ensure};
use crate::SimulatedCluster;

/// Checks that the masters agree.
#[derive(Debug, Default)]
pub struct MasterAgreement;

impl Invariant for MasterAgreement {
    fn converged(&self, cluster: &SimulatedCluster) -> Result<(), String> {
        let leading: Vec<_> = cluster.leading_masters().map(|master| master.term()).collect();
        ensure!(leading.len() == 1, "not exactly one master leads; terms: {leading:?}");
        ensure!(cluster.operator_is_idle(), "a membership change is in progress");
        let registry = cluster.registry().ok_or("there is no registry")?;
        let newest = cluster.newest_index();
        let replicas: Vec<_> = cluster.replicas().map(|(_, replica)| replica.machine()).collect();
        for id in registry.masters.keys() {
            let replica = replicas.iter().find(|replica| replica.status().id == *id);
            let replica = replica.ok_or_else(|| format!("master {id} does not run"))?;
            let status = replica.status();
            ensure!(replica.applied() == newest, "master {id} has applied {} of {newest}", replica.applied());
            ensure!(*replica.state() == registry, "master {id} has another registry");
            ensure!(
                status.cluster == registry.cluster.map(|cluster| cluster.0) && status.cluster.is_some(),
                "master {id} belongs to another cluster"
            );
            let votes = status.masters.iter().all(|master| master.role != MemberRole::Learner);
            ensure!(
                votes && status.masters.len() == registry.masters.len(),
                "not all masters vote: {:?}",
                status.masters
            );
            ensure!(status.leader.is_some(), "master {id} does not know the leader");
        }
        Ok(())
    }
}
