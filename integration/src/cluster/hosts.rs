//! The hosts of a cluster: the links between them, and the nodes of the pools and actor services that run on them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use libactor::sync::lock;
use libactor::{Clock, Dialer};
use meseta_actors::ActorTypes;
use meseta_actors::in_process::{ServiceHost, TaskNode, TestHosts, start_service_task};
use protocol::{ExecutorId, TaskId};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};

/// Exists in a sandbox while its task has a node. The placeholder outlasts SIGTERM for that long.
const SERVING_FILE: &str = "serving";
/// The placeholder creates this file when it receives SIGTERM.
const TERMINATING_FILE: &str = "terminating";
/// The placeholder of an actor service writes its environment into this file.
const ENVIRONMENT_FILE: &str = "environment";
/// That placeholder exits with the status in this file, if its node cannot start.
const FAILED_FILE: &str = "failed";
/// The placeholder of an actor service writes its process ID into this file.
const PID_FILE: &str = "placeholder.pid";
const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Sends a signal such as `STOP` to the processes of an agent, whose arguments or environment name its work directory.
///
/// # Errors
/// The processes cannot be listed, or the shell cannot be started.
#[doc(hidden)]
pub fn signal_host(work_dir: &Path, signal: &str) -> io::Result<()> {
    let names_directory = |file: PathBuf| {
        // The process may have ended, or belong to another user.
        let text = String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).into_owned();
        let mut settings = text.split('\0').filter_map(|setting| setting.split_once('='));
        settings.any(|(name, value)| {
            ["--work_dir", "MESOS_DIRECTORY", "MESOS_SANDBOX"].contains(&name)
                && Path::new(value).starts_with(work_dir)
        })
    };
    let is_of_host = |process: &std::fs::DirEntry| {
        ["environ", "cmdline"].iter().any(|file| names_directory(process.path().join(file)))
    };
    let processes =
        std::fs::read_dir("/proc")?.flatten().filter(is_of_host).map(|process| process.file_name());
    // The status only says whether one of them has ended meanwhile.
    Command::new("sh").args(["-c", r#"kill -s "$0" "$@""#, signal]).args(processes).output().map(drop)
}

/// One end of a link that a test can cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterHost {
    /// The master with this index.
    Master(usize),
    /// The agent with this index, together with the actors in its tasks.
    Agent(usize),
    /// The programs that own pools. They always reach the masters.
    Owner,
}

#[derive(Debug, Default)]
struct HostLinks {
    hosts: BTreeMap<SocketAddr, ClusterHost>,
    /// Each cut link in both directions.
    cuts: BTreeSet<[ClusterHost; 2]>,
    /// Their connections fall silent, but stay open.
    suspended: BTreeSet<ClusterHost>,
}

impl HostLinks {
    fn masters(&self) -> Vec<String> {
        let masters = self.hosts.iter().filter(|(_, host)| matches!(host, ClusterHost::Master(_)));
        masters.map(|(address, _)| address.to_string()).collect()
    }

    fn is_cut(&self, from: ClusterHost, to: SocketAddr) -> bool {
        self.hosts.get(&to).is_some_and(|to| self.cuts.contains(&[from, *to]))
    }

    /// Returns the agent of a link between an agent and a master.
    fn agent_of(&self, from: ClusterHost, to: SocketAddr) -> Option<ClusterHost> {
        match [from, *self.hosts.get(&to)?] {
            [agent @ ClusterHost::Agent(_), ClusterHost::Master(_)]
            | [ClusterHost::Master(_), agent @ ClusterHost::Agent(_)] => Some(agent),
            _ => None,
        }
    }
}

#[derive(Debug)]
struct HostedExecutor {
    host: ClusterHost,
    /// Present if the executor runs the task of a pool.
    node: Option<TaskNode>,
    sandbox: PathBuf,
    adopted: Arc<Notify>,
}

#[derive(Debug, Default)]
pub(super) struct ClusterHosts {
    links: watch::Sender<HostLinks>,
    /// The built-in executor has the ID of its task.
    executors: Mutex<BTreeMap<ExecutorId, HostedExecutor>>,
    /// The programs of the deployed actor services, by their builds.
    service_builds: watch::Sender<BTreeMap<String, ActorTypes>>,
}

impl ClusterHosts {
    pub(super) fn dialer(&self, host: ClusterHost) -> Arc<dyn Dialer> {
        Arc::new(HostDialer { host, links: self.links.clone() })
    }

    pub(super) fn add_node(&self, host: ClusterHost, address: SocketAddr) {
        self.links.send_modify(|links| links.hosts.extend([(address, host)]));
    }

    pub(super) fn cut(&self, one: ClusterHost, other: ClusterHost) {
        self.links.send_modify(|links| links.cuts.extend([[one, other], [other, one]]));
    }

    pub(super) fn has_cut(&self, host: ClusterHost) -> bool {
        self.is_suspended(host) || self.links.borrow().cuts.iter().any(|link| link.contains(&host))
    }

    pub(super) fn restore(&self) {
        self.links.send_modify(|links| links.cuts.clear());
    }

    fn is_suspended(&self, host: ClusterHost) -> bool {
        self.links.borrow().suspended.contains(&host)
    }

    pub(super) fn set_suspended(&self, host: ClusterHost, is_suspended: bool) {
        self.links.send_if_modified(|links| {
            if is_suspended { links.suspended.insert(host) } else { links.suspended.remove(&host) }
        });
        let mut executors = lock(&self.executors);
        let nodes = executors
            .values_mut()
            .filter(|executor| executor.host == host)
            .filter_map(|executor| executor.node.as_mut());
        nodes.for_each(if is_suspended { TaskNode::suspend } else { TaskNode::resume });
    }

    pub(super) fn add_executor(&self, host: ClusterHost, id: ExecutorId, sandbox: PathBuf) {
        lock(&self.executors)
            .insert(id, HostedExecutor { host, node: None, sandbox, adopted: Arc::default() });
    }

    /// Passes SIGTERM from the placeholder of a task to its node, and the end of that node back.
    pub(super) async fn relay_termination(
        &self,
        id: &ExecutorId,
        sandbox: &Path,
        clock: Clock,
    ) -> Option<()> {
        let adopted = lock(&self.executors).get(id)?.adopted.clone();
        let exited = Arc::new(Notify::new());
        tokio::select! {
            () = adopted.notified() => {}
            started = self.start_service(id, sandbox, clock, exited.clone()) => started?,
        }
        while !sandbox.join(TERMINATING_FILE).exists() {
            if tokio::time::timeout(SIGNAL_POLL_INTERVAL, exited.notified()).await.is_ok() {
                return self.kill_task(id, sandbox);
            }
        }
        let ended = lock(&self.executors).get(id)?.node.as_ref()?.terminate();
        ended.await;
        self.remove_executor(id);
        // Without the file, the placeholder ends by itself. Otherwise, it is killed after its grace period.
        std::fs::remove_file(sandbox.join(SERVING_FILE)).ok()
    }

    /// Ends the node and the placeholder of a task, unless the test has stopped their host.
    fn kill_task(&self, id: &ExecutorId, sandbox: &Path) -> Option<()> {
        let executor = lock(&self.executors).remove(id)?;
        drop(executor);
        let kill = format!("kill -s KILL $(cat {PID_FILE})");
        let killed = Command::new("sh").args(["-c", &kill]).current_dir(sandbox).output();
        killed.inspect_err(|error| tracing::warn!(%id, %error, "cannot end a placeholder")).ok().map(drop)
    }

    /// Starts the node of a task once its placeholder shows that it belongs to an actor service.
    async fn start_service(
        &self,
        id: &ExecutorId,
        sandbox: &Path,
        clock: Clock,
        exited: Arc<Notify>,
    ) -> Option<()> {
        drop(self.service_builds.subscribe().wait_for(|builds| !builds.is_empty()).await.ok()?);
        while !sandbox.join(ENVIRONMENT_FILE).exists() {
            tokio::time::sleep(SIGNAL_POLL_INTERVAL).await;
        }
        let environment =
            String::from_utf8_lossy(&std::fs::read(sandbox.join(ENVIRONMENT_FILE)).ok()?).into_owned();
        let variables = environment.lines().filter_map(|line| line.split_once('='));
        let task = TaskId::from(id.as_str());
        let host = ServiceHost {
            variables: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            masters: self.links.borrow().masters(),
            clock,
            network: self.task_network(&task)?,
            exited,
        };
        match start_service_task(host, |build| self.service_builds.borrow().get(build).cloned()).await {
            Ok(node) => self.adopt(&task, node),
            Err(status) => std::fs::write(sandbox.join(FAILED_FILE), status.to_string()).ok()?,
        }
        Some(())
    }

    pub(super) fn remove_executor(&self, id: &ExecutorId) {
        lock(&self.executors).remove(id);
    }

    pub(super) fn remove_executors_of(&self, host: ClusterHost) {
        let mut executors = lock(&self.executors);
        // No actor of the host may see the end of another one.
        executors
            .values()
            .filter(|executor| executor.host == host)
            .flat_map(|executor| &executor.node)
            .for_each(TaskNode::kill);
        executors.retain(|_, executor| executor.host != host);
        self.links.send_if_modified(|links| links.suspended.remove(&host));
    }
}

fn test_is_running() -> String {
    format!("kill -0 {}", std::process::id())
}

/// Returns a command that runs `start`, and then waits for SIGTERM. It also ends if the test is killed.
fn placeholder_with(start: &str) -> String {
    let has_test = test_is_running();
    let linger = format!(
        ": >{TERMINATING_FILE}; while [ -e {SERVING_FILE} ] && {has_test}; do sleep 0.05; done; exit 143"
    );
    format!(
        r#"cd "$MESOS_SANDBOX"; trap '{linger}' TERM; {start}; while {has_test}; do sleep 10 & wait; done"#
    )
}

impl TestHosts for ClusterHosts {
    fn placeholder(&self) -> String {
        placeholder_with(":")
    }

    fn service_placeholder(&self) -> String {
        let publish = format!("env >{ENVIRONMENT_FILE}.new; mv {ENVIRONMENT_FILE}.new {ENVIRONMENT_FILE}");
        let exit_if_failed = format!("[ -s {FAILED_FILE} ] && exit $(cat {FAILED_FILE})");
        let has_test = test_is_running();
        placeholder_with(&format!(
            "echo $$ >{PID_FILE}; {publish}; while [ ! -e {SERVING_FILE} ] && {has_test}; do {exit_if_failed}; sleep 0.05; done"
        ))
    }

    fn readiness_command(&self) -> String {
        format!(r#"test -e "$MESOS_SANDBOX/{SERVING_FILE}""#)
    }

    fn add_service_build(&self, build: &str, types: ActorTypes) {
        self.service_builds.send_modify(|builds| builds.extend([(build.to_owned(), types)]));
    }

    fn owner_network(&self) -> Arc<dyn Dialer> {
        self.dialer(ClusterHost::Owner)
    }

    fn task_network(&self, task: &TaskId) -> Option<Arc<dyn Dialer>> {
        lock(&self.executors).get(&ExecutorId::from(task.as_str())).map(|executor| self.dialer(executor.host))
    }

    fn adopt(&self, task: &TaskId, mut node: TaskNode) {
        if let Some(executor) = lock(&self.executors).get_mut(&ExecutorId::from(task.as_str())) {
            self.add_node(executor.host, node.address);
            if let Err(error) = std::fs::write(executor.sandbox.join(SERVING_FILE), "") {
                tracing::warn!(%task, %error, "the task will have no grace period");
            }
            if self.is_suspended(executor.host) {
                node.suspend();
            }
            executor.node = Some(node);
            executor.adopted.notify_one();
        }
    }
}

#[derive(Debug)]
struct HostDialer {
    host: ClusterHost,
    links: watch::Sender<HostLinks>,
}

impl Dialer for HostDialer {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<TcpStream>> {
        if self.links.borrow().is_cut(self.host, address) {
            return Box::pin(async { Err(io::ErrorKind::ConnectionReset.into()) });
        }
        let Some(agent) = self.links.borrow().agent_of(self.host, address) else {
            return Box::pin(TcpStream::connect(address));
        };
        Box::pin(connect_through_relay(address, agent, self.links.subscribe()))
    }

    fn severed(&self, address: SocketAddr) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut links = self.links.subscribe();
            links
                .wait_for(|links| links.is_cut(self.host, address))
                .await
                .expect("the dialer must own a sender");
        })
    }
}

/// Opens a connection that falls silent while an agent is suspended.
async fn connect_through_relay(
    address: SocketAddr,
    agent: ClusterHost,
    links: watch::Receiver<HostLinks>,
) -> io::Result<TcpStream> {
    let far = TcpStream::connect(address).await?.into_std()?;
    let listener = TcpListener::bind((far.local_addr()?.ip(), 0)).await?;
    let stream = TcpStream::connect(listener.local_addr()?).await?;
    let near = listener.accept().await?.0.into_std()?;
    far.set_nodelay(true)?;
    near.set_nodelay(true)?;
    // A task would end with the runtime of its node, and lose the last bytes that this node has sent.
    std::thread::Builder::new().name("relay".into()).spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        // Both nodes see any error as the end of their connection.
        runtime.block_on(relay(near, far, agent, links))
    })?;
    Ok(stream)
}

async fn relay(
    near: std::net::TcpStream,
    far: std::net::TcpStream,
    agent: ClusterHost,
    mut links: watch::Receiver<HostLinks>,
) -> io::Result<()> {
    let mut near = TcpStream::from_std(near)?;
    let mut far = TcpStream::from_std(far)?;
    let mut copying = std::pin::pin!(tokio::io::copy_bidirectional(&mut near, &mut far));
    loop {
        let is_suspended = links.borrow_and_update().suspended.contains(&agent);
        tokio::select! {
            biased;
            change = links.changed() => change.map_err(io::Error::other)?,
            result = &mut copying, if !is_suspended => return result.map(drop),
        }
    }
}
