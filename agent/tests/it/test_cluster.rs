//! Runs the agent's actor with a fake master, executor and containerizer that the test controls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use access::AccessPolicy;
use actix::Actor;
use agent::checkpoint::{NullStore, OpenCheckpoint};
use agent::core::{AgentConfig, ContainerEnd, ContainerSpec, Found};
use agent::edge::snapshot::Snapshot;
use agent::sandbox_gc::SandboxGcSettings;
use agent::shell::{self, AgentHandle, AgentOptions};
use containerizer::interface::all_ended;
use containerizer::plan::{DeviceIo, Pids, Throttling};
use containerizer::{ContainerEvent, Containerizer, Meter, Usage};
use libactor::detect::Leader;
use libactor::{Context, Me, Message, Node, NodeConfig, Pid, Receive};
use protocol::messages::{AgentCall, AgentEvent, ExecutorCall, ExecutorCallKind, ExecutorEvent};
use protocol::wire::common::VersionInfo;
use protocol::{
    AgentInfo, CommandInfo, ContainerId, FrameworkInfo, Source, TaskInfo, TaskState, TaskStatus, Uuid,
};
use tokio::sync::{mpsc, watch};

use crate::client::{Client, Response};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// An actor that forwards the messages it receives, with their senders.
struct Inbox<M>(mpsc::Sender<(Pid, M)>);

impl<M: 'static> Actor for Inbox<M> {
    type Context = Context<Self>;
}

impl<M: Message> Receive<M> for Inbox<M> {
    fn receive(&mut self, message: M, from: Option<Pid>, _: &mut Context<Self>) {
        self.0.try_send((from.expect("the message has a sender"), message)).expect("the test receives it");
    }
}

/// A containerizer that only records its calls.
struct FakeContainerizer {
    calls: mpsc::Sender<ContainerizerCall>,
    events: mpsc::Sender<ContainerEvent>,
    recover_containers: RecoverContainers,
}

/// Returns the state of the containers that the agent wants to recover.
pub(crate) type RecoverContainers = fn(Vec<ContainerId>) -> BTreeMap<ContainerId, Found>;

#[derive(Debug)]
pub(crate) enum ContainerizerCall {
    Launch(Box<ContainerSpec>),
    Destroy(ContainerId),
}

impl Containerizer for FakeContainerizer {
    fn recover(&mut self, containers: Vec<ContainerId>, _rebooted: bool) {
        let containers = (self.recover_containers)(containers);
        self.events.try_send(ContainerEvent::Recovered { containers }).expect("the channel has room");
    }
    fn launch(&mut self, spec: ContainerSpec) {
        self.calls.try_send(ContainerizerCall::Launch(Box::new(spec))).expect("the test receives it");
    }
    fn destroy(&mut self, container_id: &ContainerId) {
        self.calls.try_send(ContainerizerCall::Destroy(container_id.clone())).expect("the test receives it");
    }
    fn meter(&self) -> Option<Arc<dyn Meter>> {
        Some(Arc::new(FakeMeter))
    }
}

/// Reports the same resource usage for all containers.
struct FakeMeter;

impl Meter for FakeMeter {
    fn read(&self, containers: &[(ContainerId, u32)]) -> BTreeMap<ContainerId, Usage> {
        let usage = Usage {
            processes: 2,
            threads: 3,
            cpus_user: Duration::from_millis(60),
            cpus_system: Duration::from_millis(40),
            mem_rss_bytes: 143_904_768,
            mem_limit_bytes: Some(96 << 20),
            cpus_limit: Some(0.5),
            cpu_throttling: Some(Throttling { periods: 7, throttled: 3, time: Duration::from_millis(5) }),
            pids: Some(Pids { current: 4, limit: Some(5), refused: 6 }),
            io: vec![DeviceIo { device: (254, 0), read_bytes: 1, written_bytes: 2, reads: 3, writes: 4 }],
            ..Usage::default()
        };
        containers.iter().map(|(container_id, _)| (container_id.clone(), usage.clone())).collect()
    }
}

pub(crate) async fn next<T>(receiver: &mut mpsc::Receiver<T>) -> T {
    let received = tokio::time::timeout(TIMEOUT, receiver.recv()).await;
    received.expect("a message arrives in time").expect("the sender exists")
}

/// Spawns an actor that receives one type of messages.
pub(crate) fn spawn_inbox<M: Message>(node: &Node, name: &str) -> (Me, mpsc::Receiver<(Pid, M)>) {
    let (sender, receiver) = mpsc::channel(64);
    let (me_sender, me_receiver) = std::sync::mpsc::sync_channel(1);
    let create = move |me: Me| {
        me_sender.send(me).expect("the receiver is waiting");
        Inbox(sender)
    };
    node.spawn_with(name, create, |install| {
        install.message::<M>();
    })
    .unwrap();
    (me_receiver.recv().expect("the actor was created"), receiver)
}

pub(crate) struct TestCluster {
    pub(crate) agent_node: Node,
    pub(crate) other_node: Node,
    pub(crate) agent: AgentHandle,
    pub(crate) master: Me,
    pub(crate) executor: Me,
    pub(crate) master_inbox: mpsc::Receiver<(Pid, AgentCall)>,
    pub(crate) executor_inbox: mpsc::Receiver<(Pid, ExecutorEvent)>,
    pub(crate) containerizer_calls: mpsc::Receiver<ContainerizerCall>,
    pub(crate) containers: mpsc::Sender<ContainerEvent>,
    /// The policy of the cluster. At first, it is that of Mesos without ACLs.
    pub(crate) policy: watch::Sender<Option<AccessPolicy>>,
    pub(crate) work_dir: tempfile::TempDir,
}

impl TestCluster {
    pub(crate) async fn new() -> Self {
        Self::restarted(tempfile::tempdir().unwrap(), NullStore::open(), all_ended).await
    }

    /// Starts an agent with the checkpoint of a previous process.
    pub(crate) async fn restarted(
        work_dir: tempfile::TempDir,
        checkpoint: OpenCheckpoint,
        recover_containers: RecoverContainers,
    ) -> Self {
        Self::start(work_dir, checkpoint, recover_containers, "{}").await
    }

    async fn start(
        work_dir: tempfile::TempDir,
        checkpoint: OpenCheckpoint,
        recover_containers: RecoverContainers,
        acls: &str,
    ) -> Self {
        let bind =
            || Node::bind(NodeConfig { listen: "127.0.0.1:0".parse().unwrap(), ..NodeConfig::default() });
        let agent_node = bind().await.unwrap();
        let other_node = bind().await.unwrap();
        agent_node.set_delegate("slave(1)");
        let (master, master_inbox) = spawn_inbox::<AgentCall>(&other_node, "master");
        let (executor, executor_inbox) = spawn_inbox::<ExecutorEvent>(&other_node, "executor");
        let info = AgentInfo {
            domain: None,
            hostname: "host".into(),
            port: agent_node.address().port(),
            resources: "cpus:4;mem:1000;ports:[31000-32000]".parse().unwrap(),
            attributes: "rack:r1;zone:z1".parse().unwrap(),
            id: None,
        };
        let log_file = work_dir.path().join("agent.log");
        std::fs::write(&log_file, "a line\n").unwrap();
        let (calls, containerizer_calls) = mpsc::channel(64);
        let (containers, events) = mpsc::channel(64);
        let mut config = AgentConfig::new(agent_node.pid("slave(1)"), info, "0.1.0");
        config.boot_id = "boot-2".to_owned();
        config.acls = Arc::new(acls.parse().unwrap());
        let policy = watch::Sender::new(Some(AccessPolicy::mesos(Default::default())));
        let agent = shell::start(
            &agent_node,
            AgentOptions {
                network: None,
                config,
                policy: policy.subscribe(),
                seed: 1,
                containerizer: Box::new(FakeContainerizer {
                    calls,
                    events: containers.clone(),
                    recover_containers,
                }),
                events,
                checkpoint,
                // Keeps sandboxes even if the disk is almost full.
                sandbox_gc: SandboxGcSettings { headroom_millionths: 0, ..Default::default() },
                master: watch::channel(Some(Leader { pid: master.pid().clone(), epoch: 1 })).1,
                is_leaderless: watch::channel(false).1,
                work_dir: work_dir.path().into(),
                flags: BTreeMap::from([("work_dir".to_string(), "/work".to_string())]),
                version: VersionInfo::new("0.1.0"),
                log_file: Some(log_file),
            },
        )
        .unwrap();
        Self {
            agent_node,
            other_node,
            agent,
            master,
            executor,
            master_inbox,
            executor_inbox,
            containerizer_calls,
            containers,
            policy,
            work_dir,
        }
    }

    /// Starts an agent that is registered with the master.
    pub(crate) async fn registered() -> Self {
        Self::registered_with("{}").await
    }

    /// Starts an agent with ACLs that is registered with the master.
    pub(crate) async fn registered_with(acls: &str) -> Self {
        let work_dir = tempfile::tempdir().unwrap();
        let mut cluster = Self::start(work_dir, NullStore::open(), all_ended, acls).await;
        assert!(matches!(next(&mut cluster.master_inbox).await.1, AgentCall::Register { .. }));
        cluster.send_from_master(AgentEvent::Registered { agent_id: "S0".into(), ping_timeout: TIMEOUT });
        cluster.wait_until(|snapshot| snapshot.id.is_some()).await;
        cluster
    }

    /// Waits until a condition holds for the agent's state.
    pub(crate) async fn wait_until(&self, condition: impl Fn(&Snapshot) -> bool) {
        let wait = async {
            while !condition(&self.agent.snapshot().await.unwrap()) {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(TIMEOUT, wait).await.expect("the condition holds in time");
    }

    /// Runs a task on behalf of the master, and reports its container as launched.
    pub(crate) async fn run(&mut self, framework: &str, task: TaskInfo) -> ContainerId {
        let mut info = FrameworkInfo::new("f");
        info.id = Some(framework.into());
        info.user = "root".into();
        self.send_from_master(AgentEvent::RunTask {
            framework: info,
            task: task.into(),
            launch_executor: true,
        });
        let ContainerizerCall::Launch(spec) = next(&mut self.containerizer_calls).await else {
            panic!("expected a launch")
        };
        std::fs::create_dir_all(self.work_dir.path().join(&spec.sandbox)).unwrap();
        std::fs::write(self.work_dir.path().join(&spec.sandbox).join("stdout"), "hello").unwrap();
        let container_id = spec.container_id.clone();
        let event = ContainerEvent::Launched { container_id: container_id.clone(), result: Ok(7) };
        self.containers.send(event).await.unwrap();
        let launched = |snapshot: &Snapshot| {
            let mut runs = snapshot.framework_views().into_iter().flat_map(|view| view.runs);
            runs.any(|run| *run.container_id == container_id && run.os_pid.is_some())
        };
        self.wait_until(launched).await;
        container_id
    }

    /// Returns a command task.
    pub(crate) fn task(name: &str) -> TaskInfo {
        let resources = "cpus:1;mem:128".parse().unwrap();
        TaskInfo::command(name, "S0".into(), resources, CommandInfo::shell("sleep 600"))
    }

    /// Sends a call of a command executor.
    pub(crate) fn send_executor_call(
        &self,
        framework: &str,
        task: &str,
        container_id: &ContainerId,
        call: ExecutorCallKind,
    ) {
        let call = ExecutorCall {
            framework_id: framework.into(),
            executor_id: task.into(),
            container_id: container_id.clone(),
            call,
        };
        self.send_from(&self.executor, call);
    }

    /// Runs a command task until it reaches a state, and acknowledges the update.
    pub(crate) async fn run_to(&mut self, framework: &str, task: &str, state: TaskState) -> ContainerId {
        let container_id = self.run(framework, Self::task(task)).await;
        let subscribe = ExecutorCallKind::Subscribe { tasks: Vec::new(), updates: Vec::new() };
        self.send_executor_call(framework, task, &container_id, subscribe);
        assert!(matches!(next(&mut self.executor_inbox).await.1, ExecutorEvent::Subscribed { .. }));
        assert!(matches!(next(&mut self.executor_inbox).await.1, ExecutorEvent::Launch(_)));
        let mut status = TaskStatus::new(task.into(), state, Source::Executor);
        let uuid = Uuid::from_random(u128::from(state.number()) + 1);
        status.uuid = Some(uuid);
        self.send_executor_call(framework, task, &container_id, ExecutorCallKind::Update(status));
        assert!(matches!(next(&mut self.executor_inbox).await.1, ExecutorEvent::Acknowledged { .. }));
        assert!(matches!(next(&mut self.master_inbox).await.1, AgentCall::Update(_)));
        let framework_id = framework.into();
        let task_id = task.into();
        self.send_from_master(AgentEvent::Acknowledge { framework_id, task_id, uuid });
        container_id
    }

    /// Reports the exit of a container.
    pub(crate) async fn container_exits(&self, container_id: ContainerId) {
        let exited = ContainerEvent::Exited { container_id, end: ContainerEnd::with_status(0) };
        self.containers.send(exited).await.unwrap();
    }

    pub(crate) async fn client(&self) -> Client {
        Client::connect(self.agent_node.address()).await
    }

    /// Requests a page.
    pub(crate) async fn page(&self, path: &str) -> Response {
        let mut client = self.client().await;
        client.send("GET", path, &[], b"").await;
        client.response().await
    }

    /// Sends a JSON call to the operator API.
    pub(crate) async fn call(&self, call: &str) -> Response {
        let mut client = self.client().await;
        client.send("POST", "/api/v1", &[("Content-Type", "application/json")], call.as_bytes()).await;
        client.response().await
    }

    pub(crate) fn send_from_master(&self, event: AgentEvent) {
        self.send_from(&self.master, event);
    }

    pub(crate) fn send_from<M: Message>(&self, from: &Me, message: M) {
        from.tell(self.agent.pid(), message).unwrap();
    }
}
