//! Bytes that a real node reads from a connection on the loopback interface.

use std::sync::{Arc, Weak};
use std::time::Duration;

use libactor::http::StatusCode;
use libactor::libprocess::{DropReason, Endpoint, Handling, ReceivedMessage, Receiver};
use libactor::{HttpRequest, HttpResponse, Node, NodeConfig, Pid, actor, message};
use protocol::messages::{AgentCall, AgentEvent, Event, ExecutorCall, ExecutorEvent, SchedulerCall};
use protocol::wire::negotiate;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{LocalSet, yield_now};

use crate::model_master::ModelMaster;
use crate::{Verdict, records};

/// The first bytes of a node that listens at 127.0.0.1:1.
const PREFACE: &[u8] = b"\x93lactor\n\x03\x00\x0b\x00127.0.0.1:1\0\0\0\0\0\0\0\0";
/// Number of turns that the node gets before the client closes its side, which cancels unanswered requests.
const TURNS: usize = 8;

/// Sends each record as a frame, after a preface. An input that starts like a preface is sent as it is.
pub fn frames(input: &[u8]) -> Verdict {
    let mut bytes = Vec::new();
    if input.first() == PREFACE.first() {
        bytes.extend_from_slice(input);
    } else {
        bytes.extend_from_slice(PREFACE);
        for record in records(input) {
            bytes.extend((record.len() as u32).to_le_bytes());
            bytes.extend_from_slice(record);
        }
    }
    let messages = SERVER.with(|server| {
        server.exchange(&bytes);
        server.take_messages()
    });
    if messages.is_empty() {
        return Verdict::Rejected;
    }
    let mut master = ModelMaster::new();
    for message in messages {
        match message {
            DecodedMessage::Scheduler(call) => master.scheduler_call(call),
            DecodedMessage::Agent(call) => master.agent_call(call),
            DecodedMessage::Other => {}
        }
    }
    Verdict::of(!master.has_rejected)
}

/// Sends the input to the HTTP server, which also reads the heads and chunks of libprocess messages.
pub fn request_heads(input: &[u8]) -> Verdict {
    let response = SERVER.with(|server| server.exchange(input));
    Verdict::of(response.starts_with(b"HTTP/1.1 2"))
}

thread_local! {
    /// Never dropped, because the runtime's own thread-local values may be gone by then.
    static SERVER: &'static FuzzedNode = Box::leak(Box::new(FuzzedNode::start()));
}

struct FuzzedNode {
    runtime: Runtime,
    tasks: LocalSet,
    node: Node,
    _receiver: Arc<LibprocessSink>,
}

impl FuzzedNode {
    fn start() -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime must start");
        let tasks = LocalSet::new();
        let start = async {
            let node = Node::bind(NodeConfig::default()).await.expect("the node must get a port");
            node.spawn("inbox", Inbox { messages: Vec::new() }).expect("the name must be free");
            let receiver = Arc::new_cyclic(|me: &Weak<LibprocessSink>| LibprocessSink {
                _endpoint: Endpoint::new(&node, "sink", me.clone()),
            });
            (node, receiver)
        };
        let (node, receiver) = tasks.block_on(&runtime, start);
        Self { runtime, tasks, node, _receiver: receiver }
    }

    /// Sends bytes on a new connection, and returns all that the node sends until it closes the connection.
    fn exchange(&self, bytes: &[u8]) -> Vec<u8> {
        let mut response = Vec::new();
        self.tasks.block_on(&self.runtime, async {
            let mut stream = TcpStream::connect(self.node.address()).await.expect("the node must listen");
            stream.set_nodelay(true).expect("the socket must be open");
            let (mut reader, mut writer) = stream.split();
            let send = async {
                // Two parts, so that the node has to continue an incomplete head, chunk or frame.
                let (first, second) = bytes.split_at(bytes.len() / 2);
                for part in [first, second] {
                    writer.write_all(part).await?;
                    for _ in 0..TURNS {
                        yield_now().await;
                    }
                }
                writer.shutdown().await
            };
            // Both fail if the node resets the connection because the input is invalid.
            let _ = tokio::join!(send, reader.read_to_end(&mut response));
        });
        response
    }

    fn take_messages(&self) -> Vec<DecodedMessage> {
        let inbox = self.node.pid("inbox");
        let request = self.node.ask(&inbox, TakeMessages, Duration::from_secs(3600));
        self.tasks.block_on(&self.runtime, request).expect("the actor must still run")
    }
}

#[message]
enum DecodedMessage {
    Scheduler(SchedulerCall),
    Agent(AgentCall),
    /// A message that is not for a master.
    Other,
}

#[message(reply = Vec<DecodedMessage>)]
struct TakeMessages;

/// Receives the messages of all components, and serves a page.
struct Inbox {
    messages: Vec<DecodedMessage>,
}

#[actor]
impl Inbox {
    fn scheduler_call(&mut self, call: SchedulerCall) {
        self.messages.push(DecodedMessage::Scheduler(call));
    }

    fn agent_call(&mut self, call: AgentCall) {
        self.messages.push(DecodedMessage::Agent(call));
    }

    fn executor_call(&mut self, _: ExecutorCall) {
        self.messages.push(DecodedMessage::Other);
    }

    fn scheduler_event(&mut self, _: Event) {
        self.messages.push(DecodedMessage::Other);
    }

    fn agent_event(&mut self, _: AgentEvent) {
        self.messages.push(DecodedMessage::Other);
    }

    fn executor_event(&mut self, _: ExecutorEvent) {
        self.messages.push(DecodedMessage::Other);
    }

    fn take_messages(&mut self, _: TakeMessages) -> Vec<DecodedMessage> {
        std::mem::take(&mut self.messages)
    }

    /// Reads the headers as Mesos's APIs do, and responds with the form in the body.
    #[page("/api")]
    fn api(&mut self, request: HttpRequest) -> HttpResponse {
        let content = negotiate::request(request.method.as_str(), request.header("content-type"));
        let accept = negotiate::agent_response(request.header("accept"), request.header("message-accept"));
        if content.is_err() || accept.is_err() {
            return HttpResponse::empty(StatusCode::NOT_ACCEPTABLE);
        }
        HttpResponse::json(&request.form())
    }
}

struct LibprocessSink {
    _endpoint: Endpoint,
}

impl Receiver for LibprocessSink {
    fn receive(&self, _: ReceivedMessage) -> Handling<'_, Result<(), DropReason>> {
        Box::pin(async { Ok(()) })
    }

    fn exited(&self, _: Pid, _: bool) -> Handling<'_, ()> {
        Box::pin(async {})
    }
}
