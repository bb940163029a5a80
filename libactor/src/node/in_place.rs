//! Supervision that replaces only the state of a failed actor.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::FutureExt;
use tokio::sync::oneshot;

use super::spawn::Unstarted;
use super::{Naming, Node};
use crate::actor::{Ending, Handlers, Installed, RunningActor, installed};
use crate::{Backoff, Behavior, Pid, SpawnError};

/// Settings for [`Node::supervise_in_place`].
#[derive(Clone, Copy, Debug)]
pub struct InPlace {
    /// Delays between restarts. A state that has survived a message resets them too.
    pub backoff: Backoff,
    /// Capacity of the mailbox, in place of the one that the actor installs.
    pub mailbox: usize,
    /// Number of the actor's worker thread, modulo the number of these threads.
    pub worker: usize,
}

impl Node {
    /// Spawns an actor whose name and mailbox survive its failures, so that a panic loses only the message that has
    /// caused it. The timers, futures, children and own links of the failed state end. Links to the actor continue.
    ///
    /// `make` creates each state on the actor's thread, and gets the reason for the previous failure. It ends the actor by
    /// returning `None`, and is dropped when the actor ends.
    ///
    /// # Errors
    /// As [`Node::spawn`].
    ///
    /// # Panics
    /// As [`Node::spawn`].
    pub fn supervise_in_place<A, F>(&self, name: &str, settings: InPlace, make: F) -> Result<Pid, SpawnError>
    where
        A: Behavior,
        F: FnMut(Option<String>) -> Option<A> + Send + 'static,
    {
        let worker = settings.worker % self.config().workers.max(1);
        let installed = Installed { capacity: settings.mailbox.max(1), ..installed::<A>() };
        let (place, handlers) = self.prepare(name, Naming::NewOn(worker), installed)?;
        let pid = place.me().pid().clone();
        self.run_on_worker(worker, move || {
            crate::task::spawn_local(run_states(make, place, handlers, settings.backoff));
        })?;
        Ok(pid)
    }
}

async fn run_states<A: Behavior>(
    mut make: impl FnMut(Option<String>) -> Option<A>,
    place: Unstarted,
    handlers: Arc<Handlers<A>>,
    backoff: Backoff,
) {
    let me = place.me();
    let clock = me.node.clock();
    let mut failure = None;
    let mut pause = backoff.min;
    while !me.entry.mailbox.is_stopping()
        && let Some(state) = make(failure.take())
    {
        let started_at = clock.now();
        let handled_before = me.entry.handled.load(Ordering::Relaxed);
        let (result, ended) = oneshot::channel();
        let running = RunningActor::new(state, me.clone(), handlers.clone(), Some(result)).in_place();
        // Only the `Drop` of the state can panic here, after the result was sent. The panic hook reports it.
        let ended_state = async {
            running.await;
        };
        drop(AssertUnwindSafe(ended_state).catch_unwind().await);
        let Ok(Ending::Failed(reason)) = ended.await else { return };
        if !me.entry.mailbox.recover() {
            return;
        }
        me.node.drop_links_of(me.entry.incarnation);
        me.node.metrics().counter("libactor/actors_restarted").increment();
        let has_worked = me.entry.handled.load(Ordering::Relaxed) > handled_before + 1;
        if has_worked || clock.now().since(started_at) >= backoff.reset_after {
            pause = backoff.min;
        }
        clock.sleep(pause).await;
        pause = (pause * 2).min(backoff.max);
        failure = Some(reason);
    }
}
