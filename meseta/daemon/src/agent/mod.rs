//! `meseta agent`: runs an agent.
//!
//! `flags` has the struct with all flags. The flags of each subject are in its module, beside the code that
//! applies them. `identity`, `recovery` and `security` prepare the work directory.

mod address;
mod bandwidth;
mod cgroups;
mod containers;
mod flags;
mod gpu;
mod health;
mod identity;
mod images;
pub(crate) mod known_masters;
mod mesos_flags;
pub(crate) mod network;
mod oversubscription;
mod plugins;
mod recovery;
mod sandbox;
mod security;
pub(crate) mod signing;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use access::login::CramKey;
use agent::checkpoint::OpenCheckpoint;
use agent::core::AgentConfig;
use agent::edge::{libprocess, probe};
use agent::sandbox_gc::SandboxGcSettings;
use agent::shell::{AgentHandle, AgentOptions};
use anyhow::{Result, bail};
use containerizer::fetcher::UploadSource;
use containerizer::isolation::cgroups::reserved_ports::ReservedPorts;
use containerizer::isolation::gpu::GpuSettings;
use containerizer::{
    ContainerEvent, ContainerizerError, DomainSocket, ProcessConfig, ProcessContainerizer,
    has_running_containers, make_room_to_start,
};
use host_network::NetworkKeeper;
use libactor::Node;
use libactor::detect::{Address, Leader};
use nix::sys::signal::Signal::{SIGPWR, SIGUSR1};
use protocol::AgentInfo;
use protocol::features::HostFeature;
use tokio::sync::{mpsc, watch};
use zookeeper::{MasterSource, ZooKeeperUrl};

use self::address::AddressOrigin;
pub use self::flags::AgentFlags;
use self::flags::MastersFlag;
pub use self::images::{ImageFlags, NetworkFlags};
pub use self::plugins::PluginFlags;
use self::recovery::PreviousExecutors;
pub use self::security::AgentSecurityFlags;
use crate::flags::{FlagError, FlagSources, FlagValues, InvalidFlag, invalid};
use crate::migrations::{self, StateKind};
use crate::node::DomainFlag;
use crate::node::diagnosis::{RecordedRun, RunRecord};
use crate::node::listen::ListenConfig;
use crate::node::logins::LoginFlags;
use crate::node::mesos_flags::supply_work_dir;
use crate::node::policy::LoginRules;
use crate::node::report::{self, ProcessInfo};
use crate::process::memory::{return_large_allocations, unmap_startup_code};
use crate::process::signals::{SurvivedSignals, TerminationSignals, TracedSignal};
use crate::process::work_dir::WorkDir;
use crate::process::{self, random_seed};
use crate::program::Program;

/// Name of the agent's actor. Source: Mesos.
pub const ACTOR: &str = "slave(1)";

/// Runs an agent until it fails or a signal ends it.
///
/// # Errors
/// The agent cannot start, or fails.
pub fn run(arguments: &[String], program: &Program) -> Result<ExitCode> {
    process::block_on(async {
        // Installed first, so that signals during the start are handled once the agent runs.
        let survived = SurvivedSignals::listen(true)?;
        let signals = Signals {
            terminate: TerminationSignals::listen()?,
            unregister: TracedSignal::listen(SIGUSR1)?,
            host_shutdown: TracedSignal::listen(SIGPWR)?,
        };
        libactor::task::retain_blocking_thread();
        let values = load_flags(arguments)?;
        serve(&values, program, signals, survived).await.map_err(|error| values.explain(error))
    })
}

/// Reads the flags of an agent from all their sources.
///
/// # Errors
/// A source cannot be read, or has an invalid flag.
pub fn load_flags(arguments: &[String]) -> Result<FlagValues, FlagError> {
    let mut values = read_flags(arguments)?;
    values.discover("ip")?;
    values.discover("ip6")?;
    Ok(values)
}

/// Reads the flags without running a command that they name.
fn flag_sources() -> FlagSources {
    FlagSources::of_daemon("agent", &["/etc/mesos-agent", "/etc/mesos-slave"])
}

fn read_flags(arguments: &[String]) -> Result<FlagValues, FlagError> {
    let mut values = FlagValues::load::<AgentFlags>(arguments, &flag_sources())?;
    if cli::arguments::old_names::own_command() == Some("agent") {
        supply_work_dir(&mut values, "agent");
    }
    // The value of --master appears in the log and in /flags.
    if let Some(text) = values.parse::<MastersFlag>()?.master.filter(|text| text.contains('@'))
        && let Ok(Some(url)) = ZooKeeperUrl::parse(&text)
    {
        values.replace("master", url.to_string(), "no login is needed to find the masters");
    }
    Ok(values)
}

/// Adapts the configuration of `mesos-agent` for `meseta cluster migrate`: replaces ZooKeeper, and adds a missing work directory.
///
/// # Errors
/// The flags cannot be parsed.
pub fn translate(values: &mut FlagValues) -> Result<(), FlagError> {
    let text = values.parse::<MastersFlag>()?.master.unwrap_or_default();
    if let Ok(Some(url)) = ZooKeeperUrl::parse(&text) {
        let masters: Vec<String> = url.presumed_masters().iter().map(ToString::to_string).collect();
        values.replace(
            "master",
            masters.join(","),
            "the agent needs no ZooKeeper; list the masters if they run on other hosts",
        );
    }
    supply_work_dir(values, "agent");
    Ok(())
}

/// Returns the masters that this host's agent is configured with or has learned of, if this user can read its configuration.
pub fn configured_masters() -> Option<client::ConfiguredCluster> {
    // The environment belongs to the user's command, and says nothing about the agent.
    let sources = FlagSources { environment: Default::default(), ..flag_sources() };
    let values = FlagValues::load::<AgentFlags>(&[], &sources).ok()?;
    let source = masters(&values.parse().ok()?, &values).ok()?;
    let mut masters = match source {
        MasterSource::Listed(masters) => masters,
        MasterSource::ZooKeeper(url) => url.lookup_blocking().unwrap_or_else(|_| url.fallback_masters()),
    };
    let logins: LoginFlags = values.parse().ok()?;
    let security: AgentSecurityFlags = values.parse().ok()?;
    let is_closed = logins.closes_all_realms() && !security.accepts_mesos(logins.insecure);
    // The work directory may be set elsewhere, such as on the agent's command line.
    if let Ok(flags) = values.parse::<AgentFlags>() {
        masters = known_masters::with_remembered(&flags.work_dir, masters);
    }
    let masters: Vec<String> = masters.iter().map(ToString::to_string).collect();
    (!masters.is_empty()).then_some(client::ConfiguredCluster { masters, is_closed })
}

/// Checks the flags as the start of an agent does, as far as that is possible without a change to the host.
///
/// # Errors
/// A flag is missing or invalid.
pub fn check_flags(values: &FlagValues) -> Result<()> {
    let flags: AgentFlags = values.parse()?;
    listen_config(&flags, &masters(&flags.masters, values)?.presumed())?;
    flags.join.token()?;
    flags.oversubscription.select()?;
    containerizer_config(&flags, &flags.work_dir)?;
    flags.security.credential()?;
    flags.permissions.acls(flags.logins.insecure)?;
    Ok(())
}

/// Describes an agent with these flags, for `meseta doctor`.
///
/// # Errors
/// `--master` is missing or invalid.
pub fn run_record(flags: &AgentFlags, values: &FlagValues, program: &Program) -> Result<RunRecord> {
    let masters = masters(&flags.masters, values)?.presumed().iter().map(ToString::to_string).collect();
    let record = RunRecord::new(program).with_flags(values, &flags.logins, masters);
    Ok(RunRecord { is_agent: true, ..record.at(&flags.work_dir, flags.address.ip, flags.port) })
}

struct Signals {
    terminate: TerminationSignals,
    /// Tells the agent to stop its executors and unregister.
    unregister: TracedSignal,
    /// Tells the agent to stop its tasks, because the host is going down.
    host_shutdown: TracedSignal,
}

impl Signals {
    /// Runs a step of the start. Returns `None` if the agent or its host is stopped meanwhile.
    async fn interrupt<T>(&mut self, step: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = step => Some(result),
            _ = self.terminate.next() => None,
            () = self.host_shutdown.next() => None,
        }
    }
}

async fn serve(
    values: &FlagValues,
    program: &Program,
    mut signals: Signals,
    survived: SurvivedSignals,
) -> Result<ExitCode> {
    let flags: AgentFlags = values.parse()?;
    let source = masters(&flags.masters, values)?;
    let masters = source.current().await;
    let mut listen = listen_config(&flags, &source.route_targets(&masters))?;
    let token = flags.join.token()?;
    let known = known_masters::with_remembered(&flags.work_dir, source.route_targets(&masters));
    let mut origin = AddressOrigin::choose(&mut listen, &known).await;
    let oversubscription = flags.oversubscription.select()?;
    let locked = WorkDir::lock(&flags.work_dir, StateKind::Agent)?;
    let work_dir = locked.path();
    let log = flags.log.own.start_in(work_dir, "agent")?;
    let mut run = RecordedRun::begin(run_record(&flags, values, program)?, work_dir, "agent");
    run.record.masters = source.route_targets(&masters).iter().map(ToString::to_string).collect();
    survived.handle(&log);

    let mut containers = containerizer_config(&flags, work_dir)?;
    StateKind::Runtime.check(&containers.runtime_dir)?;
    let claim = identity::claim(work_dir, &containers.runtime_dir)?;
    let checkpoint = open_work_dir(&flags, work_dir, &containers.runtime_dir)?;
    flags.recovery.choose_cgroups_root(&mut containers, &checkpoint);
    origin.retain_lost_address(&mut listen, PreviousExecutors::find(&flags.recovery, &checkpoint));
    let hostname = flags.address.hostname();
    let signing_keys = flags.security.protect(&mut listen, &flags.logins, hostname, token, work_dir)?;
    let policy = listen.policy.clone();
    let node = recovery::bind(listen, ACTOR, &program.version, &checkpoint).await?;
    node.readiness().set_starting(true);
    report::adjust_log_over_http(&node, log);
    let has_executors = await_executors(&flags, &checkpoint, &claim, &mut containers, &node, &origin).await?;
    if flags.recovery.stops_tasks() && !has_running_containers(&containers.runtime_dir) {
        return Ok(ExitCode::SUCCESS);
    }
    claim.record()?;
    let _runtime_dir = claim.lock_runtime_dir(&containers.runtime_dir)?;
    drop(claim);

    let detection =
        flags.gpus.wait_for_driver(&containers, flags.recovery.max_delay(has_executors), node.clock());
    let Some(detected) = signals.interrupt(detection).await.transpose()? else {
        return Ok(ExitCode::SUCCESS);
    };
    containers.settings.gpu = detected.settings;
    let mut config = agent_config(&flags, &node, work_dir, &containers.settings.gpu)?;
    config.host_problem = detected.problem;
    inform_isolators(&mut containers, &config.info, &node, &source.route_targets(&masters));
    config.containers = Some(recovery::settings_to_record(&containers));
    config.executor_key = signing_keys.as_ref().map(signing::SigningKeys::key);
    return_large_allocations();
    report::log_flags(values);
    tracing::info!(work_dir = %work_dir.display(), resources = %config.info.resources, "listening on {}", config.pid);

    let cache_dir = containers.fetcher.cache_dir.as_deref();
    let _cache_dir = cache_dir.map(|path| identity::lock_directory("fetcher_cache_dir", path)).transpose()?;
    let info = ProcessInfo::new(values, flags.log.served_file("agent"));
    let masters = detect_masters(&node, &flags, source, masters, work_dir)?;
    let access = security::keep_certificate(&node, policy, work_dir, masters.native.clone())?;
    let cluster = FollowedCluster::new(masters, access.clone());
    let containers = PreparedContainerizer::new(containers)?;
    containers.describe(&mut run.record, &config.info);
    run.serve(&node)?;
    let handle = start(&node, config, containers, checkpoint, cluster, info, program)?;
    if flags.recovery.stops_tasks() {
        handle.stop_for_host_shutdown().await;
    }
    node.readiness().set_starting(false);
    if let Some(keys) = signing_keys {
        libactor::task::spawn_local(keys.follow(access, handle.clone(), node.clock().clone()));
    }
    oversubscription.start(&handle, node.clock());
    flags.health.start(&handle, node.clock());
    // Raised after the launcher has started: containers get the limit with which the agent was started.
    process::raise_open_file_limit();
    wait_for_exit(&node, &handle, signals, &origin).await
}

/// Prepares for the executors of the previous agent process to reconnect. Returns whether there are any.
async fn await_executors(
    flags: &AgentFlags,
    checkpoint: &OpenCheckpoint,
    claim: &identity::Claim,
    containers: &mut ProcessConfig,
    node: &Node,
    origin: &AddressOrigin,
) -> Result<bool> {
    let Some(executors) = PreviousExecutors::find(&flags.recovery, checkpoint) else { return Ok(false) };
    if claim.moved_from.is_some() && executors.have_ended(&containers.runtime_dir) {
        return Ok(false);
    }
    executors.check_work_dir(claim.moved_from.as_deref())?;
    executors.keep_settings(containers);
    // One custom executor must not cost the other tasks their grace periods.
    let awaits_address = origin.is_guess() && !flags.recovery.stops_tasks();
    executors.listen(node, awaits_address).await?;
    Ok(true)
}

/// Starts to detect the leader among the configured masters, and among those that the agent remembers.
fn detect_masters(
    node: &Node,
    flags: &AgentFlags,
    source: MasterSource,
    masters: Vec<Address>,
    work_dir: &Path,
) -> Result<libprocess::detect::DetectedMasters> {
    let memory = known_masters::retain(work_dir, &source.presumed(), !flags.logins.insecure);
    let accepts_mesos = flags.security.accepts_mesos(flags.logins.insecure);
    Ok(libprocess::detect::start(node, source, masters, accepts_mesos, memory)?)
}

/// Opens the checkpoint, and upgrades the data of an earlier release, which needs room on a disk that tasks may have filled.
fn open_work_dir(flags: &AgentFlags, work_dir: &Path, runtime_dir: &Path) -> Result<OpenCheckpoint> {
    make_room_to_start(work_dir, runtime_dir);
    migrations::upgrade_agent(work_dir)?;
    let checkpoint = flags.recovery.open_checkpoint(work_dir)?;
    migrations::mark_old_volumes(work_dir, &checkpoint)?;
    Ok(checkpoint)
}

/// Informs the isolators of the resources that the agent offers, and of the ports that it and its masters need.
fn inform_isolators(containers: &mut ProcessConfig, info: &AgentInfo, node: &Node, masters: &[Address]) {
    containers.settings.cgroups.offered_cpus = Some(info.resources.cpus());
    containers.settings.gpu.total = info.resources.clone();
    let ports = &mut containers.settings.ports;
    ports.offered = info.resources.ranges("ports");
    ports.reserved =
        ReservedPorts::new(node.bound_address().port(), masters.iter().map(|master| master.port));
}

/// Handles signals until the agent terminates, or has lost its address.
async fn wait_for_exit(
    node: &Node,
    handle: &AgentHandle,
    mut signals: Signals,
    origin: &AddressOrigin,
) -> Result<ExitCode> {
    unmap_startup_code();
    let mut new_address = std::pin::pin!(origin.changed(node));
    let ended = loop {
        tokio::select! {
            biased;
            ended = handle.exited() => break ended,
            signal = signals.terminate.next() => {
                process::limit_shutdown();
                recovery::log_shutdown(handle, signal).await;
                node.shutdown().await;
                return Ok(ExitCode::SUCCESS);
            }
            current = &mut new_address => {
                process::limit_shutdown();
                let previous = node.address().ip();
                node.shutdown().await;
                bail!("the address of this host has changed from {previous} to {current}; start the agent again, as systemd does, and its tasks continue");
            }
            () = signals.unregister.next() => {
                tracing::info!("stopping all executors and unregistering; send SIGUSR1 again to kill them at once");
                handle.shutdown().await;
            }
            () = signals.host_shutdown.next() => {
                tracing::info!("the host is shutting down; stopping all tasks with their grace periods");
                handle.stop_for_host_shutdown().await;
            }
        }
    };
    process::limit_shutdown();
    node.shutdown().await;
    if ended.failed {
        bail!(ended.message);
    }
    tracing::info!("{}", ended.message);
    Ok(ExitCode::SUCCESS)
}

/// A containerizer that has no agent yet.
pub struct PreparedContainerizer {
    containerizer: ProcessContainerizer,
    events: mpsc::Receiver<ContainerEvent>,
    work_dir: PathBuf,
    sandbox_gc: SandboxGcSettings,
    domain_socket: Option<DomainSocket>,
    uploads: UploadSource,
    network: Option<Arc<NetworkKeeper>>,
}

impl PreparedContainerizer {
    /// Probes the host and creates the directories and cgroups of an agent. Blocks for some milliseconds.
    ///
    /// # Errors
    /// The containerizer can't be set up.
    pub fn new(mut config: ProcessConfig) -> Result<Self, ContainerizerError> {
        let network = network::prepare(&mut config);
        let work_dir = config.work_dir.clone();
        let sandbox_gc = config.sandbox_gc;
        let domain_socket = config.domain_socket.clone();
        let uploads = config.fetcher.uploads.clone();
        let (containerizer, events) = ProcessContainerizer::new(config)?;
        Ok(Self { containerizer, events, work_dir, sandbox_gc, domain_socket, uploads, network })
    }

    /// Adds the isolators and the ports of an agent to the facts for `meseta doctor`.
    pub fn describe(&self, record: &mut RunRecord, info: &AgentInfo) {
        record.set_containers(self.containerizer.disabled_isolators(), &info.resources.ranges("ports"));
    }
}

/// The state of the cluster that an agent follows.
pub struct FollowedCluster {
    /// The leading master, of Meseta or of Apache Mesos.
    pub master: watch::Receiver<Option<Leader>>,
    /// The addresses of all masters of Meseta.
    pub members: watch::Receiver<BTreeSet<Address>>,
    /// Whether most of these masters are known to be stopped, or to have no leader.
    pub is_leaderless: watch::Receiver<bool>,
    /// The tokens and the policy that masters of Meseta publish.
    pub access: watch::Receiver<Arc<access::AccessState>>,
}

impl FollowedCluster {
    fn new(
        masters: libprocess::detect::DetectedMasters,
        access: watch::Receiver<Arc<access::AccessState>>,
    ) -> Self {
        Self { master: masters.any, members: masters.members, is_leaderless: masters.is_leaderless, access }
    }
}

/// Starts an agent that runs executors as processes.
///
/// # Errors
/// An agent runs on the node already, or the Unix socket for executors cannot be opened.
pub fn start(
    node: &Node,
    config: AgentConfig,
    containers: PreparedContainerizer,
    checkpoint: OpenCheckpoint,
    cluster: FollowedCluster,
    process: ProcessInfo,
    program: &Program,
) -> Result<AgentHandle> {
    let PreparedContainerizer {
        containerizer,
        events,
        work_dir,
        sandbox_gc,
        domain_socket,
        uploads,
        network,
    } = containers;
    uploads.connect(node, cluster.master.clone(), cluster.members);
    if let Some(socket) = domain_socket {
        node.serve_unix(socket.listen().map_err(|error| invalid("domain_socket_location", error))?);
    }
    let seed = random_seed()?;
    let ProcessInfo { flags, log_file } = process;
    let version = program.version.clone();
    let missing_features = containerizer.missing_features();
    let can_join = node.address().is_ipv4()
        && !missing_features.contains(HostFeature::Bridge)
        && !missing_features.contains(HostFeature::Nftables);
    let identity = network.as_deref().filter(|_| can_join).map(NetworkKeeper::identity);
    let options = AgentOptions {
        config: AgentConfig {
            assigns_cpus: containerizer.assigns_cpus(),
            missing_features,
            network: identity,
            ..config
        },
        network: network.map(|keeper| keeper as _),
        seed,
        containerizer: Box::new(containerizer),
        events,
        checkpoint,
        policy: agent::access::policy(cluster.access, cluster.master.clone()),
        master: cluster.master,
        is_leaderless: cluster.is_leaderless,
        work_dir,
        sandbox_gc,
        flags,
        version,
        log_file,
    };
    Ok(agent::shell::start(node, options)?)
}

fn listen_config(flags: &AgentFlags, masters: &[Address]) -> Result<ListenConfig, InvalidFlag> {
    let masters: Vec<String> = masters.iter().map(ToString::to_string).collect();
    let mut listen = ListenConfig::new(&flags.address, flags.port, &masters)?;
    flags.http.apply(&mut listen.http);
    // The final policy needs a key from the work directory. This one reports invalid flags before that is
    // created.
    listen.policy = flags.logins.policy(|| Ok(LoginRules::new("agent")))?;
    listen.https = flags.logins.https_certificate()?;
    Ok(listen)
}

/// Returns the configuration of the containerizer, without the GPUs and ports that the agent offers.
fn containerizer_config(flags: &AgentFlags, work_dir: &Path) -> Result<ProcessConfig> {
    let mut config = ProcessConfig::new(work_dir)?;
    config.tries_container = flags.recovery.accepts_tasks();
    config.switches_user = flags.executors.switch_user;
    config.step_timeout = config.step_timeout.max(flags.executors.executor_registration_timeout);
    config.domain_socket = flags.executors.domain_socket(work_dir)?;
    let stall_timeout = flags.fetcher.fetcher_stall_timeout;
    config.provisioner =
        flags.images.settings(&flags.networks, &flags.containers.isolation, stall_timeout)?;
    config.settings.plugins = flags.plugins.settings()?;
    config.settings.cgroups = flags.cgroups.settings()?;
    flags.containers.apply(&mut config)?;
    flags.bandwidth.apply(&mut config.provisioner.networks)?;
    flags.privileges.apply(&mut config);
    flags.fetcher.apply(&mut config);
    flags.sandboxes.apply(&mut config);
    flags.output.apply(&mut config);
    flags.ports.apply(&mut config)?;
    Ok(config)
}

fn agent_config(flags: &AgentFlags, node: &Node, work_dir: &Path, gpus: &GpuSettings) -> Result<AgentConfig> {
    let given = flags.resources.as_ref().map_or("", |given| given.text.as_str());
    let csi_dir = flags.networks.csi_plugin_config_dir.as_deref();
    if csi_dir.is_some() {
        crate::disks::report_calls(node);
    }
    let mut attributes = flags.gpus.attributes(flags.attributes.as_ref(), gpus).0.to_vec();
    let disk_plugins = flags.networks.disk_plugins.as_deref().unwrap_or_default();
    attributes.extend(crate::disks::node_attributes(csi_dir, disk_plugins)?);
    let detected_gpus = probe::DetectedGpus { count: gpus.devices.all.len(), none_reason: &gpus.none_reason };
    let info = AgentInfo {
        domain: DomainFlag::of(&flags.domain),
        hostname: flags.address.hostname(),
        port: node.address().port(),
        resources: probe::resources(given, &flags.default_role, work_dir, detected_gpus)?,
        attributes: attributes.into_iter().collect(),
        id: None,
    };
    let mut config = AgentConfig::new(node.pid(ACTOR), info, protocol::wire::API_VERSION);
    config.acls = flags.permissions.acls(flags.logins.insecure)?;
    config.gpus = gpus.stocks();
    config.ip6 = flags.ip6;
    config.credential = flags.security.credential()?.map(|own| CramKey::new(&own.principal, &own.secret));
    config.registration_backoff_factor = flags.registration_backoff_factor;
    flags.executors.apply(&mut config);
    flags.recovery.apply(&mut config);
    Ok(config)
}

/// Parses `--master`: `host:port`, `ip:port` or `master@ip:port`, separated by commas, or a `zk://` address.
fn masters(flag: &MastersFlag, values: &FlagValues) -> Result<MasterSource> {
    let text = flag.master.as_deref().ok_or_else(|| values.missing("master"))?;
    Ok(text.parse::<MasterSource>().map_err(|error| invalid("master", error))?)
}
