//! Flags of an agent.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent::core::AgentConfig;
use agent::core::limits::MAX_COMPLETED_EXECUTORS;
use anyhow::{Context as _, ensure};
use clap::Args;
use containerizer::DomainSocket;
use protocol::wire::v1::{ContainerInfo, container_info};
use protocol::wire::{self, Format};
use protocol::{Attributes, Role};

use super::bandwidth::BandwidthFlags;
use super::cgroups::CgroupFlags;
use super::containers::{ContainerFlags, PrivilegeFlags};
use super::gpu::GpuFlags;
use super::health::HealthFlags;
use super::images::{ImageFlags, NetworkFlags};
use super::mesos_flags;
use super::oversubscription::OversubscriptionFlags;
use super::plugins::PluginFlags;
use super::recovery::RecoveryFlags;
use super::sandbox::{FetcherFlags, OutputFlags, PortFlags, SandboxFlags};
use super::security::AgentSecurityFlags;
use crate::flags::parsers::{ResourcesText, VariableList, duration, port, role};
use crate::flags::{DaemonFlags, InvalidFlag, MesosFlag, SourceFlags, invalid};
use crate::node::DomainFlag;
use crate::node::join_token::JoinFlags;
use crate::node::listen::{AddressFlags, HttpFlags};
use crate::node::logins::{LoginFlags, PermissionFlags};
use crate::node::mesos_flags::{AGENT_SECURITY, COMMON, PERMISSIONS};
use crate::node::report::ServedLogFlags;

/// Run an agent.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "General")]
#[command(override_usage = "meseta agent --master=HOST:PORT,... --work_dir=DIR [flags]")]
pub struct AgentFlags {
    #[command(flatten)]
    pub masters: MastersFlag,
    /// Directory for task sandboxes and the agent's saved state.
    #[arg(long, value_name = "DIR")]
    pub work_dir: PathBuf,
    /// Port to listen on; 0 selects any free port.
    #[arg(long, value_name = "PORT", default_value = "5051", value_parser = port)]
    pub port: u16,
    /// Resources to offer, such as cpus:4;mem:2048 (or as Mesos JSON); any that you omit are detected.
    #[arg(long, value_name = "RESOURCES")]
    pub resources: Option<ResourcesText>,
    /// Agent attributes, for example rack:r1;zone:a.
    #[arg(long, value_name = "ATTRIBUTES")]
    pub attributes: Option<Attributes>,
    /// Region and zone of this host: {"fault_domain": {"region": {"name": "R"}, "zone": {"name": "Z"}}}.
    #[arg(long, value_name = "JSON")]
    pub domain: Option<DomainFlag>,
    /// IPv6 address of this host, which is reported for the tasks on the host's network. The agent does not listen on it.
    #[arg(long, value_name = "IP")]
    pub ip6: Option<Ipv6Addr>,
    /// Shell command that prints the value of --ip6; it runs at each start.
    #[arg(id = "ip6_discovery_command", long = "ip6_discovery_command", value_name = "COMMAND")]
    _ip6_discovery_command: Option<String>,
    /// Role for resources that do not specify one.
    #[arg(long, value_name = "ROLE", default_value = "*", value_parser = role)]
    pub default_role: Role,
    /// Maximum delay before the first registration retry; it doubles with each retry, up to one minute.
    #[arg(long, value_name = "DURATION", default_value = "1secs", value_parser = duration)]
    pub registration_backoff_factor: Duration,
    #[command(flatten)]
    pub address: AddressFlags,
    #[command(flatten)]
    _sources: SourceFlags,
    #[command(flatten)]
    pub executors: ExecutorFlags,
    #[command(flatten)]
    pub recovery: RecoveryFlags,
    #[command(flatten)]
    pub containers: ContainerFlags,
    #[command(flatten)]
    pub images: ImageFlags,
    #[command(flatten)]
    pub networks: NetworkFlags,
    #[command(flatten)]
    pub bandwidth: BandwidthFlags,
    #[command(flatten)]
    pub cgroups: CgroupFlags,
    #[command(flatten)]
    pub privileges: PrivilegeFlags,
    #[command(flatten)]
    pub gpus: GpuFlags,
    #[command(flatten)]
    pub health: HealthFlags,
    #[command(flatten)]
    pub oversubscription: OversubscriptionFlags,
    #[command(flatten)]
    pub fetcher: FetcherFlags,
    #[command(flatten)]
    pub sandboxes: SandboxFlags,
    #[command(flatten)]
    pub output: OutputFlags,
    #[command(flatten)]
    pub ports: PortFlags,
    #[command(flatten)]
    pub plugins: PluginFlags,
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
    pub security: AgentSecurityFlags,
}

impl DaemonFlags for AgentFlags {
    const COMMAND: &'static str = "agent";
    const MESOS_FLAGS: &'static [&'static [MesosFlag]] = &[
        mesos_flags::CONTAINERS,
        mesos_flags::OTHERS,
        mesos_flags::REMOVED,
        COMMON,
        PERMISSIONS,
        AGENT_SECURITY,
    ];
}

/// The masters of an agent. The flag is optional text here, because commands also read the configurations of
/// agents that have none.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "General")]
pub struct MastersFlag {
    /// Addresses of the masters, or their zk:// address; one reachable master is enough to find the others.
    #[arg(long, value_name = "HOST:PORT,...")]
    pub master: Option<String>,
}

/// Flags for the start and the end of executors.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Executors")]
pub struct ExecutorFlags {
    /// How long to wait for an executor to register.
    #[arg(long, value_name = "DURATION", default_value = "1mins", value_parser = duration)]
    pub(super) executor_registration_timeout: Duration,
    /// How long to wait for an executor to shut down before killing it.
    #[arg(long, value_name = "DURATION", default_value = "5secs", value_parser = duration)]
    executor_shutdown_grace_period: Duration,
    /// Environment variables for all executors and their tasks; a JSON object is also accepted.
    #[arg(long, value_name = "NAME=VALUE,...")]
    executor_environment_variables: Option<VariableList>,
    /// Run tasks as the user that they request; needs root.
    #[arg(long, default_value_t = true)]
    pub(super) switch_user: bool,
    /// Container for tasks and executors that describe none: {"type": "MESOS", "volumes": [...]}.
    #[arg(long, value_name = "JSON|FILE", value_parser = default_container)]
    default_container_info: Option<ContainerInfo>,
    /// Give tasks of type DOCKER that have no kill policy at least this long to stop.
    #[arg(long, value_name = "DURATION", default_value = "0secs", value_parser = duration)]
    docker_stop_timeout: Duration,
    /// Number of ended executors of each framework that the agent lists, and whose logs it serves.
    #[arg(long, value_name = "N", default_value = "150", value_parser = history_length)]
    max_completed_executors_per_framework: usize,
    /// Also serve HTTP on a Unix socket, whose path custom executors get in MESOS_DOMAIN_SOCKET.
    #[arg(long)]
    http_executor_domain_sockets: bool,
    /// Path of that socket (default: socket/agent.sock in the work directory).
    #[arg(long, value_name = "PATH")]
    domain_socket_location: Option<PathBuf>,
}

fn default_container(json: &str) -> anyhow::Result<ContainerInfo> {
    let container: ContainerInfo = wire::decode(Format::Json, json.as_bytes())?;
    ensure!(
        container.r#type() == container_info::Type::Mesos,
        "expected the type MESOS, which also runs images"
    );
    protocol::validate::api_container(&container, false)?;
    Ok(container)
}

fn history_length(text: &str) -> anyhow::Result<usize> {
    let length = text.parse().ok().filter(|length| (1..=MAX_COMPLETED_EXECUTORS).contains(length));
    length.with_context(|| format!("expected 1 to {MAX_COMPLETED_EXECUTORS}"))
}

impl ExecutorFlags {
    /// Returns the Unix socket for executors, if it is enabled.
    ///
    /// # Errors
    /// The socket has a location that cannot be used.
    pub fn domain_socket(&self, work_dir: &Path) -> Result<Option<DomainSocket>, InvalidFlag> {
        const FLAG: &str = "domain_socket_location";
        let location = self.domain_socket_location.as_deref();
        if !self.http_executor_domain_sockets {
            return location
                .map_or(Ok(None), |_| Err(invalid(FLAG, "also set --http_executor_domain_sockets")));
        }
        if location.is_some_and(Path::is_relative) {
            return Err(invalid(FLAG, "expected an absolute path"));
        }
        let socket = DomainSocket::new(work_dir, location);
        socket.map(Some).map_err(|error| invalid(FLAG, format!("{error}; choose a path of up to 107 bytes")))
    }

    /// Applies the flags to the configuration of an agent.
    pub fn apply(&self, config: &mut AgentConfig) {
        config.executor_registration_timeout = self.executor_registration_timeout;
        config.executor_shutdown_grace_period = self.executor_shutdown_grace_period;
        config.executor_environment = self.executor_environment_variables.clone().unwrap_or_default().0;
        config.switch_user = self.switch_user;
        config.default_container_info.clone_from(&self.default_container_info);
        config.docker_stop_timeout = self.docker_stop_timeout;
        config.max_completed_executors_per_framework = self.max_completed_executors_per_framework;
    }
}
