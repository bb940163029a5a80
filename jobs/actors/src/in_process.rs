//! The interface between a program and a cluster inside the same process. Tests use it through `integration::Cluster::program`.
//!
//! The pools and services of such a program are real jobs, but their tasks only run a placeholder. The actors of each task run on a
//! node in this process, which ends with that placeholder.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use futures_util::future::BoxFuture;
use libactor::{Clock, Dialer, Node};
use protocol::TaskId;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::messages::Welcome;
use crate::process::NodeThread;
use crate::service::task::{TaskEnvironment, TaskHost};
use crate::{ActorTypes, Error, Program, service, task};

/// The hosts of a cluster inside this process.
pub trait TestHosts: Send + Sync + 'static {
    /// Returns the shell command that stands for a task.
    fn placeholder(&self) -> String;

    /// Returns the shell command that stands for a task of a service. The hosts start its node with [`start_service_task`].
    fn service_placeholder(&self) -> String;

    /// Returns the shell command that succeeds once such a task has its node.
    fn readiness_command(&self) -> String;

    /// Retains the types of a deployed program, for the tasks that have this build.
    fn add_service_build(&self, build: &str, types: ActorTypes);

    /// Returns the network of the owner.
    fn owner_network(&self) -> Arc<dyn Dialer>;

    /// Returns the network of a task's host, unless the task has ended.
    fn task_network(&self, task: &TaskId) -> Option<Arc<dyn Dialer>>;

    /// Retains the node of a task until that task ends.
    fn adopt(&self, task: &TaskId, node: TaskNode);
}

/// The task of a pool or of a service.
pub(crate) trait RunningTask: Send + Sync + 'static {
    fn node(&self) -> &Node;

    /// Returns the runtime of the node's thread.
    fn runtime(&self) -> &Handle;

    /// Starts an orderly end, and returns when the process can exit.
    fn finish(self: Arc<Self>) -> BoxFuture<'static, ()>;

    /// Lets the actors run no further code.
    fn kill(&self);
}

/// The node of a task. Dropping it has the effect of `kill -9`: its actors run no further code.
pub struct TaskNode {
    /// The address at which the node listens.
    pub address: SocketAddr,
    task: Arc<dyn RunningTask>,
    workers: usize,
    /// Each blocks one thread until it is dropped.
    suspensions: Vec<SyncSender<()>>,
    /// The end of the lease before the suspension.
    lease_end: Duration,
    _thread: NodeThread,
}

impl TaskNode {
    pub(crate) fn new(task: Arc<dyn RunningTask>, workers: usize, thread: NodeThread) -> Self {
        let address = task.node().address();
        Self { address, task, workers, suspensions: Vec::new(), lease_end: Duration::ZERO, _thread: thread }
    }

    /// Returns a future that has the effect of SIGTERM, and ends when the process of a real task would exit.
    pub fn terminate(&self) -> impl Future<Output = ()> + Send + use<> {
        self.task.clone().finish()
    }

    /// Has the effect of SIGSTOP. A handler that is running continues until it returns or awaits.
    pub fn suspend(&mut self) {
        let node = self.task.node();
        if !self.suspensions.is_empty() {
            return;
        }
        let mut blocker = || {
            let (suspension, resumed) = sync_channel(0);
            self.suspensions.push(suspension);
            move || resumed.iter().for_each(drop)
        };
        for worker in 0..self.workers {
            node.run_on_worker(worker, blocker()).expect("a task must have workers");
        }
        let block = blocker();
        self.task.runtime().spawn(async move { block() });
        // This waits until the node's thread is blocked, so that no heartbeat extends the lease. It fails if that thread has ended.
        let _ = self.suspensions[self.workers].send(());
        self.lease_end = node.lease().suspend();
    }

    /// Has the effect of SIGCONT.
    pub fn resume(&mut self) {
        self.task.node().lease().extend(self.lease_end);
        self.suspensions.clear();
    }

    /// Lets the actors run no further code. The sockets close when the node is dropped.
    pub fn kill(&self) {
        self.task.kill();
    }
}

impl fmt::Debug for TaskNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TaskNode({})", self.address)
    }
}

impl Drop for TaskNode {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Starts an owner whose tasks run inside this process.
///
/// # Errors
/// The system provides no socket or thread.
pub async fn program(
    masters: Vec<String>,
    types: ActorTypes,
    hosts: Arc<dyn TestHosts>,
) -> Result<Program, Error> {
    Program::own(client::Cluster { masters, token: None }, types, Some(hosts)).await
}

/// The surroundings of a task of a service.
#[derive(Debug)]
pub struct ServiceHost {
    /// The environment of the placeholder.
    pub variables: BTreeMap<String, String>,
    /// The addresses of the masters.
    pub masters: Vec<String>,
    /// The clock of the cluster.
    pub clock: Clock,
    /// The network of the task's host.
    pub network: Arc<dyn Dialer>,
    /// Notified when a real task would exit. The hosts must then drop the node, and end the placeholder.
    pub exited: Arc<Notify>,
}

/// Starts the node for a task of a service. `types_of` looks up a build of [`TestHosts::add_service_build`].
///
/// # Errors
/// The task cannot start, and its placeholder must exit with this status.
pub async fn start_service_task(
    host: ServiceHost,
    types_of: impl FnOnce(&str) -> Option<ActorTypes>,
) -> Result<TaskNode, i32> {
    let start = async {
        let environment = TaskEnvironment::read(|name| host.variables.get(name).cloned())?;
        let types = types_of(&environment.settings.build)
            .ok_or_else(|| std::io::Error::other("its build is unknown"))?;
        let client = client::Client::new(client::Cluster { masters: host.masters, token: None });
        let host = TaskHost {
            client,
            clock: host.clock,
            exit: Arc::new(move |reason| {
                tracing::debug!(reason, "a task of an actor service exits");
                host.exited.notify_one();
            }),
            network: Some(host.network),
        };
        service::task::start(types, TaskEnvironment { is_in_test: true, ..environment }, host).await
    };
    start.await.map_err(|error| {
        tracing::warn!(%error, "a task of an actor service cannot start");
        error.exit_status()
    })
}

pub(crate) async fn greet(
    hosts: &dyn TestHosts,
    task: &TaskId,
    welcome: Welcome,
    types: ActorTypes,
) -> Result<SocketAddr, Error> {
    let network = hosts.task_network(task).ok_or_else(|| Error::Ended("its process has ended".to_owned()))?;
    // The clusters of other tests allocate the same ports.
    let (node, _) = task::start(Welcome { port: 0, ..welcome }, types, network, || ()).await?;
    let address = node.address;
    hosts.adopt(task, node);
    Ok(address)
}
