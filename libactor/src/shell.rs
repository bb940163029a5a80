//! The shell: a generic actor that runs a [`Machine`] and executes its outputs.
//!
//! Messages, exits of linked actors and results of an edge's own tasks all enter through one bounded mailbox,
//! in order. After each input, the machine's outputs are executed in order. At the end of a turn, which may
//! include many inputs, the edge can read the machine ([`Edge::after`]), and the timer is set to
//! [`Machine::deadline`].

use std::any::TypeId;
use std::fmt;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex};

use actix::fut::WrapFuture;
use actix::{Actor, ActorFutureExt, AsyncContext, SpawnHandle};

use crate::actor::{Context, LinkEnd, Rejected};
#[cfg(feature = "http")]
use crate::http::{HttpRequest, HttpResponse};
use crate::node::Naming;
use crate::sync::lock;
use crate::{Clock, Identity, Install, Machine, Me, Message, Node, Pid, SendError, SpawnError, Time};

/// Name of the sender of a message that no actor has sent.
pub const NO_SENDER: &str = "__nobody__";

/// Executes the outputs of a machine and converts events to its inputs.
pub trait Edge<M: Machine>: Sized + 'static {
    /// Called once, before the first input.
    fn started(&mut self, shell: &ShellHandle<M::Input>) {
        let _ = shell;
    }

    /// Executes an output. Must not block: start longer operations as tasks, and feed their results back.
    fn execute(&mut self, output: M::Output, me: &Me);

    /// Converts the exit of a linked actor to an input.
    fn exited(&mut self, pid: Pid) -> Option<M::Input>;

    /// Converts the end of a link to an actor whose node does not respond. The actor may still be running.
    fn unresponsive(&mut self, pid: Pid) -> Option<M::Input> {
        self.exited(pid)
    }

    /// Called before the machine handles an input, for example to measure its time until [`Self::after_input`].
    fn before_input(&mut self, input: &M::Input, now: Time) {
        let _ = (input, now);
    }

    /// Called when the outputs of an input have been executed.
    fn after_input(&mut self) {}

    /// Called at the end of each turn, for example to publish a snapshot.
    fn after(&mut self, machine: &M, now: Time) {
        let _ = (machine, now);
    }

    /// Called once, when the actor ends.
    fn stopped(&mut self, machine: &M) {
        let _ = machine;
    }
}

/// Converts messages of one type to inputs. The name of the sender is [`NO_SENDER`] if no actor has sent the message.
pub trait Accept<T: Message, M: Machine>: Edge<M> {
    /// Returns the input, or `None` if the message is to be ignored.
    fn input(&mut self, from: Pid, message: T) -> Option<M::Input>;

    /// Returns the input for a message whose sender has this identity. By default, every sender is treated alike: nodes reject
    /// messages whose sender has the wrong role before they reach an actor.
    fn input_from(&mut self, from: Pid, identity: &Identity, message: T) -> Option<M::Input> {
        let _ = identity;
        self.input(from, message)
    }
}

/// Feeds inputs to a machine from an edge's own tasks. Clones feed the same machine.
pub struct ShellHandle<I> {
    me: Me,
    handler: usize,
    of: PhantomData<fn(I)>,
}

/// An input from the same process.
struct Feed<I> {
    input: I,
    _place: InputPlace,
}

/// A value that is dropped when its input has been handled, such as a [`Turn`](crate::turns::Turn). So an input counts
/// against its client even if that client has left.
pub type InputPlace = Option<Box<dyn Send>>;

impl<I: Send + 'static> ShellHandle<I> {
    fn new(me: Me) -> Self {
        let feed = me.entry.accepted.message(TypeId::of::<Feed<I>>());
        let handler = feed.expect("every shell installs its feed").handler;
        Self { me, handler, of: PhantomData }
    }

    /// Returns the handle with which the shell's actor sends messages.
    pub fn me(&self) -> &Me {
        &self.me
    }

    /// Returns the number of messages and inputs that wait in the mailbox.
    pub fn queued(&self) -> usize {
        self.me.entry.mailbox.len()
    }

    /// Feeds an input, and waits if the mailbox is full.
    ///
    /// # Errors
    /// The shell has stopped.
    ///
    /// # Cancel safety
    /// If the future is dropped, nothing was fed.
    pub async fn feed(&self, input: I) -> Result<(), SendError> {
        self.feed_from(None, input).await
    }

    /// Does the same for an input that occupies a place.
    ///
    /// # Errors
    /// The shell has stopped.
    pub async fn feed_from(&self, place: InputPlace, input: I) -> Result<(), SendError> {
        let sent = self.me.entry.mailbox.send(self.handler, Feed { input, _place: place }).await;
        sent.map_err(|_| SendError::Stopped(self.me.pid().clone()))
    }

    /// Feeds an input without waiting.
    ///
    /// # Errors
    /// The mailbox is full, or the shell has stopped.
    pub fn try_feed(&self, input: I) -> Result<(), SendError> {
        self.try_feed_from(None, input)
    }

    /// Does the same for an input that occupies a place.
    ///
    /// # Errors
    /// The mailbox is full, or the shell has stopped.
    pub fn try_feed_from(&self, place: InputPlace, input: I) -> Result<(), SendError> {
        self.me.entry.mailbox.push(self.handler, Feed { input, _place: place }).map_err(|rejected| {
            match rejected {
                Rejected::Full(_) => SendError::Full(self.me.pid().clone()),
                Rejected::Closed => SendError::Stopped(self.me.pid().clone()),
            }
        })
    }
}

impl<I> Clone for ShellHandle<I> {
    fn clone(&self) -> Self {
        Self { me: self.me.clone(), handler: self.handler, of: PhantomData }
    }
}

impl<I> fmt::Debug for ShellHandle<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ShellHandle({})", self.me.pid())
    }
}

/// Registers what a shell accepts while it is spawned.
pub struct ShellInstall<'a, M: Machine + 'static, E: Edge<M>>
where
    M::Input: Send,
{
    install: &'a mut Install<Shell<M, E>>,
    clock: &'a mut Clock,
}

impl<M: Machine + 'static, E: Edge<M>> ShellInstall<'_, M, E>
where
    M::Input: Send,
{
    /// Accepts a message type, as [`Install::message`].
    ///
    /// # Panics
    /// As [`Install::message`].
    pub fn message<T: Message>(&mut self) -> &mut Self
    where
        E: Accept<T, M>,
    {
        self.install.message_with::<T>(|shell, message, (from, identity), _| {
            let from = from.unwrap_or_else(|| shell.handle.me.node().pid(NO_SENDER));
            if let Some(input) = shell.edge.input_from(from, &identity, message) {
                shell.take(input);
            }
        });
        self
    }

    /// Serves an HTTP path, as [`Install::route`].
    ///
    /// # Panics
    /// As [`Install::route`].
    #[cfg(feature = "http")]
    pub fn route<F, R>(&mut self, path: &str, help: &str, handler: F) -> &mut Self
    where
        F: Fn(HttpRequest) -> R + Send + Sync + 'static,
        R: Future<Output = HttpResponse> + Send + 'static,
    {
        self.install.route(path, help, handler);
        self
    }

    /// Sets the clock of the machine. The default is that of the node.
    pub fn clock(&mut self, clock: Clock) -> &mut Self {
        *self.clock = clock;
        self
    }

    /// Sets the capacity of the mailbox, as [`Install::mailbox`].
    ///
    /// # Panics
    /// As [`Install::mailbox`].
    pub fn mailbox(&mut self, capacity: usize) -> &mut Self {
        self.install.mailbox(capacity);
        self
    }
}

/// Spawns an actor that runs a machine. If the node has worker threads, it runs on one of them, otherwise on this thread.
///
/// # Errors
/// As [`Node::spawn`].
pub fn spawn<M, E>(
    node: &Node,
    name: &str,
    machine: M,
    edge: E,
    install: impl FnOnce(&mut ShellInstall<'_, M, E>),
) -> Result<(Pid, ShellHandle<M::Input>), SpawnError>
where
    M: Machine + Send + 'static,
    M::Input: Send,
    E: Edge<M> + Send,
{
    spawn_as(node, name, ShellThread::Worker(Naming::New), machine, edge, install)
}

/// Spawns an actor that runs a machine, and replaces the actor with this name, if there is one. The replaced
/// actor gets no more inputs, its mailbox is dropped, and the actors that have linked to it are notified. The new
/// one runs on the same thread. Lookups of the name find one of the two at any time.
///
/// # Errors
/// As [`Node::spawn`], except that the name may be taken.
pub fn spawn_replacing<M, E>(
    node: &Node,
    name: &str,
    machine: M,
    edge: E,
    install: impl FnOnce(&mut ShellInstall<'_, M, E>),
) -> Result<(Pid, ShellHandle<M::Input>), SpawnError>
where
    M: Machine + Send + 'static,
    M::Input: Send,
    E: Edge<M> + Send,
{
    spawn_as(node, name, ShellThread::Worker(Naming::InPlace), machine, edge, install)
}

/// Starts a machine as [`spawn`] does, on the thread of the actor `neighbor` if that exists. Use it to keep a machine with long turns
/// away from the actors on other threads.
///
/// # Errors
/// As [`spawn`].
pub fn spawn_beside<M, E>(
    node: &Node,
    name: &str,
    neighbor: &str,
    machine: M,
    edge: E,
) -> Result<(Pid, ShellHandle<M::Input>), SpawnError>
where
    M: Machine + Send + 'static,
    M::Input: Send,
    E: Edge<M> + Send,
{
    let naming = node.entry(neighbor).map_or(Naming::New, |neighbor| Naming::NewOn(neighbor.worker()));
    spawn_as(node, name, ShellThread::Worker(naming), machine, edge, |_| {})
}

/// Starts a machine as [`spawn`] does, but on the node's own thread, which the actors of the workers cannot block.
///
/// # Errors
/// As [`Node::spawn_local`].
pub fn spawn_local<M, E>(
    node: &Node,
    name: &str,
    machine: M,
    edge: E,
) -> Result<(Pid, ShellHandle<M::Input>), SpawnError>
where
    M: Machine + Send + 'static,
    M::Input: Send,
    E: Edge<M> + Send,
{
    spawn_as(node, name, ShellThread::Node, machine, edge, |_| {})
}

enum ShellThread {
    Node,
    Worker(Naming),
}

fn spawn_as<M, E>(
    node: &Node,
    name: &str,
    thread: ShellThread,
    machine: M,
    edge: E,
    install: impl FnOnce(&mut ShellInstall<'_, M, E>),
) -> Result<(Pid, ShellHandle<M::Input>), SpawnError>
where
    M: Machine + Send + 'static,
    M::Input: Send,
    E: Edge<M> + Send,
{
    let check = node.config().check_machines;
    let clock = Arc::new(Mutex::new(node.clock().clone()));
    let make = {
        let clock = clock.clone();
        move |me: &Me| {
            let clock = lock(&clock).clone();
            Shell {
                machine,
                edge,
                handle: ShellHandle::new(me.clone()),
                clock,
                out: Vec::new(),
                timer: None,
                check,
            }
        }
    };
    let install_all = |all: &mut Install<Shell<M, E>>| {
        all.local::<Feed<M::Input>>(|shell, Feed { input, _place }, _| shell.take(input));
        all.exited_with(|shell, pid, end, _| {
            let input = match end {
                LinkEnd::Exited => shell.edge.exited(pid),
                LinkEnd::Unresponsive => shell.edge.unresponsive(pid),
            };
            if let Some(input) = input {
                shell.take(input);
            }
        });
        all.after_turn(Shell::after_turn);
        install(&mut ShellInstall { install: all, clock: &mut lock(&clock) });
    };
    let me = match thread {
        ShellThread::Node => node.spawn_here(name, Naming::New, |me| make(&me), install_all)?,
        ShellThread::Worker(naming) => node.spawn_on_worker(name, naming, make, install_all)?,
    };
    Ok((me.pid().clone(), ShellHandle::new(me)))
}

/// The actor of a machine.
struct Shell<M: Machine, E> {
    machine: M,
    edge: E,
    handle: ShellHandle<M::Input>,
    clock: Clock,
    /// Reused between inputs to avoid allocations.
    out: Vec<M::Output>,
    /// The deadline of the timer, and its handle.
    timer: Option<(Time, SpawnHandle)>,
    check: bool,
}

// No field is structurally pinned.
impl<M: Machine, E> Unpin for Shell<M, E> {}

impl<M: Machine + 'static, E: Edge<M>> Shell<M, E>
where
    M::Input: Send,
{
    fn now(&self) -> Time {
        self.clock.now()
    }

    fn take(&mut self, input: M::Input) {
        let now = self.now();
        self.edge.before_input(&input, now);
        self.machine.handle(now, input, &mut self.out);
        self.execute();
        self.edge.after_input();
    }

    fn execute(&mut self) {
        if self.check {
            self.machine.check();
        }
        for output in self.out.drain(..) {
            self.edge.execute(output, &self.handle.me);
        }
    }

    fn after_turn(&mut self, ctx: &mut Context<Self>) {
        let now = self.now();
        self.edge.after(&self.machine, now);
        self.set_timer(now, ctx);
    }

    /// Sets the timer to the machine's deadline, unless it is already set.
    fn set_timer(&mut self, now: Time, ctx: &mut Context<Self>) {
        let due = self.machine.deadline();
        if due == self.timer.map(|(due, _)| due) {
            return;
        }
        if let Some((_, timer)) = self.timer.take() {
            ctx.cancel_future(timer);
        }
        let Some(due) = due else { return };
        let sleep = self.clock.sleep_until(due);
        let wait = async move {
            if due <= now {
                // A machine that is always due must let others run. No timer is used, because it would wait
                // at least a millisecond.
                tokio::task::yield_now().await;
            } else {
                sleep.await;
            }
        };
        let timer = ctx.spawn(wait.into_actor(self).map(|(), shell, ctx| shell.tick(ctx)));
        self.timer = Some((due, timer));
    }

    fn tick(&mut self, ctx: &mut Context<Self>) {
        self.timer = None;
        if self.handle.me.entry.mailbox.is_stopping() {
            // The actor ends in this turn, and another one may have replaced it.
            return;
        }
        let now = self.now();
        self.machine.tick(now, &mut self.out);
        self.execute();
        self.after_turn(ctx);
    }
}

impl<M: Machine + 'static, E: Edge<M>> Actor for Shell<M, E>
where
    M::Input: Send,
{
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.edge.started(&self.handle);
        self.after_turn(ctx);
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        self.edge.stopped(&self.machine);
    }
}
