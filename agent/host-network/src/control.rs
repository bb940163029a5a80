//! The connection between an agent and its network process: one JSON value per line.
//!
//! The process begins with a string, its [`program_identity`]. The agent replaces a process of another program, so only
//! that line must be the same in all releases. Then the process answers each [`NetworkOrder`] with an [`OrderOutcome`].

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use containerizer::network::PublishedAddresses;
use containerizer::network::cluster::RootlessHub;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use crate::files::StoredDirectory;

/// The running program, also after an upgrade has replaced its file.
pub(crate) const OWN_PROGRAM: &str = "/proc/self/exe";

/// The flags of the agent that the process needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostSettings {
    /// `--runtime_dir`, with the records of the running containers.
    pub(crate) runtime_dir: PathBuf,
    /// `--bridge_mtu`, in bytes.
    pub(crate) mtu: Option<u32>,
    /// `--allow_unencrypted_network`: whether VXLAN may replace WireGuard.
    pub(crate) allows_vxlan: bool,
    /// Replaces the network of the host if the agent is not root.
    pub(crate) hub: Option<RootlessHub>,
    /// The addresses of the host that have the service ports.
    pub(crate) published_on: PublishedAddresses,
}

/// A request of the agent. Each one also makes the process read the records of the attached containers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum NetworkOrder {
    /// Use this directory. A running process ignores one from the disk, because its own may be newer.
    Configure {
        settings: HostSettings,
        directory: StoredDirectory,
        is_from_disk: bool,
    },
    Refresh,
    /// Remove the network from the host, and exit.
    Leave,
}

/// The answer to an order, which follows when the kernel has been changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OrderOutcome {
    /// The reason why the host is not in the desired state.
    pub(crate) problem: Option<String>,
    /// The service ports that this host cannot serve.
    pub(crate) blocked_ports: BTreeSet<u16>,
}

impl OrderOutcome {
    pub(crate) fn failed(error: &impl ToString) -> Self {
        Self { problem: Some(error.to_string()), ..Self::default() }
    }
}

/// The outcome of all requests up to a number.
#[derive(Clone, Debug, Default)]
pub(crate) struct NumberedOutcome {
    pub(crate) serial: u64,
    pub(crate) outcome: OrderOutcome,
}

/// Returns a text that differs for each build of the program.
#[expect(clippy::disallowed_methods, reason = "the kernel controls this path")]
pub(crate) fn program_identity() -> io::Result<String> {
    let file = std::fs::metadata(OWN_PROGRAM)?;
    Ok(format!("{}:{}", file.dev(), file.ino()))
}

/// One end of the connection. Both ends are root, so the length of a line needs no limit.
pub(crate) struct ControlConnection(BufReader<UnixStream>);

impl ControlConnection {
    pub(crate) fn new(stream: UnixStream) -> Self {
        Self(BufReader::new(stream))
    }

    pub(crate) async fn send(&mut self, value: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(value)?;
        line.push(b'\n');
        self.0.write_all(&line).await
    }

    pub(crate) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut line = String::new();
        if self.0.read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(serde_json::from_slice(line.as_bytes())?)
    }

    /// Waits for the end of a connection on which no answer is due.
    pub(crate) async fn closed(&mut self) -> io::Error {
        self.0.fill_buf().await.err().unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    /// Returns the ID of the process at the other end, if it is visible from here.
    pub(crate) fn peer(&self) -> Option<i32> {
        self.0.get_ref().peer_cred().ok()?.pid().filter(|pid| *pid > 0)
    }
}
