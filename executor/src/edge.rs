//! Runs the session as an actor on a node, and the watchdog that kills an executor which does not shut down.

use std::net::SocketAddr;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use driver::{Calls, Outcome, SessionEdge, spawn_session, with_node};
use libactor::security::Security;
use libactor::shell::{Accept, Edge, ShellHandle};
use libactor::{Me, Node, NodeConfig, Pid};
use protocol::messages::ExecutorEvent;

use crate::core::{Callback, Input, Output, Session, SessionConfig};
use crate::process;
use crate::{ExecutorDriver, ExecutorSubscriber, subscriber};

pub(crate) type Callbacks = driver::Callbacks<Input, Callback>;

/// Kills the process if it does not exit in time.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Watchdog {
    Enabled,
    /// The process has other work than this executor.
    Disabled,
}

impl Watchdog {
    /// Kills the process and all its descendants if it is still running after this time.
    pub(crate) fn start(self, after: Duration) {
        if matches!(self, Watchdog::Disabled) {
            return;
        }
        let spawned = std::thread::Builder::new().name("executor-watchdog".into()).spawn(move || {
            // A channel whose sender is never used, as a clock that needs no runtime.
            let (_sender, receiver) = sync_channel::<()>(1);
            let _ = receiver.recv_timeout(after);
            process::kill_self();
        });
        if spawned.is_err() {
            process::kill_self();
        }
    }
}

/// Executes the outputs of the session.
struct AgentEdge {
    common: SessionEdge<Input, Callback>,
    watchdog: Watchdog,
}

impl Edge<Session> for AgentEdge {
    fn started(&mut self, shell: &ShellHandle<Input>) {
        self.common.started(shell);
    }

    fn execute(&mut self, output: Output, me: &Me) {
        match output {
            Output::Link { pid } => me.link(&pid),
            Output::Unlink { pid } => me.unlink(&pid),
            Output::Send { to, call } => {
                if let Err(error) = me.tell(&to, call) {
                    tracing::warn!(%error, "cannot send a call to the agent");
                    self.common.feed(Input::NotSent);
                }
            }
            Output::Callback(callback) => self.common.call_back(callback),
            Output::Watchdog { after } => self.watchdog.start(after),
            Output::Terminate(outcome) => self.common.terminate(outcome),
        }
    }

    fn exited(&mut self, pid: Pid) -> Option<Input> {
        Some(Input::Exited { pid })
    }

    fn unresponsive(&mut self, pid: Pid) -> Option<Input> {
        Some(Input::Unresponsive { pid })
    }
}

impl Accept<ExecutorEvent, Session> for AgentEdge {
    fn input(&mut self, from: Pid, message: ExecutorEvent) -> Option<Input> {
        Some(Input::Agent { from, event: message })
    }
}

/// Runs a session on a node until it is over. `first` is its first input.
pub(crate) async fn run_session(
    node: &Node,
    session: Session,
    first: Input,
    callbacks: Callbacks,
    watchdog: Watchdog,
    calls: &mut Calls<Input>,
) -> Outcome {
    let name = format!("executor-{}", session.config().container_id);
    let edge = |common| AgentEdge { common, watchdog };
    let session = spawn_session(node, &name, session, callbacks, edge, |install| {
        install.message::<ExecutorEvent>();
    });
    match session {
        Ok(session) => session.run(first, calls, std::future::pending).await,
        Err(error) => Outcome::aborted(error),
    }
}

/// Runs a driver on a node of its own, with a callback thread.
pub(crate) async fn run_driver(
    driver: ExecutorDriver,
    ExecutorSubscriber(target): ExecutorSubscriber,
    config: SessionConfig,
    mut calls: Calls<Input>,
    watchdog: Watchdog,
) -> Outcome {
    with_node(node_config(&config), async move |node| {
        let handle = driver.handle().clone();
        match target.start("executor-callbacks", handle, driver, subscriber::deliver) {
            Ok((callbacks, delivery)) => {
                let session = Session::new(config);
                let outcome = run_session(node, session, Input::Start, callbacks, watchdog, &mut calls).await;
                delivery.finish(outcome).await
            }
            Err(error) => Outcome::aborted(format!("cannot start the callback thread: {error}")),
        }
    })
    .await
}

/// Returns the configuration of an executor's node: it listens on any port of an address that its agent can reach, and logs in
/// with the token from its agent.
pub(crate) fn node_config(config: &SessionConfig) -> NodeConfig {
    NodeConfig {
        listen: SocketAddr::new(config.ip.unwrap_or(config.agent.address().ip()), 0),
        security: config.token.clone().map_or_else(Security::open, Security::with_login),
        protocols: protocol::version::FRAMEWORK_PROTOCOLS,
        ..NodeConfig::default()
    }
}
