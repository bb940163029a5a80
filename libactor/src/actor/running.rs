//! The task of an actor: handles the messages in its mailbox, a bounded number per turn.

use std::cell::Cell;
use std::collections::VecDeque;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context as Task, Poll};

use actix::{Actor, ActorContext, ActorState, AsyncContext, Running};
use tokio::sync::oneshot;

use super::{ActorEntry, Batch, Context, Ending, Handlers, Me};
use crate::incident::Incident;
use crate::limits::MAX_DELIVERIES_PER_TURN;

/// The message of a panic in the code of an actor.
struct Panic(String);

thread_local! {
    /// The messages of the current turn. Shared by the actors of a thread, so that idle ones need no memory for it.
    static TURN: Cell<VecDeque<Batch>> = const { Cell::new(VecDeque::new()) };
}

/// Runs code of an actor. The standard library omits the frames below a function with this name from the backtrace of a panic.
#[inline(never)]
fn __rust_begin_short_backtrace<T>(run: impl FnOnce() -> T) -> T {
    // A tail call would remove this frame.
    std::hint::black_box(run())
}

/// Runs an actor until it stops. Dropping it ends the actor.
pub(crate) struct RunningActor<A: Actor<Context = Context<A>>> {
    actor: A,
    context: Context<A>,
    handlers: Arc<Handlers<A>>,
    result: Option<oneshot::Sender<Ending>>,
    /// Whether the name and the mailbox outlive this state. The supervisor must release them.
    keeps_mailbox: bool,
}

// No field is structurally pinned.
impl<A: Actor<Context = Context<A>>> Unpin for RunningActor<A> {}

impl<A: Actor<Context = Context<A>>> RunningActor<A> {
    pub(crate) fn new(
        actor: A,
        me: Me,
        handlers: Arc<Handlers<A>>,
        result: Option<oneshot::Sender<Ending>>,
    ) -> Self {
        Self { actor, context: Context::new(me), handlers, result, keeps_mailbox: false }
    }

    /// Makes the actor one of several states that use the same mailbox in turn.
    pub(crate) fn in_place(mut self) -> Self {
        self.keeps_mailbox = true;
        self.context.inherited = self.entry().mailbox.len().try_into().unwrap_or(u32::MAX);
        self
    }

    fn entry(&self) -> &Arc<ActorEntry> {
        &self.context.me().entry
    }

    /// Runs code of the actor. A panic ends this actor only.
    fn guard<T>(&mut self, run: impl FnOnce(&mut A, &mut Context<A>, &Handlers<A>) -> T) -> Option<T> {
        self.catch(run).map_err(|Panic(text)| self.fail(format!("panicked: {text}"))).ok()
    }

    /// Runs code of the actor. Returns its panic as an error.
    fn catch<T>(&mut self, run: impl FnOnce(&mut A, &mut Context<A>, &Handlers<A>) -> T) -> Result<T, Panic> {
        let Self { actor, context, handlers, .. } = self;
        catch_unwind(AssertUnwindSafe(|| __rust_begin_short_backtrace(|| run(actor, context, handlers))))
            .map_err(|panic| Panic(crate::panics::message(&*panic)))
    }

    fn fail(&mut self, reason: String) {
        self.entry().fail(reason);
        self.context.terminate();
    }

    fn is_over(&self) -> bool {
        self.entry().mailbox.is_stopping() || self.context.state() == ActorState::Stopped
    }

    /// Handles messages until the mailbox is empty or the turn is over. Returns their number.
    fn run_turn(&mut self, task: &Task<'_>) -> usize {
        let entry = self.entry().clone();
        let mut turn = TURN.take();
        entry.mailbox.take(&mut turn, task);
        let mut handled = 0;
        if !turn.is_empty() {
            let result = self.catch(|actor, context, handlers| {
                while handled < MAX_DELIVERIES_PER_TURN
                    && !entry.mailbox.is_stopping()
                    && !context.waiting()
                    && let Some(batch) = turn.front_mut()
                {
                    let handle = &handlers.by_index[batch.handler];
                    // Before the call: a message whose handler panics has been taken out of the batch.
                    handled += 1;
                    handle(actor, &mut *batch.messages, context);
                    context.inherited = context.inherited.saturating_sub(1);
                    if batch.messages.len() == 0 {
                        turn.pop_front();
                    }
                }
            });
            if let Err(Panic(text)) = result {
                // The batch whose handler has panicked is still the first one.
                let message = turn.front().and_then(|batch| entry.accepted.name_of(batch.handler));
                let during = message.map_or_else(String::new, |name| format!(" while handling '{name}'"));
                self.fail(format!("panicked{during}: {text}"));
                turn.retain(|batch| batch.messages.len() > 0);
            }
            entry.mailbox.finish(handled, &mut turn);
            entry.count_handled(handled as u64);
        }
        TURN.set(turn);
        if handled > 0
            && !self.is_over()
            && let Some(after_turn) = self.handlers.after_turn
        {
            self.guard(|actor, context, _| after_turn(actor, context));
        }
        handled
    }

    /// Asks an actor that is stopping whether it continues.
    fn is_stopped(&mut self) -> bool {
        if self.context.state() == ActorState::Stopping
            && self.guard(|actor, context, _| actor.stopping(context)) == Some(Running::Continue)
        {
            self.context.set_running();
        }
        self.is_over() || self.context.state().stopping()
    }
}

impl<A: Actor<Context = Context<A>>> Future for RunningActor<A> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<()> {
        let this = &mut *self;
        if this.context.state() == ActorState::Started {
            this.context.set_running();
            this.guard(|actor, context, _| actor.started(context));
        }
        loop {
            let waits = this.guard(|actor, context, _| !context.poll_waits(actor, task));
            if waits == Some(true) {
                return Poll::Pending;
            }
            let count = if this.is_over() { 0 } else { this.run_turn(task) };
            this.guard(|actor, context, _| context.poll_futures(actor, task));
            if this.is_stopped() {
                return Poll::Ready(());
            }
            if this.context.waiting() {
                continue;
            }
            if count == 0 {
                return Poll::Pending;
            }
            // Wakes this task after the runtime has polled timers and sockets. Meanwhile, senders on other threads add more
            // messages, which then cost one wake-up and one lock.
            let _ = pin!(tokio::task::yield_now()).poll(task);
            return Poll::Pending;
        }
    }
}

impl<A: Actor<Context = Context<A>>> Drop for RunningActor<A> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.entry().fail("panicked".into());
        }
        self.context.terminate();
        self.guard(|actor, context, _| actor.stopped(context));
        let entry = self.entry().clone();
        let node = self.context.me().node();
        let ending = entry.ending();
        if let Ending::Failed(reason) = &ending {
            node.report_incident(Incident::ActorFailed, &format_args!("'{}': {reason}", entry.pid));
        }
        if !self.keeps_mailbox {
            node.release_actor(&entry);
        }
        if let Some(result) = self.result.take() {
            // An error means that nobody supervises this actor any more.
            let _ = result.send(ending);
        }
    }
}

#[cfg(test)]
mod tests {
    use libactor_macros::{actor, message};

    use super::*;
    use crate::node::Naming;
    use crate::{Node, NodeConfig};

    #[message(name = "test.Crash")]
    struct Crash;

    struct Fragile;

    #[actor]
    impl Fragile {
        fn crash(&mut self, _: Crash) {
            panic!("too fragile");
        }
    }

    #[test]
    fn failure_names_the_message() {
        let ending = crate::run(async {
            let node = Node::bind(NodeConfig::default()).await.unwrap();
            let (result, ended) = oneshot::channel();
            let pid = node.spawn_as("fragile", Naming::New, Fragile, Some(result)).unwrap();
            node.tell(&pid, Crash).unwrap();
            ended.await.unwrap()
        });
        let reason = "panicked while handling 'test.Crash': too fragile";
        assert_eq!(ending, Ending::Failed(reason.into()));
    }
}
