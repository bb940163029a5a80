//! The problems of the network on this host, for `meseta doctor`.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};

use super::state::PeerHost;
use super::tunnels::{TunnelPlan, endpoint};
use crate::host::files;

/// The file with the descriptions of the current conflicts, or of the current error.
pub(super) const PROBLEMS: &str = "problems.json";
/// The file with the [`TunnelPlan`].
pub(super) const RECORD: &str = "tunnels.json";

/// An ICMP echo request without data, with its checksum. Source: RFC 792.
const ECHO_REQUEST: [u8; 8] = [8, 0, 0xf7, 0xff, 0, 0, 0, 0];
/// Maximum number of peers that are probed. Their replies must fit into the buffer of a socket.
const MAX_PROBED_PEERS: usize = 100;
const PROBE_ROUNDS: usize = 3;
const REPLY_TIMEOUT: Duration = Duration::from_millis(400);

/// Returns the problems that the [`ClusterKernel`](super::ClusterKernel) with this directory has met most recently.
pub fn recorded_problems(directory: &Path) -> Vec<String> {
    match files::read_optional(&directory.join(PROBLEMS)) {
        Ok(problems) => problems.unwrap_or_default(),
        Err(error) => vec![format!("cannot read {PROBLEMS} in {}: {error}", directory.display())],
    }
}

/// Sends pings through the tunnels of that directory, and describes those that do not work. Blocks, and needs root.
pub fn probe_tunnels(directory: &Path) -> Vec<String> {
    let describe = |peer: &PeerHost| {
        format!(
            "the agent at {} does not answer a ping through its tunnel; if it runs, let the firewalls pass UDP port {} in both directions",
            peer.address,
            endpoint(peer).port()
        )
    };
    match silent_peers(directory) {
        Ok(peers) => peers.iter().map(describe).collect(),
        Err(error) => vec![format!("cannot test the tunnels: {error}")],
    }
}

fn silent_peers(directory: &Path) -> io::Result<Vec<PeerHost>> {
    let Some(plan) = files::read_optional::<TunnelPlan>(&directory.join(RECORD))? else {
        return Ok(Vec::new());
    };
    if plan.peers.is_empty() {
        return Ok(Vec::new());
    }
    let probed = plan.peers.into_iter().take(MAX_PROBED_PEERS);
    let mut silent: BTreeMap<IpAddr, _> = probed.map(|peer| (peer.subnet.gateway().into(), peer)).collect();
    let socket = UdpSocket::from(socket(
        AddressFamily::Inet,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::Icmp,
    )?);
    socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
    for _ in 0..PROBE_ROUNDS {
        for gateway in silent.keys() {
            socket.send_to(&ECHO_REQUEST, SocketAddr::new(*gateway, 0))?;
        }
        // The socket also receives the host's other ICMP messages.
        for _ in 0..2 * MAX_PROBED_PEERS {
            if silent.is_empty() {
                break;
            }
            match socket.recv_from(&mut [0]) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                received => silent.remove(&received?.1.ip()),
            };
        }
    }
    Ok(silent.into_values().collect())
}
