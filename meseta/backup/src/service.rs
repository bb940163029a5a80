//! Writes the backups of one master: on a schedule, and on request.
//!
//! A master collects the parts in this order:
//!
//! 1. It reads the key files, then the registry behind Raft's read barrier, and then the key files again. If they
//!    have changed, it tries again later.
//! 2. It waits for the archivist of accounting, and copies the database. If that fails, the backup has no history,
//!    and records a warning.
//! 3. It writes a temporary file, reads it back, and renames it. Only then does it remove expired backups.
//!
//! Each master follows the schedule on its own, so the schedule needs no replicated state. Only the leader uploads.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use accounting::Accounting;
use api::backups::{BackupKeyRequest, BackupStatus, CreatedBackup, KEY_NOT_SAVED, StoredBackup};
use jiff::Timestamp;
use libactor::sync::lock;
use libactor::{Clock, Node, Time};
use master::GroupHandle;
use registry::replication::{Leadership, MembersRequest, ReplicaResponse};
use registry::{ADMINISTRATORS, MemberId, State, StoreWrite};

use crate::archive::FORMAT;
use crate::catalog::{self, BackupName, ClusterTag};
use crate::error::failed;
use crate::keys::{self, KeyUpdate};
use crate::limits::{CHECK_INTERVAL, FIRST_BACKUP_DELAY, MAX_ROUND_TIME, RESERVED_BYTES, RETRY_INTERVAL};
use crate::{Archive, BackupError, BackupKeys, BackupManifest, BackupRetention, BucketUrl, KEY_FILE};

/// Settings of the backups of a master.
#[derive(Clone, Debug)]
pub struct BackupConfig {
    /// ID of this master. Several masters may share `directory`.
    pub id: MemberId,
    /// Directory of the backups.
    pub directory: PathBuf,
    /// The master's directory with the authority and the other keys. It exists.
    pub security: PathBuf,
    /// May change at any time.
    pub schedule: tokio::sync::watch::Receiver<BackupSchedule>,
}

/// The settings of backups that all masters share.
#[derive(Clone, Debug)]
pub struct BackupSchedule {
    /// Time between two backups; zero turns the schedule off.
    pub interval: Duration,
    /// Applies to the directory and to the bucket.
    pub retention: BackupRetention,
    /// Folder to which the leader uploads its backups.
    pub url: Option<BucketUrl>,
}

/// The results of the work so far.
#[derive(Default)]
struct BackupProgress {
    newest: Option<BackupName>,
    /// The URL of the folder, and the last backup that was uploaded to it.
    uploaded: Option<(String, BackupName)>,
    /// The key files at the last backup, or at the start. A backup with other ones may have an outdated authority.
    security: Option<BTreeMap<String, Vec<u8>>>,
    /// Reason why the last round of the schedule has failed.
    failure: Option<String>,
    /// Description of the content that the last backup lacks.
    omission: Option<String>,
    /// The danger to the backups of volumes that this master has found as the leader.
    of_volumes: Option<String>,
}

impl BackupProgress {
    fn problem(&self) -> Option<String> {
        let own = self.failure.clone().or_else(|| self.omission.clone());
        own.into_iter().chain(self.of_volumes.clone()).reduce(|first, second| format!("{first}; {second}"))
    }
}

/// The facts of the registry that the schedule needs.
pub(crate) struct ClusterFacts {
    pub(crate) tag: ClusterTag,
    key_saved: bool,
    /// Whether a recovery is unconfirmed. It may be a rehearsal, which must not touch the bucket of the real cluster.
    is_on_hold: bool,
}

/// The backups of one master.
pub struct Backups {
    pub(crate) config: BackupConfig,
    clock: Clock,
    started: Time,
    pub(crate) master: GroupHandle,
    accounting: Arc<Accounting>,
    /// Held while a backup is written.
    writing: Arc<tokio::sync::Mutex<()>>,
    /// Held while the keys are read and changed, so that concurrent first backups agree on one key.
    changing_keys: tokio::sync::Mutex<()>,
    progress: Mutex<BackupProgress>,
}

impl Backups {
    /// Starts the schedule. Call it on the node's thread. A backup that fails does not stop the master.
    pub fn start(
        node: &Node,
        config: BackupConfig,
        master: GroupHandle,
        accounting: Arc<Accounting>,
    ) -> Arc<Self> {
        let clock = node.clock().clone();
        let started = clock.now();
        let backups = Arc::new(Self {
            config,
            clock,
            started,
            master,
            accounting,
            writing: Arc::default(),
            changing_keys: Default::default(),
            progress: Mutex::default(),
        });
        let schedule = backups.config.schedule.clone();
        node.metrics().pulled("backup/interval_secs", move || schedule.borrow().interval.as_secs_f64());
        // Computed for each request, so that the age also grows while a backup hangs.
        let weak = Arc::downgrade(&backups);
        node.metrics().pulled("backup/age_secs", move || {
            weak.upgrade().map_or(0.0, |backups| backups.age().as_secs_f64())
        });
        libactor::task::spawn_local(backups.clone().run(node.clone()));
        backups
    }

    async fn run(self: Arc<Self>, node: Node) {
        let healthy = node.metrics().gauge("backup/healthy");
        let key_saved = node.metrics().gauge("backup/key_saved");
        healthy.set(1.0);
        self.master.clone().caught_up().await;
        loop {
            let round = async {
                let facts = self.facts().await?;
                key_saved.set(f64::from(facts.key_saved));
                // The newest backup is uploaded even if no further one can be written.
                let written = self.write_if_due(facts.tag).await;
                if facts.is_on_hold { written } else { self.upload().await.and(written) }
            };
            let mut round = std::pin::pin!(round);
            let outcome = tokio::select! {
                outcome = &mut round => outcome,
                // A thread that waits for a file server cannot be interrupted, and another one would hang too.
                () = self.clock.sleep(MAX_ROUND_TIME) => {
                    let problem = "the backup is overdue; check whether its directory or its bucket hangs";
                    tracing::error!("{problem}");
                    lock(&self.progress).failure = Some(problem.to_owned());
                    healthy.set(0.0);
                    round.await
                }
            };
            let mut pause = CHECK_INTERVAL;
            match outcome {
                Ok(()) => lock(&self.progress).failure = None,
                // An election, or the leader has not created the key yet. The age reveals it if this lasts.
                Err(error @ (BackupError::NotLeading | BackupError::Unavailable(_))) => {
                    tracing::debug!(%error, "backup postponed")
                }
                Err(error) => {
                    tracing::error!(%error, "backup failed");
                    lock(&self.progress).failure = Some(error.to_string());
                    pause = RETRY_INTERVAL;
                }
            }
            healthy.set(f64::from(lock(&self.progress).problem().is_none()));
            if !self.schedule().interval.is_zero() {
                pause = pause.min(self.schedule().interval);
            }
            self.clock.sleep(pause).await;
        }
    }

    pub(crate) fn schedule(&self) -> BackupSchedule {
        self.config.schedule.borrow().clone()
    }

    pub(crate) fn set_volume_problem(&self, problem: Option<String>) {
        lock(&self.progress).of_volumes = problem;
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::UNIX_EPOCH + Duration::from_millis(self.clock.now().as_nanos() / 1_000_000)
    }

    /// Returns the time since the last backup, or since the start of the master if it has none.
    fn age(&self) -> Duration {
        match lock(&self.progress).newest {
            Some(newest) => self.now().duration_since(newest.time).try_into().unwrap_or_default(),
            None => self.clock.now().since(self.started),
        }
    }

    async fn write_if_due(self: &Arc<Self>, cluster: ClusterTag) -> Result<(), BackupError> {
        let all = self.on_thread(|backups| catalog::list(&backups.config.directory)).await?;
        // A backup with a wrong date in the future must not suspend the schedule.
        let newest = all.into_iter().rfind(|name| name.cluster == cluster && name.time <= self.now());
        lock(&self.progress).newest = newest;
        let security = self.security_files().await?;
        let has_new_keys = *lock(&self.progress).security.get_or_insert_with(|| security.clone()) != security;
        let interval = self.schedule().interval;
        let delay = if newest.is_some() { interval } else { interval.min(FIRST_BACKUP_DELAY) };
        if !interval.is_zero() && (has_new_keys || self.age() >= delay) {
            self.create().await?;
        }
        Ok(())
    }

    async fn upload(self: &Arc<Self>) -> Result<(), BackupError> {
        let newest = lock(&self.progress).newest;
        let Some((url, name)) = self.schedule().url.zip(newest) else { return Ok(()) };
        let copy = Some((url.to_string(), name));
        if lock(&self.progress).uploaded == copy || *self.master.leadership().borrow() != Leadership::Leading
        {
            return Ok(());
        }
        self.on_thread(move |backups| {
            url.upload(&backups.config.directory, name, backups.schedule().retention)
        })
        .await?;
        lock(&self.progress).uploaded = copy;
        tracing::info!(%name, "backup uploaded");
        Ok(())
    }

    /// Returns the registry with all that the cluster had committed before the call.
    async fn registry(&self) -> Result<Arc<State>, BackupError> {
        match self.master.request(MembersRequest::Registry).await {
            ReplicaResponse::Registry(state) => Ok(state),
            other => Err(unavailable(other)),
        }
    }

    pub(crate) async fn facts(&self) -> Result<ClusterFacts, BackupError> {
        let state = self.registry().await?;
        let cluster =
            state.cluster.ok_or_else(|| BackupError::Unavailable("the cluster is new".to_owned()))?;
        Ok(ClusterFacts {
            tag: cluster.into(),
            key_saved: keys::is_saved(&state),
            is_on_hold: state.recovery_hold().is_some(),
        })
    }

    pub(crate) async fn keys(&self, request: &BackupKeyRequest) -> Result<BackupKeys, BackupError> {
        let _exclusive = self.changing_keys.lock().await;
        let KeyUpdate { keys, transaction } = keys::update(&*self.registry().await?, request)?;
        if transaction.writes.is_empty() {
            return Ok(keys);
        }
        // A full store must not prevent backups.
        let write = StoreWrite { owner: ADMINISTRATORS.to_owned(), quota: u64::MAX, transaction };
        match self.master.request(MembersRequest::WriteStore(write)).await {
            ReplicaResponse::Written(Ok(_)) => Ok(keys),
            other => Err(unavailable(other)),
        }
    }

    pub(crate) async fn status(self: &Arc<Self>) -> Result<BackupStatus, BackupError> {
        let ClusterFacts { tag, key_saved, .. } = self.facts().await?;
        let list = move |backups: &Self| {
            let own =
                catalog::list(&backups.config.directory)?.into_iter().filter(|name| name.cluster == tag);
            // A file may have expired since it was listed.
            Ok(own.rev().filter_map(|name| backups.describe(name).ok()).collect())
        };
        let backups = self.on_thread(list).await?;
        Ok(BackupStatus {
            interval_secs: self.schedule().interval.as_secs(),
            directory: self.config.directory.display().to_string(),
            url: self.schedule().url.as_ref().map(ToString::to_string),
            key_saved,
            problem: lock(&self.progress).problem(),
            backups,
        })
    }

    /// Writes a backup into the directory, and removes expired ones.
    pub(crate) async fn create(self: &Arc<Self>) -> Result<CreatedBackup, BackupError> {
        let turn = self.writing.clone().lock_owned().await;
        let keys = self.keys(&BackupKeyRequest::default()).await?;
        let facts = self.facts().await?;
        let security = self.security_files().await?;
        let name = BackupName { time: self.now(), cluster: facts.tag };
        let state = self.registry().await?;
        if self.security_files().await? != security {
            return Err(BackupError::Unavailable("its keys are being replaced".to_owned()));
        }
        // Afterwards the database has every record that has left the outbox of that registry.
        let gap = self
            .accounting
            .refresh()
            .await
            .map(|problem| format!("the backup may lack accounting records: {problem}"));
        let manifest = BackupManifest {
            format: FORMAT,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            created_at: name.created_at(),
            history_bytes: 0,
            warnings: Vec::from_iter(gap),
        };
        let write = move |backups: &Self| {
            // The thread continues after its client has left, so it must hold the lock.
            let _turn = turn;
            backups.store(Archive { manifest, state, security }, &keys, name)
        };
        let mut created = self.on_thread(write).await?;
        if !facts.key_saved {
            created.warnings.push(KEY_NOT_SAVED.to_owned());
        }
        tracing::info!(%name, bytes = created.backup.bytes, "backup written");
        for warning in &created.warnings {
            tracing::warn!("{warning}");
        }
        Ok(created)
    }

    fn store(
        &self,
        mut archive: Archive,
        keys: &BackupKeys,
        name: BackupName,
    ) -> Result<CreatedBackup, BackupError> {
        let directory = &self.config.directory;
        fs::create_dir_all(directory).map_err(failed("create", directory))?;
        let key_file = self.config.security.join(KEY_FILE);
        libactor::security::write_private(&key_file, keys.file().text.as_bytes())
            .map_err(failed("write", &key_file))?;
        let path = directory.join(name.to_string());
        write_file(&mut archive, self.accounting.path(), keys, self.config.id, directory, &path)?;
        let warnings = archive.manifest.warnings;
        let mut progress = lock(&self.progress);
        progress.newest = Some(name);
        progress.security = Some(archive.security);
        progress.omission = warnings.last().cloned();
        drop(progress);
        for expired in self.schedule().retention.expired(&catalog::list(directory)?, name) {
            remove(&directory.join(expired.to_string()))?;
        }
        Ok(CreatedBackup { backup: self.describe(name)?, warnings })
    }

    async fn security_files(self: &Arc<Self>) -> Result<BTreeMap<String, Vec<u8>>, BackupError> {
        self.on_thread(|backups| read_security(&backups.config.security)).await
    }

    fn describe(&self, name: BackupName) -> Result<StoredBackup, BackupError> {
        let path = self.config.directory.join(name.to_string());
        let bytes = fs::metadata(&path).map_err(failed("read", &path))?.len();
        Ok(StoredBackup { name: name.to_string(), created_at: name.created_at(), bytes })
    }

    /// Runs blocking work on a new thread. Unlike a thread of the runtime, it does not delay the end of the process.
    pub(crate) async fn on_thread<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, BackupError> + Send + 'static,
    ) -> Result<T, BackupError> {
        let backups = self.clone();
        let (sender, result) = tokio::sync::oneshot::channel();
        let thread = std::thread::Builder::new().name("backup".to_owned()).spawn(move || {
            // An error means that the client has left.
            let _ = sender.send(work(&backups));
        });
        thread.map_err(BackupError::Thread)?;
        result.await.map_err(|error| BackupError::Thread(io::Error::other(error)))?
    }
}

/// Writes a backup with the history in `database` to a `path` in `directory`. The file appears after it is verified.
pub(crate) fn write_file(
    archive: &mut Archive,
    database: &Path,
    keys: &BackupKeys,
    writer: MemberId,
    directory: &Path,
    path: &Path,
) -> Result<(), BackupError> {
    let partial = directory.join(format!(".partial-{writer}"));
    remove(&partial)?;
    if let Err(error) = write_verified(archive, database, keys, directory, &partial) {
        return remove(&partial).and(Err(error));
    }
    fs::rename(&partial, path).map_err(failed("rename", &partial))?;
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(failed("sync", directory))
}

fn write_verified(
    archive: &mut Archive,
    database: &Path,
    keys: &BackupKeys,
    directory: &Path,
    path: &Path,
) -> Result<(), BackupError> {
    let registry_bytes = registry::codec::StateReader::size_of(&archive.state);
    require_space(directory, registry_bytes)?;
    let mut history: Box<dyn io::Read> = Box::new(io::empty());
    match copy_history(database, directory, registry_bytes) {
        Ok(copy) => {
            archive.manifest.history_bytes = copy.metadata().map_err(failed("copy", database))?.len();
            history = Box::new(copy);
        }
        // The registry is what a recovery cannot do without.
        Err(error) => {
            archive.manifest.warnings.push(format!("the backup has no accounting history: {error}"))
        }
    }
    let mut file = File::create_new(path).map_err(failed("create", path))?;
    archive
        .write(&mut history, keys, &mut file)
        .and_then(|()| file.sync_all())
        .map_err(failed("write", path))?;
    Archive::verify(&mut File::open(path).map_err(failed("open", path))?, keys)
}

/// Returns a copy of the accounting database, as a file without a name. It is not encrypted, so it stays in the
/// work directory.
fn copy_history(database: &Path, directory: &Path, registry_bytes: u64) -> Result<File, BackupError> {
    let path = database.with_extension("copy");
    remove(&path)?;
    let bytes = fs::metadata(database).map_err(failed("read", database))?.len();
    require_space(database, bytes)?;
    let copy = Accounting::copy_database(database, &path).and_then(|()| File::open(&path));
    remove(&path)?;
    require_space(directory, registry_bytes + bytes)?;
    copy.map_err(failed("copy", database))
}

pub(crate) fn read_security(security: &Path) -> Result<BTreeMap<String, Vec<u8>>, BackupError> {
    let mut files = BTreeMap::new();
    for name in catalog::file_names(security)? {
        if name != KEY_FILE && !name.ends_with(".new") {
            let path = security.join(&name);
            files.insert(name, fs::read(&path).map_err(failed("read", &path))?);
        }
    }
    Ok(files)
}

fn unavailable(response: ReplicaResponse) -> BackupError {
    match response {
        ReplicaResponse::Rejected(reason) => BackupError::Unavailable(reason),
        ReplicaResponse::Written(Err(error)) => BackupError::Unavailable(error.to_string()),
        _ => BackupError::NotLeading,
    }
}

/// Removes a file if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), BackupError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed("remove", path)(error)),
        _ => Ok(()),
    }
}

pub(crate) fn require_space(path: &Path, bytes: u64) -> Result<(), BackupError> {
    let disk = nix::sys::statvfs::statvfs(path).map_err(io::Error::from).map_err(failed("inspect", path))?;
    let free = disk.blocks_available().saturating_mul(disk.fragment_size());
    let needed = bytes + RESERVED_BYTES;
    if free < needed {
        return Err(BackupError::NoSpace {
            path: path.to_owned(),
            free_mb: free >> 20,
            needed_mb: needed >> 20,
        });
    }
    Ok(())
}
