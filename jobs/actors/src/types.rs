//! The types of actors that a program can start in its tasks.

use std::any::{TypeId, type_name};
use std::sync::Arc;

use bytes::Bytes;
use libactor::codec::named::{self, NamedError};
use libactor::placement::{decode_for, without_module};
use libactor::{Behavior, Message, Node, SpawnError};

use crate::Error;
use crate::limits::MAX_STATE_BYTES;
use crate::messages::ActorSpec;
use crate::notes::note;
use crate::process::ActorProcess;
use crate::service::Providers;
use crate::service::types::{HttpMessage, KeyedType};

#[derive(Clone, Debug)]
struct ActorType {
    id: TypeId,
    name: &'static str,
    start: fn(&Arc<ActorProcess>, ActorSpec, usize) -> Result<(), SpawnError>,
}

/// The types of actors that the tasks of a program can run.
///
/// Write `ActorTypes::of::<Shard>().and::<Reader>()` for pools, and `ActorTypes::new().durable::<Account>()` for a service.
#[derive(Clone, Debug, Default)]
pub struct ActorTypes {
    pooled: Vec<ActorType>,
    pub(crate) keyed: Vec<KeyedType>,
    pub(crate) http: Vec<HttpMessage>,
    pub(crate) providers: Providers,
}

impl ActorTypes {
    /// Returns a list with one type for pools. The type needs `#[message]`, because the initial state is sent to a task.
    pub fn of<A: Behavior + Message>() -> Self {
        Self::new().and::<A>()
    }

    /// Returns an empty list.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds another type for pools.
    #[must_use]
    pub fn and<A: Behavior + Message>(mut self) -> Self {
        // Conflicting handlers cause their panic here, rather than in a task.
        A::mailbox_capacity();
        self.pooled.push(ActorType {
            id: TypeId::of::<A>(),
            name: short_name::<A>(),
            start: start_from_spec::<A>,
        });
        self
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.pooled.iter().map(|kind| kind.name.to_owned()).collect()
    }

    pub(crate) fn kind_of<A: 'static>(&self) -> Result<usize, Error> {
        self.pooled.iter().position(|kind| kind.id == TypeId::of::<A>()).ok_or_else(|| {
            let name = short_name::<A>();
            Error::Invalid(format!(
                "the tasks do not know the actor {name}; add `.and::<{name}>()` to the `ActorTypes`"
            ))
        })
    }

    /// Starts an actor in this task. The greeting has shown that the owner has the same list.
    pub(crate) fn start(
        &self,
        process: &Arc<ActorProcess>,
        spec: ActorSpec,
        worker: usize,
    ) -> Result<(), SpawnError> {
        (self.pooled[spec.kind].start)(process, spec, worker)
    }
}

/// Returns the name of a type without its module.
pub(crate) fn short_name<A>() -> &'static str {
    without_module(type_name::<A>())
}

/// Encodes an initial state, and checks that a task can decode it.
pub(crate) fn encode_state<A: Message>(node: &Node, state: &A) -> Result<Bytes, Error> {
    let invalid = |reason: NamedError| {
        Error::Invalid(format!("the initial state of {} cannot be sent, because {reason}", short_name::<A>()))
    };
    let bytes = named::encode(state, MAX_STATE_BYTES).map_err(invalid)?;
    decode_for(node, || named::decode::<A>(&bytes)).map_err(invalid)?;
    Ok(bytes.into_boxed_slice().into())
}

fn start_from_spec<A: Behavior + Message>(
    process: &Arc<ActorProcess>,
    spec: ActorSpec,
    worker: usize,
) -> Result<(), SpawnError> {
    let state = spec.state.clone();
    let node = process.node.clone();
    process.host(spec, worker, move || {
        let decoded = decode_for(&node, || named::decode::<A>(&state));
        decoded
            .inspect_err(|error| note(format_args!("cannot start the actor {}: {error}", short_name::<A>())))
            .ok()
    })
}
