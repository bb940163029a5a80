//! Networks without root: the program slirp4netns translates the packets of a container to sockets of the host.
#![expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use protocol::wire::v1::NetworkInfo;
use protocol::wire::v1::network_info::PortMapping;
use serde::{Deserialize, Serialize};

use super::request::protocol_name;
use super::settings::NetworkSettings;
use crate::host::context::{During, StepError};
use crate::host::process_tree::session;
use crate::host::terminal;

/// Content of the container's `/etc/resolv.conf`. Source: slirp4netns(1).
pub(super) const RESOLVER: &str = "nameserver 10.0.2.3\n";
/// The address that leads to the host's 127.0.0.1, if the user shares that. Source: slirp4netns(1).
pub(super) const HOST_LOOPBACK: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 2);
const SOCKET: &str = "slirp.sock";
const LOG: &str = "slirp.log";
/// Time for the start of the program, and for each of its replies.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// A running slirp4netns. It ends on drop, and with the agent.
pub(crate) struct Slirp {
    child: Child,
    /// The program exits when this socket is closed.
    _lifeline: UnixStream,
}

impl Slirp {
    /// Connects a network namespace, and forwards the requested ports. `directory` belongs to the container.
    pub(super) fn start(
        settings: &NetworkSettings,
        directory: &Path,
        namespace: &Path,
        request: &NetworkInfo,
    ) -> Result<Self, StepError> {
        let (mut ready, remote) = UnixStream::pair().during("cannot create a socket")?;
        let slirp = Self::spawn(settings, directory, namespace, remote).during(
            "without root, the networks 'bridge' and 'cluster' and container ports need the program slirp4netns; install it, or let the task listen on $PORT",
        )?;
        ready
            .set_read_timeout(Some(REPLY_TIMEOUT))
            .and_then(|()| ready.read_exact(&mut [0]))
            .map_err(|error| fs::read_to_string(directory.join(LOG)).map_or(error, io::Error::other))
            .during("slirp4netns has not started")?;
        for mapping in &request.port_mappings {
            ForwardedPort::of(mapping, settings).add(directory, mapping.container_port)?;
        }
        Ok(slirp)
    }

    pub(super) fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    fn spawn(
        settings: &NetworkSettings,
        directory: &Path,
        namespace: &Path,
        ready: UnixStream,
    ) -> io::Result<Self> {
        let (lifeline, remote) = UnixStream::pair()?;
        let mut command = Command::new("slirp4netns");
        command.args(["--configure", "--mtu=65520", "--ready-fd=0", "--exit-fd=1", "--api-socket", SOCKET]);
        if !settings.shares_localhost {
            command.arg("--disable-host-loopback");
        }
        command.arg("--netns-type=path").arg(namespace).arg("eth0");
        command.stdin(OwnedFd::from(ready)).stdout(OwnedFd::from(remote));
        let log = File::options().create(true).append(true).open(directory.join(LOG))?;
        log.set_len(0)?;
        command.stderr(log).current_dir(directory).process_group(0);
        let child = session::spawn_awaited(&mut command)?;
        if let Some(guests) = &settings.guests {
            guests.add(child.id().cast_signed(), None);
        }
        Ok(Self { child, _lifeline: lifeline })
    }
}

impl Drop for Slirp {
    fn drop(&mut self) {
        // The next task may get the same ports, so they must be free when this returns.
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            tracing::warn!(%error, "cannot stop slirp4netns");
        }
        session::remove_awaited(self.child.id().cast_signed());
    }
}

/// A port on which slirp4netns listens.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ForwardedPort {
    pub(super) proto: String,
    pub(super) host_addr: Ipv4Addr,
    pub(super) host_port: u32,
}

impl ForwardedPort {
    pub(super) fn of(mapping: &PortMapping, settings: &NetworkSettings) -> Self {
        let proto = protocol_name(mapping.protocol()).to_owned();
        Self { proto, host_addr: settings.published_on.listen_ip(), host_port: mapping.host_port }
    }

    pub(super) fn add(&self, directory: &Path, guest_port: u32) -> Result<(), StepError> {
        call(directory, &SlirpRequest::Add { port: self.clone(), guest_port })
            .map(drop)
            .during(format_args!("cannot forward port {}: another program may use it", self.host_port))
    }

    /// Frees the port, if it is forwarded.
    pub(super) fn remove(&self, directory: &Path) -> io::Result<()> {
        let Some(id) = forwarded_ports(directory)?.remove(self) else { return Ok(()) };
        call(directory, &SlirpRequest::Remove { id }).map(drop)
    }
}

/// Returns the forwarded ports with their IDs. Empty if the program does not run.
pub(super) fn forwarded_ports(directory: &Path) -> io::Result<BTreeMap<ForwardedPort, u32>> {
    match call(directory, &SlirpRequest::List) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {
            Ok(BTreeMap::new())
        }
        entries => Ok(entries?.into_iter().map(|entry| (entry.port, entry.id)).collect()),
    }
}

/// A request on the API socket. Source: slirp4netns(1).
#[derive(Serialize)]
#[serde(tag = "execute", content = "arguments")]
enum SlirpRequest {
    #[serde(rename = "add_hostfwd")]
    Add {
        #[serde(flatten)]
        port: ForwardedPort,
        guest_port: u32,
    },
    #[serde(rename = "remove_hostfwd")]
    Remove { id: u32 },
    #[serde(rename = "list_hostfwd")]
    List,
}

/// The reply to a [`SlirpRequest`].
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum SlirpReply {
    Return {
        #[serde(default)]
        entries: Vec<SlirpEntry>,
    },
    /// The program sends its list in this form, although its manual shows the other.
    Entries(Vec<SlirpEntry>),
    Error {
        desc: String,
    },
}

#[derive(Deserialize)]
struct SlirpEntry {
    id: u32,
    #[serde(flatten)]
    port: ForwardedPort,
}

fn call(directory: &Path, request: &SlirpRequest) -> io::Result<Vec<SlirpEntry>> {
    let mut socket = terminal::with_short_path(&directory.join(SOCKET), UnixStream::connect)?;
    socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
    // The program logs each request, so its log would grow without limit.
    File::create(directory.join(LOG))?;
    // The program reads only once, so the request must arrive in one piece.
    socket.write_all(&serde_json::to_vec(request)?)?;
    socket.shutdown(Shutdown::Write)?;
    match serde_json::from_reader(io::BufReader::new(socket))? {
        SlirpReply::Return { entries } | SlirpReply::Entries(entries) => Ok(entries),
        SlirpReply::Error { desc } => Err(io::Error::other(format!("slirp4netns reports '{desc}'"))),
    }
}
