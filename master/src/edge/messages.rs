//! Converts the content of snapshots into messages of the operator API. Total, allocated and offered resources of
//! agents have both `reservations` and the older `role`, as in Mesos.

use std::collections::BTreeMap;

use protocol::UnixTime;
use protocol::messages::MasterInfo;
use protocol::wire::common::AGENT_CAPABILITIES;
use protocol::wire::convert::{self, EventContext};
use protocol::wire::v1;
use protocol::wire::v1::master::response::{get_agents, get_executors, get_frameworks};
use protocol::{AgentId, AgentInfo, FrameworkId, Offer, OfferId, Resources, Role, Task};

use super::snapshot::{AgentView, ExecutorView, FrameworkView, Snapshot};
use super::usage::AgentUsage;
use crate::core::Master;
use crate::core::offers::OfferRecord;
use registry::drain_info;

pub(crate) fn agent_info(info: &AgentInfo) -> v1::AgentInfo {
    convert::agent_info_to_wire(info, true)
}

/// Converts a task. Its resources contain the role to which they are allocated.
pub(crate) fn task(task: &Task, role: &Role) -> v1::Task {
    convert::task_to_wire(task, Some(role), true)
}

/// Converts an agent with its usage.
pub(crate) fn agent(view: &AgentView, usage: &AgentUsage) -> get_agents::Agent {
    get_agents::Agent {
        agent_info: agent_info(&view.info),
        active: view.active,
        deactivated: Some(view.deactivated),
        drain_info: view.draining.as_ref().map(|draining| drain_info(&draining.drain)),
        estimated_drain_start_time: view.draining.as_ref().map(|draining| time(draining.since)),
        version: view.version.mesos.clone(),
        pid: Some(view.pid.to_string()),
        registered_time: Some(time(view.registered_at)),
        reregistered_time: view.reregistered_at.map(time),
        total_resources: convert::resources_to_endpoint(&view.info.resources, None),
        allocated_resources: by_role(&usage.used),
        offered_resources: by_role(&usage.offered),
        capabilities: capabilities(),
        ..get_agents::Agent::default()
    }
}

/// Returns the capabilities of our agents.
fn capabilities() -> Vec<v1::agent_info::Capability> {
    let number = |name| v1::agent_info::capability::Type::from_str_name(name).map(i32::from);
    AGENT_CAPABILITIES.into_iter().map(|name| v1::agent_info::Capability { r#type: number(name) }).collect()
}

/// Converts a framework with its resources and offers.
pub(crate) fn framework(snapshot: &Snapshot, view: &FrameworkView) -> get_frameworks::Framework {
    let offers = view.offers.iter().map(|(id, record)| offer(snapshot, id, record));
    get_frameworks::Framework {
        offers: offers.collect(),
        allocated_resources: by_role(&view.used_by_role()),
        offered_resources: by_role(&view.offered_by_role()),
        offer_constraints: Some(convert::offer_constraints_to_wire(view.constraints.source())),
        unregistered_time: view.unregistered_at.map(time),
        ..framework_alone(view)
    }
}

/// Converts a framework without its resources and offers.
pub(crate) fn framework_alone(view: &FrameworkView) -> get_frameworks::Framework {
    get_frameworks::Framework {
        framework_info: convert::framework_info_to_wire(&view.info),
        active: view.connected(),
        connected: view.connected(),
        recovered: view.recovered,
        registered_time: view.registered_at.map(time),
        // For a framework that never reregistered, this is the registration time.
        reregistered_time: view.reregistered_at.or(view.registered_at).map(time),
        ..get_frameworks::Framework::default()
    }
}

fn offer(snapshot: &Snapshot, id: &OfferId, record: &OfferRecord) -> v1::Offer {
    let agent = snapshot.agents.get(&record.agent_id);
    let offer = Offer {
        domain: agent.and_then(|agent| agent.info.domain.clone()),
        unavailability: None,
        id: id.clone(),
        framework_id: record.framework_id.clone(),
        agent_id: record.agent_id.clone(),
        hostname: agent.map(|agent| agent.info.hostname.clone()).unwrap_or_default(),
        address: agent.map(|agent| agent.pid.address().to_string()).unwrap_or_default(),
        role: record.role.clone(),
        resources: record.resources.clone(),
        attributes: agent.map(|agent| agent.info.attributes.clone()).unwrap_or_default(),
        executor_ids: Vec::new(),
    };
    convert::offer_to_wire(&offer, &EventContext { refined: false, multi_role: true })
}

pub(crate) fn executor(view: &ExecutorView, on: &AgentId) -> get_executors::Executor {
    get_executors::Executor {
        executor_info: convert::executor_info_to_wire(&view.info, Some(&view.role), true),
        agent_id: on.into(),
    }
}

/// Describes the master to operators. Schedulers do not get QUOTA_V2: they set no quotas, and older ones reject it.
pub(crate) fn master_info(info: &MasterInfo) -> v1::MasterInfo {
    let mut info = convert::master_info_to_wire(info);
    let quotas = v1::master_info::capability::Type::QuotaV2;
    info.capabilities.push(v1::master_info::Capability { r#type: Some(quotas.into()) });
    info
}

/// Returns the sums of scalar resources, without roles.
pub(crate) fn quantities(resources: &Resources) -> Vec<v1::Resource> {
    let mut sums: BTreeMap<&str, u64> = BTreeMap::new();
    for resource in resources {
        if let protocol::resources::Value::Scalar(amount) = &resource.value {
            *sums.entry(&resource.name).or_default() += amount.millis();
        }
    }
    let amount = |(name, millis)| protocol::Resource::scalar(name, protocol::Scalar::from_millis(millis));
    let amounts: Resources = sums.into_iter().map(|sum| Resources::from(amount(sum))).sum();
    convert::resources_to_wire(&amounts, None, true)
}

/// Converts resources with the roles to which they are allocated.
pub(crate) fn by_role(resources: &BTreeMap<Role, Resources>) -> Vec<v1::Resource> {
    let all = resources.iter();
    all.flat_map(|(role, resources)| convert::resources_to_endpoint(resources, Some(role))).collect()
}

/// Returns the role for which a task's resources were offered.
pub(crate) fn role_of(master: &Master, task: &Task) -> Role {
    let framework = master.frameworks().get(&task.framework_id);
    let known = framework.and_then(|framework| framework.tasks.get(&task.task_id));
    let first = || framework.and_then(|framework| framework.info.roles.first().cloned());
    let own = task.allocated_to.clone();
    own.or_else(|| known.map(|record| record.role.clone())).or_else(first).unwrap_or_default()
}

/// Returns a framework for an event. It may have been removed in the meantime.
pub(crate) fn framework_event(master: &Master, id: &FrameworkId) -> Option<get_frameworks::Framework> {
    let live = master.frameworks().get(id);
    let framework = live.or_else(|| master.completed_frameworks().find(|framework| framework.id == *id))?;
    let view = super::mirror::brief_view(framework);
    let unregistered = view.unregistered_at.map_or(v1::TimeInfo { nanoseconds: 0 }, time);
    Some(get_frameworks::Framework { unregistered_time: Some(unregistered), ..framework_alone(&view) })
}

fn time(time: libactor::Time) -> v1::TimeInfo {
    convert::time_to_wire(UnixTime(time.as_nanos()))
}
