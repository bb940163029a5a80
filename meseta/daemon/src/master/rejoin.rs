//! The start of masters after a recovery. One with the old registry must not start, and those with empty work
//! directories must join the recovered master instead of founding a cluster among themselves.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use libactor::limits::{CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT};
use libactor::{Install, Node, Pid, RequestOf, Stateless};
use registry::{ClusterId, disk};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::cluster_check::resolve;
use super::inquiry::{Inquiry, NoAnswer};
use super::membership::{Bootstrap, Membership};
use super::staging;

/// Name of the actor that responds.
const ACTOR: &str = "cluster-id";
/// Time to resolve the name of another master, and again to connect to it.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for a running master to respond. It outlasts an attempt to connect, whose failure would end the next request early.
const RESPONSE_TIMEOUT: Duration = CONNECT_TIMEOUT.saturating_add(HANDSHAKE_TIMEOUT.saturating_mul(2));

/// Asks a master for the cluster in its work directory.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename = "meseta.master.ClusterIdRequest")]
pub(crate) struct ClusterIdRequest {}

/// Completes an interrupted recovery, and starts to report the cluster. That must precede the authority, for which
/// the empty masters wait.
///
/// # Errors
/// A recovery has replaced the cluster of this work directory, or the disk fails.
pub fn prepare(node: &Node, work_dir: &Path) -> Result<()> {
    staging::finish(work_dir)?;
    let directory = disk::directory(work_dir);
    if disk::successor(&directory)?.is_some() {
        bail!(
            "the cluster was recovered without this master, so its registry is outdated; to let it join again, run \
             'meseta cluster master repair --work_dir={} --from-peer=HOST:PORT'",
            work_dir.display()
        );
    }
    let install = |install: &mut Install<Stateless>| {
        install.request_with::<RequestOf<ClusterIdRequest, Option<ClusterId>>>(move |_, _, _, reply, _| {
            reply.send(disk::identity(&directory).and_then(|identity| identity.cluster));
        });
    };
    node.spawn_with(ACTOR, |_| Stateless, install)?;
    Ok(())
}

/// Returns the membership for the creation of the registry: `--peers` acts as `--join` if one of them has been recovered.
pub async fn membership(node: &Node, inquiry: &Inquiry, flags: &Membership, work_dir: &Path) -> Membership {
    if !matches!(flags.bootstrap, Bootstrap::NewCluster(_)) || disk::directory(work_dir).exists() {
        return flags.clone();
    }
    let Some(cluster) = recovered_cluster(node, inquiry, &flags.other_masters()).await else {
        return flags.clone();
    };
    tracing::info!(%cluster, "joining the recovered cluster; if 'meseta cluster master list' does not list this master, add it");
    Membership { id: flags.id, bootstrap: Bootstrap::Join(flags.other_masters()) }
}

/// Returns the cluster of a recovered master. Asks again for as long as a master is silent.
async fn recovered_cluster(node: &Node, inquiry: &Inquiry, masters: &[String]) -> Option<ClusterId> {
    loop {
        let mut requests = JoinSet::new();
        for master in masters {
            requests.spawn_local(cluster_at(node.clone(), inquiry.clone(), master.clone()));
        }
        let mut is_any_silent = false;
        while let Some(response) = requests.join_next().await {
            match response {
                Ok(Ok(Some(cluster))) if cluster.is_recovered() => return Some(cluster),
                Ok(Err(NoAnswer::Silent(_))) => is_any_silent = true,
                _ => {}
            }
        }
        if !is_any_silent {
            return None;
        }
    }
}

async fn cluster_at(node: Node, inquiry: Inquiry, master: String) -> Result<Option<ClusterId>, NoAnswer> {
    let address = timeout(SEARCH_TIMEOUT, resolve(&master)).await.ok().flatten();
    let request = RequestOf::<_, Option<ClusterId>>::from(ClusterIdRequest {});
    let send = async |address| node.ask(&Pid::new(ACTOR, address), request, RESPONSE_TIMEOUT).await;
    inquiry.ask(&master, address, SEARCH_TIMEOUT, send).await
}
