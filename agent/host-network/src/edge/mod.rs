//! The life of the network process, and its I/O.
//!
//! | module | content |
//! |---|---|
//! | `running` | starts the machine and its edges |
//! | `peers`, `seal` | announcements and probes between hosts |
//! | `containers`, `resolvers` | DNS, and the reports of executors |
//! | `kernel` | devices, routes and rules |

mod containers;
mod kernel;
mod peers;
mod resolvers;
mod running;
pub(crate) mod seal;

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use containerizer::host::StepError;
use containerizer::network::cluster::ClusterKernel;
use futures_util::future::LocalBoxFuture;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use crate::control::{ControlConnection, HostSettings, NetworkOrder, OrderOutcome, program_identity};
use crate::core::NameCatalog;
use crate::files::{NetworkFiles, StoredDirectory};
use crate::limits::{LINGER, ORPHAN_INTERVAL};
use running::RunningNetwork;
pub(crate) use seal::public_key;

/// A failure of the network process.
#[derive(Debug, thiserror::Error)]
pub enum NetworkProcessError {
    /// A file is unusable, or another process holds the lock.
    #[error("cannot use the files of the network in --work_dir: {0}")]
    Files(io::Error),
    /// The port for announcements is not available.
    #[error("cannot listen on the UDP port {address}: {error}; free it, or give the agent another --port")]
    Bind {
        /// The address of the agent.
        address: SocketAddr,
        /// The error of the system.
        error: io::Error,
    },
    /// The thread for DNS cannot start.
    #[error("cannot start the thread for DNS: {0}")]
    Thread(io::Error),
    /// The node of the actor cannot start.
    #[error(transparent)]
    Node(#[from] libactor::BindError),
    /// The actor cannot start.
    #[error(transparent)]
    Spawn(#[from] libactor::SpawnError),
    /// The network cannot be removed from the kernel.
    #[error(transparent)]
    Remove(#[from] StepError),
}

/// The way in which the process ends.
enum ProcessEnding {
    /// The kernel keeps its state for the next process.
    HandOver,
    RemoveNetwork,
}

struct NetworkProcess {
    files: NetworkFiles,
    run: u64,
    /// Absent before the first directory.
    network: Option<RunningNetwork>,
}

/// Runs the network process of the agent with this work directory, within a `LocalSet`. `seed` must be random.
///
/// It returns when the agent is gone and nothing uses the network, when it must be replaced, or after `terminated`.
///
/// # Errors
/// Another process runs already, or the network cannot be removed at the end. Other failures go to the agent.
pub fn serve<'a>(
    work_dir: &'a Path,
    seed: u64,
    terminated: LocalBoxFuture<'a, ()>,
) -> LocalBoxFuture<'a, Result<(), NetworkProcessError>> {
    // With the boxes, this crate compiles the server, and not the caller.
    Box::pin(run(work_dir, seed, terminated))
}

async fn run(work_dir: &Path, seed: u64, terminated: impl Future) -> Result<(), NetworkProcessError> {
    let files = NetworkFiles::open(work_dir).map_err(NetworkProcessError::Files)?;
    let listener = files.listen().map_err(NetworkProcessError::Files)?;
    let mut process = NetworkProcess { files, run: seed, network: None };
    let ending = tokio::select! {
        ending = process.serve_agents(&listener) => ending,
        _ = terminated => process.ending_without_agent(LINGER).await.unwrap_or(ProcessEnding::HandOver),
    };
    match ending {
        ProcessEnding::HandOver => Ok(()),
        ProcessEnding::RemoveNetwork => process.remove_network(),
    }
}

impl NetworkProcess {
    async fn serve_agents(&mut self, listener: &UnixListener) -> ProcessEnding {
        let mut absence = Duration::ZERO;
        loop {
            match timeout(ORPHAN_INTERVAL, listener.accept()).await {
                Ok(Ok((stream, _))) => {
                    match self.serve_agent(stream).await {
                        Ok(ending) => return ending,
                        Err(error) => tracing::info!(%error, "agent disconnected"),
                    }
                    absence = Duration::ZERO;
                }
                Ok(Err(error)) => {
                    tracing::error!(%error, "cannot accept the connection of the agent");
                    return ProcessEnding::HandOver;
                }
                Err(_) => absence += ORPHAN_INTERVAL,
            }
            if let Some(ending) = self.ending_without_agent(absence).await {
                return ending;
            }
        }
    }

    async fn ending_without_agent(&self, absence: Duration) -> Option<ProcessEnding> {
        let Some(network) = &self.network else {
            return (absence >= LINGER).then_some(ProcessEnding::HandOver);
        };
        if network.is_rootless() {
            return Some(ProcessEnding::HandOver);
        }
        (self.files.is_deleted() || !network.is_needed(absence).await).then_some(ProcessEnding::RemoveNetwork)
    }

    /// Executes the orders of one agent process, until the connection fails.
    async fn serve_agent(&mut self, stream: UnixStream) -> io::Result<ProcessEnding> {
        let mut connection = ControlConnection::new(stream);
        connection.send(&program_identity()?).await?;
        loop {
            match connection.receive().await? {
                NetworkOrder::Configure { is_from_disk: true, .. } if self.network.is_some() => {}
                NetworkOrder::Configure { settings, directory, .. } => {
                    match self.configure(settings, directory).await {
                        Ok(None) => {}
                        Ok(Some(ending)) => return Ok(ending),
                        Err(error) => {
                            connection.send(&OrderOutcome::failed(&error)).await?;
                            return Ok(ProcessEnding::HandOver);
                        }
                    }
                }
                NetworkOrder::Refresh => {}
                NetworkOrder::Leave => return Ok(ProcessEnding::RemoveNetwork),
            }
            let network = self.network.as_mut().ok_or(io::ErrorKind::InvalidData)?;
            connection.send(&network.refresh(&self.files).await).await?;
        }
    }

    /// Starts the network or changes its directory. Returns an ending if that needs another process.
    async fn configure(
        &mut self,
        settings: HostSettings,
        stored: StoredDirectory,
    ) -> Result<Option<ProcessEnding>, NetworkProcessError> {
        let Some(catalog) = NameCatalog::new(&stored.agent_id, Arc::unwrap_or_clone(stored.directory)) else {
            return Ok(Some(ProcessEnding::RemoveNetwork));
        };
        match &self.network {
            Some(network) if network.fits(&settings, &catalog) => network.set_directory(catalog).await,
            Some(_) => return Ok(Some(ProcessEnding::HandOver)),
            None => {
                self.network = Some(RunningNetwork::start(&self.files, settings, catalog, self.run).await?)
            }
        }
        Ok(None)
    }

    fn remove_network(&self) -> Result<(), NetworkProcessError> {
        tracing::info!("removing the network from this host");
        match &self.network {
            Some(network) => network.remove(),
            None => Ok(ClusterKernel::new(&self.files.path, None).remove()?),
        }
    }
}
