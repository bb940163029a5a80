//! Actions of an actor through its context.

use std::future::Future;
use std::time::Duration;

use actix::{Actor, ActorContext, ActorFutureExt, AsyncContext};

use super::{Context, TimerHandle};
use crate::{AskError, Message, Node, Pid, Request, SendError};

impl<A: Actor<Context = Self>> Context<A> {
    /// Returns the address of this actor.
    pub fn pid(&self) -> &Pid {
        self.me().pid()
    }

    /// Returns the node of this actor.
    pub fn node(&self) -> &Node {
        self.me().node()
    }

    /// Sends a message without waiting, as [`Node::tell`] does, with this actor as the sender.
    ///
    /// # Errors
    /// As [`Node::tell`].
    pub fn tell<M: Message>(&self, to: &Pid, message: M) -> Result<(), SendError> {
        self.me().tell(to, message)
    }

    /// Sends a message. If there is no room for it, this actor handles no further messages until there is: the sender
    /// adapts to the speed of the receiver. Two actors that send to each other like this can stop each other, and an actor
    /// must not do it to itself.
    ///
    /// # Errors
    /// As [`Node::send`]. An error that occurs after waiting is logged.
    pub fn send<M: Message>(&mut self, to: &Pid, message: M) -> Result<(), SendError> {
        let me = self.me().clone();
        let to = to.clone();
        self.wait_for_send(Box::pin(async move { me.send(&to, message).await }))
    }

    /// Sends a request as [`Node::ask`] does, with this actor as the sender, and calls `then` with the response. The actor
    /// handles other messages in the meantime.
    pub fn ask<M: Request>(
        &mut self,
        to: &Pid,
        request: M,
        deadline: Duration,
        then: impl FnOnce(&mut A, Result<M::Reply, AskError>, &mut Self) + 'static,
    ) {
        let me = self.me().clone();
        let to = to.clone();
        self.run(async move { me.ask(&to, request, deadline).await }, then);
    }

    /// Runs a future beside the actor, and calls `then` with its output. The future ends with the actor.
    pub fn run<F: Future + 'static>(
        &mut self,
        future: F,
        then: impl FnOnce(&mut A, F::Output, &mut Self) + 'static,
    ) {
        let done = actix::fut::wrap_future::<_, A>(future);
        self.spawn(done.map(|output, actor, ctx| then(actor, output, ctx)));
    }

    /// Sends a message to this actor after a duration of the node's clock, unless the actor ends before that.
    pub fn tell_after<M: Message>(&self, after: Duration, message: M) -> TimerHandle {
        self.me().tell_after(after, message)
    }

    /// Requests one notification when another actor is gone: a call of `exited`.
    pub fn link(&self, pid: &Pid) {
        self.me().link(pid);
    }

    /// Removes a link. A notification that is already in the mailbox is still delivered.
    pub fn unlink(&self, pid: &Pid) {
        self.me().unlink(pid);
    }

    /// Stops this actor after the current message, and drops the rest of its mailbox.
    pub fn stop(&mut self) {
        ActorContext::stop(self);
    }

    /// Ends this actor as failed, so that its supervisor restarts it.
    pub fn fail(&self, reason: impl Into<String>) {
        self.me().fail(reason);
    }
}
