//! Event streams over HTTP: responses without an end, through which a machine sends events to subscribers.
//!
//! For the machine, a subscriber is a peer like any other: it has a [`Pid`] (see [`Pid::stream`]), can be
//! linked, and is reported as exited when its client disconnects.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::{HttpBody, StreamCut, StreamLimits, StreamSender, stream};
use crate::sync::lock;
use crate::{Feeder, Pid};

/// Encodes the events of one stream, in the format that its client has negotiated.
pub trait EventEncoder: Send + 'static {
    /// Event that the machine sends.
    type Event;

    /// Encodes an event as one chunk of the response.
    fn encode(&self, event: &Self::Event) -> Bytes;

    /// Whether the stream ends after this event.
    fn is_last(event: &Self::Event) -> bool;
}

/// The open streams of a machine whose input type is `I`.
pub struct EventStreams<I, E> {
    feeder: Arc<Feeder<I>>,
    address: SocketAddr,
    limits: StreamLimits,
    max_streams: usize,
    exited: fn(Pid, Option<StreamCut>) -> I,
    open: Mutex<BTreeMap<String, OpenStream<E>>>,
}

struct OpenStream<E> {
    sender: StreamSender,
    encoder: E,
    /// Whether the machine is notified when the client disconnects.
    linked: bool,
}

impl<I: Send + 'static, E: EventEncoder> EventStreams<I, E> {
    /// Creates an empty set. `address` is that of the node, `limits` apply to each stream, and `exited`
    /// creates the input that reports a closed stream, with the reason if it is known.
    pub fn new(
        feeder: Arc<Feeder<I>>,
        address: SocketAddr,
        limits: StreamLimits,
        max_streams: usize,
        exited: fn(Pid, Option<StreamCut>) -> I,
    ) -> Self {
        Self { feeder, address, limits, max_streams, exited, open: Mutex::default() }
    }

    /// Opens a stream. `id` must be unique and impossible to guess, because anyone who knows it can act for
    /// the subscriber. `cut_event` is sent last if the stream is cut because its client does not read.
    /// Returns `None` if too many streams are open.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn open(
        self: &Arc<Self>,
        id: String,
        encoder: E,
        cut_event: Option<&E::Event>,
    ) -> Option<NewStream<I, E>> {
        let pid = Pid::stream(&id, self.address);
        let last = cut_event.map(|event| encoder.encode(event));
        let (sender, body) = stream(StreamLimits { last, ..self.limits.clone() });
        {
            let mut open = lock(&self.open);
            if open.len() >= self.max_streams {
                return None;
            }
            open.insert(id, OpenStream { sender: sender.clone(), encoder, linked: false });
        }
        let streams = self.clone();
        let watched = pid.clone();
        crate::task::spawn(async move {
            sender.closed().await;
            let cut = sender.ended();
            drop(sender);
            streams.closed(watched, cut).await;
        });
        Some(NewStream { streams: self.clone(), pid, body: Some(body) })
    }

    /// Sends an event. It is lost if the stream has closed, which is reported to the machine if it has linked the stream.
    pub fn send(&self, id: &str, event: &E::Event) {
        let mut open = lock(&self.open);
        let Some(stream) = open.get(id) else { return };
        if stream.sender.is_closed() {
            return;
        }
        let chunk = stream.encoder.encode(event);
        if E::is_last(event) {
            stream.sender.finish(Some(chunk));
            open.remove(id);
        } else {
            // An error means that the stream was cut: `closed` reports it.
            let _ = stream.sender.send(chunk);
        }
    }

    /// Reports the stream to the machine as exited when its client disconnects; at once if that has happened already.
    /// Streams that the machine itself ends are not reported.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn link(self: &Arc<Self>, pid: Pid) {
        let open = pid.stream_id().is_some_and(|id| match lock(&self.open).get_mut(id) {
            Some(stream) => {
                stream.linked = true;
                true
            }
            None => false,
        });
        if !open {
            let streams = self.clone();
            crate::task::spawn(async move { streams.report_exited(pid, None).await });
        }
    }

    /// Ends a stream after the events that were sent.
    pub fn finish(&self, id: &str) {
        if let Some(stream) = lock(&self.open).remove(id) {
            stream.sender.finish(None);
        }
    }

    /// Changes how the following events of a stream are encoded.
    pub fn update_encoder(&self, id: &str, update: impl FnOnce(&mut E)) {
        if let Some(stream) = lock(&self.open).get_mut(id) {
            update(&mut stream.encoder);
        }
    }

    /// Ends all streams, because the machine's actor has stopped.
    pub fn close(&self) {
        for stream in std::mem::take(&mut *lock(&self.open)).into_values() {
            stream.sender.finish(None);
        }
    }

    /// Removes a stream that accepts no more events. A stream that the machine has ended is no longer in the
    /// table.
    async fn closed(&self, pid: Pid, cut: Option<StreamCut>) {
        let stream = pid.stream_id().and_then(|id| lock(&self.open).remove(id));
        if stream.is_some_and(|stream| stream.linked) {
            self.report_exited(pid, cut).await;
        }
    }

    async fn report_exited(&self, pid: Pid, cut: Option<StreamCut>) {
        // An error means that the actor has stopped.
        let _ = self.feeder.feed((self.exited)(pid, cut)).await;
    }
}

impl<I, E> fmt::Debug for EventStreams<I, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EventStreams({} open)", lock(&self.open).len())
    }
}

/// A stream whose response has not been sent yet. Dropping it closes the stream.
#[derive(Debug)]
pub struct NewStream<I: Send + 'static, E: EventEncoder> {
    streams: Arc<EventStreams<I, E>>,
    pid: Pid,
    /// Present until [`NewStream::into_body`] takes it.
    body: Option<HttpBody>,
}

impl<I: Send + 'static, E: EventEncoder> NewStream<I, E> {
    /// Returns the address by which the machine knows the subscriber.
    pub fn pid(&self) -> &Pid {
        &self.pid
    }

    /// Returns the body of the response, which carries the events.
    pub fn into_body(mut self) -> HttpBody {
        self.body.take().expect("only this method takes the body")
    }
}

impl<I: Send + 'static, E: EventEncoder> Drop for NewStream<I, E> {
    fn drop(&mut self) {
        if let (Some(_), Some(id)) = (&self.body, self.pid.stream_id()) {
            self.streams.finish(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Text;

    impl EventEncoder for Text {
        type Event = &'static str;

        fn encode(&self, event: &&'static str) -> Bytes {
            Bytes::from_static(event.as_bytes())
        }

        fn is_last(event: &&'static str) -> bool {
            *event == "error"
        }
    }

    fn streams(max_streams: usize) -> Arc<EventStreams<Pid, Text>> {
        let address = "127.0.0.1:5050".parse().unwrap();
        Arc::new(EventStreams::new(
            Arc::default(),
            address,
            StreamLimits::default(),
            max_streams,
            |pid, _| pid,
        ))
    }

    #[tokio::test]
    async fn dropping_a_new_stream_closes_it() {
        let streams = streams(1);
        let unused = streams.open("a".to_owned(), Text, None).unwrap();
        assert_eq!(unused.pid().stream_id(), Some("a"));
        assert!(streams.open("b".to_owned(), Text, None).is_none(), "the limit is 1");
        drop(unused);
        let used = streams.open("b".to_owned(), Text, None).unwrap();
        let body = used.into_body();
        assert_eq!(lock(&streams.open).len(), 1);
        streams.send("b", &"event");
        assert_eq!(lock(&streams.open).len(), 1);
        streams.send("b", &"error");
        assert_eq!(lock(&streams.open).len(), 0);
        // Events to a closed stream are dropped.
        streams.send("b", &"event");
        drop(body);
    }

    #[tokio::test]
    async fn disconnected_client_closes_its_stream() {
        let streams = streams(1);
        drop(streams.open("a".to_owned(), Text, None).unwrap().into_body());
        while !lock(&streams.open).is_empty() {
            tokio::task::yield_now().await;
        }
    }
}
