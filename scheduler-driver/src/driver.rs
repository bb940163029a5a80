//! The handle through which a framework calls the master.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use driver::{DriverHandle, TellError, TypedMessage, seed};
use libactor::detect::AddressError;
use libactor::login::Token;
use libactor::security::NodeCertificate;
use libactor::sync::lock;
use libactor::{Behavior, Message, Node};
use protocol::messages::{Call, ReconcileOperation, ReconcileTask, Request};
use protocol::upload::ChunkHash;
use protocol::{
    AgentId, ExecutorId, ExecutorInfo, Filters, FrameworkInfo, KillPolicy, Offer, OfferConstraints, OfferId,
    Operation, OperationStatus, Role, TaskId, TaskInfo, TaskStatus,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{OnceCell, watch};

use crate::core::{Input, SessionConfig};
use crate::edge::{self, DriverNode, Startup};
use crate::limits::{DEFAULT_FAILOVER_TIMEOUT, MAX_CALLS};
use crate::partition::DriverNetwork;
use crate::program::executor_info;
use crate::security::LoginSource;
use crate::subscriber::SubscriberKind;
use crate::{AbortReason, ExecutorAddress, LaunchPlan, Saved, Status, Subscriber, TaskRequest};

/// The handle through which a framework calls the master. Clones refer to the same driver.
///
/// Calls return the driver's [`Status`], and may be called from any thread, also from handlers. Only
/// [`join`](Self::join) and [`run`](Self::run) block.
///
/// A driver that is not running ignores calls. Calls made while no master leads are dropped, with the exceptions that
/// [`crate::core`] lists. No other call is lost silently: a driver that has more than [`MAX_CALLS`] calls queued ends
/// with an error.
///
/// A driver that cannot subscribe continues to try, and logs the reason as a warning. If the program has no subscriber of
/// `tracing` when the driver starts, the driver prints its warnings to standard error.
#[derive(Clone)]
pub struct SchedulerDriver {
    handle: DriverHandle<Input>,
    /// Taken by the first call of [`SchedulerDriver::start`].
    startup: Arc<Mutex<Option<Startup>>>,
    pub(crate) shared: Arc<SharedState>,
}

/// What the users of a driver need to know about its node and its session.
pub(crate) struct SharedState {
    /// The latest description of the framework.
    framework: Mutex<FrameworkInfo>,
    /// Present while the driver has a node.
    pub(crate) connection: watch::Sender<Option<DriverNode>>,
    pub(crate) network: Arc<DriverNetwork>,
    /// The first reason for an abort.
    pub(crate) abort_reason: OnceLock<AbortReason>,
    /// The upload of this program.
    program: OnceCell<ChunkHash>,
}

/// Configures a [`SchedulerDriver`]. Made by [`SchedulerDriver::builder`].
pub struct Builder {
    scheduler: Subscriber,
    framework: FrameworkInfo,
    masters: String,
    implicit_acknowledgements: bool,
    reconciles: bool,
    suppressed_roles: BTreeSet<Role>,
    offer_constraints: OfferConstraints,
    listen: Option<SocketAddr>,
    node: Option<Node>,
    login: LoginSource,
    certificate: Option<NodeCertificate>,
}

impl Builder {
    /// Whether the driver acknowledges an update when its handler has returned. Enabled by default; otherwise the
    /// framework must call [`SchedulerDriver::acknowledge_status_update`].
    #[must_use]
    pub fn implicit_acknowledgements(mut self, implicit: bool) -> Self {
        self.implicit_acknowledgements = implicit;
        self
    }

    /// Whether the driver asks the master about the framework's tasks until each has a known state. Enabled by default;
    /// otherwise the framework must call and repeat [`SchedulerDriver::reconcile_tasks`], as in Mesos.
    #[must_use]
    pub fn automatic_reconciliation(mut self, automatic: bool) -> Self {
        self.reconciles = automatic;
        self
    }

    /// Ignores the user's saved logins, as the Java bindings do.
    #[doc(hidden)]
    #[must_use]
    pub fn without_contexts(mut self) -> Self {
        self.login.ignores_contexts = true;
        self
    }

    /// Subscribes with these roles suppressed: the framework gets no offers for them until it revives them.
    #[must_use]
    pub fn suppressed_roles(mut self, roles: impl IntoIterator<Item = Role>) -> Self {
        self.suppressed_roles = roles.into_iter().collect();
        self
    }

    /// Limits the offers to agents that meet these constraints, for example to those of a rack.
    #[must_use]
    pub fn offer_constraints(mut self, constraints: OfferConstraints) -> Self {
        self.offer_constraints = constraints;
        self
    }

    /// Sets the address that the driver listens on. The default is `LIBPROCESS_IP` and `LIBPROCESS_PORT`, or else any
    /// port of the address from which this host reaches the first master. With the default, `LIBPROCESS_ADVERTISE_IP` and
    /// `LIBPROCESS_ADVERTISE_PORT` set another address for the masters, as a driver in a container needs.
    #[must_use]
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.listen = Some(address);
        self
    }

    /// Sets the token with which the driver logs in. The default is `MESETA_TOKEN`, or else the user's saved login for
    /// these masters, or else the content of `~/.config/meseta/token`. Processes of the same user on the host of a master
    /// need none.
    #[must_use]
    pub fn token(mut self, token: Token) -> Self {
        self.login.token = Some(token);
        self
    }

    /// Sets a principal and its password from the masters' `--credentials`, with which a driver without a token logs in.
    /// The driver never sends the password, and only follows masters that have it too.
    #[cfg(feature = "passwords")]
    #[must_use]
    pub fn password(mut self, principal: &str, secret: &[u8]) -> Self {
        self.login.password = Some(libactor::login::Password::new(principal, secret));
        self
    }

    /// Sets a certificate of the cluster that this process has already, so that the driver need not request one.
    #[must_use]
    pub fn certificate(mut self, certificate: NodeCertificate) -> Self {
        self.certificate = Some(certificate);
        self
    }

    /// Runs the driver on an existing node, and with its clock, instead of a thread and a node of its own. For clusters
    /// within one process.
    ///
    /// Call [`SchedulerDriver::start`] on the node's thread then, and [`SchedulerDriver::ended`] instead of
    /// [`SchedulerDriver::join`].
    #[must_use]
    pub fn node(mut self, node: &Node) -> Self {
        self.node = Some(node.clone());
        self
    }

    /// Creates the driver, without starting it.
    ///
    /// # Errors
    /// If the addresses of the masters are invalid.
    pub fn build(mut self) -> Result<SchedulerDriver, AddressError> {
        let masters = self.masters.parse()?;
        let is_elected = matches!(self.scheduler.0, SubscriberKind::Elected(_));
        if is_elected {
            self.framework.checkpoint = true;
            if self.framework.failover_timeout.is_zero() {
                self.framework.failover_timeout = DEFAULT_FAILOVER_TIMEOUT;
            }
        }
        let shared = Arc::new(SharedState {
            framework: Mutex::new(self.framework.clone()),
            connection: watch::Sender::new(None),
            network: Arc::default(),
            abort_reason: OnceLock::new(),
            program: OnceCell::new(),
        });
        let config = SessionConfig {
            framework: self.framework,
            implicit_acknowledgements: self.implicit_acknowledgements,
            reconciles: self.reconciles,
            is_elected,
            suppressed_roles: self.suppressed_roles,
            offer_constraints: self.offer_constraints,
            seed: seed(),
        };
        let (handle, calls) = DriverHandle::new(MAX_CALLS);
        let Self { scheduler, listen, node, login, certificate, .. } = self;
        let startup = Startup { scheduler, config, masters, calls, listen, login, certificate, node };
        Ok(SchedulerDriver { handle, startup: Arc::new(Mutex::new(Some(startup))), shared })
    }
}

impl SchedulerDriver {
    /// Creates a driver with the default configuration. `masters` is `host:port`, a comma-separated list of them,
    /// or the `zk://` address of masters that run with `--zk_port`.
    ///
    /// # Errors
    /// If the addresses of the masters are invalid.
    pub fn new(
        scheduler: impl Into<Subscriber>,
        framework: FrameworkInfo,
        masters: &str,
    ) -> Result<Self, AddressError> {
        Self::builder(scheduler, framework, masters).build()
    }

    /// Creates a driver as [`new`](Self::new) does, for the actor that `make` returns. See [`Subscriber::actor`].
    ///
    /// # Errors
    /// If the addresses of the masters are invalid.
    pub fn with_actor<A: Behavior>(
        make: impl FnOnce(Self) -> A + Send + 'static,
        framework: FrameworkInfo,
        masters: &str,
    ) -> Result<Self, AddressError> {
        Self::new(Subscriber::actor(make), framework, masters)
    }

    /// Creates a driver for a scheduler that survives the end of its process. All copies with the same login and the same name
    /// of the framework elect one, and the others are its standbys.
    ///
    /// `make` runs when this copy has won, and gets the [`Saved`] state of its predecessor. The driver stores the framework's
    /// ID, and takes a new one if the framework was removed while no copy ran. It enables checkpointing, and sets a
    /// `failover_timeout` of [a week](DEFAULT_FAILOVER_TIMEOUT) unless there is one. A copy that has lost its place aborts
    /// with [`AbortReason::Replaced`].
    ///
    /// # Errors
    /// If the addresses of the masters are invalid.
    pub fn with_state<A, T>(
        make: impl FnOnce(Self, Saved<T>) -> A + Send + 'static,
        framework: FrameworkInfo,
        masters: &str,
    ) -> Result<Self, AddressError>
    where
        A: Behavior,
        T: Default + Serialize + DeserializeOwned + Send + 'static,
    {
        Self::new(Subscriber::with_state(make), framework, masters)
    }

    /// Returns a builder, for drivers that need more configuration than [`new`](Self::new) takes.
    pub fn builder(scheduler: impl Into<Subscriber>, framework: FrameworkInfo, masters: &str) -> Builder {
        Builder {
            scheduler: scheduler.into(),
            framework,
            masters: masters.to_owned(),
            implicit_acknowledgements: true,
            reconciles: true,
            suppressed_roles: BTreeSet::new(),
            offer_constraints: OfferConstraints::default(),
            listen: None,
            node: None,
            login: LoginSource::default(),
            certificate: None,
        }
    }

    pub(crate) fn handle(&self) -> &DriverHandle<Input> {
        &self.handle
    }

    /// Starts the driver: it finds the leading master and subscribes.
    pub fn start(&self) -> Status {
        let startup = lock(&self.startup).take();
        if let Some(startup) = startup
            && self.handle.start()
        {
            edge::start(self.clone(), startup);
        }
        self.handle.status()
    }

    /// Stops the driver. With `failover`, the framework's tasks keep running until another scheduler subscribes with
    /// its ID, or until the failover timeout. Otherwise the master removes the framework and kills its tasks; while
    /// the driver is disconnected, that too happens only at the failover timeout.
    pub fn stop(&self, failover: bool) -> Status {
        self.handle.finish(Input::Stop { failover }, Status::Stopped)
    }

    /// Aborts the driver. The master keeps the framework until its failover timeout.
    pub fn abort(&self) -> Status {
        self.handle.finish(Input::Abort, Status::Aborted)
    }

    /// Blocks until the driver has ended and its last messages have been sent. Returns at once if a callback calls it.
    ///
    /// Do not call it on the thread of a node that was set with [`Builder::node`] or [`Subscriber::named`]: use
    /// [`ended`](Self::ended).
    pub fn join(&self) -> Status {
        self.handle.join()
    }

    /// Waits until the driver has ended, without blocking the thread.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect.
    pub async fn ended(&self) -> Status {
        self.handle.ended().await
    }

    /// Starts the driver and blocks until it has ended.
    pub fn run(&self) -> Status {
        self.start();
        self.join()
    }

    /// Returns the driver's status.
    pub fn status(&self) -> Status {
        self.handle.status()
    }

    /// Returns the error that ended the driver, if an error did.
    pub fn error(&self) -> Option<String> {
        self.handle.error()
    }

    /// Returns the same error as a value. It is absent if the scheduler itself has stopped or aborted the driver.
    pub fn abort_reason(&self) -> Option<AbortReason> {
        self.shared.abort_reason.get().cloned().or_else(|| self.error().map(AbortReason::Scheduler))
    }

    /// Aborts the driver with an error, and ignores all further calls.
    pub(crate) fn fail(&self, reason: AbortReason) -> Status {
        self.handle.finish(Input::Fail(reason), Status::Aborted)
    }

    /// Cuts the driver off from the masters, or ends that. For clusters inside a test.
    #[doc(hidden)]
    pub fn simulate_partition(&self, is_cut: bool) {
        let connection = self.shared.connection.borrow();
        self.shared.network.set_cut(connection.as_ref().map(|connection| &connection.link.node), is_cut);
    }

    /// Returns the framework as the master sees it, which knows the principal of the driver's login.
    pub(crate) fn framework(&self) -> FrameworkInfo {
        let mut framework = lock(&self.shared.framework).clone();
        let connection = self.shared.connection.borrow();
        framework.principal = connection.as_ref().and_then(DriverNode::principal).or(framework.principal);
        framework
    }

    /// Describes an executor that is this very program, and delivers the program to the agents. Only the first call uploads it.
    /// `main` must call `ExecutorDriver::run_if_requested` first.
    ///
    /// The executor has 0.1 CPUs and 64 MB besides its tasks. Its ID is `name` and a hash, so each build has its own executors.
    ///
    /// # Errors
    /// The masters have not stored the program. The driver has then aborted with that reason.
    pub async fn own_executor(&self, name: &str) -> Result<ExecutorInfo, AbortReason> {
        match self.shared.program.get_or_try_init(|| edge::upload_program(self)).await {
            Ok(upload) => Ok(executor_info(name, *upload)),
            Err(reason) => {
                self.fail(reason.clone());
                Err(reason)
            }
        }
    }

    /// Fits tasks into offers, in their order: each takes the first offer that has room for it. The plan covers their ports,
    /// reservations, volumes and executors. Pass it to [`launch`](Self::launch).
    ///
    /// The driver aborts if a task needs a new volume although the framework has only the role `*`.
    pub fn fit(
        &self,
        offers: impl IntoIterator<Item = Offer>,
        tasks: impl IntoIterator<Item = TaskRequest>,
    ) -> LaunchPlan {
        let framework = self.framework();
        let plan = LaunchPlan::new(offers, tasks, framework.principal.as_deref());
        if framework.roles.iter().all(|role| *role == Role::default())
            && let Some(task) = plan.task_without_volume()
        {
            self.fail(AbortReason::VolumeWithoutRole(task.clone()));
        }
        plan
    }

    /// Carries out a plan, and declines the resources that it leaves for 5 seconds.
    pub fn launch(&self, plan: LaunchPlan) -> Status {
        for (offer, operations) in plan.into_operations() {
            self.accept_offers([offer], operations, Filters::default());
        }
        self.status()
    }

    /// Makes a call that is given as a value, for schedulers that are state machines. The driver subscribes and removes the
    /// framework by itself, and ignores such calls with a warning.
    pub fn call(&self, call: Call) -> Status {
        if let Call::UpdateFramework { framework, .. } = &call {
            lock(&self.shared.framework).clone_from(framework);
        }
        self.handle.call(Input::Call(call))
    }

    /// Requests a gang with one member for each request, or cancels it without any. The master ignores the call unless the
    /// framework has the label `meseta.gangs=true`. Repeat it after each subscription. `meseta job why` reports an invalid gang.
    pub fn request_resources(&self, requests: Vec<Request>) -> Status {
        self.call(Call::Request { requests })
    }

    /// Launches tasks with the resources of one agent's offers, and declines the remaining resources for 5 seconds.
    /// Without tasks, it declines the offers.
    pub fn launch_tasks(&self, offer_ids: impl IntoIterator<Item = OfferId>, tasks: Vec<TaskInfo>) -> Status {
        self.launch_tasks_with(offer_ids, tasks, Filters::default())
    }

    /// Launches tasks as [`launch_tasks`](Self::launch_tasks), with filters for the remaining resources.
    pub fn launch_tasks_with(
        &self,
        offer_ids: impl IntoIterator<Item = OfferId>,
        tasks: Vec<TaskInfo>,
        filters: Filters,
    ) -> Status {
        let operations = if tasks.is_empty() { Vec::new() } else { vec![Operation::Launch { tasks }] };
        self.accept_offers(offer_ids, operations, filters)
    }

    /// Applies operations to offers of one agent and one role. Without operations, it declines the offers.
    pub fn accept_offers(
        &self,
        offer_ids: impl IntoIterator<Item = OfferId>,
        operations: Vec<Operation>,
        filters: Filters,
    ) -> Status {
        let offer_ids = offer_ids.into_iter().collect();
        self.call(if operations.is_empty() {
            Call::Decline { offer_ids, filters }
        } else {
            Call::Accept { offer_ids, operations, filters }
        })
    }

    /// Declines an offer. Its resources are not offered to the framework again for 5 seconds.
    pub fn decline_offer(&self, offer_id: OfferId) -> Status {
        self.decline_offers([offer_id], Filters::default())
    }

    /// Declines offers, with filters for their resources.
    pub fn decline_offers(&self, offer_ids: impl IntoIterator<Item = OfferId>, filters: Filters) -> Status {
        self.call(Call::Decline { offer_ids: offer_ids.into_iter().collect(), filters })
    }

    /// Reports to operators that the framework will release the resources before the maintenance.
    pub fn accept_inverse_offers(&self, ids: impl IntoIterator<Item = OfferId>, filters: Filters) -> Status {
        self.call(Call::AcceptInverseOffers { inverse_offer_ids: ids.into_iter().collect(), filters })
    }

    /// Reports to operators that the framework cannot release the resources before the maintenance.
    pub fn decline_inverse_offers(&self, ids: impl IntoIterator<Item = OfferId>, filters: Filters) -> Status {
        self.call(Call::DeclineInverseOffers { inverse_offer_ids: ids.into_iter().collect(), filters })
    }

    /// Clears filters and suppression for some roles, or for all roles of the framework if `roles` is empty.
    pub fn revive_offers(&self, roles: impl IntoIterator<Item = Role>) -> Status {
        self.call(Call::Revive { roles: roles.into_iter().collect() })
    }

    /// Stops offers for some roles, or for all roles of the framework if `roles` is empty. They stay suppressed when
    /// the leading master changes.
    pub fn suppress_offers(&self, roles: impl IntoIterator<Item = Role>) -> Status {
        self.call(Call::Suppress { roles: roles.into_iter().collect() })
    }

    /// Kills a task. The call may get lost: repeat it until the task's terminal update arrives.
    pub fn kill_task(&self, task_id: &TaskId) -> Status {
        self.call(Call::Kill { task_id: task_id.clone(), agent_id: None, kill_policy: None })
    }

    /// Kills a task as [`kill_task`](Self::kill_task), with a policy that overrides the task's.
    pub fn kill_task_with(&self, task_id: &TaskId, kill_policy: KillPolicy) -> Status {
        self.call(Call::Kill { task_id: task_id.clone(), agent_id: None, kill_policy: Some(kill_policy) })
    }

    /// Shuts down a custom executor of the framework. The call may get lost.
    pub fn shutdown_executor(&self, executor_id: &ExecutorId, agent_id: &AgentId) -> Status {
        self.call(Call::Shutdown { executor_id: executor_id.clone(), agent_id: agent_id.clone() })
    }

    /// Acknowledges an update, if acknowledgements are explicit. Updates without a UUID or an agent need none and are
    /// ignored.
    pub fn acknowledge_status_update(&self, status: &TaskStatus) -> Status {
        status.acknowledgement().map_or_else(|| self.status(), |call| self.call(call))
    }

    /// Acknowledges the status of an operation, if acknowledgements are explicit. Statuses without a UUID need none and
    /// are ignored.
    pub fn acknowledge_operation_update(&self, status: &OperationStatus) -> Status {
        status.acknowledgement().map_or_else(|| self.status(), |call| self.call(call))
    }

    /// Requests the state of some operations, or of all pending and unacknowledged ones if `operations` is empty.
    pub fn reconcile_operations(&self, operations: Vec<ReconcileOperation>) -> Status {
        self.call(Call::ReconcileOperations { operations })
    }

    /// Sends a message to the handler for its type in an executor's actor. It is delivered at most once.
    ///
    /// # Errors
    /// The type has no usable name, or the value is too large or cannot be encoded.
    pub fn tell<M: Message>(&self, to: &ExecutorAddress, message: M) -> Result<Status, TellError> {
        Ok(self.send_framework_message(&to.executor_id, &to.agent_id, TypedMessage::encode(&message)?))
    }

    /// Sends bytes to an executor. They are delivered at most once.
    pub fn send_framework_message(
        &self,
        executor_id: &ExecutorId,
        agent_id: &AgentId,
        data: impl Into<Bytes>,
    ) -> Status {
        self.call(Call::Message {
            agent_id: agent_id.clone(),
            executor_id: executor_id.clone(),
            data: data.into(),
        })
    }

    /// Requests the state of some tasks, or of all tasks that the master knows if `tasks` is empty.
    ///
    /// The master replies with updates. The driver repeats the request for each named task until it is answered, and
    /// reconciles the tasks that it has launched by itself. So you need this call only for the tasks of an earlier scheduler,
    /// or without [`Builder::automatic_reconciliation`].
    pub fn reconcile_tasks(&self, tasks: Vec<ReconcileTask>) -> Status {
        self.call(Call::Reconcile { tasks })
    }
}

impl std::fmt::Debug for SchedulerDriver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SchedulerDriver").field("status", &self.status()).finish()
    }
}
