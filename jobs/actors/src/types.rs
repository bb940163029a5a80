//! The types of actors that a program can start in its tasks.

use std::any::{TypeId, type_name};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libactor::codec;
use libactor::{Backoff, Behavior, InPlace, Message, SpawnError};
use serde::Serialize;

use crate::Error;
use crate::limits::{MAILBOX_MESSAGES, MAX_STATE_BYTES};
use crate::messages::{ActorId, ActorRequest, ActorSpec, OwnerRequest};
use crate::notes::note;
use crate::process::ActorProcess;

/// Delays after panics. They are short, because other requests wait in the mailbox meanwhile.
const BACKOFF: Backoff = Backoff {
    min: Duration::from_millis(1),
    max: Duration::from_secs(1),
    reset_after: Duration::from_secs(1),
};

#[derive(Clone, Debug)]
struct ActorType {
    id: TypeId,
    name: &'static str,
    start: fn(&Arc<ActorProcess>, ActorSpec, usize) -> Result<(), SpawnError>,
}

/// The types of actors that a program can start in its pools: `ActorTypes::of::<Shard>().and::<Reader>()`.
#[derive(Clone, Debug)]
pub struct ActorTypes(Vec<ActorType>);

impl ActorTypes {
    /// Returns a list with one type. The type needs `#[message]`, because the initial state is sent to a task.
    pub fn of<A: Behavior + Message>() -> Self {
        Self(Vec::new()).and::<A>()
    }

    /// Adds another type to the list.
    #[must_use]
    pub fn and<A: Behavior + Message>(mut self) -> Self {
        // Conflicting handlers cause their panic here, rather than in a task.
        A::mailbox_capacity();
        self.0.push(ActorType {
            id: TypeId::of::<A>(),
            name: short_name::<A>(),
            start: start_from_spec::<A>,
        });
        self
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.0.iter().map(|kind| kind.name.to_owned()).collect()
    }

    pub(crate) fn kind_of<A: 'static>(&self) -> Result<usize, Error> {
        self.0.iter().position(|kind| kind.id == TypeId::of::<A>()).ok_or_else(|| {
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
        (self.0[spec.kind].start)(process, spec, worker)
    }
}

/// Returns the name of a type without its module.
pub(crate) fn short_name<A>() -> &'static str {
    let name = type_name::<A>();
    let path = name.split('<').next().unwrap_or(name);
    &name[path.rfind(':').map_or(0, |last| last + 1)..]
}

/// Returns the size of a value as its receiver counts it. The error is the reason why the value cannot be sent.
pub(crate) fn checked_size<T: Serialize>(value: &T, limit: usize) -> Result<usize, String> {
    match codec::measure(value) {
        Ok(size) if size <= limit => Ok(size),
        Ok(size) => {
            Err(format!("it has {size} bytes, and the limit is {limit}; send the data in several messages"))
        }
        Err(error) => Err(format!("it cannot be serialized: {error}")),
    }
}

/// Encodes an initial state, and checks that a task can decode it.
pub(crate) fn encode_state<A: Message>(process: &Arc<ActorProcess>, state: &A) -> Result<Bytes, Error> {
    let invalid = |reason| {
        Error::Invalid(format!("the initial state of {} cannot be sent, because {reason}", short_name::<A>()))
    };
    checked_size(state, MAX_STATE_BYTES).map_err(invalid)?;
    let encoded = codec::with_encoded(state, MAX_STATE_BYTES, Bytes::copy_from_slice);
    let bytes = encoded.map_err(|_| invalid(format!("it has more than {MAX_STATE_BYTES} bytes")))?;
    let decoded = process.within(|| codec::decode::<A>(&bytes));
    decoded.map_err(|error| invalid(format!("it cannot be deserialized: {error}")))?;
    Ok(bytes)
}

/// Informs the owner when an actor has ended, so that no later run starts it again.
struct EndReport {
    process: Arc<ActorProcess>,
    id: ActorId,
}

impl Drop for EndReport {
    fn drop(&mut self) {
        self.process
            .tell_owner(OwnerRequest { pool: self.process.pool, request: ActorRequest::Ended(self.id) });
    }
}

fn start_from_spec<A: Behavior + Message>(
    process: &Arc<ActorProcess>,
    spec: ActorSpec,
    worker: usize,
) -> Result<(), SpawnError> {
    let ActorSpec { id, name, state, .. } = spec;
    let report = EndReport { process: process.clone(), id };
    start_here(process, id, name, worker, move || {
        let _until_the_end = &report;
        let decoded = codec::decode::<A>(&state);
        decoded
            .inspect_err(|error| note(format_args!("cannot start the actor {}: {error}", short_name::<A>())))
            .ok()
    })
}

/// Starts an actor in this process, with a new state after each panic.
pub(crate) fn start_here<A: Behavior>(
    process: &Arc<ActorProcess>,
    id: ActorId,
    name: Option<String>,
    worker: usize,
    mut make: impl FnMut() -> Option<A> + Send + 'static,
) -> Result<(), SpawnError> {
    let settings = InPlace { backoff: BACKOFF, mailbox: MAILBOX_MESSAGES, worker };
    let home = process.clone();
    let make = move |failure: Option<String>| {
        home.adopt_thread();
        if let Some(reason) = failure {
            let name = name.as_ref().map(|name| format!(" '{name}'")).unwrap_or_default();
            note(format_args!("restarting the actor {}{name}: {reason}", short_name::<A>()));
        }
        make()
    };
    process.node.supervise_in_place(&id.name_in(process.run.number), settings, make).map(drop)
}
