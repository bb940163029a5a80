//! A whole cluster inside one process, for tests of actors, jobs and frameworks.
//!
//! The cluster runs the real masters and agents. They share a thread, and each has a node that listens on a
//! free port of the loopback address. The masters replicate their registry, but keep it in memory. Tasks of
//! command executors are real processes, which the cluster starts without any other program. Custom executors
//! are provided by the test ([`ClusterConfig::executors`]) and run in this process. A cluster starts within
//! milliseconds. Dropping it terminates everything that it has started, and removes the sandboxes.
//!
//! A test can pause and advance time ([`Cluster::pause`], [`Cluster::advance`]), drop or observe selected
//! messages ([`Cluster::drop_messages`], [`Cluster::watch`]), and stop and restart masters and agents.
//! It can also end the leader ([`Cluster::stop_leader`]), and cut links ([`Cluster::cut_link`]). [`Cluster::client`] submits
//! jobs, and [`Cluster::program`] starts pools and services of actors. Jobs have no images, uploads or accounting here.
//!
//! ```
//! use integration::cluster::{Cluster, ClusterConfig};
//! use scheduler_driver::protocol::{CommandInfo, FrameworkInfo, Offer, TaskInfo, TaskState, TaskStatus};
//! use scheduler_driver::{Scheduler, SchedulerDriver};
//!
//! struct Once;
//!
//! impl Scheduler for Once {
//!     fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
//!         for offer in offers {
//!             let resources = "cpus:0.1;mem:32".parse().expect("resources");
//!             let task = TaskInfo::command("once", offer.agent_id, resources, CommandInfo::shell("true"));
//!             driver.launch_tasks([offer.id], vec![task]);
//!         }
//!     }
//!
//!     fn status_update(&mut self, driver: &SchedulerDriver, status: &TaskStatus) {
//!         if status.state == TaskState::Finished {
//!             driver.stop(false);
//!         }
//!     }
//! }
//!
//! let cluster = Cluster::start(ClusterConfig::default())?;
//! SchedulerDriver::new(Once, FrameworkInfo::new("test"), &cluster.masters())?.run();
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod containers;
mod disk;
mod hosts;
mod messages;
mod programs;
#[cfg(feature = "jobs")]
mod scheduler;
mod thread;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use executor::ExecutorSubscriber;
use libactor::sync::lock;
use libactor::{Clock, Time};
#[cfg(feature = "jobs")]
use meseta_actors::{ActorTypes, Program};
use protocol::{ExecutorInfo, Resources};
use scheduler_driver::SchedulerDriver;
use tempfile::TempDir;
use tokio::sync::mpsc;

use hosts::ClusterHosts;
pub use hosts::{ClusterHost, signal_host};
pub use messages::{MessageFilter, MessageWatch, ObservedMessage};
use thread::{ClusterThread, ThreadRequest};

/// Creates the executor that a framework has requested. `None` fails the launch.
pub type ExecutorFactory = Arc<dyn Fn(&ExecutorInfo) -> Option<ExecutorSubscriber> + Send + Sync>;

/// Maximum number of requests that wait for the cluster's thread.
const MAX_REQUESTS: usize = 64;

/// Time for which the masters wait for an agent that has disconnected.
const REREGISTER_TIMEOUT: Duration = Duration::from_secs(5);

/// Settings of a cluster.
#[derive(Clone)]
pub struct ClusterConfig {
    /// Number of masters, one of which leads.
    pub masters: usize,
    /// Number of agents.
    pub agents: usize,
    /// Resources of each agent.
    pub resources: Resources,
    /// Settings of the masters, except their addresses.
    pub master: master::core::MasterConfig,
    /// Creates custom executors.
    pub executors: ExecutorFactory,
}

impl Default for ClusterConfig {
    /// Returns the settings for one master and one agent with 4 CPUs and 4 GB of memory, without custom
    /// executors. The masters notice a dead host after five seconds.
    fn default() -> Self {
        Self {
            masters: 1,
            agents: 1,
            resources: "cpus:4;mem:4096;disk:10240;ports:[31000-32000]".parse().expect("resources"),
            master: master::core::MasterConfig {
                agent_reregister_timeout: REREGISTER_TIMEOUT,
                ..Default::default()
            },
            executors: Arc::new(|_| None),
        }
    }
}

impl fmt::Debug for ClusterConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterConfig")
            .field("masters", &self.masters)
            .field("agents", &self.agents)
            .field("resources", &self.resources)
            .finish_non_exhaustive()
    }
}

/// Errors of an in-process cluster.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// A directory, a thread or a socket could not be created.
    #[error("cannot start the cluster: {0}")]
    Start(String),
    /// The cluster has no master or agent with this index.
    #[error("the cluster has no {kind} {index}")]
    NoSuch {
        /// `master` or `agent`.
        kind: &'static str,
        index: usize,
    },
    /// The master or agent is already running, or already stopped.
    #[error("{kind} {index} is already {state}")]
    Already {
        /// `master` or `agent`.
        kind: &'static str,
        index: usize,
        /// `running` or `stopped`.
        state: &'static str,
    },
    /// No master leads, because a majority is stopped.
    #[error("no master leads; check that a majority is running")]
    NoLeader,
    /// The masters have refused a request, or cannot be reached.
    #[error(transparent)]
    Request(#[from] client::ClientError),
    /// The processes of an agent cannot be suspended or resumed.
    #[error("cannot signal the tasks of an agent: {0}")]
    Signal(std::io::Error),
    /// The cluster's thread has exited, because a master or an agent has panicked.
    #[error("the cluster's thread has exited")]
    ThreadExited,
}

/// A running cluster. Dropping it terminates everything that it has started.
#[derive(Debug)]
pub struct Cluster {
    requests: mpsc::Sender<ThreadRequest>,
    thread: Option<JoinHandle<()>>,
    clock: Clock,
    masters: Vec<SocketAddr>,
    messages: messages::MessageRules,
    hosts: Arc<ClusterHosts>,
    agents: usize,
    /// The schedulers that are cut off.
    isolated: Mutex<Vec<SchedulerDriver>>,
    work_dir: TempDir,
}

impl Cluster {
    /// Starts the masters and agents, and waits until a master leads.
    ///
    /// # Errors
    /// If a socket, thread or directory cannot be created.
    pub fn start(config: ClusterConfig) -> Result<Self, ClusterError> {
        let failed = |error: &dyn fmt::Display| ClusterError::Start(error.to_string());
        if config.masters == 0 {
            return Err(failed(&"a cluster has at least one master"));
        }
        let work_dir =
            tempfile::Builder::new().prefix("meseta-cluster-").tempdir().map_err(|e| failed(&e))?;
        let clock = Clock::manual(Clock::real().now());
        clock.resume();
        let messages = messages::MessageRules::default();
        let hosts = Arc::<ClusterHosts>::default();
        let agents = config.agents;
        let (requests, receiver) = mpsc::channel(MAX_REQUESTS);
        let (ready, started) = sync_channel(1);
        // Seeds must differ between clusters, since containers are found by IDs that are derived from them.
        let seed = getrandom::u64().map_err(|error| failed(&error))?;
        let thread = ClusterThread::new(
            config,
            seed,
            clock.clone(),
            messages.clone(),
            hosts.clone(),
            work_dir.path().to_owned(),
        );
        let thread = std::thread::Builder::new()
            .name("meseta-cluster".into())
            .spawn(move || thread.run(receiver, ready))
            .map_err(|error| failed(&error))?;
        let masters = started.recv().map_err(|_| ClusterError::ThreadExited)??;
        let isolated = Mutex::default();
        Ok(Self {
            requests,
            thread: Some(thread),
            clock,
            masters,
            messages,
            hosts,
            agents,
            isolated,
            work_dir,
        })
    }

    /// Returns the masters' addresses in the form that drivers accept, `ip:port,ip:port`.
    pub fn masters(&self) -> String {
        self.masters.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }

    /// Returns a client, with which a test submits and inspects jobs. Its methods block.
    pub fn client(&self) -> client::Client {
        let masters = self.masters.iter().map(ToString::to_string).collect();
        client::Client::new(client::Cluster { masters, token: None })
            .with_leader_timeout(thread::ELECTION_TIMEOUT)
    }

    /// Starts a program in place of [`Program::start`]. Its pools and services are jobs of this cluster, and their actors run on threads
    /// of this process. Drop the program before the cluster.
    ///
    /// # Errors
    /// The system provides no socket or thread.
    #[cfg(feature = "jobs")]
    pub async fn program(&self, types: ActorTypes) -> Result<Program, meseta_actors::Error> {
        // The first pool would otherwise use only some of the agents.
        self.request(|reply| ThreadRequest::AwaitAgents { reply }).map_err(std::io::Error::other)?;
        meseta_actors::in_process::program(self.client().masters(), types, self.hosts.clone()).await
    }

    /// Resets the connections between two hosts, and lets new ones fail. Drivers and HTTP clients are not affected.
    ///
    /// # Panics
    /// If there is no such host, or the link is one between an owner and a master.
    pub fn cut_link(&self, one: ClusterHost, other: ClusterHost) {
        assert!(
            self.neighbors(one).contains(&other) && self.neighbors(other).contains(&one),
            "there is no link between {one:?} and {other:?}"
        );
        self.hosts.cut(one, other);
    }

    /// Cuts all links of a host. Its processes continue.
    ///
    /// # Panics
    /// If there is no such host.
    pub fn isolate(&self, host: ClusterHost) {
        for other in self.neighbors(host) {
            self.cut_link(host, other);
        }
    }

    /// Cuts a running scheduler off from all masters. To them and to its standby, it is as silent as a crashed host.
    pub fn isolate_scheduler(&self, driver: &SchedulerDriver) {
        driver.simulate_partition(true);
        lock(&self.isolated).push(driver.clone());
    }

    /// Restores all links that were cut, also those of schedulers.
    pub fn restore_links(&self) {
        for driver in lock(&self.isolated).drain(..) {
            driver.simulate_partition(false);
        }
        self.hosts.restore();
    }

    fn neighbors(&self, host: ClusterHost) -> Vec<ClusterHost> {
        let mut all: Vec<_> = (0..self.agents).map(ClusterHost::Agent).collect();
        if host != ClusterHost::Owner {
            all.extend((0..self.masters.len()).map(ClusterHost::Master));
        }
        if let ClusterHost::Agent(_) = host {
            all.push(ClusterHost::Owner);
        }
        all.retain(|other| *other != host);
        all
    }

    /// Returns the address of a master.
    ///
    /// # Panics
    /// If there is no such master.
    pub fn master(&self, index: usize) -> SocketAddr {
        self.masters[index]
    }

    /// Returns the directory that has the work directories of all agents.
    pub fn work_dir(&self) -> &Path {
        self.work_dir.path()
    }

    /// Returns the work directory of an agent.
    pub fn agent_dir(&self, index: usize) -> PathBuf {
        thread::agent_dir(self.work_dir.path(), index)
    }

    /// Returns the time of the cluster's clock.
    pub fn now(&self) -> Time {
        self.clock.now()
    }

    /// Pauses the clock of masters and agents: there are no allocations, pings or retries until it is
    /// advanced. Sockets, processes, drivers and elections continue to use real time.
    pub fn pause(&self) {
        self.clock.pause();
    }

    /// Advances the clock, and triggers everything that is due by then, including the reminders of actor services.
    pub fn advance(&self, by: Duration) {
        self.clock.advance(by);
    }

    /// Lets the clock run again.
    pub fn resume(&self) {
        self.clock.resume();
    }

    /// Drops the next `count` messages that the filter selects, before they reach their actor.
    pub fn drop_messages(&self, filter: MessageFilter, count: usize) {
        self.messages.drop(filter, count);
    }

    /// Observes every message that the filter selects, as it reaches its actor.
    pub fn watch(&self, filter: MessageFilter) -> MessageWatch {
        self.messages.watch(filter)
    }

    /// Removes all rules for messages.
    pub fn clear_messages(&self) {
        self.messages.clear();
    }

    /// Returns the index of the master that leads, and waits until there is one.
    ///
    /// # Errors
    /// If no master leads within a minute.
    pub fn leader(&self) -> Result<usize, ClusterError> {
        self.request(|reply| ThreadRequest::Leader { reply })
    }

    /// Kills a master, like `kill -9`: its sockets are closed and its state is lost, except for the disk.
    ///
    /// # Errors
    /// If there is no such master, or it is stopped.
    pub fn stop_master(&self, index: usize) -> Result<(), ClusterError> {
        self.request(|reply| ThreadRequest::StopMaster { index, reply })
    }

    /// Kills the leading master, and returns its index.
    ///
    /// # Errors
    /// As [`Self::leader`].
    pub fn stop_leader(&self) -> Result<usize, ClusterError> {
        let index = self.leader()?;
        self.stop_master(index).map(|()| index)
    }

    /// Restarts a stopped master with its disk, on the same port.
    ///
    /// # Errors
    /// If there is no such master, it is running, or its port is in use.
    pub fn start_master(&self, index: usize) -> Result<(), ClusterError> {
        self.request(|reply| ThreadRequest::StartMaster { index, reply })
    }

    /// Kills an agent and everything that runs on it, like the loss of a host. Its actors run neither `stopped` nor destructors.
    ///
    /// # Errors
    /// If there is no such agent, or it is stopped.
    pub fn stop_agent(&self, index: usize) -> Result<(), ClusterError> {
        self.request(|reply| ThreadRequest::StopAgent { index, reply })
    }

    /// Begins to drain an agent, as `meseta host drain` does. Its tasks end within their grace periods, and it gets no new ones.
    ///
    /// # Errors
    /// If there is no such running agent, or no master leads.
    pub fn drain_agent(&self, index: usize) -> Result<(), ClusterError> {
        Ok(self.client().drain_agent(&self.agent_id(index)?, None, false)?)
    }

    /// Lets a drained agent get tasks again.
    ///
    /// # Errors
    /// As [`Self::drain_agent`].
    pub fn reactivate_agent(&self, index: usize) -> Result<(), ClusterError> {
        Ok(self.client().reactivate_agent(&self.agent_id(index)?)?)
    }

    fn agent_id(&self, index: usize) -> Result<protocol::AgentId, ClusterError> {
        self.request(|reply| ThreadRequest::AwaitAgents { reply })?;
        let address = self.request(|reply| ThreadRequest::AgentAddress { index, reply })?;
        let agents = self.client().summary()?.agents.into_iter().filter(|agent| agent.port == address.port());
        // A restarted agent has a new ID at the same port.
        let newest = agents.max_by_key(|agent| agent.active);
        newest.map(|agent| agent.id).ok_or(ClusterError::NoSuch { kind: "registered agent", index })
    }

    /// Freezes the tasks of an agent, like a virtual machine that is paused. Their connections fall silent, and so do those
    /// between the agent and the masters. The executors of [`ClusterConfig::executors`] continue.
    ///
    /// # Errors
    /// If there is no such running agent.
    pub fn suspend_agent(&self, index: usize) -> Result<(), ClusterError> {
        self.set_suspended(index, true)
    }

    /// Lets a suspended agent continue.
    ///
    /// # Errors
    /// As [`Self::suspend_agent`].
    pub fn resume_agent(&self, index: usize) -> Result<(), ClusterError> {
        self.set_suspended(index, false)
    }

    fn set_suspended(&self, index: usize, is_suspended: bool) -> Result<(), ClusterError> {
        self.request(|reply| ThreadRequest::AgentAddress { index, reply })?;
        self.hosts.set_suspended(ClusterHost::Agent(index), is_suspended);
        signal_host(&self.agent_dir(index), if is_suspended { "STOP" } else { "CONT" })
            .map_err(ClusterError::Signal)
    }

    /// Restarts a stopped agent on the same port.
    ///
    /// # Errors
    /// If there is no such agent, it is running, or its port is in use.
    pub fn start_agent(&self, index: usize) -> Result<(), ClusterError> {
        self.request(|reply| ThreadRequest::StartAgent { index, reply })
    }

    /// Returns the metrics of a master, as in `/metrics/snapshot`.
    ///
    /// # Errors
    /// If there is no such master, or it is stopped.
    pub fn master_metrics(&self, index: usize) -> Result<BTreeMap<String, f64>, ClusterError> {
        self.request(|reply| ThreadRequest::MasterMetrics { index, reply })
    }

    fn request<T>(
        &self,
        make: impl FnOnce(thread::ThreadReply<T>) -> ThreadRequest,
    ) -> Result<T, ClusterError> {
        let (reply, response) = sync_channel(1);
        self.requests.try_send(make(reply)).map_err(|_| ClusterError::ThreadExited)?;
        response.recv().map_err(|_| ClusterError::ThreadExited)?
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // This fails only if the thread has already exited.
        drop(self.requests.try_send(ThreadRequest::End));
        let ended = self.thread.take().map(JoinHandle::join);
        if let Some(Err(panic)) = ended
            && !std::thread::panicking()
        {
            std::panic::resume_unwind(panic);
        }
    }
}
