//! A single master on a real node: messages to other actors, metrics and snapshots.

use std::collections::BTreeSet;

use actix::Actor;
use libactor::{Context, Me, Node, NodeConfig, Pid, Receive};
use master::core::MasterConfig;
use master::{GroupHandle, Start};
use protocol::messages::{AgentCall, AgentEvent, Call, Event, SchedulerCall};
use protocol::{
    AgentInfo, CommandInfo, Filters, FrameworkInfo, Operation, Source, StatusUpdate, TaskInfo, TaskState,
    TaskStatus, Uuid,
};
use tokio::sync::mpsc;
use tokio::task::LocalSet;

/// An actor that records the messages it receives.
struct Recorder<T>(mpsc::Sender<T>);

impl<T: 'static> Actor for Recorder<T> {
    type Context = Context<Self>;
}

impl<T: libactor::Message + Unpin> Receive<T> for Recorder<T> {
    fn receive(&mut self, message: T, _: Option<Pid>, _: &mut Context<Self>) {
        self.0.try_send(message).expect("the channel has room for the messages of a test");
    }
}

/// Sends and receives the messages of a test.
pub(crate) struct TestActor<T> {
    pub(crate) me: Me,
    received: mpsc::Receiver<T>,
}

impl<T: libactor::Message + Unpin> TestActor<T> {
    pub(crate) fn new(node: &Node, name: &str) -> Self {
        let (sender, received) = mpsc::channel(4096);
        let mut handle = None;
        let make = |me: Me| {
            handle = Some(me);
            Recorder(sender)
        };
        node.spawn_with(name, make, |install| {
            install.message::<T>();
        })
        .expect("the name is free");
        Self { me: handle.expect("the actor is created when it is spawned"), received }
    }

    pub(crate) async fn next(&mut self) -> T {
        self.received.recv().await.expect("another message arrives")
    }
}

pub(crate) async fn node() -> Node {
    let config = NodeConfig { check_machines: true, ..NodeConfig::default() };
    Node::bind(config).await.expect("a port is free")
}

fn run(test: impl AsyncFnOnce(Node, Node, GroupHandle)) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime can be created");
    LocalSet::new().block_on(&runtime, async {
        let here = node().await;
        let there = node().await;
        let start = || Start::alone(&here, MasterConfig::default(), 7);
        let handle = master::start(&here, start()).expect("the master can be started");
        assert!(master::start(&here, start()).is_err(), "a node has only one master");
        assert!(handle.leads().await);
        test(here.clone(), there.clone(), handle).await;
        there.shutdown().await;
        here.shutdown().await;
    });
}

pub(crate) fn agent_info() -> AgentInfo {
    AgentInfo::new("h1".to_owned(), 5051, "cpus:4;mem:1024;ports:[1-9]".parse().expect("valid resources"))
}

#[test]
fn task_is_launched_and_reported() {
    run(async |here, there, master| {
        let mut scheduler = TestActor::<Event>::new(&there, "s1");
        let mut agent = TestActor::<AgentEvent>::new(&there, "a1");
        let subscribe = Call::Subscribe {
            framework: FrameworkInfo::new("f"),
            suppressed_roles: BTreeSet::new(),
            offer_constraints: Default::default(),
        };
        let call = SchedulerCall { framework_id: None, call: subscribe };
        scheduler.me.tell(&master.pid(), call).expect("the call can be sent");
        let Event::Subscribed { framework_id, master: info, .. } = scheduler.next().await else {
            panic!("the first event is Subscribed");
        };
        assert_eq!(info.pid, master.pid().to_string());
        let register = AgentCall::Register { agent: agent_info(), version: "1".into() };
        agent.me.tell(&master.pid(), register).expect("the call can be sent");
        let AgentEvent::Registered { agent_id, .. } = agent.next().await else {
            panic!("the first event is Registered")
        };
        assert!(matches!(agent.next().await, AgentEvent::Ping { connected: true }));
        let Event::Offers(offers) = scheduler.next().await else { panic!("the next event has offers") };
        let resources = "cpus:1;mem:64".parse().expect("valid resources");
        let task = TaskInfo::command("t1", agent_id, resources, CommandInfo::shell("true"));
        let accept = Call::Accept {
            offer_ids: vec![offers[0].id.clone()],
            operations: vec![Operation::Launch { tasks: vec![task] }],
            filters: Filters::default(),
        };
        let call = SchedulerCall { framework_id: Some(framework_id.clone()), call: accept };
        scheduler.me.tell(&master.pid(), call).expect("the call can be sent");
        assert!(matches!(agent.next().await, AgentEvent::RunTask { .. }));
        let mut status = TaskStatus::new("t1".into(), TaskState::Running, Source::Executor);
        status.uuid = Some(Uuid([1; 16]));
        let update = StatusUpdate { framework_id, status, latest_state: TaskState::Running };
        agent.me.tell(&master.pid(), AgentCall::Update(update)).expect("the call can be sent");
        assert!(
            matches!(scheduler.next().await, Event::Update(status) if status.state == TaskState::Running)
        );

        let snapshot = master.snapshot().await.expect("the master is running");
        assert_eq!(
            snapshot
                .frameworks
                .values()
                .next()
                .expect("there is one")
                .tasks
                .values()
                .next()
                .expect("there is one")
                .task
                .state,
            TaskState::Running
        );
        assert_eq!(snapshot.agents.values().next().expect("there is one").used.to_string(), "cpus:1;mem:64");
        let metrics = here.metrics().snapshot();
        assert_eq!(metrics["master/tasks_running"], 1.0);
        assert_eq!(metrics["master/messages_status_update"], 1.0);
        assert_eq!(metrics["master/cpus_used"], 1.0);
        assert_eq!(metrics["master/cpus_percent"], 0.25);
        assert_eq!(metrics["master/slaves_active"], 1.0);
    });
}

#[test]
fn exit_of_a_scheduler_is_detected() {
    run(async |_, there, master| {
        let scheduler = TestActor::<Event>::new(&there, "s1");
        let mut other = TestActor::<Event>::new(&there, "s2");
        for actor in [&scheduler, &other] {
            let subscribe = Call::Subscribe {
                framework: FrameworkInfo::new("f"),
                suppressed_roles: BTreeSet::new(),
                offer_constraints: Default::default(),
            };
            let call = SchedulerCall { framework_id: None, call: subscribe };
            actor.me.tell(&master.pid(), call).expect("the call can be sent");
        }
        assert!(matches!(other.next().await, Event::Subscribed { .. }));
        scheduler.me.stop();
        // The framework is removed immediately, since it has no failover timeout. Only a snapshot shows that.
        while master.snapshot().await.expect("the master is running").completed_frameworks.is_empty() {
            tokio::task::yield_now().await;
        }
        assert_eq!(master.snapshot().await.expect("the master is running").frameworks.len(), 1);
        master.stop();
    });
}

#[tokio::test]
async fn native_driver_that_exceeds_its_rate_limit_gets_an_error() {
    let test = async {
        let here = node().await;
        let there = node().await;
        let mut start = Start::alone(&here, MasterConfig::default(), 7);
        let limits = r#"{"aggregate_default_qps": 0.001, "aggregate_default_capacity": 2}"#;
        start.master.rate_limits = limits.parse().unwrap();
        let master = master::start(&here, start).unwrap();
        assert!(master.leads().await);
        let mut scheduler = TestActor::<Event>::new(&there, "s1");
        let call = Call::Subscribe {
            framework: FrameworkInfo::new("f"),
            suppressed_roles: BTreeSet::new(),
            offer_constraints: Default::default(),
        };
        scheduler.me.tell(&master.pid(), SchedulerCall { framework_id: None, call }).unwrap();
        let Event::Subscribed { framework_id, .. } = scheduler.next().await else {
            panic!("the first event is Subscribed");
        };
        for _ in 0..4 {
            let call = Call::Reconcile { tasks: Vec::new() };
            scheduler
                .me
                .tell(&master.pid(), SchedulerCall { framework_id: Some(framework_id.clone()), call })
                .unwrap();
        }
        let event = scheduler.next().await;
        assert!(matches!(&event, Event::Error(text) if text.ends_with("capacity(2) exceeded")), "{event:?}");
    };
    LocalSet::new().run_until(test).await;
}
