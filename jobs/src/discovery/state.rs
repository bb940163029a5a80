//! The parts of the master's `/state` from which DNS records are derived. The operator API would not do,
//! because it lacks the addresses of schedulers.

use protocol::{FrameworkInfo, Label, Owner, TeamName};
use serde::Deserialize;

/// The leader, the agents and the frameworks of a cluster.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ClusterState {
    /// The PID of the leading master.
    pub(super) leader: Option<String>,
    /// The time of its election, in seconds since 1970.
    pub(super) elected_time: Option<f64>,
    #[serde(rename = "slaves")]
    pub(super) agents: Vec<StateAgent>,
    /// The agents that have not registered with the new leader yet.
    #[serde(rename = "recovered_slaves")]
    pub(super) recovered_agents: Vec<serde::de::IgnoredAny>,
    pub(super) frameworks: Vec<StateFramework>,
    flags: StateFlags,
}

#[derive(Clone, Debug, Default, Deserialize)]
struct StateFlags {
    permissions: Option<String>,
}

impl ClusterState {
    /// Returns the team of a task with these labels, which the master has verified. Without any, it is the framework's.
    pub(super) fn team_of(&self, framework: &FrameworkInfo, labels: &[Label]) -> TeamName {
        if self.flags.permissions.as_deref() == Some("mesos") {
            return TeamName::default();
        }
        Owner::of(labels, framework).team
    }

    /// Removes the tasks and the schedulers of all teams that are not public.
    pub(super) fn retain_teams(&mut self, is_public: impl Fn(&TeamName) -> bool) {
        let mut frameworks = std::mem::take(&mut self.frameworks);
        for framework in &mut frameworks {
            let info = framework.info();
            framework.tasks.retain(|task| is_public(&self.team_of(&info, &task.labels)));
            framework.pid.take_if(|_| !is_public(&self.team_of(&info, &[])));
        }
        self.frameworks = frameworks;
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct StateAgent {
    pub(super) id: String,
    pub(super) pid: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct StateFramework {
    pub(super) name: String,
    /// Absent for a scheduler that uses HTTP.
    pub(super) pid: Option<String>,
    pub(super) tasks: Vec<StateTask>,
    principal: Option<String>,
    labels: Vec<Label>,
}

impl StateFramework {
    /// Returns the fields that determine the owner.
    pub(super) fn info(&self) -> FrameworkInfo {
        FrameworkInfo {
            principal: self.principal.clone(),
            labels: self.labels.clone(),
            ..FrameworkInfo::new(&self.name)
        }
    }
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct StateTask {
    pub(super) id: protocol::TaskId,
    pub(super) name: String,
    #[serde(with = "api::text::task_state")]
    pub(super) state: protocol::TaskState,
    #[serde(rename = "slave_id")]
    pub(super) agent_id: String,
    #[serde(default)]
    pub(super) labels: Vec<Label>,
    #[serde(default)]
    pub(super) statuses: Vec<StateStatus>,
    pub(super) health_check: Option<serde::de::IgnoredAny>,
    #[serde(default)]
    pub(super) resources: PortResources,
    #[serde(default)]
    pub(super) discovery: Discovery,
    #[serde(default)]
    pub(super) container: StateContainer,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct PortResources {
    /// Ranges such as `[31000-31001]`, unless an agent has declared a resource of another type with this
    /// name.
    pub(super) ports: Option<api::mesos::NumberOrText>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Discovery {
    pub(super) name: Option<String>,
    pub(super) environment: Option<String>,
    pub(super) ports: DiscoveryPorts,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct DiscoveryPorts {
    pub(super) ports: Vec<DiscoveryPort>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct DiscoveryPort {
    /// Frameworks may send numbers that are no ports.
    pub(super) number: u64,
    pub(super) name: Option<String>,
    pub(super) protocol: Option<String>,
}

/// The container of a task, or its status.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct StateContainer {
    pub(super) docker: DockerNetwork,
    pub(super) network_infos: Vec<StateNetwork>,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct DockerNetwork {
    pub(super) network: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct StateNetwork {
    pub(super) name: Option<String>,
    pub(super) ip_addresses: Vec<StateAddress>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct StateAddress {
    pub(super) ip_address: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct StateStatus {
    pub(super) healthy: Option<bool>,
    pub(super) container_status: StateContainer,
}
