//! The registry as JSON, for operators.

use std::collections::BTreeMap;

use protocol::messages::MasterInfo;
use protocol::wire::registry::dump;
use protocol::wire::{self, convert, v1};
use protocol::{Role, Scalar};

use super::{Amounts, Drain, LeaderInfo, MachineId, MaintenanceWindow, Quota, State};

/// Returns the state as one JSON object, in the form of Mesos's registry. What Mesos's registry does not have
/// is below `meseta`.
pub fn json(state: &State) -> String {
    let mut out = Vec::new();
    wire::to_json(&registry(state), &mut out);
    // JSON made of strings is valid UTF-8: nothing is lost.
    String::from_utf8_lossy(&out).into_owned()
}

fn registry(state: &State) -> dump::Registry {
    use dump::registry::{
        GoneSlave, GoneSlaves, Machines, Slave, Slaves, UnreachableSlave, UnreachableSlaves,
    };
    let slaves = state.admitted.values().map(|agent| Slave {
        info: convert::agent_info_to_wire(&agent.info, true),
        drain_info: agent.settings.drain.as_ref().map(drain_info),
        deactivated: Some(agent.settings.deactivated),
    });
    let unreachable = state.unreachable.iter().map(|(id, agent)| UnreachableSlave {
        id: id.into(),
        timestamp: convert::time_to_wire(agent.since),
        drain_info: agent.settings.drain.as_ref().map(drain_info),
        deactivated: Some(agent.settings.deactivated),
    });
    let gone = state.gone.iter();
    let gone = gone.map(|(id, since)| GoneSlave { id: id.into(), timestamp: convert::time_to_wire(*since) });
    let weight = |(role, weight): (&Role, &u64)| dump::registry::Weight {
        info: v1::WeightInfo { weight: *weight as f64 / 1000.0, role: Some(role.to_string()) },
    };
    dump::Registry {
        master: state.leader.as_ref().map(master),
        slaves: Some(Slaves { slaves: slaves.collect() }),
        unreachable: Some(UnreachableSlaves { slaves: unreachable.collect() }),
        gone: Some(GoneSlaves { slaves: gone.collect() }),
        machines: Some(Machines { machines: machines(state) }),
        schedules: schedule(&state.maintenance.windows).into_iter().collect(),
        quota_configs: state.quotas.iter().map(quota_config).collect(),
        weights: state.weights.iter().map(weight).collect(),
        minimum_capabilities: Vec::new(),
        meseta: Some(extension(state)),
    }
}

fn master(leader: &LeaderInfo) -> dump::registry::Master {
    let info = MasterInfo {
        domain: None,
        id: leader.id.to_string().into(),
        pid: leader.pid.clone(),
        hostname: leader.hostname.clone(),
        version: leader.version.clone(),
    };
    let info = v1::MasterInfo { version: Some(info.version.clone()), ..convert::master_info_to_wire(&info) };
    dump::registry::Master { info }
}

/// Returns the progress of a drain as Mesos reports it.
pub fn drain_info(drain: &Drain) -> v1::DrainInfo {
    let state = if drain.drained { v1::DrainState::Drained } else { v1::DrainState::Draining };
    let config = v1::DrainConfig {
        max_grace_period: drain.max_grace_period.map(convert::duration_to_wire),
        mark_gone: Some(drain.mark_gone),
    };
    v1::DrainInfo { state: state.into(), config }
}

/// Returns a machine's ID as the HTTP API has it.
pub fn machine_id(machine: &MachineId) -> v1::MachineId {
    let named = |name: &String| (!name.is_empty()).then(|| name.clone());
    v1::MachineId { hostname: named(&machine.hostname), ip: named(&machine.ip) }
}

/// Returns a machine's ID as Mesos writes it in messages.
pub(crate) fn machine_text(machine: &MachineId) -> String {
    let mut out = Vec::new();
    wire::to_json(&machine_id(machine), &mut out);
    String::from_utf8_lossy(&out).into_owned()
}

/// The machines that are down or scheduled for maintenance.
fn machines(state: &State) -> Vec<dump::registry::Machine> {
    use v1::machine_info::Mode;
    let mut modes: BTreeMap<&MachineId, Mode> = BTreeMap::new();
    for window in &state.maintenance.windows {
        modes.extend(window.machines.iter().map(|machine| (machine, Mode::Draining)));
    }
    modes.extend(state.maintenance.down.iter().map(|machine| (machine, Mode::Down)));
    let machine = |(machine, mode): (&MachineId, Mode)| {
        let window = state.maintenance.windows.iter().find(|window| window.machines.contains(machine));
        let info = v1::MachineInfo {
            id: machine_id(machine),
            mode: Some(mode.into()),
            unavailability: window.map(unavailability),
        };
        dump::registry::Machine { info }
    };
    modes.into_iter().map(machine).collect()
}

fn unavailability(window: &MaintenanceWindow) -> v1::Unavailability {
    v1::Unavailability {
        start: convert::time_to_wire(window.start),
        duration: window.duration.map(convert::duration_to_wire),
    }
}

/// Returns the maintenance schedule, or nothing if it is empty.
pub fn schedule(windows: &[MaintenanceWindow]) -> Option<v1::maintenance::Schedule> {
    let to_wire = |window: &MaintenanceWindow| v1::maintenance::Window {
        machine_ids: window.machines.iter().map(machine_id).collect(),
        unavailability: unavailability(window),
    };
    (!windows.is_empty())
        .then(|| v1::maintenance::Schedule { windows: windows.iter().map(to_wire).collect() })
}

/// Converts the quota of a role to Mesos's message.
pub fn quota_config((role, quota): (&Role, &Quota)) -> v1::quota::QuotaConfig {
    let amounts = |amounts: &Amounts| {
        let amount = |amount: &Scalar| v1::value::Scalar { value: amount.as_f64() };
        amounts.iter().map(|(name, value)| (name.clone(), amount(value))).collect()
    };
    v1::quota::QuotaConfig {
        role: role.to_string(),
        guarantees: amounts(&quota.guarantees),
        limits: amounts(&quota.limits),
    }
}

/// The parts that Mesos's registry does not have.
fn extension(state: &State) -> dump::Extension {
    use dump::extension::{FormerMaster, Framework, Master, RemovedFramework, UnreachableAgent};
    let masters = state.masters.iter().map(|(id, member)| Master {
        id: id.0,
        address: member.address.clone(),
        disk: member.disk.map(|disk| disk.short()),
        version: protocol::version::PROTOCOL,
    });
    let former = state.former_masters.iter();
    let former = former.map(|(id, disk)| FormerMaster { id: id.0, disk: disk.map(|disk| disk.short()) });
    let frameworks = state.frameworks.values().map(|framework| Framework {
        info: convert::framework_info_to_wire(&framework.info),
        since: convert::time_to_wire(framework.since),
        disconnected: framework.disconnected.map(convert::time_to_wire),
    });
    let removed = state.removed_frameworks.iter();
    let removed =
        removed.map(|(id, at)| RemovedFramework { id: id.into(), timestamp: convert::time_to_wire(*at) });
    let unreachable = state.unreachable.iter().filter_map(|(id, agent)| {
        let host = agent.host.as_ref()?;
        Some(UnreachableAgent { id: id.into(), hostname: host.name.clone(), port: host.port.into() })
    });
    dump::Extension {
        cluster: state.cluster.map(|cluster| cluster.to_string()),
        term: state.leader.as_ref().map(|leader| leader.term),
        leads_since: state.leader.as_ref().map(|leader| convert::time_to_wire(leader.since)),
        masters: masters.collect(),
        former_masters: former.collect(),
        frameworks: frameworks.collect(),
        removed_frameworks: removed.collect(),
        unreachable_agents: unreachable.collect(),
    }
}
