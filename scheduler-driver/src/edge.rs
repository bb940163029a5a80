//! Runs the session on a node, with the detector of the leading master and the callback thread beside it.

use std::net::{Ipv4Addr, SocketAddr};

use driver::{Calls, DriverHandle, Outcome, SessionEdge, spawn_session, spawn_thread, with_node};
use libactor::detect::{self, Leader};
use libactor::security::NodeCertificate;
use libactor::shell::{Accept, Edge, ShellHandle};
use libactor::{EnvironmentError, Gauge, Me, Node, NodeConfig, Pid, Time};
use protocol::Uuid;
use protocol::messages::{Call, Event};
use protocol::version::FRAMEWORK_PROTOCOLS;
use tokio::sync::watch;
use zookeeper::MasterSource;

use crate::core::{Callback, Input, Output, Session, SessionConfig};
use crate::leader::detect_leader;
use crate::security::LoginSource;
use crate::warnings::VisibleWarnings;
use crate::{SchedulerDriver, Subscriber, security, subscriber};

/// Everything that a driver needs when it is started.
pub(crate) struct Startup {
    pub(crate) scheduler: Subscriber,
    pub(crate) config: SessionConfig,
    pub(crate) masters: MasterSource,
    pub(crate) calls: Calls<Input>,
    pub(crate) listen: Option<SocketAddr>,
    pub(crate) login: LoginSource,
    /// Absent: the driver requests one from a master.
    pub(crate) certificate: Option<NodeCertificate>,
    /// Absent: the driver gets a thread and a node of its own.
    pub(crate) node: Option<Node>,
}

/// Executes the outputs of the session.
struct MasterEdge {
    session: SessionEdge<Input, Callback>,
    /// Absent on a shared node, where several drivers would overwrite each other's value.
    queued_callbacks: Option<Gauge>,
}

impl Edge<Session> for MasterEdge {
    fn started(&mut self, shell: &ShellHandle<Input>) {
        self.session.started(shell);
    }

    fn execute(&mut self, output: Output, me: &Me) {
        match output {
            Output::Link { pid } => me.link(&pid),
            Output::Unlink { pid } => me.unlink(&pid),
            Output::Send { to, call } => {
                // Sending consumes the call, and the session needs the tasks of a call that could not be queued.
                let copy = matches!(call.call, Call::Accept { .. }).then(|| call.clone());
                if let Err(error) = me.tell(&to, call) {
                    tracing::warn!(%error, "cannot send a call to the master");
                    if let Some(call) = copy {
                        self.session.feed(Input::NotSent { call: Box::new(call) });
                    }
                }
            }
            Output::Callback(callback) => self.session.call_back(callback),
            Output::Terminate(outcome) => self.session.terminate(outcome),
        }
    }

    fn after(&mut self, session: &Session, _: Time) {
        if let Some(gauge) = &self.queued_callbacks {
            gauge.set(session.queued_callbacks() as f64);
        }
    }

    fn exited(&mut self, pid: Pid) -> Option<Input> {
        Some(Input::Exited { pid })
    }
}

impl Accept<Event, Session> for MasterEdge {
    fn input(&mut self, from: Pid, message: Event) -> Option<Input> {
        Some(Input::Master { from, event: message })
    }
}

/// Starts a driver on the node that it was given, or on a thread and a node of its own.
pub(crate) fn start(driver: SchedulerDriver, mut startup: Startup) {
    let handle: DriverHandle<Input> = driver.handle().clone();
    if let Some(node) = startup.node.take() {
        libactor::task::spawn_local(async move {
            let outcome = run_session(&node, driver, startup, None).await;
            handle.terminate(outcome);
        });
        return;
    }
    spawn_thread("scheduler-driver", handle, async move || {
        let warnings = VisibleWarnings::unless_logged();
        let outcome = run_on_own_node(driver, startup).await;
        // The session logs only its own errors. The same line is not printed twice.
        if let Some(error) = outcome.error.as_ref().filter(|_| warnings.is_some()) {
            tracing::error!(%error, "scheduler driver failed");
        }
        outcome
    });
}

async fn run_on_own_node(driver: SchedulerDriver, mut startup: Startup) -> Outcome {
    let login = std::mem::take(&mut startup.login);
    let config = match node_config(startup.listen, &startup.masters, login).await {
        Ok(config) => config,
        Err(error) => return Outcome::aborted(error),
    };
    if let Some(certificate) = startup.certificate.take()
        && let Err(error) = config.security.set_certificate(certificate)
    {
        return Outcome::aborted(error);
    }
    with_node(config, async move |node| {
        // Source of the names: Mesos.
        let handle = driver.handle().clone();
        node.metrics().pulled("scheduler/event_queue_dispatches", move || handle.queued_calls() as f64);
        let queued_callbacks = node.metrics().gauge("scheduler/event_queue_messages");
        run_session(node, driver, startup, Some(queued_callbacks)).await
    })
    .await
}

/// Configures the node of a driver. By default, it listens on the address that this host uses to reach the masters.
pub(crate) async fn node_config(
    listen: Option<SocketAddr>,
    masters: &MasterSource,
    login: LoginSource,
) -> Result<NodeConfig, EnvironmentError> {
    let targets = masters.route_targets(&masters.current().await);
    let config = if let Some(listen) = listen {
        NodeConfig { listen, ..NodeConfig::default() }
    } else {
        let ip = detect::local_ip_towards(&targets).await.unwrap_or(Ipv4Addr::LOCALHOST.into());
        NodeConfig::with_addresses_from_environment(ip)?
    };
    let security =
        security::of_scheduler(login, &targets, config.advertise.unwrap_or(config.listen).ip()).await;
    Ok(NodeConfig { protocols: FRAMEWORK_PROTOCOLS, security, ..config })
}

/// Runs the session until it is over.
async fn run_session(
    node: &Node,
    driver: SchedulerDriver,
    startup: Startup,
    queued_callbacks: Option<Gauge>,
) -> Outcome {
    let Startup { scheduler: Subscriber(target), config, masters, mut calls, .. } = startup;
    let handle = driver.handle().clone();
    let (callbacks, delivery) = match target.start("scheduler-callbacks", handle, driver, subscriber::deliver)
    {
        Ok(started) => started,
        Err(error) => return Outcome::aborted(format!("cannot start the callback thread: {error}")),
    };
    let seed = || u128::from(driver::seed());
    let name = format!("scheduler-{}", Uuid::from_random(seed() << 64 | seed()));
    let edge = |session| MasterEdge { session, queued_callbacks };
    let session = spawn_session(node, &name, Session::new(config), callbacks, edge, |install| {
        install.message::<Event>();
    });
    let leader = detect_leader(node, format!("detector-of-{name}"), masters);
    let outcome = match session.and_then(|session| Ok((session, leader?))) {
        Ok((session, mut leader)) => {
            session.run(Input::Start, &mut calls, async || next_leader(&mut leader).await).await
        }
        Err(error) => Outcome::aborted(error),
    };
    delivery.finish(outcome).await
}

/// Waits until another master leads, or none.
async fn next_leader(leader: &mut watch::Receiver<Option<Leader>>) -> Input {
    if leader.changed().await.is_err() {
        // The detector has stopped: the node is being shut down, and the session with it.
        std::future::pending::<()>().await;
    }
    Input::MasterDetected { master: leader.borrow_and_update().clone() }
}
