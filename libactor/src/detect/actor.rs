//! The detector as an actor, and the edge that executes its outputs.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, UdpSocket};

use tokio::sync::watch;

use super::{Address, Detector, Input, Leader, LeaderAnnouncement, Lineage, Output, ResolveError, Watch};
use crate::shell::{self, Accept, Edge, ShellHandle};
use crate::{Me, Node, Pid, SpawnError, Time, entropy};

/// The knowledge that a detector passes on to its successors. A program can retain it across restarts.
#[derive(Clone, Debug, Default)]
pub struct GroupMemory {
    /// The value of [`Detector::lineage`].
    pub lineage: watch::Sender<Option<Lineage>>,
    /// The value of [`Detector::members`].
    pub members: watch::Sender<BTreeSet<Address>>,
    /// The value of [`Detector::is_leaderless`]. A successor does not rely on it.
    pub is_leaderless: watch::Sender<bool>,
}

/// Starts an actor called `name` that detects the leader of a group. It watches the actors called `actor_name`
/// on these nodes and on the members that they announce. It stops when all receivers are dropped, or with the
/// node.
///
/// # Errors
/// As [`Node::spawn`].
///
/// # Panics
/// If there are more than [`DETECT_ADDRESSES`](crate::limits::DETECT_ADDRESSES) nodes.
pub fn spawn(
    node: &Node,
    name: &str,
    actor_name: &str,
    nodes: Vec<Address>,
) -> Result<watch::Receiver<Option<Leader>>, SpawnError> {
    spawn_with_memory(node, name, actor_name, nodes, GroupMemory::default())
}

/// Starts a detector as [`spawn`] does. It starts with the values in `memory`, and publishes each change there.
///
/// # Errors
/// As [`Node::spawn`].
///
/// # Panics
/// As [`spawn`].
pub fn spawn_with_memory(
    node: &Node,
    name: &str,
    actor_name: &str,
    nodes: Vec<Address>,
    memory: GroupMemory,
) -> Result<watch::Receiver<Option<Leader>>, SpawnError> {
    let now = node.clock().now();
    // The seed only spreads retries: the time is good enough if there is no randomness.
    let seed = entropy().map_or(now.as_nanos(), |bits| bits as u64);
    let (sender, receiver) = watch::channel(None);
    let detector = Detector::new(actor_name, nodes, seed, now)
        .with_lineage(*memory.lineage.borrow())
        .with_members(&memory.members.borrow(), now);
    let edge = DetectorEdge { sender, memory, shell: None };
    shell::spawn(node, name, detector, edge, |install| {
        install.message::<LeaderAnnouncement>();
    })?;
    Ok(receiver)
}

struct DetectorEdge {
    sender: watch::Sender<Option<Leader>>,
    memory: GroupMemory,
    /// Set when the actor starts.
    shell: Option<ShellHandle<Input>>,
}

impl Edge<Detector> for DetectorEdge {
    fn started(&mut self, shell: &ShellHandle<Input>) {
        self.shell = Some(shell.clone());
        let sender = self.sender.clone();
        let me = shell.me().clone();
        me.node().clone().spawn_task(async move {
            tokio::select! {
                () = sender.closed() => me.stop(),
                () = me.entry.mailbox.closed() => {}
            }
        });
    }

    fn execute(&mut self, output: Output, me: &Me) {
        match output {
            Output::Watch { to } => {
                if let Err(error) = me.tell(&to, Watch) {
                    tracing::debug!(%to, %error, "cannot watch a node for the leader");
                }
            }
            Output::Link { pid } => me.link(&pid),
            Output::Unlink { pid } => me.unlink(&pid),
            Output::Resolve { index, address } => {
                let Some(shell) = self.shell.clone() else { return };
                me.node().spawn_task(async move {
                    let result = resolve(&address).await;
                    // An error means that the actor has stopped, so nobody needs the result.
                    let _ = shell.feed(Input::Resolved { index, result }).await;
                });
            }
            Output::Detected(leader) => {
                self.sender.send_replace(leader);
            }
        }
    }

    fn after(&mut self, detector: &Detector, _: Time) {
        let GroupMemory { lineage, members, is_leaderless } = &self.memory;
        if *is_leaderless.borrow() != detector.is_leaderless() {
            is_leaderless.send_replace(detector.is_leaderless());
        }
        if *lineage.borrow() != detector.lineage() {
            lineage.send_replace(detector.lineage());
        }
        if *members.borrow() != *detector.members() {
            members.send_replace(detector.members().clone());
        }
    }

    fn exited(&mut self, pid: Pid) -> Option<Input> {
        Some(Input::Exited { pid })
    }

    fn unresponsive(&mut self, pid: Pid) -> Option<Input> {
        Some(Input::Unresponsive { pid })
    }
}

impl Accept<LeaderAnnouncement, Detector> for DetectorEdge {
    fn input(&mut self, from: Pid, announcement: LeaderAnnouncement) -> Option<Input> {
        Some(Input::Announcement { from, announcement })
    }
}

/// Resolves the address of a node, IPv4 first.
///
/// # Errors
/// The reason why the host name cannot be resolved.
///
/// # Cancel safety
/// The future can be dropped at any time.
pub async fn resolve(address: &Address) -> Result<Vec<SocketAddr>, ResolveError> {
    if let Some(ip) = address.ip() {
        return Ok(vec![SocketAddr::new(ip, address.port)]);
    }
    let result = tokio::net::lookup_host((address.host.as_str(), address.port)).await;
    let mut addresses: Vec<SocketAddr> = result?.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.dedup();
    Ok(addresses)
}

/// Returns the address of this host from which it reaches one of these nodes: the address at which they can reach it. `None` if
/// there is no route.
///
/// # Cancel safety
/// The future can be dropped at any time.
pub async fn local_ip_towards(nodes: &[Address]) -> Option<IpAddr> {
    for node in nodes {
        for remote in resolve(node).await.unwrap_or_default() {
            // Connecting a UDP socket sends nothing: it only makes the kernel choose a route.
            let any: SocketAddr = if remote.is_ipv6() { ([0u16; 8], 0).into() } else { ([0u8; 4], 0).into() };
            let local = UdpSocket::bind(any).and_then(|socket| {
                socket.connect(remote)?;
                socket.local_addr()
            });
            if let Ok(local) = local {
                return Some(local.ip());
            }
        }
    }
    None
}
