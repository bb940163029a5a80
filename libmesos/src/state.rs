//! The package `state`: variables with versions, which are keys in the masters' store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jni::objects::JObject;
use jni::{Env, jni_sig, jni_str};
use protocol::store::{StoreEntry, StoreError, Transaction};

use crate::java::{self, Exception, Throws};
use crate::retries::RetryingStore;
use crate::store::{Promise, StoreFolder};

const STATE: &str = "__state";
const VARIABLE: &str = "__variable";
const FUTURE: &str = "future";

/// The value of a future.
#[derive(Clone)]
enum StateValue {
    /// Absent if somebody else has changed the variable.
    Variable(Option<StoreEntry>),
    Expunged(bool),
    Names(Vec<String>),
}

// The arguments after the node configure ZooKeeper or the local replica, and are not needed.
natives! { "state";
    "ZooKeeperState_initialize"(
        env, this, servers: JObject<'j>, _timeout: i64, _unit: JObject<'j>, znode: JObject<'j>
    ) -> () { open(env, this, &servers, &znode) }
    "LogState_initialize"(
        env, this, servers: JObject<'j>, _timeout: i64, _unit: JObject<'j>, znode: JObject<'j>
    ) -> () { open(env, this, &servers, &znode) }
    "LogState_finalize"(env, this) -> () { java::release(env, this, STATE) }
    "LevelDBState_initialize"(_env, _this) -> () {
        let advice = "there is no LevelDB; use ZooKeeperState, whose variables the masters store";
        Err(Exception("java/lang/UnsupportedOperationException", advice.to_owned()))
    }
}

natives! { "state_Variable";
    "finalize"(env, this) -> () { java::release(env, this, VARIABLE) }
    "value"(env, this) -> JObject<'j> {
        let entry = entry(env, this)?;
        Ok(env.byte_array_from_slice(&entry.value)?.into())
    }
    "mutate"(env, this, value: JObject<'j>) -> JObject<'j> {
        let changed = StoreEntry { value: java::bytes(env, &value)?, ..entry(env, this)? };
        variable(env, changed)
    }
}

natives! { "state_AbstractState";
    "finalize"(env, this) -> () { java::release(env, this, STATE) }
    "_1_1fetch"(env, this, name: JObject<'j>) -> i64 {
        let name = java::text(env, &name)?;
        start(env, this, async move |store, prefix| {
            let new = StoreEntry { key: prefix + &name, value: Bytes::new(), version: 0 };
            Ok(StateValue::Variable(store.get(&new.key).await?.or(Some(new))))
        })
    }
    "_1_1store"(env, this, variable: JObject<'j>) -> i64 {
        let entry = entry(env, &variable)?;
        start(env, this, async move |store, _| {
            let change = Transaction::default().put(&entry.key, entry.value.clone());
            let version = commit_if_unchanged(&store, &entry, change).await?;
            Ok(StateValue::Variable(version.map(|version| StoreEntry { version, ..entry })))
        })
    }
    "_1_1expunge"(env, this, variable: JObject<'j>) -> i64 {
        let entry = entry(env, &variable)?;
        start(env, this, async move |store, _| {
            let version = commit_if_unchanged(&store, &entry, Transaction::default().remove(&entry.key)).await?;
            Ok(StateValue::Expunged(version.is_some() && entry.version != 0))
        })
    }
    "_1_1names"(env, this) -> i64 {
        start(env, this, async |store, prefix| {
            let entries = store.list(&prefix).await?.entries;
            let names = entries.iter().filter_map(|entry| entry.key.strip_prefix(&prefix));
            Ok(StateValue::Names(names.map(Into::into).collect()))
        })
    }
}

macro_rules! futures {
    ($($class:literal),*) => {$(
        natives! { $class;
            "cancel"(_env, _this) -> u8 { Ok(0) }
            "isCancelled"(_env, _this) -> u8 { Ok(0) }
            "isDone"(env, this) -> u8 { Ok(java::attached::<Promise<StateValue>>(env, this, FUTURE)?.is_done().into()) }
            "finalize"(env, this) -> () { java::release(env, this, FUTURE) }
            "get__"(env, this) -> JObject<'j> {
                let promise = java::attached::<Promise<StateValue>>(env, this, FUTURE)?;
                get(env, &promise, Duration::MAX)
            }
            "get__JLjava_util_concurrent_TimeUnit_2"(env, this, amount: i64, unit: JObject<'j>) -> JObject<'j> {
                let timeout = java::duration(env, amount, &unit)?;
                let promise = java::attached::<Promise<StateValue>>(env, this, FUTURE)?;
                get(env, &promise, timeout)
            }
        }
    )*};
}

futures!(
    "state_AbstractState_00024FetchFuture",
    "state_AbstractState_00024StoreFuture",
    "state_AbstractState_00024ExpungeFuture",
    "state_AbstractState_00024NamesFuture"
);

/// Exports the methods with which older jars use the future of an operation. They pass its handle.
macro_rules! futures_by_handle {
    ($($operation:literal),*) => {$(
        natives! { concat!("state_AbstractState__1_1", $operation);
            "1cancel"(_env, _this, _future: i64) -> u8 { Ok(0) }
            "1is_1cancelled"(_env, _this, _future: i64) -> u8 { Ok(0) }
            "1is_1done"(_env, _this, future: i64) -> u8 { Ok(java::of_handle::<Promise<StateValue>>(future)?.is_done().into()) }
            "1finalize"(_env, _this, future: i64) -> () {
                java::release_handle(future);
                Ok(())
            }
            "1get"(env, _this, future: i64) -> JObject<'j> { get(env, &*java::of_handle(future)?, Duration::MAX) }
            "1get_1timeout"(env, _this, future: i64, amount: i64, unit: JObject<'j>) -> JObject<'j> {
                let timeout = java::duration(env, amount, &unit)?;
                get(env, &*java::of_handle(future)?, timeout)
            }
        }
    )*};
}

futures_by_handle!("fetch", "store", "expunge", "names");

fn open(env: &mut Env<'_>, this: &JObject<'_>, servers: &JObject<'_>, znode: &JObject<'_>) -> Throws<()> {
    let folder = StoreFolder::of_znode(env, "state", servers, znode)?;
    java::attach(env, this, STATE, folder)
}

fn start(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    operation: impl AsyncFnOnce(RetryingStore, String) -> Result<StateValue, StoreError> + Send + 'static,
) -> Throws<i64> {
    Ok(java::handle(java::attached::<StoreFolder>(env, this, STATE)?.start(operation)?))
}

async fn commit_if_unchanged(
    store: &RetryingStore,
    entry: &StoreEntry,
    change: Transaction,
) -> Result<Option<u64>, StoreError> {
    match store.commit(change.if_version(&entry.key, entry.version)).await {
        Err(StoreError::Conflict { .. }) => Ok(None),
        result => result.map(Some),
    }
}

fn entry(env: &mut Env<'_>, variable: &JObject<'_>) -> Throws<StoreEntry> {
    java::attached(env, variable, VARIABLE).map(Arc::unwrap_or_clone)
}

fn variable<'j>(env: &mut Env<'j>, entry: StoreEntry) -> Throws<JObject<'j>> {
    let variable = java::new_object(env, "org/apache/mesos/state/Variable", &jni_sig!("()V"), &[])?;
    java::attach(env, &variable, VARIABLE, Arc::new(entry))?;
    Ok(variable)
}

fn get<'j>(env: &mut Env<'j>, promise: &Promise<StateValue>, timeout: Duration) -> Throws<JObject<'j>> {
    match promise.wait(timeout, "java/util/concurrent/ExecutionException")? {
        StateValue::Variable(entry) => entry.map_or(Ok(JObject::null()), |entry| variable(env, entry)),
        StateValue::Expunged(expunged) => Ok(env
            .call_static_method(
                jni_str!("java/lang/Boolean"),
                jni_str!("valueOf"),
                jni_sig!("(Z)Ljava/lang/Boolean;"),
                &[expunged.into()],
            )?
            .l()?),
        StateValue::Names(names) => {
            let list = java::list(env, &names, |env, name| Ok(env.new_string(name)?.into()))?;
            Ok(env.call_method(list, jni_str!("iterator"), jni_sig!("()Ljava/util/Iterator;"), &[])?.l()?)
        }
    }
}
