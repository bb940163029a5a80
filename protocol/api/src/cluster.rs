//! The changes of agents and roles, for frameworks that choose their agents themselves.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::conditions::ConditionKind;
use protocol::features::MissingFeatures;
use protocol::gpus::GpuStock;
use protocol::planning::RolePolicy;
use protocol::{AgentId, AgentInfo, FrameworkId, Resources, Role, Unavailability, UnixTime};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// `GET` with a [`ClusterQuery`] returns a [`ClusterUpdate`].
pub const CHANGES: &str = "/meseta/v1/cluster/changes";

/// A request for the changes of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ClusterQuery {
    /// Exclude this framework's tasks and executors from the used resources.
    #[param(value_type = Option<String>)]
    pub framework_id: Option<FrameworkId>,
    /// The cursor from the previous response. If it is omitted or no longer valid, the full state is
    /// returned.
    pub after: Option<String>,
}

/// Changes to the cluster. Resource amounts and role weights are in thousandths, so 1.5 CPUs appears as 1500.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = ClusterPage)]
pub struct ClusterUpdate {
    /// Pass this as `after` in the next request.
    pub cursor: String,
    /// Whether `agents` lists all registered agents, rather than the changed ones.
    pub is_complete: bool,
    /// The agents by ID. An agent that is no longer registered is null.
    #[schema(value_type = BTreeMap<String, AgentCapacity>)]
    pub agents: BTreeMap<AgentId, Option<AgentCapacity>>,
    /// The hosts that have conditions or are away. A host that has recovered or was removed is null, unless the update is
    /// complete. Only Meseta's own scheduler reads them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(ignore, value_type = Object)]
    pub impaired_hosts: BTreeMap<AgentId, Option<ImpairedHost>>,
    /// All agents whose hosts do not respond, and that are not yet unreachable.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, Silence>)]
    pub silent_agents: BTreeMap<AgentId, Silence>,
    /// The weights, quotas and priorities of all roles; null if they have not changed.
    #[schema(value_type = Option<Object>)]
    pub roles: Option<RolePolicy>,
    /// The resources that other frameworks use in each role that has a quota. A role with a guarantee has an entry, which may
    /// be empty, as long as another framework is subscribed to that role or to one below it.
    #[schema(value_type = Object)]
    pub used_by_others: BTreeMap<Role, Resources>,
    /// Whether any other framework is connected.
    pub has_rivals: bool,
    /// The release of the masters as a number, such as 4000 for 0.4.0.
    pub masters_protocol: Option<u32>,
    /// Tasks that predate a recovery, for use by the built-in scheduler. Null unless the client is an
    /// administrator.
    #[schema(value_type = Option<Object>)]
    pub recovery: Option<protocol::recovery::RecoveryUpdate>,
    /// The machines that are down for maintenance. Empty unless the update is complete, which it is after each change of them.
    /// Only Meseta's own scheduler reads them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(ignore, value_type = Vec<Object>)]
    pub down_machines: Vec<DownMachine>,
}

impl Eq for ClusterUpdate {}

/// A machine of Mesos's maintenance schedule that is down. An empty field matches any host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DownMachine {
    /// The host name, in lower case.
    pub hostname: String,
    /// The IP address, as text.
    pub ip: String,
}

/// A member of the cluster that has conditions, or whose agent is not registered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ImpairedHost {
    /// The description of the host. Of an unreachable host, the master retains only the name and the port.
    pub info: Arc<AgentInfo>,
    /// Whether the agent is registered with this master.
    pub is_registered: bool,
    /// Empty while the agent has the usual time to find a new master.
    pub conditions: Vec<ObservedCondition>,
}

/// A condition as the leading master sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ObservedCondition {
    /// The subject of the condition.
    pub kind: ConditionKind,
    /// An explanation for operators.
    pub reason: String,
    /// The start of the condition, if the master has recorded it.
    pub since: Option<UnixTime>,
}

/// The master's opinion about a host that does not respond. The stages follow each other in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Silence {
    /// The state of the host's tasks is unknown, but it is too early to replace them.
    Suspected,
    /// The host has probably died. Tasks should be replaced if that loses no work.
    PresumedDead,
    /// The host would be unreachable by now, if the leader had not changed.
    Overdue,
}

/// An agent's capacity and status, for frameworks that plan task placement ahead of time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgentCapacity {
    /// The host name, attributes and total resources.
    #[schema(value_type = Object)]
    pub info: Arc<AgentInfo>,
    /// The address of the agent as `ip:port`.
    pub address: String,
    /// The release with which the agent works as a number, such as 4000 for 0.4.0.
    pub protocol: u32,
    /// The program that the agent runs.
    #[serde(default)]
    #[schema(ignore, value_type = String)]
    pub program: protocol::version::AgentProgram,
    /// Resources used by other frameworks' tasks and executors.
    #[schema(value_type = Vec<Object>)]
    pub used_by_others: Resources,
    /// Whether the agent has a connection to the master.
    pub connected: bool,
    /// Whether the agent is closed to new tasks from this framework.
    pub deactivated: bool,
    /// Whether the framework should move its tasks to other agents.
    pub draining: bool,
    /// The next maintenance window.
    #[schema(value_type = Option<Object>)]
    pub unavailability: Option<Unavailability>,
    /// The features that the agent lacks. Only Meseta's own scheduler reads these bits.
    #[serde(default)]
    #[schema(ignore, value_type = u32)]
    pub missing_features: MissingFeatures,
    /// The agent's GPUs by model.
    #[serde(default)]
    #[schema(ignore, value_type = Vec<Object>)]
    pub gpus: Vec<GpuStock>,
    /// Present if the agent can join the network `cluster`.
    #[serde(default)]
    #[schema(ignore, value_type = Option<Object>)]
    pub network: Option<protocol::directory::NetworkAbility>,
}

impl AgentCapacity {
    /// Describes an active agent that no other framework uses.
    pub fn idle(info: Arc<AgentInfo>, address: String) -> Self {
        Self {
            info,
            address,
            protocol: protocol::version::PROTOCOL,
            program: protocol::version::AgentProgram::Meseta,
            missing_features: MissingFeatures::default(),
            gpus: Vec::new(),
            network: None,
            used_by_others: Resources::new(),
            connected: true,
            deactivated: false,
            draining: false,
            unavailability: None,
        }
    }
}
