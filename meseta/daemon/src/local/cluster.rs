//! The master and the agents of a local cluster.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use access::login::SealingKey;
use access::record_keys::RecordKeys;
use agent::checkpoint::{self, DiskStore, NullStore};
use agent::core::{AgentConfig, RegistrationPhase};
use agent::edge::probe;
use agent::shell::AgentHandle;
use anyhow::{Context as _, Result, anyhow, bail};
use containerizer::host::rootless;
use containerizer::launch::Zygote;
use containerizer::{ContainerizerError, ProcessConfig};
use futures_util::future::join_all;
use libactor::Node;
use master::GroupHandle;
use master::core::MasterConfig;
use protocol::resources::{Ranges, Value};
use protocol::{AgentInfo, Attributes, Resource, Resources, Role, Scalar};
use tokio::task::{JoinHandle, JoinSet};

use super::directory::{agent_directory, existing_agents, master_directory};
use super::flags::LocalFlags;
use crate::agent::{ACTOR, FollowedCluster, PreparedContainerizer};
use crate::backups::local_backups;
use crate::master::{start_parameters, start_single, web};
use crate::migrations;
use crate::node::diagnosis::RunRecord;
use crate::node::listen::ListenConfig;
use crate::node::report::{ProcessInfo, adjust_log_over_http};
use crate::process::log_store::LogDirectory;
use crate::process::logging::LogControl;
use crate::process::work_dir::create_public;
use crate::process::{journal, random_seed};
use crate::program::Program;
use crate::scheduler::SchedulerSettings;

/// Smallest number of CPUs that an agent offers by default, in thousandths. Examples that were written for servers
/// then fit on a small computer, where their tasks share the real CPUs.
const MIN_MILLI_CPUS: u64 = 4000;
/// Time after which executors stop their tasks if the cluster has ended, also by SIGKILL.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two checks whether the agents have registered.
const REGISTRATION_INTERVAL: Duration = Duration::from_millis(10);

/// An agent whose containerizer is being prepared.
struct NewAgent {
    index: u64,
    work_dir: PathBuf,
    containers: JoinHandle<Result<PreparedContainerizer, ContainerizerError>>,
}

impl NewAgent {
    fn prepare(flags: &LocalFlags, directory: &Path, index: u64, zygote: &Arc<Zygote>) -> Result<Self> {
        let work_dir = agent_directory(directory, index);
        create_public(&work_dir)?;
        if !rootless::is_root_of_host() {
            // A task that opens its sandbox with `chmod 777` must not let other users replace its programs.
            fs::set_permissions(&work_dir, fs::Permissions::from_mode(0o700))?;
        }
        let mut provisioner = flags.provisioner()?;
        let store = &mut provisioner.images.store_dir;
        *store = store.as_deref().map(|shared| agent_directory(shared, index));
        if rootless::current().is_some_and(|namespace| namespace.has_single_id) {
            // These layers lose their owners, so they must not be used once the user has further IDs.
            *store = Some(store.as_ref().unwrap_or(&work_dir).join("images-of-one-user"));
        }
        let config = ProcessConfig {
            provisioner,
            zygote: Some(zygote.clone()),
            is_temporary: flags.work_dir.is_none(),
            // Job files for servers must run here too. The summary tells the user that limits have no effect.
            must_enforce_limits: rootless::is_root_of_host(),
            ..ProcessConfig::new(&work_dir)?
        };
        let containers = tokio::task::spawn_blocking(|| PreparedContainerizer::new(config));
        Ok(Self { index, work_dir, containers })
    }

    async fn start(
        self,
        flags: &LocalFlags,
        node: Node,
        master: SocketAddr,
        process: ProcessInfo,
        program: &Program,
    ) -> Result<LocalAgent> {
        // The GPUs of this host can't belong to several agents.
        let gpus = probe::DetectedGpus { count: 0, none_reason: "'meseta local' offers none" };
        let detect = |given: &str| probe::resources(given, &Role::default(), &self.work_dir, gpus);
        let resources = match &flags.resources {
            Some(given) => detect(&given.text)?,
            None => share(&detect("")?, self.index, flags.agents),
        };
        let info = AgentInfo {
            domain: None,
            hostname: flags.address().hostname(),
            port: node.address().port(),
            resources,
            attributes: Attributes::default(),
            id: None,
        };
        let mut config = AgentConfig::new(node.pid(ACTOR), info, protocol::wire::API_VERSION);
        // No task outlives the cluster. So each start is like a reboot, after which schedulers replace their tasks.
        config.recovery_timeout = RECOVERY_TIMEOUT;
        config.boot_id = format!("local-{:016x}", random_seed()?);
        let checkpoint = if flags.work_dir.is_some() {
            let inspect = |directory: &Path| journal::inspect("agent", directory, false);
            DiskStore::open_verified(&checkpoint::directory(&self.work_dir), true, &inspect)?
        } else {
            NullStore::open()
        };
        migrations::mark_old_volumes(&self.work_dir, &checkpoint)?;
        let memory = libactor::detect::GroupMemory::default();
        let is_leaderless = memory.is_leaderless.subscribe();
        let leader = agent::shell::detect(&node, vec![master.into()], memory)?;
        let access = agent::access::follow(&node, leader.clone())?;
        // The only master is the leader.
        let members = tokio::sync::watch::Sender::default().subscribe();
        let cluster = FollowedCluster { master: leader, members, is_leaderless, access };
        let containers = self.containers.await??;
        let mut record = RunRecord::new(program);
        record.report.rootless = !rootless::is_root_of_host();
        containers.describe(&mut record, &config.info);
        record.serve(&node, &self.work_dir, LogDirectory::new(&self.work_dir, "agent"))?;
        let handle = crate::agent::start(&node, config, containers, checkpoint, cluster, process, program)?;
        Ok(LocalAgent { node, handle })
    }
}

struct LocalAgent {
    node: Node,
    handle: AgentHandle,
}

/// A running master with its agents.
pub struct LocalCluster {
    master: Node,
    group: GroupHandle,
    keeps_state: bool,
    agents: Vec<LocalAgent>,
}

impl LocalCluster {
    /// Starts the master, waits until it leads, and starts the agents in subdirectories of `directory`.
    ///
    /// # Errors
    /// A port or a directory cannot be used, or this host cannot run containers.
    pub async fn start(
        flags: &LocalFlags,
        listen: ListenConfig,
        directory: &Path,
        process: &ProcessInfo,
        log: &LogControl,
        program: &Program,
    ) -> Result<Self> {
        // First, so that another CPU loads the program while master and agents start.
        let zygote = Zygote::start(ProcessConfig::new(directory)?.launcher);
        let master = listen.clone().bind(master::NAME, &program.version).await?;
        adjust_log_over_http(&master, log.clone());
        let master_dir = &master_directory(directory);
        fs::create_dir_all(master_dir)?;
        let keeps_state = flags.work_dir.is_some();
        let kept = keeps_state.then_some(master_dir.as_path());
        let key = secrets_key(kept)?;
        if keeps_state {
            let agents = Vec::from_iter(existing_agents(directory));
            migrations::upgrade_local(directory, master_dir, &agents, RecordKeys(vec![key.clone()]))?;
        }
        RunRecord::new(program).serve(&master, master_dir, LogDirectory::new(master_dir, "master"))?;
        // Other threads prepare the next agent while this one starts the master or the previous agent.
        let mut prepared =
            (0..flags.agents).map(|index| NewAgent::prepare(flags, directory, index, &zygote)).peekable();
        prepared.peek();

        let config = MasterConfig { hostname: flags.address().hostname(), ..MasterConfig::default() };
        let mut start = start_parameters(config, process.clone(), program);
        start.store_quota = flags.scheduler.store_quota.bytes();
        start.web = web::settings(program, listen.policy.as_deref());
        let handle = start_single(&master, start, kept)?;
        handle.set_secrets_key(key);
        SchedulerSettings::of_local_cluster(&flags.scheduler, flags.published_on().listen_ip())
            .embed(&master, &handle, listen.policy.as_deref(), master_dir, local_backups(master_dir)?, None)
            .await?;
        handle.leads().await;
        tracing::info!(directory = %directory.display(), "listening on {}", handle.pid());

        let mut agents = Vec::new();
        while let Some(agent) = prepared.next() {
            prepared.peek();
            let agent = agent?;
            let node = ListenConfig { port: 0, ..listen.clone() }.bind(ACTOR, &program.version).await?;
            adjust_log_over_http(&node, log.clone());
            agents.push(agent.start(flags, node, master.address(), process.clone(), program).await?);
        }
        Ok(Self { master, group: handle, keeps_state, agents })
    }

    /// Returns the address at which clients reach the master.
    pub fn master_address(&self) -> SocketAddr {
        self.master.address()
    }

    /// Waits until the master has accepted all agents.
    pub async fn registered(&self) {
        for agent in &self.agents {
            while agent.handle.snapshot().await.is_none_or(|state| state.phase != RegistrationPhase::Running)
            {
                self.master.clock().sleep(REGISTRATION_INTERVAL).await;
            }
        }
    }

    /// Waits until the master or the last agent has ended, and returns the reason. A user may remove single agents.
    pub async fn failure(&self) -> anyhow::Error {
        let mut exits = JoinSet::new();
        for agent in &self.agents {
            let handle = agent.handle.clone();
            exits.spawn_local(async move {
                let ended = handle.exited().await;
                tracing::warn!("agent stopped: {}", ended.message);
            });
        }
        tokio::select! {
            ended = self.group.ended() => anyhow!("the master has stopped: {}", ended.message),
            _ = exits.join_all() => anyhow!("all agents have stopped"),
        }
    }

    /// Stops the master and the agents. The agents of a temporary cluster kill their tasks first. Other agents must stay
    /// registered to keep their volumes, so their executors stop the tasks after [`RECOVERY_TIMEOUT`].
    pub async fn stop(self) {
        if self.keeps_state {
            // All nodes stop together, so that none of them reacts to the loss of another.
            let nodes = self.agents.iter().map(|agent| &agent.node).chain([&self.master]);
            join_all(nodes.map(Node::shutdown)).await;
            return;
        }
        for agent in &self.agents {
            agent.handle.shutdown().await;
        }
        for agent in self.agents {
            let ended = agent.handle.exited().await;
            tracing::info!("{}", ended.message);
            agent.node.shutdown().await;
        }
        self.master.shutdown().await;
    }
}

/// Returns the key that encrypts the secrets in the registry. It is stored beside the registry, if that has a directory.
fn secrets_key(directory: Option<&Path>) -> Result<SealingKey> {
    let mut material =
        libactor::entropy().context("the system has no random numbers")?.to_ne_bytes().to_vec();
    if let Some(path) = directory.map(|directory| directory.join("secrets.key")) {
        match fs::read(&path) {
            Ok(stored) => material = stored,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                linux::durable::replace(&path, &material)?
            }
            Err(error) => bail!("cannot read {}: {error}", path.display()),
        }
    }
    SealingKey::derive(&material, "local secrets").context("cannot derive the key for secrets")
}

/// Returns the share of one agent in the resources of this host: scalars are divided, ranges are split.
fn share(total: &Resources, index: u64, agents: u64) -> Resources {
    let share = |resource: &Resource| {
        let value = match &resource.value {
            Value::Scalar(scalar) if &*resource.name == "cpus" => {
                Value::Scalar(Scalar::from_millis((scalar.millis() / agents).max(MIN_MILLI_CPUS)))
            }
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
        (length > 0).then(|| (first + index * length, first + ((index + 1) * length - 1)))
    };
    ranges.iter().filter_map(split).collect()
}

#[cfg(test)]
mod tests {
    use super::{Ranges, split};

    #[test]
    fn range_up_to_the_largest_number_is_split() {
        let ranges: Ranges = [(1, u64::MAX)].into_iter().collect();
        assert_eq!(split(&ranges, 0, 1), ranges);
    }
}
