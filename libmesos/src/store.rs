//! Access to the masters' key-value store from the threads of Java.

use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use jni::Env;
use jni::objects::JObject;
use libactor::sync::lock;
use protocol::store::StoreError;
use tokio::sync::mpsc;

use crate::java::{self, Exception, Throws, invalid};
use crate::retries::RetryingStore;

/// Maximum number of waiting operations. Further callers block.
const MAX_OPERATIONS: usize = 1024;

type StoreOperation =
    Box<dyn FnOnce(Result<RetryingStore, StoreError>) -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// The keys with one prefix. A thread executes the operations on them in order.
pub(crate) struct StoreFolder {
    prefix: String,
    operations: mpsc::Sender<StoreOperation>,
}

/// The result of an operation, once it exists.
pub(crate) struct Promise<T> {
    result: Mutex<Option<Result<T, StoreError>>>,
    done: Condvar,
}

impl StoreFolder {
    /// Opens the keys that take the place of a node of ZooKeeper.
    pub(crate) fn of_znode(
        env: &mut Env<'_>,
        kind: &str,
        servers: &JObject<'_>,
        znode: &JObject<'_>,
    ) -> Throws<Arc<Self>> {
        Self::open(&java::text(env, servers)?, format!("{kind}:{}:", java::text(env, znode)?))
    }

    pub(crate) fn open(servers: &str, prefix: String) -> Throws<Arc<Self>> {
        libactor::log_to_stderr();
        // A path after the servers is where the framework stores its data, not where the masters are listed.
        let servers = servers.split('/').next().unwrap_or_default();
        let masters = crate::masters::of_zookeeper(servers)?;
        let (operations, mut queue) = mpsc::channel::<StoreOperation>(MAX_OPERATIONS);
        let run = move || {
            libactor::run(async {
                let store = RetryingStore::connect(&masters).await;
                while let Some(operation) = queue.recv().await {
                    operation(store.clone()).await;
                }
            })
        };
        std::thread::Builder::new().name("mesos-store".to_owned()).spawn(run).map_err(invalid)?;
        Ok(Arc::new(Self { prefix, operations }))
    }

    /// Starts an operation, which gets the store and the prefix.
    pub(crate) fn start<T: Send + 'static>(
        &self,
        operation: impl AsyncFnOnce(RetryingStore, String) -> Result<T, StoreError> + Send + 'static,
    ) -> Throws<Arc<Promise<T>>> {
        let promise = Arc::new(Promise { result: Mutex::new(None), done: Condvar::new() });
        let kept = promise.clone();
        let prefix = self.prefix.clone();
        let queued: StoreOperation = Box::new(|store| {
            Box::pin(async move {
                let result = async { operation(store?, prefix).await }.await;
                *lock(&kept.result) = Some(result);
                kept.done.notify_all();
            })
        });
        self.operations.blocking_send(queued).map_err(|_| invalid("the thread of the store has exited"))?;
        Ok(promise)
    }
}

impl<T: Clone> Promise<T> {
    pub(crate) fn is_done(&self) -> bool {
        lock(&self.result).is_some()
    }

    /// Waits for the result. An error becomes an exception of the class `failure`.
    pub(crate) fn wait(&self, timeout: Duration, failure: &'static str) -> Throws<T> {
        let waited = self.done.wait_timeout_while(lock(&self.result), timeout, |result| result.is_none());
        match waited.unwrap_or_else(PoisonError::into_inner).0.clone() {
            Some(result) => result.map_err(|error| Exception(failure, error.to_string())),
            None => Err(Exception(
                "java/util/concurrent/TimeoutException",
                "the masters have not answered in time".to_owned(),
            )),
        }
    }
}
