//! Random operations. They share a few IDs, so that they affect the same entries.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use access::{AccessToken, TokenHash};
use libactor::login::KeyFingerprint;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option::of;
use proptest::prelude::*;
use protocol::limits::MAX_SCALAR_MILLIS;
use protocol::resources::{
    ClaimKind, Disk, DiskSource, PersistentVolume, Reservation, ReservationKind, Value, VolumeTag,
};
use protocol::{
    AgentId, AgentInfo, Attribute, AttributeValue, Attributes, Capability, FaultDomain, FrameworkId,
    FrameworkInfo, Label, Resource, Resources, Role, Scalar, UnixTime, Uuid,
};

use crate::{
    AccessChange, AgentNode, ClusterId, DiskId, Drain, LeaderInfo, MachineId, MaintenanceWindow, MemberId,
    Operation, Quota, SealedValue, State,
};

/// Applies operations to an empty registry.
pub(super) fn applied(operations: &[Operation]) -> State {
    let mut state = State::default();
    for operation in operations {
        state.apply(operation);
    }
    state
}

pub(super) fn an_operation() -> impl Strategy<Value = Operation> {
    let of_agents = agent_operation();
    let of_frameworks = prop_oneof![
        (a_framework(), time())
            .prop_map(|(framework, at)| Operation::SubscribeFramework { framework: Arc::new(framework), at }),
        (framework_id(), time())
            .prop_map(|(framework_id, since)| Operation::DisconnectFramework { framework_id, since }),
        (framework_id(), time())
            .prop_map(|(framework_id, at)| Operation::RemoveFramework { framework_id, at }),
    ];
    let amounts = || btree_map("[a-z]{1,4}", (0..=MAX_SCALAR_MILLIS).prop_map(Scalar::from_millis), 0..3);
    let quota = (amounts(), amounts()).prop_map(|(guarantees, limits)| Quota { guarantees, limits });
    let window = (vec(a_machine(), 0..3), time(), of(span()))
        .prop_map(|(machines, start, duration)| MaintenanceWindow { machines, start, duration });
    let of_plans = prop_oneof![
        btree_map(role(), any::<u64>(), 0..3).prop_map(|weights| Operation::UpdateWeights { weights }),
        btree_map(role(), quota, 0..3).prop_map(|quotas| Operation::UpdateQuotas { quotas }),
        vec(window, 0..3).prop_map(|windows| Operation::UpdateSchedule { windows }),
        vec(a_machine(), 0..3).prop_map(|machines| Operation::StartMaintenance { machines }),
        vec(a_machine(), 0..3).prop_map(|machines| Operation::StopMaintenance { machines }),
    ];
    let access = access_change().prop_map(Operation::ChangeAccess);
    prop_oneof![4 => of_agents, 3 => of_frameworks, 2 => of_plans, 3 => master_operation(), 2 => access]
}

fn agent_operation() -> impl Strategy<Value = Operation> {
    let drain = (of(span()), any::<bool>(), any::<bool>())
        .prop_map(|(max_grace_period, mark_gone, drained)| Drain { max_grace_period, mark_gone, drained });
    prop_oneof![
        4 => (an_agent(), of(a_node()))
            .prop_map(|(agent, node)| Operation::AdmitAgent { agent: Arc::new(agent), node }),
        1 => (an_agent(), of(a_node()))
            .prop_map(|(agent, node)| Operation::UpdateAgent { agent: Arc::new(agent), node }),
        1 => (an_agent(), of(a_node()))
            .prop_map(|(agent, node)| Operation::MarkAgentReachable { agent: Arc::new(agent), node }),
        2 => (agent_id(), time())
            .prop_map(|(agent_id, since)| Operation::MarkAgentUnreachable { agent_id, since }),
        1 => agent_id().prop_map(|agent_id| Operation::RemoveAgent { agent_id }),
        1 => (agent_id(), time()).prop_map(|(agent_id, since)| Operation::MarkAgentGone { agent_id, since }),
        1 => agent_id().prop_map(|agent_id| Operation::DeactivateAgent { agent_id }),
        1 => agent_id().prop_map(|agent_id| Operation::ReactivateAgent { agent_id }),
        1 => (agent_id(), drain).prop_map(|(agent_id, drain)| Operation::DrainAgent { agent_id, drain }),
        1 => agent_id().prop_map(|agent_id| Operation::MarkAgentDrained { agent_id }),
        1 => (vec(agent_id(), 0..3), vec(agent_id(), 0..3))
            .prop_map(|(unreachable, gone)| Operation::Prune { unreachable, gone }),
    ]
}

fn a_node() -> impl Strategy<Value = AgentNode> {
    let ip = prop_oneof![any::<[u8; 4]>().prop_map(IpAddr::from), any::<[u8; 16]>().prop_map(IpAddr::from)];
    let key = any::<bool>().prop_map(|key| KeyFingerprint::from_bytes([u8::from(key); 32]));
    (key, of(ip), of(any::<u64>())).prop_map(|(key, ip, name)| AgentNode { key, ip, name })
}

fn access_change() -> impl Strategy<Value = AccessChange> {
    let id = || "[a-c]".prop_map(String::from);
    let token = (any::<[u8; 32]>(), text(), text(), time(), of(time()), of(0..3u32)).prop_map(
        |(hash, principal, role, created, expires, remaining_uses)| AccessToken {
            hash: TokenHash(hash),
            principal,
            role,
            created,
            expires,
            remaining_uses,
        },
    );
    let principals = of(btree_set(id(), 0..3));
    let secret = (id(), vec(any::<u8>(), 0..3), principals, time());
    let secret = secret.prop_map(|(name, value, principals, at)| {
        let value = SealedValue(value);
        AccessChange::SetSecret { name, value, principals, at }
    });
    prop_oneof![
        2 => secret,
        1 => id().prop_map(|name| AccessChange::RemoveSecret { name }),
        1 => id().prop_map(|name| {
            let members = [(format!("{name}-user"), access::Right::Manage)].into();
            let team = access::Team { members, roles: vec![name.as_str().into()], ..access::Team::default() };
            let name = protocol::TeamName::personal(&name.to_lowercase());
            AccessChange::Policy(Box::new(access::PolicyChange::CreateTeam { name, team }))
        }),
        3 => (id(), token).prop_map(|(id, token)| AccessChange::CreateToken { id, token }),
        1 => id().prop_map(|id| AccessChange::RevokeToken { id }),
        2 => (id(), time()).prop_map(|(id, at)| AccessChange::UseToken { id, at }),
        1 => (id(), time(), time()).prop_map(|(name, at, until)| AccessChange::RevokeNode { name, at, until }),
        1 => Just(AccessChange::RotateJoinTokens),
        1 => (0..2u64).prop_map(|generation| {
            let keys = ::access::keyring::ClusterKeys { generation: generation + 1, ..Default::default() };
            AccessChange::Keys(Box::new(crate::KeyChange { generation, keys: Some(keys), secrets: Vec::new() }))
        }),
    ]
}

fn master_operation() -> impl Strategy<Value = Operation> {
    let uuid = || any::<u128>().prop_map(Uuid::from_random);
    let leader = (member(), any::<u64>(), text(), text(), text(), time()).prop_map(
        |(id, term, pid, hostname, version, since)| LeaderInfo { id, term, pid, hostname, version, since },
    );
    prop_oneof![
        uuid().prop_map(|id| Operation::FoundCluster { cluster: ClusterId(id) }),
        (leader, prop::sample::select(vec![crate::DataFormat::OLDEST, crate::DataFormat::CURRENT]))
            .prop_map(|(leader, format)| Operation::StartTerm { leader, format }),
        (member(), text()).prop_map(|(id, address)| Operation::AddMaster { id, address }),
        member().prop_map(|id| Operation::RemoveMaster { id }),
        (member(), member(), text()).prop_map(|(old, new, address)| Operation::ReplaceMaster {
            old,
            new,
            address
        }),
        (member(), uuid()).prop_map(|(id, disk)| Operation::IdentifyMaster { id, disk: DiskId(disk) }),
    ]
}

fn member() -> impl Strategy<Value = MemberId> {
    prop_oneof![4 => 1..5u64, 1 => any::<u64>()].prop_map(MemberId)
}

fn text() -> impl Strategy<Value = String> {
    prop_oneof![Just(String::new()), "[a-z]{1,6}", "\\PC{1,4}"]
}

fn agent_id() -> impl Strategy<Value = AgentId> {
    "S[0-5]".prop_map(AgentId::from)
}

fn framework_id() -> impl Strategy<Value = FrameworkId> {
    "F[0-5]".prop_map(FrameworkId::from)
}

fn role() -> impl Strategy<Value = Role> {
    prop_oneof![Just("*".to_owned()), "[a-c](/[a-c])?"].prop_map(Role::from)
}

fn time() -> impl Strategy<Value = UnixTime> {
    any::<u64>().prop_map(UnixTime)
}

fn span() -> impl Strategy<Value = Duration> {
    (prop_oneof![0..9u64, any::<u64>()], 0..1_000_000_000u32)
        .prop_map(|(seconds, nanos)| Duration::new(seconds, nanos))
}

fn a_machine() -> impl Strategy<Value = MachineId> {
    ("[ab]?", "[12]?").prop_map(|(hostname, ip)| MachineId { hostname, ip })
}

fn ranges() -> impl Strategy<Value = protocol::Ranges> {
    let number = || prop_oneof![0..20u64, any::<u64>()];
    vec((number(), number()), 0..4).prop_map(|all| all.into_iter().collect())
}

fn labels() -> impl Strategy<Value = Vec<Label>> {
    vec((text(), of(text())).prop_map(|(key, value)| Label { key, value }), 0..3)
}

/// Includes resources that validation rejects.
fn some_resources() -> impl Strategy<Value = Resources> {
    let value = prop_oneof![
        (0..=MAX_SCALAR_MILLIS / 8).prop_map(|millis| Value::Scalar(Scalar::from_millis(millis))),
        ranges().prop_map(Value::Ranges),
        btree_set(text(), 0..4).prop_map(Value::Set),
    ];
    let tag = text().prop_map(|key| VolumeTag {
        key,
        claim_id: "db-1".into(),
        kind: ClaimKind::Named,
        adds_to: None,
    });
    let reservation = (any::<bool>(), role(), of(text()), labels(), of(tag)).prop_map(
        |(fixed, role, principal, labels, tag)| Reservation {
            kind: if fixed { ReservationKind::Static } else { ReservationKind::Dynamic },
            role,
            principal,
            labels,
            volume: tag.map(Into::into),
        },
    );
    let source = (any::<bool>(), text())
        .prop_map(|(mount, root)| if mount { DiskSource::Mount { root } } else { DiskSource::Path { root } });
    let volume = (text(), any::<[bool; 2]>(), of(text()), text()).prop_map(
        |(id, [shared, read_only], principal, container_path)| PersistentVolume {
            id,
            shared,
            extra_copies: 0,
            principal,
            container_path,
            read_only,
        },
    );
    let disk = of((of(source), of(volume)).prop_map(|(source, volume)| Arc::new(Disk { source, volume })));
    let name = prop_oneof!["cpus", "ports", "zones", "\\PC{0,3}"];
    let one = (name, vec(reservation, 0..3), any::<bool>(), disk, value).prop_map(
        |(name, reservations, revocable, disk, value)| Resource {
            reservations,
            revocable,
            disk,
            ..Resource::new(name, value)
        },
    );
    vec(one, 0..4).prop_map(|all| all.into_iter().collect())
}

prop_compose! {
    fn an_agent()(
        id in of(agent_id()),
        hostname in text(),
        port in any::<u16>(),
        resources in some_resources(),
        attributes in vec((text(), prop_oneof![
            (0..=MAX_SCALAR_MILLIS).prop_map(|millis| AttributeValue::Scalar(Scalar::from_millis(millis))),
            ranges().prop_map(AttributeValue::Ranges),
            text().prop_map(AttributeValue::Text),
        ]), 0..3),
        domain in of((text(), text())),
    ) -> AgentInfo {
        let attributes: Vec<_> = attributes.into_iter().map(|(name, value)| Attribute { name, value }).collect();
        AgentInfo { domain: domain.map(|(region, zone)| FaultDomain { region, zone }), hostname, port, resources, attributes: Attributes::from_iter(attributes), id }
    }
}

const CAPABILITIES: [Capability; 8] = [
    Capability::RevocableResources,
    Capability::TaskKillingState,
    Capability::GpuResources,
    Capability::SharedResources,
    Capability::PartitionAware,
    Capability::MultiRole,
    Capability::ReservationRefinement,
    Capability::RegionAware,
];

prop_compose! {
    fn a_framework()(
        id in of(framework_id()),
        texts in (text(), text(), of(text()), of(text()), of(text())),
        failover_timeout in span(),
        (checkpoint, planning) in any::<(bool, bool)>(),
        roles in btree_set(role(), 0..4),
        capabilities in proptest::sample::subsequence(CAPABILITIES.to_vec(), 0..=8),
        labels in labels(),
        offer_filters in btree_map(role(), vec(btree_map("[a-z]{1,9}", (0..=MAX_SCALAR_MILLIS).prop_map(Scalar::from_millis), 1..3), 0..3), 0..2),
    ) -> FrameworkInfo {
        let (user, name, hostname, principal, webui_url) = texts;
        FrameworkInfo {
            user,
            name,
            id,
            failover_timeout,
            checkpoint,
            roles,
            hostname,
            principal,
            webui_url,
            capabilities: capabilities.into_iter().collect(),
            labels,
            offer_filters,
            planning,
        }
    }
}
