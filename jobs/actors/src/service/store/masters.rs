//! The keys of a service in the masters' store. They always hold its coordination, and by default its state too.
//!
//! The keys of a team's services form one keyspace with the quota `--store_quota`. Handlers may fill 80 % of it, and
//! deletions 95 %, so the tasks can still coordinate. Requests take turns with those of other members, and each team
//! has a rate (`master/src/edge/store/actor_services.rs`). A request passes the scheduler, which checks the login,
//! but does not wait for its writes.
//!
//! | key | value |
//! |---|---|
//! | `control/location` | the store of the state |
//! | `control/layout` | the layout |
//! | `control/authority` | the certificate authority of the service, with its key |
//! | `control/program` | the last build that has read the whole state |
//! | `control/failure` | the reason why the last task could not start |
//! | `epoch/SHARD` | nothing; its version is the epoch |
//! | `operator/token` | the token with which operators read and change the stored actors through the tasks |
//!
//! Each task has a token of its job. That token can write the keys of its own service, read the layout and the
//! authority of the team's other services, and report the actors. Clients use their ordinary login. Whoever may read
//! the keys issues a certificate for itself with the service's authority, and tasks accept only those certificates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::jobs::JobId;
use api::{ApiError, ErrorCode};
use bytes::Bytes;
use client::{Client, ClientError};
use futures_util::FutureExt;
use libactor::codec::named;
use libactor::{Clock, Dialer, Random};
use protocol::actor_store::{
    AUTHORITY_KEY, ActorStoreOperation, ActorStoreRead, ActorStoreRequest, ActorStoreResponse, KeyRange,
    LAYOUT_KEY, LOCATION_KEY, RangePage, StorePriority,
};
use protocol::store::Transaction;
use serde::de::DeserializeOwned;
use tokio::time::{sleep, timeout};

use super::{StateStore, StoreFuture, StoreUse};
use crate::limits::START_TIMEOUT;
use crate::owner::blocking;
use crate::service::client::random;
use crate::service::core::layout::Layout;
use crate::service::core::{Commit, CommitOutcome, LayoutResponse, StoreFailure, VersionedLayout};
use crate::service::limits::STORE_TIMEOUT;
use crate::service::messages::OperatorToken;
use crate::service::records::{ClusterTime, Epoch, ShardId, encode_record};

/// The limit of the random pause that a throttled request adds. It doubles with each attempt.
const FIRST_SPREAD_MILLIS: u64 = 40;
const MAX_SPREAD_MILLIS: u64 = 1000;
/// The start of the keys whose versions are the epochs of the shards.
pub(super) const EPOCH_PREFIX: &str = "epoch/";

/// The key of the [`OperatorToken`]. The tasks of other services cannot read it. It lies outside of `control/`, because
/// the masters encrypt no value there except the authority.
pub(super) const OPERATOR_KEY: &str = "operator/token";
pub(crate) const FULL_STORE_ADVICE: &str = "delete actors, deploy with a shorter `.key_lifetime(..)` or with \
                                            `.postgres(..)`, or let an administrator raise the cluster's setting 'store_quota'";

pub(super) fn epoch_key(shard: ShardId) -> String {
    format!("{EPOCH_PREFIX}{:02x}", shard.0)
}

/// The pauses of a throttled request. All waiting requests learn the same time, so they must spread their attempts themselves.
struct ThrottledPauses {
    random: Random,
    spread_millis: u64,
}

impl ThrottledPauses {
    fn new(seed: u64) -> Self {
        Self { random: Random::new(seed), spread_millis: FIRST_SPREAD_MILLIS }
    }

    /// Returns the pause after the masters have announced room in this many milliseconds.
    fn after(&mut self, announced_millis: u64) -> Duration {
        let pause = Duration::from_millis(announced_millis) + self.random.delay(self.spread_millis);
        self.spread_millis = (2 * self.spread_millis).min(MAX_SPREAD_MILLIS);
        pause
    }
}

/// The result of a transaction.
#[derive(Debug)]
pub(crate) enum WriteOutcome {
    /// With the new version of the written keys.
    Committed(u64),
    /// With a key that has another version.
    Conflict(String),
    Full(String),
}

/// Everything that a client needs to call a service.
pub(crate) struct DirectoryRead {
    pub(crate) layout: VersionedLayout,
    /// Absent if the service has never run.
    pub(crate) authority: Option<String>,
    pub(crate) time: ClusterTime,
    /// Changes when the state moves, is deleted, or is restored from a backup.
    pub(crate) location_version: u64,
    /// Size of the keys of all services of the team.
    pub(crate) used_bytes: u64,
    /// Size up to which calls can fill the store.
    pub(crate) quota_bytes: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct MastersStore {
    client: Client,
    job: JobId,
    /// The links of a task's host, if the cluster runs inside this process.
    network: Option<Arc<dyn Dialer>>,
    /// Time for a request, with all its repetitions.
    time_limit: Duration,
}

fn unavailable(reason: impl std::fmt::Display) -> ClientError {
    ApiError::new(ErrorCode::Unavailable, reason).into()
}

pub(super) fn decode_or_default<T: DeserializeOwned + Default>(
    value: Option<&Bytes>,
) -> Result<T, ClientError> {
    let damaged =
        |error| ApiError::new(ErrorCode::Internal, format!("a record of the service is damaged: {error}"));
    Ok(value.map(|value| named::decode(value)).transpose().map_err(damaged)?.unwrap_or_default())
}

impl From<ClientError> for StoreFailure {
    fn from(error: ClientError) -> Self {
        Self(format!("the masters' store is not available: {error}"))
    }
}

impl MastersStore {
    pub(crate) fn new(client: Client, job: JobId, network: Option<Arc<dyn Dialer>>) -> Self {
        Self { client, job, network, time_limit: STORE_TIMEOUT }
    }

    /// Returns the store for a deployment or a new connection. Nothing repeats those, so their client must have the time to
    /// wait for a leader.
    pub(crate) fn patient(client: Client, job: JobId) -> Self {
        Self { client, job, network: None, time_limit: START_TIMEOUT + STORE_TIMEOUT }
    }

    pub(crate) fn job(&self) -> &JobId {
        &self.job
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    fn is_cut_off(&self) -> bool {
        let Some(network) = &self.network else { return false };
        let masters = self.client.masters();
        masters
            .iter()
            .flat_map(|master| master.parse())
            .all(|master| network.severed(master).now_or_never().is_some())
    }

    /// Sends a request, and repeats it while the team exceeds its rate.
    async fn request(
        &self,
        priority: StorePriority,
        operation: ActorStoreOperation,
    ) -> Result<ActorStoreResponse, ClientError> {
        let request = Arc::new(ActorStoreRequest { priority, operation });
        let admitted = async {
            let mut pauses = ThrottledPauses::new(Clock::real().now().as_nanos());
            while !self.is_cut_off() {
                let store = self.clone();
                let request = request.clone();
                match blocking(move || store.client.access_actor_store(&store.job, &request)).await? {
                    ActorStoreResponse::Throttled(millis) => sleep(pauses.after(millis)).await,
                    response => return Ok(response),
                }
            }
            Err(unavailable("the links to the masters are cut"))
        };
        timeout(self.time_limit, admitted)
            .await
            .map_err(|_| unavailable("the leading master is overloaded, or does not respond"))?
    }

    pub(super) async fn read(
        &self,
        priority: StorePriority,
        ranges: Vec<KeyRange>,
    ) -> Result<ActorStoreRead, ClientError> {
        match self.request(priority, ActorStoreOperation::Read(ranges)).await? {
            ActorStoreResponse::Read(read) => Ok(read),
            other => Err(unavailable(format!("it has answered a read with {other:?}"))),
        }
    }

    /// Reads single keys that coordinate the service.
    pub(crate) async fn read_keys(&self, keys: &[&str]) -> Result<ActorStoreRead, ClientError> {
        self.read(StorePriority::Control, keys.iter().map(|key| KeyRange::only((*key).to_owned())).collect())
            .await
    }

    pub(crate) async fn write(
        &self,
        priority: StorePriority,
        transaction: Transaction,
    ) -> Result<WriteOutcome, ClientError> {
        match self.request(priority, ActorStoreOperation::Write(transaction)).await? {
            ActorStoreResponse::Committed(version) => Ok(WriteOutcome::Committed(version)),
            ActorStoreResponse::Conflict(key) => Ok(WriteOutcome::Conflict(key)),
            ActorStoreResponse::Full(_) => Ok(WriteOutcome::Full(format!(
                "the actor services of the team have filled their part of the masters' store; {FULL_STORE_ADVICE}"
            ))),
            _ => Err(unavailable("it has answered a write with something else")),
        }
    }

    pub(crate) async fn read_directory(&self) -> Result<DirectoryRead, ClientError> {
        let read = self.read_keys(&[LAYOUT_KEY, AUTHORITY_KEY, LOCATION_KEY]).await?;
        Ok(DirectoryRead {
            layout: VersionedLayout {
                version: read.version(0),
                layout: decode_or_default::<Layout>(read.value(0))?,
            },
            authority: read.value(1).map(|pem| String::from_utf8_lossy(pem).into_owned()),
            time: ClusterTime(read.time_ms),
            location_version: read.version(2),
            used_bytes: read.used_bytes,
            quota_bytes: read.quota_bytes,
        })
    }

    pub(crate) async fn operator_token(&self) -> Result<Option<OperatorToken>, ClientError> {
        Ok(self.read_keys(&[OPERATOR_KEY]).await?.value(0).cloned().map(OperatorToken))
    }

    /// Returns the token for operators, and creates it if the service has none.
    pub(crate) async fn issue_operator_token(&self) -> Result<OperatorToken, crate::Error> {
        let read = self.read_keys(&[OPERATOR_KEY, LOCATION_KEY]).await?;
        if let Some(token) = read.value(0) {
            return Ok(OperatorToken(token.clone()));
        }
        let deleted = || crate::Error::Invalid(format!("the state of '{}' was deleted", self.job));
        let location_version = read.entry(1).ok_or_else(deleted)?.version;
        let new = Transaction::default()
            .if_version(LOCATION_KEY, location_version)
            .if_version(OPERATOR_KEY, 0)
            .put(OPERATOR_KEY, format!("{:016x}{:016x}", random()?, random()?));
        if let WriteOutcome::Full(reason) = self.write(StorePriority::Control, new).await? {
            return Err(unavailable(reason).into());
        }
        // After a conflict, this is the token of another operator.
        self.operator_token().await?.ok_or_else(deleted)
    }

    /// Replaces the layout, unless the state has moved or was deleted since the task has read its location.
    pub(crate) async fn write_layout(
        &self,
        new: VersionedLayout,
        location_version: u64,
    ) -> Result<LayoutResponse, StoreFailure> {
        let transaction = Transaction::default()
            .if_version(LOCATION_KEY, location_version)
            .if_version(LAYOUT_KEY, new.version)
            .put(LAYOUT_KEY, encode_record(&new.layout));
        match self.write(StorePriority::Control, transaction).await? {
            WriteOutcome::Committed(version) => {
                Ok(LayoutResponse::Written(VersionedLayout { version, ..new }))
            }
            WriteOutcome::Conflict(key) if key == LAYOUT_KEY => Ok(LayoutResponse::Conflict),
            WriteOutcome::Conflict(_) => Err(StoreFailure(RELOCATED.to_owned())),
            WriteOutcome::Full(reason) => Err(StoreFailure(reason)),
        }
    }
}

pub(crate) const RELOCATED: &str =
    "the state has moved to another store, was deleted, or was restored from a backup";

/// The state of a service in the masters' store.
#[derive(Debug)]
pub(super) struct MastersState {
    pub(super) masters: MastersStore,
    /// The version of [`LOCATION_KEY`] that has named this store. After a move of the state, no claim succeeds.
    pub(super) location_version: u64,
}

impl MastersState {
    async fn confirm(&self, epochs: BTreeMap<ShardId, Epoch>) -> Result<CommitOutcome, StoreFailure> {
        let ranges = epochs.keys().map(|shard| KeyRange::only(epoch_key(*shard))).collect();
        let read = self.masters.read(StorePriority::Ordinary, ranges).await?;
        let stale =
            epochs.iter().enumerate().filter(|(position, (_, epoch))| read.version(*position) != epoch.0);
        let stale: Vec<ShardId> = stale.map(|(_, (shard, _))| *shard).collect();
        Ok(if stale.is_empty() { CommitOutcome::Stored } else { CommitOutcome::Fenced(stale) })
    }
}

impl StateStore for MastersState {
    fn claim(&self, shards: Vec<ShardId>) -> StoreFuture<'_, BTreeMap<ShardId, Epoch>> {
        Box::pin(async move {
            let guarded = Transaction::default().if_version(LOCATION_KEY, self.location_version);
            let transaction =
                shards.iter().fold(guarded, |all, shard| all.put(epoch_key(*shard), Bytes::new()));
            match self.masters.write(StorePriority::Control, transaction).await? {
                WriteOutcome::Committed(version) => {
                    Ok(shards.into_iter().map(|shard| (shard, Epoch(version))).collect())
                }
                WriteOutcome::Conflict(_) => Err(StoreFailure(RELOCATED.to_owned())),
                WriteOutcome::Full(reason) => Err(StoreFailure(reason)),
            }
        })
    }

    fn read(&self, ranges: Vec<KeyRange>) -> StoreFuture<'_, Vec<RangePage>> {
        Box::pin(async { Ok(self.masters.read(StorePriority::Ordinary, ranges).await?.pages) })
    }

    fn commit(&self, Commit { epochs, writes, priority }: Commit) -> StoreFuture<'_, CommitOutcome> {
        Box::pin(async move {
            if writes.is_empty() {
                return self.confirm(epochs).await;
            }
            let expected = epochs.iter().map(|(shard, epoch)| (epoch_key(*shard), epoch.0)).collect();
            match self
                .masters
                .write(priority, Transaction { expected, writes: writes.into_iter().collect() })
                .await?
            {
                WriteOutcome::Committed(_) => Ok(CommitOutcome::Stored),
                WriteOutcome::Full(reason) => Ok(CommitOutcome::Full(reason)),
                // A conflict names only one key. No epoch returns, so the confirmation finds that shard and all others.
                WriteOutcome::Conflict(key) => match self.confirm(epochs).await? {
                    CommitOutcome::Fenced(shards) => Ok(CommitOutcome::Fenced(shards)),
                    _ => {
                        Err(StoreFailure(format!("the version of '{key}' has returned to an earlier value")))
                    }
                },
            }
        })
    }

    fn usage(&self) -> StoreFuture<'_, StoreUse> {
        Box::pin(async {
            let read = self.masters.read_keys(&[]).await?;
            Ok(StoreUse { used: read.used_bytes, quota: Some(read.quota_bytes) })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttled_requests_wait_for_room_and_spread_further_with_each_attempt() {
        let mut requests: Vec<_> = (0..200).map(ThrottledPauses::new).collect();
        for spread in [40, 80, 160, 320, 640, 1000, 1000] {
            let pauses: Vec<_> = requests.iter_mut().map(|pauses| pauses.after(7).as_millis()).collect();
            assert!(pauses.iter().all(|pause| (7..=7 + spread).contains(pause)), "{pauses:?}");
            let early = pauses.iter().filter(|pause| **pause < 7 + spread / 2).count();
            assert!((60..140).contains(&early), "{early} of 200 are in the first half of {spread} ms");
        }
    }

    #[test]
    fn token_of_operators_has_a_key_whose_value_the_masters_encrypt() {
        assert!(!OPERATOR_KEY.starts_with(protocol::actor_store::CONTROL_PREFIX));
    }
}
