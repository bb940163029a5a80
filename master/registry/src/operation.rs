//! Changes of the registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::{AgentId, AgentInfo, FrameworkId, FrameworkInfo, Role, UnixTime};

use super::access::AccessChange;
use super::member::{ClusterId, DiskId, LeaderInfo, MemberId};
use super::{AgentNode, DataFormat, Drain, MachineId, MaintenanceWindow, Quota, StoreWrite};

/// A change of the registry, as a value that can be replicated.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize)]
pub enum Operation {
    /// Admits a new agent. `agent.id` is the ID that the master assigned.
    AdmitAgent {
        agent: Arc<AgentInfo>,
        node: Option<AgentNode>,
    },
    /// Updates the description of an admitted agent. Without `node`, the known one stays.
    UpdateAgent {
        agent: Arc<AgentInfo>,
        node: Option<AgentNode>,
    },
    MarkAgentUnreachable {
        agent_id: AgentId,
        since: UnixTime,
    },
    /// Admits an agent that has returned, with its current description. Without `node`, the known one stays.
    MarkAgentReachable {
        agent: Arc<AgentInfo>,
        node: Option<AgentNode>,
    },
    /// Removes an agent that has left for good.
    RemoveAgent {
        agent_id: AgentId,
    },
    /// Records an operator's decision that an agent is gone: the master rejects agents with this ID from then
    /// on.
    MarkAgentGone {
        agent_id: AgentId,
        since: UnixTime,
    },
    /// Stops offering the resources of an agent.
    DeactivateAgent {
        agent_id: AgentId,
    },
    /// Clears the operator settings of an agent.
    ReactivateAgent {
        agent_id: AgentId,
    },
    /// Deactivates an agent and starts to drain it.
    DrainAgent {
        agent_id: AgentId,
        drain: Drain,
    },
    /// Records that no tasks are left on an agent that drains.
    MarkAgentDrained {
        agent_id: AgentId,
    },
    /// Drops records of agents that have been away for long.
    Prune {
        unreachable: Vec<AgentId>,
        gone: Vec<AgentId>,
    },
    /// Records a subscription, or a new description of a subscribed framework. `framework.id` is set.
    SubscribeFramework {
        framework: Arc<FrameworkInfo>,
        at: UnixTime,
    },
    /// Records that the scheduler of a framework has disconnected: its failover timeout runs from then on.
    DisconnectFramework {
        framework_id: FrameworkId,
        since: UnixTime,
    },
    RemoveFramework {
        framework_id: FrameworkId,
        at: UnixTime,
    },
    /// Sets weights of roles in thousandths. Other roles keep theirs.
    UpdateWeights {
        weights: BTreeMap<Role, u64>,
    },
    /// Sets quotas of roles. An empty quota removes the role's; other roles keep theirs.
    UpdateQuotas {
        quotas: BTreeMap<Role, Quota>,
    },
    /// Replaces the maintenance schedule.
    UpdateSchedule {
        windows: Vec<MaintenanceWindow>,
    },
    /// Records that machines are down for maintenance.
    StartMaintenance {
        machines: Vec<MachineId>,
    },
    /// Records that machines are up again, and removes them from the schedule.
    StopMaintenance {
        machines: Vec<MachineId>,
    },
    /// Gives the cluster its ID, once.
    FoundCluster {
        cluster: ClusterId,
    },
    /// Records the master that leads from this term on. All further operations have the format of its release.
    StartTerm {
        leader: LeaderInfo,
        format: DataFormat,
    },
    /// Adds a master. Committed together with the change of Raft's membership. `address` is `host:port`.
    AddMaster {
        id: MemberId,
        address: String,
    },
    /// Removes a master. Committed together with the change of Raft's membership.
    RemoveMaster {
        id: MemberId,
    },
    /// Replaces a master; both may have the same ID. Committed together with the change of Raft's membership.
    ReplaceMaster {
        old: MemberId,
        new: MemberId,
        address: String,
    },
    /// Records the disk of a master.
    IdentifyMaster {
        id: MemberId,
        disk: DiskId,
    },
    /// Changes tokens or revoked nodes.
    ChangeAccess(AccessChange),
    /// Changes keys of the store, if they have the expected versions.
    WriteStore(StoreWrite),
    /// Seals values of the store with another key.
    ResealStore(crate::StoreReseal),
}
