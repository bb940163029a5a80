//! Runs the session on a node, with the detector of the leading master and the callback thread beside it.

use std::net::{Ipv4Addr, SocketAddr};

use driver::{
    Calls, DriverEvent, DriverHandle, Outcome, SessionEdge, spawn_session, spawn_thread, with_node,
};
use libactor::detect::{self, Leader};
use libactor::security::NodeCertificate;
use libactor::shell::{Accept, Edge, ShellHandle};
use libactor::{EnvironmentError, Gauge, Me, Node, NodeConfig, Pid, Time};
use protocol::Uuid;
use protocol::messages::{Call, Event};
use protocol::roles::Level;
use protocol::upload::ChunkHash;
use protocol::version::FRAMEWORK_PROTOCOLS;
use tokio::runtime::Handle;
use tokio::sync::watch;
use zookeeper::MasterSource;

use crate::core::{Callback, Input, Output, Session, SessionConfig};
use crate::election::Lease;
use crate::leader::{LeaderLink, detect_leader};
use crate::program::ProgramStore;
use crate::saved::STATE;
use crate::security::LoginSource;
use crate::subscriber::{SchedulerTarget, SubscriberKind};
use crate::warnings::VisibleWarnings;
use crate::{AbortReason, SchedulerDriver, StateStore, Status, Subscriber, security, subscriber};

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

/// The node of a running driver.
#[derive(Clone)]
pub(crate) struct DriverNode {
    pub(crate) link: LeaderLink,
    runtime: Handle,
}

impl DriverNode {
    /// Returns the principal that the master gives the framework. An administrator's framework keeps its own.
    pub(crate) fn principal(&self) -> Option<String> {
        let certificate = self.link.node.security().certificate()?;
        let identity = certificate.identity();
        identity.principal.clone().filter(|_| identity.role != Level::Admin.name())
    }
}

/// Uploads this program, and renews the upload until the driver has ended.
pub(crate) async fn upload_program(driver: &SchedulerDriver) -> Result<ChunkHash, AbortReason> {
    let not_running = || AbortReason::Upload("the driver is not running".to_owned());
    if driver.status() != Status::Running {
        return Err(not_running());
    }
    let mut nodes = driver.shared.connection.subscribe();
    let node = tokio::select! {
        node = nodes.wait_for(Option::is_some) => node.ok().and_then(|node| node.clone()),
        () = driver.handle().finished() => None,
    };
    let DriverNode { mut link, runtime } = node.ok_or_else(not_running)?;
    // The driver has its certificate, and with it its principal, once it has found a leader.
    link.leader.wait_for(Option::is_some).await.map_err(|_| not_running())?;
    let uploaded = ProgramStore::new(link, &driver.framework()).upload().await;
    let uploaded = uploaded.map_err(|error| AbortReason::Upload(error.to_string()))?;
    let hash = uploaded.hash();
    let handle = driver.handle().clone();
    runtime.spawn(async move {
        tokio::select! {
            () = uploaded.keep() => {}
            () = handle.finished() => {}
        }
    });
    Ok(hash)
}

/// Executes the outputs of the session.
struct MasterEdge {
    driver: SchedulerDriver,
    /// Present if the scheduler was elected.
    lease: Option<Lease>,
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
            // A copy that has lost its lease must not displace its successor. The session repeats the call.
            Output::Send { to, call }
                if matches!(call.call, Call::Subscribe { .. }) && self.lease.is_some() =>
            {
                let lease = self.lease.clone().expect("the lease must be present");
                let me = me.clone();
                libactor::task::spawn_local(async move {
                    if lease.confirm().await
                        && let Err(error) = me.tell(&to, call)
                    {
                        tracing::warn!(%error, "cannot send a call to the master");
                    }
                });
            }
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
            Output::SaveId(id) => {
                let lease = self.lease.clone().expect("only an elected scheduler saves its ID");
                let driver = self.driver.clone();
                libactor::task::spawn_local(async move {
                    tokio::select! {
                        saved = lease.save_id(&id) => if let Err(reason) = saved {
                            driver.fail(reason);
                        },
                        _ = driver.ended() => {}
                    }
                    driver.handle().try_report(DriverEvent::CallbackReturned);
                });
            }
            Output::Failed(reason) => _ = self.driver.shared.abort_reason.get_or_init(|| reason),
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
        Ok(config) => NodeConfig { dialer: Some(driver.shared.network.clone()), ..config },
        Err(error) => return aborted(&driver, AbortReason::Start(error.to_string())),
    };
    if let Some(certificate) = startup.certificate.take()
        && let Err(error) = config.security.set_certificate(certificate)
    {
        return aborted(&driver, AbortReason::Start(error.to_string()));
    }
    let outer = driver.clone();
    let mut has_node = false;
    let outcome = with_node(config, async |node| {
        has_node = true;
        // Source of the names: Mesos.
        let handle = driver.handle().clone();
        node.metrics().pulled("scheduler/event_queue_dispatches", move || handle.queued_calls() as f64);
        let queued_callbacks = node.metrics().gauge("scheduler/event_queue_messages");
        run_session(node, driver, startup, Some(queued_callbacks)).await
    })
    .await;
    match outcome.error {
        Some(error) if !has_node => aborted(&outer, AbortReason::Start(error)),
        error => Outcome { error, ..outcome },
    }
}

/// Returns the outcome of a driver that fails outside of its session.
fn aborted(driver: &SchedulerDriver, reason: AbortReason) -> Outcome {
    Outcome::aborted(driver.shared.abort_reason.get_or_init(|| reason))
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

/// Runs the driver on a node until it is over.
async fn run_session(
    node: &Node,
    driver: SchedulerDriver,
    startup: Startup,
    queued_callbacks: Option<Gauge>,
) -> Outcome {
    let Startup { scheduler, mut config, masters, calls, .. } = startup;
    let seed = || u128::from(driver::seed());
    let name = format!("scheduler-{}", Uuid::from_random(seed() << 64 | seed()));
    let link = match detect_leader(node, format!("detector-of-{name}"), masters) {
        Ok(leader) => LeaderLink { node: node.clone(), leader },
        Err(error) => return aborted(&driver, AbortReason::Start(error.to_string())),
    };
    driver
        .shared
        .connection
        .send_replace(Some(DriverNode { link: link.clone(), runtime: Handle::current() }));
    let mut lease = None;
    let target = tokio::select! {
        // A call that ends the driver at once must still reach its session.
        biased;
        target = await_turn(scheduler, &driver, &link, &mut config, &mut lease) => Some(target),
        () = driver.handle().finished() => None,
    };
    let outcome = match target {
        None => Outcome { status: driver.status(), error: None },
        Some(Err(reason)) => aborted(&driver, reason),
        Some(Ok(target)) => {
            let session = ActiveSession { name, config, calls, link, lease: lease.clone(), queued_callbacks };
            session.run(&driver, target).await
        }
    };
    if let Some(lease) = lease {
        lease.release().await;
    }
    driver.shared.connection.send_replace(None);
    outcome
}

/// Returns the receiver of the events, once this scheduler may run its framework. Sets the `lease` of an elected one.
async fn await_turn(
    Subscriber(kind): Subscriber,
    driver: &SchedulerDriver,
    link: &LeaderLink,
    config: &mut SessionConfig,
    lease: &mut Option<Lease>,
) -> Result<SchedulerTarget, AbortReason> {
    let resume = match kind {
        SubscriberKind::Immediate(target) => return Ok(target),
        SubscriberKind::Elected(resume) => resume,
    };
    let lease = lease.insert(Lease::acquire(StateStore::over(link.clone()), &config.framework.name).await?);
    if let Some(id) = lease.framework_id().await? {
        config.framework.id = Some(id);
    } else if let Some(id) = &config.framework.id {
        lease.save_id(id).await?;
    }
    resume(lease.read(STATE).await?, lease.clone(), driver.clone())
}

/// The session of a scheduler that may run its framework.
struct ActiveSession {
    name: String,
    config: SessionConfig,
    calls: Calls<Input>,
    link: LeaderLink,
    lease: Option<Lease>,
    queued_callbacks: Option<Gauge>,
}

impl ActiveSession {
    async fn run(self, driver: &SchedulerDriver, target: SchedulerTarget) -> Outcome {
        let Self { name, config, mut calls, link: LeaderLink { node, mut leader }, lease, queued_callbacks } =
            self;
        let started =
            target.start("scheduler-callbacks", driver.handle().clone(), driver.clone(), subscriber::deliver);
        let (callbacks, delivery) = match started {
            Ok(started) => started,
            Err(error) => {
                return aborted(
                    driver,
                    AbortReason::Start(format!("cannot start the callback thread: {error}")),
                );
            }
        };
        let edge =
            |session| MasterEdge { driver: driver.clone(), lease: lease.clone(), session, queued_callbacks };
        let session = spawn_session(&node, &name, Session::new(config), callbacks, edge, |install| {
            install.message::<Event>();
        });
        let run = async {
            let outcome = match session {
                Ok(session) => {
                    session.run(Input::Start, &mut calls, async || next_leader(&mut leader).await).await
                }
                Err(error) => aborted(driver, AbortReason::Start(error.to_string())),
            };
            delivery.finish(outcome).await
        };
        let keep_lease = async {
            if let Some(lease) = &lease {
                let Err(reason) = lease.keep().await;
                driver.fail(reason);
            }
            std::future::pending().await
        };
        tokio::select! {
            outcome = run => outcome,
            never = keep_lease => never,
        }
    }
}

/// Waits until another master leads, or none.
async fn next_leader(leader: &mut watch::Receiver<Option<Leader>>) -> Input {
    if leader.changed().await.is_err() {
        // The detector has stopped: the node is being shut down, and the session with it.
        std::future::pending::<()>().await;
    }
    Input::MasterDetected { master: leader.borrow_and_update().clone() }
}
