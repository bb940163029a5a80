//! Keeps the keys of a master current, and completes rotations. Each step follows from the registry alone, so the next
//! leader continues where the previous one has stopped.

use std::sync::Arc;
use std::time::Duration;

use access::keyring::KeyError;
use access::master_keys::MasterKeys;
use protocol::UnixTime;
use registry::AccessChange;
use registry::replication::{MembersRequest, ReplicaResponse};

use super::GroupHandle;
use crate::edge::admin::current_keys::CurrentKeys;

/// Interval at which a master checks its certificate and its files.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// First pause between two attempts to finish a rotation. It doubles up to [`CHECK_INTERVAL`].
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// Number of secrets in one operation. Each takes up to 257 KiB there.
const SECRETS_PER_OPERATION: usize = 16;

/// Reason why a step of a rotation has failed.
#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error(transparent)]
    Keys(#[from] KeyError),
    #[error("{0}")]
    Rejected(String),
    #[error("another master leads")]
    NotLeading,
}

/// Applies the keys in the registry to this master, until it stops.
pub(super) async fn follow(master: GroupHandle, keys: Arc<MasterKeys>) {
    let mut access = master.access();
    let clock = master.node.clock();
    let expiry = master.node.metrics().gauge("keys/authority_expiry_timestamp_secs");
    let in_progress = master.node.metrics().gauge("keys/rotation_in_progress");
    loop {
        let now = clock.now();
        let state = access.borrow_and_update().clone();
        for error in [keys.restore_files(), keys.follow(&state)].into_iter().filter_map(Result::err) {
            tracing::error!(%error, "cannot update the keys of this master; trying again");
        }
        let keyring = keys.keyring();
        expiry.set(UnixTime(keyring.authority.expires().as_nanos()).as_secs_f64());
        in_progress.set(keyring.history.rotation.is_some().into());
        tokio::select! {
            changed = access.changed() => if changed.is_err() { return },
            () = clock.sleep(CHECK_INTERVAL) => {}
            () = clock.was_set(now) => {}
        }
    }
}

/// Completes rotations whenever this master leads, until it stops.
pub(super) async fn complete(master: GroupHandle, keys: Arc<MasterKeys>) {
    let mut access = master.access();
    let mut pause = MIN_PAUSE;
    // The last generation that needs no further step. The first one stands for no rotation at all.
    let mut settled = 0;
    while access.wait_for(|state| state.keys.generation != settled).await.is_ok() && master.leads().await {
        let generation = access.borrow().keys.generation;
        match advance(&master, &keys).await {
            Ok(true) => settled = generation,
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "cannot continue the rotation of keys; trying again"),
        }
        tokio::select! {
            _ = access.wait_for(|state| state.keys.generation != generation) => pause = MIN_PAUSE,
            () = master.node.clock().sleep(pause), if settled != generation => pause = (pause * 2).min(CHECK_INTERVAL),
        }
    }
}

/// Performs the next step of a rotation. Returns whether none is left.
async fn advance(master: &GroupHandle, keys: &MasterKeys) -> Result<bool, StepError> {
    let current = read(master, keys).await?;
    if current.keyring.history.rotation.is_none() {
        return Ok(true);
    }
    let outdated = current.scan_secrets().await.outdated;
    for names in outdated.chunks(SECRETS_PER_OPERATION) {
        commit(master, current.reseal(names)?).await?;
    }
    if !current.lagging_masters().await.is_empty() || master.node.security().unconfirmed_connections() > 0 {
        return Ok(false);
    }
    // A secret that was set at the start may have the old key, and still be on its way. An empty change waits for it.
    commit(master, current.reseal(&[])?).await?;
    if !read(master, keys).await?.scan_secrets().await.outdated.is_empty() {
        return Ok(false);
    }
    commit(master, current.change_to(current.keyring.finished())?).await?;
    tracing::info!("rotation of keys finished");
    Ok(true)
}

async fn read(master: &GroupHandle, keys: &MasterKeys) -> Result<CurrentKeys, StepError> {
    match master.request(MembersRequest::Registry).await {
        ReplicaResponse::Registry(registry) => Ok(CurrentKeys::new(keys, registry)?),
        _ => Err(StepError::NotLeading),
    }
}

async fn commit(master: &GroupHandle, change: AccessChange) -> Result<(), StepError> {
    match master.request(MembersRequest::ChangeAccess(change)).await {
        ReplicaResponse::Done => Ok(()),
        ReplicaResponse::Rejected(reason) => Err(StepError::Rejected(reason)),
        _ => Err(StepError::NotLeading),
    }
}
