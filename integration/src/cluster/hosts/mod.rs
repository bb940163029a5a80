//! The hosts of a cluster: the links between them, and their suspension.

#[cfg(feature = "jobs")]
mod actors;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use libactor::Dialer;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Sends a signal such as `STOP` to the processes of an agent, whose arguments or environment name its work directory.
///
/// # Errors
/// The processes cannot be listed, or the shell cannot be started.
#[doc(hidden)]
pub fn signal_host(work_dir: &Path, signal: &str) -> io::Result<()> {
    let names_directory = |file: PathBuf| {
        // The process may have ended, or belong to another user.
        let text = String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).into_owned();
        let mut settings = text.split('\0').filter_map(|setting| setting.split_once('='));
        settings.any(|(name, value)| {
            ["--work_dir", "MESOS_DIRECTORY", "MESOS_SANDBOX"].contains(&name)
                && Path::new(value).starts_with(work_dir)
        })
    };
    let is_of_host = |process: &std::fs::DirEntry| {
        ["environ", "cmdline"].iter().any(|file| names_directory(process.path().join(file)))
    };
    let processes =
        std::fs::read_dir("/proc")?.flatten().filter(is_of_host).map(|process| process.file_name());
    // The status only says whether one of them has ended meanwhile.
    Command::new("sh").args(["-c", r#"kill -s "$0" "$@""#, signal]).args(processes).output().map(drop)
}

/// One end of a link that a test can cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterHost {
    /// The master with this index.
    Master(usize),
    /// The agent with this index, together with the actors in its tasks.
    Agent(usize),
    /// The programs that own pools. They always reach the masters.
    Owner,
}

#[derive(Debug, Default)]
struct HostLinks {
    hosts: BTreeMap<SocketAddr, ClusterHost>,
    /// Each cut link in both directions.
    cuts: BTreeSet<[ClusterHost; 2]>,
    /// Their connections fall silent, but stay open.
    suspended: BTreeSet<ClusterHost>,
}

impl HostLinks {
    fn is_cut(&self, from: ClusterHost, to: SocketAddr) -> bool {
        self.hosts.get(&to).is_some_and(|to| self.cuts.contains(&[from, *to]))
    }

    /// Returns the agent of a link between an agent and a master.
    fn agent_of(&self, from: ClusterHost, to: SocketAddr) -> Option<ClusterHost> {
        match [from, *self.hosts.get(&to)?] {
            [agent @ ClusterHost::Agent(_), ClusterHost::Master(_)]
            | [ClusterHost::Master(_), agent @ ClusterHost::Agent(_)] => Some(agent),
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct ClusterHosts {
    links: watch::Sender<HostLinks>,
    #[cfg(feature = "jobs")]
    actors: actors::HostedActors,
}

impl ClusterHosts {
    pub(super) fn dialer(&self, host: ClusterHost) -> Arc<dyn Dialer> {
        Arc::new(HostDialer { host, links: self.links.clone() })
    }

    pub(super) fn add_node(&self, host: ClusterHost, address: SocketAddr) {
        self.links.send_modify(|links| links.hosts.extend([(address, host)]));
    }

    pub(super) fn cut(&self, one: ClusterHost, other: ClusterHost) {
        self.links.send_modify(|links| links.cuts.extend([[one, other], [other, one]]));
    }

    pub(super) fn has_cut(&self, host: ClusterHost) -> bool {
        self.is_suspended(host) || self.links.borrow().cuts.iter().any(|link| link.contains(&host))
    }

    pub(super) fn restore(&self) {
        self.links.send_modify(|links| links.cuts.clear());
    }

    fn is_suspended(&self, host: ClusterHost) -> bool {
        self.links.borrow().suspended.contains(&host)
    }

    pub(super) fn set_suspended(&self, host: ClusterHost, is_suspended: bool) {
        self.links.send_if_modified(|links| {
            if is_suspended { links.suspended.insert(host) } else { links.suspended.remove(&host) }
        });
        #[cfg(feature = "jobs")]
        self.set_actors_suspended(host, is_suspended);
    }

    /// Ends everything that the cluster knows about the tasks of a host.
    pub(super) fn stop(&self, host: ClusterHost) {
        #[cfg(feature = "jobs")]
        self.remove_executors_of(host);
        self.links.send_if_modified(|links| links.suspended.remove(&host));
    }
}

#[derive(Debug)]
struct HostDialer {
    host: ClusterHost,
    links: watch::Sender<HostLinks>,
}

impl Dialer for HostDialer {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<TcpStream>> {
        if self.links.borrow().is_cut(self.host, address) {
            return Box::pin(async { Err(io::ErrorKind::ConnectionReset.into()) });
        }
        let Some(agent) = self.links.borrow().agent_of(self.host, address) else {
            return Box::pin(TcpStream::connect(address));
        };
        Box::pin(connect_through_relay(address, agent, self.links.subscribe()))
    }

    fn severed(&self, address: SocketAddr) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut links = self.links.subscribe();
            links
                .wait_for(|links| links.is_cut(self.host, address))
                .await
                .expect("the dialer must own a sender");
        })
    }
}

/// Opens a connection that falls silent while an agent is suspended.
async fn connect_through_relay(
    address: SocketAddr,
    agent: ClusterHost,
    links: watch::Receiver<HostLinks>,
) -> io::Result<TcpStream> {
    let far = TcpStream::connect(address).await?.into_std()?;
    let listener = TcpListener::bind((far.local_addr()?.ip(), 0)).await?;
    let stream = TcpStream::connect(listener.local_addr()?).await?;
    let near = listener.accept().await?.0.into_std()?;
    far.set_nodelay(true)?;
    near.set_nodelay(true)?;
    // A task would end with the runtime of its node, and lose the last bytes that this node has sent.
    std::thread::Builder::new().name("relay".into()).spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        // Both nodes see any error as the end of their connection.
        runtime.block_on(relay(near, far, agent, links))
    })?;
    Ok(stream)
}

async fn relay(
    near: std::net::TcpStream,
    far: std::net::TcpStream,
    agent: ClusterHost,
    mut links: watch::Receiver<HostLinks>,
) -> io::Result<()> {
    let mut near = TcpStream::from_std(near)?;
    let mut far = TcpStream::from_std(far)?;
    let mut copying = std::pin::pin!(tokio::io::copy_bidirectional(&mut near, &mut far));
    loop {
        let is_suspended = links.borrow_and_update().suspended.contains(&agent);
        tokio::select! {
            biased;
            change = links.changed() => change.map_err(io::Error::other)?,
            result = &mut copying, if !is_suspended => return result.map(drop),
        }
    }
}
