//! The API for frameworks that choose their agents themselves. Not in Mesos.
//!
//! An ordinary Mesos framework waits until the master offers it resources. That does not suit a queue. The master
//! chooses the role that gets an offer by what each role holds now, whereas the queue must choose a job by past use,
//! and only then an agent. Offers also do not show when resources will become free, and seeing the whole cluster
//! would take one offer for each agent.
//!
//! So the scheduler has its own copy of the cluster's state, plans on that copy, and lets the master check each
//! decision. Source: the shared-state scheduling of Omega (Schwarzkopf and others, EuroSys 2013).
//!
//! Any framework can work in this way if it sets `FrameworkInfo::planning`, or the label `meseta.planning=true` in a
//! client for Mesos. The types are here and in `api::cluster`. Such a *planning framework* can do the following:
//!
//! 1. **Follow the cluster.** Each `ClusterUpdate` reports the agents that have changed, the resources that other
//!    frameworks use there, and the settings of the roles.
//! 2. **Launch directly.** An ACCEPT call names `direct:AGENT/ROLE` in place of an offer. The master checks the
//!    quotas, and applies all operations of the call or none. If the framework's copy was outdated, the tasks end
//!    with TASK_DROPPED and a `LaunchConflict`.
//! 3. **Reserve resources.** A REQUEST call lists resources on named agents. Until another list replaces it, the
//!    master offers these resources to no other framework. The framework itself may use them in any role.
//! 4. **Move tasks before a drain.** If a task has `OnDrain::Move` or the label `meseta.movable`, a drain waits until
//!    the framework has replaced and killed that task. The operator can set a time limit for this wait.
//! 5. **Reserve space for a volume without a size limit** (`ClaimKind::Unlimited`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::task::OnDrain;
use crate::{AgentId, Amounts, OfferId, Reason, Role, Source, TaskState, TaskStatus};

/// The start of an ID that names an agent and a role in place of an offer.
const DIRECT_PREFIX: &str = "direct:";
/// The start of such an ID for a launch that counts on lent guarantees.
const LOAN_PREFIX: &str = "loan:";
/// The resources whose unused guarantees the built-in scheduler lends to scavengers.
pub const LENT_RESOURCES: [&str; 4] = ["cpus", "mem", "disk", "gpus"];

/// The source of the resources of a direct launch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirectOffer {
    /// The agent whose unused resources the operations need.
    pub agent_id: AgentId,
    /// The role to which they are allocated.
    pub role: Role,
    /// Whether the launch may take free [`LENT_RESOURCES`] that guarantees need, because the framework can get these back
    /// from its scavengers. Only for the built-in scheduler.
    pub is_loan: bool,
}

impl DirectOffer {
    /// Returns a source that leaves all guarantees free.
    pub fn new(agent_id: AgentId, role: Role) -> Self {
        Self { agent_id, role, is_loan: false }
    }

    /// Returns the ID for an ACCEPT: `direct:AGENT/ROLE`, or `loan:AGENT/ROLE`.
    pub fn id(&self) -> OfferId {
        let prefix = if self.is_loan { LOAN_PREFIX } else { DIRECT_PREFIX };
        format!("{prefix}{}/{}", self.agent_id, self.role).into()
    }

    /// Reads an ID, unless it is that of an ordinary offer.
    pub fn from_id(id: &OfferId) -> Option<Self> {
        let of_loan = id.as_str().strip_prefix(LOAN_PREFIX);
        let (agent_id, role) = of_loan.or(id.as_str().strip_prefix(DIRECT_PREFIX))?.split_once('/')?;
        Some(Self { agent_id: agent_id.into(), role: role.into(), is_loan: of_loan.is_some() })
    }
}

/// The reason why the master has dropped a valid task of a direct launch. The task has reached no agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaunchConflict {
    /// The task's agent is not available, or its resources are not what the framework has assumed.
    Agent,
    /// A quota denies the resources to the role, on whichever agent.
    Role,
    /// Another task of the same call cannot be launched.
    Sibling,
}

impl LaunchConflict {
    /// Returns the conflict that the master reports in a status update.
    pub fn of(status: &TaskStatus) -> Option<Self> {
        if status.source != Source::Master || status.state != TaskState::Dropped {
            return None;
        }
        [Self::Agent, Self::Role, Self::Sibling].into_iter().find(|one| status.reason == Some(one.reason()))
    }

    /// Returns the reason of the status that reports the conflict.
    pub fn reason(self) -> Reason {
        match self {
            Self::Agent => Reason::ResourcesUnknown,
            Self::Role => Reason::TaskUnauthorized,
            Self::Sibling => Reason::TaskGroupInvalid,
        }
    }

    /// Removes everything from a status that a framework would read as a conflict.
    pub fn erase(status: &mut TaskStatus) {
        if Self::of(status).is_some() {
            status.reason = None;
        }
    }
}

/// The master's settings of roles.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RolePolicy {
    /// The master's `--roles`; empty if it accepts all roles.
    pub listed: BTreeSet<Role>,
    /// The weights that an operator has set, in thousandths.
    pub weights: BTreeMap<Role, u64>,
    /// The limits of quotas.
    pub limits: BTreeMap<Role, Amounts>,
    /// The guarantees of quotas. Roles without any are absent.
    pub guarantees: BTreeMap<Role, Amounts>,
    /// The master's `--priorities`.
    pub priorities: BTreeMap<Role, i32>,
    /// The master's `--preemptible_roles`.
    pub preemptible: BTreeSet<Role>,
    /// The master's `--preemption_notice`.
    pub preemption_notice: Option<Duration>,
}

/// Reports whether a task stays on a drained agent. Only a planning framework, which needs a privilege, can ask for that.
pub fn is_resident(framework: &crate::FrameworkInfo, task: &crate::Task) -> bool {
    task.supervision.on_drain == OnDrain::Stay && framework.planning
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::convert::task_status_to_wire;

    #[test]
    fn erased_conflict_reaches_no_client() {
        for conflict in [LaunchConflict::Agent, LaunchConflict::Role, LaunchConflict::Sibling] {
            let mut status = TaskStatus::new("t".into(), TaskState::Dropped, Source::Master);
            status.reason = Some(conflict.reason());
            assert_eq!(LaunchConflict::of(&status), Some(conflict));
            LaunchConflict::erase(&mut status);
            assert_eq!(task_status_to_wire(&status).reason, None);
        }
    }
}
