//! Supervision: restarts actors that fail.

use std::future::pending;
use std::time::Duration;

use actix::Actor;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use crate::actor::{Context, Ending};
use crate::node::Naming;
use crate::{Behavior, Install, Me, Node, Pid, SpawnError};

/// Delays between restarts of an actor: `min` after the first failure, doubled after each further one, at
/// most `max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// Delay after the first failure.
    pub min: Duration,
    /// The maximum delay.
    pub max: Duration,
    /// After an actor has run for this long, the next failure counts as the first.
    pub reset_after: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self {
            min: Duration::from_millis(100),
            max: Duration::from_secs(30),
            reset_after: Duration::from_secs(60),
        }
    }
}

/// Spawns an actor as [`Node::spawn_with`] does, and restarts it under the same name when it fails: it has
/// panicked (in builds whose panics unwind; others end the process) or called [`Me::fail`]. An actor that
/// stops is not restarted.
///
/// Each incarnation starts with an empty mailbox, and actors that had linked to the old one get an `Exited`.
/// There is no such actor between two incarnations. Delays use the node's clock.
///
/// # Errors
/// As [`Node::spawn_with`], for the first incarnation.
///
/// # Panics
/// As [`Node::spawn_with`].
pub fn supervise<A, F, I>(
    node: &Node,
    name: &str,
    mut make: F,
    mut install: I,
    backoff: Backoff,
) -> Result<Pid, SpawnError>
where
    A: Actor<Context = Context<A>>,
    F: FnMut(Me) -> A + 'static,
    I: FnMut(&mut Install<A>) + 'static,
{
    let home = node.clone();
    let name = name.to_owned();
    let mut spawn = move |result| {
        let me = home.spawn_here(&name, Naming::New, &mut make, &mut install, Some(result))?;
        Ok(me.pid().clone())
    };
    let (result, ended) = oneshot::channel();
    let pid: Pid = spawn(result)?;
    let supervision = Supervision { node: node.clone(), backoff, parent: None, pid: pid.clone() };
    crate::task::spawn_local(supervision.run(ended, spawn));
    Ok(pid)
}

impl Node {
    /// Spawns an actor as [`Node::spawn`] does, and restarts it under the same name when it fails, with the delays of
    /// [`Backoff::default`]. `make` creates each incarnation. See [`supervise`] for the details.
    ///
    /// # Errors
    /// As [`Node::spawn`], for the first incarnation.
    ///
    /// # Panics
    /// As [`Node::spawn`].
    pub fn supervise<A, F>(&self, name: &str, make: F) -> Result<Pid, SpawnError>
    where
        A: Behavior + Send,
        F: FnMut() -> A + Send + 'static,
    {
        self.supervise_with(name, Backoff::default(), make)
    }

    /// Supervises an actor as [`Node::supervise`] does, with other delays.
    ///
    /// # Errors
    /// As [`Node::supervise`].
    ///
    /// # Panics
    /// As [`Node::supervise`].
    pub fn supervise_with<A, F>(&self, name: &str, backoff: Backoff, make: F) -> Result<Pid, SpawnError>
    where
        A: Behavior + Send,
        F: FnMut() -> A + Send + 'static,
    {
        self.supervise_as(name, Naming::New, backoff, None, make)
    }

    fn supervise_as<A, F>(
        &self,
        name: &str,
        naming: Naming,
        backoff: Backoff,
        parent: Option<BoxFuture<'static, ()>>,
        mut make: F,
    ) -> Result<Pid, SpawnError>
    where
        A: Behavior + Send,
        F: FnMut() -> A + Send + 'static,
    {
        let (result, ended) = oneshot::channel();
        let pid = self.spawn_as(name, naming, make(), Some(result))?;
        let home = self.clone();
        let name = name.to_owned();
        let spawn = move |result| home.spawn_as(&name, Naming::New, make(), Some(result));
        let supervision = Supervision { node: self.clone(), backoff, parent, pid: pid.clone() };
        if self.config().workers > 0 {
            self.spawn_task(supervision.run(ended, spawn));
        } else {
            crate::task::spawn_local(supervision.run(ended, spawn));
        }
        Ok(pid)
    }
}

impl<P: Actor<Context = Self>> Context<P> {
    /// Spawns and supervises an actor as [`Node::supervise`] does, as a child of this one: its name is that of this actor, a
    /// dot, and `name`, and it stops when this actor ends. It replaces an earlier child with the same name.
    ///
    /// # Errors
    /// As [`Node::supervise`].
    pub fn supervise<A, F>(&self, name: &str, make: F) -> Result<Pid, SpawnError>
    where
        A: Behavior + Send,
        F: FnMut() -> A + Send + 'static,
    {
        let name = format!("{}.{name}", self.pid().name());
        let parent = Some(self.me().entry.mailbox.closed().boxed());
        self.node().supervise_as(&name, Naming::InPlace, Backoff::default(), parent, make)
    }
}

/// Supervision of one actor.
struct Supervision {
    node: Node,
    backoff: Backoff,
    /// The end of the actor with which the supervision ends.
    parent: Option<BoxFuture<'static, ()>>,
    /// Address of the current incarnation.
    pid: Pid,
}

impl Supervision {
    /// Restarts the actor with `spawn` whenever it fails.
    async fn run(
        mut self,
        mut ended: oneshot::Receiver<Ending>,
        mut spawn: impl FnMut(oneshot::Sender<Ending>) -> Result<Pid, SpawnError>,
    ) {
        let parent = self.parent.take();
        let is_child = parent.is_some();
        let orphaned = parent.unwrap_or_else(|| pending().boxed());
        let restarting = async {
            let restarts = self.node.metrics().counter("libactor/actors_restarted");
            let mut pause = self.backoff.min;
            loop {
                let born = self.node.clock().now();
                let Ok(Ending::Failed(_)) = ended.await else { return };
                if self.node.clock().now().since(born) >= self.backoff.reset_after {
                    pause = self.backoff.min;
                }
                loop {
                    let sleep = self.node.clock().sleep(pause);
                    tracing::info!("restarting '{}' in {pause:?}", self.pid.name());
                    pause = (pause * 2).min(self.backoff.max);
                    if self.node.stopping().run_until_cancelled(sleep).await.is_none() {
                        return;
                    }
                    let (result, next) = oneshot::channel();
                    ended = next;
                    match spawn(result) {
                        Ok(pid) => {
                            self.pid = pid;
                            break;
                        }
                        // Another actor uses the name at the moment. That of a child can only be its replacement.
                        Err(SpawnError::NameTaken(_)) if !is_child => {}
                        Err(_) => return,
                    }
                }
                restarts.increment();
            }
        };
        let is_orphaned = tokio::select! {
            () = restarting => false,
            () = orphaned => true,
        };
        if is_orphaned && let Some(actor) = self.pid.actor() {
            actor.mailbox.stop();
        }
    }
}
