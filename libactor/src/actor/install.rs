//! Registration of the messages, requests and HTTP routes that an actor accepts.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use actix::Actor;
use futures_util::future::LocalBoxFuture;

use super::entry::{
    Deliver, DeliverCall, Delivery, EXITED, LinkEnded, Receipt, Undelivered, UndeliveredCall,
};
use super::mailbox::{Mailbox, Messages, Permit, Queue, Rejected};
use super::stepped::StateVisit;
use super::{
    Accepted, Answer, Behavior, Context, Flush, Incoming, IncomingRequest, InstalledMessage, LinkEnd,
    OnExited, Origin, Receive, RemoteReply, Reply,
};
use crate::limits::MAILBOX_CAPACITY;
use crate::sync::lock;
use crate::{Identity, Message, Pid, Rejection, Request, StopReason, codec, message_name};

/// The rest of a handler that awaits.
pub(crate) type HandlerFuture<'a> = LocalBoxFuture<'a, ()>;
/// Handles the next message of a batch.
pub(crate) type Handle<A> = Box<
    dyn for<'a> Fn(&'a mut A, &mut dyn Messages, &'a mut Context<A>) -> Option<HandlerFuture<'a>>
        + Send
        + Sync,
>;
pub(crate) type HandleStarted<A> = for<'a> fn(&'a mut A, &'a mut Context<A>) -> HandlerFuture<'a>;
pub(crate) type HandleStopped<A> = for<'a> fn(&'a mut A, StopReason, &'a mut Context<A>) -> HandlerFuture<'a>;
pub(crate) type HandleExited<A> = fn(&mut A, Pid, LinkEnd, &mut Context<A>);
pub(crate) type HandleTurn<A> = fn(&mut A, &mut Context<A>);

/// Registers what an actor accepts while it is spawned.
pub struct Install<A: Actor<Context = Context<A>>> {
    handlers: Handlers<A>,
    pub(super) accepted: Accepted,
    pub(crate) capacity: usize,
}

/// Everything that an actor has installed. Actors of the same type can share it.
pub(crate) struct Installed<A: Actor<Context = Context<A>>> {
    pub(crate) capacity: usize,
    pub(crate) accepted: Arc<Accepted>,
    pub(crate) handlers: Arc<Handlers<A>>,
}

impl<A: Actor<Context = Context<A>>> Installed<A> {
    /// Returns what a function installs.
    pub(crate) fn by(install: impl FnOnce(&mut Install<A>)) -> Self {
        let by_index: Vec<Handle<A>> = vec![immediate(ignore_exited), immediate(confirm)];
        let mut installed = Install {
            handlers: Handlers { by_index, after_turn: None, started: None, stopped: None, awaits: false },
            accepted: Accepted::default(),
            capacity: MAILBOX_CAPACITY,
        };
        install(&mut installed);
        let Install { handlers, mut accepted, capacity } = installed;
        accepted.messages.sort_unstable_by_key(|(message, _)| *message);
        Self { capacity, accepted: Arc::new(accepted), handlers: Arc::new(handlers) }
    }
}

impl<A: Actor<Context = Context<A>>> Clone for Installed<A> {
    fn clone(&self) -> Self {
        Self { capacity: self.capacity, accepted: self.accepted.clone(), handlers: self.handlers.clone() }
    }
}

/// Returns what actors of this type accept. It is determined once, so that further actors are spawned faster.
pub(crate) fn installed<A: Behavior>() -> Installed<A> {
    static TYPES: Mutex<BTreeMap<TypeId, Box<dyn Any + Send>>> = Mutex::new(BTreeMap::new());
    let mut types = lock(&TYPES);
    let install = |install: &mut Install<A>| {
        install.accepted.serves_handles = true;
        install.local(|actor, StateVisit(visit), _| visit(actor));
        A::install(install.on_request(|_, Flush, _| ()));
    };
    let known = types.entry(TypeId::of::<A>()).or_insert_with(|| Box::new(Installed::by(install)));
    known.downcast_ref::<Installed<A>>().expect("each type has its own entry").clone()
}

/// How an actor handles its messages.
pub(crate) struct Handlers<A: Actor<Context = Context<A>>> {
    pub(crate) by_index: Vec<Handle<A>>,
    pub(crate) after_turn: Option<HandleTurn<A>>,
    pub(crate) started: Option<HandleStarted<A>>,
    pub(crate) stopped: Option<HandleStopped<A>>,
    /// Whether any handler of a message can await.
    pub(crate) awaits: bool,
}

impl<A: Actor<Context = Context<A>>> Install<A> {
    /// Sets the capacity of the mailbox, in deliveries. The default is [`MAILBOX_CAPACITY`].
    ///
    /// # Panics
    /// If the capacity is zero.
    pub fn mailbox(&mut self, capacity: usize) -> &mut Self {
        assert!(capacity > 0, "the capacity of a mailbox must not be zero");
        self.capacity = capacity;
        self
    }

    /// Accepts messages of this type, from this process and from others.
    ///
    /// # Panics
    /// If the type has no name on the wire, or the actor has already installed the type or its name.
    pub fn message<M: Message>(&mut self) -> &mut Self
    where
        A: Receive<M>,
    {
        self.message_with::<M>(|actor, message, (from, _), ctx| actor.receive(message, from, ctx))
            .also_from_handles(deliver_call::<M>)
    }

    pub(crate) fn message_with<M: Message>(
        &mut self,
        handle: impl Fn(&mut A, M, (Option<Pid>, Identity), &mut Context<A>) + Send + Sync + 'static,
    ) -> &mut Self {
        let handle = immediate(move |actor, messages, ctx| {
            if let Some(Incoming { message, origin }) = next_message(messages, ctx) {
                handle(actor, message, (origin.from, origin.identity), ctx);
            }
        });
        self.add::<M>(Some(deliver::<M>), wire_name::<M>(), false, handle)
    }

    /// Accepts messages of type `M`. The actor takes no other message until the function has ended.
    ///
    /// # Panics
    /// As [`Install::message`].
    pub fn on_async<M: Message>(
        &mut self,
        handle: impl AsyncFn(&mut A, M, &mut Context<A>) + Copy + Send + Sync + 'static,
    ) -> &mut Self {
        let handle: Handle<A> = Box::new(move |actor, messages, ctx| {
            let Incoming { message, origin: Origin { from, _room: room, .. } } = next_message(messages, ctx)?;
            ctx.set_sender(from);
            Some(Box::pin(async move {
                handle(actor, message, ctx).await;
                drop(room);
            }))
        });
        self.handlers.awaits = true;
        self.add::<M>(Some(deliver::<M>), wire_name::<M>(), false, handle)
            .also_from_handles(deliver_call::<M>)
    }

    /// Accepts requests of type `M`. The actor takes no other message until the function has ended.
    ///
    /// # Panics
    /// As [`Install::message`].
    pub fn on_request_async<M: Request>(
        &mut self,
        handle: impl AsyncFn(&mut A, M, Reply<M::Reply>, &mut Context<A>) + Copy + Send + Sync + 'static,
    ) -> &mut Self {
        let handle: Handle<A> = Box::new(move |actor, messages, ctx| {
            let IncomingRequest { message, origin: Origin { from, _room: room, .. }, reply } =
                next_request(messages, ctx)?;
            ctx.set_sender(from);
            Some(Box::pin(async move {
                handle(actor, message, reply, ctx).await;
                drop(room);
            }))
        });
        self.handlers.awaits = true;
        self.add::<M>(Some(deliver_request::<M>), wire_name::<M>(), true, handle)
            .also_from_handles(deliver_request_call::<M>)
    }

    /// Marks the actor as one with `#[actor]`.
    #[doc(hidden)]
    pub fn with_attribute(&mut self) {
        self.accepted.has_attribute = true;
    }

    /// Runs a function before the first message.
    #[doc(hidden)]
    pub fn on_started(&mut self, handle: HandleStarted<A>) {
        self.handlers.started = Some(handle);
    }

    /// Runs a function after the last message.
    #[doc(hidden)]
    pub fn on_stopped(&mut self, handle: HandleStopped<A>) {
        self.handlers.stopped = Some(handle);
    }

    /// Lets handles send the type that was installed last. Machines omit this, which saves the code of a second decoder.
    fn also_from_handles(&mut self, deliver: DeliverCall) -> &mut Self {
        let (_, installed) = self.accepted.messages.last_mut().expect("a type must have been installed");
        installed.deliver_call = Some(deliver);
        self
    }

    /// Accepts messages of type `M` and handles them with a function. [`Context::sender`] returns the sender.
    ///
    /// # Panics
    /// As [`Install::message`].
    pub fn on<M: Message>(
        &mut self,
        handle: impl Fn(&mut A, M, &mut Context<A>) + Send + Sync + 'static,
    ) -> &mut Self {
        self.message_with::<M>(move |actor, message, (from, _), ctx| {
            ctx.set_sender(from);
            handle(actor, message, ctx);
        })
        .also_from_handles(deliver_call::<M>)
    }

    /// Accepts requests of type `M` and responds with the result of a function.
    ///
    /// # Panics
    /// As [`Install::message`].
    pub fn on_request<M: Request>(
        &mut self,
        handle: impl Fn(&mut A, M, &mut Context<A>) -> M::Reply + Send + Sync + 'static,
    ) -> &mut Self {
        self.on_request_later(move |actor, message, reply, ctx| reply.send(handle(actor, message, ctx)))
    }

    /// Accepts requests of type `M`. The function can keep the reply and send it later.
    ///
    /// # Panics
    /// As [`Install::message`].
    pub fn on_request_later<M: Request>(
        &mut self,
        handle: impl Fn(&mut A, M, Reply<M::Reply>, &mut Context<A>) + Send + Sync + 'static,
    ) -> &mut Self {
        self.request_with::<M>(move |actor, message, (from, _), reply, ctx| {
            ctx.set_sender(from);
            handle(actor, message, reply, ctx);
        })
        .also_from_handles(deliver_request_call::<M>)
    }

    /// Accepts requests of this type, from this process and from others.
    ///
    /// # Panics
    /// As [`Install::message`].
    pub fn request<M: Request>(&mut self) -> &mut Self
    where
        A: Answer<M>,
    {
        self.request_with::<M>(|actor, message, (from, _), reply, ctx| {
            actor.answer(message, from, reply, ctx)
        })
        .also_from_handles(deliver_request_call::<M>)
    }

    /// Accepts a request whose handler needs the sender and its verified identity.
    ///
    /// # Panics
    /// If the request is installed twice, or has no name on the wire.
    #[doc(hidden)]
    pub fn request_with<M: Request>(
        &mut self,
        handle: impl Fn(&mut A, M, (Option<Pid>, Identity), Reply<M::Reply>, &mut Context<A>)
        + Send
        + Sync
        + 'static,
    ) -> &mut Self {
        let handle = immediate(move |actor, messages, ctx| {
            if let Some(IncomingRequest { message, origin, reply }) = next_request(messages, ctx) {
                handle(actor, message, (origin.from, origin.identity), reply, ctx);
            }
        });
        self.add::<M>(Some(deliver_request::<M>), wire_name::<M>(), true, handle)
    }

    /// Accepts a message type that never leaves the process, through a [`LocalAddress`](crate::LocalAddress).
    ///
    /// # Panics
    /// If the actor has already installed the type.
    #[doc(hidden)]
    pub fn local<T: Send + 'static>(
        &mut self,
        handle: impl Fn(&mut A, T, &mut Context<A>) + Send + Sync + 'static,
    ) -> &mut Self {
        let handle = immediate(move |actor, messages, ctx| {
            if let Some(message) = next(messages) {
                handle(actor, message, ctx);
            }
        });
        self.add::<T>(None, "", false, handle)
    }

    /// Does the same as [`Install::local`] with a function that awaits.
    pub(super) fn local_async<T: Send + 'static>(
        &mut self,
        handle: impl AsyncFn(&mut A, T, &mut Context<A>) + Copy + Send + Sync + 'static,
    ) {
        let handle: Handle<A> = Box::new(move |actor, messages, ctx| {
            let message = next(messages)?;
            Some(Box::pin(async move { handle(actor, message, ctx).await }))
        });
        self.handlers.awaits = true;
        self.add::<T>(None, "", false, handle);
    }

    /// Notifies the actor when actors that it has linked to exit.
    #[doc(hidden)]
    pub fn exited(&mut self) -> &mut Self
    where
        A: OnExited,
    {
        self.exited_with(|actor, pid, end, ctx| match end {
            LinkEnd::Exited => actor.exited(pid, ctx),
            LinkEnd::Unresponsive => actor.unresponsive(pid, ctx),
        })
    }

    pub(crate) fn exited_with(&mut self, handle: HandleExited<A>) -> &mut Self {
        self.handlers.by_index[EXITED] = immediate(move |actor, messages, ctx| {
            if let Some(LinkEnded(pid, end)) = next(messages)
                && ctx.inherited == 0
            {
                handle(actor, pid, end, ctx);
            }
        });
        self
    }

    /// Calls `handle` after each turn in which deliveries were handled.
    pub(crate) fn after_turn(&mut self, handle: HandleTurn<A>) {
        self.handlers.after_turn = Some(handle);
    }

    /// Whether the actor accepts messages of this type.
    pub(super) fn accepts<T: 'static>(&self) -> bool {
        self.accepted.messages.iter().any(|(known, _)| *known == TypeId::of::<T>())
    }

    fn add<T: Send + 'static>(
        &mut self,
        deliver: Option<Deliver>,
        name: &'static str,
        request: bool,
        handle: Handle<A>,
    ) -> &mut Self {
        let message = TypeId::of::<T>();
        let handler = self.handlers.by_index.len();
        let twice = self.accepted.messages.iter().any(|(known, installed)| {
            *known == message || (deliver.is_some() && installed.deliver.is_some() && installed.name == name)
        });
        assert!(!twice, "'{}' ('{name}') is installed twice", std::any::type_name::<T>());
        self.accepted
            .messages
            .push((message, InstalledMessage { handler, request, name, deliver, deliver_call: None }));
        self.handlers.by_index.push(handle);
        self
    }
}

fn wire_name<M: Message>() -> &'static str {
    message_name::<M>().unwrap_or_else(|| panic!("'{}' has no name on the wire", std::any::type_name::<M>()))
}

/// Takes the next message of a batch. `None` if the batch has another type.
fn next<T: 'static>(messages: &mut dyn Messages) -> Option<T> {
    let messages: &mut dyn Any = messages;
    messages.downcast_mut::<Queue<T>>()?.pop()
}

fn next_message<A: Actor<Context = Context<A>>, M: Message>(
    messages: &mut dyn Messages,
    ctx: &Context<A>,
) -> Option<Incoming<M>> {
    next::<Incoming<M>>(messages).filter(|incoming| !ctx.is_leftover(incoming.origin.from.as_ref()))
}

fn next_request<A: Actor<Context = Context<A>>, M: Request>(
    messages: &mut dyn Messages,
    ctx: &Context<A>,
) -> Option<IncomingRequest<M>> {
    let request = next(messages).or_else(|| {
        // Sent as a message, without a destination for the response.
        let Incoming { message, origin } = next(messages)?;
        Some(IncomingRequest { message, origin, reply: Reply::to_nobody() })
    });
    request.filter(|request| !ctx.is_leftover(request.origin.from.as_ref()))
}

/// Returns a handler that does not await.
fn immediate<A: Actor<Context = Context<A>>>(
    handle: impl Fn(&mut A, &mut dyn Messages, &mut Context<A>) + Send + Sync + 'static,
) -> Handle<A> {
    Box::new(move |actor, messages, ctx| {
        handle(actor, messages, ctx);
        None
    })
}

fn ignore_exited<A: Actor<Context = Context<A>>>(
    _: &mut A,
    messages: &mut dyn Messages,
    ctx: &mut Context<A>,
) {
    if let Some(LinkEnded(pid, _)) = next(messages) {
        let actor = ctx.me().pid();
        tracing::warn!("'{actor}' links to actors but has not installed `exited`: '{pid}' has exited");
    }
}

fn confirm<A: Actor<Context = Context<A>>>(_: &mut A, messages: &mut dyn Messages, _: &mut Context<A>) {
    if let Some(Receipt(sender)) = next(messages) {
        // An error means that the sender no longer waits.
        let _ = sender.send(());
    }
}

fn deliver<M: Message>(
    mailbox: &Mailbox,
    installed: &InstalledMessage,
    bytes: &[u8],
    origin: Origin,
    _: Option<RemoteReply>,
) -> Result<(), Undelivered> {
    let message =
        codec::decode::<M>(bytes).map_err(|error| Undelivered::Undecodable(error.to_string(), None))?;
    put(mailbox, installed.handler, Incoming { message, origin })
}

fn deliver_request<M: Request>(
    mailbox: &Mailbox,
    installed: &InstalledMessage,
    bytes: &[u8],
    origin: Origin,
    reply: Option<RemoteReply>,
) -> Result<(), Undelivered> {
    match codec::decode::<M>(bytes) {
        Ok(message) => {
            put(mailbox, installed.handler, IncomingRequest { message, origin, reply: Reply::remote(reply) })
        }
        Err(error) => Err(Undelivered::Undecodable(error.to_string(), reply)),
    }
}

fn deliver_call<M: Message>(
    mailbox: &Mailbox,
    handler: usize,
    bytes: &[u8],
    origin: Origin,
    _: &mut Option<RemoteReply>,
) -> Result<(), UndeliveredCall> {
    let message = codec::named::decode::<M>(bytes).map_err(UndeliveredCall::Undecodable)?;
    mailbox.push_call(handler, Incoming { message, origin }).map_err(|_| UndeliveredCall::Refused)
}

fn deliver_request_call<M: Request>(
    mailbox: &Mailbox,
    handler: usize,
    bytes: &[u8],
    origin: Origin,
    reply: &mut Option<RemoteReply>,
) -> Result<(), UndeliveredCall> {
    let message = codec::named::decode::<M>(bytes).map_err(UndeliveredCall::Undecodable)?;
    let request = IncomingRequest { message, origin, reply: Reply::to_call(reply.take()) };
    mailbox.push_call(handler, request).map_err(|request| {
        *reply = request.reply.into_call();
        UndeliveredCall::Refused
    })
}

fn put<T: Rejectable>(mailbox: &Mailbox, handler: usize, message: T) -> Result<(), Undelivered> {
    mailbox.push(handler, message).map_err(|rejected| match rejected {
        Rejected::Full(message) => Undelivered::Full(Box::new((handler, message))),
        Rejected::Closed => Undelivered::Closed,
    })
}

/// A message whose sender may expect to learn that it was dropped.
trait Rejectable: Send + 'static {
    fn reject(self, why: Rejection);
}

impl<M: Message> Rejectable for Incoming<M> {
    fn reject(self, _: Rejection) {}
}

impl<M: Request> Rejectable for IncomingRequest<M> {
    fn reject(self, why: Rejection) {
        self.reply.reject(why);
    }
}

impl<T: Rejectable> Delivery for (usize, T) {
    fn send(self: Box<Self>, room: Permit<'_>) {
        room.send(self.0, self.1);
    }

    fn reject(self: Box<Self>) {
        self.1.reject(Rejection::MailboxFull);
    }
}
