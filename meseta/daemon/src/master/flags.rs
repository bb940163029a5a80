//! Flags of a master.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use libactor::limits::MAX_WORKERS;

use super::authority::AuthorityFlags;
use super::config::{AgentHealthFlags, HistoryFlags, LoginRequirementFlags, OfferFlags};
use super::membership::ReplicationFlags;
use super::rules::ModelFlags;
use super::scheduling::{AllocatorFlags, PriorityFlags};
use super::zookeeper_port::ZooKeeperFlags;
use crate::backups::BackupScheduleFlags;
use crate::flags::parsers::{Names, optional_path, port, positive_duration};
use crate::flags::{DaemonFlags, MesosFlag, NO_MODULES, SourceFlags};
use crate::login::provider::ProviderFlags;
use crate::node::join_token::JoinFlags;
use crate::node::listen::{AddressFlags, HttpFlags};
use crate::node::logins::{LoginFlags, PermissionFlags};
use crate::node::mesos_flags::{COMMON, MASTER_SECURITY};
use crate::node::report::ServedLogFlags;
use crate::scheduler::SchedulerFlags;

/// Run a master.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "General")]
#[command(override_usage = "meseta master --work_dir=DIR [--id=N --peers=ID=HOST:PORT,...] [flags]")]
pub struct MasterFlags {
    /// Directory for the registry; only one master can use it at a time.
    #[arg(long, value_name = "DIR")]
    pub work_dir: PathBuf,
    /// Port to listen on; 0 selects any free port.
    #[arg(long, value_name = "PORT", default_value = "5050", value_parser = port)]
    pub port: u16,
    /// Threads for the master and its registry replica, not counting the network thread; values above 2 have no
    /// effect.
    #[arg(long, value_name = "N", default_value = "2", value_parser = worker_threads)]
    pub worker_threads: usize,
    /// Cluster name to show in the web interface.
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Serve the web interface from this copy of web/ (default: built in).
    #[arg(long, value_name = "DIR", value_parser = optional_path)]
    pub webui_dir: Option<PathBuf>,
    /// Programs to call when a task is launched or an agent is removed.
    #[arg(long, value_name = "PROGRAM,...")]
    pub hooks: Option<Names>,
    /// Like --hooks, but tasks are refused if a program fails.
    #[arg(long, value_name = "PROGRAM,...")]
    pub admission_hooks: Option<Names>,
    /// Program that fetches the secrets whose names start with 'external:'.
    #[arg(long, value_name = "PROGRAM")]
    pub secret_resolver: Option<String>,
    /// Program that prints the current access control lists, or 'local' to use --acls.
    #[arg(long, alias = "authorizer", value_name = "PROGRAM", default_value = "local")]
    authorizers: String,
    /// Time between two calls of the program in --authorizers.
    #[arg(long, value_name = "DURATION", default_value = "10secs", value_parser = positive_duration)]
    pub authorizer_interval: Duration,
    /// Calls per second of scheduler drivers: {"limits": [{"principal": "NAME", "qps": 10, "capacity": 1000}]}.
    #[arg(long, value_name = "JSON|FILE")]
    pub rate_limits: Option<master::RateLimits>,
    #[command(flatten)]
    pub address: AddressFlags,
    #[command(flatten)]
    _sources: SourceFlags,
    #[command(flatten)]
    pub replication: ReplicationFlags,
    #[command(flatten)]
    pub zookeeper_clients: ZooKeeperFlags,
    #[command(flatten)]
    pub backups: BackupScheduleFlags,
    #[command(flatten)]
    pub offers: OfferFlags,
    #[command(flatten)]
    pub allocator: AllocatorFlags,
    #[command(flatten)]
    pub priorities: PriorityFlags,
    #[command(flatten)]
    pub agents: AgentHealthFlags,
    #[command(flatten)]
    pub history: HistoryFlags,
    #[command(flatten)]
    pub scheduler: SchedulerFlags,
    #[command(flatten)]
    pub model: ModelFlags,
    #[command(flatten)]
    pub permissions: PermissionFlags,
    #[command(flatten)]
    pub log: ServedLogFlags,
    #[command(flatten)]
    pub http: HttpFlags,
    #[command(flatten)]
    pub logins: LoginFlags,
    #[command(flatten)]
    pub join: JoinFlags,
    #[command(flatten)]
    pub authority: AuthorityFlags,
    #[command(flatten)]
    pub required_logins: LoginRequirementFlags,
    #[command(flatten)]
    pub provider: ProviderFlags,
}

impl MasterFlags {
    /// Returns the value of `--authorizers`, unless it selects the built-in authorizer.
    pub fn authorizer_program(&self) -> Option<&str> {
        Some(self.authorizers.as_str()).filter(|name| !["", "local"].contains(name))
    }
}

impl DaemonFlags for MasterFlags {
    const COMMAND: &'static str = "master";
    const MESOS_FLAGS: &'static [&'static [MesosFlag]] = &[MESOS, COMMON, MASTER_SECURITY];
}

fn worker_threads(text: &str) -> anyhow::Result<usize> {
    let workers = text.parse().ok().context("expected a whole number")?;
    ensure!(workers <= MAX_WORKERS, "expected at most {MAX_WORKERS}");
    Ok(workers)
}

/// Flags that only the masters of Mesos have.
const MESOS: &[MesosFlag] = &[
    MesosFlag::ineffective("registry_fetch_timeout", "A master is not elected before it has the registry"),
    MesosFlag::ineffective("registry_store_timeout", "A leader that loses the majority steps down by itself"),
    MesosFlag::fixed_switch("registry_strict", false, "It must be false, as in Mesos; remove it"),
    MesosFlag::ineffective_switch("log_auto_initialize", "An empty work directory is always initialized"),
    MesosFlag::ineffective("authentication_v0_timeout", "A login may always take 15 seconds"),
    MesosFlag::unsupported("master_contender", &[], NO_MODULES),
];
