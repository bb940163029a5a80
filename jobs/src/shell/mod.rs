//! Runs the scheduler on a node.
//!
//! A *term* loads the records, starts the machine, and writes its changes. It ends when a write fails,
//! because the store may then differ from the machine; the next term starts from the store. A panic ends
//! a term too: see `supervisor`. A scheduler without jobs writes nothing and has no framework.

mod actor;
mod backups;
mod certificates;
mod controller;
mod logins;
mod requests;
mod sealed_store;
mod server;
mod supervisor;
#[cfg(test)]
mod tests;
mod watches;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use access::{RequestSlots, SharedPolicy, TimeShares};
use api::cluster::{ClusterQuery, ClusterUpdate};
use futures_util::future::LocalBoxFuture;
use libactor::login::Token;
use libactor::{Install, Machine, Node, ShellHandle, SpawnError, Stateless, Time};
use protocol::store::StoreError;
use scheduler_driver::StateStore;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::JoinError;

pub use logins::{JobLoginError, JobLogins};
pub use sealed_store::RecordKeySource;

use self::actor::{Chore, ClusterInterest};
use self::sealed_store::SealedStore;
use self::server::{JobsServer, ServerInput};
use self::supervisor::{SupervisedServer, TermSupervisor};
use crate::core::{DigestKey, Input, Jobs, MasterContact, RecordChange, SchedulerPanic, SecretIndex};
use crate::http::AdapterFactory;
use crate::limits::{MAILBOX_REQUESTS, MAX_CHORES, MAX_REQUESTS, MAX_WATCHES, RETRY_INTERVAL};
use crate::storage::RecordStorage;
use crate::uploads::{UploadConfig, Uploads};

/// Settings of the scheduler.
#[derive(Clone, Debug)]
pub struct JobsConfig {
    /// Addresses of the masters, as for a driver.
    pub masters: String,
    /// Time for which ended jobs and tasks are retained.
    pub history: Duration,
    /// Time for which the unread output of a batch task is kept.
    pub output_time: Duration,
    /// The way in which fair share counts use.
    pub shares: crate::core::ShareSettings,
    /// The settings that clients apply to their submissions.
    pub defaults: api::jobs::JobDefaults,
    /// The partition of the batch jobs that name none.
    pub default_partition: Option<String>,
    /// The role of a job that names none, if its team has none either.
    pub default_role: Option<protocol::Role>,
    /// The user of a job that names none, unless its submitter is limited to the accounts of a team.
    pub default_user: Option<String>,
    /// The addresses of the network `cluster`.
    pub cluster_range: crate::core::ClusterRange,
    /// The ports of services and of daemons.
    pub ports: crate::core::PortSettings,
    /// Permissions of HTTP clients.
    pub policy: SharedPolicy,
    /// The APIs to serve besides Meseta's own.
    pub adapters: Vec<AdapterFactory>,
    /// The sender of notifications.
    pub courier: Arc<crate::delivery::Courier>,
    /// The keys that seal the private records. Without them, these records are stored as they are.
    pub record_keys: Option<Arc<dyn RecordKeySource>>,
    /// The kinds of network disks, by their names.
    pub disk_profiles: BTreeMap<String, crate::core::DiskProfile>,
}

impl JobsConfig {
    /// Uses these settings, and defaults for the rest.
    pub fn new(masters: String, history: Duration, policy: SharedPolicy) -> Self {
        Self {
            masters,
            history,
            output_time: crate::core::DEFAULT_OUTPUT_TIME,
            policy,
            shares: Default::default(),
            defaults: Default::default(),
            default_partition: None,
            default_role: None,
            default_user: None,
            cluster_range: Default::default(),
            ports: Default::default(),
            adapters: Vec::new(),
            courier: Arc::default(),
            record_keys: None,
            disk_profiles: BTreeMap::new(),
        }
    }
}

/// The reason why a term has ended.
#[derive(Debug, thiserror::Error)]
enum TermError {
    #[error(transparent)]
    Masters(Box<dyn std::error::Error>),
    #[error("the cluster was put on hold, or another scheduler has changed the jobs; run only one")]
    Superseded,
    #[error(transparent)]
    Store(StoreError),
    #[error(transparent)]
    Keys(#[from] access::keyring::KeyError),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    #[error("cannot load the jobs: {0}")]
    Load(#[from] JoinError),
    #[error("no master reports the state of the cluster")]
    UnknownCluster,
    #[error("its actor has ended")]
    ActorEnded,
    #[error("the operating system provides no random numbers")]
    NoRandomness,
    // Every client sees this text, so it must not describe the job.
    #[error("it is restarting after an internal error")]
    Panic(SchedulerPanic),
}

impl From<StoreError> for TermError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Conflict { .. } => Self::Superseded,
            other => Self::Store(other),
        }
    }
}

#[derive(Clone, Debug)]
enum Destination {
    Machine(ShellHandle<ServerInput>),
    /// A machine that serves running work, and still decodes the waiting jobs.
    PartialMachine(ShellHandle<ServerInput>),
    /// The address of the leading master, to which requests are forwarded.
    Elsewhere(SocketAddr),
    /// The reason why no scheduler is active.
    Nowhere(String),
}

/// The scheduler with its HTTP endpoints.
#[derive(Debug)]
pub struct JobsService {
    node: Node,
    config: JobsConfig,
    /// Replaces `config` in the terms that start from now on.
    term_config: watch::Sender<JobsConfig>,
    destination: watch::Sender<Destination>,
    requests: RequestSlots,
    watches: RequestSlots,
    time_shares: TimeShares,
    /// The start of the last completed attempt to read the changes of the cluster.
    agents_listed: watch::Sender<Time>,
    agents_wanted: Notify,
    /// Absent until the present term has reviewed the certificates.
    certificates: watch::Sender<Option<Arc<api::ingress::CertificateBundle>>>,
    certificates_wanted: Notify,
    uploads: OnceLock<Arc<Uploads>>,
    logins: JobLogins,
    contact: watch::Sender<MasterContact>,
    secrets: watch::Sender<Arc<SecretIndex>>,
}

/// Stops the machine of a term, also if the term is cancelled.
struct TermGuard {
    shell: ShellHandle<ServerInput>,
    logins: JobLogins,
}

impl Drop for TermGuard {
    fn drop(&mut self) {
        self.logins.set_index(None);
        self.shell.me().stop();
    }
}

impl JobsService {
    /// Installs the endpoints. Call it, and [`Self::run`], on the node's thread. `further_routes` adds other
    /// paths of Meseta's own API, which share one actor.
    ///
    /// # Errors
    /// The node has a scheduler already, or is shut down.
    pub fn install(
        node: &Node,
        config: JobsConfig,
        further_routes: impl FnOnce(&mut Install<Stateless>),
    ) -> Result<Arc<Self>, SpawnError> {
        let service = Arc::new(Self {
            node: node.clone(),
            logins: JobLogins::default(),
            secrets: watch::Sender::default(),
            contact: watch::Sender::new(MasterContact {
                masters: config.masters.clone(),
                ..MasterContact::default()
            }),
            time_shares: TimeShares::new(node.clock().clone(), config.policy.clone(), MAILBOX_REQUESTS),
            term_config: watch::Sender::new(config.clone()),
            config,
            destination: watch::Sender::new(Destination::Nowhere("it is starting".to_owned())),
            requests: RequestSlots::new(MAX_REQUESTS),
            watches: RequestSlots::new(MAX_WATCHES),
            agents_listed: watch::Sender::default(),
            agents_wanted: Notify::new(),
            certificates: watch::Sender::default(),
            certificates_wanted: Notify::new(),
            uploads: OnceLock::new(),
        });
        let destination = service.destination.subscribe();
        node.readiness().check("jobs", move || match &*destination.borrow() {
            Destination::Nowhere(reason) => Some(format!("no scheduler is active: {reason}")),
            Destination::PartialMachine(_) => Some("the scheduler is reading the waiting jobs".to_owned()),
            Destination::Machine(_) | Destination::Elsewhere(_) => None,
        });
        service.install_routes(Box::new(further_routes))?;
        service.install_metrics();
        Ok(service)
    }

    /// Replaces the settings for the next call of [`Self::run`]. The masters, the policy and the adapters must stay the same.
    pub fn configure(&self, config: JobsConfig) {
        self.term_config.send_replace(config);
    }

    /// Returns the verifier of the tokens that this scheduler gives to tasks.
    pub fn logins(&self) -> JobLogins {
        self.logins.clone()
    }

    /// Sets the way in which new tasks reach the masters. Until then, tasks get no tokens.
    pub fn set_contact(&self, contact: MasterContact) {
        if *self.contact.borrow() != contact {
            self.contact.send_replace(contact);
        }
    }

    /// Sets the secrets of the cluster, whose new values update services.
    pub fn set_secrets(&self, secrets: SecretIndex) {
        if **self.secrets.borrow() != secrets {
            self.secrets.send_replace(Arc::new(secrets));
        }
    }

    async fn follow_secrets(&self, shell: &ShellHandle<ServerInput>) -> Result<Infallible, TermError> {
        let mut secrets = self.secrets.subscribe();
        loop {
            let input = ServerInput::Secrets(secrets.borrow_and_update().clone());
            shell.feed(input).await.map_err(|_| TermError::ActorEnded)?;
            secrets.changed().await.expect("the service must own the sender");
        }
    }

    /// Lets a scheduler in a master store the files that users upload. Call it on the node's thread.
    ///
    /// # Errors
    /// The node stores uploads already, or is shut down.
    pub fn accept_uploads(self: &Arc<Self>, config: UploadConfig) -> Result<(), SpawnError> {
        let uploads = Uploads::start(&self.node, config, self.config.policy.clone(), Arc::downgrade(self))?;
        self.uploads.get_or_init(|| uploads);
        Ok(())
    }

    /// Forwards requests to the leading master at this address, or lets them wait for a leader.
    pub fn stand_by(&self, leader: Option<SocketAddr>) {
        self.destination.send_replace(leader.map_or_else(
            || Destination::Nowhere(api::masters::NO_LEADER.to_owned()),
            Destination::Elsewhere,
        ));
    }

    /// Schedules jobs until the future is dropped, which leaves their tasks running. `changes` reads the
    /// changes of the cluster, unless no master answers.
    pub async fn run(
        &self,
        mut changes: impl AsyncFnMut(ClusterQuery) -> Option<ClusterUpdate>,
    ) -> Infallible {
        self.run_boxed(&mut changes).await
    }

    /// Boxes the future, so that only this crate compiles the scheduler's loops.
    fn run_boxed<'a>(&'a self, changes: &'a mut dyn ClusterChangeSource) -> LocalBoxFuture<'a, Infallible> {
        Box::pin(self.run_terms(changes))
    }

    async fn run_terms(&self, changes: &mut dyn ClusterChangeSource) -> Infallible {
        let mut supervisor = TermSupervisor::from_environment();
        self.node.metrics().counter(crate::http::SHORT_PAGES_METRIC);
        let restarts = self.node.metrics().counter("jobs/restarts_after_panic");
        let mut previous = String::new();
        loop {
            let Err(error) = self.term(changes, &mut supervisor).await;
            let reason = error.to_string();
            let mut delay = RETRY_INTERVAL;
            if let TermError::Panic(panic) = error {
                let job = panic.job.as_ref().map(|name| name.as_str());
                tracing::error!(job, error = panic.message, "scheduler of jobs panicked; starting it again");
                restarts.increment();
                delay = supervisor.record(panic);
            } else if reason != previous {
                tracing::warn!(reason, "scheduler of jobs stopped; starting it again");
            }
            previous.clone_from(&reason);
            self.destination.send_replace(Destination::Nowhere(reason));
            self.node.clock().sleep(delay).await;
        }
    }

    /// Loads the records, stores the mark of the last panic, and creates a machine.
    async fn recover(
        &self,
        store: &SealedStore,
        supervisor: &mut TermSupervisor,
    ) -> Result<(RecordStorage, Jobs), TermError> {
        let entries = store.list().await?;
        let now = self.node.clock().now();
        let (mut storage, mut tables) =
            supervisor.prepare(now, || RecordStorage::load_running(entries)).await?;
        // The new machine may panic for another job before its first write.
        let marks = supervisor.mark_job(&mut tables);
        if !marks.is_empty() {
            write(store, &mut storage, marks).await?;
        }
        supervisor.confirm_marks();
        let config = self.term_config.borrow().clone();
        let secrets = self.secrets.borrow().clone();
        let focus = supervisor.focus.clone();
        let recover = move || {
            let mut jobs = Jobs::recover_with(tables, config.history, driver::seed(), now, focus);
            jobs.set_share_settings(config.shares);
            jobs.set_cluster_range(config.cluster_range);
            jobs.set_port_settings(config.ports);
            jobs.set_secrets(secrets);
            jobs.set_default_partition(config.default_partition);
            jobs.set_disk_profiles(config.disk_profiles);
            jobs
        };
        let mut jobs = supervisor.prepare(now, recover).await?;
        jobs.panics.recent = supervisor.recent.clone();
        Ok((storage, jobs))
    }

    async fn term(
        &self,
        changes: &mut dyn ClusterChangeSource,
        supervisor: &mut TermSupervisor,
    ) -> Result<Infallible, TermError> {
        let store = StateStore::on_node(&self.node, &self.config.masters)
            .map_err(|error| TermError::Masters(error.into()))?;
        let store = SealedStore { store, source: self.config.record_keys.clone() };
        let (storage, mut jobs) = self.recover(&store, supervisor).await?;
        jobs.digest_key = DigestKey(store.keys()?.digest_secret());
        let mut contacts = self.contact.subscribe();
        jobs.set_contact(contacts.borrow().clone());
        jobs.inputs.issuer.secret = Some(Token::generate().ok_or(TermError::NoRandomness)?);
        // The first decisions need the master's --roles: it would reject the framework of all jobs for a single other role.
        let query = ClusterQuery { framework_id: jobs.own_framework().cloned(), after: None };
        let update = changes.read(query).await.ok_or(TermError::UnknownCluster)?;
        let cursor = update.cursor.clone();
        let now = self.node.clock().now();
        let mut policies = self.config.policy.subscribe();
        let config = self.term_config.borrow().clone();
        let address = self.node.address();
        let time_shares = self.time_shares.clone();
        let learn_cluster = move || {
            jobs.handle(now, Input::Cluster(update), &mut Vec::new());
            JobsServer::new(jobs, &config, address, time_shares)
        };
        let server = supervisor.prepare(now, learn_cluster).await?;
        let (chores, queue) = mpsc::channel(MAX_CHORES);
        let (interest, interests) = watch::channel(ClusterInterest::of(&server.jobs));
        let holders = server.holders.clone();
        let (on_panic, mut panicked) = oneshot::channel();
        let server = SupervisedServer::new(server, on_panic);
        let shell = actor::spawn(&self.node, self.term_config.borrow().clone(), server, chores, interest)?;
        let guard = TermGuard { shell, logins: self.logins() };
        self.logins.set_index(Some(holders));
        let follow_policy = async {
            loop {
                policies.changed().await.expect("the configuration must own the policy");
                guard.shell.feed(ServerInput::PolicyChanged).await.map_err(|_| TermError::ActorEnded)?;
            }
        };
        let follow_contact = async {
            loop {
                contacts.changed().await.expect("the service must own the sender");
                let input = ServerInput::Contact(contacts.borrow().clone());
                guard.shell.feed(input).await.map_err(|_| TermError::ActorEnded)?;
            }
        };
        let ended = tokio::select! {
            panic = &mut panicked => return Err(panic.map_or(TermError::ActorEnded, TermError::Panic)),
            ended = self.admit_requests(interests.clone(), &guard.shell) => ended,
            ended = self.follow_cluster(changes, cursor, interests, &guard.shell) => ended,
            ended = follow_policy => ended,
            ended = follow_contact => ended,
            ended = self.follow_secrets(&guard.shell) => ended,
            ended = self.manage_certificates(&guard.shell) => ended,
            ended = do_chores(queue, &store, storage, &guard.shell) => ended,
        };
        // Another branch may have noticed the effects of a panic first.
        panicked.try_recv().map_or(ended, |panic| Err(TermError::Panic(panic)))
    }

    /// Directs requests to the machine: at first only those that need no waiting job.
    async fn admit_requests(
        &self,
        mut interests: watch::Receiver<ClusterInterest>,
        shell: &ShellHandle<ServerInput>,
    ) -> Result<Infallible, TermError> {
        if !interests.borrow().has_all_jobs {
            self.destination.send_replace(Destination::PartialMachine(shell.clone()));
            interests.wait_for(|interest| interest.has_all_jobs).await.map_err(|_| TermError::ActorEnded)?;
        }
        self.destination.send_replace(Destination::Machine(shell.clone()));
        std::future::pending().await
    }

    /// Passes the changes of the cluster to the machine, as often as it needs them and whenever a request does.
    async fn follow_cluster(
        &self,
        changes: &mut dyn ClusterChangeSource,
        mut cursor: String,
        mut interests: watch::Receiver<ClusterInterest>,
        shell: &ShellHandle<ServerInput>,
    ) -> Result<Infallible, TermError> {
        loop {
            let ClusterInterest { framework_id, interval, .. } = interests.borrow_and_update().clone();
            let started_at = self.node.clock().now();
            if let Some(next) = changes.read(ClusterQuery { framework_id, after: Some(cursor.clone()) }).await
            {
                cursor.clone_from(&next.cursor);
                feed(shell, Input::Cluster(next)).await?;
            }
            self.agents_listed.send_replace(started_at);
            tokio::select! {
                () = self.node.clock().sleep(interval) => {}
                () = self.agents_wanted.notified() => {}
                changed = interests.changed() => changed.map_err(|_| TermError::ActorEnded)?,
            }
        }
    }
}

/// The parameter of [`JobsService::run`] as a trait object, which an async closure cannot be.
trait ClusterChangeSource {
    fn read(&mut self, query: ClusterQuery) -> LocalBoxFuture<'_, Option<ClusterUpdate>>;
}

impl<F: AsyncFnMut(ClusterQuery) -> Option<ClusterUpdate>> ClusterChangeSource for F {
    fn read(&mut self, query: ClusterQuery) -> LocalBoxFuture<'_, Option<ClusterUpdate>> {
        Box::pin(self(query))
    }
}

async fn feed(shell: &ShellHandle<ServerInput>, input: Input) -> Result<(), TermError> {
    shell.feed(ServerInput::Core(input)).await.map_err(|_| TermError::ActorEnded)
}

async fn write(
    store: &SealedStore,
    storage: &mut RecordStorage,
    changes: Vec<RecordChange>,
) -> Result<(), TermError> {
    let mut next = Some(storage.write(changes));
    while let Some(transaction) = next {
        next = storage.committed(store.commit(transaction).await?);
    }
    Ok(())
}

async fn do_chores(
    mut queue: mpsc::Receiver<Chore>,
    store: &SealedStore,
    mut storage: RecordStorage,
    shell: &ShellHandle<ServerInput>,
) -> Result<Infallible, TermError> {
    loop {
        match queue.recv().await.ok_or(TermError::ActorEnded)? {
            Chore::Start(driver) => {
                driver.start();
            }
            Chore::Write(changes) => {
                write(store, &mut storage, changes).await?;
                feed(shell, Input::Persisted { bytes: storage.bytes() }).await?;
            }
        }
    }
}
