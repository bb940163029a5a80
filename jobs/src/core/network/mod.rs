//! The leader's part of the network `cluster`. A cluster in which no job has used the network stores and sends nothing.
//!
//! | module | content |
//! |---|---|
//! | `range` | the division of the addresses |
//! | `subnets` | the agents in the network |
//! | `services` | names and virtual addresses |
//! | `admission` | the checks of new versions |
//! | `publication` | the delivery of the directory |

mod admission;
mod publication;
mod range;
mod services;
mod subnets;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use api::job_file::JobId;
use libactor::Time;
use protocol::AgentId;
use protocol::directory::NetworkDirectory;

pub use range::{ClusterRange, InvalidClusterRange};
pub(crate) use services::{full_name, group_of};
pub use subnets::SubnetLease;

use super::Jobs;

/// The state of the network that a new leader derives from the records.
#[derive(Debug, Default)]
pub(super) struct NetworkMemory {
    /// The range that the operator has chosen.
    configured: ClusterRange,
    /// The jobs that use the network, and have not ended.
    users: BTreeSet<JobId>,
    /// The values of the table of virtual addresses.
    taken: BTreeSet<Ipv4Addr>,
    /// Since when each agent with a subnet has not been registered.
    absent: BTreeMap<AgentId, Time>,
    directory: NetworkDirectory,
    /// Whether the agents or the services have changed since the last publication.
    pub(super) is_outdated: bool,
    pub(super) publication: publication::Publication,
}

impl Jobs {
    /// Sets the range of the network. It replaces a stored one as soon as no job uses the network.
    pub fn set_cluster_range(&mut self, range: ClusterRange) {
        self.network.configured = range;
        self.network.is_outdated = true;
        if self.cluster_range() != range {
            tracing::warn!(used = %self.cluster_range(), "--cluster_network applies only after all jobs in that network have ended");
        }
    }

    fn cluster_range(&self) -> ClusterRange {
        let stored = self.tables.subnets.values().next().and_then(|lease| lease.range.try_into().ok());
        stored.unwrap_or(self.network.configured)
    }

    pub(super) fn index_network(&mut self) {
        self.network.taken = self.tables.addresses.values().copied().collect();
        self.network.is_outdated = true;
    }

    /// Brings the directory up to date, and sends it. After a restore, the agents have a newer one than the records.
    pub(super) fn advance_network(&mut self) {
        if self.recovery_hold().is_some() {
            return;
        }
        if std::mem::take(&mut self.network.is_outdated) {
            self.release_addresses();
            if self.network.users.is_empty() && self.cluster_range() != self.network.configured {
                self.tables.subnets.retain(|_| false);
            }
            if self.network.users.is_empty() && self.tables.subnets.is_empty() {
                return;
            }
            self.update_subnets();
            self.network.publication.set(&self.network.directory);
        }
        self.send_directory();
    }

    pub(super) fn check_network(&self) {
        assert_eq!(self.network.taken.len(), self.tables.addresses.len(), "virtual addresses must be unique");
        let subnets: BTreeSet<_> = self.tables.subnets.values().map(|lease| lease.host.subnet).collect();
        assert_eq!(subnets.len(), self.tables.subnets.len(), "subnets must be unique");
    }
}
