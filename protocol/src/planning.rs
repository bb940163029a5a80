//! The API for frameworks that choose their agents themselves. Not in Mesos. `docs/internals/queue.md` has the design.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::features::MissingFeatures;
use crate::gpus::GpuStock;
use crate::task::{OnDrain, StatusCause};
use crate::{AgentId, AgentInfo, Amounts, Label, OfferId, Resources, Role, TaskStatus, Unavailability};

/// The label of a framework that launches directly and reserves agents. Its value is `true`.
pub const PLANNING_LABEL: &str = "meseta.planning";
/// The start of an ID that names an agent and a role in place of an offer.
const DIRECT_PREFIX: &str = "direct:";

/// The source of the resources of a direct launch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirectOffer {
    /// The agent whose unused resources the operations need.
    pub agent_id: AgentId,
    /// The role to which they are allocated.
    pub role: Role,
}

impl DirectOffer {
    /// Returns the ID for an ACCEPT: `direct:AGENT/ROLE`.
    pub fn id(&self) -> OfferId {
        format!("{DIRECT_PREFIX}{}/{}", self.agent_id, self.role).into()
    }

    /// Reads an ID, unless it is that of an ordinary offer.
    pub fn from_id(id: &OfferId) -> Option<Self> {
        let (agent_id, role) = id.as_str().strip_prefix(DIRECT_PREFIX)?.split_once('/')?;
        Some(Self { agent_id: agent_id.into(), role: role.into() })
    }
}

/// The reason why the master has dropped a valid task of a direct launch. The task has reached no agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
        let Some(StatusCause::Conflict(conflict)) = status.cause else { return None };
        (status.source == crate::Source::Master && status.state == crate::TaskState::Dropped)
            .then_some(conflict)
    }
}

/// The changes of the cluster since a framework's last update.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterUpdate {
    /// Whether `agents` lists all registered agents, rather than the changed ones.
    pub is_complete: bool,
    /// The agents by ID. An agent that is no longer registered has no value.
    pub agents: BTreeMap<AgentId, Option<Capacity>>,
    /// The settings of all roles; absent if they have not changed.
    pub roles: Option<RolePolicy>,
    /// The scalar resources that other frameworks use in each role that has a quota, with the roles below it.
    pub used_by_others: BTreeMap<Role, Resources>,
    /// Whether any other framework is connected.
    pub has_rivals: bool,
    /// The newest protocol version that all masters understand. Absent if the source of the update has no masters.
    pub masters_protocol: Option<u32>,
    /// For administrators: the tasks that the records of the built-in scheduler may lack.
    pub recovery: Option<crate::recovery::RecoveryUpdate>,
}

/// An agent as a planning framework sees it. The framework subtracts its own tasks itself, because it knows of their
/// starts and ends earlier.
#[derive(Clone, Debug, PartialEq)]
pub struct Capacity {
    /// The agent with its total resources.
    pub info: Arc<AgentInfo>,
    /// The address of the agent as `ip:port`.
    pub address: String,
    /// The newest protocol version that the agent understands.
    pub protocol: u32,
    /// The program that the agent runs.
    pub program: crate::version::AgentProgram,
    /// The features that the agent's host or flags rule out.
    pub missing_features: MissingFeatures,
    /// The agent's GPUs by model. An agent of Mesos reports none.
    pub gpus: Vec<GpuStock>,
    /// Present if the agent can join the network `cluster`.
    pub network: Option<crate::directory::NetworkAbility>,
    /// The resources of the tasks and executors of other frameworks.
    pub used_by_others: Resources,
    /// Whether the agent has a connection to the master.
    pub connected: bool,
    /// Whether the agent accepts no tasks of this framework, for example because an operator has drained it.
    pub deactivated: bool,
    /// Whether the agent is being drained, so that the framework should move its tasks.
    pub draining: bool,
    /// The next maintenance window.
    pub unavailability: Option<Unavailability>,
}

impl Capacity {
    /// Describes an active agent that no other framework uses.
    pub fn idle(info: Arc<AgentInfo>, address: String) -> Self {
        Self {
            info,
            address,
            protocol: crate::version::PROTOCOL,
            program: crate::version::AgentProgram::Meseta,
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
    let is_planning = |label: &Label| label.key == PLANNING_LABEL && label.value.as_deref() == Some("true");
    task.supervision.on_drain == OnDrain::Stay && framework.labels.iter().any(is_planning)
}
