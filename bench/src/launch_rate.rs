//! B7: short tasks as real processes. A real master, an agent, its containerizer and executors run tasks of `true`, with and
//! without isolation. Measured are many tasks at once, single tasks one after the other, and the end of many running tasks.
//!
//! For comparison, the same run measures how fast the kernel alone starts as many processes, on all CPUs.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::thread::JoinHandle;
use std::time::Duration;

use agent::checkpoint::NullStore;
use agent::containerizer::ProcessConfig;
use agent::core::AgentConfig;
use agent::shell::AgentHandle;
use libactor::{Clock, Node, NodeConfig};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use protocol::{AgentInfo, Attributes, CommandInfo, FrameworkInfo, KillPolicy, Role, TaskInfo, TaskState};
use scheduler_driver::SchedulerDriver;
use tokio::sync::oneshot;

use super::{Measurement, Results, Scale};
use crate::commands::{PreparedContainerizer, random_seed, start_agent};
use crate::run::{JobEvent, JobHandle, JobScheduler, JobSpec, PodSpec};
use crate::runtime;

/// Time without a task event after which the benchmark fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Number of tasks that run one after the other.
const SINGLE_TASKS: usize = 50;

/// Number of tasks after which two kinds of tasks alternate, so that both meet the same conditions.
const ROUND_TASKS: u64 = 100;

struct Isolation {
    /// Name in the results.
    name: &'static str,
    /// `--isolation` of the agent.
    isolators: &'static str,
    /// Cgroups in which the kernel alone starts its processes, for version 2 and version 1. Missing ones are skipped.
    cgroups: &'static [&'static str],
}

const ISOLATIONS: [Isolation; 2] = [
    Isolation { name: "without isolation", isolators: "posix/cpu,posix/mem", cgroups: &[] },
    Isolation {
        name: "with cgroups and namespaces",
        isolators: "cgroups/cpu,cgroups/mem,cgroups/pids,namespaces/pid,filesystem/linux",
        cgroups: &[
            "/sys/fs/cgroup/unified",
            "/sys/fs/cgroup/cpu",
            "/sys/fs/cgroup/memory",
            "/sys/fs/cgroup/pids",
        ],
    },
];

const DEFAULT_ISOLATION: Isolation =
    Isolation { name: "with the default isolators", isolators: "auto", cgroups: &[] };

pub(super) fn run(scale: Scale) -> Results {
    in_directory(scale, measure)
}

pub(super) fn run_images(scale: Scale) -> Results {
    in_directory(scale, |scale, directory| {
        let mut results = Vec::new();
        for isolation in [&ISOLATIONS[1], &DEFAULT_ISOLATION] {
            let measure = |cluster| super::images::measure(cluster, scale, isolation.name);
            results.extend(runtime::block_on(with_cluster(isolation, directory, measure))?);
        }
        Ok(results)
    })
}

fn in_directory(scale: Scale, measure: fn(Scale, &Path) -> Results) -> Results {
    let directory = std::env::temp_dir().join(format!("meseta-bench-{:016x}", random_seed()?));
    std::fs::create_dir_all(&directory)?;
    let results = measure(scale, &directory);
    // Removed only at the end: after many files were removed, ext4 creates new ones slowly for a while.
    std::fs::remove_dir_all(&directory)?;
    results
}

fn measure(scale: Scale, directory: &Path) -> Results {
    let tasks = match scale {
        Scale::Quick => 100,
        Scale::Full => 1_000,
    };
    let params = |isolation: &Isolation| format!("{tasks} tasks {}", isolation.name);
    let milliseconds = |duration: Duration| duration.as_secs_f64() * 1_000.0;
    let mut results = Vec::new();
    for isolation in ISOLATIONS {
        let kernel = start_with_kernel_alone(tasks, &isolation)?;
        let (elapsed, durations) =
            runtime::block_on(with_cluster(&isolation, directory, |cluster| cluster.run_all(tasks)))?;
        let [of_task, of_pod] = runtime::block_on(with_cluster(&isolation, directory, async |plain| {
            let pods = BenchCluster { pod: Some(pod_of_two()?), ..plain.clone() };
            cpu_time_in_turns([&plain, &pods], tasks).await
        }))?;
        let result =
            |metric: &str, value, unit| Measurement::new("B7", params(&isolation), metric, value, unit);
        let rate = |duration: Duration| tasks as f64 / duration.as_secs_f64();
        results.extend([
            result("tasks run at once", rate(elapsed), "tasks/s").with_percentiles(durations),
            result("processes started by the kernel alone", rate(kernel), "processes/s"),
            result("share of the kernel's rate", kernel.as_secs_f64() / elapsed.as_secs_f64() * 100.0, "%"),
            result("CPU time of a task", of_task, "ms"),
            result("CPU time of a pod of two tasks, relative to that", of_pod / of_task * 100.0, "%"),
        ]);
    }
    for isolation in ISOLATIONS {
        let single = with_cluster(&isolation, directory, |cluster| cluster.run_one_by_one(SINGLE_TASKS));
        let durations = runtime::block_on(single)?;
        let median = milliseconds(durations[durations.len() / 2]);
        let metric = format!("single task, median of {SINGLE_TASKS}");
        let result = Measurement::new("B7", params(&isolation), metric, median, "ms");
        results.push(result.with_percentiles(durations));
    }
    for isolation in ISOLATIONS {
        let killed =
            runtime::block_on(with_cluster(&isolation, directory, |cluster| cluster.kill_all(tasks)))?;
        let metric = "kill all running tasks";
        results.push(Measurement::new("B7", params(&isolation), metric, milliseconds(killed), "ms"));
    }
    Ok(results)
}

/// Runs this many instances of two kinds in turns. Returns the CPU time of one instance of each, in milliseconds.
pub(super) async fn cpu_time_in_turns(
    kinds: [&BenchCluster; 2],
    tasks: u64,
) -> Result<[f64; 2], Box<dyn Error>> {
    let mut used = [0.0; 2];
    for _ in 0..tasks / ROUND_TASKS {
        for (cluster, used) in kinds.into_iter().zip(&mut used) {
            let before = cpu_milliseconds()?;
            cluster.clone().run_all(ROUND_TASKS).await?;
            *used += (cpu_milliseconds()? - before) / tasks as f64;
        }
    }
    Ok(used)
}

/// Returns the CPU time of master, agent and framework, and of all containers that have ended.
fn cpu_milliseconds() -> nix::Result<f64> {
    let time = |who| getrusage(who).map(|usage| (usage.user_time() + usage.system_time()).num_microseconds());
    Ok((time(UsageWho::RUSAGE_SELF)? + time(UsageWho::RUSAGE_CHILDREN)?) as f64 / 1_000.0)
}

fn pod_of_two() -> Result<PodSpec, Box<dyn Error>> {
    let resources: protocol::Resources = "cpus:0.01;mem:16".parse()?;
    let task =
        |name| TaskInfo::command(name, "".into(), resources.clone(), CommandInfo::argv("true", ["true"]));
    Ok(PodSpec::new(vec![task("a"), task("b")], None)?)
}

/// Returns the time in which the kernel starts this many processes, with one loop per CPU.
fn start_with_kernel_alone(processes: u64, isolation: &Isolation) -> Result<Duration, Box<dyn Error>> {
    let cgroups: Vec<PathBuf> =
        isolation.cgroups.iter().map(PathBuf::from).filter(|path| path.is_dir()).collect();
    let cpus = std::thread::available_parallelism()?.get() as u64;
    let program = std::env::current_exe()?;
    let clock = Clock::real();
    let start = clock.now();
    let start_loop = |index: u64| {
        let share = processes / cpus + u64::from(index < processes % cpus);
        Command::new(&program).args(["launch", "baseline", &share.to_string()]).args(&cgroups).spawn()
    };
    let loops: Vec<Child> = (0..cpus).map(start_loop).collect::<Result<_, _>>()?;
    for mut child in loops {
        let status = child.wait()?;
        if !status.success() {
            return Err(format!("a loop that starts processes failed: {status}").into());
        }
    }
    Ok(clock.now().since(start))
}

/// Cluster of one master and one agent, seen by a framework.
#[derive(Clone)]
pub(super) struct BenchCluster {
    /// Container of all tasks.
    pub(super) container: Option<protocol::wire::v1::ContainerInfo>,
    clock: Clock,
    masters: String,
    /// The group that jobs run instead of their command.
    pod: Option<PodSpec>,
}

/// Measures something in a new cluster, whose agent gets a new directory in `parent`.
async fn with_cluster<T, F: Future<Output = Result<T, Box<dyn Error>>>>(
    isolation: &Isolation,
    parent: &Path,
    measure: impl FnOnce(BenchCluster) -> F,
) -> Result<T, Box<dyn Error>> {
    let directory = parent.join(format!("{:016x}", random_seed()?));
    std::fs::create_dir_all(&directory)?;
    let master = Master::start().await?;
    let node = Node::bind(NodeConfig::default()).await?;
    let agent = agent(master.address, &node, isolation, &directory)?;
    let result = measure(BenchCluster::at(master.address.to_string())).await;
    agent.shutdown().await;
    agent.exited().await;
    node.shutdown().await;
    master.stop()?;
    result
}

/// Master on a thread of its own, because in a real cluster it does not share a CPU with the agent's thread.
struct Master {
    address: SocketAddr,
    /// Dropped to stop the master.
    running: oneshot::Sender<()>,
    thread: JoinHandle<Result<(), String>>,
}

impl Master {
    async fn start() -> Result<Self, Box<dyn Error>> {
        let (started, address) = oneshot::channel();
        let (running, stopped) = oneshot::channel::<()>();
        let thread = std::thread::Builder::new().name("master".into()).spawn(move || {
            let run = async {
                let node = Node::bind(NodeConfig::default()).await.map_err(io::Error::other)?;
                let start = master::Start::alone(&node, master::core::MasterConfig::default(), 1);
                master::start(&node, start).map_err(io::Error::other)?.leads().await;
                // If the benchmark has failed in the meantime, both channels are closed.
                let _ = started.send(node.address());
                let _ = stopped.await;
                node.shutdown().await;
                Ok::<(), io::Error>(())
            };
            runtime::block_on(run).map_err(|error| error.to_string())
        })?;
        match address.await {
            Ok(address) => Ok(Self { address, running, thread }),
            Err(_) => {
                let result = thread.join().map_err(|_| "the thread of the master has panicked")?;
                Err(result.err().unwrap_or_else(|| "the master has stopped".to_owned()).into())
            }
        }
    }

    fn stop(self) -> Result<(), Box<dyn Error>> {
        drop(self.running);
        Ok(self.thread.join().map_err(|_| "the thread of the master has panicked")??)
    }
}

fn agent(
    master: SocketAddr,
    node: &Node,
    isolation: &Isolation,
    directory: &Path,
) -> Result<AgentHandle, Box<dyn Error>> {
    let info = AgentInfo {
        domain: None,
        hostname: "localhost".into(),
        port: node.address().port(),
        resources: "cpus:120;mem:100000;disk:100000".parse()?,
        attributes: Attributes::default(),
        id: None,
    };
    let config = AgentConfig::new(node.pid("slave(1)"), info, protocol::wire::API_VERSION);
    let mut containers =
        ProcessConfig { isolation: isolation.isolators.to_owned(), ..ProcessConfig::new(directory)? };
    containers.provisioner.images.disk_headroom = 0.0;
    let master = agent::shell::detect(node, vec![master.into()])?;
    start_agent(
        node,
        config,
        PreparedContainerizer::new(containers)?,
        NullStore::open(),
        master,
        Default::default(),
    )
}

impl BenchCluster {
    pub(super) fn at(masters: String) -> Self {
        Self { container: None, pod: None, clock: Clock::real(), masters }
    }

    fn start_job(
        &self,
        tasks: u64,
        command: CommandInfo,
    ) -> Result<(SchedulerDriver, JobHandle), Box<dyn Error>> {
        let spec = JobSpec {
            name: "task".into(),
            command,
            container: self.container.clone(),
            resources: "cpus:0.1;mem:32".parse()?,
            role: Role::default(),
            instances: tasks,
            timeout: None,
            kill_policy: KillPolicy::default(),
        };
        let (scheduler, job) = JobScheduler::new(spec);
        self.pod.iter().for_each(|pod| job.job.lock().set_pod(pod.clone()));
        let driver =
            SchedulerDriver::builder(scheduler, FrameworkInfo::new("bench"), &self.masters).build()?;
        driver.start();
        Ok((driver, job))
    }

    /// Returns the time for all tasks, and the time of each from its first status to its terminal one.
    pub(super) async fn run_all(self, tasks: u64) -> Result<(Duration, Vec<Duration>), Box<dyn Error>> {
        let start = self.clock.now();
        let (driver, mut job) = self.start_job(tasks, CommandInfo::argv("true", ["true"]))?;
        let mut started = BTreeMap::new();
        let mut durations = Vec::new();
        let code = loop {
            match next_event(&mut job).await? {
                JobEvent::Task(status) if status.state == TaskState::Starting => {
                    started.insert(status.task_id, self.clock.now());
                }
                JobEvent::Task(status) if status.state.is_terminal() => {
                    durations.extend(started.remove(&status.task_id).map(|at| self.clock.now().since(at)));
                }
                JobEvent::Done(code) => break code,
                _ => {}
            }
        };
        let elapsed = self.clock.now().since(start);
        driver.stop(false);
        driver.ended().await;
        match code {
            0 => Ok((elapsed, durations)),
            code => Err(format!("a task of 'true' has exited with {code}").into()),
        }
    }

    /// Returns the sorted times of single tasks, each from the start of its framework to the end of the task.
    async fn run_one_by_one(self, tasks: usize) -> Result<Vec<Duration>, Box<dyn Error>> {
        let mut durations = Vec::new();
        for _ in 0..tasks {
            let start = self.clock.now();
            let (driver, mut job) = self.start_job(1, CommandInfo::argv("true", ["true"]))?;
            loop {
                match next_event(&mut job).await? {
                    JobEvent::Done(0) => break,
                    JobEvent::Done(code) => {
                        return Err(format!("a task of 'true' has exited with {code}").into());
                    }
                    _ => {}
                }
            }
            durations.push(self.clock.now().since(start));
            driver.stop(false);
            driver.ended().await;
        }
        durations.sort_unstable();
        Ok(durations)
    }

    /// Returns the time from the request to kill all tasks to the last terminal status.
    async fn kill_all(self, tasks: u64) -> Result<Duration, Box<dyn Error>> {
        let (driver, mut job) = self.start_job(tasks, CommandInfo::argv("sleep", ["sleep", "1000"]))?;
        let mut running = 0;
        while running < tasks {
            match next_event(&mut job).await? {
                JobEvent::Task(status) if status.state == TaskState::Running => running += 1,
                JobEvent::Task(status) if status.state.is_terminal() => {
                    return Err(format!("a sleeping task has terminated: {status:?}").into());
                }
                _ => {}
            }
        }
        let start = self.clock.now();
        job.cancel(&driver);
        while !matches!(next_event(&mut job).await?, JobEvent::Done(_)) {}
        let elapsed = self.clock.now().since(start);
        driver.stop(false);
        driver.ended().await;
        Ok(elapsed)
    }
}

async fn next_event(job: &mut JobHandle) -> Result<JobEvent, Box<dyn Error>> {
    match tokio::time::timeout(STALL_TIMEOUT, job.events.recv()).await? {
        Some(JobEvent::Failed(message)) => Err(message.into()),
        Some(event) => Ok(event),
        None => Err("the scheduler driver has stopped".into()),
    }
}
