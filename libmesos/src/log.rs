//! The class `Log`, in the masters' store. Each entry is a key. The head key has the first and the last position; a writer changes
//! it with every write and expects its own last version, so a new writer excludes the earlier one.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use jni::objects::JObject;
use jni::{Env, jni_sig, jni_str};
use libactor::sync::lock;
use protocol::store::{StoreError, Transaction};

use crate::java::{self, Exception, Throws};
use crate::retries::RetryingStore;
use crate::store::StoreFolder;

const LOG: &str = "__log";
const WRITER: &str = "__writer";
const READ_FAILED: &str = "org/apache/mesos/Log$OperationFailedException";
const WRITE_FAILED: &str = "org/apache/mesos/Log$WriterFailedException";
/// Maximum number of entries that one transaction removes.
const MAX_REMOVALS: i64 = 1000;

#[derive(Clone, Copy, Default)]
struct LogHead {
    beginning: i64,
    ending: i64,
    version: u64,
}

impl LogHead {
    async fn read(store: &RetryingStore, prefix: &str) -> Result<Self, StoreError> {
        let Some(entry) = store.get(prefix).await? else { return Ok(Self::default()) };
        let text = String::from_utf8_lossy(&entry.value);
        let positions =
            text.split_once(' ').and_then(|(first, last)| first.parse().ok().zip(last.parse().ok()));
        let (beginning, ending) =
            positions.ok_or_else(|| StoreError::Invalid(format!("'{prefix}' is not the head of a log")))?;
        Ok(Self { beginning, ending, version: entry.version })
    }

    async fn commit(
        self,
        store: &RetryingStore,
        prefix: &str,
        change: Transaction,
    ) -> Result<Self, StoreError> {
        let change = change
            .if_version(prefix, self.version)
            .put(prefix, format!("{} {}", self.beginning, self.ending));
        Ok(Self { version: store.commit(change).await?, ..self })
    }

    async fn truncate(mut self, store: &RetryingStore, prefix: &str, to: i64) -> Result<Self, StoreError> {
        let to = to.min(self.ending).max(self.beginning);
        loop {
            let removed = self.beginning..to.min(self.beginning + MAX_REMOVALS);
            self.beginning = removed.end;
            let change =
                removed.fold(Transaction::default(), |change, position| change.remove(key(prefix, position)));
            self = self.commit(store, prefix, change).await?;
            if self.beginning == to {
                return Ok(self);
            }
        }
    }
}

natives! { "Log";
    "initialize__ILjava_lang_String_2Ljava_util_Set_2"(env, this) -> () {
        java::attach(env, this, LOG, StoreFolder::open("", "log::".to_owned())?)
    }
    "initialize__ILjava_lang_String_2Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2"(
        env, this, _quorum: i32, _path: JObject<'j>, servers: JObject<'j>, _time: i64, _unit: JObject<'j>, znode: JObject<'j>
    ) -> () { open(env, this, &servers, &znode) }
    "initialize__ILjava_lang_String_2Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2Ljava_lang_String_2_3B"(
        env, this, _quorum: i32, _path: JObject<'j>, servers: JObject<'j>, _time: i64, _unit: JObject<'j>, znode: JObject<'j>
    ) -> () { open(env, this, &servers, &znode) }
    "finalize"(env, this) -> () { java::release(env, this, LOG) }
}

natives! { "Log_00024Reader";
    "initialize"(env, this, log: JObject<'j>) -> () { share(env, this, &log).map(drop) }
    "finalize"(env, this) -> () { java::release(env, this, LOG) }
    "beginning"(env, this) -> JObject<'j> { bound(env, this, Duration::MAX, |head| head.beginning) }
    "ending"(env, this) -> JObject<'j> { bound(env, this, Duration::MAX, |head| head.ending) }
    "catchup"(env, this, amount: i64, unit: JObject<'j>) -> JObject<'j> {
        let timeout = java::duration(env, amount, &unit)?;
        bound(env, this, timeout, |head| head.ending)
    }
    "read"(env, this, from: JObject<'j>, to: JObject<'j>, amount: i64, unit: JObject<'j>) -> JObject<'j> {
        let from = number(env, &from)?;
        let to = number(env, &to)?;
        let timeout = java::duration(env, amount, &unit)?;
        let folder = java::attached::<StoreFolder>(env, this, LOG)?;
        let entries = folder.start(async move |store, prefix| read(&store, &prefix, from, to).await)?;
        java::list(env, &entries.wait(timeout, READ_FAILED)?, |env, (number, data)| {
            let position = position(env, *number)?;
            let data = env.byte_array_from_slice(data)?;
            let signature = jni_sig!("(Lorg/apache/mesos/Log$Position;[B)V");
            java::new_object(env, "org/apache/mesos/Log$Entry", &signature, &[(&position).into(), (&data).into()])
        })
    }
}

natives! { "Log_00024Writer";
    "initialize"(env, this, log: JObject<'j>, amount: i64, unit: JObject<'j>, retries: i32) -> () {
        let folder = share(env, this, &log)?;
        let timeout = java::duration(env, amount, &unit)?;
        let take_over = async |store: RetryingStore, prefix: String| {
            LogHead::read(&store, &prefix).await?.commit(&store, &prefix, Transaction::default()).await
        };
        // As in Mesos, the first write reports a failed election.
        let head = (0..=retries).find_map(|_| folder.start(take_over).ok()?.wait(timeout, WRITE_FAILED).ok());
        java::attach(env, this, WRITER, Arc::new(Mutex::new(head)))
    }
    "finalize"(env, this) -> () { java::release(env, this, WRITER).and_then(|()| java::release(env, this, LOG)) }
    "append"(env, this, data: JObject<'j>, amount: i64, unit: JObject<'j>) -> JObject<'j> {
        let data = java::bytes(env, &data)?;
        let timeout = java::duration(env, amount, &unit)?;
        write(env, this, timeout, async move |head, store, prefix| {
            head.commit(&store, &prefix, Transaction::default().put(key(&prefix, head.ending), data)).await
        })
    }
    "truncate"(env, this, to: JObject<'j>, amount: i64, unit: JObject<'j>) -> JObject<'j> {
        let to = number(env, &to)?;
        let timeout = java::duration(env, amount, &unit)?;
        write(env, this, timeout, async move |head, store, prefix| head.truncate(&store, &prefix, to).await)
    }
}

fn key(prefix: &str, position: i64) -> String {
    format!("{prefix}{position:020}")
}

fn open(env: &mut Env<'_>, this: &JObject<'_>, servers: &JObject<'_>, znode: &JObject<'_>) -> Throws<()> {
    let folder = StoreFolder::of_znode(env, "log", servers, znode)?;
    java::attach(env, this, LOG, folder)
}

/// Gives a reader or a writer access to its log.
fn share(env: &mut Env<'_>, this: &JObject<'_>, log: &JObject<'_>) -> Throws<Arc<StoreFolder>> {
    let folder = java::attached::<StoreFolder>(env, log, LOG)?;
    java::attach(env, this, LOG, folder.clone())?;
    Ok(folder)
}

fn number(env: &mut Env<'_>, position: &JObject<'_>) -> Throws<i64> {
    Ok(env.get_field(position, jni_str!("value"), jni_sig!("J"))?.j()?)
}

fn position<'j>(env: &mut Env<'j>, number: i64) -> Throws<JObject<'j>> {
    java::new_object(env, "org/apache/mesos/Log$Position", &jni_sig!("(J)V"), &[number.into()])
}

fn bound<'j>(
    env: &mut Env<'j>,
    reader: &JObject<'_>,
    timeout: Duration,
    select: fn(LogHead) -> i64,
) -> Throws<JObject<'j>> {
    let head = java::attached::<StoreFolder>(env, reader, LOG)?
        .start(async |store, prefix| LogHead::read(&store, &prefix).await)?;
    position(env, select(head.wait(timeout, READ_FAILED)?))
}

async fn read(
    store: &RetryingStore,
    prefix: &str,
    from: i64,
    to: i64,
) -> Result<Vec<(i64, Bytes)>, StoreError> {
    let check = async || match LogHead::read(store, prefix).await? {
        head if head.beginning <= from && from <= to && to <= head.ending => Ok(()),
        head => Err(StoreError::Invalid(format!(
            "Bad read range: the log has the positions {} to {}",
            head.beginning, head.ending
        ))),
    };
    check().await?;
    let mut entries = Vec::new();
    for position in from..=to {
        entries.extend(store.get(&key(prefix, position)).await?.map(|entry| (position, entry.value)));
    }
    // A writer may have truncated the log meanwhile.
    check().await.map(|()| entries)
}

/// Runs a write at the next position. After a failure, whose effect is unknown, the writer accepts no further ones.
fn write<'j>(
    env: &mut Env<'j>,
    writer: &JObject<'_>,
    timeout: Duration,
    operation: impl AsyncFnOnce(LogHead, RetryingStore, String) -> Result<LogHead, StoreError> + Send + 'static,
) -> Throws<JObject<'j>> {
    let own = java::attached::<Mutex<Option<LogHead>>>(env, writer, WRITER)?;
    let mut own = lock(&own);
    let head = own
        .take()
        .ok_or_else(|| Exception(WRITE_FAILED, "this writer has failed; create another one".to_owned()))?;
    let next = LogHead { ending: head.ending + 1, ..head };
    let written = java::attached::<StoreFolder>(env, writer, LOG)?
        .start(async move |store, prefix| operation(next, store, prefix).await)?;
    position(env, own.insert(written.wait(timeout, WRITE_FAILED)?).ending)
}
