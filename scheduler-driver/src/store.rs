//! The client of the masters' key-value store.

use std::time::Duration;

use libactor::{Node, RequestOf};
use protocol::store::{
    STORE, StoreEntry, StoreError, StorePage, StoreRequest, StoreResult, Transaction, WATCH_TIMEOUT,
};
use tokio::sync::{mpsc, oneshot};
use zookeeper::MasterSource;

use crate::leader::{LeaderLink, detect_leader};
use crate::limits::STORE_TIMEOUT;
use crate::security::LoginSource;
use crate::warnings::VisibleWarnings;
use crate::{Token, edge};

/// The replicated keys of a principal, in which a framework can keep its ID and its state. Needs no subscription.
///
/// Reads see every transaction that was committed before them. All methods fail with [`StoreError::Unavailable`] if no leader answers
/// within [`STORE_TIMEOUT`], or if the leader changes meanwhile.
///
/// ```no_run
/// # use scheduler_driver::{StateStore, protocol::store::{StoreError, Transaction}};
/// # async fn example() -> Result<(), StoreError> {
/// let store = StateStore::connect("localhost:5050", None).await?;
/// let version = store.get("owner").await?.map_or(0, |entry| entry.version);
/// store.commit(Transaction::default().if_version("owner", version).put("owner", "me")).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct StateStore {
    link: LeaderLink,
    /// Ends the thread of the node when the last clone is dropped. Absent on the node of the caller.
    _thread: Option<mpsc::Sender<()>>,
}

fn unavailable(reason: impl ToString) -> StoreError {
    StoreError::Unavailable(reason.to_string())
}

fn addresses(masters: &str) -> Result<MasterSource, StoreError> {
    masters.parse::<MasterSource>().map_err(|error| StoreError::Invalid(error.to_string()))
}

impl StateStore {
    /// Starts a client, which works on any runtime of tokio with timers. It has a thread and a node of its own until its
    /// last clone is dropped. Addresses, token and warnings are as for a driver.
    ///
    /// # Errors
    /// The addresses are invalid, or the node cannot listen.
    pub async fn connect(masters: &str, token: Option<Token>) -> Result<Self, StoreError> {
        Self::on_own_thread(masters.to_owned(), LoginSource { token, ..LoginSource::default() }).await
    }

    /// Ignores the user's saved logins, as the Java bindings do.
    #[doc(hidden)]
    pub async fn connect_without_contexts(masters: &str) -> Result<Self, StoreError> {
        Self::on_own_thread(
            masters.to_owned(),
            LoginSource { ignores_contexts: true, ..LoginSource::default() },
        )
        .await
    }

    async fn on_own_thread(masters: String, login: LoginSource) -> Result<Self, StoreError> {
        let (report, started) = oneshot::channel();
        let (thread, mut clones) = mpsc::channel(1);
        let serve = move || {
            let _warnings = VisibleWarnings::unless_logged();
            libactor::run(async {
                // An error means that the caller has given up, which also ends the wait below.
                drop(report.send(Self::on_own_node(&masters, login).await));
                clones.recv().await;
            });
        };
        std::thread::Builder::new().name("state-store".to_owned()).spawn(serve).map_err(unavailable)?;
        let store = started.await.map_err(|_| unavailable("the thread of the client has failed"))??;
        Ok(Self { _thread: Some(thread), ..store })
    }

    async fn on_own_node(masters: &str, login: LoginSource) -> Result<Self, StoreError> {
        let config = edge::node_config(None, &addresses(masters)?, login).await.map_err(unavailable)?;
        Self::on_node(&Node::bind(config).await.map_err(unavailable)?, masters)
    }

    /// Creates a client on an existing node. Call it on the node's thread.
    ///
    /// # Errors
    /// The addresses are invalid, or the node is shut down.
    pub fn on_node(node: &Node, masters: &str) -> Result<Self, StoreError> {
        let name = format!("detector-of-store-{:x}", driver::seed());
        let leader = detect_leader(node, name, addresses(masters)?).map_err(unavailable)?;
        Ok(Self::over(LeaderLink { node: node.clone(), leader }))
    }

    pub(crate) fn over(link: LeaderLink) -> Self {
        Self { link, _thread: None }
    }

    /// Returns the entry of a key, if it exists.
    pub async fn get(&self, key: &str) -> Result<Option<StoreEntry>, StoreError> {
        Ok(self.ask(StoreRequest::Get(key.to_owned()), STORE_TIMEOUT).await?.entries.pop())
    }

    /// Returns all entries whose keys start with a prefix. More than 2 MB are read in several steps: later entries can then be
    /// newer than the revision of the result, and a watch from that revision reports them.
    pub async fn list(&self, prefix: &str) -> StoreResult {
        let page = |after| self.ask(StoreRequest::List { prefix: prefix.to_owned(), after }, STORE_TIMEOUT);
        let mut all = page(String::new()).await?;
        while let (true, Some(last)) = (all.more, all.entries.last()) {
            let StorePage { entries, more, .. } = page(last.key.clone()).await?;
            all.entries.extend(entries);
            all.more = more;
        }
        Ok(all)
    }

    /// Waits until a key with this prefix has changed after a revision, or any key was removed. Returns the current revision.
    /// If more than 4,096 keys have the prefix, a change of any key ends the wait.
    pub async fn watch(&self, prefix: &str, revision: u64) -> Result<u64, StoreError> {
        loop {
            let request = StoreRequest::Watch { prefix: prefix.to_owned(), revision };
            let current = self.ask(request, WATCH_TIMEOUT + STORE_TIMEOUT).await?.revision;
            if current != revision {
                return Ok(current);
            }
        }
    }

    /// Commits a transaction. Returns the new version of the keys that it has written.
    ///
    /// # Errors
    /// After [`StoreError::Unavailable`], the transaction may still be committed. Other errors change nothing.
    pub async fn commit(&self, transaction: Transaction) -> Result<u64, StoreError> {
        transaction.validate()?;
        Ok(self.ask(StoreRequest::Write(transaction), STORE_TIMEOUT).await?.revision)
    }

    async fn ask(&self, request: StoreRequest, timeout: Duration) -> StoreResult {
        let request = RequestOf::<_, StoreResult>::from(request);
        self.link.ask(STORE, request, timeout).await.map_err(unavailable)?
    }
}
