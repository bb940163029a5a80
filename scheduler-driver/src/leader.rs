//! Detects the leading master, from a list of masters or from a `zk://` address.

use std::collections::BTreeSet;
use std::time::Duration;

use libactor::detect::{self, Leader};
use libactor::{AskError, Node, Pid, Request, SpawnError};
use protocol::messages::MASTERS;
use tokio::sync::watch;
use zookeeper::MasterSource;

use crate::limits::STORE_TIMEOUT;

/// Sends requests to whichever master leads.
#[derive(Clone, Debug)]
pub(crate) struct LeaderLink {
    pub(crate) node: Node,
    pub(crate) leader: watch::Receiver<Option<Leader>>,
}

/// The reason why the leader has not responded. It may still have handled the request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoResponse {
    #[error("no master leads")]
    NoLeader,
    #[error("the leader has changed")]
    LeaderChanged,
    #[error(transparent)]
    Ask(#[from] AskError),
}

impl LeaderLink {
    /// Asks an actor of the leader.
    pub(crate) async fn ask<M: Request>(
        &self,
        actor: &str,
        request: M,
        timeout: Duration,
    ) -> Result<M::Reply, NoResponse> {
        let mut leaders = self.leader.clone();
        let leader = tokio::select! {
            leader = leaders.wait_for(Option::is_some) => leader.ok().and_then(|leader| leader.clone()),
            () = self.node.clock().sleep(STORE_TIMEOUT) => None,
        };
        let to = Pid::new(actor, leader.as_ref().ok_or(NoResponse::NoLeader)?.pid.address());
        tokio::select! {
            response = self.node.ask(&to, request, timeout) => Ok(response?),
            _ = leaders.wait_for(|current| *current != leader) => Err(NoResponse::LeaderChanged),
        }
    }
}

/// Starts a detector that runs until all receivers are dropped. Call it on the node's thread.
pub(crate) fn detect_leader(
    node: &Node,
    name: String,
    source: MasterSource,
) -> Result<watch::Receiver<Option<Leader>>, SpawnError> {
    if let MasterSource::Listed(masters) = source {
        return detect::spawn(node, &name, MASTERS, masters);
    }
    let (sender, receiver) = watch::channel(None);
    let node = node.clone();
    libactor::task::spawn_local(async move {
        tokio::select! {
            () = sender.closed() => {}
            () = follow(&node, &name, &source, &sender) => {}
        }
    });
    Ok(receiver)
}

/// Reports each leader until the node shuts down. While there is none, other masters from the source get a new detector.
async fn follow(node: &Node, name: &str, source: &MasterSource, sender: &watch::Sender<Option<Leader>>) {
    let memory = detect::GroupMemory::default();
    let mut masters = source.current().await;
    for round in 1_u64.. {
        // The members of the previous masters may belong to another cluster.
        memory.members.send_modify(BTreeSet::clear);
        let name = format!("{name}({round})");
        let Ok(mut detector) =
            detect::spawn_with_memory(node, &name, MASTERS, masters.clone(), memory.clone())
        else {
            return;
        };
        masters = loop {
            let is_leaderless = sender.borrow().is_none();
            tokio::select! {
                changed = detector.changed() => if changed.is_err() { return },
                others = source.changed(&masters), if is_leaderless => break others,
            }
            sender.send_replace(detector.borrow_and_update().clone());
        };
    }
}
