//! The nodes of the pools and actor services that run on the hosts, each behind a task that stands in for it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::sync::lock;
use libactor::{Clock, Dialer};
use meseta_actors::ActorTypes;
use meseta_actors::in_process::{ServiceHost, TaskNode, TestHosts, start_service_task};
use protocol::{ExecutorId, TaskId};
use tokio::sync::{Notify, watch};

use super::{ClusterHost, ClusterHosts, HostLinks};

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

#[derive(Debug)]
struct HostedExecutor {
    host: ClusterHost,
    /// Present if the executor runs the task of a pool.
    node: Option<TaskNode>,
    sandbox: PathBuf,
    adopted: Arc<Notify>,
}

#[derive(Debug, Default)]
pub(super) struct HostedActors {
    /// The built-in executor has the ID of its task.
    executors: Mutex<BTreeMap<ExecutorId, HostedExecutor>>,
    /// The programs of the deployed actor services, by their builds.
    service_builds: watch::Sender<BTreeMap<String, ActorTypes>>,
}

impl HostLinks {
    fn masters(&self) -> Vec<String> {
        let masters = self.hosts.iter().filter(|(_, host)| matches!(host, ClusterHost::Master(_)));
        masters.map(|(address, _)| address.to_string()).collect()
    }
}

impl ClusterHosts {
    pub(super) fn set_actors_suspended(&self, host: ClusterHost, is_suspended: bool) {
        let mut executors = lock(&self.actors.executors);
        let nodes = executors
            .values_mut()
            .filter(|executor| executor.host == host)
            .filter_map(|executor| executor.node.as_mut());
        nodes.for_each(if is_suspended { TaskNode::suspend } else { TaskNode::resume });
    }

    pub(in crate::cluster) fn add_executor(&self, host: ClusterHost, id: ExecutorId, sandbox: PathBuf) {
        lock(&self.actors.executors)
            .insert(id, HostedExecutor { host, node: None, sandbox, adopted: Arc::default() });
    }

    /// Passes SIGTERM from the placeholder of a task to its node, and the end of that node back.
    pub(in crate::cluster) async fn relay_termination(
        &self,
        id: &ExecutorId,
        sandbox: &Path,
        clock: Clock,
    ) -> Option<()> {
        let adopted = lock(&self.actors.executors).get(id)?.adopted.clone();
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
        let ended = lock(&self.actors.executors).get(id)?.node.as_ref()?.terminate();
        ended.await;
        self.remove_executor(id);
        // Without the file, the placeholder ends by itself. Otherwise, it is killed after its grace period.
        std::fs::remove_file(sandbox.join(SERVING_FILE)).ok()
    }

    /// Ends the node and the placeholder of a task, unless the test has stopped their host.
    fn kill_task(&self, id: &ExecutorId, sandbox: &Path) -> Option<()> {
        let executor = lock(&self.actors.executors).remove(id)?;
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
        drop(self.actors.service_builds.subscribe().wait_for(|builds| !builds.is_empty()).await.ok()?);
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
        match start_service_task(host, |build| self.actors.service_builds.borrow().get(build).cloned()).await
        {
            Ok(node) => self.adopt(&task, node),
            Err(status) => std::fs::write(sandbox.join(FAILED_FILE), status.to_string()).ok()?,
        }
        Some(())
    }

    pub(in crate::cluster) fn remove_executor(&self, id: &ExecutorId) {
        lock(&self.actors.executors).remove(id);
    }

    pub(super) fn remove_executors_of(&self, host: ClusterHost) {
        let mut executors = lock(&self.actors.executors);
        // No actor of the host may see the end of another one.
        executors
            .values()
            .filter(|executor| executor.host == host)
            .flat_map(|executor| &executor.node)
            .for_each(TaskNode::kill);
        executors.retain(|_, executor| executor.host != host);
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
        self.actors.service_builds.send_modify(|builds| builds.extend([(build.to_owned(), types)]));
    }

    fn owner_network(&self) -> Arc<dyn Dialer> {
        self.dialer(ClusterHost::Owner)
    }

    fn task_network(&self, task: &TaskId) -> Option<Arc<dyn Dialer>> {
        lock(&self.actors.executors)
            .get(&ExecutorId::from(task.as_str()))
            .map(|executor| self.dialer(executor.host))
    }

    fn adopt(&self, task: &TaskId, mut node: TaskNode) {
        if let Some(executor) = lock(&self.actors.executors).get_mut(&ExecutorId::from(task.as_str())) {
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
