//! The machine of one task of a service.
//!
//! ```text
//!                     claim                      other owner in the layout
//!  assigned ──► unclaimed ──────► claimed ──────────────────► releasing ──► released
//!                   ▲               │ │
//!                   └───────────────┘ └──► dropped, until the next reading of the layout
//!            commit with unknown result    commit refused for its epoch
//! ```
//!
//! Safety rests on the store alone, which refuses each commit of an old epoch. The layout, the probes and all timeouts only
//! decide how soon a call is answered.
//!
//! | module | subject |
//! |---|---|
//! | `layout` | the members, and the assignment of shards to them |
//! | `membership` | joins and leaves the layout, removes dead members, and awaits handovers |
//! | `shards` | the shards of this task, with their active actors |
//! | `activation` | one active actor: its waiting messages, its turns, and their effects on its record |
//! | `receipts`, `key_pages` | recognizes repeated requests, and stores their idempotency keys |
//! | `commits`, `inbox` | writes to the store in batches, and reads the due messages from it |
//! | `loads` | reads the records of actors that start |
//! | `trials` | finds the stored messages whose handlers end their tasks |
//! | `problems` | the warnings for `meseta status` |
//! | `attempts` | the caller's side: when to repeat a request |
//!
//! # The service as a whole
//! ```text
//!  client ── call ──► task that owns the shard ── one commit for many actors ──► store of the state
//!     │                  │        ▲                                              (the masters, or PostgreSQL)
//!     │                  │        └── probes and wake-ups of the other tasks
//!     └──── layout ──────┴──► masters' store
//! ```
//!
//! A service is an ordinary job, and the scheduler knows nothing about shards. Each active actor is an ordinary actor
//! of libactor. The task delivers one encoded message to it, and then reads its state
//! (`libactor/src/actor/stepped.rs`). So the same `#[actor]` code runs in a pool and in a service, and the list of
//! types decides whether it is durable.
//!
//! # The store alone decides about safety
//! A task *claims* a shard in the store of the state, which gives the shard a new *epoch*. Each commit names the
//! epochs of its shards, and the store refuses it within the same transaction if one has changed. A reply that has
//! only read the state waits for such a confirmation too. No decision about safety uses a clock, a lease or the
//! layout.
//!
//! If a commit has no response, it may still take effect later. The task therefore discards the actors of its shards,
//! and claims those shards again. That claim fences the task's own commit. If a commit is refused, the task gives the
//! shard up until the masters assign it again. A task that is cut off from the masters thus cannot fight with its
//! successor.
//!
//! An actor starts its next handler while the last one's commit is open, and only the responses wait. The next commit
//! takes all that has finished meanwhile.

mod activation;
pub(crate) mod attempts;
mod commits;
mod inbox;
mod key_pages;
pub(crate) mod layout;
mod loads;
mod membership;
mod problems;
mod receipts;
mod shards;
#[cfg(test)]
mod tests;
mod trials;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::actors::ActorRow;
use bytes::Bytes;
use libactor::{Machine, Time};
use protocol::actor_store::{KeyRange, RangePage, StorePriority};

pub(crate) use self::key_pages::KeySettings;
use self::layout::{Layout, Member};
use self::membership::Membership;
use self::shards::ShardHost;
use super::limits::HANDLER_TIMEOUT;
use super::messages::{
    AwaitedCall, BreakCycle, Call, CallOutcome, MemberId, PeerProbe, ProbeAnswer, Refusal, RetainedMessages,
    Wake,
};
use super::records::{ActorAddress, ClusterTime, EncodedMessage, Epoch, ShardId};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ActorKind {
    Durable,
    InMemory,
}

/// The settings of a task.
#[derive(Clone, Debug)]
pub(crate) struct TaskConfig {
    pub(crate) id: MemberId,
    pub(crate) member: Member,
    pub(crate) kinds: BTreeMap<Arc<str>, ActorKind>,
    /// The names under which the renamed types are stored, by their new names.
    pub(crate) stored_names: BTreeMap<Arc<str>, Arc<str>>,
    pub(crate) keys: KeySettings,
    pub(crate) idle_after: Duration,
    /// The memory of the task, in bytes.
    pub(crate) memory_bytes: usize,
}

/// The number of one stay of an actor in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ActivationId(pub(crate) u64);

/// Names an activation, which may have ended since.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ActivationRef {
    pub(crate) actor: ActorAddress,
    pub(crate) id: ActivationId,
}

/// The order to run one handler.
#[derive(Clone, Debug)]
pub(crate) struct HandlerTurn {
    pub(crate) actor: ActorAddress,
    pub(crate) activation: ActivationId,
    /// The state with which the actor starts if it is not running. Absent for the default.
    pub(crate) state: Option<Bytes>,
    pub(crate) message: EncodedMessage,
    /// Whether the message is a post or a reminder, whose sender could not repeat a field that the handler ignores.
    pub(crate) is_stored: bool,
    /// The ID of the request or of the stored message.
    pub(crate) request_id: String,
    /// The due times of the actor's reminders, without the one that this turn delivers.
    pub(crate) reminders: BTreeMap<String, ClusterTime>,
    pub(crate) time: ClusterTime,
}

/// The result of a handler.
#[derive(Clone, Debug, Default)]
pub(crate) struct TurnOutput {
    pub(crate) reply: Bytes,
    /// Present if the state of a durable actor has changed.
    pub(crate) state: Option<Bytes>,
    pub(crate) effects: Vec<Effect>,
}

/// A worker thread that starts no turns.
#[derive(Clone, Debug)]
pub(crate) struct BlockedThread {
    pub(crate) index: usize,
    /// The shards whose actors run on that thread.
    pub(crate) shards: Vec<ShardId>,
    /// The actor whose code is running. Absent if the code belongs to no active actor.
    pub(crate) culprit: Option<ActivationRef>,
    /// The time for which that code has been running.
    pub(crate) blocked_for: Duration,
    /// The time that the other actors have lost since the last report.
    pub(crate) delay: Duration,
}

impl BlockedThread {
    /// Reports whether the task must end. Nothing else can stop a thread.
    pub(crate) fn is_overdue(&self) -> bool {
        self.blocked_for >= HANDLER_TIMEOUT
    }
}

/// A request of a handler that is stored together with the state. An actor in memory can only delete itself.
#[derive(Clone, Debug)]
pub(crate) enum Effect {
    Post { to: ActorAddress, message: EncodedMessage },
    Remind { name: String, after: Duration, message: EncodedMessage },
    CancelReminder(String),
    Delete,
}

/// Changes that take effect together, and only if no other task has claimed one of their shards.
#[derive(Clone, Debug)]
pub(crate) struct Commit {
    pub(crate) epochs: BTreeMap<ShardId, Epoch>,
    /// A key without a value is removed. Without any writes, the commit only confirms the epochs.
    pub(crate) writes: BTreeMap<String, Option<Bytes>>,
    pub(crate) priority: StorePriority,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CommitOutcome {
    Stored,
    /// Nothing was changed, because at least these shards have other epochs.
    Fenced(Vec<ShardId>),
    /// Nothing was changed, for this reason.
    Full(String),
}

/// The reason why a store has not responded. The request may have taken effect, or may still do so.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct StoreFailure(pub(crate) String);

/// At most one request of each kind is open.
#[derive(Clone, Debug)]
pub(crate) enum StoreRequest {
    /// Gives shards new epochs.
    Claim(Vec<ShardId>),
    /// Reads the records of shards and of actors.
    Load(Vec<KeyRange>),
    /// Reads stored messages.
    Scan(Vec<KeyRange>),
    Commit(Commit),
}

#[derive(Clone, Debug)]
pub(crate) enum StoreResponse {
    Claimed(Result<BTreeMap<ShardId, Epoch>, StoreFailure>),
    Loaded(Result<Vec<RangePage>, StoreFailure>),
    Scanned(Result<Vec<RangePage>, StoreFailure>),
    Committed(Result<CommitOutcome, StoreFailure>),
}

/// The layout with its version in the masters' store, which is 0 if there is none yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct VersionedLayout {
    pub(crate) version: u64,
    pub(crate) layout: Layout,
}

/// The result of [`Output::ReadLayout`] or of [`Output::WriteLayout`].
#[derive(Clone, Debug)]
pub(crate) enum LayoutResponse {
    Read(VersionedLayout, ClusterTime),
    Written(VersionedLayout),
    /// Another task has changed the layout first.
    Conflict,
    Failed(StoreFailure),
}

/// `R` is the destination of the response to a call.
#[derive(Debug)]
pub(crate) enum Input<R> {
    Call(Call, R),
    Executed {
        actor: ActorAddress,
        activation: ActivationId,
        result: Result<TurnOutput, Refusal>,
    },
    Store(StoreResponse),
    /// Accompanies each reading of the layout if the state is in the masters' store. The sizes are those of the whole team.
    StoreMeasured {
        used_bytes: u64,
        quota_bytes: u64,
    },
    Layout(LayoutResponse),
    Probed(PeerProbe),
    /// The result of [`Output::Probe`]. The answer is absent if the peer has not responded.
    ProbeEnded {
        peer: MemberId,
        answer: Option<ProbeAnswer>,
    },
    Woken(Wake),
    BreakCycle(BreakCycle),
    /// Repeated for as long as the thread is blocked. If it is overdue, the task leaves.
    Blocked(BlockedThread),
    /// The task must end.
    Leave,
}

#[derive(Debug)]
pub(crate) enum Output<R> {
    Respond(R, CallOutcome),
    Execute(HandlerTurn),
    /// Stops an actor, and cancels its handler.
    Deactivate {
        actor: ActorAddress,
        activation: ActivationId,
        is_moving: bool,
    },
    Store(StoreRequest),
    ReadLayout,
    /// Replaces the layout if it still has this version.
    WriteLayout(VersionedLayout),
    Probe {
        peer: MemberId,
        address: SocketAddr,
        probe: PeerProbe,
    },
    Wake(SocketAddr, Wake),
    /// A line for the log of the task.
    Note(String),
    /// The task has handed over its shards, and can exit.
    Left,
}

#[derive(Debug)]
pub(crate) struct ServiceTask<R> {
    membership: Membership,
    shards: ShardHost<R>,
}

impl<R> ServiceTask<R> {
    pub(crate) fn new(config: TaskConfig, now: Time) -> Self {
        Self {
            membership: Membership::new(config.id, config.member.clone(), now),
            shards: ShardHost::new(config, now),
        }
    }

    pub(crate) fn layout(&self) -> &Layout {
        self.membership.layout()
    }

    pub(crate) fn answer_probe(&self, now: Time) -> ProbeAnswer {
        self.membership.answer_probe(self.shards.held(), now)
    }

    pub(crate) fn active_actors(&self, now: Time) -> impl Iterator<Item = ActorRow> {
        self.shards.rows(now)
    }

    /// Returns sentences about a failing store, about blocked threads, and about stored messages that fail.
    pub(crate) fn problems(&self) -> Vec<String> {
        self.shards.problems()
    }

    /// Returns the ID of the request that an actor is running, if a call waits for the end of that request.
    pub(crate) fn request_ahead_of(&self, call: &AwaitedCall) -> Option<String> {
        self.shards.request_ahead_of(call)
    }

    pub(crate) fn retained_messages(&self) -> RetainedMessages {
        self.shards.problems.retained_messages()
    }

    fn thread_blocked(&mut self, blocked: &BlockedThread, now: Time, out: &mut Vec<Output<R>>) {
        if blocked.is_overdue() {
            // The shards are released first, so that the culprit starts no further turn.
            self.membership.leave(now);
            self.settle(now, out);
        }
        self.shards.thread_blocked(blocked, now, out);
    }

    /// Passes the decisions of each part to the other one, and starts the requests that are due.
    fn settle(&mut self, now: Time, out: &mut Vec<Output<R>>) {
        if let Some(assignment) = self.membership.take_assignment() {
            self.shards.assign(assignment, now, out);
        }
        self.shards.start_requests(now, out);
        let mut wakes: BTreeMap<SocketAddr, Vec<ShardId>> = BTreeMap::new();
        for shard in self.shards.take_foreign_wakes() {
            if let Some((_, owner)) = self.layout().owner_of(shard) {
                wakes.entry(owner.address).or_default().push(shard);
            }
        }
        out.extend(wakes.into_iter().map(|(address, shards)| Output::Wake(address, Wake { shards })));
        if self.shards.is_empty() {
            self.membership.confirm_release(now);
        }
    }
}

impl<R> Machine for ServiceTask<R> {
    type Input = Input<R>;
    type Output = Output<R>;

    fn handle(&mut self, now: Time, input: Input<R>, out: &mut Vec<Output<R>>) {
        match input {
            Input::Call(call, caller) => self.shards.call(call, caller, now, out),
            Input::Executed { actor, activation, result } => {
                self.shards.executed(&actor, activation, result, now, out)
            }
            Input::Store(response) => self.shards.store_responded(response, now, out),
            Input::StoreMeasured { used_bytes, quota_bytes } => {
                self.shards.store_measured(used_bytes, quota_bytes)
            }
            Input::Layout(response) => self.membership.layout_responded(response, now, out),
            Input::Probed(probe) => self.membership.learn_version(probe.layout_version, now),
            Input::ProbeEnded { peer, answer } => self.membership.probe_ended(peer, answer, now),
            Input::Woken(wake) => self.shards.wake(&wake.shards, now),
            Input::BreakCycle(cycle) => self.shards.break_cycle(&cycle, now, out),
            Input::Blocked(blocked) => self.thread_blocked(&blocked, now, out),
            Input::Leave => self.membership.leave(now),
        }
        self.settle(now, out);
    }

    fn deadline(&self) -> Option<Time> {
        Some(self.membership.deadline().min(self.shards.deadline()))
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output<R>>) {
        self.membership.tick(now, out);
        self.shards.tick(now, out);
        self.settle(now, out);
    }

    fn check(&self) {
        self.shards.check();
    }
}
