//! `meseta job port-forward`: makes ports of a task available on this host.

use std::convert::Infallible;
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr};
use std::process::ExitCode;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use clap::Args;
use client::session::TransferError;
use libactor::security::{is_trusted_peer, user_of_listener};
use protocol::interactive::SessionTool;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinSet, spawn_blocking};

use super::container::{ContainerFlags, ReachedContainer};
use crate::exit;
use crate::output::print_progress;

/// Maximum number of open connections; further ones wait. Each needs three descriptors, of which macOS allows 256.
const MAX_CONNECTIONS: usize = if cfg!(target_os = "linux") { 256 } else { 64 };
/// Interval at which the task is looked up again.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);

/// The arguments of `meseta job port-forward`.
#[derive(Debug, Args)]
pub struct PortForwardArgs {
    /// A job's name or number, or a task ID
    #[arg(value_name = "TASK")]
    name: String,
    /// Ports to forward, such as 8888 or 9000:8888; :8888 chooses a free local port
    #[arg(value_name = "[LOCAL:]REMOTE", required = true)]
    ports: Vec<ForwardedPort>,
    /// Local address to listen on; everybody who can reach it can use the ports (default: 127.0.0.1, and on Linux only
    /// for your account)
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    #[command(flatten)]
    target: ContainerFlags,
}

#[derive(Clone, Copy, Debug)]
struct ForwardedPort {
    /// Zero for any free port.
    local: u16,
    remote: u16,
}

#[derive(Debug, thiserror::Error)]
#[error("expected PORT, LOCAL:REMOTE or :REMOTE, with numbers from 1 to 65535")]
struct InvalidPorts;

impl FromStr for ForwardedPort {
    type Err = InvalidPorts;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (local, remote) = text.split_once(':').unwrap_or((text, text));
        let local = if local.is_empty() { 0 } else { local.parse().map_err(|_| InvalidPorts)? };
        let remote = remote.parse::<u16>().ok().filter(|port| *port != 0).ok_or(InvalidPorts)?;
        Ok(Self { local, remote })
    }
}

impl PortForwardArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let container = self.target.reach(&self.name)?;
        // A missing permission must not show only at the first connection. This tool does nothing without input.
        container.launch(&SessionTool::Sftp.to_command(), None)?;
        match crate::block_on(self.serve(container))? {}
    }

    async fn serve(self, container: ReachedContainer) -> anyhow::Result<Infallible> {
        let route = watch::Sender::new(container);
        let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let mut loops = JoinSet::new();
        let address = self.address.unwrap_or(Ipv4Addr::LOCALHOST.into());
        for &ForwardedPort { local, remote } in &self.ports {
            let listener = TcpListener::bind((address, local)).await.map_err(|error| {
                anyhow!("cannot listen on port {local}: {error}; write :{remote} to get a free local port")
            })?;
            writeln!(
                io::stdout(),
                "Forwarding {} to port {remote} of {}",
                listener.local_addr()?,
                self.name
            )?;
            // Other systems do not report the owners of sockets.
            let is_private = self.address.is_none() && user_of_listener(listener.local_addr()?).is_some();
            loops.spawn_local(accept(listener, is_private, remote, route.subscribe(), slots.clone()));
        }
        loops.spawn_local(follow_task(self.target, route));
        loops.join_next().await.expect("the set must have a task")?
    }
}

/// Updates the way to the task, which changes with the leading master. Fails when the task has ended.
async fn follow_task(
    flags: ContainerFlags,
    route: watch::Sender<ReachedContainer>,
) -> anyhow::Result<Infallible> {
    loop {
        let known = route.borrow().clone();
        known.client.clock().sleep(LOOKUP_INTERVAL).await;
        let flags = flags.clone();
        match spawn_blocking(move || flags.reach_again(&known)).await? {
            Ok(Some(container)) => drop(route.send_replace(container)),
            Ok(None) => return Err(exit::not_found("the task has ended")),
            // Direct connections do not need the masters, and the others report their own failures.
            Err(error) => tracing::debug!(%error, "cannot look up the task"),
        }
    }
}

/// Forwards the connections of a port. A private port serves only this user and root.
async fn accept(
    listener: TcpListener,
    is_private: bool,
    port: u16,
    route: watch::Receiver<ReachedContainer>,
    slots: Arc<Semaphore>,
) -> anyhow::Result<Infallible> {
    loop {
        let (stream, peer) = match listener.accept().await {
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
            accepted => accepted.context("cannot accept a connection")?,
        };
        if is_private && !is_trusted_peer(peer, listener.local_addr()?) {
            print_progress(
                "job port-forward",
                &format!(
                    "refused a connection to port {port} that is not from your account; --address=127.0.0.1 admits all users"
                ),
            );
            continue;
        }
        let slot = slots.clone().acquire_owned().await?;
        let container = route.borrow().clone();
        libactor::task::spawn_local(async move {
            if let Err(error) = forward(stream, port, &container).await {
                print_progress(
                    "job port-forward",
                    &format!("a connection to port {port} has failed: {error:#}"),
                );
            }
            drop(slot);
        });
    }
}

async fn forward(mut stream: TcpStream, port: u16, container: &ReachedContainer) -> anyhow::Result<()> {
    stream.set_nodelay(true)?;
    let tunnel = container.open_tunnel(&SessionTool::Connect { host: "localhost".to_owned(), port }).await?;
    match tunnel.relay(&mut stream).await {
        Ok(()) => Ok(()),
        // Browsers abandon connections all the time.
        Err(TransferError::Local(_)) => Ok(()),
        Err(TransferError::Remote(error)) => {
            // A reset shows the local program that its data is incomplete.
            stream.set_zero_linger()?;
            Err(error.into())
        }
    }
}
