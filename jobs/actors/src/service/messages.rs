//! The messages between the clients and the tasks of a service. Programs of different versions exchange them.

use std::net::SocketAddr;
use std::sync::Arc;

use api::actors::ActorCensus;
use bytes::Bytes;
use libactor::{Pid, message};
use serde::{Deserialize, Serialize};

use super::limits::{ENTRY_OVERHEAD, MAX_ERROR_CHARS};
use super::operator::{FailingMessage, StoredActor};
use super::records::{ActorAddress, ClusterTime, EncodedMessage, InboxSlot, RequestId, ShardId};

/// The name of the actor of each task that receives these messages.
pub(crate) const GATEWAY: &str = "service";

/// The reason why an import is refused, after the name of its actor.
pub(crate) const OTHER_REMINDERS: &str = "has other reminders already; to replace them, add --replace";

pub(crate) fn gateway_at(address: SocketAddr) -> Pid {
    Pid::new(GATEWAY, address)
}

/// One attempt to deliver a request to an actor.
#[message(name = "meseta.service.Call", reply = CallOutcome)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) to: ActorAddress,
    pub(crate) content: CallContent,
    pub(crate) id: RequestId,
    /// The lowest number of the session's requests to this actor for which the client still waits.
    pub(crate) first_open: u64,
    pub(crate) issued: ClusterTime,
    pub(crate) copies: Copies,
}

/// The other copies of a request. If there may be any, the actor remembers even a result that changes nothing, because
/// such a copy could otherwise arrive later, and take effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Copies {
    None,
    /// The request has a key for idempotence, so another client may send it too.
    Keyed,
    /// An earlier attempt of this client has no known result.
    Repeated,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CallContent {
    Message(EncodedMessage),
    /// Deletes the actor without reading its state.
    Delete,
    /// The gateway checks the token before the call reaches the machine.
    Operator {
        token: OperatorToken,
        change: OperatorChange,
    },
}

impl CallContent {
    pub(crate) fn operator_change(&self) -> Option<&OperatorChange> {
        if let Self::Operator { change, .. } = self { Some(change) } else { None }
    }

    pub(crate) fn discarded_slot(&self) -> Option<InboxSlot> {
        if let OperatorChange::Discard(slot) = self.operator_change()? { Some(*slot) } else { None }
    }
}

/// A random value in the masters' store. It shows that a client may use the state, and not only call the actors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OperatorToken(pub(crate) Bytes);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum OperatorChange {
    /// Sets the state and the reminders. An actor that has another state or other reminders is changed only with `replaces`.
    Import { image: ActorImage, replaces: bool },
    /// Removes a stored message to the actor, if it still has this slot.
    Discard(InboxSlot),
}

/// The content of an exported actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActorImage {
    /// Absent for the default state.
    pub(crate) state: Option<Bytes>,
    pub(crate) reminders: Vec<ReminderImage>,
}

impl ActorImage {
    pub(crate) fn bytes(&self) -> usize {
        let reminders = self.reminders.iter().map(|reminder| ENTRY_OVERHEAD + reminder.message.body.len());
        self.state.as_ref().map_or(0, Bytes::len) + reminders.sum::<usize>()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReminderImage {
    pub(crate) name: String,
    pub(crate) due: ClusterTime,
    pub(crate) message: EncodedMessage,
}

/// Lets any task read the store for an operator, who has neither the types of the actors nor the address of a database.
#[message(name = "meseta.service.Query", reply = Result<QueryAnswer, QueryFailure>)]
#[derive(Clone, Debug)]
pub(crate) struct StateQuery {
    pub(crate) token: OperatorToken,
    pub(crate) subject: QuerySubject,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum QuerySubject {
    /// The actors of one type or of all, from a position that an earlier answer has named.
    Actors {
        type_name: Option<String>,
        start: Option<String>,
        exports: bool,
    },
    /// The state of one actor, as JSON.
    State(ActorAddress),
    /// Whether a deletion of the actor may remove anything.
    Existence(ActorAddress),
    FailingMessages {
        start: Option<String>,
    },
    /// The content of a line of an export.
    Image {
        line: String,
        replaces: bool,
    },
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ActorPage {
    pub(crate) actors: Vec<StoredActor>,
    /// Empty unless the query exports.
    pub(crate) lines: Vec<String>,
    /// The exported actors whose reminders are too large for an import.
    pub(crate) oversized: Vec<StoredActor>,
    /// Absent after the last page.
    pub(crate) next: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum QueryAnswer {
    Actors(ActorPage),
    State(Option<String>),
    Existence(bool),
    FailingMessages { messages: Vec<(FailingMessage, InboxSlot)>, next: Option<String> },
    Image(ActorAddress, ActorImage),
}

/// The reason why a query has no answer.
#[derive(Clone, Debug, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum QueryFailure {
    /// A repetition would fail too.
    #[error(transparent)]
    Refused(Refusal),
    #[error("{0}")]
    Unavailable(String),
}

/// A call whose reply a handler awaits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AwaitedCall {
    pub(crate) to: ActorAddress,
    pub(crate) id: RequestId,
}

/// Requests the calls that must end before this one can: those that the running handler of its receiver awaits.
#[message(name = "meseta.service.Trace", reply = Vec<AwaitedCall>)]
#[derive(Clone, Debug)]
pub(crate) struct TraceCall(pub(crate) AwaitedCall);

/// Refuses a call that is part of a cycle, unless its handler has started.
#[message(name = "meseta.service.BreakCycle")]
#[derive(Clone, Debug)]
pub(crate) struct BreakCycle {
    pub(crate) call: AwaitedCall,
    /// Each waits for the next one, and the last one has made the call to the first.
    pub(crate) actors: Vec<ActorAddress>,
}

impl BreakCycle {
    pub(crate) fn refusal(&self) -> Refusal {
        let names = Vec::from_iter(self.actors.iter().chain(self.actors.first()).map(ToString::to_string));
        let reason = format!(
            "these actors wait for one another: {}; replace one call by `ctx.post`",
            names.join(" -> ")
        );
        Refusal::new(RefusalKind::Cycle, reason)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CallOutcome {
    /// The request has taken effect, and the store has confirmed that.
    Replied(Bytes),
    /// The same, but the reply to the first copy of the request is no longer remembered.
    ReplyForgotten,
    /// This attempt has had no effect, and another one would fail too.
    Refused(Refusal),
    /// This attempt has had no effect, for this reason. The next one may succeed, perhaps at another task.
    Postponed(String),
    /// This attempt may have taken effect. The next one will show that.
    Interrupted(String),
    /// This attempt has had no effect, because the actor may have forgotten whether an earlier one has. It accepts
    /// only requests that are issued after this time.
    Expired(ClusterTime),
    /// This attempt has had no effect, because the actors of its type are stored under this name.
    Renamed(Arc<str>),
}

/// The cause of a request that has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RefusalKind {
    /// The service has no actors of this type.
    UnknownType,
    /// The actor has no handler for this message.
    UnknownMessage,
    /// The key is not valid, or the actor cannot decode the message.
    Invalid,
    /// The handler has panicked or failed. A durable actor continues with the state that it had before.
    Failed,
    /// The stored state does not fit the actor's type. It stays as it is.
    UnreadableState,
    /// The message, the new state, or the messages of the handler exceed a limit.
    TooLarge,
    /// The store has no room for the change, or the task has none for another idempotency key.
    StoreFull,
    /// An earlier request with this key for idempotence had another message.
    ReusedKey,
    /// The actor waits for its caller, directly or through other actors.
    Cycle,
}

/// The reason why a request has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// The cause, for programs.
    pub kind: RefusalKind,
    /// The cause, for people.
    pub message: String,
}

impl Refusal {
    pub(crate) fn new(kind: RefusalKind, message: impl ToString) -> Self {
        Self { kind, message: message.to_string().chars().take(MAX_ERROR_CHARS).collect() }
    }

    /// Reports whether another version of the program may accept the request.
    pub(crate) fn depends_on_version(&self) -> bool {
        use RefusalKind::{Invalid, UnknownMessage, UnknownType, UnreadableState};
        matches!(self.kind, UnknownType | UnknownMessage | Invalid | UnreadableState)
    }
}

/// Checks that a task is alive, and shows it the sender's version of the layout.
#[message(name = "meseta.service.Probe", reply = ProbeAnswer)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerProbe {
    pub(crate) layout_version: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProbeAnswer {
    pub(crate) member: MemberId,
    pub(crate) layout_version: u64,
    /// The shards whose actors may still run in the task.
    pub(crate) held: Vec<ShardId>,
    /// Whether the task has lately read the layout.
    pub(crate) reaches_masters: bool,
}

/// The random ID of the process of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct MemberId(pub(crate) u64);

/// Announces new messages in the store. If it is lost, the next regular scan finds them.
#[message(name = "meseta.service.Wake")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wake {
    pub(crate) shards: Vec<ShardId>,
}

/// Requests the actors of a task for `meseta status`.
#[message(name = "meseta.service.Inspect", reply = TaskCensus)]
#[derive(Clone, Debug)]
pub(crate) struct Inspect {
    pub(crate) searches: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TaskCensus {
    /// An [`ActorCensus`] as JSON, because the HTTP API may give that type further fields.
    pub(crate) actors: String,
    pub(crate) problems: Vec<String>,
    pub(crate) retained: RetainedMessages,
}

/// The numbers of the messages that stay in the store because their handlers fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RetainedMessages {
    pub(crate) total: u64,
    /// The part of the total whose handlers hang or end their tasks.
    pub(crate) set_aside: u64,
}

impl TaskCensus {
    pub(crate) fn new(actors: &ActorCensus, problems: Vec<String>, retained: RetainedMessages) -> Self {
        Self {
            actors: serde_json::to_string(actors).expect("a census must have a JSON form"),
            problems,
            retained,
        }
    }
}
