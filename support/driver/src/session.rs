//! Runs a session: as an actor on a node, which may be the session's own.

use std::fmt;

use tokio::sync::oneshot;
use tokio::task::LocalSet;

use super::{Callback, Callbacks, Calls, DriverEvent, DriverHandle, Outcome};
use libactor::shell::{self, Edge, ShellHandle, ShellInstall};
use libactor::{Machine, Node, NodeConfig, SpawnError};

/// The part of a session's [`Edge`] that does not depend on the peer. Each driver embeds one in its own edge.
pub struct SessionEdge<I, C> {
    /// `None` once the session is over.
    callbacks: Option<Callbacks<I, C>>,
    /// Set by [`SessionEdge::started`].
    shell: Option<ShellHandle<I>>,
    outcome: Option<oneshot::Sender<Outcome>>,
}

impl<I: From<DriverEvent> + Send + 'static, C: Callback> SessionEdge<I, C> {
    /// Stores the shell that inputs are fed to. Call it in [`Edge::started`].
    pub fn started(&mut self, shell: &ShellHandle<I>) {
        self.shell = Some(shell.clone());
    }

    /// Feeds an input to the session that results from one of its outputs.
    pub fn feed(&self, input: I) {
        if let Some(shell) = &self.shell
            && shell.try_feed(input).is_err()
        {
            tracing::warn!("session input lost: the session's mailbox is full");
        }
    }

    /// Runs a callback. The session is notified when it has returned.
    pub fn call_back(&self, callback: C) {
        if let Some(callbacks) = &self.callbacks
            && let Err(input) = callbacks.send(callback)
        {
            self.feed(input);
        }
    }

    /// Ends [`SessionActor::run`] and the callback thread.
    pub fn terminate(&mut self, outcome: Outcome) {
        self.callbacks = None;
        if let Some(sender) = self.outcome.take() {
            // An error means that the node is being shut down, so nothing waits for the outcome.
            let _ = sender.send(outcome);
        }
    }
}

impl<I, C> fmt::Debug for SessionEdge<I, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionEdge").field("shell", &self.shell).finish_non_exhaustive()
    }
}

/// A session that runs as an actor.
#[derive(Debug)]
pub struct SessionActor<I> {
    shell: ShellHandle<I>,
    outcome: oneshot::Receiver<Outcome>,
}

/// Spawns a session as an actor of that name. `edge` creates the session's edge around the common part of it;
/// `install` registers the messages that the session accepts.
///
/// # Errors
/// As [`Node::spawn`].
pub fn spawn_session<M, E, C>(
    node: &Node,
    name: &str,
    session: M,
    callbacks: Callbacks<M::Input, C>,
    edge: impl FnOnce(SessionEdge<M::Input, C>) -> E,
    install: impl FnOnce(&mut ShellInstall<'_, M, E>),
) -> Result<SessionActor<M::Input>, SpawnError>
where
    M: Machine<Input: Send> + Send + 'static,
    E: Edge<M> + Send,
{
    let (sender, outcome) = oneshot::channel();
    let edge = edge(SessionEdge { callbacks: Some(callbacks), shell: None, outcome: Some(sender) });
    let (_, shell) = shell::spawn(node, name, session, edge, install)?;
    Ok(SessionActor { shell, outcome })
}

impl<I: From<DriverEvent> + Send + 'static> SessionActor<I> {
    /// Feeds the session until it is over: `first`, then the user's calls and whatever `next_input` returns, which must
    /// be cancel safe.
    pub async fn run(
        mut self,
        first: I,
        calls: &mut Calls<I>,
        mut next_input: impl AsyncFnMut() -> I,
    ) -> Outcome {
        let mut input = first;
        loop {
            // An error means that the session is over, which the next lines detect.
            let _ = self.shell.feed(input).await;
            input = tokio::select! {
                biased;
                outcome = &mut self.outcome => {
                    // Not earlier: inputs that were fed in the meantime must reach an actor, which ignores
                    // them.
                    self.shell.me().stop();
                    return outcome.unwrap_or_else(|_| Outcome::aborted("the node was shut down"));
                }
                input = next_input() => input,
                Some(call) = calls.recv() => call,
            };
        }
    }
}

/// Runs a driver on a thread and a runtime of its own. The driver terminates with the outcome of `run`.
pub fn spawn_thread<I: Send + 'static>(
    name: &str,
    handle: DriverHandle<I>,
    run: impl AsyncFnOnce() -> Outcome + Send + 'static,
) {
    let driver = handle.clone();
    let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        driver.terminate(match runtime {
            Ok(runtime) => LocalSet::new().block_on(&runtime, run()),
            Err(error) => Outcome::aborted(format!("cannot create the driver's runtime: {error}")),
        });
    });
    if let Err(error) = spawned {
        handle.terminate(Outcome::aborted(format!("cannot start the driver's thread: {error}")));
    }
}

/// Runs a session on a node of its own, which is shut down afterwards. The last messages of the session have been sent
/// when it returns.
pub async fn with_node(config: NodeConfig, run: impl AsyncFnOnce(&Node) -> Outcome) -> Outcome {
    let config = NodeConfig { check_machines: cfg!(debug_assertions), ..config };
    match Node::bind(config).await {
        Ok(node) => {
            let outcome = run(&node).await;
            node.shutdown().await;
            outcome
        }
        Err(error) => Outcome::aborted(error),
    }
}
