//! The messages that a queue has sent, and that their actor may not have handled yet.
//!
//! A handle waits for a `Flush` after each window of messages. A window holds about two seconds of work, so a mailbox
//! can be emptied within a grace period.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::placement::ActorLocation;
use super::queued::explanation;
use crate::limits::{PEER_BUDGET_BYTES, WINDOW_BYTES};
use crate::node::{AwaitedFrame, RemoteResponse};
use crate::sync::lock;
use crate::{Node, Pid, Rejection};

/// The bytes that this node may still send to another one.
pub(super) struct PeerBudget {
    bytes: Arc<Semaphore>,
    /// Asks the queues with open windows to return their bytes.
    pub(super) shortage: Notify,
    /// Each calling actor may have one message beyond the budget. Otherwise, the messages for the first stage of a
    /// pipeline could take all bytes, while that stage waits for bytes to reach the second one.
    overdrafts: Mutex<BTreeMap<Pid, Weak<Semaphore>>>,
}

/// The permission to send one message.
pub(super) enum SendCredit {
    Bytes(OwnedSemaphorePermit),
    /// The message must be the only one of its window. A small one needs no permit.
    Overdraft(#[expect(dead_code, reason = "only its end matters")] Option<OwnedSemaphorePermit>),
}

impl PeerBudget {
    pub(super) fn new() -> Self {
        Self {
            bytes: Arc::new(Semaphore::new(PEER_BUDGET_BYTES)),
            shortage: Notify::new(),
            overdrafts: Mutex::default(),
        }
    }

    pub(super) fn try_take(&self, bytes: usize) -> Option<SendCredit> {
        self.bytes.clone().try_acquire_many_owned(bytes as u32).ok().map(SendCredit::Bytes)
    }

    pub(super) async fn take(&self, bytes: usize, caller: Option<Pid>) -> SendCredit {
        let overdraft = async { self.overdraft_of(caller?).acquire_owned().await.ok() };
        tokio::select! {
            biased;
            permit = self.bytes.clone().acquire_many_owned(bytes as u32) => SendCredit::Bytes(permit.expect("a budget must stay open")),
            Some(permit) = overdraft => SendCredit::Overdraft(Some(permit)),
        }
    }

    fn overdraft_of(&self, caller: Pid) -> Arc<Semaphore> {
        let mut overdrafts = lock(&self.overdrafts);
        overdrafts.get(&caller).and_then(Weak::upgrade).unwrap_or_else(|| {
            let new = Arc::new(Semaphore::new(1));
            overdrafts.retain(|_, overdraft| overdraft.strong_count() > 0);
            overdrafts.insert(caller, Arc::downgrade(&new));
            new
        })
    }
}

pub(super) const DISCONNECTED: &str = "the connection has failed";

#[derive(Clone)]
pub(super) enum WindowFault {
    Disconnected,
    /// The actor had ended.
    Absent,
    Rejected(String),
}

/// The knowledge about a window that its sender shares with the callers of its requests.
struct WindowOutcome {
    /// The position of the last request that has a reply.
    confirmed: usize,
    /// Receives the first rejection of a message without a reply, or the loss of the connection.
    failure: AwaitedFrame,
    fault: Option<WindowFault>,
    /// The position up to which the requests of each caller have reported the fault.
    reported: BTreeMap<Option<Pid>, usize>,
}

impl WindowOutcome {
    /// Whether the caller's message at this position, which expects no reply, may be lost without an error for that caller.
    fn is_in_doubt(&self, caller: &Option<Pid>, position: usize) -> bool {
        // Replies also follow a rejected message, and the rejection does not say whose message it concerns.
        let is_rejected = matches!(self.fault, Some(WindowFault::Absent | WindowFault::Rejected(_)));
        let is_reported = self.reported.get(caller).is_some_and(|reported| position <= *reported);
        (is_rejected || position > self.confirmed) && !is_reported
    }

    fn fault(&mut self) -> Option<WindowFault> {
        if self.fault.is_none() {
            self.fault = match self.failure.answer.try_recv() {
                Err(TryRecvError::Empty) => None,
                Ok(RemoteResponse::Rejected(Rejection::NoSuchActor, _)) => Some(WindowFault::Absent),
                Ok(RemoteResponse::Rejected(why, details)) => {
                    Some(WindowFault::Rejected(explanation(why, &details)))
                }
                Ok(RemoteResponse::Body(_)) | Err(TryRecvError::Closed) => Some(WindowFault::Disconnected),
            };
        }
        self.fault.clone()
    }
}

pub(super) struct SentWindow {
    pub(super) address: Pid,
    pub(super) budget: Arc<PeerBudget>,
    credit: SendCredit,
    pub(super) messages: usize,
    /// The position of each caller's last message that expects no reply.
    last_one_way: BTreeMap<Option<Pid>, usize>,
    /// The ID of all messages that expect no reply.
    one_way_id: u64,
    outcome: Arc<Mutex<WindowOutcome>>,
}

impl SentWindow {
    pub(super) fn new(node: &Node, address: Pid, budget: Arc<PeerBudget>) -> Self {
        let failure = node.expect_response(&address);
        let one_way_id = failure.id;
        let outcome = Arc::new(Mutex::new(WindowOutcome {
            confirmed: 0,
            failure,
            fault: None,
            reported: BTreeMap::new(),
        }));
        Self {
            address,
            budget,
            credit: SendCredit::Overdraft(None),
            messages: 0,
            last_one_way: BTreeMap::new(),
            one_way_id,
            outcome,
        }
    }

    pub(super) fn charge(&mut self, credit: SendCredit) {
        match (&mut self.credit, credit) {
            (SendCredit::Bytes(bytes), SendCredit::Bytes(more)) => bytes.merge(more),
            (_, first) => self.credit = first,
        }
    }

    /// Returns the ID for the message.
    pub(super) fn add_one_way(&mut self, caller: &Option<Pid>) -> u64 {
        self.messages += 1;
        match self.last_one_way.get_mut(caller) {
            Some(position) => *position = self.messages,
            None => drop(self.last_one_way.insert(caller.clone(), self.messages)),
        }
        self.one_way_id
    }

    pub(super) fn add_request(&mut self, node: &Node, caller: &Option<Pid>) -> SentRequest {
        self.messages += 1;
        let response = node.expect_response(&self.address);
        // A reply on a new connection says nothing about the earlier messages.
        let position =
            if !self.last_one_way.is_empty() && self.fault().is_some() { 0 } else { self.messages };
        SentRequest {
            address: self.address.clone(),
            response,
            position,
            follows: self
                .last_one_way
                .get(caller)
                .map(|&position| OneWayMessage { caller: caller.clone(), position }),
            outcome: self.outcome.clone(),
        }
    }

    pub(super) fn fault(&self) -> Option<WindowFault> {
        lock(&self.outcome).fault()
    }

    /// Whether replies show that all messages are handled.
    pub(super) fn is_confirmed(&self) -> bool {
        lock(&self.outcome).confirmed == self.messages
    }

    /// Returns the callers whose messages a fault may have lost without an error for them.
    pub(super) fn callers_in_doubt(&self) -> Vec<Option<Pid>> {
        let outcome = lock(&self.outcome);
        let in_doubt =
            self.last_one_way.iter().filter(|(caller, position)| outcome.is_in_doubt(caller, **position));
        in_doubt.map(|(caller, _)| caller.clone()).collect()
    }

    pub(super) fn has_room(&self, max_messages: usize, location: &ActorLocation) -> bool {
        // A queue that waits for the budget has taken all free permits.
        let has_budget = self.budget.bytes.available_permits() > 0;
        matches!(location, ActorLocation::At(address) if *address == self.address)
            && matches!(&self.credit, SendCredit::Bytes(bytes) if has_budget && bytes.num_permits() < WINDOW_BYTES)
            && self.messages < max_messages
            && self.fault().is_none()
    }
}

/// A message of a window that expects no reply.
struct OneWayMessage {
    caller: Option<Pid>,
    position: usize,
}

/// A request that has left its queue.
pub(super) struct SentRequest {
    pub(super) address: Pid,
    pub(super) response: AwaitedFrame,
    /// The number of the request in its window, from 1.
    position: usize,
    /// The last earlier one of the same caller.
    follows: Option<OneWayMessage>,
    outcome: Arc<Mutex<WindowOutcome>>,
}

impl SentRequest {
    /// Records a reply, which shows that the earlier messages have arrived. Returns the reason if one of this caller may be lost.
    pub(super) fn confirm(&self) -> Option<String> {
        let mut outcome = lock(&self.outcome);
        outcome.confirmed = outcome.confirmed.max(self.position);
        let OneWayMessage { caller, position } = self.follows.as_ref()?;
        let reason = match outcome.fault()? {
            WindowFault::Rejected(reason) => reason,
            WindowFault::Disconnected => DISCONNECTED.to_owned(),
            WindowFault::Absent => return None,
        };
        if !outcome.is_in_doubt(caller, *position) {
            return None;
        }
        outcome.reported.insert(caller.clone(), *position);
        Some(reason)
    }
}
