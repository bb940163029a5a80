//! `meseta agent`: runs an agent.

mod cgroups;
mod containers;
mod flags;
mod gpu;
mod identity;
mod images;
mod mesos_flags;
mod oversubscription;
mod plugins;
mod recovery;
mod sandbox;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use agent::checkpoint::OpenCheckpoint;
use agent::containerizer::isolation::gpu::GpuSettings;
use agent::containerizer::{
    ContainerEvent, ContainerizerError, ProcessConfig, ProcessContainerizer, make_room_to_start,
};
use agent::core::AgentConfig;
use agent::edge::{libprocess, probe};
use agent::sandbox_gc::SandboxGcSettings;
use agent::shell::{AgentHandle, AgentOptions};
use libactor::Node;
use libactor::detect::{self, Address, Leader};
use protocol::{AgentInfo, Role};
use tokio::sync::{mpsc, watch};

use super::daemon::ProcessInfo;
use super::{Command, CommandError, daemon, environment, zookeeper};
use crate::flags::{FlagError, FlagSources, Flags, Positional};
use crate::memory::{release_startup_pages, return_large_allocations};
use crate::runtime::{self, SurvivedSignals, TerminationSignals, UnregisterSignal};
use crate::security;
use crate::version;
use crate::work_dir::WorkDir;
use recovery::PreviousExecutors;

pub const COMMAND: Command = Command {
    name: "agent",
    synopsis: "--master=HOST:PORT[,HOST:PORT...] --work_dir=DIR [flags]",
    actions: &[],
    summary: "run an agent",
    flags: flags::FLAGS,
    hidden: false,
    run: run_agent,
};

/// Name of the agent's actor. Source: Mesos.
pub(super) const ACTOR: &str = "slave(1)";

fn run_agent(arguments: &[String]) -> Result<ExitCode, CommandError> {
    runtime::block_on(async {
        // Installed first, so that signals during the start are handled once the agent runs.
        let survived = SurvivedSignals::listen(true)?;
        let signals =
            Signals { terminate: TerminationSignals::listen()?, unregister: UnregisterSignal::listen()? };
        run(arguments, signals, survived).await
    })
}

/// Reads the flags of an agent from all their sources.
pub fn load_flags(arguments: &[String]) -> Result<Flags, FlagError> {
    let sources = FlagSources::of_daemon("agent", &["/etc/mesos-agent", "/etc/mesos-slave"]);
    Flags::load("agent", flags::FLAGS, Positional::None, arguments, &sources)
        .map(|flags| super::old_names::adapt("agent", flags))
}

/// Checks the flags as the start of an agent does, as far as that is possible without a change to the host.
pub(super) fn check_flags(arguments: &[String]) -> Result<Flags, CommandError> {
    let flags = load_flags(arguments)?;
    daemon::listen_config(&flags)?;
    masters(&flags)?;
    oversubscription::Settings::read(&flags)?;
    containers::settings(&flags, Path::new(flags.required("work_dir")?))?;
    cgroups::settings(&flags)?;
    security::agent::credential(&flags)?;
    daemon::domain(&flags)?;
    daemon::acls(&flags)?;
    environment::parse_variables(&flags, "executor_environment_variables")?;
    Ok(flags)
}

struct Signals {
    terminate: TerminationSignals,
    unregister: UnregisterSignal,
}

async fn run(
    arguments: &[String],
    signals: Signals,
    survived: SurvivedSignals,
) -> Result<ExitCode, CommandError> {
    let flags = load_flags(arguments)?;
    let mut listen = daemon::listen_config(&flags)?;
    let work_dir = flags.required("work_dir")?;
    let masters = masters(&flags)?;
    if listen.ip.is_unspecified() && listen.advertise_ip.is_none() {
        listen.advertise_ip = detect::local_ip_towards(&masters).await;
    }
    let oversubscription = oversubscription::Settings::read(&flags)?;
    let work_dir = WorkDir::lock(Path::new(work_dir), "agent")?;
    let log = daemon::start_log(&flags, "agent", "INFO")?;
    survived.handle(&log);
    let mut containers = containers::settings(&flags, work_dir.path())?;
    let claim = identity::claim(work_dir.path(), &containers.runtime_dir)?;
    make_room_to_start(work_dir.path(), &containers.runtime_dir);
    let checkpoint = recovery::open_checkpoint(&flags, work_dir.path())?;
    let executor_key = security::agent::protect(&mut listen, &flags, work_dir.path())?;
    let policy = listen.policy.clone();
    let node = recovery::bind(listen, ACTOR, &checkpoint).await?;
    node.readiness().set_starting(true);
    daemon::adjust_log_over_http(&node, log);
    if let Some(executors) = PreviousExecutors::find(&flags, &checkpoint) {
        executors.check_work_dir(claim.moved_from.as_deref())?;
        executors.keep_settings(&mut containers);
        executors.listen(&node).await?;
    }
    claim.record()?;
    let _runtime_dir = claim.lock_runtime_dir(&containers.runtime_dir)?;
    drop(claim);
    containers.settings.cgroups = cgroups::settings(&flags)?;
    let gpus = &mut containers.settings.gpu;
    *gpus = gpu::detect(&flags, &containers.isolation)?;
    gpus.recover(&containers.runtime_dir)?;
    let mut config = agent_config(&flags, &node, work_dir.path(), gpus)?;
    gpus.total = config.info.resources.clone();
    config.containers = Some(recovery::settings_to_record(&containers));
    config.executor_key = executor_key;
    return_large_allocations();
    daemon::log_flags(&flags);
    tokio::task::spawn_local(release_startup_pages(node.clock().clone()));
    tracing::info!(work_dir = %work_dir.path().display(), resources = %config.info.resources, "listening on {}", config.pid);
    sandbox::configure(&flags, &config.info.resources, &mut containers)?;
    let cache_dir = containers.fetcher.cache_dir.as_deref();
    let _cache_dir = cache_dir.map(|path| identity::lock_directory("fetcher_cache_dir", path)).transpose()?;
    let process = ProcessInfo::new(&flags, "agent");
    let masters = libprocess::detect::start(&node, masters, security::agent::accepts_mesos(&flags))?;
    security::agent::keep_certificate(&node, policy, work_dir.path(), masters.native)?;
    let containers = PreparedContainerizer::new(containers)?;
    let handle = start(&node, config, containers, checkpoint, masters.any, process)?;
    node.readiness().set_starting(false);
    oversubscription.start(&handle, node.clock());
    // Raised after the launcher has started: containers get the limit with which the agent was started.
    runtime::raise_open_file_limit();
    wait_for_exit(&node, &handle, signals).await
}

/// Handles signals until the agent terminates.
async fn wait_for_exit(
    node: &Node,
    handle: &AgentHandle,
    mut signals: Signals,
) -> Result<ExitCode, CommandError> {
    let ended = loop {
        tokio::select! {
            biased;
            ended = handle.exited() => break ended,
            signal = signals.terminate.next() => {
                recovery::log_shutdown(handle, signal).await;
                node.shutdown().await;
                return Ok(ExitCode::SUCCESS);
            }
            () = signals.unregister.next() => {
                tracing::info!("stopping all executors and unregistering; send SIGUSR1 again to kill them at once");
                handle.shutdown().await;
            }
        }
    };
    node.shutdown().await;
    if ended.failed {
        return Err(ended.message.into());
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
}

impl PreparedContainerizer {
    /// Probes the host and creates the directories and cgroups of an agent. Blocks for some milliseconds.
    ///
    /// # Errors
    /// The containerizer can't be set up.
    pub fn new(config: ProcessConfig) -> Result<Self, ContainerizerError> {
        let (work_dir, sandbox_gc) = (config.work_dir.clone(), config.sandbox_gc);
        let (containerizer, events) = ProcessContainerizer::new(config)?;
        Ok(Self { containerizer, events, work_dir, sandbox_gc })
    }
}

/// Starts an agent that runs executors as processes.
///
/// # Errors
/// An agent runs on the node already.
pub fn start(
    node: &Node,
    config: AgentConfig,
    containers: PreparedContainerizer,
    checkpoint: OpenCheckpoint,
    master: watch::Receiver<Option<Leader>>,
    process: ProcessInfo,
) -> Result<AgentHandle, CommandError> {
    let PreparedContainerizer { containerizer, events, work_dir, sandbox_gc } = containers;
    let seed = daemon::random_seed()?;
    let ProcessInfo { flags, log_file } = process;
    let version = version::info();
    let options = AgentOptions {
        config,
        seed,
        containerizer,
        events,
        checkpoint,
        master,
        work_dir,
        sandbox_gc,
        flags,
        version,
        log_file,
    };
    Ok(agent::shell::start(node, options)?)
}

fn agent_config(
    flags: &Flags,
    node: &Node,
    work_dir: &Path,
    gpus: &GpuSettings,
) -> Result<AgentConfig, CommandError> {
    let role = Role::from(flags.text("default_role").unwrap_or(Role::DEFAULT));
    protocol::validate::role(&role).map_err(|invalid| flags.invalid("default_role", invalid.to_string()))?;
    let resources = probe::resources(flags.text("resources").unwrap_or_default(), &role, work_dir, gpus)?;
    let info = AgentInfo {
        domain: daemon::domain(flags)?,
        hostname: daemon::hostname(flags),
        port: node.address().port(),
        resources,
        attributes: gpu::attributes(flags, gpus),
        id: None,
    };
    let mut config = AgentConfig::new(node.pid(ACTOR), info, protocol::wire::API_VERSION);
    config.acls = daemon::acls(flags)?;
    config.credential = security::agent::credential(flags)?;
    flags.assign_duration("registration_backoff_factor", &mut config.registration_backoff_factor);
    flags.assign_duration("executor_registration_timeout", &mut config.executor_registration_timeout);
    flags.assign_duration("executor_shutdown_grace_period", &mut config.executor_shutdown_grace_period);
    recovery::configure(flags, &mut config);
    config.switch_user = flags.switch("switch_user");
    config.executor_environment = environment::parse_variables(flags, "executor_environment_variables")?;
    Ok(config)
}

/// Parses `--master`: `host:port`, `ip:port` or `master@ip:port`, separated by commas.
fn masters(flags: &Flags) -> Result<Vec<Address>, FlagError> {
    if let Some(advice) = zookeeper::master_advice(flags.required("master")?) {
        return Err(flags.invalid("master", advice));
    }
    Address::list(flags.required("master")?).map_err(|error| flags.invalid("master", error.to_string()))
}
