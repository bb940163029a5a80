//! Agents that restart or exit while the registry decides about them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use access::Subject;
use libactor::login::KeyFingerprint;
use libactor::{Machine, Pid, Time};
use protocol::messages::{
    AgentCall, AgentEvent, Call, Event, OperationOutcome, OperationResult, SchedulerCall,
};
use protocol::recovery::{HoldCause, RecoveryHold};
use protocol::{AgentId, AgentInfo, ExecutorId, FrameworkInfo, Task, TaskState, UnixTime};

use crate::core::limits::{MAX_OPERATIONS_PER_AGENT, MAX_REASON_CHARS};
use crate::core::{Input, Master, MasterConfig, Output};
use allocator::{AllocatorConfig, Hierarchical};
use registry::{AccessChange, AgentNode, HostChange, HostKey, Operation};

const NOW: Time = Time::from_nanos(1_000_000_000);

fn master() -> Master {
    let allocator = Box::new(Hierarchical::new(AllocatorConfig::default(), 1));
    Master::new(MasterConfig::default(), 1, NOW, allocator)
}

fn info(id: Option<&str>) -> AgentInfo {
    AgentInfo {
        id: id.map(AgentId::from),
        ..AgentInfo::new("host".to_owned(), 5051, "cpus:4;mem:4096".parse().unwrap())
    }
}

fn agent_pid() -> Pid {
    "slave(1)@10.0.0.2:5051".parse().unwrap()
}

fn feed(master: &mut Master, input: Input) -> Vec<Output> {
    let mut out = Vec::new();
    master.handle(NOW, input, &mut out);
    master.check();
    out
}

fn agent(master: &mut Master, call: AgentCall) -> Vec<Output> {
    feed(master, Input::Agent { from: agent_pid(), node: None, call })
}

/// Sends a call from a node with this key and applies the operations that follow. Returns the outputs.
fn node_calls(master: &mut Master, key: u8, from: &Pid, call: AgentCall) -> Vec<Output> {
    let node =
        AgentNode { key: KeyFingerprint::from_bytes([key; 32]), ip: Some(from.address().ip()), name: None };
    let mut out = feed(master, Input::Agent { from: from.clone(), node: Some(node), call });
    for input in applied(&out) {
        out.extend(feed(master, input));
    }
    out
}

fn operations(out: &[Output]) -> Vec<Operation> {
    let applied = out.iter().filter_map(|output| match output {
        Output::Apply { operation, .. } => Some(operation.clone()),
        _ => None,
    });
    applied.collect()
}

/// Returns the commits of all operations among these outputs.
fn applied(out: &[Output]) -> Vec<Input> {
    let applied = out.iter().filter_map(|output| match output {
        Output::Apply { ticket, operation } => {
            Some(Input::Applied { ticket: *ticket, operation: operation.clone() })
        }
        _ => None,
    });
    applied.collect()
}

fn register() -> AgentCall {
    AgentCall::Register { agent: info(None), version: "".into() }
}

fn reregister(id: &str, tasks: Vec<Task>) -> AgentCall {
    let frameworks = Vec::new();
    AgentCall::Reregister {
        agent: info(Some(id)),
        version: "".into(),
        executors: Vec::new(),
        tasks,
        frameworks,
        operations: Vec::new(),
        stamp: None,
    }
}

#[test]
fn another_node_cannot_register_under_the_id_of_an_agent() {
    let mut master = master();
    let other: Pid = "slave(1)@10.0.0.9:5051".parse().unwrap();
    node_calls(&mut master, 1, &agent_pid(), register());
    let id = master.agents().keys().next().unwrap().clone();
    let is_accepted = |out: &[Output]| {
        out.iter()
            .any(|output| matches!(output, Output::ToAgent { event: AgentEvent::Reregistered { .. }, .. }))
    };
    let is_rejected = |out: &[Output]| matches!(out, [Output::ToAgent { to, event: AgentEvent::Rejected { .. } }] if *to == other);
    feed(&mut master, Input::Exited { pid: agent_pid() });
    assert!(is_rejected(&node_calls(&mut master, 2, &other, reregister(id.as_str(), Vec::new()))));
    assert!(is_accepted(&node_calls(&mut master, 1, &agent_pid(), reregister(id.as_str(), Vec::new()))));
    // The same applies to agents that are unreachable, and under the next master.
    let operation = Operation::MarkAgentUnreachable { agent_id: id.clone(), since: UnixTime(1) };
    let mut registry = (*master.registry).clone();
    for _ in 0..2 {
        let mut next = self::master();
        next.recover(NOW, Arc::new(registry.clone()));
        assert!(is_rejected(&node_calls(&mut next, 2, &other, reregister(id.as_str(), Vec::new()))));
        assert!(is_accepted(&node_calls(&mut next, 1, &agent_pid(), reregister(id.as_str(), Vec::new()))));
        registry.apply(&operation);
    }
}

#[test]
fn key_of_an_agent_is_stored_when_it_first_proves_one() {
    let mut master = master();
    let other: Pid = "slave(1)@10.0.0.9:5051".parse().unwrap();
    let out = agent(&mut master, register());
    feed(&mut master, applied(&out).remove(0));
    let id = master.agents().keys().next().unwrap().clone();
    for key in [1, 2, 1] {
        node_calls(&mut master, key, &agent_pid(), reregister(id.as_str(), Vec::new()));
        assert_eq!(master.registry.node(&id).unwrap().key, KeyFingerprint::from_bytes([1; 32]));
    }
    // Behind NAT, several nodes can have one address.
    let before = master.agents()[&id].clone();
    assert_eq!(node_calls(&mut master, 2, &agent_pid(), AgentCall::Unregister).len(), 0);
    assert_eq!(master.agents()[&id].pid, before.pid);
    // The agent moves to another host with its work directory.
    feed(&mut master, Input::Exited { pid: agent_pid() });
    node_calls(&mut master, 1, &other, reregister(id.as_str(), Vec::new()));
    assert_eq!(master.registry.node(&id).unwrap().ip, Some(other.address().ip()));
}

/// Otherwise the new process would take over the ID of the previous one, and be registered twice.
#[test]
fn pending_return_does_not_apply_to_the_next_process_at_the_address() {
    let mut master = master();
    let returning = applied(&agent(&mut master, reregister("S1", Vec::new())));
    let admitting = applied(&agent(&mut master, register()));
    for input in returning {
        let out = feed(&mut master, input);
        assert!(!out.iter().any(|output| matches!(output, Output::ToAgent { .. })), "{out:?}");
    }
    assert!(master.agents().is_empty(), "S1 has not returned");
    for input in admitting {
        feed(&mut master, input);
    }
    assert_eq!(master.agents().len(), 1);
    assert!(!master.agents().contains_key(&AgentId::from("S1")));
    let mut out = Vec::new();
    let later = NOW + master.config().agent_reregister_timeout + Duration::from_secs(1);
    master.tick(later, &mut out);
    let unreachable = |operation: &Operation| matches!(operation, Operation::MarkAgentUnreachable { agent_id, .. } if agent_id.as_str() == "S1");
    assert!(operations(&out).iter().any(unreachable), "S1 did not return: {out:?}");
}

#[test]
fn agent_that_exits_during_its_admission_is_removed() {
    let mut master = master();
    let out = agent(&mut master, register());
    assert!(out.iter().any(|output| matches!(output, Output::Link { pid } if *pid == agent_pid())));
    feed(&mut master, Input::Exited { pid: agent_pid() });
    let out = feed(&mut master, applied(&out).remove(0));
    assert!(matches!(operations(&out).as_slice(), [Operation::RemoveAgent { .. }]), "{out:?}");
    assert!(master.agents().is_empty());
}

/// Otherwise a framework could get TASK_FINISHED by reconciliation, and then TASK_STARTING by the task's updates.
#[test]
fn reconciliation_does_not_run_ahead_of_status_updates() {
    let mut master = master();
    let scheduler: Pid = "scheduler@10.0.0.3:6000".parse().unwrap();
    let framework = FrameworkInfo { id: Some("F".into()), ..FrameworkInfo::new("f") };
    let call = |call| SchedulerCall { framework_id: Some("F".into()), call };
    let subscribe = call(Call::Subscribe {
        framework,
        suppressed_roles: BTreeSet::new(),
        offer_constraints: Default::default(),
    });
    let out = feed(
        &mut master,
        Input::Scheduler { from: scheduler.clone(), subject: Subject::ADMIN, call: subscribe },
    );
    feed(&mut master, applied(&out).remove(0));
    let task = Task {
        name: String::new(),
        task_id: "t".into(),
        framework_id: "F".into(),
        executor_id: ExecutorId::from("t"),
        command_executor: true,
        supervision: Default::default(),
        has_disk: false,
        nested_needs: None,
        agent_id: "S1".into(),
        state: TaskState::Finished,
        resources: "cpus:1".parse().unwrap(),
        allocated_to: None,
        statuses: Vec::new(),
        status_update_state: None,
        status_update_uuid: None,
        user: None,
        labels: Vec::new(),
        kill_policy: None,
        details: None,
    };
    let out = agent(&mut master, reregister("S1", vec![task]));
    feed(&mut master, applied(&out).remove(0));
    let reconcile = call(Call::Reconcile { tasks: Vec::new() });
    let out =
        feed(&mut master, Input::Scheduler { from: scheduler, subject: Subject::ADMIN, call: reconcile });
    let reported = |output: &Output| match output {
        Output::ToScheduler { event: Event::Update(status), .. } => Some(status.state),
        _ => None,
    };
    assert_eq!(out.iter().find_map(reported), Some(TaskState::Staging));
}

fn host_key(key: u8) -> HostKey {
    KeyFingerprint::from_bytes([key; 32]).into()
}

fn with_attributes(attributes: &str) -> AgentInfo {
    AgentInfo { attributes: attributes.parse().unwrap(), ..info(None) }
}

/// Registers a new agent from the host with this key. Returns its attributes, or the reason of its rejection.
fn host_registers(master: &mut Master, key: u8, agent: AgentInfo) -> String {
    let agent = AgentInfo { hostname: format!("{}{key}", agent.hostname), ..agent };
    registers_at(master, key, &format!("10.0.0.{key}:5051"), agent)
}

fn registers_at(master: &mut Master, key: u8, address: &str, agent: AgentInfo) -> String {
    let pid: Pid = format!("slave(1)@{address}").parse().unwrap();
    node_calls(master, key, &pid, AgentCall::Unregister);
    let out = node_calls(master, key, &pid, AgentCall::Register { agent, version: "1".into() });
    feed(master, Input::Hosts(master.registry.hosts.clone()));
    let result = out.iter().find_map(|output| match output {
        Output::ToAgent { event: AgentEvent::Rejected { message }, .. } => Some(message.clone()),
        Output::ToAgent { event: AgentEvent::Registered { agent_id, .. }, .. } => {
            Some(master.agents()[agent_id].info.attributes.to_string())
        }
        _ => None,
    });
    result.unwrap()
}

/// Commits a change, and returns the attributes of all agents.
fn change_hosts(master: &mut Master, change: HostChange) -> Vec<String> {
    Arc::make_mut(&mut master.registry).apply(&Operation::ChangeAccess(AccessChange::Hosts(change)));
    let restored = registry::codec::decode_state(&registry::codec::encode_state(&master.registry)).unwrap();
    for input in applied(&feed(master, Input::Hosts(restored.hosts))) {
        feed(master, input);
    }
    master.agents().values().map(|agent| agent.info.attributes.to_string()).collect()
}

#[test]
fn host_cannot_change_its_description_by_registering_as_a_new_agent() {
    let master = &mut master();
    let first = "zone:students;level:1.5;slots:[1-3]";
    assert_eq!(host_registers(master, 1, with_attributes(first)), first);
    let renamed = AgentInfo { hostname: "vault".to_owned(), ..with_attributes(first) };
    for changed in [with_attributes("zone:finance"), with_attributes(""), renamed] {
        let message = host_registers(master, 1, changed);
        assert!(message.contains("'meseta host unpin 0101010101010101'"), "{message}");
    }
    change_hosts(master, HostChange::Unpin { host: host_key(2) });
    let with_new_gpu = "level:1.5;slots:[1-3];zone:students;gpu_model:A100";
    assert_eq!(host_registers(master, 1, with_attributes(with_new_gpu)), with_new_gpu);
    change_hosts(master, HostChange::Unpin { host: host_key(1) });
    assert_eq!(host_registers(master, 1, with_attributes("zone:lab")), "zone:lab");
    master.permissions = crate::core::Permissions::new(access::AccessPolicy::mesos(Default::default()));
    assert_eq!(host_registers(master, 1, with_attributes("zone:any")), "zone:any");
}

#[test]
fn assigned_attribute_is_taken_from_hosts_that_have_only_declared_it() {
    let master = &mut master();
    for (key, attributes) in [(1, "rack:r1"), (2, "zone:finance"), (3, "zone:students")] {
        host_registers(master, key, with_attributes(attributes));
    }
    let assign = |text: &str| HostChange::Assign { host: host_key(1), attributes: text.parse().unwrap() };
    assert_eq!(change_hosts(master, assign("zone:finance")), ["rack:r1;zone:finance", "", "zone:students"]);
    assert_eq!(change_hosts(master, assign("")), ["rack:r1", "", "zone:students"]);
    assert_eq!(host_registers(master, 2, with_attributes("zone:finance")), "");
    assert_eq!(host_registers(master, 3, with_attributes("zone:finance")), "zone:students");
    let message = host_registers(master, 4, with_attributes("zone:other"));
    assert!(message.contains("'meseta host assign HOST --attributes=zone:VALUE'"), "{message}");
}

#[test]
fn new_host_cannot_take_the_name_of_a_host_at_another_address() {
    let master = &mut master();
    let agent = || with_attributes("rack:r1");
    assert_eq!(registers_at(master, 1, "10.0.0.1:5051", agent()), "rack:r1");
    let message = registers_at(master, 2, "10.0.0.2:5051", agent());
    assert!(message.contains("'meseta host unpin 0101010101010101'"), "{message}");
    change_hosts(master, HostChange::Unpin { host: host_key(1) });
    assert_eq!(registers_at(master, 2, "10.0.0.2:5051", agent()), "rack:r1");
    assert_eq!(registers_at(master, 3, "10.0.0.2:5052", agent()), "rack:r1");
}

#[test]
fn stolen_agent_cannot_end_the_restored_maintenance_of_another_host() {
    let master = &mut master();
    for key in [1, 2] {
        host_registers(master, key, info(None));
    }
    let hold = RecoveryHold { cause: HoldCause::Backup, restored_at: UnixTime(1), state_at: None };
    let machines = vec![registry::MachineId { hostname: "host1".into(), ip: String::new() }];
    let mut state = (*master.registry).clone();
    state.apply(&Operation::StartMaintenance { machines });
    state.apply(&Operation::set_recovery_hold(Some(&hold)));
    let restored = &mut self::master();
    restored.recover(NOW, Arc::new(state));
    feed(restored, Input::Hosts(master.registry.hosts.clone()));
    for (key, stays_down) in [(2, true), (1, false)] {
        let mut call = reregister("later", Vec::new());
        if let AgentCall::Reregister { agent, .. } = &mut call {
            agent.hostname = "host1".to_owned();
        }
        let pid: Pid = format!("slave(1)@10.0.0.{key}:5051").parse().unwrap();
        node_calls(restored, key, &pid, call);
        assert_eq!(restored.registry.maintenance.is_down("host1", pid.address().ip()), stays_down);
    }
}

#[test]
fn return_from_a_new_address_is_rejected_only_if_the_old_address_responds() {
    for old_address_responds in [true, false] {
        let master = &mut master();
        registers_at(master, 2, "10.0.0.2:5051", info(None));
        let id = master.agents().keys().next().unwrap().clone();
        let moved: Pid = "slave(1)@10.0.0.77:5051".parse().unwrap();
        let is_rejected = |master: &mut Master| {
            let out = node_calls(master, 2, &moved, reregister(id.as_str(), Vec::new()));
            out.iter()
                .any(|output| matches!(output, Output::ToAgent { event: AgentEvent::Shutdown { .. }, .. }))
        };
        assert!(!is_rejected(master) && !is_rejected(master));
        assert_eq!(master.agents()[&id].pid, agent_pid());
        if old_address_responds {
            node_calls(master, 2, &agent_pid(), AgentCall::Pong);
        } else {
            feed(master, Input::Unresponsive { pid: agent_pid() });
        }
        assert_eq!(is_rejected(master), old_address_responds);
        assert_eq!(master.agents()[&id].pid == moved, !old_address_responds);
    }
}

#[test]
fn results_of_unknown_operations_are_limited() {
    let mut master = master();
    let result = |number: usize| OperationResult {
        uuid: protocol::Uuid((number as u128).to_be_bytes()),
        framework_id: Some("F".into()),
        operation_id: Some(format!("o{number}").as_str().into()),
        outcome: OperationOutcome::Failed,
        message: "x".repeat(if number == 0 { 2 * MAX_REASON_CHARS } else { 1 }),
    };
    let mut call = reregister("S", Vec::new());
    if let AgentCall::Reregister { frameworks, operations, .. } = &mut call {
        frameworks.push(FrameworkInfo { id: Some("F".into()), ..FrameworkInfo::new("f") });
        operations.extend((0..=MAX_OPERATIONS_PER_AGENT).map(result));
    }
    for input in applied(&agent(&mut master, call)) {
        feed(&mut master, input);
    }
    let records = &master.agents().values().next().unwrap().operations;
    assert_eq!(records.len(), MAX_OPERATIONS_PER_AGENT);
    assert_eq!(records[0].result.as_ref().unwrap().message.len(), MAX_REASON_CHARS);
}
