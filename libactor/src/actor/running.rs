//! The task of an actor: handles the messages in its mailbox, a bounded number per turn.

use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context as Task, Poll, ready};

use actix::{Actor, ActorContext, ActorState, AsyncContext, Running};

use super::activity::{CurrentActor, STARTED, STOPPED, set_in_async_handler};
use super::background::{BackgroundFutures, continue_after_io};
use super::install::HandlerFuture;
use super::mailbox::CancelCause;
use super::{ActorEntry, Batch, Context, Handlers, Me, StopReason};
use crate::incident::Incident;
use crate::limits::{FINISH_WAIT, MAX_DELIVERIES_PER_TURN, ORDERLY_SHUTDOWN};
use crate::node::finish_newest_first;

/// Reason why code of an actor has not returned.
pub(super) enum Interruption {
    Panic(String),
    Cancelled(CancelCause),
}

impl Interruption {
    /// `during` is empty, or a phrase with a space in front.
    pub(super) fn describe(self, during: &str) -> String {
        match self {
            Self::Panic(text) => format!("panicked{during}: {text}"),
            Self::Cancelled(CancelCause::Deadline) => {
                format!("was cancelled{during}, because the time for its end is over")
            }
            Self::Cancelled(CancelCause::FailedFuture) => {
                format!("was cancelled{during}, because a future of `ctx.run` has panicked")
            }
            Self::Cancelled(CancelCause::FailedParent) => {
                format!("was cancelled{during}, because its parent has failed")
            }
        }
    }
}

/// Determines whether an actor lets timers and sockets go first after a turn.
#[derive(Clone, Copy)]
enum TurnEnd {
    /// It does, because more work is likely.
    Busy,
    /// It does only if more messages wait. A single message suggests a caller that waits for each reply.
    Single,
    /// They have had their time while a handler waited.
    Waited,
}

/// The messages that an actor has taken from its mailbox.
struct Turn {
    batches: VecDeque<Batch>,
    handled: usize,
}

impl Turn {
    /// Starts the handler of the next message, and returns its index.
    fn start_next<A: Actor<Context = Context<A>>>(&mut self, context: &Context<A>) -> Option<usize> {
        let handler = self.batches.front()?.handler;
        let mailbox = &context.me().entry.mailbox;
        let may_start = self.handled < MAX_DELIVERIES_PER_TURN
            && !mailbox.is_stopping()
            // An end sees the progress of an actor only between its turns.
            && (!mailbox.is_sealed() || self.handled == 0)
            && !mailbox.is_throttled()
            && !mailbox.has_new_waiting_send.load(Ordering::Relaxed)
            && !context.waiting()
            && context.me().start_handler(handler);
        // Before the call: a message whose handler panics has been taken out of the batch.
        self.handled += usize::from(may_start);
        may_start.then_some(handler)
    }

    /// Frees the room of the earlier messages, and returns the later batches to the mailbox, where other threads can inspect them.
    fn release_others(&mut self, entry: &ActorEntry) {
        if self.handled > 1 || self.batches.len() > 1 {
            let current = self.batches.pop_front();
            release(entry, self.handled - 1, &mut self.batches);
            self.batches.extend(current);
            self.handled = 1;
        }
    }

    fn end_handler<A: Actor<Context = Context<A>>>(&mut self, context: &mut Context<A>) {
        context.inherited = context.inherited.saturating_sub(1);
        if self.batches[0].messages.len() == 0 {
            self.batches.pop_front();
        }
    }
}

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

/// Frees the room of handled messages, and returns the others to the mailbox.
fn release(entry: &ActorEntry, handled: usize, rest: &mut VecDeque<Batch>) {
    entry.count_handled(handled as u64);
    entry.mailbox.finish(handled, rest);
}

pub(super) fn catch<T>(run: impl FnOnce() -> T) -> Result<T, Interruption> {
    catch_unwind(AssertUnwindSafe(|| __rust_begin_short_backtrace(run))).map_err(|panic| {
        set_in_async_handler(false);
        Interruption::Panic(crate::panics::message(&*panic))
    })
}

/// Awaits a handler, and calls `waits` whenever it has to wait.
fn await_handler(mut handler: HandlerFuture<'_>, mut waits: impl FnMut()) -> impl Future<Output = ()> {
    poll_fn(move |task| {
        set_in_async_handler(true);
        let result = handler.as_mut().poll(task);
        set_in_async_handler(false);
        if result.is_pending() {
            waits();
        }
        result
    })
}

/// Awaits code of an actor. Meanwhile, `beside` polls its other futures, for which that code may wait. If it reports
/// the panic of one, the code has [`FINISH_WAIT`] left.
async fn attend<T>(
    mut work: Pin<&mut dyn Future<Output = T>>,
    beside: &dyn Fn(&Task<'_>) -> bool,
    entry: &ActorEntry,
) -> Result<T, Interruption> {
    let mut time_left = None;
    poll_fn(|task| {
        if let Poll::Ready(output) = catch(|| work.as_mut().poll(task))? {
            return Poll::Ready(Ok(output));
        }
        if catch(|| beside(task))? {
            time_left.get_or_insert_with(|| Box::pin(tokio::time::sleep(FINISH_WAIT)));
        }
        if time_left.as_mut().is_some_and(|timer| timer.as_mut().poll(task).is_ready()) {
            return Poll::Ready(Err(Interruption::Cancelled(CancelCause::FailedFuture)));
        }
        match entry.mailbox.take_cancellation(task) {
            Some(CancelCause::Deadline) if entry.activity.handler() == Some(STOPPED) => Poll::Pending,
            Some(cause) => Poll::Ready(Err(Interruption::Cancelled(cause))),
            None => Poll::Pending,
        }
    })
    .await
}

/// Runs an actor until it stops. Dropping it ends the actor.
pub(crate) struct RunningActor<A: Actor<Context = Context<A>>> {
    actor: A,
    context: Context<A>,
    handlers: Arc<Handlers<A>>,
    /// Whether the name and the mailbox outlive this state. The supervisor must release them.
    keeps_mailbox: bool,
    /// Present from the end of a turn until the futures of the actor have had theirs.
    last_turn: Option<TurnEnd>,
}

impl<A: Actor<Context = Context<A>>> RunningActor<A> {
    pub(crate) fn new(actor: A, me: Me, handlers: Arc<Handlers<A>>) -> Self {
        Self { actor, context: Context::new(me), handlers, keeps_mailbox: false, last_turn: None }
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

    /// Returns the task of the actor.
    #[expect(
        clippy::manual_async_fn,
        reason = "the future of an `async fn` would hold two copies of the actor"
    )]
    pub(crate) fn run(mut self) -> impl Future<Output = ()> {
        async move {
            let mut current = Some(self.context.me().clone());
            let mut life = pin!(self.live());
            poll_fn(move |task| {
                ready!(current.as_ref().expect("each poll must return the actor").poll_lease(task));
                let _current = CurrentActor::enter(&mut current);
                life.as_mut().poll(task)
            })
            .await;
        }
    }

    /// The boxes keep the task of an idle actor small.
    async fn live(&mut self) {
        self.context.set_running();
        self.guard(|actor, context| actor.started(context));
        if let Some(started) = self.handlers.started {
            Box::pin(self.run_hook(STARTED, " in `started`", started)).await;
        }
        self.entry().has_ended_in_start.store(self.is_over(), Ordering::Relaxed);
        self.entry().activity.set_serving(false);
        while poll_fn(|task| self.poll_work(task)).await {
            Box::pin(self.run_awaiting_turn()).await;
        }
        if self.context.has_futures(|futures| futures.serving_messages() > 0)
            && self.entry().ending().is_orderly()
        {
            self.entry().note_lost_work("it has cancelled a future of `ctx.run`".to_owned());
        }
        if self.handlers.stopped.is_some() || !self.context.children().is_empty() {
            Box::pin(self.end()).await;
        }
    }

    /// Does all work that does not await. Returns `true` if [`TURN`] has messages whose handlers may await, and `false`
    /// when the actor must end.
    fn poll_work(&mut self, task: &mut Task<'_>) -> Poll<bool> {
        loop {
            if self.guard(|actor, context| context.poll_waits(actor, task)) == Some(false) {
                return if self.entry().mailbox.take_cancellation(task).is_some() {
                    Poll::Ready(false)
                } else {
                    Poll::Pending
                };
            }
            if self.last_turn.is_none()
                && !self.is_over()
                && !self.context.has_futures(BackgroundFutures::has_overdue)
            {
                let mut batches = TURN.take();
                self.entry().mailbox.take(&mut batches, task);
                let has_messages = !batches.is_empty();
                TURN.set(batches);
                if has_messages && self.handlers.awaits {
                    return Poll::Ready(true);
                }
                if has_messages {
                    self.run_turn();
                }
            } else {
                self.last_turn.get_or_insert(TurnEnd::Busy);
            }
            let turn = self.last_turn.take();
            ready!(self.context.me().poll_lease(task));
            self.guard(|actor, context| context.poll_futures(actor, task));
            if self.is_stopped() {
                return Poll::Ready(false);
            }
            if self.context.waiting() {
                continue;
            }
            let mailbox = &self.entry().mailbox;
            if mailbox.is_sealed() && mailbox.len() == 0 && self.context.poll_finished(task).is_ready() {
                return Poll::Ready(false);
            }
            let is_idle = match turn {
                None => true,
                Some(TurnEnd::Busy) => false,
                Some(TurnEnd::Single) => self.entry().mailbox.wait_if_empty(task),
                Some(TurnEnd::Waited) => continue,
            };
            if !is_idle || self.context.has_futures(BackgroundFutures::has_woken) {
                // Meanwhile, senders on other threads add more messages, which then cost one wake-up and one lock.
                continue_after_io(task);
            }
            return Poll::Pending;
        }
    }

    /// Runs code of the actor. A panic ends this actor only.
    fn guard<T>(&mut self, run: impl FnOnce(&mut A, &mut Context<A>) -> T) -> Option<T> {
        let result = catch(|| run(&mut self.actor, &mut self.context));
        result.map_err(|panic| self.fail(panic.describe(""))).ok()
    }

    fn fail(&mut self, reason: String) {
        self.entry().fail(reason);
        self.context.terminate();
    }

    fn is_over(&self) -> bool {
        self.entry().mailbox.is_stopping() || self.context.state() == ActorState::Stopped
    }

    fn start_turn(&mut self) -> Turn {
        self.context.serves_message = true;
        self.entry().mailbox.has_new_waiting_send.store(false, Ordering::Relaxed);
        Turn { batches: TURN.take(), handled: 0 }
    }

    /// Handles the messages of a turn, for an actor whose handlers never await.
    fn run_turn(&mut self) {
        let mut turn = self.start_turn();
        let Self { actor, context, handlers, .. } = self;
        let result = catch(|| {
            while let Some(index) = turn.start_next(context) {
                handlers.by_index[index](actor, &mut *turn.batches[0].messages, context);
                turn.end_handler(context);
            }
        });
        self.end_turn(turn, result);
    }

    /// The turn ends after a handler that had to wait, so that senders get room and finished futures get the actor.
    async fn run_awaiting_turn(&mut self) {
        let mut turn = self.start_turn();
        let entry = self.entry().clone();
        let futures = self.context.extras().futures.clone();
        let Self { actor, context, handlers, .. } = self;
        let mut has_waited = false;
        let work = async {
            while !has_waited && let Some(index) = turn.start_next(context) {
                if let Some(rest) = handlers.by_index[index](actor, &mut *turn.batches[0].messages, context) {
                    let release_others = || {
                        has_waited = true;
                        turn.release_others(&entry);
                    };
                    await_handler(rest, release_others).await;
                }
                turn.end_handler(context);
            }
        };
        let result = attend(pin!(work), &|task| futures.borrow_mut().poll_woken(task, &entry), &entry).await;
        self.end_turn(turn, result);
        if has_waited {
            self.last_turn = Some(TurnEnd::Waited);
        }
    }

    fn end_turn(&mut self, Turn { mut batches, handled }: Turn, result: Result<(), Interruption>) {
        if let Err(interruption) = result {
            // The batch of the interrupted handler is still the first one.
            let message = batches.front().and_then(|batch| self.entry().accepted.name_of(batch.handler));
            let during = message.map_or_else(String::new, |name| format!(" while handling '{name}'"));
            self.fail(interruption.describe(&during));
            batches.retain(|batch| batch.messages.len() > 0);
        }
        let entry = self.entry();
        entry.activity.set_serving(self.context.has_futures(|futures| futures.serving_messages() > 0));
        release(entry, handled, &mut batches);
        TURN.set(batches);
        let is_single = handled == 1 && entry.accepted.has_attribute;
        self.last_turn = Some(if is_single { TurnEnd::Single } else { TurnEnd::Busy });
        if handled > 0
            && !self.is_over()
            && let Some(after_turn) = self.handlers.after_turn
        {
            self.guard(after_turn);
        }
    }

    /// Runs `started` or `stopped`.
    async fn run_hook(
        &mut self,
        index: usize,
        during: &str,
        hook: impl for<'a> FnOnce(&'a mut A, &'a mut Context<A>) -> HandlerFuture<'a>,
    ) {
        let me = self.context.me().clone();
        while !me.start_handler(index) {
            poll_fn(|task| me.poll_lease(task)).await;
        }
        let futures = self.context.extras().futures.clone();
        let work = await_handler(hook(&mut self.actor, &mut self.context), || ());
        let result =
            attend(pin!(work), &|task| futures.borrow_mut().poll_woken(task, &me.entry), &me.entry).await;
        if let Err(interruption) = result {
            self.fail(interruption.describe(during));
        }
    }

    /// Runs `stopped`, and then ends the children.
    async fn end(&mut self) {
        let me = self.context.me().clone();
        let reason = me.entry.ending();
        if reason.is_orderly() || !self.keeps_mailbox {
            // Whoever waits for this actor must not block its end.
            me.node.discard_mailbox(&me.entry);
        }
        self.guard(|_, context| context.cancel_futures());
        me.entry.activity.set_serving(false);
        let ended_earlier = self.context.children().iter().filter(|child| child.has_ended());
        let ended_earlier: BTreeSet<u64> = ended_earlier.map(|child| child.incarnation).collect();
        // A state that has failed to load must not replace the saved one.
        let has_started = reason.is_orderly() || !me.entry.has_ended_in_start.load(Ordering::Relaxed);
        if let Some(stopped) = self.handlers.stopped.filter(|_| has_started) {
            // A failure of the parent that has met no waiting handler does not concern this one.
            poll_fn(|task| Poll::Ready(me.entry.mailbox.take_cancellation(task))).await;
            let reason = reason.clone();
            self.run_hook(STOPPED, " in `stopped`", |actor, context| stopped(actor, reason, context)).await;
        }
        let children = self.context.children();
        if reason.is_orderly() {
            let cause = me.entry.stop_cause();
            // The node keeps the older actors for this one while its children work.
            let count_progress = |handled| me.entry.count_handled(handled);
            // A deadline that has passed would stop all children at once.
            let earliest = tokio::time::Instant::now() + FINISH_WAIT / 2;
            let deadline = me.entry.mailbox.end_deadline().map(|end| end.max(earliest));
            let finished = finish_newest_first(children, cause, ORDERLY_SHUTDOWN, deadline, count_progress);
            let mut finished = pin!(finished);
            let mut is_stopping = me.entry.mailbox.is_stopping();
            let mut is_overdue = false;
            poll_fn(|task| {
                while !is_overdue && let Some(cancellation) = me.entry.mailbox.take_cancellation(task) {
                    is_overdue = cancellation == CancelCause::Deadline;
                    if is_overdue {
                        children.iter().for_each(|child| child.mailbox.cancel_overdue(cause));
                    }
                }
                if !is_stopping && me.entry.mailbox.is_stopping() {
                    is_stopping = true;
                    // The time for messages is over, so a busy child must not delay its older siblings.
                    for child in children.iter().filter(|child| child.mailbox.is_sealed()) {
                        child.mailbox.stop_for(cause);
                    }
                }
                finished.as_mut().poll(task)
            })
            .await;
            let mut concerned = children.iter().filter(|child| !ended_earlier.contains(&child.incarnation));
            if let Some(failure) = concerned.find_map(|child| child.end_failure()) {
                me.entry.note_lost_work(format!("in a child: {failure}"));
            }
            return;
        }
        children.iter().for_each(|child| child.mailbox.cancel());
        for child in children {
            // Its `stopped` may wait for this actor.
            while tokio::time::timeout(FINISH_WAIT, child.ended()).await.is_err() {
                child.mailbox.cancel();
            }
        }
    }

    /// Asks an actor that is stopping whether it continues.
    fn is_stopped(&mut self) -> bool {
        if self.context.state() == ActorState::Stopping
            && self.guard(|actor, context| actor.stopping(context)) == Some(Running::Continue)
        {
            self.context.set_running();
        }
        self.is_over() || self.context.state().stopping()
    }
}

impl<A: Actor<Context = Context<A>>> Drop for RunningActor<A> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.entry().fail("panicked".into());
        }
        self.context.terminate();
        if self.context.me().start_handler(STOPPED) {
            self.guard(|actor, context| actor.stopped(context));
        }
        self.entry().activity.set_serving(false);
        let entry = self.entry().clone();
        let node = self.context.me().node();
        let ending = entry.ending();
        if let StopReason::Failed(reason) = &ending {
            node.report_about(&entry, Incident::ActorFailed, 1, format_args!("failed: {reason}"));
        }
        if !self.keeps_mailbox {
            node.release_actor(&entry);
        } else if ending.is_orderly() {
            // A panic in the destructor of the state must not cause a restart.
            node.discard_mailbox(&entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use libactor_macros::{actor, message};

    use super::*;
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
            let fragile = node.spawn("fragile", Fragile).unwrap();
            let ended = fragile.ended();
            fragile.tell(Crash).unwrap();
            ended.await
        });
        let reason = "panicked while handling 'test.Crash': too fragile";
        assert_eq!(ending, StopReason::Failed(reason.into()));
    }
}
