//! The network without root, for `meseta local`.
//!
//! An ordinary user cannot change the host's network. So the agents of the process share a network namespace, the hub,
//! which takes the place of the host: it has the links, the routes and the rules. One slirp4netns connects the hub to the
//! real host. Both end with the process.
#![expect(clippy::disallowed_methods, reason = "the kernel and the agent control these paths")]

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::AsRawFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use libactor::sync::lock;
use linux::netlink::route;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrIn, sockopt};
use protocol::directory::PortTransport;
use protocol::wire::v1::NetworkInfo;
use serde::{Deserialize, Serialize};

use super::conflict::NetworkConflict;
use super::state::{HostNetwork, PublishedPort};
use crate::host::context::{During, StepError};
use crate::host::namespace::{in_namespace, on_own_thread};
use crate::network::slirp::{self, ForwardedPort, Slirp};
use crate::network::{NetworkSettings, PublishedAddresses};

/// The hub of this process.
static SHARED: Mutex<Option<RootlessHub>> = Mutex::new(None);
/// Runs from the first container on.
static UPLINK: Mutex<Option<Slirp>> = Mutex::new(None);

/// The namespace that replaces the host's network for agents without root. Their child processes can use it too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootlessHub {
    /// The file at which the namespace is mounted. A path in `/proc` would not do: other processes lose access to it as
    /// soon as any thread of this process acts as another user.
    namespace: PathBuf,
    /// Contains the socket of slirp4netns.
    directory: PathBuf,
}

impl RootlessHub {
    /// Returns the hub of this process. The first call creates it, and chooses the directory for its files.
    pub fn shared(directory: &Path) -> io::Result<Self> {
        let mut shared = lock(&SHARED);
        if let Some(hub) = &*shared {
            return Ok(hub.clone());
        }
        let mounts = directory.join("hub");
        linux::if_present(fs::remove_dir_all(&mounts))?;
        DirBuilder::new().recursive(true).mode(0o700).create(&mounts)?;
        // A network process of the previous cluster may still run, and must not mistake this hub for its own.
        let namespace = mounts.join(std::process::id().to_string());
        File::create(&namespace)?;
        on_own_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET)?;
            route::set_up("lo")?;
            Ok(mount(
                Some("/proc/thread-self/ns/net"),
                &namespace,
                None::<&str>,
                MsFlags::MS_BIND,
                None::<&str>,
            )?)
        })?;
        Ok(shared.insert(Self { namespace, directory: directory.to_owned() }).clone())
    }

    /// Unmounts the hub of this process, if it has one, so that its directory can be removed.
    pub fn unmount() -> io::Result<()> {
        let Some(hub) = lock(&SHARED).take() else { return Ok(()) };
        Ok(umount2(&hub.namespace, MntFlags::MNT_DETACH)?)
    }

    /// Runs work that would otherwise change the network of the host.
    pub(crate) fn enter<T: Send>(
        &self,
        work: impl FnOnce() -> Result<T, StepError> + Send,
    ) -> Result<T, StepError> {
        File::open(&self.namespace)
            .and_then(|namespace| in_namespace(&namespace, || Ok(work())))
            .during("cannot enter the network of the local cluster")?
    }

    /// Returns the file in which the agents of the hub lock their subnets.
    pub(super) fn subnet_locks(&self) -> PathBuf {
        self.directory.join("subnets.lock")
    }

    /// Starts slirp4netns, unless it runs.
    pub(crate) fn connect(&self, settings: &NetworkSettings) -> Result<(), StepError> {
        let mut uplink = lock(&UPLINK);
        if !uplink.as_mut().is_some_and(Slirp::is_running) {
            *uplink =
                Some(Slirp::start(settings, &self.directory, &self.namespace, &NetworkInfo::default())?);
        }
        Ok(())
    }

    /// Forwards the mapped ports of a container to the same ports of the hub.
    pub(crate) fn forward(&self, settings: &NetworkSettings, request: &NetworkInfo) -> Result<(), StepError> {
        request
            .port_mappings
            .iter()
            .try_for_each(|one| ForwardedPort::of(one, settings).add(&self.directory, one.host_port))
    }

    /// Frees the mapped ports of a container on the host.
    pub(crate) fn release(&self, settings: &NetworkSettings, request: &NetworkInfo) -> io::Result<()> {
        request
            .port_mappings
            .iter()
            .try_for_each(|one| ForwardedPort::of(one, settings).remove(&self.directory))
    }

    /// Forwards the service ports that have backends, and frees the others in `published`. All agents do the same.
    pub(super) fn publish(
        &self,
        network: &HostNetwork,
        published: &mut BTreeSet<ForwardedPort>,
    ) -> io::Result<Vec<NetworkConflict>> {
        let served = network.service_ports.iter().filter(|port| !port.targets.backends.is_empty());
        let wanted: BTreeSet<_> = served.map(|port| forwarded(port, network)).collect();
        // Without the lock, another agent could add a port between the listing and the change.
        let turn = File::create(self.directory.join("ports.lock"))?;
        turn.lock()?;
        for port in published.difference(&wanted) {
            port.remove(&self.directory)?;
        }
        *published = wanted;
        let existing = slirp::forwarded_ports(&self.directory)?;
        let mut conflicts = Vec::new();
        for port in &network.service_ports {
            let outer = forwarded(port, network);
            if existing.contains_key(&outer) {
                continue;
            }
            let outcome = if published.contains(&outer) {
                outer.add(&self.directory, outer.host_port)
            } else {
                // The conflict must be known when the first instance is ready, because users then get the address.
                try_bind(port, outer.host_addr)
                    .during(format_args!("cannot listen on port {}", outer.host_port))
            };
            if let Err(error) = outcome {
                conflicts.push(NetworkConflict::NotForwarded {
                    port: port.targets.port,
                    reason: error.to_string(),
                });
            }
        }
        Ok(conflicts)
    }
}

fn forwarded(port: &PublishedPort, network: &HostNetwork) -> ForwardedPort {
    let protocol = if port.targets.transport == PortTransport::Udp { "udp" } else { "tcp" };
    ForwardedPort {
        proto: protocol.to_owned(),
        host_addr: if port.is_loopback_only { Ipv4Addr::LOCALHOST } else { network.published_on.listen_ip() },
        host_port: port.targets.port.into(),
    }
}

/// Checks that a port of the host is available, without accepting a connection.
fn try_bind(port: &PublishedPort, ip: Ipv4Addr) -> io::Result<()> {
    let kind =
        if port.targets.transport == PortTransport::Udp { SockType::Datagram } else { SockType::Stream };
    let trial = socket::socket(AddressFamily::Inet, kind, SockFlag::SOCK_CLOEXEC, None)?;
    socket::setsockopt(&trial, sockopt::ReuseAddr, &true)?;
    let address = SocketAddrV4::new(ip, port.targets.port);
    Ok(socket::bind(trial.as_raw_fd(), &SockaddrIn::from(address))?)
}

/// Returns the network as it appears from within the hub.
pub(super) fn seen_from_hub(network: &HostNetwork) -> HostNetwork {
    let mut inside = HostNetwork { published_on: PublishedAddresses::All, ..network.clone() };
    for port in &mut inside.service_ports {
        port.is_loopback_only = false;
    }
    let backends = inside.team_ports.iter_mut().flat_map(|port| &mut port.targets.backends);
    for backend in backends.filter(|backend| backend.ip().is_loopback()) {
        *backend = SocketAddrV4::new(slirp::HOST_LOOPBACK, backend.port());
    }
    inside
}
