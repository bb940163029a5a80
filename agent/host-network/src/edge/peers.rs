//! Executes the outputs of the machine, and feeds it with the announcements of other hosts.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use containerizer::network::cluster::{PROBE_REPLY, PROBE_REQUEST};
use libactor::shell::{Edge, ShellHandle};
use libactor::{Me, Pid};
use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::time::timeout;

use super::seal::PeerKeys;
use crate::core::limits::LEASE;
use crate::core::{Input, NetworkMachine, NetworkView, Output};
use crate::limits::{MAX_DATAGRAM_BYTES, SOCKET_BUFFER_BYTES};

/// Opens the socket for announcements, with the number of the agent's TCP port.
pub(super) async fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = match UdpSocket::bind(address).await {
        // The agent advertises the address of a router.
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
            UdpSocket::bind((Ipv4Addr::UNSPECIFIED, address.port())).await?
        }
        bound => bound?,
    };
    let enlarged = setsockopt(&socket, sockopt::RcvBufForce, &SOCKET_BUFFER_BYTES)
        .and_then(|()| setsockopt(&socket, sockopt::SndBufForce, &SOCKET_BUFFER_BYTES));
    // A local cluster may lack the right, and has few agents.
    if let Err(error) = enlarged
        && !address.ip().is_loopback()
    {
        tracing::warn!(%error, "cannot enlarge the buffers for announcements; a large cluster may lose some");
    }
    socket.writable().await?;
    Ok(socket)
}

pub(super) struct PeerEdge {
    pub(super) socket: Arc<UdpSocket>,
    pub(super) keys: watch::Receiver<PeerKeys>,
    pub(super) views: watch::Sender<Arc<NetworkView>>,
    pub(super) shell: Option<ShellHandle<Input>>,
}

impl Edge<NetworkMachine> for PeerEdge {
    fn started(&mut self, shell: &ShellHandle<Input>) {
        self.shell = Some(shell.clone());
        libactor::task::spawn(receive(self.socket.clone(), self.keys.clone(), shell.clone()));
    }

    fn execute(&mut self, output: Output, _: &Me) {
        match output {
            Output::Send { to, announcement } => {
                if let Some(datagram) = self.keys.borrow().seal(to, &announcement)
                    && let Err(error) = self.socket.try_send_to(&datagram.bytes, datagram.to)
                {
                    tracing::debug!(%error, host = %datagram.to, "announcement lost");
                }
            }
            Output::Probe { host, address, at } => {
                let shell = self.shell.clone().expect("the actor must have started");
                libactor::task::spawn(async move {
                    if kernel_responds(address).await {
                        feed(&shell, Input::Responded { host, at }).await;
                    }
                });
            }
            Output::Publish(view) => drop(self.views.send_replace(view)),
        }
    }

    fn exited(&mut self, _: Pid) -> Option<Input> {
        None
    }
}

pub(super) async fn feed(shell: &ShellHandle<Input>, input: Input) {
    // An error means that the process is exiting.
    let _ = shell.feed(input).await;
}

/// Connects to the agent's port. A kernel accepts or refuses that even if no process gets to run.
async fn kernel_responds(address: SocketAddr) -> bool {
    let Ok(connected) = timeout(LEASE, TcpStream::connect(address)).await else { return false };
    connected.err().is_none_or(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

async fn receive(socket: Arc<UdpSocket>, keys: watch::Receiver<PeerKeys>, shell: ShellHandle<Input>) {
    let mut buffer = [0; MAX_DATAGRAM_BYTES];
    loop {
        let received = socket.recv_from(&mut buffer).await;
        if let Ok((length, from)) = received
            && buffer[..length] == *PROBE_REQUEST
        {
            if let Err(error) = socket.try_send_to(PROBE_REPLY, from) {
                tracing::debug!(%error, %from, "cannot answer a probe");
            }
            continue;
        }
        match received.map(|(length, _)| keys.borrow().open(&buffer[..length])) {
            Ok(Some(input)) => feed(&shell, input).await,
            Ok(None) => tracing::debug!("ignoring an announcement that is not authentic"),
            Err(error) => tracing::debug!(%error, "cannot receive an announcement"),
        }
    }
}
