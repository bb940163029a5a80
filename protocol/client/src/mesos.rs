//! The calls on Mesos's objects: agents, frameworks, roles, quotas and maintenance.
//!
//! Mesos's API rejects a call with a status and a text, so the code of an error follows from the status
//! alone.

use std::time::Duration;

use api::mesos::{self, ClusterSummary, OperatorQuery, OperatorRead, RegistryAgents, RoleList, RoleSummary};
use protocol::wire::Format;
use protocol::wire::v1::master::call::{self, Type};
use protocol::wire::v1::master::{self, Call, GoogleDuration, response};
use protocol::wire::v1::quota::QuotaConfig;
use protocol::wire::v1::{self, maintenance};
use protocol::{AgentId, FrameworkId};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::{Client, ClientError, Request};

/// Path of the operator API of masters, and of the API of agents. Source: Mesos.
pub(crate) const API_V1: &str = "/api/v1";

/// The response of `/slaves`, of which only the length matters.
#[derive(Deserialize)]
struct SlavesPage {
    slaves: Vec<IgnoredAny>,
}

impl Client {
    /// Makes a call of the operator API. The response is empty for calls that change something.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn call(&self, call: &Call) -> Result<master::Response, ClientError> {
        self.send(&Request::post_message(API_V1, call))?.message(Format::Protobuf)
    }

    /// Returns the registered agents, and those that the leader waits for after its election.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn agents(&self) -> Result<response::GetAgents, ClientError> {
        Ok(self.read(OperatorRead::GetAgents)?.get_agents.unwrap_or_default())
    }

    /// Returns the frameworks with their offers.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn frameworks(&self) -> Result<response::GetFrameworks, ClientError> {
        Ok(self.read(OperatorRead::GetFrameworks)?.get_frameworks.unwrap_or_default())
    }

    /// Returns agents, frameworks, executors and tasks at one point in time.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn state(&self) -> Result<response::GetState, ClientError> {
        Ok(self.read(OperatorRead::GetState)?.get_state.unwrap_or_default())
    }

    /// Returns the leading master, and the time of its election.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn leading_master(&self) -> Result<response::GetMaster, ClientError> {
        Ok(self.read(OperatorRead::GetMaster)?.get_master.unwrap_or_default())
    }

    /// Returns whether an agent is registered. The operator API could only list all agents.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn is_agent_registered(&self, agent_id: &AgentId) -> Result<bool, ClientError> {
        let page: SlavesPage = self.get_with("/slaves", &[("slave_id", agent_id)])?;
        Ok(!page.slaves.is_empty())
    }

    /// Returns the agents and frameworks with their numbers of tasks, which the operator API lacks.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn summary(&self) -> Result<ClusterSummary, ClientError> {
        self.get(mesos::SUMMARY)
    }

    /// Returns the agents in the registry, including the unreachable and gone ones.
    ///
    /// # Errors
    /// The code is `forbidden` if ACLs hide a part of the registry from the client.
    pub fn registry_agents(&self) -> Result<RegistryAgents, ClientError> {
        self.get(mesos::REGISTRY)
    }

    /// Returns the roles with the use of their quotas, which the operator API lacks.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn roles(&self) -> Result<Vec<RoleSummary>, ClientError> {
        Ok(self.get::<RoleList>(mesos::ROLES)?.roles)
    }

    /// Removes a framework for good, and kills its tasks.
    ///
    /// # Errors
    /// The framework is unknown, or the client lacks the permission.
    pub fn teardown(&self, framework_id: &FrameworkId) -> Result<(), ClientError> {
        let teardown = call::Teardown { framework_id: v1::FrameworkId { value: framework_id.to_string() } };
        self.change(Type::Teardown, Call { teardown: Some(teardown), ..Call::default() })
    }

    /// Sets the weight of a role.
    ///
    /// # Errors
    /// The role or the weight is invalid, or the client lacks the permission.
    pub fn set_weight(&self, role: &str, weight: f64) -> Result<(), ClientError> {
        let weight_infos = vec![v1::WeightInfo { weight, role: Some(role.to_owned()) }];
        let update_weights = Some(call::UpdateWeights { weight_infos });
        self.change(Type::UpdateWeights, Call { update_weights, ..Call::default() })
    }

    /// Replaces the quotas of roles. A quota without amounts is removed. With `force`, a limit may be below
    /// the present use, and the guarantees may exceed the cluster.
    ///
    /// # Errors
    /// A quota is invalid, or the client lacks the permission.
    pub fn update_quotas(&self, quota_configs: Vec<QuotaConfig>, force: bool) -> Result<(), ClientError> {
        let update_quota = Some(call::UpdateQuota { force: Some(force), quota_configs });
        self.change(Type::UpdateQuota, Call { update_quota, ..Call::default() })
    }

    /// Ends the tasks of an agent, and stops offering it. With `mark_gone`, the agent is then removed.
    ///
    /// # Errors
    /// The agent is unknown, or the client lacks the permission.
    pub fn drain_agent(
        &self,
        agent_id: &AgentId,
        max_grace_period: Option<Duration>,
        mark_gone: bool,
    ) -> Result<(), ClientError> {
        let max_grace_period = max_grace_period.map(|period| GoogleDuration {
            seconds: Some(i64::try_from(period.as_secs()).unwrap_or(i64::MAX)),
            nanos: Some(period.subsec_nanos().cast_signed()),
        });
        let drain =
            call::DrainAgent { agent_id: to_wire(agent_id), max_grace_period, mark_gone: Some(mark_gone) };
        self.change(Type::DrainAgent, Call { drain_agent: Some(drain), ..Call::default() })
    }

    /// Stops offering an agent. Its tasks continue.
    ///
    /// # Errors
    /// The agent is unknown, or the client lacks the permission.
    pub fn deactivate_agent(&self, agent_id: &AgentId) -> Result<(), ClientError> {
        let deactivate_agent = Some(call::DeactivateAgent { agent_id: to_wire(agent_id) });
        self.change(Type::DeactivateAgent, Call { deactivate_agent, ..Call::default() })
    }

    /// Offers a drained or deactivated agent again.
    ///
    /// # Errors
    /// The code is `invalid_request` if the agent is unknown, active already, or still draining. Its state in
    /// [`Client::summary`] or [`Client::registry_agents`] shows which of these applies.
    pub fn reactivate_agent(&self, agent_id: &AgentId) -> Result<(), ClientError> {
        let reactivate_agent = Some(call::ReactivateAgent { agent_id: to_wire(agent_id) });
        self.change(Type::ReactivateAgent, Call { reactivate_agent, ..Call::default() })
    }

    /// Gives up an agent whose host is lost, with its tasks.
    ///
    /// # Errors
    /// The agent is unknown, or the client lacks the permission.
    pub fn mark_agent_gone(&self, agent_id: &AgentId) -> Result<(), ClientError> {
        let mark_agent_gone = Some(call::MarkAgentGone { agent_id: to_wire(agent_id) });
        self.change(Type::MarkAgentGone, Call { mark_agent_gone, ..Call::default() })
    }

    /// Returns the windows of maintenance.
    ///
    /// # Errors
    /// The client lacks the permission.
    pub fn maintenance_schedule(&self) -> Result<maintenance::Schedule, ClientError> {
        self.send(&Request::get("/maintenance/schedule"))?.message(Format::Json)
    }

    /// Returns the machines that are scheduled for maintenance, and those that are down.
    ///
    /// # Errors
    /// The client lacks the permission.
    pub fn maintenance_status(&self) -> Result<maintenance::ClusterStatus, ClientError> {
        self.send(&Request::get("/maintenance/status"))?.message(Format::Json)
    }

    /// Replaces all windows of maintenance.
    ///
    /// # Errors
    /// The schedule is invalid or omits a machine that is down, or the client lacks the permission.
    pub fn set_maintenance_schedule(&self, schedule: maintenance::Schedule) -> Result<(), ClientError> {
        let update_maintenance_schedule = Some(call::UpdateMaintenanceSchedule { schedule });
        self.change(Type::UpdateMaintenanceSchedule, Call { update_maintenance_schedule, ..Call::default() })
    }

    /// Shuts down the agents of scheduled machines, with all their tasks.
    ///
    /// # Errors
    /// A machine is not scheduled, or the client lacks the permission.
    pub fn start_maintenance(&self, machines: Vec<v1::MachineId>) -> Result<(), ClientError> {
        let start_maintenance = Some(call::StartMaintenance { machines });
        self.change(Type::StartMaintenance, Call { start_maintenance, ..Call::default() })
    }

    /// Lets the agents of machines that are down register again.
    ///
    /// # Errors
    /// A machine is not down, or the client lacks the permission.
    pub fn stop_maintenance(&self, machines: Vec<v1::MachineId>) -> Result<(), ClientError> {
        let stop_maintenance = Some(call::StopMaintenance { machines });
        self.change(Type::StopMaintenance, Call { stop_maintenance, ..Call::default() })
    }

    fn read(&self, call: OperatorRead) -> Result<master::Response, ClientError> {
        let request = Request::get(mesos::OPERATOR).with_query(&OperatorQuery { call }).accepting_protobuf();
        self.send(&request)?.message(Format::Protobuf)
    }

    fn change(&self, kind: Type, call: Call) -> Result<(), ClientError> {
        self.send(&Request::post_message(API_V1, &Call { r#type: Some(kind.into()), ..call })).map(drop)
    }
}

fn to_wire(agent_id: &AgentId) -> v1::AgentId {
    v1::AgentId { value: agent_id.to_string() }
}
