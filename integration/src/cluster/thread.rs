//! The thread that runs the masters and agents of a cluster.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use agent::checkpoint::NullStore;
use agent::core::AgentConfig;
use agent::sandbox_gc::SandboxGcSettings;
use libactor::detect::Address;
use libactor::{Clock, Node, NodeConfig};
use master::group::{self, GroupHandle, MasterStart};
use protocol::notation::Span;
use protocol::wire::common::VersionInfo;
use protocol::{AgentInfo, Uuid};
use registry::replication::{self, Recovered, ReplicaConfig};
use registry::{DiskId, MemberId};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, LocalSet};

use super::containers::InProcessContainerizer;
use super::disk::MemoryDisk;
use super::hosts::{ClusterHost, ClusterHosts};
use super::messages::MessageRules;
use super::{ClusterConfig, ClusterError};

/// Duration of a Raft tick. It can be short because the masters share a thread: a lost leader is detected
/// within 40 ms.
const TICK: Duration = Duration::from_millis(4);
const HEARTBEAT_TICKS: usize = 1;
const ELECTION_TICKS: usize = 5;

/// Maximum wait before an agent repeats its first registration. A real agent waits for up to a second.
const REGISTRATION_BACKOFF: Duration = Duration::from_millis(50);

/// Maximum duration of an election on a loaded machine.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Receives the result of a request.
pub(super) type ThreadReply<T> = SyncSender<Result<T, ClusterError>>;

/// Requests to the cluster's thread.
pub(super) enum ThreadRequest {
    StopMaster { index: usize, reply: ThreadReply<()> },
    StartMaster { index: usize, reply: ThreadReply<()> },
    StopAgent { index: usize, reply: ThreadReply<()> },
    StartAgent { index: usize, reply: ThreadReply<()> },
    MasterMetrics { index: usize, reply: ThreadReply<BTreeMap<String, f64>> },
    AgentAddress { index: usize, reply: ThreadReply<SocketAddr> },
    Leader { reply: ThreadReply<usize> },
    AwaitAgents { reply: ThreadReply<()> },
    End,
}

/// A master or an agent, with its node while it is running.
struct ClusterNode {
    address: SocketAddr,
    node: Option<Node>,
}

/// State of a master besides its node.
struct MasterState {
    /// Survives when the master is stopped.
    disk: MemoryDisk,
    /// The handle of the master's last run.
    handle: Option<GroupHandle>,
}

pub(super) struct ClusterThread {
    config: ClusterConfig,
    seed: u64,
    clock: Clock,
    rules: MessageRules,
    hosts: Arc<ClusterHosts>,
    work_dir: PathBuf,
    masters: Vec<ClusterNode>,
    members: Vec<MasterState>,
    agents: Vec<ClusterNode>,
    /// Number of starts of masters and agents, which gives each of them another seed.
    starts: u64,
}

pub(super) fn agent_dir(work_dir: &Path, index: usize) -> PathBuf {
    work_dir.join(format!("agent-{index}"))
}

fn failed(error: impl ToString) -> ClusterError {
    ClusterError::Start(error.to_string())
}

/// Waits until the port of a stopped node is closed. A child that this process has just forked holds a copy
/// of the listener until it calls `exec`.
async fn wait_until_closed(address: SocketAddr) -> Result<(), ClusterError> {
    const POLL_INTERVAL: Duration = Duration::from_millis(10);
    const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
    let closed = async {
        while TcpStream::connect(address).await.is_ok() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(CLOSE_TIMEOUT, closed).await.map_err(|_| failed(format!("{address} is in use")))
}

impl ClusterThread {
    pub(super) fn new(
        config: ClusterConfig,
        seed: u64,
        clock: Clock,
        rules: MessageRules,
        hosts: Arc<ClusterHosts>,
        work_dir: PathBuf,
    ) -> Self {
        let masters = Vec::new();
        let members = Vec::new();
        let agents = Vec::new();
        Self { config, seed, clock, rules, hosts, work_dir, masters, members, agents, starts: 0 }
    }

    /// Starts the cluster, reports the masters' addresses, and serves requests until the end.
    pub(super) fn run(
        mut self,
        requests: mpsc::Receiver<ThreadRequest>,
        ready: SyncSender<Result<Vec<SocketAddr>, ClusterError>>,
    ) {
        let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => {
                // The caller may have given up.
                drop(ready.send(Err(failed(error))));
                return;
            }
        };
        LocalSet::new().block_on(&runtime, async {
            let started = self.start_all().await;
            let running = started.is_ok();
            drop(ready.send(started));
            if running {
                self.serve(requests).await;
            }
            self.end().await;
        });
    }

    async fn start_all(&mut self) -> Result<Vec<SocketAddr>, ClusterError> {
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        // Each master must know the addresses of the others before it starts.
        let mut nodes = Vec::new();
        for index in 0..self.config.masters {
            nodes.push(self.bind(any, master::NAME, ClusterHost::Master(index)).await?);
        }
        let founders = nodes.iter().enumerate();
        let founders: BTreeMap<_, _> =
            founders.map(|(index, node)| (member_id(index), node.address().to_string())).collect();
        for (index, node) in nodes.into_iter().enumerate() {
            let disk = DiskId(Uuid::from_random(u128::from(self.seed) << 64 | index as u128));
            let disk = MemoryDisk::new(Recovered::founders(member_id(index), disk, &founders));
            self.members.push(MasterState { disk, handle: None });
            self.masters.push(ClusterNode { address: node.address(), node: None });
            self.run_master(index, node)?;
        }
        wait_for_leader(self.running()).await?;
        for index in 0..self.config.agents {
            self.agents.push(ClusterNode { address: any, node: None });
            self.start_agent(index).await?;
        }
        Ok(self.masters.iter().map(|member| member.address).collect())
    }

    /// Returns the running masters and their indexes.
    fn running(&self) -> Vec<(usize, GroupHandle)> {
        let all = self.members.iter().enumerate().zip(&self.masters);
        let running = all.filter(|(_, member)| member.node.is_some());
        running.filter_map(|((index, member), _)| Some((index, member.handle.clone()?))).collect()
    }

    async fn serve(&mut self, mut requests: mpsc::Receiver<ThreadRequest>) {
        // A caller that has given up does not receive its reply.
        while let Some(request) = requests.recv().await {
            match request {
                ThreadRequest::StopMaster { index, reply } => {
                    drop(reply.send(stop(&mut self.masters, "master", index).await))
                }
                ThreadRequest::AgentAddress { index, reply } => {
                    let node = self.agents.get(index).and_then(|agent| agent.node.as_ref());
                    drop(reply.send(
                        node.map(Node::address).ok_or(ClusterError::NoSuch { kind: "running agent", index }),
                    ));
                }
                ThreadRequest::StopAgent { index, reply } => {
                    self.hosts.stop(ClusterHost::Agent(index));
                    drop(reply.send(stop(&mut self.agents, "agent", index).await))
                }
                ThreadRequest::StartMaster { index, reply } => {
                    drop(reply.send(self.start_master(index).await))
                }
                ThreadRequest::StartAgent { index, reply } => drop(reply.send(self.start_agent(index).await)),
                ThreadRequest::MasterMetrics { index, reply } => {
                    let member = self.masters.get(index).and_then(|member| member.node.as_ref());
                    let metrics = member.map(|node| node.metrics().snapshot());
                    drop(reply.send(metrics.ok_or(ClusterError::NoSuch { kind: "running master", index })));
                }
                ThreadRequest::Leader { reply } => {
                    let running = self.running();
                    libactor::task::spawn_local(
                        async move { drop(reply.send(wait_for_leader(running).await)) },
                    );
                }
                ThreadRequest::AwaitAgents { reply } => drop(reply.send(self.wait_for_agents().await)),
                ThreadRequest::End => return,
            }
        }
    }

    /// Waits until the running agents have registered, apart from those with cut links.
    async fn wait_for_agents(&self) -> Result<(), ClusterError> {
        let registered = async {
            for (index, agent) in self.agents.iter().enumerate() {
                let Some(node) =
                    agent.node.as_ref().filter(|_| !self.hosts.has_cut(ClusterHost::Agent(index)))
                else {
                    continue;
                };
                while node.metrics().snapshot().get("slave/registered") != Some(&1.0) {
                    tokio::time::sleep(TICK).await;
                }
            }
        };
        tokio::time::timeout(ELECTION_TIMEOUT, registered)
            .await
            .map_err(|_| failed("an agent has not registered"))
    }

    async fn end(&mut self) {
        for member in self.agents.iter_mut().chain(&mut self.masters) {
            if let Some(node) = member.node.take() {
                node.shutdown().await;
            }
        }
    }

    async fn bind(
        &mut self,
        address: SocketAddr,
        delegate: &str,
        host: ClusterHost,
    ) -> Result<Node, ClusterError> {
        logins::ADVICE.install();
        if address.port() != 0 {
            wait_until_closed(address).await?;
        }
        let config = NodeConfig {
            listen: address,
            clock: self.clock.clone(),
            delegate: Some(delegate.to_owned()),
            check_machines: true,
            dialer: Some(self.hosts.dialer(host)),
            version: version_info(),
            ..NodeConfig::default()
        };
        let node = Node::bind(config).await.map_err(failed)?;
        self.hosts.add_node(host, node.address());
        node.set_filter(Some(self.rules.node_filter()));
        // The log belongs to the test, which ignores changes of the level.
        node.set_log_level_hook(|_| Ok(()));
        Ok(node)
    }

    /// Returns the flags for `/flags`.
    fn flags(&self) -> BTreeMap<String, String> {
        let config = &self.config.master;
        let span = |duration| Span(duration).to_string();
        let flags = [
            ("agent_ping_timeout", span(config.agent_ping_timeout)),
            ("agent_reregister_timeout", span(config.agent_reregister_timeout)),
            ("allocation_interval", span(config.allocation_interval)),
            ("hostname", config.hostname.clone()),
            ("max_agent_ping_timeouts", config.max_agent_ping_timeouts.to_string()),
            ("work_dir", self.work_dir.display().to_string()),
        ];
        flags.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// Returns a seed that no other node has.
    fn seed(&mut self) -> u64 {
        self.starts += 1;
        self.seed.wrapping_add(self.starts << 32)
    }

    async fn start_master(&mut self, index: usize) -> Result<(), ClusterError> {
        stopped(&self.masters, "master", index)?;
        let node = self.bind(self.masters[index].address, master::NAME, ClusterHost::Master(index)).await?;
        self.run_master(index, node)
    }

    fn run_master(&mut self, index: usize, node: Node) -> Result<(), ClusterError> {
        let (recovered, storage, events) = self.members[index].disk.open();
        let replica = ReplicaConfig {
            hostname: self.config.master.hostname.clone(),
            tick: TICK,
            heartbeat_ticks: HEARTBEAT_TICKS,
            election_ticks: ELECTION_TICKS,
            ..ReplicaConfig::new(node.pid(replication::NAME), node.pid(master::NAME))
        };
        let master = MasterStart { flags: self.flags(), ..MasterStart::new(self.config.master.clone()) };
        let storage = Box::new(storage);
        let seed = self.seed();
        let start = master::Start { replica, recovered, storage, events, master, seed };
        // Use real time, so that masters do not suspect each other when the cluster's clock is paused or
        // advanced.
        let handle = group::start_with_clock(&node, start, Clock::real()).map_err(failed)?;
        super::programs::start(&node).map_err(failed)?;
        #[cfg(feature = "jobs")]
        super::scheduler::start(&node, handle.clone()).map_err(failed)?;
        self.members[index].handle = Some(handle);
        self.masters[index].node = Some(node);
        Ok(())
    }

    async fn start_agent(&mut self, index: usize) -> Result<(), ClusterError> {
        stopped(&self.agents, "agent", index)?;
        let node = self.bind(self.agents[index].address, "slave(1)", ClusterHost::Agent(index)).await?;
        let work_dir = agent_dir(&self.work_dir, index);
        std::fs::create_dir_all(&work_dir).map_err(failed)?;
        let info = AgentInfo::new("localhost".into(), node.address().port(), self.config.resources.clone());
        let (containerizer, events) = InProcessContainerizer::new(
            work_dir.clone(),
            self.clock.clone(),
            self.seed(),
            self.config.executors.clone(),
            self.hosts.clone(),
            ClusterHost::Agent(index),
        );
        let masters = self.masters.iter().map(|member| Address::from(member.address)).collect();
        let memory = libactor::detect::GroupMemory::default();
        let is_leaderless = memory.is_leaderless.subscribe();
        let master = agent::shell::detect(&node, masters, memory).map_err(failed)?;
        let access = agent::access::follow(&node, master.clone()).map_err(failed)?;
        let start = agent::shell::AgentOptions {
            network: None,
            policy: agent::access::policy(access, master.clone()),
            config: AgentConfig {
                registration_backoff_factor: REGISTRATION_BACKOFF,
                ..AgentConfig::new(node.pid("slave(1)"), info, protocol::wire::API_VERSION)
            },
            seed: self.seed(),
            containerizer: Box::new(containerizer),
            events,
            checkpoint: NullStore::open(),
            // Keeps sandboxes even if the disk of the host is almost full.
            sandbox_gc: SandboxGcSettings { headroom_millionths: 0, ..Default::default() },
            master,
            is_leaderless,
            work_dir,
            flags: Default::default(),
            version: VersionInfo::new(env!("CARGO_PKG_VERSION")),
            log_file: None,
        };
        agent::shell::start(&node, start).map_err(failed)?;
        self.agents[index] = ClusterNode { address: node.address(), node: Some(node) };
        Ok(())
    }
}

fn member_id(index: usize) -> MemberId {
    MemberId(index as u64 + 1)
}

/// Waits until one of the masters leads, and returns its index.
async fn wait_for_leader(masters: Vec<(usize, GroupHandle)>) -> Result<usize, ClusterError> {
    let mut waiting = JoinSet::new();
    for (index, handle) in masters {
        waiting.spawn_local(async move { handle.leads().await.then_some(index) });
    }
    let first = async {
        while let Some(waited) = waiting.join_next().await {
            if let Ok(Some(index)) = waited {
                return Ok(index);
            }
        }
        Err(ClusterError::NoLeader)
    };
    tokio::time::timeout(ELECTION_TIMEOUT, first).await.unwrap_or(Err(ClusterError::NoLeader))
}

fn stopped(nodes: &[ClusterNode], kind: &'static str, index: usize) -> Result<(), ClusterError> {
    match nodes.get(index) {
        None => Err(ClusterError::NoSuch { kind, index }),
        Some(ClusterNode { node: Some(_), .. }) => {
            Err(ClusterError::Already { kind, index, state: "running" })
        }
        Some(_) => Ok(()),
    }
}

async fn stop(nodes: &mut [ClusterNode], kind: &'static str, index: usize) -> Result<(), ClusterError> {
    let member = nodes.get_mut(index).ok_or(ClusterError::NoSuch { kind, index })?;
    let node = member.node.take().ok_or(ClusterError::Already { kind, index, state: "stopped" })?;
    node.shutdown().await;
    Ok(())
}

/// Returns the version for `/version`.
fn version_info() -> BTreeMap<String, serde_json::Value> {
    match serde_json::to_value(VersionInfo::new(env!("CARGO_PKG_VERSION"))) {
        Ok(serde_json::Value::Object(shown)) => shown.into_iter().collect(),
        _ => BTreeMap::new(),
    }
}
