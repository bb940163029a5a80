//! Simulated HTTP API for schedulers: the connections of a master, and the event stream of a client.

use std::collections::BTreeMap;

use access::Subject;
use libactor::sim::Context;
use libactor::{Pid, Random};
use master::core::{Input, OperatorRequest, RequestId, Response};
use protocol::messages::{Call, Event, SchedulerCall};

use super::Message;

/// Pending calls and open event streams of a master.
#[derive(Debug)]
pub struct SchedulerStreams {
    master: Pid,
    /// The actor that reads each stream.
    readers: BTreeMap<Pid, Pid>,
    /// The callers that wait for a response.
    pending: BTreeMap<RequestId, Caller>,
    next_request: u64,
}

#[derive(Debug)]
enum Caller {
    Client(Pid),
    Operator(OperatorRequest),
}

impl SchedulerStreams {
    pub fn new(master: Pid) -> Self {
        Self { master, readers: BTreeMap::new(), pending: BTreeMap::new(), next_request: 0 }
    }

    /// Registers a call, and returns the inputs for the master machine. A client that subscribes closes its
    /// previous stream; the machine may learn of this before or after the subscription.
    pub fn call(
        &mut self,
        from: Pid,
        stream_id: Option<String>,
        (request, call): (u64, SchedulerCall),
        random: &mut Random,
        cx: &mut Context<Message>,
    ) -> Vec<Input> {
        if !matches!(call.call, Call::Subscribe { .. }) {
            let request_id = self.register(Caller::Client(from));
            let framework_id =
                call.framework_id.expect("only a first subscription may lack the framework ID");
            return vec![Input::Call {
                request_id,
                subject: Subject::ADMIN,
                framework_id,
                stream_id,
                call: call.call,
            }];
        }
        let closed = self.remove_client(&from).into_iter().map(|pid| Input::Exited { pid });
        let mut inputs: Vec<Input> = closed.collect();
        let id = format!("{:032x}", random.next_u128());
        let stream = Pid::stream(&id, self.master.address());
        self.readers.insert(stream.clone(), from.clone());
        cx.send(&from, Message::StreamOpened { id, request });
        let subscribe = Input::Scheduler { from: stream, subject: Subject::ADMIN, call };
        inputs.insert(if random.chance(500) { 0 } else { inputs.len() }, subscribe);
        inputs
    }

    fn register(&mut self, from: Caller) -> RequestId {
        let request_id = RequestId(self.next_request);
        self.next_request += 1;
        self.pending.insert(request_id, from);
        request_id
    }

    /// Registers an operator's request, and returns the input for the master machine.
    pub fn operator_request(&mut self, subject: Subject, request: OperatorRequest) -> Input {
        let request_id = self.register(Caller::Operator(request.clone()));
        Input::Operator { request_id, subject, request }
    }

    /// Removes a client that has disconnected, and returns its streams.
    pub fn remove_client(&mut self, client: &Pid) -> Vec<Pid> {
        let theirs = self.readers.iter().filter(|(_, reader)| *reader == client);
        let streams: Vec<Pid> = theirs.map(|(stream, _)| stream.clone()).collect();
        self.readers.retain(|_, reader| reader != client);
        streams
    }

    /// Sends an event to a scheduler. Events for closed streams are lost, and an error closes the stream.
    pub fn send(&mut self, to: &Pid, event: Event, cx: &mut Context<Message>) {
        let Some(id) = to.stream_id() else { return cx.send(to, Message::Event(event)) };
        let Some(client) = self.readers.get(to) else { return };
        let is_error = matches!(event, Event::Error(_));
        cx.send(client, Message::StreamEvent { stream_id: id.to_owned(), event });
        if is_error {
            self.close(to, cx);
        }
    }

    /// Links to an actor, or to the client that reads a stream.
    pub fn link(&self, pid: &Pid, cx: &mut Context<Message>) {
        match self.readers.get(pid) {
            Some(client) => cx.link(client),
            None => cx.link(pid),
        }
    }

    /// Removes the link to an actor, or closes a stream.
    pub fn unlink(&mut self, pid: &Pid, cx: &mut Context<Message>) {
        if pid.stream_id().is_some() { self.close(pid, cx) } else { cx.unlink(pid) }
    }

    fn close(&mut self, stream: &Pid, cx: &mut Context<Message>) {
        let Some(client) = self.readers.remove(stream) else { return };
        if let Some(id) = stream.stream_id() {
            cx.send(&client, Message::StreamClosed(id.to_owned()));
        }
        if !self.readers.values().any(|other| *other == client) {
            cx.unlink(&client);
        }
    }

    /// Delivers the response to a call.
    ///
    /// # Panics
    /// If the call has been answered before.
    pub fn respond(&mut self, request_id: RequestId, response: Response, cx: &mut Context<Message>) {
        match self.pending.remove(&request_id).expect("a call must be answered only once") {
            Caller::Client(client) => cx.send(&client, Message::HttpResponse(response)),
            Caller::Operator(request) => {
                cx.send(&super::operator::address(), Message::OperatorResponse { request, response });
            }
        }
    }

    /// Returns the number of calls without a response.
    pub fn pending_calls(&self) -> usize {
        self.pending.len()
    }

    /// Checks that only operators' requests are pending, since other calls must be answered at once.
    ///
    /// # Panics
    /// If a scheduler's call is pending.
    pub fn check(&self) {
        let operators = self.pending.values().all(|caller| matches!(caller, Caller::Operator(_)));
        assert!(operators, "scheduler calls must be answered at once: {:?}", self.pending);
    }
}

/// The event stream of a client.
#[derive(Debug, Default)]
pub struct SubscriptionStream {
    id: Option<String>,
    /// The connection of the newest subscription.
    request: Option<u64>,
}

impl SubscriptionStream {
    /// Returns the message for a call. A subscription closes the current stream.
    pub fn send(&mut self, call: SchedulerCall, request: u64) -> Message {
        if matches!(call.call, Call::Subscribe { .. }) {
            self.id = None;
            self.request = Some(request);
        }
        Message::SchedulerHttpCall { stream_id: self.id.clone(), request, call }
    }

    /// Handles the opening of a stream. Streams of earlier subscriptions, or of an earlier process, are
    /// ignored.
    pub fn open(&mut self, id: String, request: u64) {
        if self.request == Some(request) {
            self.id = Some(id);
        }
    }

    /// Whether this is the current stream.
    pub fn has_id(&self, id: &str) -> bool {
        self.id.as_deref() == Some(id)
    }

    /// Handles the end of a stream. Returns whether it was the current one.
    pub fn close(&mut self, id: &str) -> bool {
        let matches = self.has_id(id);
        if matches {
            self.id = None;
        }
        matches
    }
}
