//! Runs the agent machine as an actor: feeds it with inputs, and executes its outputs.

mod readiness;
mod reports;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use agent_base::host::crash_points;
use agent_base::interface::{ClusterNetwork, ContainerEvent, Containerizer};
use agent_base::sandbox_gc::{Collector, SandboxGcSettings};
use libactor::detect::{self, Address, Leader};
use libactor::shell::{self, Accept, Edge, ShellHandle};
use libactor::{Clock, Counter, Gauge, Identity, Me, Node, PendingRequests, Pid, SpawnError, Time};
use protocol::messages::{AgentCall, AgentEvent, ExecutorCall, ExecutorEvent, MASTERS};
use protocol::wire::common::VersionInfo;
use protocol::wire::convert::ExecutorEventContext;
use protocol::{Capability, ContainerId, ExecutorInfo, FrameworkInfo};
use tokio::sync::{mpsc, watch};

use crate::checkpoint::{OpenCheckpoint, Store, StoreStatus};
use crate::core::{Agent, AgentConfig, Found, IncompatibleConfig, Input, Output};
use crate::edge::api::Api;
use crate::edge::consumption::UsageSource;
use crate::edge::libprocess::AgentWire;
use crate::edge::limits::{MAX_PENDING_REQUESTS, MAX_SNAPSHOT_REQUESTS, MAX_TRANSFERS};
use crate::edge::metrics::AgentMetrics;
use crate::edge::pipes::{self, Pipes};
use crate::edge::policy::AgentPolicy;
use crate::edge::sandboxes::{Sandboxes, files};
use crate::edge::snapshot::Snapshot;
use crate::edge::socket_owners::SocketOwners;
use crate::edge::statistics::Statistics;
use crate::edge::view::{Feeder, View};
use crate::edge::volumes::Volumes;
use crate::edge::{access, containers, executor_identity, routes, streams};
use readiness::AgentReadiness;
use reports::{report_blocked_ports, report_checkpoints, report_leaderless, report_masters, report_policy};

/// Name of the actor that detects the leading master.
pub(crate) const DETECTOR: &str = "detector";

/// Parameters of an agent.
pub struct AgentOptions {
    /// Settings of the machine. The actor is named as in `config.pid`.
    pub config: AgentConfig,
    /// Seed of container ids and random waits. Must differ with every start.
    pub seed: u64,
    pub containerizer: Box<dyn Containerizer>,
    /// Events of the containerizer.
    pub events: mpsc::Receiver<ContainerEvent>,
    /// Receives the directory of the network `cluster`. Absent if the host cannot join that.
    pub network: Option<Arc<dyn ClusterNetwork>>,
    /// The open checkpoint, with the records of the previous agent process.
    pub checkpoint: OpenCheckpoint,
    /// The leading master, as reported by [`detect`] or fixed.
    pub master: watch::Receiver<Option<Leader>>,
    /// Whether the masters are known to have no leader, so that nobody can replace the tasks of this agent.
    pub is_leaderless: watch::Receiver<bool>,
    /// The policy of the cluster, as reported by [`policy`](crate::access::policy) or fixed. While it is `None`, only
    /// administrators and executors are served.
    pub policy: watch::Receiver<Option<::access::AccessPolicy>>,
    /// `--work_dir`, which sandbox paths are relative to.
    pub work_dir: PathBuf,
    pub sandbox_gc: SandboxGcSettings,
    /// Flags by name, for the `/flags` endpoint.
    pub flags: BTreeMap<String, String>,
    /// For the `/version` endpoint.
    pub version: VersionInfo,
    /// The log file, if there is one; served as `/slave/log`.
    pub log_file: Option<PathBuf>,
}

/// Error while starting an agent.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The name of an actor is in use, or the node is shutting down.
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    /// The configuration does not allow recovery from the checkpoint.
    #[error(transparent)]
    Incompatible(#[from] IncompatibleConfig),
    #[error("cannot create the socket for executors in --work_dir: {0}")]
    Socket(std::io::Error),
}

/// Result of a terminated agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentExit {
    /// Reason of the termination, for the operator.
    pub message: String,
    /// Whether the process should exit with a failure status.
    pub failed: bool,
}

/// Handle to a running agent. Clones refer to the same agent; dropping them does not stop it.
#[derive(Clone)]
pub struct AgentHandle {
    pid: Pid,
    pub(crate) shell: ShellHandle<Input>,
    view: Arc<View>,
    pub(crate) statistics: Arc<Statistics>,
    exit: watch::Receiver<Option<AgentExit>>,
}

impl AgentHandle {
    pub fn pid(&self) -> &Pid {
        &self.pid
    }

    /// Shuts the agent down with all its executors. A second call kills the executors at once.
    pub async fn shutdown(&self) {
        // An error means that the agent has terminated already.
        let _ = self.shell.feed(Input::Shutdown).await;
    }

    /// Kills all tasks with their grace periods, and then terminates the agent, which keeps its ID.
    pub async fn stop_for_host_shutdown(&self) {
        // An error means that the agent has terminated already.
        let _ = self.shell.feed(Input::HostShutsDown).await;
    }

    /// Returns the current state of the agent, or `None` if it is terminating or too many snapshots are requested.
    pub async fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.view.snapshot().await
    }

    /// Waits until the agent has terminated.
    pub async fn exited(&self) -> AgentExit {
        let mut exit = self.exit.clone();
        let stopped = || AgentExit { message: "the agent's actor was stopped".to_string(), failed: true };
        match exit.wait_for(Option::is_some).await {
            Ok(exit) => exit.clone().unwrap_or_else(stopped),
            Err(_) => stopped(),
        }
    }
}

/// Starts to detect the leading master. `masters` are the initial addresses; further ones are learned from them.
///
/// # Errors
/// The node runs a detector already, or is shutting down.
pub fn detect(
    node: &Node,
    masters: Vec<Address>,
    memory: detect::GroupMemory,
) -> Result<watch::Receiver<Option<Leader>>, SpawnError> {
    detect::spawn_with_memory(node, DETECTOR, MASTERS, masters, memory)
}

/// Starts an agent on a node, within the node's `LocalSet`. Recovers the state of the previous agent process from the
/// checkpoint.
///
/// # Errors
/// See [`StartError`].
pub fn start(node: &Node, mut options: AgentOptions) -> Result<AgentHandle, StartError> {
    let OpenCheckpoint { store, status, records, errors } = options.checkpoint;
    let recovery = RecoveryTime::start(node);
    let machine = Agent::recover(options.config.clone(), options.seed, recovery.started, records)?;
    node.metrics().counter("slave/recovery_errors").add(errors);
    let (exit_sender, exit) = watch::channel(None);
    let name = options.config.pid.name().to_string();
    let feeder = Arc::new(Feeder::default());
    let view = Arc::new(View::new(feeder.clone(), || Input::Inspect, MAX_SNAPSHOT_REQUESTS));
    let statistics = Arc::new(Statistics::new(options.containerizer.meter()));
    let policy = AgentPolicy::new(options.policy, &options.config);
    access::protect(node, policy.clone(), name.clone());
    let files = files(options.log_file.as_deref());
    let sandboxes = Sandboxes::new(files.clone(), options.work_dir.clone());
    let api = Arc::new(Api {
        policy,
        feeder: feeder.clone(),
        node: node.clone(),
        view: view.clone(),
        version: options.version,
        flags: options.flags,
        work_dir: options.work_dir.clone(),
        files,
        sandboxes: sandboxes.clone(),
        log_file: options.log_file,
        statistics: statistics.clone(),
        idle_clocks: Default::default(),
        containers: options.containerizer.api(),
        switches_user: options.config.switch_user,
        transfers: ::access::RequestSlots::new(MAX_TRANSFERS),
        socket_owners: SocketOwners::new(options.containerizer.meter()),
        requests: PendingRequests::new(feeder.clone(), MAX_PENDING_REQUESTS),
        streams: streams::streams(feeder.clone(), node),
    });
    let pipes =
        Arc::new(Pipes::new(feeder.clone(), node.address(), UsageSource(options.containerizer.meter())));
    let volumes = Volumes::new(options.work_dir.clone(), feeder, &machine.config().info.resources);
    sandboxes.recover(&machine);
    let collector_name = format!("{name}-sandbox-gc");
    let sandbox_gc = Arc::new(Collector::spawn(node, &collector_name, options.sandbox_gc, options.work_dir)?);
    options.containerizer.spawn(node, &name)?;
    let AgentOptions { events, master, is_leaderless, .. } = options;
    let sources = Sources { events, checkpoint: status, master, is_leaderless, recovery };
    let edge = AgentEdge {
        readiness: AgentReadiness::install(node, sources.checkpoint.clone(), api.work_dir.clone()),
        wire: AgentWire::new(&api, &sandboxes, &machine),
        sandbox_gc,
        containerizer: options.containerizer,
        network: options.network,
        store,
        sources: Some(sources),
        metrics: AgentMetrics::new(node.metrics()),
        destroy_errors: node.metrics().counter("containerizer/mesos/container_destroy_errors"),
        sandboxes,
        volumes,
        pipes,
        api: api.clone(),
        tasks: containers::socket::listen(&api).map_err(StartError::Socket)?,
        is_drained: false,
        shell: None,
        exit: exit_sender,
    };
    crate::edge::inspector::start(&api, &name)?;
    let (pid, shell) = shell::spawn(node, &name, machine, edge, move |install| {
        install.message::<AgentEvent>();
        install.message::<ExecutorCall>();
        routes::install(&api, install);
    })?;
    Ok(AgentHandle { pid, shell, view, statistics, exit })
}

/// Sources of inputs for the machine, which are connected when the actor starts.
struct Sources {
    events: mpsc::Receiver<ContainerEvent>,
    checkpoint: watch::Receiver<StoreStatus>,
    master: watch::Receiver<Option<Leader>>,
    is_leaderless: watch::Receiver<bool>,
    recovery: RecoveryTime,
}

/// Measures the duration of the recovery.
struct RecoveryTime {
    started: Time,
    clock: Clock,
    gauge: Gauge,
}

impl RecoveryTime {
    fn start(node: &Node) -> Self {
        let gauge = node.metrics().gauge("slave/recovery_time_secs");
        Self { started: node.clock().now(), clock: node.clock().clone(), gauge }
    }
}

struct AgentEdge {
    wire: Arc<AgentWire>,
    containerizer: Box<dyn Containerizer>,
    sandbox_gc: Arc<Collector>,
    network: Option<Arc<dyn ClusterNetwork>>,
    store: Box<dyn Store>,
    sources: Option<Sources>,
    metrics: AgentMetrics,
    readiness: AgentReadiness,
    destroy_errors: Counter,
    sandboxes: Arc<Sandboxes>,
    volumes: Volumes,
    pipes: Arc<Pipes>,
    api: Arc<Api>,
    /// The listener for executors and the sampler of idleness, which end with the actor.
    tasks: tokio::task::JoinSet<()>,
    /// The state of the drain that the containerizer has received.
    is_drained: bool,
    shell: Option<ShellHandle<Input>>,
    exit: watch::Sender<Option<AgentExit>>,
}

impl AgentEdge {
    fn event_context(&self, framework: &FrameworkInfo, executor: &ExecutorInfo) -> ExecutorEventContext {
        let latest = |framework_id| self.sandboxes.latest(framework_id, &executor.executor_id);
        ExecutorEventContext {
            refined: framework.can(Capability::ReservationRefinement),
            container_id: framework.id.as_ref().and_then(latest),
        }
    }

    /// Sends an event to an executor. If that fails, the executor counts as disconnected, unless the event may be lost.
    fn send_to_executor(&self, to: Pid, event: ExecutorEvent, me: &Me) {
        if let Some(id) = to.stream_id() {
            if let ExecutorEvent::Subscribed { executor, framework, .. } = &event {
                let context = self.event_context(framework, executor);
                self.api.streams.update_encoder(id, |encoder| encoder.context = context);
            }
            return self.api.streams.send(id, &event);
        }
        if self.pipes.send(&to, &event) {
            return;
        }
        let may_be_lost = matches!(event, ExecutorEvent::Message(_) | ExecutorEvent::Error(_));
        if let Err(error) = me.tell(&to, event) {
            tracing::warn!(executor = %to, %error, "cannot send to an executor");
            if !may_be_lost && let Some(shell) = self.shell.clone() {
                libactor::task::spawn(async move {
                    // An error means that the agent has terminated.
                    let _ = shell.feed(Input::Exited { pid: to }).await;
                });
            }
        }
    }
}

impl Edge<Agent> for AgentEdge {
    fn started(&mut self, shell: &ShellHandle<Input>) {
        self.api.feeder.open(shell.clone());
        self.shell = Some(shell.clone());
        let Some(Sources { events, checkpoint, master, is_leaderless, recovery }) = self.sources.take()
        else {
            return;
        };
        // Always succeeds, because the mailbox is still empty.
        if let Err(error) = shell.try_feed(Input::Start) {
            tracing::error!(%error, "cannot start the agent");
        }
        let reporter = ContainerReporter {
            shell: shell.clone(),
            sandboxes: self.sandboxes.clone(),
            pipes: self.pipes.clone(),
            sandbox_gc: self.sandbox_gc.clone(),
            destroy_errors: self.destroy_errors.clone(),
            usage: UsageSource(self.containerizer.meter()),
            recovery,
        };
        self.tasks.spawn(crate::edge::idleness::watch(self.api.clone()));
        libactor::task::spawn(reporter.run(events));
        libactor::task::spawn(report_checkpoints(checkpoint, shell.clone(), self.exit.clone()));
        libactor::task::spawn(report_masters(master, shell.clone()));
        self.tasks.spawn(report_leaderless(is_leaderless, shell.clone()));
        self.tasks.spawn(report_policy(self.api.policy.clone(), shell.clone()));
        if let Some(network) = &self.network {
            self.tasks.spawn(report_blocked_ports(network.blocked_ports(), shell.clone()));
        }
    }

    fn execute(&mut self, output: Output, me: &Me) {
        let Some(output) = self.wire.execute(output) else { return };
        match output {
            Output::ToMaster { to, call } => {
                let is_update = matches!(call, AgentCall::Update { .. });
                // Lost calls do no harm: registrations and updates are retried until they are answered.
                if let Err(error) = me.tell(&to, call) {
                    tracing::warn!(master = %to, %error, "cannot send to the master");
                }
                if is_update {
                    crash_points::reached("update-forwarded");
                }
            }
            Output::ToExecutor { to, event } => {
                let crash_point = crash_point_of(&event);
                self.send_to_executor(to, event, me);
                if let Some(name) = crash_point {
                    crash_points::reached(name);
                }
            }
            Output::Respond { request_id, response } => self.api.requests.respond(request_id, response),
            Output::Link { pid } if pid.stream_id().is_some() => self.api.streams.link(pid),
            // The end of a pipe is always reported, so it needs no link.
            Output::Link { pid } if self.pipes.contains(&pid) => {}
            Output::Link { pid } => me.link(&pid),
            Output::Unlink { pid } => match pid.stream_id() {
                Some(id) => self.api.streams.finish(id),
                None => {
                    self.pipes.close(&pid);
                    me.unlink(&pid);
                }
            },
            Output::LaunchContainer(mut spec) => {
                spec.team = self.api.policy.isolated_as(spec.team);
                crash_points::reached("launch-requested");
                self.sandboxes.launch(&spec);
                self.sandbox_gc.run_started(&spec.container_id, &spec.team, &spec.sandbox);
                self.sandbox_gc.claim(&spec.container_id, &spec.needs);
                self.containerizer.launch(*spec);
            }
            Output::ReleaseSandbox { framework_id, executor_id, release } => {
                self.sandbox_gc.release(framework_id, executor_id, release);
            }
            Output::RetainFailure { container_id } => self.sandbox_gc.task_failed(container_id),
            Output::DetachSandbox { framework_id, executor_id, sandbox, last_run, .. } => {
                self.sandboxes.detach(&framework_id, &executor_id, &sandbox, last_run);
            }
            Output::RestoreGpus => self.containerizer.restore_gpus(),
            Output::TerminateExecutor { container_id } => self.containerizer.terminate(&container_id),
            Output::DestroyContainer { container_id } => self.containerizer.destroy(&container_id),
            Output::UpdateContainer { container_id, resources } => {
                self.containerizer.update(&container_id, &resources);
            }
            Output::RecoverContainers { containers, rebooted } => {
                crash_points::reached("recovery-requested");
                self.sandbox_gc.start(&containers, &self.containerizer.reclaimer());
                self.containerizer.recover(containers, rebooted);
            }
            Output::ChangeVolumes(change) => self.volumes.change(change),
            Output::Checkpoint(batch) => {
                self.readiness.record_write(batch.number);
                self.store.write(batch);
            }
            Output::Terminate { message, failed } => {
                self.exit.send_replace(Some(AgentExit { message, failed }));
                me.stop();
            }
        }
    }

    fn exited(&mut self, pid: Pid) -> Option<Input> {
        Some(Input::Exited { pid })
    }

    fn unresponsive(&mut self, pid: Pid) -> Option<Input> {
        Some(Input::Unresponsive { pid })
    }

    fn after(&mut self, machine: &Agent, now: Time) {
        self.sandboxes.assign_owners(machine);
        if let Some(network) = &self.network
            && let Some(agent_id) = machine.id()
        {
            network.follow(agent_id, machine.directory());
        }
        if std::mem::replace(&mut self.is_drained, machine.is_draining()) != self.is_drained {
            self.containerizer.set_drained(self.is_drained);
        }
        self.readiness.set_phase(machine.phase());
        self.metrics.update(machine, now);
        self.api.view.publish(|| Arc::new(Snapshot::take(machine, now)));
    }

    fn stopped(&mut self, machine: &Agent) {
        if let Some(batch) = machine.final_batch() {
            self.store.write(batch);
        }
        self.api.requests.close();
        self.api.view.close();
        self.api.streams.close();
        self.pipes.close_all();
        self.tasks.abort_all();
        self.api.feeder.close();
    }
}

impl Accept<AgentEvent, Agent> for AgentEdge {
    fn input(&mut self, from: Pid, event: AgentEvent) -> Option<Input> {
        if matches!(event, AgentEvent::Acknowledge { .. }) {
            crash_points::reached("acknowledged");
        }
        Some(Input::Master { from, event })
    }
}

impl Accept<ExecutorCall, Agent> for AgentEdge {
    fn input(&mut self, from: Pid, mut call: ExecutorCall) -> Option<Input> {
        pipes::reach_crash_point(&call);
        UsageSource(self.containerizer.meter()).add_to(&mut call);
        Some(Input::Executor { from, call })
    }

    fn input_from(&mut self, from: Pid, identity: &Identity, call: ExecutorCall) -> Option<Input> {
        if !executor_identity::may_send(identity, &call) {
            tracing::warn!(%from, %identity, executor_id = %call.executor_id, "ignoring a call for another executor");
            return None;
        }
        self.input(from, call)
    }
}

/// Forwards the events of the containerizer to the machine.
struct ContainerReporter {
    shell: ShellHandle<Input>,
    sandboxes: Arc<Sandboxes>,
    pipes: Arc<Pipes>,
    sandbox_gc: Arc<Collector>,
    destroy_errors: Counter,
    usage: UsageSource,
    recovery: RecoveryTime,
}

impl ContainerReporter {
    /// Runs until the containerizer or the agent terminates.
    async fn run(self, mut events: mpsc::Receiver<ContainerEvent>) {
        while let Some(event) = events.recv().await {
            let Some(input) = self.input(event).await else { continue };
            if self.shell.feed(input).await.is_err() {
                return;
            }
        }
    }

    /// Serves those of these sandboxes that exist. Errors are logged.
    async fn attach_sandboxes(&self, containers: Vec<ContainerId>) {
        let sandboxes = self.sandboxes.clone();
        let serve = move || containers.iter().for_each(|container_id| sandboxes.attach(container_id, false));
        let _ = tokio::task::spawn_blocking(serve).await;
    }

    async fn input(&self, event: ContainerEvent) -> Option<Input> {
        Some(match event {
            ContainerEvent::ExecutorConnected { container_id, stream } => {
                self.pipes.open(container_id, stream);
                return None;
            }
            ContainerEvent::Launched { container_id, result } => {
                crash_points::reached("launched");
                if result.is_ok() {
                    self.sandboxes.attach(&container_id, true);
                } else {
                    self.attach_sandboxes(vec![container_id.clone()]).await;
                    self.sandbox_gc.run_ended(&container_id);
                }
                Input::ContainerLaunched { container_id, result }
            }
            ContainerEvent::Exited { container_id, mut end } => {
                end.usage = self.usage.latest(&container_id);
                crash_points::reached("container-exited");
                self.destroy_errors.add(u64::from(end.message.is_some()));
                self.sandbox_gc.run_ended(&container_id);
                Input::ContainerExited { container_id, end }
            }
            ContainerEvent::Recovered { containers } => {
                crash_points::reached("containers-recovered");
                let RecoveryTime { started, clock, gauge } = &self.recovery;
                gauge.set(clock.now().since(*started).as_secs_f64());
                for (container_id, found) in &containers {
                    if matches!(found, Found::Ended(_)) {
                        self.sandbox_gc.run_ended(container_id);
                    }
                }
                self.attach_sandboxes(containers.keys().cloned().collect()).await;
                self.usage.measure(containers.keys().cloned().collect()).await;
                let usage =
                    containers.keys().filter_map(|id| Some((id.clone(), self.usage.latest(id)?))).collect();
                Input::ContainersRecovered { containers, usage }
            }
            ContainerEvent::Reported(container_id, report) => Input::ContainerReported(container_id, report),
            ContainerEvent::GpuProblem(problem) => Input::GpusChecked { problem },
            ContainerEvent::Tried(problem) => Input::ContainerTried { problem },
            ContainerEvent::Overdue(reason) => Input::StepsOverdue { reason },
            ContainerEvent::Resources { total, gpus } => Input::ResourcesChanged { total, gpus },
        })
    }
}

/// Returns the crash point that is passed by sending this event.
fn crash_point_of(event: &ExecutorEvent) -> Option<&'static str> {
    match event {
        ExecutorEvent::Subscribed { .. } => Some("subscribed"),
        ExecutorEvent::Launch(_) => Some("task-delivered"),
        ExecutorEvent::Acknowledged { .. } => Some("update-accepted"),
        _ => None,
    }
}
