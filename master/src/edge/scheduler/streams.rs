//! Event streams of schedulers that are subscribed over HTTP.

use std::sync::Arc;

use bytes::Bytes;
use libactor::http::{EventEncoder, EventStreams, NewStream, StreamCut, StreamLimits};
use libactor::{Feeder, Node};
use protocol::Uuid;
use protocol::messages::Event;
use protocol::wire::convert::{self, EventContext};
use protocol::wire::{self, Format, recordio};

use crate::core::Input;
use crate::edge::limits::MAX_STREAMS;

/// Last event of a stream that was cut because its client did not read.
const CUT: &str = "Connection closed: this subscriber does not read its events";

/// Encodes events as records in the format that the scheduler accepts.
pub(crate) struct SchedulerEncoder {
    format: Format,
    /// Properties of the framework on which the encoding of some events depends.
    pub(crate) context: EventContext,
}

impl EventEncoder for SchedulerEncoder {
    type Event = Event;

    fn encode(&self, event: &Event) -> Bytes {
        recordio::record(&wire::encode(self.format, &convert::scheduler_event(event, &self.context)))
    }

    fn is_last(event: &Event) -> bool {
        matches!(event, Event::Error(_))
    }
}

pub(crate) type SchedulerStreams = EventStreams<Input, SchedulerEncoder>;

pub(crate) type NewSchedulerStream = NewStream<Input, SchedulerEncoder>;

/// Creates an empty set of streams for an actor on `node`.
pub(crate) fn streams(feeder: Arc<Feeder<Input>>, node: &Node) -> Arc<SchedulerStreams> {
    let limits: StreamLimits = node.http_limits().stream();
    let exited = |pid, cut: Option<StreamCut>| match cut {
        Some(cut) if cut.is_slow_client() => Input::Unresponsive { pid },
        _ => Input::Exited { pid },
    };
    Arc::new(EventStreams::new(feeder, node.address(), limits, MAX_STREAMS, exited))
}

/// Opens a stream. Returns `None` if too many are open, or the system has no randomness for its id.
pub(crate) fn open(
    streams: &Arc<SchedulerStreams>,
    format: Format,
    context: EventContext,
) -> Option<NewSchedulerStream> {
    let id = Uuid::from_random(libactor::entropy()?).to_string();
    streams.open(id, SchedulerEncoder { format, context }, Some(&Event::Error(CUT.to_owned())))
}
