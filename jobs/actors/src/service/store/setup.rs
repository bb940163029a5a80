//! The steps before a task joins its service: it finds the state, checks that it can read all of it, and moves it if necessary.
//!
//! A *build* is an executable together with the variables of its job and the types that it has selected.
//! Before the first task of a build opens its port, it decodes all states and stored messages, and refuses unknown
//! fields. It also encodes each value again, and refuses one that has lost elements, entries of a map, digits or a
//! sign (`conversion/`). The readiness check of the job thus keeps a bad version from replacing a good one. A task
//! that refuses the state exits with status 78. The scheduler then fails the update at once, and rolls it back
//! (`jobs/core/src/reconcile/rollout.rs`). `deploy` and `meseta rollback` wait for that decision. They only undo a
//! version that the scheduler leaves in place: the service has no ready version to return to, or its tasks fail with
//! another status. Old tasks continue to write, so each state and each stored message is decoded as strictly when it
//! is used. The layout records the generation that has served last. If that is the last checked build, it starts
//! again without a check, so its own messages cannot lock it out. Each checked build gets a higher *generation*.
//! Shards never move to a lower generation while a higher one runs, and an outdated task asks its callers to repeat
//! what it does not understand.
//!
//! When a deployment first names PostgreSQL, the state must move, and only tasks can read the address of the
//! database. While the layout has members, a new task therefore only reads the state, tries the database, and exits
//! with status 75. The deployment then stops the service, and submits it again. To move the state, a task claims all
//! shards, copies the keys into rows with a new ID, and names that ID as the location, unless another task has
//! claimed a shard meanwhile.

use std::sync::Arc;

use client::ClientError;
use libactor::Clock;
use libactor::codec::named;
use libactor::security::Authority;
use protocol::actor_store::{
    ACTOR_PREFIX, AUTHORITY_KEY, IN_MASTERS, IN_POSTGRES, KeyRange, LAYOUT_KEY, LOCATION_KEY, StorePriority,
};
use protocol::store::{StoreEntry, Transaction};
use serde::{Deserialize, Serialize};

use super::StateStore;
use super::masters::{MastersState, MastersStore, OPERATOR_KEY, WriteOutcome, decode_or_default};
use crate::ActorTypes;
use crate::notes::note;
use crate::service::core::StoreFailure;
use crate::service::core::layout::Layout;
use crate::service::dependencies::DependencyError;
use crate::service::limits::POLL_INTERVAL;
use crate::service::records::{ActorAddress, ActorRecord, MESSAGE_PREFIX, StoredMessage, encode_record};
use crate::service::task::{ServiceSettings, TaskEnvironment};
use crate::service::types::{DecodeError, StoredMessageError, ValueCheck};

/// The key of the [`VerifiedProgram`].
const PROGRAM_KEY: &str = "control/program";
const FIELD_ADVICE: &str = "a new field needs `#[serde(default)]`, a renamed one `#[serde(alias = \"..\")]`, and one that \
                            another version has stored must stay, with a type that holds its values";

/// The last program that has read the whole state. Its further tasks start at once.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct VerifiedProgram {
    build: String,
    generation: u64,
}

impl VerifiedProgram {
    /// Reports whether another build has served since the check. After a rollback, the older version continues to write.
    fn is_superseded_in(&self, layout: &Layout) -> bool {
        layout.serving_generation.is_some_and(|serving| serving != self.generation)
    }
}

/// A record or a message in the store that this version would lose, in whole or in part.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnreadableEntry {
    #[error(
        "the store has a record of {0}, and this version has no durable type of that name; if you have renamed the \
         type, add `.stored_as::<NewName>(\"{type_name}\")`; to remove it, first delete its actors with 'meseta job state \
         delete', and wait until their last calls are forgotten",
        type_name = .0.type_name
    )]
    RecordType(ActorAddress),
    #[error("this version cannot read the state of {0}: {1}; {FIELD_ADVICE}")]
    State(ActorAddress, DecodeError),
    #[error(
        "the message '{1}' waits in the store for {0}, and this version has no handler for it; keep the type and the \
         handler until all such posts and reminders are handled or cancelled"
    )]
    UnknownMessage(ActorAddress, String),
    #[error(
        "this version cannot read the message '{1}' that waits in the store for {0}: {2}; {FIELD_ADVICE}"
    )]
    Message(ActorAddress, String, DecodeError),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SetupError {
    /// This version of the service must not run.
    #[error("{0}")]
    Unsuitable(String),
    /// The same, because of what is stored.
    #[error(transparent)]
    Unreadable(#[from] Box<UnreadableEntry>),
    /// The database works, but the tasks that still run would interrupt the move.
    #[error("the service must stop before its state can move to PostgreSQL; deploy it again")]
    AwaitsStop,
    /// The masters do not respond.
    #[error(transparent)]
    Masters(#[from] ClientError),
    /// The store of the state does not respond.
    #[error(transparent)]
    Store(#[from] StoreFailure),
    #[error(transparent)]
    Dependency(#[from] DependencyError),
    /// Another task was faster.
    #[error("another task is preparing the store")]
    Overtaken,
}

/// The result of the steps.
pub(crate) struct StoreSetup {
    pub(crate) state: Arc<dyn StateStore>,
    pub(crate) location_version: u64,
    pub(crate) generation: u64,
    pub(crate) authority: String,
}

/// Performs the steps. It waits while the masters are away, because a restarted task would have to wait for them too.
pub(crate) async fn prepare(
    masters: &MastersStore,
    types: &ActorTypes,
    task: &TaskEnvironment,
) -> Result<StoreSetup, SetupError> {
    let mut is_noted = false;
    loop {
        match prepare_once(masters, types, task).await {
            Err(SetupError::Overtaken) => {}
            Err(SetupError::Masters(error))
                if !error.is_denied() && error.code() != api::ErrorCode::InvalidRequest =>
            {
                if !std::mem::replace(&mut is_noted, true) {
                    note(format_args!("waiting for the masters: {error}"));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            result => return result,
        }
    }
}

fn new_authority() -> Result<String, SetupError> {
    let authority =
        Authority::create(Clock::real().now()).map_err(|error| SetupError::Unsuitable(error.to_string()))?;
    Ok(authority.to_pem())
}

/// Replaces the authority of a stopped service, which locks out all who have only read the earlier one. Its next task checks
/// the state again, unless the last checked build was also the last one to serve.
pub(crate) async fn reset_stopped_service(
    masters: &MastersStore,
    location_version: u64,
) -> Result<(), SetupError> {
    let read = masters.read_keys(&[PROGRAM_KEY, LAYOUT_KEY]).await?;
    let mut verified: VerifiedProgram = decode_or_default(read.value(0))?;
    if verified.is_superseded_in(&decode_or_default(read.value(1))?) {
        verified.build.clear();
    }
    let reset = Transaction::default()
        .if_version(LOCATION_KEY, location_version)
        .put(AUTHORITY_KEY, new_authority()?)
        .put(PROGRAM_KEY, encode_record(&verified))
        .remove(OPERATOR_KEY)
        .remove(LAYOUT_KEY);
    write_control(masters, reset).await
}

fn build_of(settings: &ServiceSettings, types: &ActorTypes) -> String {
    format!(
        "{} {:016x} {:016x}",
        settings.build,
        settings.variables_hash,
        protocol::stable_hash(&types.describe_keyed())
    )
}

async fn prepare_once(
    masters: &MastersStore,
    types: &ActorTypes,
    task: &TaskEnvironment,
) -> Result<StoreSetup, SetupError> {
    let postgres = task.postgres.as_deref();
    let read = masters.read_keys(&[LOCATION_KEY, PROGRAM_KEY, AUTHORITY_KEY, LAYOUT_KEY]).await?;
    let Some(location) = read.value(0) else {
        let new = Transaction::default().if_version(LOCATION_KEY, 0).put(LOCATION_KEY, IN_MASTERS);
        write_control(masters, new.put(AUTHORITY_KEY, new_authority()?)).await?;
        return Err(SetupError::Overtaken);
    };
    let location = String::from_utf8_lossy(location);
    let location_version = read.version(0);
    let in_masters = MastersState { masters: masters.clone(), location_version };
    let external = match (location.strip_prefix(IN_POSTGRES), postgres) {
        (Some(id), Some(url)) => Some(external::open(url, id, &in_masters).await?),
        (Some(_), None) => {
            return Err(SetupError::Unsuitable(
                "the state is in PostgreSQL; deploy with `.postgres(..)`".to_owned(),
            ));
        }
        (None, _) if location == IN_MASTERS => None,
        (None, _) => {
            let reason = format!(
                "a deletion of the state is unfinished; repeat 'meseta job delete-state {}'",
                masters.job()
            );
            return Err(SetupError::Unsuitable(reason));
        }
    };
    let mut verified: VerifiedProgram = decode_or_default(read.value(1))?;
    let layout: Layout = decode_or_default(read.value(3))?;
    let build = build_of(&task.settings, types);
    let is_new_build = verified.build != build;
    let destination = postgres.filter(|_| external.is_none());
    // A move stops the service, so all that can fail is tried while the service still runs.
    let destination_after_stop = destination.filter(|_| !layout.members.is_empty());
    if is_new_build || verified.is_superseded_in(&layout) || destination_after_stop.is_some() {
        verify(external.as_deref().unwrap_or(&in_masters), types).await?;
    }
    if let Some(url) = destination_after_stop {
        external::try_database(url, &in_masters).await?;
        return Err(SetupError::AwaitsStop);
    }
    if is_new_build {
        verified = VerifiedProgram { build, generation: verified.generation.saturating_add(1) };
        let unchanged = Transaction::default().if_version(PROGRAM_KEY, read.version(1));
        write_control(masters, unchanged.put(PROGRAM_KEY, encode_record(&verified))).await?;
    }
    if let Some(url) = destination {
        // Several moves would interrupt one another.
        if task.index == 0 {
            external::move_state(url, &in_masters).await?;
        } else {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        return Err(SetupError::Overtaken);
    }
    Ok(StoreSetup {
        state: external.unwrap_or_else(|| Arc::new(in_masters)),
        location_version,
        generation: verified.generation,
        authority: read.value(2).map(|pem| String::from_utf8_lossy(pem).into_owned()).unwrap_or_default(),
    })
}

async fn write_control(masters: &MastersStore, transaction: Transaction) -> Result<(), SetupError> {
    match masters.write(StorePriority::Control, transaction).await? {
        WriteOutcome::Committed(_) => Ok(()),
        WriteOutcome::Conflict(_) => Err(SetupError::Overtaken),
        WriteOutcome::Full(reason) => Err(SetupError::Unsuitable(reason)),
    }
}

/// Reads the keys with a prefix, one page at a time.
struct KeyCursor<'a> {
    store: &'a dyn StateStore,
    rest: Option<KeyRange>,
}

impl<'a> KeyCursor<'a> {
    fn new(store: &'a dyn StateStore, prefix: &str) -> Self {
        Self { store, rest: Some(KeyRange::with_prefix(prefix)) }
    }

    async fn next(&mut self) -> Result<Option<Vec<StoreEntry>>, StoreFailure> {
        let Some(range) = self.rest.take() else { return Ok(None) };
        let page = self.store.read(vec![range.clone()]).await?.pop().unwrap_or_default();
        self.rest = range.after(&page);
        Ok(Some(page.entries).filter(|entries| !entries.is_empty()))
    }
}

async fn verify(store: &dyn StateStore, types: &ActorTypes) -> Result<(), SetupError> {
    for prefix in [ACTOR_PREFIX, MESSAGE_PREFIX] {
        let mut cursor = KeyCursor::new(store, prefix);
        while let Some(entries) = cursor.next().await? {
            for entry in entries {
                match ActorAddress::from_store_key(&entry.key) {
                    Some(actor) => verify_actor(actor, &entry.value, types),
                    None => verify_message(&entry.value, types),
                }
                .map_err(Box::new)?;
            }
        }
    }
    Ok(())
}

/// A damaged record is no fault of this version, and only an error for its own actor.
fn verify_actor(actor: ActorAddress, record: &[u8], types: &ActorTypes) -> Result<(), UnreadableEntry> {
    let Some(codec) = types.keyed(&actor.type_name).and_then(|known| known.codec) else {
        return Err(UnreadableEntry::RecordType(actor));
    };
    let Some(state) = named::decode::<ActorRecord>(record).ok().and_then(|record| record.state) else {
        return Ok(());
    };
    (codec.verify)(&state, ValueCheck::Conversion).map_err(|reason| UnreadableEntry::State(actor, reason))
}

/// The owner of its shard reports a damaged message.
fn verify_message(stored: &[u8], types: &ActorTypes) -> Result<(), UnreadableEntry> {
    let Ok(stored) = named::decode::<StoredMessage>(stored) else { return Ok(()) };
    let Some(message) = stored.message() else { return Ok(()) };
    let receiver = types.keyed(&stored.to.type_name).ok_or(StoredMessageError::Unknown);
    receiver.and_then(|receiver| (receiver.verify_message)(message, ValueCheck::Conversion)).map_err(
        |error| match error {
            StoredMessageError::Unknown => {
                UnreadableEntry::UnknownMessage(stored.to.clone(), message.name.clone())
            }
            StoredMessageError::Unreadable(reason) => {
                UnreadableEntry::Message(stored.to.clone(), message.name.clone(), reason)
            }
        },
    )
}

#[cfg(feature = "postgres")]
mod external {
    use std::collections::BTreeMap;

    use super::super::masters::{EPOCH_PREFIX, epoch_key};
    use super::super::postgres::{DatabaseAddressError, PostgresState};
    use super::*;
    use crate::service::client::random;
    use crate::service::core::{Commit, CommitOutcome};
    use crate::service::records::{KEY_PAGE_PREFIX, SHARD_PREFIX, ShardId};

    impl From<DatabaseAddressError> for SetupError {
        fn from(error: DatabaseAddressError) -> Self {
            Self::Unsuitable(error.to_string())
        }
    }

    /// Returns a new ID for the rows of a service.
    fn new_id(old: &MastersState) -> Result<String, SetupError> {
        let attempt = random().map_err(|error| SetupError::Unsuitable(error.to_string()))?;
        Ok(format!("{}-{attempt:016x}", old.masters.job().base()))
    }

    /// Checks that a move could create its rows.
    pub(super) async fn try_database(url: &str, old: &MastersState) -> Result<(), SetupError> {
        let state = PostgresState::new(url, new_id(old)?)?;
        let tried = async {
            state.create().await?;
            state.remove().await
        };
        tried.await.map_err(|failure| SetupError::Unsuitable(failure.0))
    }

    /// Also removes the copy that a move has left in the masters' store.
    pub(super) async fn open(
        url: &str,
        id: &str,
        old: &MastersState,
    ) -> Result<Arc<dyn StateStore>, SetupError> {
        let state = PostgresState::new(url, id.to_owned())?;
        if !state.exists().await? {
            return Err(SetupError::Unsuitable(format!(
                "this database lacks the state, whose rows have the service '{id}'; use the earlier database, or copy the \
                 tables meseta_state and meseta_shards from it"
            )));
        }
        for prefix in [ACTOR_PREFIX, KEY_PAGE_PREFIX, MESSAGE_PREFIX, SHARD_PREFIX, EPOCH_PREFIX] {
            let mut cursor = KeyCursor::new(old, prefix);
            while let Some(entries) = cursor.next().await? {
                let unchanged = Transaction::default().if_version(LOCATION_KEY, old.location_version);
                write_control(
                    &old.masters,
                    entries.into_iter().fold(unchanged, |all, entry| all.remove(entry.key)),
                )
                .await?;
            }
        }
        Ok(Arc::new(state))
    }

    /// Copies the state into new rows, and then names those as its location, unless a task has claimed a shard meanwhile.
    pub(super) async fn move_state(url: &str, old: &MastersState) -> Result<(), SetupError> {
        let id = new_id(old)?;
        let new = PostgresState::new(url, id.clone())?;
        new.create().await?;
        let switch = match copy(old, &new).await {
            Ok(unchanged) => unchanged.put(LOCATION_KEY, format!("{IN_POSTGRES}{id}")),
            Err(error) => return new.remove().await.map_err(SetupError::from).and(Err(error)),
        };
        // A task never repeats a request, so a conflict shows that the switch has no effect. Other errors do not.
        let result = write_control(&old.masters, switch).await;
        if let Err(SetupError::Overtaken) = result {
            new.remove().await?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        result
    }

    /// Returns a transaction that succeeds only while the copy is complete.
    async fn copy(old: &MastersState, new: &PostgresState) -> Result<Transaction, SetupError> {
        let fences = old.claim(ShardId::all().collect()).await?;
        for prefix in [ACTOR_PREFIX, KEY_PAGE_PREFIX, MESSAGE_PREFIX, SHARD_PREFIX] {
            let mut cursor = KeyCursor::new(old, prefix);
            while let Some(entries) = cursor.next().await? {
                let writes = entries.into_iter().map(|entry| (entry.key, Some(entry.value))).collect();
                let commit = Commit { epochs: BTreeMap::new(), writes, priority: StorePriority::Ordinary };
                if let CommitOutcome::Full(reason) = new.commit(commit).await? {
                    return Err(SetupError::Unsuitable(reason));
                }
            }
        }
        let mut switch = Transaction::default().if_version(LOCATION_KEY, old.location_version);
        for (shard, epoch) in fences {
            switch = switch.if_version(epoch_key(shard), epoch.0);
        }
        Ok(switch)
    }
}

#[cfg(not(feature = "postgres"))]
mod external {
    use super::*;

    fn unsupported() -> SetupError {
        SetupError::Unsuitable("build the program with the feature \"postgres\" of meseta-actors".to_owned())
    }

    pub(super) async fn open(_: &str, _: &str, _: &MastersState) -> Result<Arc<dyn StateStore>, SetupError> {
        Err(unsupported())
    }

    pub(super) async fn try_database(_: &str, _: &MastersState) -> Result<(), SetupError> {
        Err(unsupported())
    }

    pub(super) async fn move_state(_: &str, _: &MastersState) -> Result<(), SetupError> {
        Err(unsupported())
    }
}
