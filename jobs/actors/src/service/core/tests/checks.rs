//! The invariants of a history, and of the store at its end.

use std::collections::{BTreeMap, BTreeSet};

use libactor::codec::named;
use libactor::sim::START_TIME;
use serde::Serialize;

use super::clients::{ACTORS, BankOperation};
use super::tasks::{CartChange, LEDGER, ModelMessage, ModelState, Payment, TYPE};
use super::{FAULTY_PERIOD, RECOVERY, World};
use crate::ServiceError;
use crate::service::records::{ActorAddress, ActorRecord, MESSAGE_PREFIX, StoredMessage};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Violation {
    NotLinearizable(String),
    WrongTransfer(String),
    WrongCart(String),
    WrongMeter(String),
    NoProgress(String),
}

impl BankOperation {
    fn may_have_effect(&self) -> bool {
        !matches!(self.result, Err(ServiceError::Refused(_) | ServiceError::Unavailable(_)))
    }
}

fn stored_state(world: &World, key: &str) -> ModelState {
    let record = world.keys.get(&ActorAddress::new(TYPE, key).store_key());
    let state = record.and_then(|record| named::decode::<ActorRecord>(record).unwrap().state);
    state.map(|state| named::decode(&state).unwrap()).unwrap_or_default()
}

pub(super) fn check(world: &World) -> Result<(), Violation> {
    let states: BTreeMap<String, ModelState> =
        (0..ACTORS).map(|key| (key.to_string(), stored_state(world, &key.to_string()))).collect();
    for (key, state) in &states {
        let operations: Vec<&BankOperation> =
            world.history.iter().filter(|operation| operation.key == *key).collect();
        check_counter(&operations, state.count).map_err(Violation::NotLinearizable)?;
    }
    check_progress(world).map_err(Violation::NoProgress)?;
    check_transfers(world, &states).map_err(Violation::WrongTransfer)?;
    check_carts(world, &stored_state(world, LEDGER).audited).map_err(Violation::WrongCart)?;
    check_meters(world, &states).map_err(Violation::WrongMeter)
}

/// Checks that each request to a cart has at most one effect, also across deletions and with a repeated key for idempotence,
/// and that each change has started from the count that the one before it has left.
fn check_carts(world: &World, changes: &[CartChange]) -> Result<(), String> {
    let mut requests: BTreeMap<u64, Vec<&BankOperation>> = BTreeMap::new();
    for operation in &world.history {
        if let ModelMessage::Order(id) | ModelMessage::Clear(id) = operation.message {
            requests.entry(id).or_default().push(operation);
        }
    }
    for (id, copies) in requests {
        let effects: Vec<_> = changes.iter().filter(|change| change.id == id).collect();
        let has_reply = |copy: &&BankOperation| match &copy.result {
            Ok(count) => effects.first().is_some_and(|change| change.count_after == *count),
            Err(_) => true,
        };
        if effects.len() > usize::from(copies.iter().any(|copy| copy.may_have_effect()))
            || !copies.iter().all(has_reply)
        {
            return Err(format!("{copies:?} have had the effects {effects:?}"));
        }
    }
    if world.set_aside.iter().any(|message| matches!(message, ModelMessage::Audit(_))) {
        return Ok(());
    }
    let mut counts = BTreeMap::new();
    for change in changes {
        let count = counts.insert(&change.cart, change.count_after).unwrap_or(0);
        if count != change.count_before {
            return Err(format!("{change:?} follows the count {count}"));
        }
    }
    Ok(())
}

/// Checks that an actor in memory gets each post at least once, and each call at most once while it stays in memory.
fn check_meters(world: &World, states: &BTreeMap<String, ModelState>) -> Result<(), String> {
    let mut calls = BTreeSet::new();
    if let Some(repeated) = world.meter_runs.iter().find(|run| !run.is_stored && !calls.insert(*run)) {
        return Err(format!("{repeated:?} has happened twice"));
    }
    let counted: BTreeSet<u64> = world.meter_runs.iter().map(|run| run.id).collect();
    let lost = states.values().flat_map(|state| &state.sent).find(|id| !counted.contains(id));
    lost.map_or(Ok(()), |id| Err(format!("no meter has got the payment {id}")))
}

/// Checks that the counts never go back, and that each increment has at most one effect.
fn check_counter(operations: &[&BankOperation], last_count: u64) -> Result<(), String> {
    let adds = || {
        operations
            .iter()
            .filter(|operation| operation.message == ModelMessage::Add && operation.may_have_effect())
    };
    let answered =
        || operations.iter().filter_map(|operation| Some((operation, *operation.result.as_ref().ok()?)));
    let mut counts_of_adds = BTreeSet::new();
    for (operation, count) in answered() {
        let is_add = operation.message == ModelMessage::Add;
        let before = answered()
            .filter(|(earlier, _)| earlier.ended_at < operation.started_at)
            .map(|(_, count)| count)
            .max();
        let possible = adds().filter(|add| add.started_at <= operation.ended_at).count() as u64;
        if count < before.unwrap_or(0) + u64::from(is_add)
            || count > possible.min(last_count)
            || (is_add && !counts_of_adds.insert(count))
        {
            return Err(format!(
                "{operation:?} follows the count {before:?} and {possible} increments; the last count is {last_count}"
            ));
        }
    }
    if last_count > adds().count() as u64 { Err(format!("the last count is {last_count}")) } else { Ok(()) }
}

fn check_transfers(world: &World, states: &BTreeMap<String, ModelState>) -> Result<(), String> {
    let mut sent: Vec<u64> = states.values().flat_map(|state| state.sent.iter().copied()).collect();
    let mut received: Vec<u64> =
        states.values().flat_map(|state| &state.received).map(|payment| payment.id).collect();
    sent.sort_unstable();
    received.sort_unstable();
    if sent != received || states.values().map(|state| state.balance).sum::<i64>() != 0 {
        return Err(format!("{} transfers were sent, and {} received", sent.len(), received.len()));
    }
    for operation in &world.history {
        let ModelMessage::Transfer { id, .. } = operation.message else { continue };
        let allowed = usize::from(operation.result.is_ok())..=usize::from(operation.may_have_effect());
        let effects = sent.iter().filter(|other| **other == id).count();
        if !allowed.contains(&effects) {
            return Err(format!("{operation:?} has had {effects} effects"));
        }
    }
    for (key, state) in states {
        let mut last = BTreeMap::new();
        let was_set_aside =
            |payment: &Payment| world.set_aside.contains(&ModelMessage::Deposit(payment.clone()));
        for payment in state.received.iter().filter(|payment| !was_set_aside(payment)) {
            if last.insert(&payment.from, payment.position) >= Some(payment.position) {
                return Err(format!("{payment:?} has reached {key} after a later one"));
            }
        }
    }
    Ok(())
}

fn check_progress(world: &World) -> Result<(), String> {
    let mut calm = world
        .history
        .iter()
        .filter(|operation| operation.started_at > START_TIME + FAULTY_PERIOD + RECOVERY)
        .peekable();
    if calm.peek().is_none() {
        return Err("no call has started after the recovery".to_owned());
    }
    if let Some(failed) = calm.find(|operation| operation.result.is_err()) {
        return Err(format!("{failed:?} has failed after the recovery"));
    }
    let messages = world.keys.iter().filter(|(key, _)| key.starts_with(MESSAGE_PREFIX));
    let mut messages = messages.map(|(_, value)| named::decode::<StoredMessage>(value).unwrap());
    messages
        .find(|message| message.message().is_some_and(|message| *message != ModelMessage::Poison.encode()))
        .map_or(Ok(()), |left| Err(format!("{left:?} is still stored")))
}

/// An operation in the format of `integration/linearizability`.
#[derive(Serialize)]
struct ExportedOperation<'a> {
    actor: &'a str,
    adds: bool,
    call: u64,
    #[serde(rename = "return")]
    ended: u64,
    /// Absent if the result is unknown.
    count: Option<u64>,
}

/// Writes the history for Porcupine, if `MESETA_HISTORIES` names a directory.
pub(super) fn export(world: &World, name: &str) {
    let Some(directory) = std::env::var_os("MESETA_HISTORIES") else { return };
    let is_to_account = |operation: &&BankOperation| operation.key.parse::<u64>().is_ok();
    let operations =
        world.history.iter().filter(is_to_account).filter(|operation| operation.may_have_effect()).map(
            |operation| ExportedOperation {
                actor: &operation.key,
                adds: operation.message == ModelMessage::Add,
                call: operation.started_at.as_nanos(),
                ended: operation.ended_at.as_nanos(),
                count: operation.result.clone().ok(),
            },
        );
    // The stored counts act as reads that follow all calls.
    let end = world
        .history
        .iter()
        .filter(|operation| operation.result.is_ok())
        .map(|operation| operation.ended_at.as_nanos())
        .max();
    let end = end.unwrap_or(0) + 1;
    let keys = Vec::from_iter((0..ACTORS).map(|key| key.to_string()));
    let last_reads = keys.iter().map(|key| ExportedOperation {
        actor: key,
        adds: false,
        call: end,
        ended: i64::MAX as u64 - 1,
        count: Some(stored_state(world, key).count),
    });
    let json = serde_json::to_vec(&Vec::from_iter(operations.chain(last_reads))).unwrap();
    std::fs::write(std::path::Path::new(&directory).join(format!("{name}.json")), json).unwrap();
}
