//! Runs a session over the socket that the agent passed to the process: without a node or a connection, until the agent
//! exits. An executor in a network of its own then waits until the next agent process connects to it.
//! Without checkpointing, the session needs no further agent, and ends here.
//!
//! A node with two connections would take a fifth of the CPU time of a short task. The inherited socket also proves
//! the executor's identity.

use std::collections::VecDeque;
use std::io;
use std::os::unix::net::{UnixListener, UnixStream};

use driver::{Calls, Outcome};
use libactor::pipe::{self, PipeError, PipeReceiver, PipeSender};
use libactor::{Clock, Machine};
use protocol::messages::ExecutorEvent;

use crate::core::{Input, Output, Session};
use crate::edge::{Callbacks, Watchdog};

/// Why the session no longer uses the socket.
pub(crate) enum PipeEnd {
    /// The session is over.
    Terminated(Outcome),
    /// The agent has closed its end. The session must continue on a node, with [`Input::Exited`] as its next input.
    Disconnected(Box<Session>),
}

struct PipedSession<'a> {
    session: Session,
    callbacks: &'a Callbacks,
    watchdog: Watchdog,
    clock: &'a Clock,
    sender: PipeSender,
}

/// Runs a session until it is over or the agent closes the socket.
///
/// # Errors
/// If the runtime cannot poll the socket.
pub(crate) async fn run_session(
    stream: UnixStream,
    listener: Option<UnixListener>,
    session: Session,
    callbacks: &Callbacks,
    watchdog: Watchdog,
    clock: &Clock,
    calls: &mut Calls<Input>,
) -> io::Result<PipeEnd> {
    let (sender, mut receiver) = pipe::pipe(stream)?;
    let mut piped = PipedSession { session, callbacks, watchdog, clock, sender };
    let mut next = Some(Input::Start);
    loop {
        if let Some(outcome) = piped.handle(next.take()) {
            return Ok(PipeEnd::Terminated(outcome));
        }
        next = match piped.wait(&mut receiver, calls).await {
            Ok(input) => input,
            Err(error) => {
                if let Some(error) = error {
                    tracing::warn!(%error, "the agent's socket failed");
                }
                if listener.is_none() && piped.session.config().checkpoint {
                    return Ok(PipeEnd::Disconnected(Box::new(piped.session)));
                }
                match Box::pin(piped.accept(listener.as_ref(), calls)).await? {
                    Ok(stream) => (piped.sender, receiver) = pipe::pipe(stream)?,
                    Err(outcome) => return Ok(PipeEnd::Terminated(outcome)),
                }
                None
            }
        };
    }
}

impl PipedSession<'_> {
    /// Handles an input, timers that are due, and the inputs that result from them. Returns the outcome if the session
    /// is over.
    fn handle(&mut self, input: Option<Input>) -> Option<Outcome> {
        let mut inputs: VecDeque<Input> = input.into_iter().collect();
        let mut out = Vec::new();
        loop {
            let now = self.clock.now();
            match inputs.pop_front() {
                Some(input) => self.session.handle(now, input, &mut out),
                None if self.session.deadline().is_some_and(|due| due <= now) => {
                    self.session.tick(now, &mut out);
                }
                None => return None,
            }
            for output in out.drain(..) {
                match output {
                    // The socket reports the exit of the agent.
                    Output::Link { .. } | Output::Unlink { .. } => {}
                    Output::Send { call, .. } => {
                        if let Err(error) = self.sender.put(&call) {
                            tracing::warn!(%error, "cannot send a call to the agent");
                            inputs.push_back(Input::NotSent);
                        }
                    }
                    Output::Callback(callback) => inputs.extend(self.callbacks.send(callback).err()),
                    Output::Watchdog { after } => self.watchdog.start(after),
                    Output::Terminate(outcome) => {
                        // An error means that the agent has exited, which needs no last messages.
                        let _ = self.sender.push();
                        return Some(outcome);
                    }
                }
            }
        }
    }

    /// Runs the session without an agent until one connects, or the session is over. Calls to the agent are lost meanwhile;
    /// the session repeats its subscription.
    async fn accept(
        &mut self,
        listener: Option<&UnixListener>,
        calls: &mut Calls<Input>,
    ) -> io::Result<Result<UnixStream, Outcome>> {
        let register = |listener: &UnixListener| {
            listener.set_nonblocking(true)?;
            tokio::net::UnixListener::from_std(listener.try_clone()?)
        };
        let listener = listener.map(register).transpose()?;
        let mut next = Some(Input::Exited { pid: self.session.config().agent.clone() });
        loop {
            if let Some(outcome) = self.handle(next) {
                return Ok(Err(outcome));
            }
            next = tokio::select! {
                Some(accepted) = async { Some(listener.as_ref()?.accept().await) } => {
                    return Ok(Ok(accepted?.0.into_std()?));
                }
                Some(input) = calls.recv() => Some(input),
                () = self.clock.sleep_until_some(self.session.deadline()) => None,
            };
        }
    }

    /// Waits for the next input, or for a timer, which is `None`. Returns an error if the agent has closed the socket,
    /// with the reason if it is worth a warning.
    async fn wait(
        &mut self,
        receiver: &mut PipeReceiver,
        calls: &mut Calls<Input>,
    ) -> Result<Option<Input>, Option<PipeError>> {
        // Takes all queued calls first, to send them in one write.
        if let Some(input) = calls.try_recv() {
            return Ok(Some(input));
        }
        let all = self.sender.push()?;
        let room = self.sender.room();
        let due = self.session.deadline();
        tokio::select! {
            biased;
            Some(input) = calls.recv() => Ok(Some(input)),
            event = receiver.next::<ExecutorEvent>() => match event? {
                Some(event) => {
                    let from = self.session.config().agent.clone();
                    Ok(Some(Input::Agent { from, event }))
                }
                None => Err(None),
            },
            pushed = room.push_all(|| self.sender.push()), if !all => { pushed?; Ok(None) }
            () = self.clock.sleep_until_some(due) => Ok(None),
        }
    }
}
