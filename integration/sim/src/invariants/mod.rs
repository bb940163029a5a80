//! Invariants of a simulated cluster, one file each.
//!
//! | file | invariant |
//! |---|---|
//! | `resources.rs` | offered and used resources never exceed the total of an agent |
//! | `offers.rs` | an offer is used at most once, and tasks run only on offered resources |
//! | `states.rs` | task states change legally, and terminal states are final |
//! | `updates.rs` | each update reaches its framework at least once, and the updates of a task in order |
//! | `outcomes.rs` | a task terminates as its executor has reported, once the agent has acknowledged the report |
//! | `views.rs` | in a quiet cluster, frameworks, masters, agents and processes agree |
//! | `leadership.rs` | each term has at most one leader |
//! | `registry_history.rs` | replicas that have applied the same log index have equal registries |
//! | `durability.rs` | acknowledged changes are in the registry of every later leader |
//! | `draining.rs` | a drained agent receives no tasks, and has none in the end |
//! | `masters.rs` | in a quiet cluster, one master leads and all members have its registry |
//! | `task_losses.rs` | a task ends only for one of the causes in `loss_causes.rs` |
//! | `agent_losses.rs` | an agent becomes unreachable only if it was silent for long enough, or has not returned in time |
//! | `failovers.rs` | the leader changes, and frameworks are removed, only for a reason |
//! | `demand.rs` | offers go to frameworks that want them, and free resources are offered |
//! | `resource_changes.rs` | an agent has exactly the reservations and volumes of its finished operations |
//! | `quotas.rs` | acknowledged quotas survive their leader, and no offer exceeds a limit |
//! | `job_files.rs` | what runs is what the job files ask for |
//! | `service_kinds.rs` | services follow their load, their secrets, the agents, their migrations and their limits for restarts |
//! | `team_borders.rs` | nothing crosses between teams, and the work of honest teams runs |
//! | `kills.rs` | a kill that has reached the leader ends its task |
//!
//! Deposed masters must be ignored: the hosts of agents and frameworks check this, and so does `offers.rs`.
//! Where possible, the invariants are checked against sent and delivered messages, so that they do not repeat
//! the errors of a machine.
//!
//! An invariant that tolerates a loss names an [`Excuse`](super::history::Excuse), and the tests print how often each
//! was used. An excuse must end with its cause, and must rest on a fault that the simulation has injected, never on
//! the reason that a machine reports.

mod agent_losses;
mod demand;
mod draining;
mod durability;
mod failovers;
mod job_files;
mod kills;
mod launch_log;
mod leadership;
mod loss_causes;
mod masters;
mod offers;
mod outcomes;
mod quotas;
mod registry_history;
mod resource_changes;
mod resources;
mod service_kinds;
mod states;
mod task_losses;
mod team_borders;
mod updates;
mod views;

use libactor::Time;
use libactor::sim::SimEvent;

use super::{Message, SimulatedCluster};

pub use agent_losses::AgentLosses;
pub use demand::OfferDemand;
pub use draining::Draining;
pub use durability::RegistryDurability;
pub use failovers::Failovers;
pub use job_files::JobFiles;
pub use kills::Kills;
pub use leadership::OneLeaderPerTerm;
pub use masters::MasterAgreement;
pub use offers::OfferUse;
pub use outcomes::TaskOutcomes;
pub use quotas::{QuotaDurability, check_quota_limits};
pub use registry_history::RegistryHistory;
pub use resource_changes::ResourceChanges;
pub use resources::ResourceLimits;
pub use service_kinds::ServiceKinds;
pub use states::TaskStates;
pub use task_losses::TaskLosses;
pub use team_borders::TeamBorders;
pub use updates::StatusUpdates;
pub use views::ConsistentViews;

/// A property of a simulated cluster. Checks panic if it is violated.
pub trait Invariant {
    /// Handles an event of the simulation.
    fn observe(&mut self, _now: Time, _event: &SimEvent<'_, Message>) {}

    /// Returns how often noteworthy events have occurred.
    fn counters(&self) -> Vec<(&'static str, u64)> {
        Vec::new()
    }

    /// Checks the whole cluster between events.
    fn check(&mut self, _cluster: &SimulatedCluster) {}

    /// Checks the whole cluster when there are no more faults.
    ///
    /// # Errors
    /// The reason why the cluster has not converged yet. It must converge within a limited time.
    fn converged(&self, _cluster: &SimulatedCluster) -> Result<(), String> {
        Ok(())
    }
}

/// Returns an error with this text unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($text:tt)+) => {
        if !$condition {
            return Err(format!($($text)+));
        }
    };
}
use ensure;
