//! Encoding of the state.

use std::sync::Arc;

use protocol::wire::registry as stored;
use protocol::{AgentId, FrameworkId, UnixTime};

use super::agents::{agent, agent_to_stored, node, node_to_stored, settings, settings_to_stored};
use super::frameworks::{framework, framework_to_stored};
use super::operations::{
    leader, leader_to_stored, machines, machines_to_stored, mark_agent, mark_framework, quotas,
    quotas_to_stored, weights, weights_to_stored, windows, windows_to_stored,
};
use super::resources::{uuid, uuid_to_stored};
use super::{Decoded, access, format_of, secrets, version_of};
use crate::{
    Admitted, ClusterId, DiskId, Host, Maintenance, Member, MemberId, State, Subscribed, Unreachable,
};

/// Converts everything except the store.
pub(super) fn to_stored(state: &State) -> stored::State {
    let disk = |disk: &Option<DiskId>| disk.map(|disk| uuid_to_stored(disk.0));
    let agents = state.admitted.values().map(|admitted| stored::Admitted {
        info: agent_to_stored(&admitted.info, &admitted.node),
        settings: settings_to_stored(&admitted.settings),
    });
    let unreachable = state.unreachable.iter().map(|(id, unreachable)| stored::Unreachable {
        agent_id: id.to_string(),
        since: unreachable.since.0,
        settings: settings_to_stored(&unreachable.settings),
        host: unreachable
            .host
            .as_ref()
            .map(|host| stored::Host { name: host.name.clone(), port: host.port.into() }),
        node: node_to_stored(&unreachable.node),
    });
    let gone = state.gone.iter().map(|(id, since)| mark_agent(id, *since));
    let frameworks = state.frameworks.values().map(|framework| stored::Subscribed {
        info: framework_to_stored(&framework.info),
        since: framework.since.0,
        disconnected: framework.disconnected.map(|since| since.0),
    });
    let removed = state.removed_frameworks.iter().map(|(id, at)| mark_framework(id, *at));
    let masters = state.masters.iter().map(|(id, member)| stored::Member {
        id: id.0,
        address: member.address.clone(),
        disk: disk(&member.disk),
        // Unused, but the releases of the oldest format require the field.
        version: 0,
    });
    let former = state.former_masters.iter();
    let mut stored = stored::State {
        version: version_of(state.format),
        leader: state.leader.as_ref().map(leader_to_stored),
        cluster: state.cluster.map(|cluster| uuid_to_stored(cluster.0)),
        masters: masters.collect(),
        former_masters: former.map(|(id, of)| stored::FormerMember { id: id.0, disk: disk(of) }).collect(),
        admitted: agents.collect(),
        unreachable: unreachable.collect(),
        gone: gone.collect(),
        frameworks: frameworks.collect(),
        removed_frameworks: removed.collect(),
        weights: weights_to_stored(&state.weights),
        quotas: quotas_to_stored(&state.quotas),
        maintenance: windows_to_stored(&state.maintenance.windows),
        machines_down: machines_to_stored(&state.maintenance.down),
        secrets: secrets::secrets_to_stored(&state.secrets),
        hosts: (state.hosts != Arc::default()).then(|| access::to_json(&state.hosts)),
        ..stored::State::default()
    };
    access::add_to_stored(&state.access, &mut stored);
    stored
}

/// Converts everything except the store and the admitted agents.
pub(super) fn from_stored(mut stored: stored::State) -> Decoded<State> {
    let access = Arc::new(access::take_from_stored(&mut stored)?);
    let disk = |bytes: Option<bytes::Bytes>| bytes.map(|bytes| uuid(&bytes).map(DiskId)).transpose();
    let master = |stored: stored::Member| {
        let member = Member { address: stored.address, disk: disk(stored.disk)? };
        Ok((MemberId(stored.id), member))
    };
    let frameworks = stored.frameworks.into_iter().map(subscribed);
    let gone = stored.gone.into_iter().map(|mark| (mark.agent_id.into(), UnixTime(mark.since)));
    let removed = stored.removed_frameworks.into_iter();
    let former = stored.former_masters.into_iter().map(|of| Ok((MemberId(of.id), disk(of.disk)?)));
    Ok(State {
        format: format_of(stored.version),
        cluster: stored.cluster.map(|bytes| uuid(&bytes).map(ClusterId)).transpose()?,
        masters: stored.masters.into_iter().map(master).collect::<Decoded<_>>()?,
        former_masters: former.collect::<Decoded<_>>()?,
        leader: stored.leader.map(leader),
        unreachable: stored.unreachable.into_iter().map(unreachable).collect::<Decoded<_>>()?,
        gone: gone.collect(),
        hosts: stored.hosts.as_deref().map(access::from_json).transpose()?.unwrap_or_default(),
        frameworks: frameworks.collect::<Decoded<_>>()?,
        removed_frameworks: removed.map(|mark| (mark.framework_id.into(), UnixTime(mark.at))).collect(),
        weights: weights(stored.weights),
        quotas: quotas(stored.quotas)?,
        maintenance: Maintenance {
            windows: windows(stored.maintenance),
            down: machines(stored.machines_down),
        },
        access,
        secrets: Arc::new(secrets::secrets(stored.secrets)),
        ..State::default()
    })
}

pub(super) fn admitted(stored: stored::Admitted) -> Decoded<(AgentId, Admitted)> {
    let (info, node) = agent(stored.info)?;
    let id = info.id.clone().ok_or("an agent has no id")?;
    Ok((id, Admitted { info, settings: settings(stored.settings), node }))
}

fn unreachable(stored: stored::Unreachable) -> Decoded<(AgentId, Unreachable)> {
    let host = |host: stored::Host| match u16::try_from(host.port) {
        Ok(port) => Ok(Host { name: host.name, port }),
        Err(_) => Err(format!("{} is not a port", host.port)),
    };
    let unreachable = Unreachable {
        since: UnixTime(stored.since),
        settings: settings(stored.settings),
        host: stored.host.map(host).transpose()?,
        node: node(stored.node)?,
    };
    Ok((stored.agent_id.into(), unreachable))
}

fn subscribed(stored: stored::Subscribed) -> Decoded<(FrameworkId, Subscribed)> {
    let info = framework(stored.info)?;
    let id = info.id.clone().ok_or("a framework has no id")?;
    let disconnected = stored.disconnected.map(UnixTime);
    Ok((id, Subscribed { info, since: UnixTime(stored.since), disconnected }))
}
