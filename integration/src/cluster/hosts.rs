//! The hosts of a cluster: the links between them, and the nodes of the pools that run on them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use libactor::Dialer;
use libactor::sync::lock;
use meseta_actors::in_process::{TaskNode, TestHosts};
use protocol::{ExecutorId, TaskId};
use tokio::net::TcpStream;
use tokio::sync::watch;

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
}

impl HostLinks {
    fn is_cut(&self, from: ClusterHost, to: SocketAddr) -> bool {
        self.hosts.get(&to).is_some_and(|to| self.cuts.contains(&[from, *to]))
    }
}

#[derive(Debug)]
struct HostedExecutor {
    host: ClusterHost,
    /// Present if the executor runs the task of a pool.
    node: Option<TaskNode>,
}

#[derive(Debug, Default)]
pub(super) struct ClusterHosts {
    links: watch::Sender<HostLinks>,
    /// The built-in executor has the ID of its task.
    executors: Mutex<BTreeMap<ExecutorId, HostedExecutor>>,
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
        self.links.borrow().cuts.iter().any(|link| link.contains(&host))
    }

    pub(super) fn restore(&self) {
        self.links.send_modify(|links| links.cuts.clear());
    }

    pub(super) fn add_executor(&self, host: ClusterHost, id: ExecutorId) {
        lock(&self.executors).insert(id, HostedExecutor { host, node: None });
    }

    pub(super) fn remove_executor(&self, id: &ExecutorId) {
        lock(&self.executors).remove(id);
    }

    pub(super) fn remove_executors_of(&self, host: ClusterHost) {
        lock(&self.executors).retain(|_, executor| executor.host != host);
    }
}

impl TestHosts for ClusterHosts {
    fn owner_network(&self) -> Arc<dyn Dialer> {
        self.dialer(ClusterHost::Owner)
    }

    fn task_network(&self, task: &TaskId) -> Option<Arc<dyn Dialer>> {
        lock(&self.executors).get(&ExecutorId::from(task.as_str())).map(|executor| self.dialer(executor.host))
    }

    fn adopt(&self, task: &TaskId, node: TaskNode) {
        if let Some(executor) = lock(&self.executors).get_mut(&ExecutorId::from(task.as_str())) {
            self.add_node(executor.host, node.address);
            executor.node = Some(node);
        }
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
        Box::pin(TcpStream::connect(address))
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
