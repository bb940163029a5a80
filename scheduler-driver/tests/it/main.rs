//! Tests of drivers against masters that the test plays.
#![allow(clippy::unwrap_used, reason = "tests")]

mod actors;

use std::collections::BTreeSet;
use std::future::Future;
use std::time::Duration;

use libactor::detect::{self, AnnouncerHandle, LeaderAnnouncement};
use libactor::{Me, Node, NodeConfig, Pid, Receive};
use scheduler_driver::protocol::messages::{Call, Event, MASTERS, MasterInfo, SchedulerCall};
use scheduler_driver::protocol::{
    Attributes, CommandInfo, FrameworkId, FrameworkInfo, Offer, OfferId, Resources, Role, Source, TaskInfo,
    TaskState, TaskStatus, Uuid,
};
use scheduler_driver::{Scheduler, SchedulerDriver, Status};
use tokio::sync::mpsc;
use tokio::task::LocalSet;

/// A master that the test controls.
struct Master {
    node: Node,
    me: Me,
    calls: mpsc::Receiver<(Pid, SchedulerCall)>,
    announcer: AnnouncerHandle,
}

struct MasterActor(mpsc::Sender<(Pid, SchedulerCall)>);

impl actix::Actor for MasterActor {
    type Context = libactor::Context<Self>;
}

impl Receive<SchedulerCall> for MasterActor {
    fn receive(&mut self, message: SchedulerCall, from: Option<Pid>, _: &mut libactor::Context<Self>) {
        self.0
            .try_send((from.expect("drivers are actors"), message))
            .expect("the test must receive all calls");
    }
}

impl Master {
    async fn start() -> Self {
        let node = node().await;
        let (sender, calls) = mpsc::channel(1_000);
        let (me_sender, me) = std::sync::mpsc::sync_channel(1);
        node.spawn_with(
            "master",
            |me: Me| {
                me_sender.send(me).unwrap();
                MasterActor(sender)
            },
            |install| {
                install.message::<SchedulerCall>();
            },
        )
        .unwrap();
        let announcer = detect::spawn_announcer(&node, MASTERS, announcement(1, &node)).unwrap();
        Self { node, me: me.recv().unwrap(), calls, announcer }
    }

    fn address(&self) -> String {
        self.node.address().to_string()
    }

    /// Announces a leader to the drivers that watch this master.
    async fn announce(&self, epoch: u64, leader: &Node) {
        self.announcer.announce(announcement(epoch, leader)).await.unwrap();
    }

    async fn call(&mut self) -> (Pid, SchedulerCall) {
        self.calls.recv().await.expect("the driver must make a call")
    }

    async fn subscription(&mut self) -> (Pid, FrameworkInfo, BTreeSet<Role>) {
        match self.call().await {
            (from, SchedulerCall { call: Call::Subscribe { framework, suppressed_roles, .. }, .. }) => {
                (from, framework, suppressed_roles)
            }
            (_, other) => panic!("expected a subscription, not {other:?}"),
        }
    }

    fn tell(&self, to: &Pid, event: Event) {
        self.me.tell(to, event).unwrap();
    }

    /// Accepts the next subscription, and returns the address of the driver.
    async fn accept_subscription(&mut self) -> Pid {
        let (driver, _, _) = self.subscription().await;
        let master = MasterInfo {
            domain: None,
            id: "m".into(),
            pid: self.me.pid().to_string(),
            hostname: "host".into(),
            version: "0".into(),
        };
        self.tell(&driver, Event::Subscribed { framework_id: "f".into(), master, resubscribed: false });
        driver
    }
}

fn announcement(epoch: u64, leader: &Node) -> LeaderAnnouncement {
    LeaderAnnouncement { epoch, leader: Some(leader.pid("master")), members: Vec::new(), lineage: None }
}

async fn node() -> Node {
    Node::bind(NodeConfig { listen: "127.0.0.1:0".parse().unwrap(), ..NodeConfig::default() }).await.unwrap()
}

fn offer(id: &str) -> Offer {
    Offer {
        domain: None,
        unavailability: None,
        id: id.into(),
        framework_id: "f".into(),
        agent_id: "a".into(),
        hostname: "host".into(),
        address: "127.0.0.1:1".into(),
        role: Role::default(),
        resources: "cpus:1".parse().unwrap(),
        attributes: Attributes::default(),
        executor_ids: Vec::new(),
    }
}

fn update(task: &str, state: TaskState, uuid: u8) -> TaskStatus {
    let mut status = TaskStatus::new(task.into(), state, Source::Executor);
    status.agent_id = Some("a".into());
    status.uuid = Some(Uuid([uuid; 16]));
    status
}

/// A callback of the test's scheduler.
#[derive(Debug, PartialEq, Eq)]
enum RecordedCallback {
    Registered,
    Reregistered,
    Disconnected,
    Offers(Vec<OfferId>),
    Update(TaskState),
    Error(String),
}

/// A scheduler that reports its callbacks to the test and launches a task for each offer.
struct TestScheduler {
    callbacks: mpsc::Sender<RecordedCallback>,
    /// Blocks the `registered` callback until the test sends.
    gate: Option<std::sync::mpsc::Receiver<()>>,
    panics: bool,
}

impl TestScheduler {
    fn new() -> (Self, mpsc::Receiver<RecordedCallback>) {
        let (callbacks, receiver) = mpsc::channel(1_000);
        (Self { callbacks, gate: None, panics: false }, receiver)
    }

    fn report(&self, callback: RecordedCallback) {
        self.callbacks.try_send(callback).unwrap();
    }
}

impl Scheduler for TestScheduler {
    fn registered(&mut self, driver: &SchedulerDriver, id: &FrameworkId, _: &MasterInfo) {
        assert_eq!((id.as_str(), driver.status()), ("f", Status::Running));
        self.report(RecordedCallback::Registered);
        if let Some(gate) = self.gate.take() {
            gate.recv().unwrap();
        }
        assert!(!self.panics, "requested by the test");
    }

    fn reregistered(&mut self, _: &SchedulerDriver, _: &MasterInfo) {
        self.report(RecordedCallback::Reregistered);
    }

    fn disconnected(&mut self, _: &SchedulerDriver) {
        self.report(RecordedCallback::Disconnected);
    }

    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        self.report(RecordedCallback::Offers(offers.iter().map(|offer| offer.id.clone()).collect()));
        for offer in offers {
            let task =
                TaskInfo::command("t", offer.agent_id, Resources::default(), CommandInfo::shell("true"));
            assert_eq!(driver.launch_tasks([offer.id], vec![task]), Status::Running);
        }
    }

    fn status_update(&mut self, driver: &SchedulerDriver, status: &TaskStatus) {
        self.report(RecordedCallback::Update(status.state));
        if status.state == TaskState::Finished {
            assert_eq!(driver.stop(false), Status::Stopped);
            // Joining in a callback must not deadlock.
            assert_eq!(driver.join(), Status::Stopped);
        }
    }

    fn error(&mut self, driver: &SchedulerDriver, message: &str) {
        assert_eq!(driver.status(), Status::Aborted);
        self.report(RecordedCallback::Error(message.to_owned()));
    }
}

/// Runs a test on a `LocalSet`, which actors need, with a timeout.
fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        tokio::time::timeout(Duration::from_secs(90), test).await.expect("the test must end in time");
    });
}

#[test]
fn a_framework_runs_from_subscription_to_teardown() {
    run(async {
        let mut master = Master::start().await;
        let (scheduler, mut callbacks) = TestScheduler::new();
        let driver = SchedulerDriver::new(scheduler, FrameworkInfo::new("test"), &master.address()).unwrap();
        assert_eq!(
            (driver.status(), driver.kill_task(&"t".into())),
            (Status::NotStarted, Status::NotStarted)
        );
        assert_eq!(driver.join(), Status::NotStarted);
        assert_eq!(driver.start(), Status::Running);
        let pid = master.accept_subscription().await;
        assert!(pid.name().starts_with("scheduler-"));
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Registered));

        master.tell(&pid, Event::Offers(vec![offer("o1")]));
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Offers(vec!["o1".into()])));
        let (_, call) = master.call().await;
        assert_eq!(call.framework_id, Some("f".into()));
        assert!(matches!(call.call, Call::Accept { offer_ids, .. } if offer_ids == ["o1".into()]));

        master.tell(&pid, Event::Update(update("t", TaskState::Running, 1)));
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Update(TaskState::Running)));
        let (_, call) = master.call().await;
        let uuid = Uuid([1; 16]);
        let acknowledge = Call::Acknowledge { agent_id: "a".into(), task_id: "t".into(), uuid };
        assert_eq!(call.call, acknowledge);

        // The callback stops the driver, so the update is not acknowledged.
        master.tell(&pid, Event::Update(update("t", TaskState::Finished, 2)));
        assert_eq!(master.call().await.1.call, Call::Teardown);
        assert_eq!(driver.ended().await, Status::Stopped);
        assert_eq!(driver.join(), Status::Stopped);
        assert_eq!(driver.kill_task(&"t".into()), Status::Stopped);
        assert_eq!(driver.error(), None);
        master.node.shutdown().await;
    });
}

#[test]
fn a_slow_callback_does_not_delay_calls() {
    run(async {
        let mut master = Master::start().await;
        let (mut scheduler, mut callbacks) = TestScheduler::new();
        let (open, gate) = std::sync::mpsc::sync_channel(1);
        scheduler.gate = Some(gate);
        // On one node, messages are in the mailbox at once: the kill comes after the rescind.
        let driver = SchedulerDriver::builder(scheduler, FrameworkInfo::new("test"), &master.address())
            .node(&master.node)
            .build()
            .unwrap();
        driver.start();
        let pid = master.accept_subscription().await;
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Registered));
        // The session continues while the callback is blocked.
        master.tell(&pid, Event::Offers(vec![offer("o1"), offer("o2")]));
        master.tell(&pid, Event::Rescind("o1".into()));
        driver.kill_task(&"t".into());
        assert!(matches!(master.call().await.1.call, Call::Kill { .. }));
        open.send(()).unwrap();
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Offers(vec!["o2".into()])));
        driver.stop(true);
        assert_eq!(driver.ended().await, Status::Stopped);
        master.node.shutdown().await;
    });
}

#[test]
fn a_panic_aborts_only_the_driver() {
    run(async {
        let mut master = Master::start().await;
        let (mut scheduler, _callbacks) = TestScheduler::new();
        scheduler.panics = true;
        let driver = SchedulerDriver::new(scheduler, FrameworkInfo::new("test"), &master.address()).unwrap();
        driver.start();
        master.accept_subscription().await;
        assert_eq!(driver.ended().await, Status::Aborted);
        assert!(driver.error().unwrap().contains("requested by the test"));
        master.node.shutdown().await;
    });
}

#[test]
fn a_rejected_subscription_aborts_the_driver() {
    run(async {
        let mut master = Master::start().await;
        let (scheduler, mut callbacks) = TestScheduler::new();
        let driver = SchedulerDriver::new(scheduler, FrameworkInfo::new("test"), &master.address()).unwrap();
        driver.start();
        let (pid, _, _) = master.subscription().await;
        master.tell(&pid, Event::Error("Framework has been removed".into()));
        assert_eq!(
            callbacks.recv().await,
            Some(RecordedCallback::Error("Framework has been removed".into()))
        );
        assert_eq!(driver.ended().await, Status::Aborted);
        master.node.shutdown().await;
    });
}

#[test]
fn a_driver_follows_the_leader_with_its_id_and_suppressed_roles() {
    run(async {
        let mut first = Master::start().await;
        let mut second = Master::start().await;
        second.announce(1, &first.node).await;
        let (scheduler, mut callbacks) = TestScheduler::new();
        let own = node().await;
        let masters = format!("master@{},{}", first.address(), second.address());
        let driver = SchedulerDriver::builder(scheduler, FrameworkInfo::new("test"), &masters)
            .node(&own)
            .build()
            .unwrap();
        driver.start();
        let pid = first.accept_subscription().await;
        assert_eq!(pid.address(), own.address());
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Registered));
        driver.suppress_offers([]);
        assert!(matches!(first.call().await.1.call, Call::Suppress { .. }));
        // The first master does not know yet that it was deposed: its events are ignored.
        second.announce(2, &second.node).await;
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Disconnected));
        first.tell(&pid, Event::Update(update("t", TaskState::Running, 1)));
        // Tasks that are launched without a master are lost.
        let task = TaskInfo::command("t", "a".into(), Resources::default(), CommandInfo::shell("true"));
        let (from, framework, suppressed) = second.subscription().await;
        assert_eq!((framework.id, suppressed), (Some("f".into()), BTreeSet::from([Role::default()])));
        driver.launch_tasks(["o1".into()], vec![task]);
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Update(TaskState::Lost)));
        let master = MasterInfo {
            domain: None,
            id: "n".into(),
            pid: String::new(),
            hostname: String::new(),
            version: String::new(),
        };
        second.tell(&from, Event::Subscribed { framework_id: "f".into(), master, resubscribed: true });
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Reregistered));
        // The same master with another epoch is a new leader.
        second.announce(3, &second.node).await;
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Disconnected));
        assert_eq!(second.accept_subscription().await, from);
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Reregistered));
        // The master's process exits.
        second.node.shutdown().await;
        assert_eq!(callbacks.recv().await, Some(RecordedCallback::Disconnected));
        driver.abort();
        assert_eq!(driver.ended().await, Status::Aborted);
        first.node.shutdown().await;
        own.shutdown().await;
    });
}

#[test]
fn invalid_master_addresses_are_rejected() {
    let (scheduler, _) = TestScheduler::new();
    let error = SchedulerDriver::new(scheduler, FrameworkInfo::new("test"), "http://somewhere").unwrap_err();
    assert!(error.to_string().contains("http://somewhere"));
}
