//! Keeps the keys of a master current, and completes rotations. Each step follows from the registry alone, so the next
//! leader continues where the previous one has stopped.

use std::sync::Arc;
use std::time::Duration;

use access::keyring::KeyError;
use access::master_keys::MasterKeys;
use protocol::UnixTime;
use registry::replication::{Leadership, MembersRequest, ReplicaResponse};
use registry::{AccessChange, StoreReseal};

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
    // A secret or a record that was set at the start may have the old key, and still be on its way. An empty change waits for it.
    commit(master, current.reseal(&[])?).await?;
    let latest = read(master, keys).await?;
    if !latest.scan_secrets().await.outdated.is_empty() {
        return Ok(false);
    }
    reseal_records(master, &latest).await?;
    commit(master, current.change_to(current.keyring.finished())?).await?;
    tracing::info!("rotation of keys finished");
    Ok(true)
}

/// Seals the private records that no leader has sealed, at the start of each term of this master. They date from before
/// an upgrade, or from a time when the cluster was open.
pub(super) async fn adopt_records(master: GroupHandle, keys: Arc<MasterKeys>) {
    while master.leads().await {
        let adopt = async || reseal_records(&master, &read(&master, &keys).await?).await;
        match adopt().await {
            Ok(()) => {
                if master.leadership().wait_for(|standing| *standing != Leadership::Leading).await.is_err() {
                    return;
                }
                continue;
            }
            Err(StepError::NotLeading) => {}
            Err(error) => tracing::warn!(%error, "cannot seal the private records; trying again"),
        }
        master.node.clock().sleep(CHECK_INTERVAL).await;
    }
}

/// Seals the outdated private records with the newest key. One that changes meanwhile stays as its writer has sealed it.
async fn reseal_records(master: &GroupHandle, current: &CurrentKeys) -> Result<(), StepError> {
    for owner in current.registry.store.keys() {
        let mut records = current.registry.private_records(owner, "");
        while let Some(last) = records.last() {
            let next = current.registry.private_records(owner, &last.key);
            let entries = current.reseal_records(std::mem::replace(&mut records, next))?;
            if !entries.is_empty() {
                request(master, MembersRequest::ResealStore(StoreReseal { owner: owner.clone(), entries }))
                    .await?;
            }
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

async fn read(master: &GroupHandle, keys: &MasterKeys) -> Result<CurrentKeys, StepError> {
    match master.request(MembersRequest::Registry).await {
        ReplicaResponse::Registry(registry) => Ok(CurrentKeys::new(keys, registry)?),
        _ => Err(StepError::NotLeading),
    }
}

async fn commit(master: &GroupHandle, change: AccessChange) -> Result<(), StepError> {
    request(master, MembersRequest::ChangeAccess(change)).await
}

async fn request(master: &GroupHandle, request: MembersRequest) -> Result<(), StepError> {
    match master.request(request).await {
        ReplicaResponse::Done => Ok(()),
        ReplicaResponse::Rejected(reason) => Err(StepError::Rejected(reason)),
        _ => Err(StepError::NotLeading),
    }
}
