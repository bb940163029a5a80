//! The messages between the clients and the tasks of a service. Programs of different versions exchange them.

use std::net::SocketAddr;

use api::actors::ActorCensus;
use bytes::Bytes;
use libactor::{Pid, message};
use serde::{Deserialize, Serialize};

use super::limits::MAX_ERROR_CHARS;
use super::records::{ActorAddress, ClusterTime, EncodedMessage, RequestId, ShardId};

/// The name of the actor of each task that receives these messages.
pub(crate) const GATEWAY: &str = "service";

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
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CallOutcome {
    /// The request has taken effect, and the store has confirmed that.
    Replied(Bytes),
    /// The same, but the reply to the first copy of the request was too large to be remembered.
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
    /// The store has no room for the change.
    StoreFull,
    /// An earlier request with this key for idempotence had another message.
    ReusedKey,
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
