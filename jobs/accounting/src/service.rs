//! Runs the archivist on the node of a master, and exchanges records with the other masters.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use access::SharedPolicy;
use libactor::turns::Turns;
use libactor::{Install, Node, Pid, RequestOf, SpawnError, Stateless};
use protocol::UnixTime;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::archivist::{ArchiveError, Archivist, PeerDatabases, ReplicatedStore};
use crate::database::{Database, DatabaseError, RecordBatch};
use crate::limits::{
    ARCHIVE_INTERVAL, COPY_TIMEOUT, EXPIRY_INTERVAL, MAX_READERS, PROGRESS_TIMEOUT, REFRESH_WAIT,
};

/// The actor that serves the other masters.
const ACTOR: &str = "accounting";

/// The limits of the age and the size of the records.
#[derive(Clone, Copy, Debug)]
pub struct AccountingRetention {
    /// Time for which records are retained.
    pub history: Duration,
    /// Size above which the oldest records are removed early, in bytes.
    pub max_bytes: u64,
}

/// Settings of accounting.
#[derive(Clone, Debug)]
pub struct AccountingConfig {
    /// The file of the database.
    pub path: PathBuf,
    /// The limits of the database, which may change at any time.
    pub retention: watch::Receiver<AccountingRetention>,
    /// Permissions of HTTP clients.
    pub policy: SharedPolicy,
}

/// Asks for the records after a revision. Only masters may send a message with this name.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename = "meseta.master.CopyAccounting")]
pub(crate) struct CopyRequest {
    after: u64,
}

/// The result of the archivist's last round.
#[derive(Clone, Debug, Default)]
struct ArchiveStatus {
    /// Number of refreshes that clients had requested before the round started.
    refreshes: u64,
    problem: Option<String>,
}

/// The accounting of one master.
#[derive(Debug)]
pub struct Accounting {
    pub(crate) node: Node,
    pub(crate) config: AccountingConfig,
    pub(crate) readers: Turns<Option<String>>,
    refreshes: watch::Sender<u64>,
    status: watch::Sender<ArchiveStatus>,
}

impl Accounting {
    /// Starts to archive records. Call it on the node's thread. A database that fails does not stop the master.
    ///
    /// # Errors
    /// The node has accounting already, or is shut down.
    pub fn start(
        node: &Node,
        config: AccountingConfig,
        store: impl ReplicatedStore + 'static,
    ) -> Result<Arc<Self>, SpawnError> {
        let accounting = Arc::new(Self {
            node: node.clone(),
            config,
            readers: Turns::new(MAX_READERS, MAX_READERS),
            refreshes: watch::Sender::default(),
            status: watch::Sender::default(),
        });
        let server = accounting.clone();
        let install = |install: &mut Install<Stateless>| {
            install.request_with::<RequestOf<CopyRequest, Option<RecordBatch>>>(
                move |_, request, _, reply, _| {
                    let server = server.clone();
                    libactor::task::spawn_local(async move {
                        reply.send(server.serve_peer(request.message).await)
                    });
                },
            );
        };
        node.spawn_with(ACTOR, |_| Stateless, install)?;
        libactor::task::spawn_local(accounting.clone().run(store));
        Ok(accounting)
    }

    async fn run(self: Arc<Self>, store: impl ReplicatedStore) {
        let clock = self.node.clock();
        let healthy = self.node.metrics().gauge("accounting/healthy");
        let mut archivist =
            Archivist::new(self.config.path.clone(), self.config.retention.borrow().max_bytes);
        let mut requested = self.refreshes.subscribe();
        let mut next_round = clock.now();
        let mut next_expiry = clock.now() + EXPIRY_INTERVAL;
        loop {
            let refreshes = *requested.borrow_and_update();
            let now = UnixTime(clock.now().as_nanos()).as_secs_f64();
            let view = store.read().await;
            let retention = *self.config.retention.borrow();
            archivist.max_bytes = retention.max_bytes;
            let mut result = match &view {
                Ok(view) => archivist.archive(view, &self.node, now).await,
                Err(error) => Err(error.clone().into()),
            };
            if clock.now() >= next_expiry {
                next_expiry = clock.now() + EXPIRY_INTERVAL;
                let before = now - retention.history.as_secs_f64();
                let expired = archivist.with_database(move |database| database.expire(before)).await;
                result = result.and(expired.map_err(ArchiveError::from));
            }
            healthy.set(f64::from(result.is_ok()));
            self.publish(refreshes, result.err());
            if clock.now() >= next_round {
                if let Some(view) = view.as_ref().ok().filter(|view| view.leads)
                    && let Err(error) = archivist.empty_outbox(view, &self.node, &store).await
                {
                    tracing::info!(%error, "cannot remove archived records from the store; trying again");
                }
                next_round = clock.now() + ARCHIVE_INTERVAL;
            }
            drop(view);
            tokio::select! {
                _ = requested.changed() => {}
                () = clock.sleep_until(next_round) => {}
            }
        }
    }

    fn publish(&self, refreshes: u64, error: Option<ArchiveError>) {
        let problem = error.as_ref().map(ToString::to_string);
        let previous = self.status.send_replace(ArchiveStatus { refreshes, problem: problem.clone() });
        // The replica logs that no master leads.
        if previous.problem != problem
            && matches!(error, Some(ArchiveError::Database(_) | ArchiveError::Gap(_)))
        {
            tracing::error!(problem, "accounting is incomplete on this master");
        }
    }

    /// Waits until the database has all tasks that ended before the call. Otherwise returns the reason why it has not.
    pub async fn refresh(&self) -> Option<String> {
        self.refreshes.send_modify(|count| *count += 1);
        let wanted = *self.refreshes.borrow();
        let mut status = self.status.subscribe();
        tokio::select! {
            status = status.wait_for(|status| status.refreshes >= wanted) => {
                status.expect("the service must own the sender").problem.clone()
            }
            () = self.node.clock().sleep(REFRESH_WAIT) => Some("it is still catching up with the other masters".to_owned()),
        }
    }

    /// Returns the file of the database.
    pub fn path(&self) -> &Path {
        &self.config.path
    }

    /// Writes a consistent copy of a database, which may be in use, into a new or empty file. Blocks.
    ///
    /// # Errors
    /// The database cannot be read, or the copy cannot be written.
    pub fn copy_database(path: &Path, target: &Path) -> std::io::Result<()> {
        Database::copy(path, target).map_err(std::io::Error::other)
    }

    /// Reads a snapshot of the database on another thread.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Database) -> Result<T, DatabaseError> + Send + 'static,
    ) -> Result<T, DatabaseError> {
        let path = self.config.path.clone();
        tokio::task::spawn_blocking(move || work(&Database::read(&path)?))
            .await
            .map_err(std::io::Error::from)?
    }

    async fn serve_peer(&self, request: CopyRequest) -> Option<RecordBatch> {
        let batch = self.read(move |database| database.batch_after(request.after)).await;
        batch.inspect_err(|error| tracing::warn!(%error, "cannot read accounting.db for another master")).ok()
    }
}

async fn ask_peer(node: &Node, address: &str, after: u64, timeout: Duration) -> Option<RecordBatch> {
    for resolved in tokio::net::lookup_host(address).await.ok()? {
        let request = RequestOf::<_, Option<RecordBatch>>::from(CopyRequest { after });
        match node.ask(&Pid::new(ACTOR, resolved), request, timeout).await {
            Ok(batch) => return batch,
            Err(error) => tracing::debug!(address, %error, "no accounting records from another master"),
        }
    }
    None
}

impl PeerDatabases for Node {
    async fn progress(&self, address: &str) -> Option<u64> {
        Some(ask_peer(self, address, u64::MAX, PROGRESS_TIMEOUT).await?.coverage.complete)
    }

    async fn batch_after(&self, address: &str, revision: u64) -> Option<RecordBatch> {
        ask_peer(self, address, revision, COPY_TIMEOUT).await
    }
}
