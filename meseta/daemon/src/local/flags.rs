//! Flags of a local cluster.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use containerizer::host::guests::GuestProcesses;
use containerizer::image::ImageSettings;
use containerizer::network::PublishedAddresses;
use containerizer::provisioner::ProvisionerSettings;

use crate::agent::{AgentSecurityFlags, ImageFlags, NetworkFlags};
use crate::flags::parsers::{Names, ResourcesText, ip_address, port};
use crate::flags::{DaemonFlags, FlagError, FlagSources, FlagValues, InvalidFlag, MesosFlag};
use crate::master::LoginRequirementFlags;
use crate::node::listen::{AddressFlags, HttpFlags, ListenConfig};
use crate::node::logins::{LoginFlags, PermissionFlags};
use crate::node::mesos_flags::{AGENT_SECURITY, MASTER_SECURITY, PERMISSIONS};
use crate::node::policy::LoginRules;
use crate::process::logging::{LogLevel, LogOutputFlags, ParseLevelError};
use crate::scheduler::SchedulerFlags;

/// Port of the master if neither `--port` nor `--run` is set.
const DEFAULT_PORT: u16 = 5050;
/// Maximum number of agents: more would need too many file descriptors for one process. Not in Mesos.
const MAX_AGENTS: u64 = 1000;
/// Default log level. It hides three warnings that are normal here: messages to actors that have just stopped,
/// isolators that need root, which the summary names instead, and the end of all tasks with the previous run.
const QUIET_LOG_LEVEL: &str =
    "WARNING,libactor::incident=error,containerizer::containers::handle=error,agent::core::recovery=error";

/// Run a whole cluster on this computer, and optionally a task.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Cluster")]
#[command(override_usage = "meseta local [start | status | stop | --run=COMMAND] [flags]")]
#[command(after_help = cli::tasks::EXIT_STATUSES)]
pub struct LocalFlags {
    /// Number of agents.
    #[arg(long, value_name = "N", default_value = "2")]
    #[arg(value_parser = agent_count, aliases = ["num_slaves", "num_agents"])]
    pub agents: u64,
    /// Resources of each agent (default: an equal share of this host, but at least 4 CPUs).
    #[arg(long, value_name = "RESOURCES")]
    pub resources: Option<ResourcesText>,
    /// IP address to listen on, also for the ports of services; 0.0.0.0 opens them to your network.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1", value_parser = ip_address)]
    ip: IpAddr,
    /// Port of the master; 0 selects any free port (default: 5050, or 0 with --run).
    #[arg(long, value_name = "PORT", value_parser = port)]
    port: Option<u16>,
    /// Directory that keeps jobs, volumes and images between runs (default: a temporary directory, or
    /// ~/.local/state/meseta/local for 'start').
    #[arg(long, value_name = "DIR")]
    pub work_dir: Option<PathBuf>,
    /// When the cluster is ready, print its address as one line of JSON.
    #[arg(long)]
    pub json: bool,
    /// Log level, as for a master (default: WARNING).
    #[arg(long, value_name = "LEVEL", help_heading = "Logging")]
    logging_level: Option<LogLevel>,
    #[command(flatten)]
    pub task: LocalTaskFlags,
    #[command(flatten)]
    pub log_output: LogOutputFlags,
    #[command(flatten)]
    pub scheduler: SchedulerFlags,
    #[command(flatten)]
    images: ImageFlags,
    #[command(flatten)]
    networks: NetworkFlags,
    #[command(flatten)]
    http: HttpFlags,
    #[command(flatten)]
    logins: LoginFlags,
    /// The agents collect these processes, and the rules for logins distrust them.
    #[arg(skip)]
    pub(super) guests: Arc<GuestProcesses>,
}

/// Flags for the task of a local cluster.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Task")]
pub struct LocalTaskFlags {
    /// Run this shell command as a task, print its output, and exit with its status.
    #[arg(long, value_name = "COMMAND")]
    pub run: Option<String>,
    /// Resources of the task.
    #[arg(long, value_name = "RESOURCES", default_value = "cpus:0.1;mem:32")]
    pub task_resources: ResourcesText,
    /// Print each state of the task.
    #[arg(long)]
    pub verbose: bool,
}

impl DaemonFlags for LocalFlags {
    const COMMAND: &'static str = "local";
    const MESOS_FLAGS: &'static [&'static [MesosFlag]] = &[MASTER_SECURITY, AGENT_SECURITY];
}

impl LocalFlags {
    /// Returns the configuration of the master's node, from which those of the agents differ in their ports.
    ///
    /// # Errors
    /// A file for logins or HTTPS is not valid.
    pub fn listen_config(&self) -> Result<ListenConfig, InvalidFlag> {
        let default_port = if self.task.run.is_some() { 0 } else { DEFAULT_PORT };
        let mut listen = ListenConfig::new(&self.address(), self.port.unwrap_or(default_port), &[])?;
        self.http.apply(&mut listen.http);
        // The owner's browser needs no password, and a laptop joins networks whose name servers nobody trusts.
        listen.http.browsers.distrusts_short_names = true;
        listen.policy = self
            .logins
            .policy(|| Ok(LoginRules { guests: Some(self.guests.clone()), ..LoginRules::new("master") }))?;
        if let Some(policy) = &listen.policy {
            // A local cluster has no certificate, and its passwords belong to its one person.
            policy.accounts.set_own_rules(access::AccessPolicy::mesos(access::Acls::default()).rules);
        }
        listen.https = self.logins.https_certificate()?;
        Ok(listen)
    }

    /// Returns the settings of the agents for images and networks.
    ///
    /// # Errors
    /// A file that a flag names is not valid.
    pub fn provisioner(&self) -> Result<ProvisionerSettings, InvalidFlag> {
        let mut settings = self.images.settings(
            &self.networks,
            &Names(Vec::new()),
            ImageSettings::default().stall_timeout,
        )?;
        settings.networks.published_on = self.published_on();
        settings.networks.guests = Some(self.guests.clone());
        Ok(settings)
    }

    /// Returns the addresses that have the ports of services.
    pub fn published_on(&self) -> PublishedAddresses {
        PublishedAddresses::of_cluster(self.ip)
    }

    /// Returns the address and the name that the master and all agents have.
    pub fn address(&self) -> AddressFlags {
        AddressFlags::of_ip(self.ip)
    }

    /// Returns `--logging_level`, or its default.
    pub fn log_level(&self) -> Result<LogLevel, ParseLevelError> {
        match &self.logging_level {
            Some(level) => Ok(level.clone()),
            None => QUIET_LOG_LEVEL.parse(),
        }
    }
}

fn agent_count(text: &str) -> Result<u64> {
    let count = text.parse().ok().context("expected a whole number")?;
    ensure!((1..=MAX_AGENTS).contains(&count), "expected 1 to {MAX_AGENTS}");
    Ok(count)
}

/// The security settings that only separate daemons have.
#[derive(Debug, Args)]
struct SeparateDaemonFlags {
    #[command(flatten)]
    _permissions: PermissionFlags,
    #[command(flatten)]
    _master: LoginRequirementFlags,
    #[command(flatten)]
    _agent: AgentSecurityFlags,
}

impl DaemonFlags for SeparateDaemonFlags {
    const COMMAND: &'static str = "local";
    const MESOS_FLAGS: &'static [&'static [MesosFlag]] = &[PERMISSIONS];
}

/// Reads the flags. Variables with security settings that only separate daemons have are an error, and other
/// unknown variables a warning.
///
/// # Errors
/// A flag or a variable is invalid.
pub fn load(arguments: &[String]) -> Result<FlagValues, FlagError> {
    let mut sources = FlagSources::of_process();
    let of_daemons = FlagValues::load::<SeparateDaemonFlags>(&[], &sources)?;
    if let Some(value) = of_daemons.public().find(|value| value.is_set() && !value.is_off()) {
        return Err(FlagError::Unsupported {
            name: value.name().to_owned(),
            origin: value.origin.to_string(),
            advice: "'meseta local' cannot apply it; unset it, or start 'meseta master' and 'meseta agent'",
        });
    }
    // Clients and tasks have these variables for their own cluster.
    sources.environment.remove("MESOS_MASTER");
    sources
        .environment
        .retain(|name, _| !name.starts_with("LIBPROCESS_") || name.starts_with("LIBPROCESS_SSL_"));
    FlagValues::load::<LocalFlags>(arguments, &FlagSources { is_daemon: true, ..sources })
}
