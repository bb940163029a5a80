//! Settings of the agent machine.

use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

use access::Acls;
use access::login::{CramKey, JwtKey};
use libactor::Pid;
use protocol::AgentInfo;
use protocol::features::MissingFeatures;
use protocol::gpus::GpuStock;
use protocol::wire::v1::ContainerInfo;

use super::checkpoint::ContainerSettings;
use super::limits;

/// Settings of the agent machine. Fields that are also flags of Mesos have the flag's name.
#[derive(Clone, Debug)]
pub struct AgentConfig {
    /// The agent's actor, `slave(1)@ip:port`, which executors connect to.
    pub pid: Pid,
    /// `--ip6`: a further address for the statuses of containers in the host's network.
    pub ip6: Option<Ipv6Addr>,
    /// Description of the agent, without `id`.
    pub info: AgentInfo,
    /// Version of the Mesos API that the agent implements, for tools that compare it.
    pub version: String,
    /// The features that the agent's host or flags rule out.
    pub missing_features: MissingFeatures,
    /// Present if the host can join the network `cluster`.
    pub network: Option<protocol::directory::HostIdentity>,
    /// The agent's GPUs by model.
    pub gpus: Vec<GpuStock>,
    /// Whether containers can have exclusive CPUs.
    pub assigns_cpus: bool,
    /// A fault that was found at the start, and makes the agent unhealthy as long as it runs.
    pub host_problem: Option<String>,
    /// `--registration_backoff_factor`: upper limit of the random wait after the first registration attempt.
    pub registration_backoff_factor: Duration,
    /// `--executor_registration_timeout`: time from the start of the executor's process to its subscription. Downloads
    /// come before that.
    pub executor_registration_timeout: Duration,
    /// `--executor_shutdown_grace_period`: time between the request to shut down and the destruction of the container.
    pub executor_shutdown_grace_period: Duration,
    /// `--recovery_timeout`: how long an executor of a checkpointing framework may stay disconnected after its
    /// connection broke, and how long it waits for a stopped agent to return.
    pub recovery_timeout: Duration,
    /// The host's `/proc/sys/kernel/random/boot_id`, which changes with each reboot. Empty: unknown, treated as
    /// unchanged.
    pub boot_id: String,
    /// `--recover`: what to do with the executors of a previous agent process.
    pub recover: RecoveryMode,
    /// `--executor_reregistration_timeout`: how long recovered executors have to subscribe again.
    pub executor_reregistration_timeout: Duration,
    /// `--reconfiguration_policy`: how the agent's description may differ from that of the previous process.
    pub reconfiguration_policy: ReconfigurationPolicy,
    /// Settings that running containers depend on, to be recorded for the next agent process.
    pub containers: Option<ContainerSettings>,
    /// `--switch_user`: whether tasks run as the user they name.
    pub switch_user: bool,
    /// `--executor_environment_variables`: set for every executor.
    pub executor_environment: Vec<(String, String)>,
    /// `--default_container_info`: the container of executors and command tasks that describe none.
    pub default_container_info: Option<ContainerInfo>,
    /// `--docker_stop_timeout`: least grace period of tasks of type DOCKER that name none.
    pub docker_stop_timeout: Duration,
    /// `--max_completed_executors_per_framework`: length of a framework's history. At least 1.
    pub max_completed_executors_per_framework: usize,
    /// Signs the tickets of clients, and the tokens with which executors log in. Without it, executors need none.
    pub executor_key: Option<JwtKey>,
    /// The login for a master of Apache Mesos.
    pub credential: Option<CramKey>,
    /// `--acls`: restrictions of this agent, in addition to the policy of the cluster.
    pub acls: Arc<Acls>,
}

/// Treatment of the executors that a previous agent process has left running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecoveryMode {
    /// Wait for the executors to subscribe again.
    #[default]
    Reconnect,
    /// Kill all executors, report their tasks, unregister and terminate. The next process starts as a new agent.
    Cleanup,
}

/// How the description of the agent may differ from that of the previous process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReconfigurationPolicy {
    /// Not at all. Source: Mesos.
    Equal,
    /// Resources and attributes may be added. Source: Mesos.
    Additive,
    /// In any way, as long as running tasks still fit into the resources. Not in Mesos.
    #[default]
    Compatible,
}

impl AgentConfig {
    /// Creates settings with the defaults of Mesos.
    pub fn new(pid: Pid, info: AgentInfo, version: impl Into<String>) -> Self {
        Self {
            pid,
            ip6: None,
            info,
            version: version.into(),
            missing_features: MissingFeatures::default(),
            network: None,
            gpus: Vec::new(),
            assigns_cpus: false,
            host_problem: None,
            registration_backoff_factor: limits::REGISTRATION_BACKOFF_FACTOR,
            executor_registration_timeout: limits::EXECUTOR_REGISTRATION_TIMEOUT,
            executor_shutdown_grace_period: limits::EXECUTOR_SHUTDOWN_GRACE_PERIOD,
            recovery_timeout: limits::RECOVERY_TIMEOUT,
            boot_id: String::new(),
            recover: RecoveryMode::default(),
            executor_reregistration_timeout: limits::EXECUTOR_REREGISTRATION_TIMEOUT,
            reconfiguration_policy: ReconfigurationPolicy::default(),
            containers: None,
            switch_user: true,
            executor_environment: Vec::new(),
            default_container_info: None,
            docker_stop_timeout: Duration::ZERO,
            max_completed_executors_per_framework: limits::MAX_COMPLETED_EXECUTORS_PER_FRAMEWORK,
            executor_key: None,
            credential: None,
            acls: Arc::default(),
        }
    }
}
