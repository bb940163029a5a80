//! A containerizer that runs executors inside this process. Only the tasks of command executors are
//! processes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use agent::core::{ContainerEnd, ContainerSpec};
use agent::interface::{ContainerEvent, Containerizer, all_ended};
use agent_base::host::volumes;
use executor::container::TaskOutput;
use executor::task::{self, CommandConfig, CommandExecutor};
use executor::{ExecutorDriver, SessionConfig, Status};
use libactor::sync::lock;
use libactor::{Clock, Node, NodeConfig};
use protocol::ContainerId;
use tokio::sync::mpsc;

use super::ExecutorFactory;
use super::hosts::{ClusterHost, ClusterHosts};

/// Maximum number of events that wait for the agent.
const MAX_EVENTS: usize = 4096;

#[derive(Clone)]
enum RunningExecutor {
    Command(CommandExecutor),
    Custom(ExecutorDriver),
}

/// State that the containerizer shares with its tasks, all on one thread.
#[derive(Default)]
struct Containers {
    running: BTreeMap<ContainerId, RunningExecutor>,
    /// Containers that were destroyed before they had started.
    destroyed_early: std::collections::BTreeSet<ContainerId>,
}

/// Runs executors inside this process.
pub(super) struct InProcessContainerizer {
    work_dir: PathBuf,
    clock: Clock,
    seed: u64,
    executors: ExecutorFactory,
    events: mpsc::Sender<ContainerEvent>,
    containers: Arc<Mutex<Containers>>,
    hosts: Arc<ClusterHosts>,
    host: ClusterHost,
}

impl InProcessContainerizer {
    pub(super) fn new(
        work_dir: PathBuf,
        clock: Clock,
        seed: u64,
        executors: ExecutorFactory,
        hosts: Arc<ClusterHosts>,
        host: ClusterHost,
    ) -> (Self, mpsc::Receiver<ContainerEvent>) {
        let (events, receiver) = mpsc::channel(MAX_EVENTS);
        (
            Self { work_dir, clock, seed, executors, events, containers: Default::default(), hosts, host },
            receiver,
        )
    }
}

impl Drop for InProcessContainerizer {
    /// Terminates the executors, since they must not outlive the agent here.
    fn drop(&mut self) {
        self.hosts.stop(self.host);
        for running in lock(&self.containers).running.values() {
            terminate(running);
        }
    }
}

fn terminate(running: &RunningExecutor) {
    match running {
        RunningExecutor::Command(executor) => executor.destroy(),
        RunningExecutor::Custom(driver) => driver.simulate_kill(),
    }
}

impl Containerizer for InProcessContainerizer {
    /// Reports all containers as terminated, since executors do not outlive the agent here.
    fn recover(&mut self, containers: Vec<ContainerId>, _rebooted: bool) {
        let events = self.events.clone();
        libactor::task::spawn_local(async move {
            report(&events, ContainerEvent::Recovered { containers: all_ended(containers) }).await;
        });
    }

    fn launch(&mut self, spec: ContainerSpec) {
        self.seed = self.seed.wrapping_add(1);
        let sandbox = self.work_dir.join(&spec.sandbox);
        let launch = Launch {
            seed: self.seed,
            sandbox,
            volumes: volumes::by_container_path(&self.work_dir, &spec.resources),
            clock: self.clock.clone(),
            executors: self.executors.clone(),
            spec,
        };
        let events = self.events.clone();
        let containers = self.containers.clone();
        #[cfg(feature = "jobs")]
        let hosts = self.hosts.clone();
        #[cfg(feature = "jobs")]
        hosts.add_executor(self.host, launch.spec.executor.executor_id.clone(), launch.sandbox.clone());
        libactor::task::spawn_local(async move {
            let container_id = launch.spec.container_id.clone();
            let launched = |result| ContainerEvent::Launched { container_id: container_id.clone(), result };
            let running = match launch.start().await {
                Ok(running) => running,
                Err(error) => return report(&events, launched(Err(error.as_str().into()))).await,
            };
            {
                let mut containers = lock(&containers);
                containers.running.insert(container_id.clone(), running.clone());
                if containers.destroyed_early.remove(&container_id) {
                    terminate(&running);
                }
            }
            report(&events, launched(Ok(std::process::id()))).await;
            let status = match running {
                #[cfg(not(feature = "jobs"))]
                RunningExecutor::Command(executor) => executor.ended().await,
                #[cfg(feature = "jobs")]
                RunningExecutor::Command(executor) => tokio::select! {
                    status = executor.ended() => status,
                    _ = hosts.relay_termination(&launch.spec.executor.executor_id, &launch.sandbox, launch.clock.clone()) => executor.ended().await,
                },
                RunningExecutor::Custom(driver) => driver.ended().await,
            };
            #[cfg(feature = "jobs")]
            hosts.remove_executor(&launch.spec.executor.executor_id);
            lock(&containers).running.remove(&container_id);
            let end = ContainerEnd::with_status(i32::from(status != Status::Stopped));
            report(&events, ContainerEvent::Exited { container_id, end }).await;
        });
    }

    fn destroy(&mut self, container_id: &ContainerId) {
        let mut containers = lock(&self.containers);
        match containers.running.get(container_id) {
            Some(running) => terminate(running),
            None => {
                containers.destroyed_early.insert(container_id.clone());
            }
        }
    }
}

async fn report(events: &mpsc::Sender<ContainerEvent>, event: ContainerEvent) {
    if events.send(event).await.is_err() {
        tracing::debug!("an agent was stopped before it received a container event");
    }
}

struct Launch {
    spec: ContainerSpec,
    seed: u64,
    sandbox: PathBuf,
    /// The directories of the volumes, by their paths in the sandbox.
    volumes: BTreeMap<String, PathBuf>,
    clock: Clock,
    executors: ExecutorFactory,
}

impl Launch {
    async fn start(&self) -> Result<RunningExecutor, String> {
        let output = self.make_sandbox().map_err(|error| format!("cannot create the sandbox: {error}"))?;
        let mut environment = self.spec.environment.clone();
        for name in ["MESOS_SANDBOX", "MESOS_DIRECTORY"] {
            environment.push((name.into(), self.sandbox.display().to_string()));
        }
        let variable = |wanted: &str| {
            environment.iter().rev().find(|(name, _)| name == wanted).map(|(_, value)| value.clone())
        };
        let session =
            SessionConfig::from_variables(variable, self.seed).map_err(|error| error.to_string())?;
        if self.spec.command_executor {
            let config = NodeConfig { clock: self.clock.clone(), ..NodeConfig::default() };
            let node = Node::bind(config).await.map_err(|error| error.to_string())?;
            let path = ("PATH".to_owned(), std::env::var("PATH").unwrap_or_else(|_| "/usr/bin:/bin".into()));
            environment.insert(0, path);
            let config = CommandConfig { session, environment, sandbox: self.sandbox.clone(), output };
            let executor = task::start(&node, config);
            let ended = executor.clone();
            libactor::task::spawn_local(async move {
                ended.ended().await;
                node.shutdown().await;
            });
            return Ok(RunningExecutor::Command(executor));
        }
        let executor = (self.executors)(&self.spec.executor).ok_or_else(|| {
            format!(
                "ClusterConfig::executors does not provide the executor '{}'",
                self.spec.executor.executor_id
            )
        })?;
        let driver = ExecutorDriver::with_config(executor, session);
        driver.start();
        Ok(RunningExecutor::Custom(driver))
    }

    fn make_sandbox(&self) -> io::Result<TaskOutput> {
        std::fs::create_dir_all(&self.sandbox)?;
        for (path, directory) in &self.volumes {
            let link = self.sandbox.join(path);
            std::fs::create_dir_all(link.parent().unwrap_or(&self.sandbox))?;
            std::os::unix::fs::symlink(directory, link)?;
        }
        let stdout = File::create(self.sandbox.join("stdout"))?;
        let stderr = File::create(self.sandbox.join("stderr"))?;
        Ok(TaskOutput::Files { stdout, stderr })
    }
}
