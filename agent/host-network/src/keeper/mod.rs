//! The agent's side of the network process.

mod supervisor;

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use containerizer::ProcessConfig;
use containerizer::interface::ClusterNetwork;
use containerizer::isolation::cgroups::reserved_ports::ReservedPorts;
use containerizer::network::Subnet;
use containerizer::network::cluster::{ClusterHost, supports_wireguard};
use libactor::sync::lock;
use protocol::AgentId;
use protocol::directory::{HostIdentity, NetworkDirectory};
use tokio::sync::watch;

use crate::control::HostSettings;
use crate::core::kernel_subnet;
use crate::edge::public_key;
use crate::files::{NetworkFiles, StoredDirectory};
use crate::limits::ATTACH_TIMEOUT;
use supervisor::ProcessSupervisor;

/// The state to which the supervisor brings the process.
#[derive(Clone, Debug)]
struct KeeperGoal {
    /// Absent while the cluster does not use the network.
    directory: Option<StoredDirectory>,
    is_from_disk: bool,
    /// The number of the newest request to read the attached containers.
    serial: u64,
}

/// A value for which threads wait.
#[derive(Debug, Default)]
struct AwaitedValue<T> {
    value: Mutex<T>,
    changed: Condvar,
}

impl<T: Clone> AwaitedValue<T> {
    fn set(&self, value: T) {
        *lock(&self.value) = value;
        self.changed.notify_all();
    }

    /// Returns the value once it meets a condition, or `None` after [`ATTACH_TIMEOUT`].
    fn wait_for(&self, condition: impl Fn(&T) -> bool) -> Option<T> {
        let waited =
            self.changed.wait_timeout_while(lock(&self.value), ATTACH_TIMEOUT, |value| !condition(value));
        let (value, _) = waited.unwrap_or_else(PoisonError::into_inner);
        condition(&value).then(|| value.clone())
    }
}

/// Keeps the network process of an agent running once the cluster uses the network. The process outlives this value.
#[derive(Debug)]
pub struct NetworkKeeper {
    public_key: [u8; 32],
    goal: watch::Sender<KeeperGoal>,
    /// The subnet in the leader's directory. That in a stored directory may belong to another host by now.
    subnet: AwaitedValue<Option<Subnet>>,
    supervisor: Arc<ProcessSupervisor>,
    reserved_ports: ReservedPorts,
    /// The last directory that was applied to `reserved_ports`.
    followed: Mutex<Arc<NetworkDirectory>>,
}

impl NetworkKeeper {
    /// Reads or creates the host's key, and continues with the stored directory if there is one. Blocks.
    ///
    /// # Errors
    /// The key cannot be read from, or stored in, the work directory.
    pub fn open(config: &ProcessConfig) -> io::Result<Self> {
        let files = NetworkFiles::open(&config.work_dir)?;
        let directory = files.read_directory().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the stored directory of the network; waiting for the leader's");
            None
        });
        let settings = HostSettings {
            runtime_dir: config.runtime_dir.clone(),
            mtu: config.provisioner.networks.bridge_mtu,
            allows_vxlan: config.provisioner.networks.allows_vxlan,
            hub: config.provisioner.networks.hub.clone(),
            published_on: config.provisioner.networks.published_on,
        };
        let keeper = Self {
            public_key: public_key(files.private_key()?),
            goal: watch::Sender::new(KeeperGoal { directory, is_from_disk: true, serial: 0 }),
            subnet: AwaitedValue::default(),
            reserved_ports: config.settings.ports.reserved.clone(),
            followed: Mutex::default(),
            supervisor: Arc::new(ProcessSupervisor {
                files,
                settings,
                progress: AwaitedValue::default(),
                blocked_ports: watch::Sender::default(),
            }),
        };
        keeper.start_supervisor();
        Ok(keeper)
    }

    /// Returns the facts with which the agent applies for the network.
    pub fn identity(&self) -> HostIdentity {
        let is_rootless = self.supervisor.settings.hub.is_some();
        HostIdentity { public_key: self.public_key, wireguard: supports_wireguard(), is_rootless }
    }

    fn reserve_ports(&self, directory: &Arc<NetworkDirectory>) {
        let previous = std::mem::replace(&mut *lock(&self.followed), directory.clone());
        if !Arc::ptr_eq(&previous, directory)
            && let Err(error) = self.reserved_ports.follow(&directory.reserved_ports)
        {
            tracing::error!(%error, "cannot update the reserved ports");
        }
    }

    fn start_supervisor(&self) {
        let is_needed = self.goal.borrow().directory.is_some() && self.goal.is_closed();
        if is_needed && let Err(error) = self.supervisor.clone().spawn(self.goal.subscribe()) {
            tracing::error!(%error, "cannot start the thread for the network 'cluster'");
        }
    }
}

impl ClusterNetwork for NetworkKeeper {
    fn blocked_ports(&self) -> watch::Receiver<BTreeSet<u16>> {
        self.supervisor.blocked_ports.subscribe()
    }

    fn follow(&self, agent_id: &AgentId, directory: Option<&Arc<NetworkDirectory>>) {
        if let Some(directory) = directory {
            self.reserve_ports(directory);
        }
        let has_changed = self.goal.send_if_modified(|goal| {
            let Some(directory) = directory.filter(|directory| directory.hosts.contains_key(agent_id)) else {
                return goal.directory.take_if(|stored| stored.agent_id != *agent_id).is_some();
            };
            if goal.directory.as_ref().is_some_and(|stored| Arc::ptr_eq(&stored.directory, directory)) {
                return false;
            }
            goal.directory =
                Some(StoredDirectory { agent_id: agent_id.clone(), directory: directory.clone() });
            goal.is_from_disk = false;
            true
        });
        if has_changed {
            self.start_supervisor();
            self.subnet.set(directory.and_then(|directory| kernel_subnet(directory.hosts.get(agent_id)?)));
        }
    }
}

impl ClusterHost for NetworkKeeper {
    fn subnet(&self) -> io::Result<Subnet> {
        let reason = "the leader has assigned no subnet to this agent; see the log of the master";
        self.subnet.wait_for(Option::is_some).flatten().ok_or_else(|| io::Error::other(reason))
    }

    fn refresh(&self) -> io::Result<()> {
        if self.goal.borrow().directory.is_none() {
            return Ok(());
        }
        self.goal.send_modify(|goal| goal.serial += 1);
        let serial = self.goal.borrow().serial;
        let reason = "the network process does not respond; see log/network.* in the agent's work directory";
        let progress = self.supervisor.progress.wait_for(|progress| progress.serial >= serial);
        let problem = progress.ok_or_else(|| io::Error::other(reason))?.outcome.problem;
        problem.map_or(Ok(()), |problem| Err(io::Error::other(problem)))
    }
}
