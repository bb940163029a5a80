//! Runs the scheduler on a node.
//!
//! A *term* loads the records, starts the machine, and writes its changes. It ends when a write fails,
//! because the store may then differ from the machine; the next term starts from the store. A scheduler
//! without jobs writes nothing and has no framework.

mod actor;
mod agents;
mod requests;
mod server;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use access::{RequestSlots, SharedPolicy};
use libactor::{Install, Machine, Node, ShellHandle, SpawnError, Time};
use protocol::store::StoreError;
use protocol::{AgentId, Role};
use scheduler_driver::StateStore;
use tokio::sync::{Notify, mpsc, watch};

pub use agents::InvalidAgent;
pub use requests::RouteActor;

use self::actor::Chore;
use self::server::ServerInput;
use crate::core::{Capacity, Input, Jobs};
use crate::http::AdapterFactory;
use crate::limits::{AGENTS_INTERVAL, MAX_CHORES, MAX_REQUESTS, MAX_WATCHES, RETRY_INTERVAL};
use crate::storage::{LoadError, PREFIX, RecordStorage};

/// Settings of the scheduler.
#[derive(Clone, Debug)]
pub struct JobsConfig {
    /// Addresses of the masters, as for a driver.
    pub masters: String,
    /// Time for which ended jobs and tasks are retained.
    pub history: Duration,
    /// Permissions of HTTP clients.
    pub policy: SharedPolicy,
    /// The APIs to serve besides Meseta's own.
    pub adapters: Vec<AdapterFactory>,
}

/// The reason why a term has ended.
#[derive(Debug, thiserror::Error)]
enum TermError {
    #[error(transparent)]
    Masters(Box<dyn std::error::Error>),
    #[error("another scheduler has changed the jobs; run only one")]
    Superseded,
    #[error(transparent)]
    Store(StoreError),
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    #[error("its actor has ended")]
    ActorEnded,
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
    destination: watch::Sender<Destination>,
    requests: RequestSlots,
    watches: RequestSlots,
    /// The time of the last attempt to list the agents.
    agents_listed: watch::Sender<Time>,
    agents_wanted: Notify,
    listed_roles: watch::Sender<BTreeSet<Role>>,
}

/// Stops the machine of a term, also if the term is cancelled.
struct TermGuard(ShellHandle<ServerInput>);

impl Drop for TermGuard {
    fn drop(&mut self) {
        self.0.me().stop();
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
        further_routes: impl FnOnce(&mut Install<RouteActor>),
    ) -> Result<Arc<Self>, SpawnError> {
        let service = Arc::new(Self {
            node: node.clone(),
            config,
            destination: watch::Sender::new(Destination::Nowhere("it is starting".to_owned())),
            requests: RequestSlots::new(MAX_REQUESTS),
            watches: RequestSlots::new(MAX_WATCHES),
            agents_listed: watch::Sender::default(),
            agents_wanted: Notify::new(),
            listed_roles: watch::Sender::default(),
        });
        let destination = service.destination.subscribe();
        node.readiness().check("jobs", move || match &*destination.borrow() {
            Destination::Nowhere(reason) => Some(format!("no scheduler is active: {reason}")),
            Destination::Machine(_) | Destination::Elsewhere(_) => None,
        });
        service.install_routes(further_routes)?;
        Ok(service)
    }

    /// Forwards requests to the leading master at this address, or lets them wait for a leader.
    pub fn stand_by(&self, leader: Option<SocketAddr>) {
        self.destination.send_replace(
            leader.map_or_else(|| Destination::Nowhere("no master leads".to_owned()), Destination::Elsewhere),
        );
    }

    /// Sets the master's `--roles`, which take effect with the next list of the agents. The master would reject the
    /// framework of all jobs for a single other role.
    pub fn set_listed_roles(&self, roles: BTreeSet<Role>) {
        self.listed_roles.send_replace(roles);
    }

    fn listed_roles(&self) -> Input {
        Input::ListedRoles(self.listed_roles.borrow().clone())
    }

    /// Schedules jobs until the future is dropped, which leaves their tasks running. `agents` lists the
    /// agents, unless no master answers.
    pub async fn run(
        &self,
        mut agents: impl AsyncFnMut() -> Option<BTreeMap<AgentId, Capacity>>,
    ) -> Infallible {
        let mut previous = String::new();
        loop {
            let Err(error) = self.term(&mut agents).await;
            let reason = error.to_string();
            if reason != previous {
                tracing::warn!(reason, "scheduler of jobs stopped; starting it again");
            }
            previous.clone_from(&reason);
            self.destination.send_replace(Destination::Nowhere(reason));
            self.node.clock().sleep(RETRY_INTERVAL).await;
        }
    }

    async fn term(
        &self,
        agents: &mut impl AsyncFnMut() -> Option<BTreeMap<AgentId, Capacity>>,
    ) -> Result<Infallible, TermError> {
        let store = StateStore::on_node(&self.node, &self.config.masters)
            .map_err(|error| TermError::Masters(error.into()))?;
        let (storage, tables) = RecordStorage::load(store.list(PREFIX).await?.entries)?;
        let mut jobs = Jobs::recover(tables, self.config.history, driver::seed(), self.node.clock().now());
        jobs.handle(self.node.clock().now(), self.listed_roles(), &mut Vec::new());
        let (chores, queue) = mpsc::channel(MAX_CHORES);
        let (activity, mut is_active) = watch::channel(false);
        let mut policies = self.config.policy.subscribe();
        let guard = TermGuard(actor::spawn(&self.node, self.config.clone(), jobs, chores, activity)?);
        let list_agents = async {
            loop {
                if let Some(agents) = agents().await {
                    feed(&guard.0, self.listed_roles()).await?;
                    feed(&guard.0, Input::Agents(agents)).await?;
                }
                self.agents_listed.send_replace(self.node.clock().now());
                self.destination.send_replace(Destination::Machine(guard.0.clone()));
                let is_due = async {
                    self.node.clock().sleep(AGENTS_INTERVAL).await;
                    is_active.wait_for(|is_active| *is_active).await.is_ok()
                };
                tokio::select! {
                    _ = is_due => {}
                    () = self.agents_wanted.notified() => {}
                }
            }
        };
        let follow_policy = async {
            loop {
                policies.changed().await.expect("the configuration must own the policy");
                guard.0.feed(ServerInput::PolicyChanged).await.map_err(|_| TermError::ActorEnded)?;
            }
        };
        tokio::select! {
            ended = list_agents => ended,
            ended = follow_policy => ended,
            ended = do_chores(queue, &store, storage, &guard.0) => ended,
        }
    }
}

async fn feed(shell: &ShellHandle<ServerInput>, input: Input) -> Result<(), TermError> {
    shell.feed(ServerInput::Core(input)).await.map_err(|_| TermError::ActorEnded)
}

async fn do_chores(
    mut queue: mpsc::Receiver<Chore>,
    store: &StateStore,
    mut storage: RecordStorage,
    shell: &ShellHandle<ServerInput>,
) -> Result<Infallible, TermError> {
    loop {
        match queue.recv().await.ok_or(TermError::ActorEnded)? {
            Chore::Start(driver) => {
                driver.start();
            }
            Chore::Write(changes) => {
                let mut next = Some(storage.write(changes));
                while let Some(transaction) = next {
                    next = storage.committed(store.commit(transaction).await?);
                }
                feed(shell, Input::Persisted { bytes: storage.bytes() }).await?;
            }
        }
    }
}
