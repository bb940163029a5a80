//! Start and end of actors.

use std::any::TypeId;
use std::collections::VecDeque;
use std::sync::Arc;

use actix::Actor;

use super::Node;
use crate::actor::stepped::StateVisit;
use crate::actor::{
    ActorEntry, Batch, Behavior, Context, EXITED, Flush, Handlers, Install, Installed, LinkEnd, Me, RECEIPT,
    RunningActor, installed,
};
use crate::incident::Incident;
use crate::pid::stream_id;
use crate::sync::{lock, write};
use crate::{ActorRef, Pid, SpawnError, valid_name};

/// How an actor gets its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Naming {
    /// The name must be free.
    New,
    /// The actor replaces the one that has the name, without a gap.
    InPlace,
    /// As `New`, and the actor runs on the worker thread with this number.
    NewOn(usize),
}

/// An actor that has its name and gets messages, but does not run yet. Dropping it releases the name.
pub(super) struct Unstarted {
    me: Option<Me>,
    /// The worker thread on which it will run.
    worker: usize,
}

impl Unstarted {
    pub(super) fn me(&self) -> &Me {
        self.me.as_ref().expect("the handle is only taken when the actor starts")
    }

    /// Runs the actor on this thread.
    fn start<A: Actor<Context = Context<A>>>(mut self, actor: A, handlers: Arc<Handlers<A>>) {
        if let Some(me) = self.me.take() {
            // Dropping the task releases the name.
            tokio::task::spawn_local(RunningActor::new(actor, me, handlers).run());
        }
    }
}

impl Drop for Unstarted {
    fn drop(&mut self) {
        if let Some(me) = self.me.take() {
            me.node.release_actor(&me.entry);
        }
    }
}

impl Node {
    /// Spawns an actor with a name. If the node has worker threads, the actor runs on one of them, otherwise on this thread.
    ///
    /// # Errors
    /// The name is taken or not valid, the node has shut down, or it has no worker threads and this is not its thread.
    ///
    /// # Panics
    /// Outside of a `LocalSet`, if the node has no worker threads.
    pub fn spawn<A: Behavior + Send>(&self, name: &str, actor: A) -> Result<ActorRef<A>, SpawnError> {
        self.spawn_behavior(name, actor).map(ActorRef::of_spawned)
    }

    /// Spawns an actor as [`Node::spawn`] does, but always on this thread. Unlike there, the actor can contain values that must
    /// stay on a thread, such as `Rc`.
    ///
    /// # Errors
    /// The name is taken or not valid, the node has shut down, or this is not the node's thread.
    ///
    /// # Panics
    /// Outside of a `LocalSet`.
    pub fn spawn_local<A: Behavior>(&self, name: &str, actor: A) -> Result<ActorRef<A>, SpawnError> {
        if std::thread::current().id() != self.0.thread {
            return Err(SpawnError::WrongThread);
        }
        let (unstarted, handlers) = self.prepare(name, Naming::New, installed::<A>())?;
        let handle = ActorRef::of_spawned(unstarted.me().clone());
        unstarted.start(actor, handlers);
        Ok(handle)
    }

    /// Spawns an actor on the calling thread, which must be the worker thread with this number.
    ///
    /// # Errors
    /// The name is taken or not valid, or the node has shut down.
    #[doc(hidden)]
    pub fn spawn_on_own_worker<A: Behavior>(
        &self,
        name: &str,
        worker: usize,
        actor: A,
    ) -> Result<Me, SpawnError> {
        let (unstarted, handlers) = self.prepare(name, Naming::NewOn(worker), installed::<A>())?;
        let me = unstarted.me().clone();
        unstarted.start(actor, handlers);
        Ok(me)
    }

    pub(crate) fn spawn_behavior<A: Behavior + Send>(&self, name: &str, actor: A) -> Result<Me, SpawnError> {
        let (unstarted, handlers) = self.prepare(name, Naming::New, installed::<A>())?;
        let me = unstarted.me().clone();
        self.start_on_worker(unstarted, handlers, move |_| actor)?;
        Ok(me)
    }

    /// Spawns an actor with a name on this thread. `make` creates the actor from its handle to itself; `install` registers
    /// what the actor accepts.
    ///
    /// # Errors
    /// The name is taken or not valid, the node has shut down, or this is not the node's thread.
    ///
    /// # Panics
    /// Outside of a `LocalSet`.
    #[doc(hidden)]
    pub fn spawn_with<A, F, I>(&self, name: &str, make: F, install: I) -> Result<Pid, SpawnError>
    where
        A: Actor<Context = Context<A>>,
        F: FnOnce(Me) -> A,
        I: FnOnce(&mut Install<A>),
    {
        self.spawn_here(name, Naming::New, make, install).map(|me| me.pid().clone())
    }

    /// Spawns an actor as [`Node::spawn_with`] does. `naming` determines whether the actor may replace another one.
    pub(crate) fn spawn_here<A, F, I>(
        &self,
        name: &str,
        naming: Naming,
        make: F,
        install: I,
    ) -> Result<Me, SpawnError>
    where
        A: Actor<Context = Context<A>>,
        F: FnOnce(Me) -> A,
        I: FnOnce(&mut Install<A>),
    {
        if std::thread::current().id() != self.0.thread {
            return Err(SpawnError::WrongThread);
        }
        let (unstarted, handlers) = self.prepare(name, naming, Installed::by(install))?;
        let me = unstarted.me().clone();
        unstarted.start(make(me.clone()), handlers);
        Ok(me)
    }

    /// Spawns an actor on a worker thread, where `make` creates it, or on this thread if there are no workers.
    pub(crate) fn spawn_on_worker<A, F, I>(
        &self,
        name: &str,
        naming: Naming,
        make: F,
        install: I,
    ) -> Result<Me, SpawnError>
    where
        A: Actor<Context = Context<A>>,
        F: FnOnce(&Me) -> A + Send + 'static,
        I: FnOnce(&mut Install<A>),
    {
        let (unstarted, handlers) = self.prepare(name, naming, Installed::by(install))?;
        let me = unstarted.me().clone();
        self.start_on_worker(unstarted, handlers, make)?;
        Ok(me)
    }

    /// Creates the record of an actor and gives it its name.
    pub(super) fn prepare<A: Actor<Context = Context<A>>>(
        &self,
        name: &str,
        naming: Naming,
        Installed { capacity, accepted, handlers }: Installed<A>,
    ) -> Result<(Unstarted, Arc<Handlers<A>>), SpawnError> {
        if !valid_name(name) || stream_id(name).is_some() {
            return Err(SpawnError::BadName(name.chars().take(80).collect()));
        }
        let entry = ActorEntry::new((name, self.address()), self.next_number(), capacity, accepted);
        let replaced = self.give_name(&entry, naming)?;
        let worker = match (naming, replaced) {
            (Naming::NewOn(worker), _) => worker,
            (_, Some(replaced)) => replaced.worker(),
            (_, None) => self.0.workers.next(),
        };
        entry.set_worker(worker);
        Ok((Unstarted { me: Some(Me { node: self.clone(), entry }), worker }, handlers))
    }

    fn start_on_worker<A: Actor<Context = Context<A>>>(
        &self,
        unstarted: Unstarted,
        handlers: Arc<Handlers<A>>,
        make: impl FnOnce(&Me) -> A + Send + 'static,
    ) -> Result<(), SpawnError> {
        let worker = unstarted.worker;
        self.run_on_worker(worker, move || {
            let actor = make(unstarted.me());
            unstarted.start(actor, handlers);
        })
    }

    /// Calls a function on a worker thread, or on this thread if there are no workers.
    ///
    /// # Errors
    /// There are no workers, and this is not the thread of the node.
    #[doc(hidden)]
    pub fn run_on_worker(
        &self,
        worker: usize,
        start: impl FnOnce() + Send + 'static,
    ) -> Result<(), SpawnError> {
        if !self.0.workers.is_empty() {
            self.0.workers.run(worker, Box::new(start));
        } else if std::thread::current().id() == self.0.thread {
            start();
        } else {
            return Err(SpawnError::WrongThread);
        }
        Ok(())
    }

    /// Assigns the name. From then on, lookups find this actor. Returns the actor that had the name.
    fn give_name(
        &self,
        entry: &Arc<ActorEntry>,
        naming: Naming,
    ) -> Result<Option<Arc<ActorEntry>>, SpawnError> {
        // In this order, as when a link is made: links to the replaced actor end, new ones do not.
        let mut links = lock(&self.0.links);
        let mut actors = write(&self.0.actors);
        if self.0.stopping.is_cancelled() {
            return Err(SpawnError::ShutDown);
        }
        let name = entry.pid.name();
        let Some(taken) = actors.add(entry) else { return Ok(None) };
        if naming != Naming::InPlace {
            return Err(SpawnError::NameTaken(name.to_owned()));
        }
        let before = std::mem::replace(taken, entry.clone());
        let from_here = links.id_of(&entry.pid).and_then(|id| links.end(id));
        let from_elsewhere = links.end_inbound(name);
        before.lose_name();
        drop((links, actors));
        before.mailbox.stop();
        self.notify_watchers(from_here, LinkEnd::Exited);
        self.notify_connections(from_elsewhere);
        Ok(Some(before))
    }

    /// Stops an actor of this node after its current message and drops the rest of its mailbox. Returns
    /// `false` if there is no such actor.
    #[doc(hidden)]
    pub fn stop(&self, name: &str) -> bool {
        match self.entry(name) {
            Some(entry) => {
                entry.mailbox.stop();
                true
            }
            None => false,
        }
    }

    /// Frees the name of an actor that has ended, and closes its mailbox.
    pub(crate) fn release_actor(&self, entry: &Arc<ActorEntry>) {
        let rest = entry.mailbox.discard();
        self.actor_ended(entry);
        self.abandon(entry, rest);
        entry.mailbox.close();
    }

    /// Lets an actor reject further messages, and drops those that wait.
    pub(crate) fn discard_mailbox(&self, entry: &ActorEntry) {
        self.abandon(entry, entry.mailbox.discard());
    }

    fn abandon(&self, entry: &ActorEntry, rest: VecDeque<Batch>) {
        let internal = [TypeId::of::<Flush>(), TypeId::of::<StateVisit>()]
            .map(|message| entry.accepted.message(message).map(|installed| installed.handler));
        let is_message = |batch: &&Batch| {
            ![EXITED, RECEIPT].contains(&batch.handler) && !internal.contains(&Some(batch.handler))
        };
        let count: usize = rest.iter().filter(is_message).map(|batch| batch.messages.len()).sum();
        if count > 0 {
            entry.note_lost_work(format!("it has dropped {count} of its messages"));
        }
        self.report_about(
            entry,
            Incident::Abandoned,
            count as u64,
            format_args!("has ended, and drops {count} of its messages"),
        );
    }

    /// Handles the end of an actor: releases its name, removes its links, and notifies the actors that have
    /// linked to it.
    pub(crate) fn actor_ended(&self, entry: &Arc<ActorEntry>) {
        entry.lose_name();
        self.drop_links_of(entry.incarnation);
        {
            let mut actors = write(&self.0.actors);
            if actors.get(entry.pid.name()).is_none_or(|known| known.incarnation != entry.incarnation) {
                // Another actor has replaced this one, and the links were ended then.
                return;
            }
            actors.remove(entry.pid.name());
        }
        self.end_links_to(&entry.pid);
        self.end_inbound_links(entry.pid.name());
    }
}
