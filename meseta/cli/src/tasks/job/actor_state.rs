//! The deletion of the state of an actor service.

use std::process::ExitCode;

use anyhow::{bail, ensure};
use api::jobs::JobId;
use client::Client;
use protocol::actor_store::{
    ACTOR_PREFIX, ActorStoreOperation, ActorStoreRead, ActorStoreResponse, BEING_DELETED, IN_POSTGRES,
    KeyRange, LOCATION_KEY,
};
use protocol::notation::counted;
use protocol::store::Transaction;

use crate::exit::not_found;
use crate::output::print;
use crate::tasks::volume::replace::confirm;

/// Number of keys that one transaction removes. They fit even if all have the maximum length.
const KEYS_PER_TRANSACTION: usize = 2000;

struct ServiceKeys<'a> {
    client: &'a Client,
    name: &'a JobId,
}

impl ServiceKeys<'_> {
    fn read(&self, operation: ActorStoreOperation) -> anyhow::Result<ActorStoreRead> {
        match self.client.control_actor_store(self.name, operation)? {
            ActorStoreResponse::Read(read) => Ok(read),
            other => bail!("the masters have answered a read with {other:?}"),
        }
    }

    fn list(&self) -> anyhow::Result<Vec<String>> {
        let mut keys = Vec::new();
        let mut rest = Some(KeyRange::with_prefix(""));
        while let Some(range) = rest {
            let page = self.read(ActorStoreOperation::List(range.clone()))?.pages.pop().unwrap_or_default();
            rest = range.after(&page);
            keys.extend(page.entries.into_iter().map(|entry| entry.key));
        }
        Ok(keys)
    }

    /// Returns the new version of the written keys.
    fn write(&self, transaction: Transaction) -> anyhow::Result<u64> {
        match self.client.control_actor_store(self.name, ActorStoreOperation::Write(transaction))? {
            ActorStoreResponse::Committed(version) => Ok(version),
            ActorStoreResponse::Full(reason) => bail!(reason),
            _ => bail!("the state of '{}' has changed meanwhile; repeat the command", self.name),
        }
    }

    fn require_stopped(&self) -> anyhow::Result<()> {
        let name = self.name;
        let is_active = self.client.find_job(name)?.is_some_and(|job| !job.state.has_ended());
        ensure!(!is_active, "the service '{name}' is running; 'meseta stop {name} --wait' stops it");
        Ok(())
    }
}

/// Says what will be lost, and deletes it if the user agrees.
pub(super) fn delete(client: &Client, name: &JobId, is_confirmed: bool) -> anyhow::Result<ExitCode> {
    let keys = ServiceKeys { client, name };
    let read = keys.read(ActorStoreOperation::Read(vec![KeyRange::only(LOCATION_KEY.to_owned())]))?;
    let location =
        read.entry(0).ok_or_else(|| not_found(format!("no actor service '{name}' has any state")))?;
    // A name without its team could find the job of another team.
    let keys = ServiceKeys { client, name: &name.or_team(&read.team) };
    let name = keys.name.canonical();
    keys.require_stopped()?;
    let rows = String::from_utf8_lossy(&location.value).strip_prefix(IN_POSTGRES).map(str::to_owned);
    if let Some(rows) = rows {
        let rows = rows.escape_default();
        print(&format!(
            "This discards the state of '{name}' for good, so that its next deployment starts without actors.\n\
             Afterwards, remove its rows from PostgreSQL:\n  \
             DELETE FROM meseta_state WHERE service = '{rows}'; DELETE FROM meseta_shards WHERE service = '{rows}';\n"
        ));
    } else {
        let actors =
            counted(keys.list()?.iter().filter(|key| key.starts_with(ACTOR_PREFIX)).count(), "actor");
        print(&format!(
            "This deletes {actors} of '{name}' for good, with all reminders and undelivered messages.\n"
        ));
    }
    if !is_confirmed {
        confirm()?;
        keys.require_stopped()?;
    }
    // With this mark, no task starts on the remains of an interrupted deletion.
    let mark =
        Transaction::default().if_version(LOCATION_KEY, location.version).put(LOCATION_KEY, BEING_DELETED);
    let while_marked = Transaction::default().if_version(LOCATION_KEY, keys.write(mark)?);
    let mut others = keys.list()?;
    others.retain(|key| key != LOCATION_KEY);
    for portion in others.chunks(KEYS_PER_TRANSACTION) {
        keys.write(portion.iter().fold(while_marked.clone(), Transaction::remove))?;
    }
    keys.write(while_marked.remove(LOCATION_KEY))?;
    print(&format!("the state of {name} is deleted\n"));
    Ok(ExitCode::SUCCESS)
}
