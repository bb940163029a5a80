//! The step server: runs the job's script on the first node, and carries out the orders of the executor.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use api::allocation::{AllocatedNode, Allocation};
use api::job_file::format_time;
use nix::sys::signal::Signal;
use protocol::steps::{JOB_LIMIT_PREFIX, ORDERS_VARIABLE, ServerOrder};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::spawn_local;
use tokio::time::{sleep_until, timeout};

use super::admission::admit;
use super::connections::Connections;
use super::memory::MemoryGauge;
use super::{CALLER, process, recorder};
use crate::core::roster::Roster;
use crate::core::variables::script_variables;
use crate::error::print_notice;
use crate::limits::{EXPIRY_DELAY, MAX_STEPS, START_NOTICE, START_PATIENCE, allow_open_files};
use crate::link::{JobKey, allocation, lost};
use crate::messages::{Exit, Order};
use crate::{LimitSelection, StepError};

#[derive(Clone, Copy, PartialEq, Eq)]
enum ScriptState {
    /// This is not the first node, or the job was stopped before its script.
    Absent,
    AwaitingNodes,
    Running(i32),
    Ended(Exit),
}

struct StepServer {
    connections: Rc<Connections>,
    script: ScriptState,
    is_stopping: bool,
    /// Measures the script as the task with rank 0.
    memory: MemoryGauge,
}

pub(super) async fn run(command: &[OsString]) -> Result<u8, StepError> {
    let orders = pipe::Receiver::from_owned_fd(process::inherited(ORDERS_VARIABLE)?);
    let mut orders = BufReader::new(orders.map_err(StepError::system("read the executor's orders"))?).lines();
    let job = allocation()?;
    let key = JobKey::from_environment()?;
    let (program, arguments) = command.split_first().ok_or(StepError::NoCommand(0))?;
    super::credentials::store().map_err(StepError::system("store the job's credentials in the sandbox"))?;
    let mut exits = process::become_parent()?;
    allow_open_files()?;
    let listener = listen(&job.own).map_err(|cause| lost(&job.own, cause))?;
    let connections = Rc::new(Connections::new(job.clone()));
    let mut nodes_ready = std::pin::pin!(await_nodes(&connections));
    let mut joined = std::pin::pin!(join_first_node(&job, &key));
    let mut is_joining = job.own_node > 0;
    let admitting = key.clone();
    let clients = admit(listener, move |socket| admitting.clone().accept(socket));
    spawn_local(connections.clone().serve(clients));
    let script = if job.own_node == 0 { ScriptState::AwaitingNodes } else { ScriptState::Absent };
    let mut server = StepServer {
        connections: connections.clone(),
        script,
        is_stopping: false,
        memory: MemoryGauge::new(None),
    };
    loop {
        tokio::select! {
            ready = &mut nodes_ready, if server.script == ScriptState::AwaitingNodes => {
                ready?;
                server.script = ScriptState::Running(start_script(&connections.roster(), program, arguments)?);
            }
            result = &mut joined, if is_joining => {
                result?;
                is_joining = false;
            }
            line = orders.next_line() => {
                let line = line.and_then(|line| line.ok_or(io::ErrorKind::UnexpectedEof.into()));
                let line = line.map_err(StepError::system("read the executor's orders"))?;
                if let Ok(order) = serde_json::from_slice(line.as_bytes()) {
                    server.obey(&order, &job).await;
                }
            }
            () = sleep_until(server.memory.next_sample()), if matches!(server.script, ScriptState::Running(_)) => {
                server.memory.sample(&BTreeMap::new(), |pid| connections.is_supervisor(pid));
            }
            _ = exits.recv() => {}
            () = connections.step_ended.notified() => {}
        }
        if let Some(exit) = server.outcome() {
            server.kill_clients();
            return Ok(exit.status());
        }
    }
}

fn start_script(roster: &Roster, program: &OsStr, arguments: &[OsString]) -> Result<i32, StepError> {
    let mut command = Command::new(program);
    command.args(arguments).env_remove(ORDERS_VARIABLE);
    command.envs(script_variables(roster, &std::env::vars_os().collect()));
    let limits =
        LimitSelection::default().read(JOB_LIMIT_PREFIX).settings(|warning| print_notice(CALLER, warning));
    process::spawn_program(&mut command, limits)
}

fn listen(node: &AllocatedNode) -> io::Result<TcpListener> {
    let bind = |ip: IpAddr| {
        let socket = if ip.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(SocketAddr::new(ip, node.server_port))?;
        socket.listen(MAX_STEPS as u32)
    };
    let any = IpAddr::from(Ipv4Addr::UNSPECIFIED);
    match bind(node.ip.parse().unwrap_or(any)) {
        // An agent behind NAT advertises an address that its host does not have.
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => bind(any),
        result => result,
    }
}

async fn await_nodes(connections: &Connections) -> Result<(), StepError> {
    if timeout(START_NOTICE, connections.await_nodes()).await.is_err() {
        let missing = connections.roster().missing();
        print_notice(
            CALLER,
            format!("waiting for nodes to start, or for a firewall to admit them: {missing}"),
        );
    }
    let ready = timeout(START_PATIENCE, connections.await_nodes()).await;
    ready.map_err(|_| StepError::MissingNodes(Box::new(connections.roster().missing())))
}

/// Joins the first node, however long that takes to start. The scheduler stops this node if the first one fails.
async fn join_first_node(job: &Allocation, key: &JobKey) -> Result<(), StepError> {
    if let Err(error) = key.join(job, START_NOTICE).await {
        print_notice(
            CALLER,
            format!("waiting for the first node to start, or for a firewall to admit this one: {error}"),
        );
        key.join(job, Duration::MAX).await?;
    }
    Ok(())
}

impl StepServer {
    /// Reaps children, and returns the result of the container once it is due.
    fn outcome(&mut self) -> Option<Exit> {
        let reaped = process::reap();
        for (pid, child) in reaped.exits {
            self.connections.forget_process(pid);
            if self.script == ScriptState::Running(pid) {
                self.script = ScriptState::Ended(child.exit);
                self.memory.raise_peak(0, child.peak_bytes);
                let nodes = self.connections.roster().job().node_count;
                self.connections.recorder.borrow_mut().end_script(self.memory.usage().max_rss_bytes, nodes);
            }
        }
        // A shell exits at SIGTERM, while its tasks still need their grace period.
        let is_idle = !reaped.has_children && !self.connections.has_steps();
        match self.script {
            ScriptState::Ended(exit) if is_idle || !self.is_stopping => Some(exit),
            ScriptState::Absent if is_idle && self.is_stopping => Some(Exit::Signal(Signal::SIGTERM as u8)),
            _ => None,
        }
    }

    async fn obey(&mut self, order: &ServerOrder, job: &Allocation) {
        match order {
            ServerOrder::SignalScript(name) => self.signal_script(name),
            ServerOrder::Warn(name) if job.steps.signal_script => self.signal_script(name),
            ServerOrder::Warn(name) | ServerOrder::SignalSteps(name) => {
                self.connections.broadcast(&Order::Signal(name.clone()));
            }
            ServerOrder::SignalAll(name) => {
                self.connections.broadcast(&Order::Signal(name.clone()));
                // A client would pass the signal on, so that its tasks would get it twice.
                let is_skipped = |pid| self.connections.is_supervisor(pid) || self.connections.is_client(pid);
                process::send_named(process::descendants(is_skipped), name);
            }
            ServerOrder::Expire if job.own_node > 0 => {
                tokio::time::sleep(EXPIRY_DELAY).await;
                self.stop();
            }
            ServerOrder::Expire => self.stop_with_notice(job, "DUE TO TIME LIMIT ***"),
            ServerOrder::Stop => {
                self.stop_with_notice(job, &format!("*** 'meseta status {}' shows the cause", job.array_job));
            }
        }
    }

    /// Stops the job, and tells the reader of its output why that ends early.
    fn stop_with_notice(&mut self, job: &Allocation, ending: &str) {
        let is_interrupted = matches!(self.script, ScriptState::Running(_)) && !self.is_stopping;
        self.stop();
        if is_interrupted {
            let host = &job.own.host;
            let now = format_time(recorder::now());
            // Tools search for these words. Source: Slurm.
            print_notice(CALLER, format!("*** JOB {} ON {host} CANCELLED AT {now} {ending}", job.job));
        }
    }

    /// Kills each `srun` that the script has left in the background, which would report the job's end as an error.
    fn kill_clients(&self) {
        for pid in process::descendants(|_| false) {
            if self.connections.is_client(pid) {
                process::signal(pid, Signal::SIGKILL);
            }
        }
    }

    fn signal_script(&self, name: &str) {
        if let ScriptState::Running(pid) = self.script {
            process::send_named(vec![pid], name);
        }
    }

    fn stop(&mut self) {
        self.is_stopping = true;
        if self.script == ScriptState::AwaitingNodes {
            self.script = ScriptState::Absent;
        }
        for pid in process::descendants(|pid| self.connections.is_supervisor(pid)) {
            process::signal(pid, Signal::SIGTERM);
        }
        self.connections.broadcast(&Order::Terminate);
    }
}
