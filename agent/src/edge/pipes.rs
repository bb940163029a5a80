//! Executors that are connected by a socket which they inherited at their launch.
//!
//! To the machine, such an executor is an actor like any other: it subscribes, is linked, receives events, and has
//! exited when the socket closes. Its pid has the name that the executor's actor would have on a node of its own, but
//! the address of the agent's node. An executor that has to reconnect uses a node of its own instead.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::sync::{Arc, Mutex};

use agent_base::host::crash_points;
use libactor::Pid;
use libactor::pipe::{self, PipeError, PipeReceiver, PipeSender};
use libactor::sync::lock;
use protocol::ContainerId;
use protocol::messages::{ExecutorCall, ExecutorCallKind, ExecutorEvent};
use tokio::sync::Notify;

use super::consumption::UsageSource;
use super::view::Feeder;
use crate::core::Input;

/// The open sockets.
#[derive(Debug)]
pub(crate) struct Pipes {
    feeder: Arc<Feeder>,
    node: SocketAddr,
    usage: UsageSource,
    connections: Mutex<BTreeMap<Pid, Arc<Connection>>>,
}

/// An open socket.
#[derive(Debug)]
struct Connection {
    sender: Mutex<PipeSender>,
    /// Notified when the socket did not accept all data, or is to be closed after sending it.
    flush: Notify,
    /// Notified when the socket is to be closed at once.
    abort: Notify,
}

impl Pipes {
    /// Creates an empty set of sockets. `node` is the listen address of the agent's node.
    pub(crate) fn new(feeder: Arc<Feeder>, node: SocketAddr, usage: UsageSource) -> Self {
        Self { feeder, node, usage, connections: Mutex::default() }
    }

    /// Starts to receive the calls of an executor. Must be called on a tokio runtime.
    pub(crate) fn open(self: &Arc<Self>, container_id: ContainerId, stream: UnixStream) {
        let (sender, receiver) = match pipe::pipe(stream) {
            Ok(ends) => ends,
            Err(error) => {
                return tracing::error!(%container_id, %error, "cannot use the socket of an executor");
            }
        };
        let pid = Pid::new(format!("executor-{container_id}"), self.node);
        let connection =
            Arc::new(Connection { sender: Mutex::new(sender), flush: Notify::new(), abort: Notify::new() });
        lock(&self.connections).insert(pid.clone(), connection.clone());
        libactor::task::spawn(self.clone().receive_calls(pid, container_id, connection, receiver));
    }

    /// Returns whether an executor is connected by such a socket.
    pub(crate) fn contains(&self, pid: &Pid) -> bool {
        self.connection(pid).is_some()
    }

    /// Sends an event to an executor. Returns false if it is not connected by such a socket. Events to an executor that
    /// has exited are lost, but its exit is reported.
    pub(crate) fn send(&self, pid: &Pid, event: &ExecutorEvent) -> bool {
        let Some(connection) = self.connection(pid) else { return false };
        let mut sender = lock(&connection.sender);
        let result = sender.put(event).and_then(|()| sender.push());
        drop(sender);
        match result {
            Ok(true) => {}
            Ok(false) => connection.flush.notify_one(),
            // The receiving side notices it too.
            Err(PipeError::Io(_)) => {}
            Err(error) => {
                tracing::warn!(executor = %pid, %error, "closing the connection to an executor that does not read");
                lock(&self.connections).remove(pid);
                connection.abort.notify_one();
            }
        }
        true
    }

    fn connection(&self, pid: &Pid) -> Option<Arc<Connection>> {
        if pid.address() != self.node {
            return None;
        }
        lock(&self.connections).get(pid).cloned()
    }

    /// Closes a socket after all pending events are sent.
    pub(crate) fn close(&self, pid: &Pid) {
        let connection = lock(&self.connections).remove(pid);
        if let Some(connection) = connection {
            connection.flush.notify_one();
        }
    }

    /// Closes all sockets, because the agent's actor has stopped.
    pub(crate) fn close_all(&self) {
        for connection in std::mem::take(&mut *lock(&self.connections)).into_values() {
            connection.flush.notify_one();
        }
    }

    /// Forwards the calls of an executor to the machine until the socket is closed.
    async fn receive_calls(
        self: Arc<Self>,
        pid: Pid,
        container_id: ContainerId,
        connection: Arc<Connection>,
        mut receiver: PipeReceiver,
    ) {
        // A single future for all calls: a pending notification must not be lost when a call arrives.
        let mut flushing = pin!(self.flush_pending(&pid, &connection));
        loop {
            let call = tokio::select! {
                call = receiver.next::<ExecutorCall>() => call,
                () = &mut flushing => break,
                () = connection.abort.notified() => break,
            };
            let mut call = match call {
                Ok(Some(call)) if call.container_id == container_id => call,
                Ok(Some(call)) => {
                    let other = call.container_id;
                    tracing::warn!(executor = %pid, %other, "closing the connection: the executor sent a call for another container");
                    break;
                }
                Ok(None) => break,
                Err(error) => {
                    tracing::warn!(executor = %pid, %error, "closing the connection: the executor sent an invalid call");
                    break;
                }
            };
            reach_crash_point(&call);
            self.usage.measure_for(&mut call).await;
            if self.feeder.feed(Input::Executor { from: pid.clone(), call }).await.is_err() {
                break;
            }
        }
        self.close(&pid);
        // An error means that the agent has terminated.
        let _ = self.feeder.feed(Input::Exited { pid: pid.clone() }).await;
    }

    /// Sends pending events as the socket accepts them. Returns when the socket is to be closed and nothing is pending,
    /// or on an error.
    async fn flush_pending(&self, pid: &Pid, connection: &Connection) {
        loop {
            connection.flush.notified().await;
            let room = lock(&connection.sender).room();
            let pushed = room.push_all(|| lock(&connection.sender).push()).await;
            if pushed.is_err() || !self.contains(pid) {
                return;
            }
        }
    }
}

/// Announces the crash point that a call passes.
pub(crate) fn reach_crash_point(call: &ExecutorCall) {
    match call.call {
        ExecutorCallKind::Subscribe { .. } => crash_points::reached("subscribing"),
        ExecutorCallKind::Update(_) => crash_points::reached("update-received"),
        ExecutorCallKind::Message(_) | ExecutorCallKind::Heartbeat => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heartbeat(container_id: &str) -> ExecutorCall {
        ExecutorCall {
            framework_id: "F".into(),
            executor_id: "e".into(),
            container_id: container_id.into(),
            call: ExecutorCallKind::Heartbeat,
        }
    }

    /// Returns the open sockets, the executor's end of one of them, and the executor's pid.
    fn connect() -> (Arc<Pipes>, (PipeSender, PipeReceiver), Pid) {
        let pipes =
            Arc::new(Pipes::new(Arc::default(), "127.0.0.1:5051".parse().unwrap(), UsageSource::default()));
        let (agent_end, executor_end) = UnixStream::pair().unwrap();
        pipes.open("c".into(), agent_end);
        (pipes, pipe::pipe(executor_end).unwrap(), "executor-c@127.0.0.1:5051".parse().unwrap())
    }

    #[tokio::test]
    async fn pending_events_are_sent_before_the_socket_closes() {
        let (pipes, (_sender, mut receiver), pid) = connect();
        assert!(pipes.contains(&pid));
        assert!(pipes.send(&pid, &ExecutorEvent::Heartbeat));
        pipes.close(&pid);
        assert!(!pipes.send(&pid, &ExecutorEvent::Shutdown), "the socket is closed");
        assert_eq!(receiver.next().await.unwrap(), Some(ExecutorEvent::Heartbeat));
        assert_eq!(receiver.next::<ExecutorEvent>().await.unwrap(), None);
        let other: Pid = "executor-c@127.0.0.1:6061".parse().unwrap();
        assert!(!pipes.contains(&other) && !pipes.send(&other, &ExecutorEvent::Shutdown));
    }

    #[tokio::test]
    async fn events_larger_than_the_socket_buffer_are_sent_completely() {
        let (pipes, (_sender, mut receiver), pid) = connect();
        let long = ExecutorEvent::Message(vec![7; 4 << 20].into());
        assert!(pipes.send(&pid, &long));
        assert!(pipes.send(&pid, &ExecutorEvent::Shutdown));
        assert_eq!(receiver.next().await.unwrap(), Some(long));
        assert_eq!(receiver.next().await.unwrap(), Some(ExecutorEvent::Shutdown));
    }

    #[tokio::test]
    async fn misbehaving_executors_are_disconnected() {
        let (pipes, (mut sender, mut receiver), pid) = connect();
        sender.put(&heartbeat("other")).unwrap();
        sender.push().unwrap();
        assert_eq!(receiver.next::<ExecutorEvent>().await.unwrap(), None);
        assert!(!pipes.contains(&pid));

        let (pipes, (_sender, mut receiver), pid) = connect();
        let long = ExecutorEvent::Message(vec![7; 8 << 20].into());
        let accepted = (0..100).take_while(|_| pipes.send(&pid, &long)).count();
        assert!(accepted < 20, "{accepted}");
        assert!(!pipes.contains(&pid));
        // The socket closes at once, without sending the pending events.
        let rest = receiver.next::<ExecutorEvent>().await;
        assert!(matches!(rest, Err(PipeError::Truncated)), "the last event is truncated");
    }
}
