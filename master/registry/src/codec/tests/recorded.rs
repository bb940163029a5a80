//! Recorded data stays readable. The files in `recorded/` must not change once their version is released.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ::access::{AccessToken, TokenHash};
use libactor::login::KeyFingerprint;
use protocol::{AgentInfo, Capability, FrameworkInfo, Label, Role, Scalar, UnixTime, Uuid};

use super::*;
use crate::{
    AccessChange, AgentNode, ClusterId, DiskId, Drain, LeaderInfo, MachineId, MaintenanceWindow, MemberId,
    Quota, SealedValue,
};

const OPERATIONS: &[u8] = include_bytes!("../recorded/operations-1.bin");
const STATE: &[u8] = include_bytes!("../recorded/state-1.bin");
const TOKENS: &[u8] = include_bytes!("../recorded/tokens-1.bin");
const TOKENS_STATE: &[u8] = include_bytes!("../recorded/tokens-state-1.bin");
const AGENT_KEYS: &[u8] = include_bytes!("../recorded/agent-keys-1.bin");
const SECRETS: &[u8] = include_bytes!("../recorded/secrets-1.bin");
const SECRETS_STATE: &[u8] = include_bytes!("../recorded/secrets-state-1.bin");

fn agent(id: &str) -> Arc<AgentInfo> {
    Arc::new(AgentInfo {
        domain: None,
        hostname: "h1".into(),
        port: 5051,
        resources: "cpus:4.125;mem:2048;cpus(prod):1;ports:[31000-31009,31020-31029];zones:{a,b}"
            .parse()
            .unwrap(),
        attributes: "rack:r1;level:10;ports:[1-3]".parse().unwrap(),
        id: Some(id.into()),
    })
}

fn framework(id: &str) -> Arc<FrameworkInfo> {
    Arc::new(FrameworkInfo {
        user: "root".into(),
        id: Some(id.into()),
        failover_timeout: Duration::new(3600, 7),
        checkpoint: true,
        roles: [Role::from("a"), Role::from("b/c")].into(),
        hostname: Some("h2".into()),
        principal: Some("p".into()),
        webui_url: Some("http://h2".into()),
        capabilities: [Capability::MultiRole, Capability::PartitionAware].into(),
        labels: vec![Label { key: "k".into(), value: None }],
        ..FrameworkInfo::new("f")
    })
}

/// Returns one operation of each kind, apart from changes of access and of the store.
fn operations() -> Vec<Operation> {
    let time = UnixTime;
    let drain = Drain { max_grace_period: Some(Duration::from_secs(60)), mark_gone: true, drained: false };
    let machine = |hostname: &str| MachineId { hostname: hostname.into(), ip: "10.0.0.1".into() };
    let machines = vec![machine("h1"), machine("h2")];
    let window = MaintenanceWindow {
        machines: machines.clone(),
        start: time(50),
        duration: Some(Duration::from_secs(9)),
    };
    let amount = |name: &str, units| (name.to_owned(), Scalar::from_units(units));
    let quota = Quota {
        guarantees: BTreeMap::from([amount("cpus", 1)]),
        limits: BTreeMap::from([amount("cpus", 2), amount("mem", 64)]),
    };
    let leader = LeaderInfo {
        id: MemberId(1),
        term: 3,
        pid: "master@10.0.0.1:5050".into(),
        hostname: "m1".into(),
        version: "0.1.0".into(),
        since: time(1_795_000_000_000_000_000),
    };
    let uuid = |byte: u8| Uuid([byte; 16]);
    let address = || "10.0.0.1:5050".to_owned();
    vec![
        Operation::FoundCluster { cluster: ClusterId(uuid(1)) },
        Operation::StartTerm { leader, format: DataFormat::OLDEST },
        Operation::AddMaster { id: MemberId(1), address: address() },
        Operation::AddMaster { id: MemberId(2), address: address() },
        Operation::AddMaster { id: MemberId(3), address: address() },
        Operation::IdentifyMaster { id: MemberId(1), disk: DiskId(uuid(2)) },
        Operation::RemoveMaster { id: MemberId(2) },
        Operation::ReplaceMaster { old: MemberId(3), new: MemberId(4), address: address() },
        Operation::AdmitAgent { agent: agent("S0"), node: None },
        Operation::AdmitAgent { agent: agent("S1"), node: None },
        Operation::AdmitAgent { agent: agent("S2"), node: None },
        Operation::AdmitAgent { agent: agent("S3"), node: None },
        Operation::UpdateAgent { agent: agent("S0"), node: None },
        Operation::DeactivateAgent { agent_id: "S0".into() },
        Operation::DrainAgent { agent_id: "S1".into(), drain },
        Operation::MarkAgentDrained { agent_id: "S1".into() },
        Operation::MarkAgentUnreachable { agent_id: "S1".into(), since: time(7) },
        Operation::MarkAgentUnreachable { agent_id: "S2".into(), since: time(8) },
        Operation::MarkAgentReachable { agent: agent("S2"), node: None },
        Operation::ReactivateAgent { agent_id: "S2".into() },
        Operation::MarkAgentGone { agent_id: "S3".into(), since: time(9) },
        Operation::RemoveAgent { agent_id: "S4".into() },
        Operation::Prune { unreachable: vec!["S5".into()], gone: vec!["S6".into(), "S7".into()] },
        Operation::SubscribeFramework { framework: framework("F0"), at: time(10) },
        Operation::SubscribeFramework { framework: framework("F1"), at: time(11) },
        Operation::DisconnectFramework { framework_id: "F0".into(), since: time(12) },
        Operation::RemoveFramework { framework_id: "F1".into(), at: time(13) },
        Operation::UpdateWeights { weights: BTreeMap::from([("a".into(), 2500)]) },
        Operation::UpdateQuotas { quotas: BTreeMap::from([("a".into(), quota)]) },
        Operation::UpdateSchedule { windows: vec![window] },
        Operation::StartMaintenance { machines },
        Operation::StopMaintenance { machines: vec![machine("h2")] },
    ]
}

/// Returns one operation of each kind for tokens and nodes.
fn operations_with_tokens() -> Vec<Operation> {
    let token = |expires, remaining_uses| AccessToken {
        hash: TokenHash(std::array::from_fn(|index| index as u8)),
        principal: "alice".into(),
        role: "operator".into(),
        created: UnixTime(5),
        expires,
        remaining_uses,
    };
    let create = |id: &str, token| AccessChange::CreateToken { id: id.into(), token };
    let changes = [
        create("aaaaaaaa", token(Some(UnixTime(90)), Some(3))),
        create("bbbbbbbb", token(None, None)),
        create("cccccccc", token(None, None)),
        AccessChange::UseToken { id: "aaaaaaaa".into(), at: UnixTime(6) },
        AccessChange::RevokeToken { id: "bbbbbbbb".into() },
        AccessChange::RevokeNode { name: "node7".into(), at: UnixTime(7), until: UnixTime(99) },
        AccessChange::RotateJoinTokens,
    ];
    changes.map(Operation::ChangeAccess).into()
}

fn operations_with_secrets() -> Vec<Operation> {
    let set = |name: &str, principals: Option<&[&str]>| AccessChange::SetSecret {
        name: name.into(),
        value: SealedValue(vec![1, 2, 3]),
        principals: principals.map(|names| names.iter().map(ToString::to_string).collect()),
        at: UnixTime(8),
    };
    let changes = [
        set("db", Some(&["alice", "bob"])),
        set("db", None),
        set("old", Some(&[])),
        AccessChange::RemoveSecret { name: "old".into() },
    ];
    changes.map(Operation::ChangeAccess).into()
}

fn operations_with_agent_keys() -> Vec<Operation> {
    let node = |key, ip: &str| {
        Some(AgentNode { key: KeyFingerprint::from_bytes([key; 32]), ip: ip.parse().ok(), name: None })
    };
    vec![
        Operation::AdmitAgent { agent: agent("S0"), node: node(1, "10.0.0.1") },
        Operation::AdmitAgent { agent: agent("S1"), node: node(2, "2001:db8::1") },
        Operation::AdmitAgent { agent: agent("S2"), node: None },
        Operation::UpdateAgent { agent: agent("S2"), node: node(3, "") },
        Operation::MarkAgentUnreachable { agent_id: "S1".into(), since: UnixTime(7) },
    ]
}

#[test]
fn keys_of_agents_are_readable() {
    let operations = operations_with_agent_keys();
    assert_eq!(decode_operations(AGENT_KEYS), Ok(operations.clone()));
    let state = strategies::applied(&operations);
    assert_eq!(state.node(&"S1".into()).unwrap().ip, "2001:db8::1".parse().ok());
    assert_eq!(decode_state(&encode_state(&state)), Ok(state));
}

#[test]
fn secrets_are_readable() {
    let operations = operations_with_secrets();
    assert_eq!(decode_operations(SECRETS), Ok(operations.clone()));
    let state = decode_state(SECRETS_STATE).unwrap();
    assert_eq!(state, strategies::applied(&operations));
    assert_eq!(encode_state(&state), SECRETS_STATE);
    let json = crate::json(&state);
    assert!(!json.contains("alice") && !json.contains("db"), "secrets are not shown: {json}");
}

#[test]
fn tokens_are_readable() {
    let operations = operations_with_tokens();
    assert_eq!(decode_operations(TOKENS), Ok(operations.clone()));
    let state = decode_state(TOKENS_STATE).unwrap();
    assert_eq!(state, strategies::applied(&operations));
    assert_eq!(encode_state(&state), TOKENS_STATE);
    let json = crate::json(&state);
    assert!(!json.contains("alice") && !json.contains("aaaaaaaa"), "tokens are not shown: {json}");
}

#[test]
fn data_of_version_1_is_readable() {
    assert_eq!(decode_operations(OPERATIONS), Ok(operations()));
    let state = decode_state(STATE).unwrap();
    let mut applied = strategies::applied(&operations());
    // The host of an unreachable agent is optional, and the recorded state has none.
    applied.unreachable.values_mut().for_each(|agent| agent.host = None);
    assert_eq!(state, applied);
}

#[test]
fn recorded_operations_cover_every_kind() {
    let names: std::collections::BTreeSet<String> = operations()
        .iter()
        .map(|operation| format!("{operation:?}").split([' ', '{']).next().unwrap().to_owned())
        .collect();
    // If you add an operation, add a recorded file of its version.
    assert_eq!(names.len(), 25);
}

#[test]
fn json_has_the_form_of_mesos() {
    let shown: serde_json::Value = serde_json::from_str(&crate::json(&decode_state(STATE).unwrap())).unwrap();
    let release = format!("\"version\": {}", protocol::version::PROTOCOL);
    let expected = include_str!("../recorded/state-1.json").replace("\"version\": 0", &release);
    let expected: serde_json::Value = serde_json::from_str(&expected).unwrap();
    assert_eq!(shown, expected);
}
