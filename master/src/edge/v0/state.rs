//! The endpoint `/state`.

use protocol::wire::v0::V0Message;
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::frameworks;
use super::list::List;
use super::seconds;
use super::slaves::{self, Slave};
use crate::edge::filter::Filter;
use crate::edge::messages;
use crate::edge::process_info::{ProcessInfo, write_version};
use crate::edge::snapshot::Snapshot;

/// Content of `/state`.
pub(crate) struct StatePage<'a>(pub(crate) &'a Snapshot, pub(crate) &'a ProcessInfo, pub(crate) &'a Filter);

impl Serialize for StatePage<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(snapshot, process_info, filter) = self;
        let info = &snapshot.info;
        let mut map = serializer.serialize_map(None)?;
        write_version(&process_info.version, &mut map)?;
        map.serialize_entry("start_time", &seconds(Some(process_info.started_at)))?;
        map.serialize_entry("elected_time", &seconds(Some(snapshot.started_at)))?;
        map.serialize_entry("id", &info.id)?;
        map.serialize_entry("pid", &info.pid)?;
        map.serialize_entry("hostname", &info.hostname)?;
        let capabilities = messages::master_info(info).capabilities;
        map.serialize_entry(
            "capabilities",
            &List(|| capabilities.iter().map(|one| one.r#type().as_str_name())),
        )?;
        let active = snapshot.agents.values().filter(|agent| agent.active).count();
        map.serialize_entry("activated_slaves", &(active as f64))?;
        map.serialize_entry("deactivated_slaves", &((snapshot.agents.len() - active) as f64))?;
        map.serialize_entry("unreachable_slaves", &(snapshot.unreachable_agents as f64))?;
        map.serialize_entry("leader", &info.pid)?;
        if let Some(domain) = &info.domain {
            map.serialize_entry(
                "domain",
                &V0Message(&protocol::wire::convert::fault_domain_to_wire(domain)),
            )?;
        }
        map.serialize_entry("leader_info", &Leader::of(snapshot))?;
        if let Some(cluster) = &snapshot.cluster {
            map.serialize_entry("cluster", cluster)?;
        }
        if !snapshot.hides_flags {
            if let Some(log_dir) = process_info.log_dir() {
                map.serialize_entry("log_dir", &log_dir)?;
            }
            map.serialize_entry("flags", &process_info.flags)?;
        }
        map.serialize_entry("slaves", &List(|| snapshot.agents.values().map(|agent| Slave(agent))))?;
        map.serialize_entry("recovered_slaves", &slaves::recovered(snapshot, filter))?;
        frameworks::FrameworksPage(snapshot, filter).write(&mut map)?;
        map.serialize_entry("orphan_tasks", &[(); 0])?;
        map.serialize_entry("unregistered_frameworks", &[(); 0])?;
        map.end()
    }
}

/// The leader. It is always this master, because other masters redirect the request.
#[derive(serde::Serialize)]
struct Leader<'a> {
    id: &'a protocol::MasterId,
    pid: &'a str,
    port: u16,
    hostname: &'a str,
}

impl<'a> Leader<'a> {
    fn of(snapshot: &'a Snapshot) -> Self {
        let info = &snapshot.info;
        let port = info.pid.parse::<libactor::Pid>().map_or(0, |pid| pid.address().port());
        Self { id: &info.id, pid: &info.pid, port, hostname: &info.hostname }
    }
}
