//! The start of masters after a recovery. One with the old registry must not start, and those with empty work
//! directories must join the recovered master instead of founding a cluster among themselves.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use libactor::{Install, Node, Pid, RequestOf, Stateless};
use registry::{ClusterId, disk};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::cluster_check::resolve;
use super::membership::{Bootstrap, Membership};
use super::staging;

/// Name of the actor that responds.
const ACTOR: &str = "cluster-id";
/// Time for another master to respond.
const TIMEOUT: Duration = Duration::from_secs(2);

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
pub async fn membership(node: &Node, flags: &Membership, work_dir: &Path) -> Membership {
    if !matches!(flags.bootstrap, Bootstrap::NewCluster(_)) || disk::directory(work_dir).exists() {
        return flags.clone();
    }
    let mut requests = JoinSet::new();
    for address in flags.other_masters() {
        requests.spawn_local(timeout(TIMEOUT, cluster_at(node.clone(), address)));
    }
    while let Some(response) = requests.join_next().await {
        if let Ok(Ok(Some(cluster))) = response
            && cluster.is_recovered()
        {
            tracing::info!(%cluster, "joining the recovered cluster; if 'meseta cluster master list' does not list this master, add it");
            return Membership { id: flags.id, bootstrap: Bootstrap::Join(flags.other_masters()) };
        }
    }
    flags.clone()
}

async fn cluster_at(node: Node, address: String) -> Option<ClusterId> {
    let request = RequestOf::<_, Option<ClusterId>>::from(ClusterIdRequest {});
    node.ask(&Pid::new(ACTOR, resolve(&address).await?), request, TIMEOUT).await.ok()?
}
