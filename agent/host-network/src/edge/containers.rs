//! The sockets inside each container: its name server, and the socket for its executor.
//!
//! Only the container can reach them, so the socket tells who asks, and no address can be forged.
//!
//! The host needs no free port 53. Queries run on a thread of their own. Names outside the cluster are forwarded from
//! the host's namespace, where a resolver on 127.0.0.53 is reachable.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use containerizer::network::cluster::{ClusterAttachment, DNS_LISTENER};
use dns_server::{DnsReply, DnsServer, DnsTransport, Responder};
use libactor::shell::ShellHandle;
use protocol::serving::{SERVING_SOCKET, Serving};
use protocol::{ContainerId, TeamName};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, UdpSocket, UnixListener};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::peers::feed;
use super::resolvers;
use crate::core::{Input, LocalContainer, NetworkView, ServingReport};
use crate::limits::{MAX_FORWARDS_OF_TEAM, REPORT_PAUSE};

/// Serves the attached containers.
pub(super) struct ContainerSockets {
    shell: ShellHandle<Input>,
    views: watch::Receiver<Arc<NetworkView>>,
    host_resolvers: watch::Receiver<Arc<[SocketAddr]>>,
    /// The thread for DNS, on which a flood of queries delays no announcement.
    dns_thread: Handle,
    forwards: BTreeMap<TeamName, Arc<Semaphore>>,
    /// The tasks that own the sockets of each container.
    served: BTreeMap<ContainerId, JoinSet<()>>,
}

fn describe(attachment: &ClusterAttachment) -> LocalContainer {
    let membership = attachment.membership.clone();
    LocalContainer { address: attachment.address, team: attachment.team.clone(), membership }
}

impl ContainerSockets {
    pub(super) fn new(
        shell: ShellHandle<Input>,
        views: watch::Receiver<Arc<NetworkView>>,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let dns_thread = runtime.handle().clone();
        std::thread::Builder::new()
            .name("dns".into())
            .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
        let host_resolvers = resolvers::follow_host();
        Ok(Self {
            shell,
            views,
            host_resolvers,
            dns_thread,
            forwards: BTreeMap::new(),
            served: BTreeMap::new(),
        })
    }

    /// Reports the containers to the machine, and serves exactly these. The next call retries those that fail.
    pub(super) async fn follow(&mut self, serial: u64, attachments: &[ClusterAttachment]) {
        let containers: BTreeMap<_, _> =
            attachments.iter().map(|one| (one.container_id.clone(), describe(one))).collect();
        self.served.retain(|id, tasks| containers.contains_key(id) && tasks.try_join_next().is_none());
        self.forwards.retain(|_, permits| Arc::strong_count(permits) > 1);
        // The machine must know a container before the reports of its executor.
        feed(&self.shell, Input::Attached { serial, containers }).await;
        for attachment in attachments {
            if !self.served.contains_key(&attachment.container_id)
                && let Err(error) = self.serve(attachment)
            {
                tracing::warn!(container_id = %attachment.container_id, %error, "cannot listen in a container");
            }
        }
    }

    fn serve(&mut self, attachment: &ClusterAttachment) -> io::Result<()> {
        let new_permits = || Arc::new(Semaphore::new(MAX_FORWARDS_OF_TEAM));
        let forwards = self.forwards.entry(attachment.team.clone()).or_insert_with(new_permits).clone();
        let responder = ContainerResponder(Arc::new(AskingContainer {
            container: describe(attachment),
            views: self.views.clone(),
            host_resolvers: self.host_resolvers.clone(),
            resolv_conf: attachment.namespace.with_file_name("resolv.conf"),
            has_own_resolvers: OnceLock::new(),
        }));
        let main_thread = Handle::current();
        let dns_thread = &self.dns_thread;
        let InnerSockets { udp, tcp, executor } =
            attachment.enter(|| InnerSockets::bind(&main_thread, dns_thread))?;
        let container_id = attachment.container_id.clone();
        let tasks = self.served.entry(container_id.clone()).or_default();
        tasks.spawn(read_reports(executor, container_id.clone(), self.shell.clone()));
        let answer = async move {
            let error = DnsServer { responder, forwards }.serve(udp, tcp).await;
            tracing::warn!(%container_id, %error, "cannot receive the DNS queries of a container");
        };
        tasks.spawn_on(answer, dns_thread);
        Ok(())
    }
}

struct InnerSockets {
    udp: UdpSocket,
    tcp: TcpListener,
    executor: UnixListener,
}

impl InnerSockets {
    /// Opens the sockets in the namespace of the calling thread, for the threads that will poll them.
    fn bind(main_thread: &Handle, dns_thread: &Handle) -> io::Result<Self> {
        Ok(Self {
            udp: dns_thread.block_on(UdpSocket::bind(DNS_LISTENER))?,
            tcp: dns_thread.block_on(TcpListener::bind(DNS_LISTENER))?,
            executor: main_thread.block_on(async { UnixListener::bind(SERVING_SOCKET) })?,
        })
    }
}

/// Reads one connection at a time. A task that connects in place of its executor can speak only about itself.
async fn read_reports(listener: UnixListener, container_id: ContainerId, shell: ShellHandle<Input>) {
    let input = |report| Input::Reported { container_id: container_id.clone(), report };
    let mut states = [0; 64];
    loop {
        match listener.accept().await {
            Ok((mut stream, _)) => {
                while let Ok(count @ 1..) = stream.read(&mut states).await {
                    let newest = Serving::from_byte(states[count - 1]).unwrap_or(Serving::NotReady);
                    feed(&shell, input(ServingReport::State(newest))).await;
                    sleep(REPORT_PAUSE).await;
                }
                feed(&shell, input(ServingReport::Ended)).await;
            }
            Err(error) => {
                tracing::warn!(%container_id, %error, "cannot accept the connection of an executor")
            }
        }
        sleep(REPORT_PAUSE).await;
    }
}

struct AskingContainer {
    container: LocalContainer,
    views: watch::Receiver<Arc<NetworkView>>,
    host_resolvers: watch::Receiver<Arc<[SocketAddr]>>,
    resolv_conf: PathBuf,
    /// Read at the first query, because the file is written after the container is attached.
    has_own_resolvers: OnceLock<bool>,
}

#[derive(Clone)]
struct ContainerResponder(Arc<AskingContainer>);

impl Responder for ContainerResponder {
    fn answer(&self, query: &[u8], transport: DnsTransport) -> Option<DnsReply> {
        let view = self.0.views.borrow().clone();
        view.answer(&self.0.container, query, transport)
    }

    fn resolvers(&self) -> Arc<[SocketAddr]> {
        let Self(asker) = self;
        // The names in queries could carry data out of the network.
        if asker.container.membership.is_internal {
            return Arc::default();
        }
        // After a failure, the container asks its further servers itself. From the host, a query for an address of the
        // user's choice would bypass the separation of teams.
        if *asker.has_own_resolvers.get_or_init(|| resolvers::read(&asker.resolv_conf).len() > 1) {
            return Arc::default();
        }
        asker.host_resolvers.borrow().clone()
    }
}
