//! B20: simulated agents of Apache Mesos and a driver, which speak libprocess with a master in another process. A hundred agents
//! share an address. In one fleet they also share their connection to the master; in the other, each has its own.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};

use anyhow::Context as _;
use client::{Client, Cluster};
use libactor::libprocess::{DropReason, Endpoint, Handling, ReceivedMessage, Receiver};
use libactor::sync::lock;
use libactor::{Clock, Node, NodeConfig, Pid};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use protocol::messages::AgentCall;
use protocol::validate::Invalid;
use protocol::wire::convert::libprocess::{Packet, masters, pack, short_name, unpack};
use protocol::wire::v1::{self, internal};
use protocol::wire::{API_VERSION, convert};
use protocol::{
    AgentInfo, CommandInfo, FrameworkInfo, Source, StatusUpdate, Task, TaskInfo, TaskState, TaskStatus, Uuid,
};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::processes::Masters;
use crate::measurement::{Measurement, Results};
use crate::setup::{STALL_TIMEOUT, Scale, Setup};
use crate::simulated::agents;

/// Variable with the address of an empty master to measure instead, for example one of Apache Mesos.
const OTHER_MASTER: &str = "MESETA_BENCH_MASTER";
const AGENTS_PER_NODE: usize = 100;
const LAUNCHED_TASKS: usize = 5;
const REPORTED_TASKS: usize = 10;

/// An agent, or the driver.
struct FleetMember {
    endpoint: Endpoint,
    /// The member whose connection this one uses, if it has none of its own.
    carrier: Option<Arc<FleetMember>>,
    master: Pid,
    info: Mutex<AgentInfo>,
    /// Gets a permit for each registration and each acknowledgement.
    progress: Arc<Semaphore>,
}

pub(crate) fn run(setup: &Setup, directory: &Path) -> Results {
    let count = if setup.scale == Scale::Quick { 1000 } else { 10_000 };
    raise_open_file_limit().context("cannot raise the limit of open files")?;
    let program = setup.program()?;
    let other = std::env::var(OTHER_MASTER).ok().map(|text| text.parse::<SocketAddr>()).transpose()?;
    let mut results = measure_fleet(program, count, AGENTS_PER_NODE, other, directory)?;
    // Another master is not empty any more.
    if other.is_none() {
        results.extend(measure_fleet(program, count, 1, None, directory)?);
    }
    Ok(results)
}

fn measure_fleet(
    program: &Path,
    count: usize,
    per_connection: usize,
    other: Option<SocketAddr>,
    directory: &Path,
) -> Results {
    let connections = count / per_connection;
    let mut own =
        Masters::start(program, &directory.join(connections.to_string()), usize::from(other.is_none()))?;
    let master = other.unwrap_or_else(|| own.addresses[0]);
    libactor::run(async {
        wait_for_leader(&own).await?;
        let progress = Arc::new(Semaphore::new(0));
        let mut agents = fleet(count + 1, per_connection, master, &progress).await?;
        let driver = agents.pop().context("the fleet is empty")?;
        let measure =
            async |metric: String, steps: usize, senders: &[Arc<FleetMember>], packets: Vec<Packet>| {
                let clock = Clock::real();
                let start = clock.now();
                for (sender, packet) in senders.iter().zip(&packets) {
                    sender.connection().link(&sender.master);
                    sender.send(packet);
                    tokio::task::coop::consume_budget().await;
                }
                timeout(STALL_TIMEOUT * 5, progress.acquire_many(steps as u32)).await??.forget();
                anyhow::Ok(Measurement::new(
                    "B20",
                    format!("{count} agents on {connections} connections"),
                    metric,
                    clock.now().since(start).as_secs_f64(),
                    "s",
                ))
            };
        let packets = agents.iter().map(|agent| agent.registration()).collect();
        let mut results = vec![measure("all agents registered".into(), count, &agents, packets).await?];
        let packets = vec![pack(&internal::RegisterFrameworkMessage {
            framework: convert::framework_info_to_wire(&FrameworkInfo::new("bench")),
        })];
        let tasks = count * LAUNCHED_TASKS;
        results.push(
            measure(
                format!("{tasks} tasks running and acknowledged"),
                tasks,
                std::slice::from_ref(&driver),
                packets,
            )
            .await?,
        );
        if other.is_none() {
            own.kill(0);
            own.start_master(0)?;
            wait_for_leader(&own).await?;
            let packets = agents.iter().map(|agent| agent.reregistration()).collect();
            results.push(
                measure(
                    format!("reregistered with {} tasks", count * REPORTED_TASKS),
                    count,
                    &agents,
                    packets,
                )
                .await?,
            );
        }
        Ok(results)
    })
}

async fn wait_for_leader(masters: &Masters) -> anyhow::Result<()> {
    if masters.addresses.is_empty() {
        return Ok(());
    }
    let cluster = Cluster::with_own_token(vec![masters.address_list()])?;
    let client = Client::new(cluster).with_leader_timeout(STALL_TIMEOUT);
    // Only a leader that has recovered its registry lists the roles.
    tokio::task::spawn_blocking(move || client.roles()).await??;
    Ok(())
}

/// Allows this process the thousands of connections of a fleet.
fn raise_open_file_limit() -> nix::Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard)
}

async fn fleet(
    count: usize,
    per_connection: usize,
    master: SocketAddr,
    progress: &Arc<Semaphore>,
) -> anyhow::Result<Vec<Arc<FleetMember>>> {
    let mut members = Vec::new();
    for first in (0..count).step_by(AGENTS_PER_NODE) {
        let node = Node::bind(NodeConfig { connect_timeout: STALL_TIMEOUT, ..NodeConfig::default() }).await?;
        for index in first..count.min(first + AGENTS_PER_NODE) {
            let carrier = members.get(index - index % per_connection).cloned();
            members.push(Arc::new_cyclic(|me: &Weak<FleetMember>| FleetMember {
                endpoint: Endpoint::new(&node, &format!("slave({index})"), me.clone()),
                carrier,
                master: Pid::libprocess("master", master),
                info: Mutex::new(agents::info(index)),
                progress: progress.clone(),
            }));
        }
    }
    Ok(members)
}

fn tasks(agent: &str, count: usize) -> impl Iterator<Item = TaskInfo> {
    let resources: protocol::Resources = "cpus:0.5;mem:64".parse().expect("the resources are valid");
    (0..count).map(move |number| {
        TaskInfo::command(
            format!("{agent}-{number}"),
            agent.into(),
            resources.clone(),
            CommandInfo::shell("true"),
        )
    })
}

impl FleetMember {
    fn connection(&self) -> &Endpoint {
        &self.carrier.as_deref().unwrap_or(self).endpoint
    }

    fn send(&self, packet: &Packet) {
        if let Err(error) =
            self.connection().send_for(&self.endpoint, &self.master, &packet.name, &packet.body)
        {
            tracing::error!(%error, "a message of the benchmark is lost");
        }
    }

    fn registration(&self) -> Packet {
        pack(&internal::RegisterSlaveMessage {
            version: Some(API_VERSION.into()),
            ..masters::registration(&lock(&self.info))
        })
    }

    fn reregistration(&self) -> Packet {
        let info = lock(&self.info);
        let framework = FrameworkInfo { id: Some("earlier".into()), ..FrameworkInfo::new("bench") };
        let all = tasks(info.id.as_ref().map_or("", |id| id.as_str()), REPORTED_TASKS);
        let all: Vec<Task> = all.map(|task| Task::new("earlier".into(), &task, TaskState::Running)).collect();
        pack(&internal::ReregisterSlaveMessage {
            version: Some(API_VERSION.into()),
            ..masters::reregistration(&info, &[], &all, &[framework])
        })
    }

    fn handle(&self, message: &ReceivedMessage) -> Result<(), Invalid> {
        match short_name(&message.name) {
            "SlaveRegisteredMessage" => {
                lock(&self.info).id =
                    Some(unpack::<internal::SlaveRegisteredMessage>(&message.body)?.slave_id.into());
                self.progress.add_permits(1);
            }
            "SlaveReregisteredMessage" | "StatusUpdateAcknowledgementMessage" => self.progress.add_permits(1),
            "PingSlaveMessage" => self.send(&pack(&internal::PongSlaveMessage {})),
            "RunTaskMessage" => {
                let internal::RunTaskMessage { framework, task, .. } = unpack(&message.body)?;
                let agent_id = protocol::AgentId::from(task.agent_id);
                let mut status = TaskStatus::new(task.task_id.into(), TaskState::Running, Source::Executor);
                status.uuid = Some(Uuid::from_random(1));
                status.agent_id = Some(agent_id.clone());
                let update = StatusUpdate {
                    framework_id: framework.id.unwrap_or_default().into(),
                    latest_state: status.state,
                    status,
                };
                let from = self.endpoint.pid().to_string();
                if let Some(packet) = masters::write_call(&AgentCall::Update(update), &agent_id, &from) {
                    self.send(&packet);
                }
            }
            "ResourceOffersMessage" => {
                for offer in unpack::<internal::ResourceOffersMessage>(&message.body)?.offers {
                    let tasks = tasks(&offer.agent_id.value, LAUNCHED_TASKS)
                        .map(|task| convert::task_info_to_wire(&task, false))
                        .collect();
                    let filters = Some(v1::Filters { refuse_seconds: Some(3600.0) });
                    self.send(&pack(&internal::LaunchTasksMessage {
                        framework_id: offer.framework_id,
                        tasks,
                        filters,
                        offer_ids: vec![offer.id],
                    }));
                }
            }
            "StatusUpdateMessage" => {
                let internal::StatusUpdate { framework_id, slave_id, status, uuid, .. } =
                    unpack::<internal::StatusUpdateMessage>(&message.body)?.update;
                let (slave_id, uuid) =
                    slave_id.zip(uuid).ok_or_else(|| Invalid("a task has failed".to_owned()))?;
                self.send(&pack(&internal::StatusUpdateAcknowledgementMessage {
                    slave_id,
                    framework_id,
                    task_id: status.task_id,
                    uuid,
                }));
            }
            _ => {}
        }
        Ok(())
    }
}

impl Receiver for FleetMember {
    fn receive(&self, message: ReceivedMessage) -> Handling<'_, Result<(), DropReason>> {
        Box::pin(std::future::ready(self.handle(&message).map_err(|invalid| DropReason::Invalid(invalid.0))))
    }

    fn exited(&self, _: Pid, _: bool) -> Handling<'_, ()> {
        Box::pin(async {})
    }
}
