//! Tasks in Docker containers. A proxy on the host stands in for the container: it passes output and signals on, and
//! exits with the status of the container.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::process::Command;
use std::time::Duration;

use linux::procfs::Stat;
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use protocol::container::{ProxyReport, ProxyRequest};
use protocol::wire::v1;
use protocol::{Carried, Reason};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::net::UnixStream;

use super::end::ContainerFault;
use crate::error::LaunchFailure;

/// Delay between two checks whether a killed container has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum number of such checks. The agent removes a container that needs longer.
const MAX_POLLS: u32 = 500;

/// Returns the command of a proxy. Variables of the task do not apply to it, because it runs as root on the host.
pub(super) fn proxy_command(proxy: &[String], request: &ProxyRequest) -> Result<Command, LaunchFailure> {
    let (program, arguments) = proxy.split_first().ok_or(LaunchFailure::NoProxy)?;
    let request = serde_json::to_string(request).map_err(LaunchFailure::ProxyRequest)?;
    let mut command = Command::new(program);
    command.args(arguments).env_clear().env(ProxyRequest::VARIABLE, request);
    Ok(command)
}

/// The Docker container of a task, as its proxy reports it.
#[derive(Debug)]
pub(super) struct DockerTask {
    reports: Lines<BufReader<UnixStream>>,
    /// ID and start time of the first process of the container.
    process: Option<(i32, u64)>,
    networks: Option<Carried<v1::ContainerStatus>>,
}

impl DockerTask {
    /// Creates the socket for the reports. Also returns the end for the proxy.
    pub(super) fn new() -> io::Result<(Self, File)> {
        let (own, other) = std::os::unix::net::UnixStream::pair()?;
        own.set_nonblocking(true)?;
        let reports = BufReader::new(UnixStream::from_std(own)?).lines();
        Ok((Self { reports, process: None, networks: None }, OwnedFd::from(other).into()))
    }

    async fn next_report(&mut self) -> Option<ProxyReport> {
        serde_json::from_slice(self.reports.next_line().await.ok()??.as_bytes()).ok()
    }

    /// Returns the first process of the container, until it exits.
    pub(super) fn running_process(&self) -> Option<i32> {
        let (pid, start_time) = self.process?;
        Stat::read(pid).filter(|stat| stat.is_alive() && stat.start_time == start_time).map(|_| pid)
    }

    /// Waits until the container has started, for which the proxy has a timeout. This thread then joins the network of
    /// the container, so that checks reach its ports.
    pub(super) async fn wait_for_start(&mut self) -> Result<(), LaunchFailure> {
        match self.next_report().await {
            Some(ProxyReport::Started { process, networks }) => {
                self.process = process;
                self.networks = networks;
            }
            Some(ProxyReport::Failed(error)) => return Err(LaunchFailure::ProxyFailed(error)),
            _ => return Err(LaunchFailure::ProxyExited),
        }
        let Some(pid) = self.running_process().filter(|_| self.networks.is_some()) else { return Ok(()) };
        match File::open(format!("/proc/{pid}/ns/net"))
            .and_then(|network| Ok(setns(network, CloneFlags::CLONE_NEWNET)?))
        {
            // A process that is exiting has no namespaces.
            Err(error) if error.kind() != io::ErrorKind::NotFound && self.running_process().is_some() => {
                Err(LaunchFailure::JoinNetwork(error))
            }
            _ => Ok(()),
        }
    }

    /// Returns the addresses of the container.
    pub(super) fn networks(&self) -> Option<Carried<v1::ContainerStatus>> {
        self.networks.clone()
    }

    /// Kills a container whose proxy has exited, without the daemon. Returns the cause of a failure.
    pub(super) async fn finish(&mut self) -> Option<ContainerFault> {
        for _ in 0..MAX_POLLS {
            let Some(pid) = self.running_process() else { break };
            // An error means that the process has exited.
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        match self.next_report().await? {
            ProxyReport::OutOfMemory => Some(ContainerFault {
                reason: Reason::ContainerLimitationMemory,
                message: "Memory limit exceeded: request more of the resource 'mem'".to_owned(),
            }),
            ProxyReport::Failed(message) => {
                Some(ContainerFault { reason: Reason::CommandExecutorFailed, message })
            }
            ProxyReport::Started { .. } => None,
        }
    }
}
