//! `meseta local`: a master and some agents in one process, and optionally one task.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use access::login::SealingKey;
use agent::checkpoint::NullStore;
use agent::containerizer::isolation::gpu::GpuSettings;
use agent::containerizer::{ContainerizerError, ProcessConfig};
use agent::core::AgentConfig;
use agent::edge::probe;
use agent::launch::Zygote;
use agent::shell::AgentHandle;
use libactor::Node;
use master::core::MasterConfig;
use protocol::resources::{Ranges, Value};
use protocol::{
    AgentInfo, Attributes, CommandInfo, FrameworkInfo, KillPolicy, Resource, Resources, Role, Scalar,
};
use scheduler_driver::SchedulerDriver;
use tokio::task::JoinHandle;

use super::agent::PreparedContainerizer;
use super::daemon::ProcessInfo;
use super::mesos_flags::{AGENT_SECURITY, MASTER_SECURITY, PERMISSIONS, SECURITY};
use super::run::CAPABILITIES;
use super::shared_flags::{HTTP_LIMITS, LOG_DIR_FLAG, QUIET_FLAG};
use super::{Command, CommandError, daemon, security_flags};
use crate::flags::{Flag, FlagError, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::logging::LogControl;
use crate::run::{JobOptions, JobScheduler, JobSignals, JobSpec, Reporter, run_job};
use crate::runtime::{self, ListenConfig};
use crate::work_dir::{WorkDir, create_public};

pub const COMMAND: Command = Command {
    name: "local",
    synopsis: "[--run=COMMAND] [flags]",
    actions: &[],
    summary: "run a whole cluster in one process, and optionally a task",
    flags: FLAGS,
    hidden: false,
    run,
};

/// Port of the master if neither `--port` nor `--run` is set.
const DEFAULT_PORT: u16 = 5050;

const FLAGS: &[FlagGroup] = &[
    FlagGroup {
        title: "Task",
        flags: &[
            Flag::new(
                "run",
                FlagKind::Text("COMMAND"),
                "Run this shell command as a task, print its output, and exit with its status",
            ),
            Flag::new("task_resources", FlagKind::Resources, "Resources of the task")
                .default_value("cpus:0.1;mem:32"),
            Flag::new("verbose", FlagKind::Switch, "Print each state of the task").default_value("false"),
        ],
    },
    FlagGroup {
        title: "Cluster",
        flags: &[
            Flag::new("agents", FlagKind::Number, "Number of agents")
                .aliases(&["num_slaves", "num_agents"])
                .default_value("2"),
            Flag::new(
                "resources",
                FlagKind::Resources,
                "Resources of each agent (default: the resources of this host, divided by the number of agents)",
            ),
            Flag::new("ip", FlagKind::Text("ADDRESS"), "IP address to listen on").default_value("127.0.0.1"),
            Flag::new(
                "port",
                FlagKind::Port,
                "Port of the master; 0 selects any free port (default: 5050, or 0 with --run)",
            ),
            Flag::new(
                "work_dir",
                FlagKind::Text("DIR"),
                "Directory for sandboxes (default: a temporary directory that is removed at the end)",
            ),
        ],
    },
    FlagGroup {
        title: "Logging",
        flags: &[
            Flag::new(
                "logging_level",
                FlagKind::Text("LEVEL"),
                "Log level, as for a master (default: INFO, or WARNING with --run)",
            ),
            QUIET_FLAG,
            LOG_DIR_FLAG,
        ],
    },
    super::scheduler::EMBEDDED,
    HTTP_LIMITS,
    security_flags::LOGINS,
    SECURITY,
    MASTER_SECURITY,
    AGENT_SECURITY,
];

/// Start of the task's ID.
const TASK_NAME: &str = "local";
/// Maximum number of agents: more would need too many file descriptors for one process. Not in Mesos.
const MAX_AGENTS: u64 = 1000;

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(arguments)?;
    let agents = flags.parsed("agents").unwrap_or(2);
    if !(1..=MAX_AGENTS).contains(&agents) {
        return Err(flags.invalid("agents", format!("expected 1 to {MAX_AGENTS}")).into());
    }
    let command = flags.text("run").map(ToOwned::to_owned);
    let mut listen = daemon::listen_config(&flags)?;
    if flags.text("port").is_none() && command.is_none() {
        listen.port = DEFAULT_PORT;
    }
    let log_level = if command.is_some() { daemon::JOB_LOG_LEVEL } else { "INFO" };
    let log = daemon::start_log(&flags, "local", log_level)?;
    daemon::log_flag_warnings(&flags);
    let directory = ClusterDirectory::new(&flags)?;
    runtime::block_on(async {
        let signals = JobSignals::listen()?;
        let cluster = LocalCluster::start(&flags, listen, agents, directory.path()).await?;
        cluster.adjust_log_over_http(&log);
        let result = match &command {
            Some(command) => run_task(&flags, command, &cluster, signals).await,
            None => {
                wait_for_end(signals, &log).await;
                Ok(ExitCode::SUCCESS)
            }
        };
        cluster.stop().await;
        result
    })
}

/// Reads the flags. Variables with security settings that only separate daemons have are an error, and others a warning.
fn load_flags(arguments: &[String]) -> Result<Flags, FlagError> {
    const OF_DAEMONS: &[FlagGroup] = &[PERMISSIONS, security_flags::MASTER, security_flags::AGENT];
    let mut sources = FlagSources::of_process();
    let given = Flags::load("local", OF_DAEMONS, Positional::None, &[], &sources)?;
    for Flag { name, kind, .. } in OF_DAEMONS.iter().flat_map(|group| group.flags) {
        // Other values of Mesos's flags have been rejected, and a token concerns another cluster.
        let is_harmless = matches!(kind, FlagKind::Mesos(_) | FlagKind::Secret(_))
            || (*kind == FlagKind::Switch && !given.switch(name));
        if given.is_set(name) && !is_harmless {
            let advice =
                "'meseta local' cannot apply it; unset it, or start 'meseta master' and 'meseta agent'";
            let origin = given.origin(name).unwrap_or_default().to_owned();
            return Err(FlagError::Unsupported { name, origin, advice });
        }
    }
    // Clients and tasks have these for their own cluster.
    sources.environment.remove("MESOS_MASTER");
    sources
        .environment
        .retain(|name, _| !name.starts_with("LIBPROCESS_") || name.starts_with("LIBPROCESS_SSL_"));
    Flags::load("local", FLAGS, Positional::None, arguments, &FlagSources { is_daemon: true, ..sources })
}

/// Waits for a signal that ends the cluster. SIGHUP ends it if its terminal was closed, and otherwise reopens the log file.
async fn wait_for_end(mut signals: JobSignals, log: &LogControl) {
    let has_terminal = io::stdin().is_terminal() && !signals.hangup.is_ignored();
    loop {
        tokio::select! {
            _ = signals.terminate.next() => return,
            () = signals.hangup.next() => match has_terminal {
                true => return,
                false => log.reopen(),
            }
        }
    }
}

/// Work directory of the cluster: `--work_dir`, or a temporary directory that is removed on drop.
struct ClusterDirectory {
    work_dir: Option<WorkDir>,
    temporary: bool,
}

impl ClusterDirectory {
    fn new(flags: &Flags) -> Result<Self, CommandError> {
        let (path, temporary) = match flags.text("work_dir") {
            Some(path) => (PathBuf::from(path), false),
            None => {
                (std::env::temp_dir().join(format!("meseta-local-{:016x}", daemon::random_seed()?)), true)
            }
        };
        Ok(Self { work_dir: Some(WorkDir::lock(&path, "local")?), temporary })
    }

    fn path(&self) -> PathBuf {
        self.work_dir.as_ref().map(|work_dir| work_dir.path().to_owned()).unwrap_or_default()
    }
}

impl Drop for ClusterDirectory {
    fn drop(&mut self) {
        let path = self.path();
        drop(self.work_dir.take());
        if self.temporary
            && let Err(error) = std::fs::remove_dir_all(&path)
        {
            tracing::warn!(path = %path.display(), %error, "cannot remove the temporary directory of the cluster");
        }
    }
}

/// An agent whose containerizer is being prepared.
struct NewAgent {
    index: u64,
    work_dir: PathBuf,
    containers: JoinHandle<Result<PreparedContainerizer, ContainerizerError>>,
}

fn prepare_agent(
    flags: &Flags,
    directory: &Path,
    index: u64,
    zygote: &Arc<Zygote>,
) -> Result<NewAgent, CommandError> {
    let work_dir = directory.join(format!("agent-{index}"));
    create_public(&work_dir)?;
    let config = ProcessConfig {
        zygote: Some(zygote.clone()),
        is_temporary: flags.text("work_dir").is_none(),
        ..ProcessConfig::new(&work_dir)?
    };
    let containers = tokio::task::spawn_blocking(|| PreparedContainerizer::new(config));
    Ok(NewAgent { index, work_dir, containers })
}

struct LocalCluster {
    master: Node,
    agents: Vec<(Node, AgentHandle, PathBuf)>,
}

impl LocalCluster {
    async fn start(
        flags: &Flags,
        listen: ListenConfig,
        agents: u64,
        directory: PathBuf,
    ) -> Result<Self, CommandError> {
        // First, so that another CPU loads the program while master and agents start.
        let zygote = Zygote::start(ProcessConfig::new(&directory)?.launcher);
        let master = listen.clone().bind(master::NAME).await?;
        // Other threads prepare the next agent while this one starts the master or the previous agent.
        let mut prepared =
            (0..agents).map(|index| prepare_agent(flags, &directory, index, &zygote)).peekable();
        prepared.peek();
        let config = MasterConfig {
            hostname: daemon::hostname(flags),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ..MasterConfig::default()
        };
        let mut start = daemon::master_start(flags, "local", config);
        start.web = crate::web::settings(flags, listen.policy.as_deref(), None);
        let handle = super::master::start_in_memory(&master, start)?;
        // The registry is in memory only, so its key need not outlive it.
        let random = libactor::entropy().map(u128::to_ne_bytes);
        if let Some(key) = random.and_then(|random| SealingKey::derive(&random, "local secrets")) {
            handle.set_secrets_key(key);
        }
        super::scheduler::embed(&master, &handle, flags).await?;
        handle.leads().await;
        tracing::info!(directory = %directory.display(), "listening on {}", handle.pid());
        tracing::info!("web interface at http://{}/", master.address());
        let mut cluster = Self { master, agents: Vec::new() };
        while let Some(agent) = prepared.next() {
            prepared.peek();
            cluster.add_agent(flags, listen.clone(), agents, agent?).await?;
        }
        Ok(cluster)
    }

    async fn add_agent(
        &mut self,
        flags: &Flags,
        listen: ListenConfig,
        agents: u64,
        NewAgent { index, work_dir, containers }: NewAgent,
    ) -> Result<(), CommandError> {
        let node = ListenConfig { port: 0, advertise_port: None, ..listen }.bind(super::agent::ACTOR).await?;
        // The GPUs of this host can't belong to several agents.
        let gpus = GpuSettings::none("'meseta local' offers none");
        let text = flags.text("resources").unwrap_or_default();
        let detected = probe::resources(text, &Role::default(), &work_dir, &gpus)?;
        let resources =
            if flags.text("resources").is_some() { detected } else { share(&detected, index, agents) };
        let info = AgentInfo {
            domain: None,
            hostname: daemon::hostname(flags),
            port: node.address().port(),
            resources,
            attributes: Attributes::default(),
            id: None,
        };
        let config = AgentConfig::new(node.pid(super::agent::ACTOR), info, protocol::wire::API_VERSION);
        let master = agent::shell::detect(&node, vec![self.master.address().into()])?;
        let handle = super::agent::start(
            &node,
            config,
            containers.await??,
            NullStore::open(),
            master,
            ProcessInfo::new(flags, "local"),
        )?;
        self.agents.push((node, handle, work_dir));
        Ok(())
    }

    fn adjust_log_over_http(&self, log: &LogControl) {
        for node in std::iter::once(&self.master).chain(self.agents.iter().map(|(node, ..)| node)) {
            daemon::adjust_log_over_http(node, log.clone());
        }
    }

    /// Stops the agents, which kill their tasks and report it, and then the master.
    async fn stop(self) {
        for (_, handle, _) in &self.agents {
            handle.shutdown().await;
        }
        for (node, handle, _) in self.agents {
            let ended = handle.exited().await;
            tracing::info!("{}", ended.message);
            node.shutdown().await;
        }
        self.master.shutdown().await;
    }
}

/// Returns the share of one agent in the resources of this host: scalars are divided, ranges are split.
fn share(total: &Resources, index: u64, agents: u64) -> Resources {
    let share = |resource: &Resource| {
        let value = match &resource.value {
            Value::Scalar(scalar) => Value::Scalar(Scalar::from_millis(scalar.millis() / agents)),
            Value::Ranges(ranges) => Value::Ranges(split(ranges, index, agents)),
            Value::Set(set) => Value::Set(set.clone()),
        };
        Resource { value, ..resource.clone() }
    };
    total.iter().map(share).collect()
}

fn split(ranges: &Ranges, index: u64, agents: u64) -> Ranges {
    let split = |(first, last): (u64, u64)| {
        let length = (last - first).saturating_add(1) / agents;
        (length > 0).then(|| (first + index * length, first + (index + 1) * length - 1))
    };
    ranges.iter().filter_map(split).collect()
}

async fn run_task(
    flags: &Flags,
    command: &str,
    cluster: &LocalCluster,
    signals: JobSignals,
) -> Result<ExitCode, CommandError> {
    let spec = JobSpec {
        name: format!("{TASK_NAME}-{:08x}", daemon::random_seed()? as u32),
        command: CommandInfo::shell(command),
        container: None,
        resources: Resources::parse(flags.text("task_resources").unwrap_or_default())?,
        role: Role::default(),
        instances: 1,
        kill_policy: KillPolicy::default(),
        timeout: None,
    };
    let (scheduler, job) = JobScheduler::new(spec.attached());
    let address = cluster.master.address().to_string();
    let framework = FrameworkInfo { capabilities: CAPABILITIES.into(), ..FrameworkInfo::new("meseta local") };
    let driver = SchedulerDriver::builder(scheduler, framework, &address).build()?;
    let options = JobOptions {
        masters: vec![address],
        master_timeout: Duration::MAX,
        reporter: Reporter { all_states: flags.switch("verbose") },
    };
    driver.start();
    Ok(run_job(&driver, job, signals, options).await?)
}
