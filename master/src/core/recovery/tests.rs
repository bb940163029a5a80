//! Stamps, and the actions that a hold suspends.

use std::sync::Arc;
use std::time::Duration;

use access::Subject;
use allocator::{AllocatorConfig, Hierarchical};
use api::recovery::Confirmation;
use libactor::{Machine, RequestId, Time};
use protocol::messages::{AgentCall, AgentEvent};
use protocol::recovery::{HoldCause, Ledger, RecoveryHold, StateStamp};
use protocol::{AgentInfo, CommandInfo, FrameworkInfo, Task, TaskInfo, TaskState, UnixTime};
use registry::{Drain, MachineId, Operation, State};

use crate::core::{Input, Master, MasterConfig, OperatorRequest, Output};

/// A master whose registry commits at once, and whose agent answers pings and requests for its ledger.
struct LoneLeader {
    master: Master,
    now: Time,
    events: Vec<AgentEvent>,
}

fn agent() -> AgentInfo {
    let resources = "cpus:4".parse().unwrap();
    AgentInfo { id: Some("a".into()), ..AgentInfo::new("host".into(), 5051, resources) }
}

fn framework() -> FrameworkInfo {
    FrameworkInfo { id: Some("f".into()), ..FrameworkInfo::new("spark") }
}

impl LoneLeader {
    fn new(state: &State, seed: u64) -> Self {
        let now = Time::from_nanos(1_000_000_000);
        let allocator = Box::new(Hierarchical::new(AllocatorConfig::default(), 1));
        let mut master = Master::new(MasterConfig::default(), seed, now, allocator);
        master.recover(now, Arc::new(state.clone()));
        master.propose_stamp_key(seed.into());
        Self { master, now, events: Vec::new() }
    }

    fn feed(&mut self, input: Input) {
        let mut out = Vec::new();
        self.master.handle(self.now, input, &mut out);
        self.execute(out);
    }

    fn execute(&mut self, out: Vec<Output>) {
        self.master.check();
        for output in out {
            match output {
                Output::Apply { ticket, operation } => self.feed(Input::Applied { ticket, operation }),
                Output::ToAgent { event: AgentEvent::Ping { .. }, .. } => self.call(AgentCall::Pong),
                Output::ToAgent { event: AgentEvent::ReportLedger { .. }, .. } => {
                    self.call(AgentCall::Ledger(Ledger::default()))
                }
                Output::ToAgent { event: AgentEvent::Reregistered { .. }, .. } => {}
                Output::ToAgent { event, .. } => self.events.push(event),
                _ => {}
            }
        }
    }

    fn call(&mut self, call: AgentCall) {
        self.feed(Input::Agent { from: "slave(1)@10.0.0.2:5051".parse().unwrap(), node: None, call });
    }

    fn reregister(&mut self, stamp: Option<StateStamp>) {
        let info = TaskInfo::command("t", "a".into(), "cpus:1".parse().unwrap(), CommandInfo::shell("true"));
        self.call(AgentCall::Reregister {
            agent: agent(),
            version: "1".into(),
            executors: Vec::new(),
            tasks: vec![Task::new("f".into(), &info, TaskState::Running)],
            frameworks: vec![framework()],
            operations: Vec::new(),
            stamp,
        });
    }

    fn run(&mut self, minutes: u64) {
        for _ in 0..6 * minutes {
            self.now = self.now + Duration::from_secs(10);
            let mut out = Vec::new();
            self.master.tick(self.now, &mut out);
            self.execute(out);
        }
    }

    fn confirm(&mut self, choice: Confirmation) {
        let request = OperatorRequest::ConfirmRecovery(choice);
        self.feed(Input::Operator { request_id: RequestId(1), subject: Subject::ADMIN, request });
    }

    fn stamp(&mut self) -> Option<StateStamp> {
        self.feed(Input::SchedulerWrote { revision: 100 });
        self.reregister(None);
        self.run(1);
        let Some(AgentEvent::Stamp(stamp)) = self.events.pop() else { panic!("the agent must get a stamp") };
        Some(stamp)
    }
}

fn restored(operation: Operation) -> LoneLeader {
    let mut state = State::default();
    let hold = RecoveryHold { cause: HoldCause::Backup, restored_at: UnixTime(1), state_at: None };
    state.apply(&Operation::AdmitAgent { agent: agent().into(), node: None });
    state.apply(&operation);
    state.apply(&Operation::set_recovery_hold(Some(&hold)));
    LoneLeader::new(&state, 1)
}

#[test]
fn only_a_genuine_stamp_of_a_lost_state_starts_a_hold() {
    let mut original = LoneLeader::new(&State::default(), 1);
    let genuine = original.stamp();
    original.reregister(genuine.clone());
    assert!(!original.master.is_on_hold());

    let mut copy = LoneLeader::new(&original.master.registry, 2);
    copy.reregister(LoneLeader::new(&State::default(), 3).stamp());
    assert!(!copy.master.is_on_hold(), "the stamp has another key");
    copy.reregister(genuine.clone());
    assert!(LoneLeader::new(&copy.master.registry, 4).master.is_on_hold());
    copy.confirm(Confirmation::default());
    copy.reregister(genuine);
    assert!(!copy.master.is_on_hold(), "the stamp is from before the recovery");
}

#[test]
fn failover_timeouts_start_at_the_confirmation() {
    let mut leader =
        restored(Operation::SubscribeFramework { framework: framework().into(), at: UnixTime(0) });
    leader.confirm(Confirmation::default());
    assert_eq!(leader.master.comparison().recovery_report().missing_agents, 1);
    leader.reregister(None);
    leader.run(29);
    leader.confirm(Confirmation::default());
    leader.run(5);
    assert_eq!(leader.events, []);
    leader.run(10);
    assert_eq!(leader.events, [AgentEvent::ShutdownFramework { framework_id: "f".into() }]);
}

#[test]
fn restored_drain_kills_tasks_only_on_request() {
    for (revert, event) in
        [(false, AgentEvent::Reactivate), (true, AgentEvent::Drain { max_grace_period: None })]
    {
        let drain = Drain { max_grace_period: None, mark_gone: true, drained: false };
        let mut leader = restored(Operation::DrainAgent { agent_id: "a".into(), drain });
        leader.reregister(None);
        leader.run(30);
        assert_eq!(leader.events, []);
        leader.confirm(Confirmation { revert, ..Confirmation::default() });
        assert_eq!(leader.events, [event]);
    }
}

#[test]
fn restored_maintenance_shuts_no_agent_down() {
    let machines = vec![MachineId { hostname: "host".into(), ip: String::new() }];
    let mut leader = restored(Operation::StartMaintenance { machines });
    leader.reregister(None);
    leader.reregister(None);
    assert_eq!(leader.events, []);
    assert_eq!(leader.master.comparison().recovery_report().reported_agents, 1);
}
