//! The keys of actor services. The services of a team share a quota and a rate, so that they cannot harm the cluster.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use libactor::Time;
use libactor::sync::lock;
use protocol::TeamName;
use protocol::actor_store::{
    ActorStoreAccess, ActorStoreOperation, ActorStoreRead, ActorStoreRequest, ActorStoreResponse, KeyRange,
    StorePriority, check_service_name, read_ranges,
};
use protocol::store::{StoreEntry, StoreError, Transaction, entry_bytes};
use registry::replication::{MembersRequest, ReplicaResponse};
use registry::{ACTOR_SERVICES, StoreWrite};

use super::StoreServer;

/// The part of a team's time that a write takes, besides that of its bytes. This allows 200 writes in a second.
const WRITE_COST: Duration = Duration::from_millis(5);
/// The same for a read.
const READ_COST: Duration = Duration::from_millis(1);
/// The same for each byte that is written or read. This allows 4 MB in a second.
const BYTE_COST: Duration = Duration::from_nanos(250);
/// The same for each range of a read.
const RANGE_COST: Duration = Duration::from_micros(10);
/// The cost that a team can cause at once after a pause.
const BURST: Duration = Duration::from_secs(1);

pub(super) type ActorStoreResult = Result<ActorStoreResponse, StoreError>;

/// The parts of the entries that a read returns.
#[derive(Clone, Copy)]
enum ReadExtent {
    Keys,
    Values,
}

/// The requests that share a rate. Busy actors must not delay the coordination of their tasks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RateAccount {
    owner: String,
    is_control: bool,
}

/// The times until which the costs of earlier requests last (the generic cell rate algorithm).
#[derive(Debug, Default)]
pub(super) struct ServiceRates(BTreeMap<RateAccount, Time>);

impl ServiceRates {
    /// Charges a request, or returns the time after which it would be admitted. A request that waited here would occupy
    /// the places of its submitter's other requests.
    fn admit(&mut self, account: &RateAccount, cost: Duration, now: Time) -> Result<(), Duration> {
        let backlog = self.0.get(account).map_or(Duration::ZERO, |until| until.since(now));
        if backlog > BURST {
            return Err(backlog - BURST);
        }
        self.charge(account, cost, now);
        Ok(())
    }

    fn charge(&mut self, account: &RateAccount, cost: Duration, now: Time) {
        self.0.retain(|_, until| *until > now);
        let until = self.0.entry(account.clone()).or_insert(now);
        *until = *until + cost;
    }
}

fn cost_of_bytes(bytes: usize) -> Duration {
    BYTE_COST * u32::try_from(bytes).unwrap_or(u32::MAX)
}

fn cost_of(operation: &ActorStoreOperation) -> Duration {
    match operation {
        ActorStoreOperation::Read(ranges) => READ_COST + RANGE_COST * ranges.len() as u32,
        ActorStoreOperation::List(_) => READ_COST + RANGE_COST,
        ActorStoreOperation::Write(Transaction { expected, writes }) => {
            let written =
                writes.iter().map(|(key, value)| entry_bytes(key, value.as_deref().unwrap_or_default()));
            WRITE_COST + cost_of_bytes(written.chain(expected.iter().map(|(key, _)| key.len())).sum())
        }
    }
}

impl StoreServer {
    pub(super) async fn serve_service(&self, access: ActorStoreAccess) -> ActorStoreResult {
        let ActorStoreAccess { team, service, request: ActorStoreRequest { priority, operation } } = access;
        check_service_name(&service).map_err(|invalid| StoreError::Invalid(invalid.to_string()))?;
        let account = RateAccount {
            owner: format!("{ACTOR_SERVICES}{team}"),
            is_control: priority == StorePriority::Control,
        };
        if let Err(delay) = lock(&self.rates).admit(&account, cost_of(&operation), self.real_clock.now()) {
            return Ok(ActorStoreResponse::Throttled(delay.as_millis() as u64 + 1));
        }
        let prefix = format!("{service}:");
        match operation {
            ActorStoreOperation::Read(ranges) => {
                self.read_service(team, &account, &prefix, &ranges, ReadExtent::Values).await
            }
            ActorStoreOperation::List(range) => {
                self.read_service(team, &account, &prefix, &[range], ReadExtent::Keys).await
            }
            ActorStoreOperation::Write(transaction) => {
                self.write_service(account.owner, &prefix, priority, transaction).await
            }
        }
    }

    async fn read_service(
        &self,
        team: TeamName,
        account: &RateAccount,
        prefix: &str,
        ranges: &[KeyRange],
        extent: ReadExtent,
    ) -> ActorStoreResult {
        let (keys, sealing) = self.read(&account.owner).await?;
        let without_prefix =
            |entry: StoreEntry| StoreEntry { key: entry.key[prefix.len()..].to_owned(), ..entry };
        let mut pages = read_ranges(ranges, |range| {
            keys.between(format!("{prefix}{}", range.first), format!("{prefix}{}", range.last))
                .map(without_prefix)
        });
        for entry in pages.iter_mut().flat_map(|page| &mut page.entries) {
            match extent {
                ReadExtent::Keys => entry.value.clear(),
                ReadExtent::Values => {
                    super::sealing::open(&sealing, &format!("{prefix}{}", entry.key), &mut entry.value)?
                }
            }
        }
        let entries = pages.iter().flat_map(|page| &page.entries);
        let bytes = entries.map(|entry| entry_bytes(&entry.key, &entry.value)).sum();
        lock(&self.rates).charge(account, cost_of_bytes(bytes), self.real_clock.now());
        Ok(ActorStoreResponse::Read(ActorStoreRead {
            pages,
            team,
            time_ms: self.clock.now().as_nanos() / 1_000_000,
            used_bytes: keys.bytes(),
            quota_bytes: StorePriority::Ordinary.share_of(self.quota.load(Ordering::Relaxed)),
        }))
    }

    async fn write_service(
        &self,
        owner: String,
        prefix: &str,
        priority: StorePriority,
        mut transaction: Transaction,
    ) -> ActorStoreResult {
        let expected = transaction.expected.iter_mut().map(|(key, _)| key);
        for key in expected.chain(transaction.writes.iter_mut().map(|(key, _)| key)) {
            key.insert_str(0, prefix);
        }
        transaction.validate()?;
        let quota = priority.share_of(self.quota.load(Ordering::Relaxed));
        let write = StoreWrite { owner: owner.clone(), quota, transaction };
        match self.ask(&owner, MembersRequest::WriteStore(write)).await {
            ReplicaResponse::Written(Ok(revision)) => Ok(ActorStoreResponse::Committed(revision)),
            ReplicaResponse::Written(Err(StoreError::Conflict { key, .. })) => {
                Ok(ActorStoreResponse::Conflict(key[prefix.len()..].to_owned()))
            }
            ReplicaResponse::Written(Err(StoreError::Full(reason))) => Ok(ActorStoreResponse::Full(reason)),
            ReplicaResponse::Written(Err(error)) => Err(error),
            other => Err(other.into_store_error()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_team_is_limited_but_delays_neither_other_teams_nor_its_own_coordination() {
        let account = |owner: &str, is_control| RateAccount { owner: owner.to_owned(), is_control };
        let busy = account("::eve", false);
        let mut rates = ServiceRates::default();
        let mut now = Time::default();
        let mut admitted = 0;
        for _ in 0..10_000 {
            admitted += usize::from(rates.admit(&busy, WRITE_COST, now).is_ok());
            now = now + Duration::from_millis(1);
        }
        assert!((2000..=2301).contains(&admitted), "{admitted} writes in ten seconds");
        assert_eq!(rates.admit(&account("::eve", true), WRITE_COST, now), Ok(()));
        assert_eq!(rates.admit(&account("::bob", false), WRITE_COST, now), Ok(()));
    }
}
