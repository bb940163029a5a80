//! Typed handles of actors.

use std::fmt;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use libactor::{AskError, Behavior, Context, Handles, Message, Rejection, Request, SendError};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::sync::oneshot;

use crate::calls::{ActorRoute, CallTarget, CallTicket, QueuedCall};
use crate::error::STOPPED;
use crate::limits::{
    MAX_MESSAGE_BYTES, MAX_UNSENT_BYTES, MAX_UNSENT_MESSAGES, RETRY_INTERVAL, WINDOW_BYTES, WINDOW_MESSAGES,
};
use crate::messages::{ActorId, ActorPlace, ActorRequest, OwnerRequest, PoolId};
use crate::notes::note;
use crate::process::ActorProcess;
use crate::types::{checked_size, short_name};
use crate::{CallError, Error, Pool};

/// The handle of a supervised actor of type `A`. It follows the actor's restarts, and accepts only its messages.
///
/// A handle can be cloned, and sent to other actors in a message, a reply or an initial state. The messages of one process
/// reach the actor in the order of the calls, and at most once. Dropping the handles does not stop the actor.
///
/// ```compile_fail,E0277
/// # use libactor::{actor, message};
/// #[message]
/// struct Unknown;
/// struct Idle;
///
/// #[actor]
/// impl Idle {}
///
/// fn call(idle: meseta_actors::Remote<Idle>) {
///     idle.tell(Unknown); // The actor `Idle` does not handle `Unknown`.
/// }
/// ```
pub struct Remote<A> {
    process: Arc<ActorProcess>,
    pool: PoolId,
    route: ActorRoute,
    of: PhantomData<fn() -> A>,
}

/// A request that has left its queue.
struct SentRequest<F> {
    target: CallTarget,
    /// Absent if the request follows a gap.
    response: Option<Result<F, SendError>>,
}

impl<A> Remote<A> {
    pub(crate) fn new(process: Arc<ActorProcess>, pool: PoolId, place: ActorPlace) -> Self {
        let route = ActorRoute { view: process.view(pool), place };
        Self { process, pool, route, of: PhantomData }
    }

    /// Returns the index of the actor's task in its pool. It stays the same after a restart.
    pub fn task(&self) -> u32 {
        self.route.place.index
    }

    /// Stops the actor for good after its current message, and drops the messages that wait for it. The future ends when
    /// the actor has ended.
    pub fn stop(&self) -> impl Future<Output = ()> + Send + use<A> {
        let process = self.process.clone();
        let request = OwnerRequest { pool: self.pool, request: ActorRequest::Stop(self.route.place.id) };
        // An error means that the program has ended, and the actor with it.
        async move { drop(process.change_at_owner(request).await) }
    }

    /// Waits until the actor has ended for good: it has stopped, or its task has left the pool. Restarts do not count.
    pub fn ended(&self) -> impl Future<Output = ()> + Send + use<A> {
        let process = self.process.clone();
        let request = OwnerRequest { pool: self.pool, request: ActorRequest::AwaitEnd(self.route.place.id) };
        // An error means that the program has ended, and the actor with it.
        async move { drop(process.ask_owner(request).await) }
    }

    /// Returns the error for a message that its queue has dropped.
    fn dropped(&self) -> CallError {
        match self.route.end() {
            Some(reason) => CallError::Ended(self.to_string(), reason),
            None => CallError::Lost(self.to_string()),
        }
    }

    fn explain(&self, error: AskError) -> CallError {
        let actor = self.to_string();
        let stopped = || STOPPED.to_owned();
        match error {
            AskError::Lost(_) => CallError::Lost(actor),
            AskError::TimedOut(_) => CallError::TimedOut(actor),
            AskError::Undecodable { reason, .. } => CallError::InvalidReply(actor, reason),
            AskError::Send(SendError::NoSuchActor(_) | SendError::Stopped(_)) => {
                CallError::Ended(actor, stopped())
            }
            AskError::Send(error) => CallError::InvalidMessage(actor, error.to_string()),
            AskError::Rejected { rejection, .. } => match rejection {
                Rejection::NoSuchActor => CallError::Ended(actor, stopped()),
                Rejection::NoAnswer => CallError::NoReply(actor),
                Rejection::MailboxFull => CallError::Full(actor),
                Rejection::TooLarge => {
                    CallError::InvalidReply(actor, format!("it has more than {MAX_MESSAGE_BYTES} bytes"))
                }
                Rejection::Unencodable => {
                    CallError::InvalidReply(actor, "it cannot be serialized".to_owned())
                }
                Rejection::UnknownMessage | Rejection::Undecodable => {
                    CallError::InvalidMessage(actor, "its task cannot deserialize it".to_owned())
                }
            },
        }
    }
}

impl<A: Behavior> Remote<A> {
    /// Returns the handle of the calling actor, which it can pass to others.
    ///
    /// # Panics
    /// If neither a [`Pool`] nor the [`Program`](crate::Program) has started the actor, as for a child of `ctx.supervise`.
    pub fn of(ctx: &Context<A>) -> Self {
        let own = ActorProcess::current().and_then(|process| {
            let id = ActorId::named(ctx.pid().name(), process.run.number)?;
            Some(Self::new(process.clone(), process.pool, process.place_of(id)))
        });
        own.expect("only the actors of a pool or of the program have handles")
    }

    /// Sends a request, and returns the future of its reply. While the actor restarts, the request waits in this process.
    ///
    /// The request starts at once, so several can be awaited later. Inside an actor, use `ctx.run(other.ask(..), ..)`.
    ///
    /// # Errors
    /// There is no reply within the timeout. See [`CallError::may_have_been_handled`].
    ///
    /// # Cancel safety
    /// Dropping the future withdraws the request, unless that has been sent.
    pub fn ask<M: Request>(
        &self,
        request: M,
        timeout: Duration,
    ) -> impl Future<Output = Result<M::Reply, CallError>> + Send + use<A, M>
    where
        A: Handles<M>,
    {
        let (report, sent) = oneshot::channel();
        let ticket = self.enqueue(request, false, move |target, request| {
            Box::pin(async move {
                let response = if target.follows_gap {
                    None
                } else {
                    Some(target.node.send_request(&target.pid, request).await)
                };
                // An error means that the caller has given up.
                drop(report.send(SentRequest { target, response }));
            })
        });
        let deadline = self.process.node.clock().sleep(timeout);
        let actor = self.clone();
        async move {
            let mut ticket = ticket?;
            let reply = async {
                let SentRequest { target, response } = sent.await.map_err(|_| actor.dropped())?;
                let response = response.ok_or_else(|| CallError::Gap(actor.to_string()))?;
                let mut response = pin!(response.map_err(|error| actor.explain(error.into()))?);
                // The reply is decoded on this thread, and may contain handles.
                let response = poll_fn(|cx| actor.process.within(|| response.poll_unpin(cx)));
                match actor.route.clone().during_run(target.run, response).await {
                    Some(result) => {
                        result.inspect(|_| target.confirm()).map_err(|error| actor.explain(error))
                    }
                    None => Err(CallError::Lost(actor.to_string())),
                }
            };
            tokio::select! {
                biased;
                // A reply that has arrived must not lose to the deadline only because this task has used up its turn.
                result = tokio::task::unconstrained(reply) => result,
                () = deadline => Err(if ticket.withdraw() {
                    CallError::NotSent(actor.to_string(), actor.route.delay())
                } else {
                    CallError::TimedOut(actor.to_string())
                }),
            }
        }
    }

    /// Sends a request as [`Self::ask`] does, and repeats it whenever it is lost with a task or a connection. Use this for
    /// requests that may be handled twice, or by a restarted actor. A request that causes a panic is not repeated.
    ///
    /// # Errors
    /// As [`Self::ask`]. The timeout covers all attempts.
    pub fn ask_retrying<M: Request + Clone>(
        &self,
        request: M,
        timeout: Duration,
    ) -> impl Future<Output = Result<M::Reply, CallError>> + Send + use<A, M>
    where
        A: Handles<M>,
    {
        let clock = self.process.node.clock().clone();
        let start = clock.now();
        let first = self.ask(request.clone(), timeout);
        let actor = self.clone();
        async move {
            let mut result = first.await;
            while matches!(result, Err(CallError::Lost(_))) {
                clock.sleep(RETRY_INTERVAL / 10).await;
                let Some(left) = timeout.checked_sub(clock.now().since(start)) else { break };
                match Box::pin(actor.ask(request.clone(), left)).await {
                    // Such an error would deny the earlier attempt.
                    Err(error) if !error.may_have_been_handled() => break,
                    next => result = next,
                }
            }
            result
        }
    }

    /// Queues a message without waiting, and ignores its reply. The message is lost if the actor's task fails first.
    ///
    /// # Errors
    /// The message is invalid, the actor is known to have ended, or 16,384 messages or 64 MiB wait in this process.
    pub fn tell<M: Message>(&self, message: M) -> Result<(), CallError>
    where
        A: Handles<M>,
    {
        if self.process.queues.unsent(self.route.place.id).reaches(MAX_UNSENT_MESSAGES, MAX_UNSENT_BYTES) {
            return Err(CallError::Full(self.to_string()));
        }
        self.enqueue_one_way(message, None).map(CallTicket::keep)
    }

    /// Queues a message as [`Self::tell`] does, but waits while the actor is far behind. It has no timeout.
    ///
    /// # Errors
    /// As [`Self::tell`], but never [`CallError::Full`].
    ///
    /// # Cancel safety
    /// Dropping the future withdraws the message, unless that has been sent.
    pub fn send<M: Message>(
        &self,
        message: M,
    ) -> impl Future<Output = Result<(), CallError>> + Send + use<A, M>
    where
        A: Handles<M>,
    {
        let must_wait =
            self.process.queues.unsent(self.route.place.id).reaches(WINDOW_MESSAGES, WINDOW_BYTES);
        let (report, sent) = must_wait.then(oneshot::channel).unzip();
        let ticket = self.enqueue_one_way(message, report);
        let actor = self.clone();
        async move {
            let ticket = ticket?;
            if let Some(sent) = sent {
                sent.await.map_err(|_| actor.dropped())?;
            }
            ticket.keep();
            Ok(())
        }
    }

    fn enqueue_one_way<M: Message>(
        &self,
        message: M,
        report: Option<oneshot::Sender<()>>,
    ) -> Result<CallTicket, CallError> {
        if self.process.queues.has_stopped(&self.route) {
            return Err(CallError::Ended(self.to_string(), STOPPED.to_owned()));
        }
        self.enqueue(message, true, move |target, message| {
            Box::pin(async move {
                match target.node.send(&target.pid, message).await {
                    // A stopped actor in another process would drop the message too.
                    Ok(()) | Err(SendError::NoSuchActor(_) | SendError::Stopped(_)) => {}
                    Err(error) => note(format_args!("lost a message to {}: {error}", short_name::<A>())),
                }
                if let Some(report) = report {
                    // An error means that the caller has given up.
                    let _ = report.send(());
                }
            })
        })
    }

    fn enqueue<M: Message>(
        &self,
        message: M,
        is_one_way: bool,
        transmit: impl FnOnce(CallTarget, M) -> BoxFuture<'static, ()> + Send + 'static,
    ) -> Result<CallTicket, CallError> {
        if let Some(reason) = self.route.end() {
            return Err(CallError::Ended(self.to_string(), reason));
        }
        let bytes = checked_size(&message, MAX_MESSAGE_BYTES)
            .map_err(|reason| CallError::InvalidMessage(self.to_string(), reason))?;
        let call =
            QueuedCall { bytes, is_one_way, transmit: Box::new(move |target| transmit(target, message)) };
        let window = || A::mailbox_capacity().min(WINDOW_MESSAGES);
        Ok(CallTicket::enqueue(&self.process, &self.route, window, call))
    }
}

impl<A> Clone for Remote<A> {
    fn clone(&self) -> Self {
        Self { process: self.process.clone(), pool: self.pool, route: self.route.clone(), of: PhantomData }
    }
}

impl<A> PartialEq for Remote<A> {
    fn eq(&self, other: &Self) -> bool {
        self.route.place.id == other.route.place.id
    }
}

impl<A> Eq for Remote<A> {}

impl<A> std::hash::Hash for Remote<A> {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        state.write_u64(self.route.place.id.0);
    }
}

impl<A> fmt::Display for Remote<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.pool == PoolId::OWNER {
            return write!(f, "{} in the owner", short_name::<A>());
        }
        write!(f, "{} in task {} of {}", short_name::<A>(), self.task(), self.route.view.borrow().job)
    }
}

impl<A> fmt::Debug for Remote<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Remote({self})")
    }
}

impl<A> Serialize for Remote<A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.pool, self.route.place).serialize(serializer)
    }
}

impl<'de, A> Deserialize<'de> for Remote<A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (pool, place) = Deserialize::deserialize(deserializer)?;
        Ok(Self::new(ActorProcess::for_handle()?, pool, place))
    }
}

/// Returns all replies of a group, or an error that holds for the whole group.
fn combined<T>(results: Vec<Result<T, CallError>>) -> Result<Vec<T>, CallError> {
    let is_untouched =
        results.iter().all(|result| result.as_ref().is_err_and(|error| !error.may_have_been_handled()));
    match Result::from_iter(results) {
        Err(error) if !is_untouched && !error.may_have_been_handled() => {
            Err(CallError::Partial(Box::new(error)))
        }
        result => result,
    }
}

/// A list of handles that can be called together. It has all methods of a `Vec`, and can be sent like a handle.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub struct RemoteGroup<A>(Vec<Remote<A>>);

impl<A: Behavior> RemoteGroup<A> {
    /// Sends a request to all actors at once, and returns the replies in the order of the group.
    ///
    /// # Errors
    /// The error of the first actor without a reply, after all calls have ended.
    pub fn ask_all<M: Request + Clone>(
        &self,
        request: M,
        timeout: Duration,
    ) -> impl Future<Output = Result<Vec<M::Reply>, CallError>> + Send + use<A, M>
    where
        A: Handles<M>,
    {
        join_all(self.iter().map(|actor| actor.ask(request.clone(), timeout))).map(combined)
    }

    /// Does the same as [`Self::ask_all`] with [`Remote::ask_retrying`].
    ///
    /// # Errors
    /// As [`Self::ask_all`].
    pub fn ask_all_retrying<M: Request + Clone>(
        &self,
        request: M,
        timeout: Duration,
    ) -> impl Future<Output = Result<Vec<M::Reply>, CallError>> + Send + use<A, M>
    where
        A: Handles<M>,
    {
        join_all(self.iter().map(|actor| actor.ask_retrying(request.clone(), timeout))).map(combined)
    }

    /// Queues a message for all actors, as [`Remote::tell`] does.
    ///
    /// # Errors
    /// The first error. The other actors get the message all the same.
    pub fn tell_all<M: Message + Clone>(&self, message: M) -> Result<(), CallError>
    where
        A: Handles<M>,
    {
        let results: Vec<_> = self.iter().map(|actor| actor.tell(message.clone())).collect();
        combined(results).map(drop)
    }

    /// Resizes a pool together with this group, which has one actor in each of its tasks. `state` gets the index of a new task.
    ///
    /// # Errors
    /// As [`Pool::resize`] and [`Pool::supervise`].
    pub async fn resize_with_pool(
        &mut self,
        pool: &Pool,
        size: u32,
        state: impl FnMut(u32) -> A,
    ) -> Result<(), Error>
    where
        A: Message,
    {
        pool.resize(size).await?;
        self.fill(pool, size, state).await
    }

    pub(crate) async fn fill(
        &mut self,
        pool: &Pool,
        size: u32,
        mut state: impl FnMut(u32) -> A,
    ) -> Result<(), Error>
    where
        A: Message,
    {
        self.truncate(size as usize);
        let added =
            join_all((self.len() as u32..size).map(|index| pool.supervise_on(index, state(index)))).await;
        if added.iter().any(Result::is_err) {
            join_all(added.iter().flatten().map(Remote::stop)).await;
        }
        self.extend(added.into_iter().collect::<Result<Vec<_>, _>>()?);
        Ok(())
    }
}

impl<A> Default for RemoteGroup<A> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<A> Clone for RemoteGroup<A> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<A> fmt::Debug for RemoteGroup<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<A> Deref for RemoteGroup<A> {
    type Target = Vec<Remote<A>>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<A> DerefMut for RemoteGroup<A> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl<A> From<Vec<Remote<A>>> for RemoteGroup<A> {
    fn from(actors: Vec<Remote<A>>) -> Self {
        Self(actors)
    }
}

impl<'a, A> IntoIterator for &'a RemoteGroup<A> {
    type Item = &'a Remote<A>;
    type IntoIter = std::slice::Iter<'a, Remote<A>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<A> IntoIterator for RemoteGroup<A> {
    type Item = Remote<A>;
    type IntoIter = std::vec::IntoIter<Remote<A>>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<A> FromIterator<Remote<A>> for RemoteGroup<A> {
    fn from_iter<I: IntoIterator<Item = Remote<A>>>(actors: I) -> Self {
        Self(Vec::from_iter(actors))
    }
}
