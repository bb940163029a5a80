//! Simulated HTTP edge of an agent: pending calls and open event streams of executors.

use std::collections::BTreeMap;

use agent::core::{Input, Rejection, RequestId};
use libactor::Pid;
use libactor::sim::Context;
use protocol::messages::{ExecutorCall, ExecutorEvent};

use super::Message;

/// Pending calls and open streams.
#[derive(Debug, Default)]
pub(super) struct ExecutorStreams {
    last_request: u64,
    /// The caller of each pending call, and the number of the stream that the call opens.
    pending: BTreeMap<RequestId, (Pid, Option<u64>)>,
    /// The executor and the stream number of each open stream, by the pid that the agent machine uses for the stream.
    open: BTreeMap<Pid, (Pid, u64)>,
}

impl ExecutorStreams {
    /// Registers a call, and returns the input for the agent machine.
    pub(super) fn call(&mut self, me: &Pid, from: Pid, call: ExecutorCall, number: Option<u64>) -> Input {
        self.last_request += 1;
        let request_id = RequestId(self.last_request);
        let stream = number.map(|number| Pid::stream(&format!("{from}#{number}"), me.address()));
        self.pending.insert(request_id, (from, number));
        let ExecutorCall { framework_id, executor_id, container_id: _, call } = call;
        Input::HttpCall { request_id, framework_id, executor_id, stream, call }
    }

    /// Handles the agent machine's response to a call.
    pub(super) fn respond(
        &mut self,
        request_id: RequestId,
        response: Result<(), (Rejection, String)>,
        cx: &mut Context<Message>,
    ) {
        let (to, number) = self.pending.remove(&request_id).expect("each call must be answered once");
        match (response, number) {
            (Ok(()), Some(number)) => {
                let stream = Pid::stream(&format!("{to}#{number}"), cx.me().address());
                self.open.insert(stream, (to, number));
            }
            // The executor retries on its own.
            (Ok(()), None) | (Err((Rejection::Unavailable, _)), _) => {}
            (Err((_, why)), _) => cx.send(&to, Message::ExecutorCallRejected(why)),
        }
    }

    /// Sends an event on a stream. The event is lost if the stream is closed.
    pub(super) fn send(&self, stream: &Pid, event: ExecutorEvent, cx: &mut Context<Message>) {
        if let Some((to, number)) = self.open.get(stream) {
            cx.send(to, Message::ExecutorStream { number: *number, event: Some(event) });
        }
    }

    /// Links to the executor that reads a stream, since the stream ends with that process.
    pub(super) fn link(&self, stream: &Pid, cx: &mut Context<Message>) {
        let (process, _) = self.open.get(stream).expect("a stream must be open when it is linked");
        cx.link(process);
    }

    pub(super) fn close(&mut self, stream: &Pid, cx: &mut Context<Message>) {
        if let Some((to, number)) = self.open.remove(stream) {
            cx.send(&to, Message::ExecutorStream { number, event: None });
        }
    }

    /// Removes and returns the streams of an executor: all of them, or only the one with this number.
    pub(super) fn remove(&mut self, process: &Pid, only: Option<u64>) -> Vec<Pid> {
        let matches =
            |reader: &(Pid, u64)| reader.0 == *process && only.is_none_or(|number| number == reader.1);
        let removed: Vec<Pid> =
            self.open.iter().filter(|(_, reader)| matches(reader)).map(|(pid, _)| pid.clone()).collect();
        removed.iter().for_each(|stream| drop(self.open.remove(stream)));
        removed
    }
}
