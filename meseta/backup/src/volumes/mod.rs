//! The backups of volumes. The scheduler decides which are due, and the leading master copies them.
//!
//! | module | content |
//! |---|---|
//! | `source` | the export of a volume, and the job's command |
//! | `shelf` | the format and the paths of the files, in any storage |
//! | `masters`, `directory` | the storage of a cluster without a bucket |
//! | `audit` | checks which backups still exist, and copies them to new masters |
//! | `http` | serves the backups to their teams |
//!
//! The scheduler stores the results of backups in the claims. The master calls the agent in the name of the job's
//! submitter, so a backup can do nothing that this person could not do with `meseta exec` and an export. Once the
//! submitter has left, it calls as the principal `team:NAME`, which has the right `deploy` in that team and no
//! account of its own. `audit.rs` compares the claims with the storage, and copies backups to the masters that lack
//! them.

mod audit;
mod bridge;
mod directory;
mod http;
mod masters;
mod shelf;
mod source;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, OnceLock, Weak};

use api::backups::BackupKeyRequest;
use jobs::core::{BackupSeries, DueBackup};
use jobs::shell::JobsService;
use jobs::uploads::PeerList;
use libactor::sync::lock;
use libactor::{Node, SpawnError};
use protocol::TeamName;
use registry::replication::Leadership;

pub(crate) use http::openapi;
pub(crate) use shelf::{FOLDER, Shelf, ShelfUpload};

use crate::catalog::BackupName;
use crate::limits::{
    MAX_VOLUME_COPIES, ORPHAN_AGE, PRUNE_INTERVAL, RECENT_VOLUME_BACKUPS, VOLUME_CHECK_INTERVAL,
};
use crate::{BackupError, BackupRetention, Backups};
use audit::CopyBacklog;
use bridge::NodeBridge;
use directory::ShelfDirectory;
use masters::MasterShelves;
use shelf::{folder_of, team_folder_in};
use source::BackupSource;

/// The part of one master in the backups of volumes.
pub struct VolumeBackups {
    backups: Arc<Backups>,
    bridge: NodeBridge,
    members: Box<dyn PeerList>,
    scheduler: OnceLock<Weak<JobsService>>,
    /// The team of each request in progress.
    readers: Mutex<Vec<Weak<TeamName>>>,
    /// The folders of the teams whose backups some master lacks.
    incomplete: Mutex<BTreeMap<String, CopyBacklog>>,
}

fn unavailable(reason: &str) -> BackupError {
    BackupError::Unavailable(reason.to_owned())
}

fn name_in(path: &str) -> Option<BackupName> {
    BackupName::parse(path.rsplit_once('/')?.1)
}

/// Returns the backups to remove after a try. Those before `first_at` are all that is left of a former volume.
fn expired_after(
    outcome: &Result<BackupName, BackupError>,
    all: &BTreeSet<BackupName>,
    first_at: u64,
    retention: BackupRetention,
) -> Vec<BackupName> {
    let (own, former): (BTreeSet<BackupName>, _) = all.iter().partition(|name| name.created_at() >= first_at);
    let is_full =
        matches!(outcome, Err(BackupError::Copy(error)) if error.kind() == io::ErrorKind::StorageFull);
    let mut expired = Vec::new();
    if let Ok(written) = outcome {
        expired = BackupRetention { count: RECENT_VOLUME_BACKUPS, ..retention }.expired(&own, *written);
        expired.extend(former.iter().filter(|name| name.time < written.time - ORPHAN_AGE));
    } else if is_full {
        // A recent backup is worth more than a long history.
        let spare = own
            .iter()
            .rev()
            .skip(RECENT_VOLUME_BACKUPS)
            .chain(former.iter().rev().skip(RECENT_VOLUME_BACKUPS));
        expired.extend(spare.min());
    }
    expired
}

impl VolumeBackups {
    /// Prepares the backups. Call it on the node's thread.
    pub fn new(node: &Node, backups: Arc<Backups>, members: Box<dyn PeerList>) -> Arc<Self> {
        let bridge = NodeBridge::new(node);
        Arc::new(Self {
            backups,
            bridge,
            members,
            scheduler: OnceLock::new(),
            readers: Mutex::default(),
            incomplete: Mutex::default(),
        })
    }

    /// Starts to store copies for the leader, and to follow the schedule whenever this master leads.
    ///
    /// # Errors
    /// The node has such a service already.
    pub fn start(self: Arc<Self>, scheduler: &Arc<JobsService>) -> Result<(), SpawnError> {
        self.scheduler.get_or_init(|| Arc::downgrade(scheduler));
        let config = &self.backups.config;
        let directory =
            ShelfDirectory { root: config.directory.join(FOLDER), partial: format!("partial-{}", config.id) };
        masters::serve(&self.bridge.node, directory)?;
        libactor::task::spawn_local(self.clone().follow_schedule());
        libactor::task::spawn_local(self.clone().audit_repeatedly());
        libactor::task::spawn_local(async move {
            loop {
                self.bridge.node.clock().sleep(PRUNE_INTERVAL).await;
                if let Err(error) = self.remove_orphans().await {
                    tracing::warn!(%error, "cannot expire the backups of removed volumes");
                }
            }
        });
        Ok(())
    }

    fn active_scheduler(&self) -> Option<Arc<JobsService>> {
        let leads = *self.backups.master.leadership().borrow() == Leadership::Leading;
        self.scheduler.get().filter(|_| leads)?.upgrade()
    }

    /// Starts one backup at a time for each team. A team that needs none gets its missing copies.
    async fn follow_schedule(self: Arc<Self>) {
        let mut running: BTreeMap<String, tokio::task::JoinHandle<()>> = BTreeMap::new();
        loop {
            self.bridge.node.clock().sleep(VOLUME_CHECK_INTERVAL).await;
            let Some(scheduler) = self.active_scheduler() else { continue };
            running.retain(|_, task| !task.is_finished());
            for backup in scheduler.clone().due_backups().await {
                if running.len() < MAX_VOLUME_COPIES {
                    let slot = running.entry(team_folder_in(&folder_of(&backup.series)).to_owned());
                    slot.or_insert_with(|| {
                        libactor::task::spawn_local(self.clone().back_up(scheduler.clone(), backup))
                    });
                }
            }
            let due = audit::due_folders(&lock(&self.incomplete), self.bridge.node.clock().now());
            for folder in due {
                if running.len() < MAX_VOLUME_COPIES {
                    let start = || libactor::task::spawn_local(self.clone().replenish(folder.clone()));
                    running.entry(folder.clone()).or_insert_with(start);
                }
            }
        }
    }

    async fn back_up(self: Arc<Self>, scheduler: Arc<JobsService>, backup: DueBackup) {
        let volume_id = backup.address.volume_id.clone();
        let folder = folder_of(&backup.series);
        let outcome = self.write(backup.clone()).await;
        match &outcome {
            Ok(name) => tracing::info!(volume_id, %name, "volume backed up"),
            Err(error) => tracing::warn!(volume_id, %error, "backup of a volume failed"),
        }
        scheduler.record_backup(backup.clone(), outcome.as_ref().err().map(ToString::to_string)).await;
        let expire = async {
            let all = self.list(&backup.series).await?.into_keys().collect();
            let expired = expired_after(&outcome, &all, backup.first_at, self.backups.schedule().retention);
            for name in &expired {
                tracing::info!(volume_id, %name, "removing an old backup of a volume");
            }
            self.with_shelf(move |shelf| {
                expired.iter().try_for_each(|name| shelf.remove(&format!("{folder}/{name}")))
            })
            .await
        };
        if let Err(error) = expire.await {
            tracing::warn!(volume_id, %error, "cannot remove the old backups of a volume");
        }
        // A team whose backups are always due gets no other turn.
        let folder = team_folder_in(&folder_of(&backup.series)).to_owned();
        let not_before = lock(&self.incomplete).get(&folder).map(|backlog| backlog.not_before);
        if not_before.is_some_and(|time| self.bridge.node.clock().now() >= time) {
            self.replenish(folder).await;
        }
    }

    async fn write(&self, backup: DueBackup) -> Result<BackupName, BackupError> {
        let master = &self.backups.master;
        let keys = self.backups.keys(&BackupKeyRequest::default()).await?;
        let name = BackupName { time: self.backups.now(), cluster: self.backups.facts().await?.tag };
        let agent = master
            .snapshot()
            .await
            .and_then(|state| Some(state.agents.get(&backup.address.agent_id)?.pid.clone()));
        let agent = agent.ok_or_else(|| unavailable("the agent is not registered"))?;
        let container = match &backup.command {
            Some(command) => master.container_of(&command.framework_id, &command.task_id).await,
            None => None,
        };
        let path = format!("{}/{name}", folder_of(&backup.series));
        let started = self.bridge.node.clock().now();
        let leadership = master.leadership();
        let source =
            BackupSource { bridge: self.bridge.clone(), backup, agent, container, started, leadership };
        self.with_shelf(move |shelf| shelf::store(shelf, &path, &keys, |out| source.copy_to(out))).await?;
        Ok(name)
    }

    /// Returns the sizes of this cluster's backups of a volume.
    async fn list(&self, series: &BackupSeries) -> Result<BTreeMap<BackupName, u64>, BackupError> {
        let cluster = self.backups.facts().await?.tag;
        let folder = folder_of(series);
        let files = self.with_shelf(move |shelf| shelf.list(&folder)).await?;
        let named = files.into_iter().filter_map(|(path, size)| Some((name_in(&path)?, size)));
        Ok(named.filter(|(name, _)| name.cluster == cluster).collect())
    }

    async fn remove_orphans(&self) -> Result<(), BackupError> {
        let Some(scheduler) = self.active_scheduler() else { return Ok(()) };
        let Some(existing) = scheduler.backup_series().await else { return Ok(()) };
        let folders: BTreeSet<String> = existing.iter().map(folder_of).collect();
        let cluster = self.backups.facts().await?.tag;
        let oldest = self.backups.now() - ORPHAN_AGE;
        let is_expired = move |path: &&String| {
            path.rsplit_once('/').is_some_and(|(folder, _)| !folders.contains(folder))
                && name_in(path).is_some_and(|name| name.cluster == cluster && name.time < oldest)
        };
        self.with_shelf(|shelf| {
            shelf.list("")?.keys().filter(is_expired).try_for_each(|path| shelf.remove(path))
        })
        .await
    }

    /// Uses the bucket, or else the disks of the masters, on a new thread.
    async fn with_shelf<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Shelf) -> io::Result<T> + Send + 'static,
    ) -> Result<T, BackupError> {
        match self.backups.schedule().url.clone() {
            Some(url) => self.backups.on_thread(move |_| work(&url.open()?).map_err(BackupError::Copy)).await,
            None => self.with_masters(|masters| work(masters)).await,
        }
    }

    async fn with_masters<T: Send + 'static>(
        &self,
        work: impl FnOnce(&MasterShelves) -> io::Result<T> + Send + 'static,
    ) -> Result<T, BackupError> {
        let peers = self.members.peers().await.ok_or_else(|| unavailable("the masters are unknown"))?;
        let masters = MasterShelves::new(self.bridge.clone(), peers);
        self.backups.on_thread(move |_| work(&masters).map_err(BackupError::Copy)).await
    }
}
