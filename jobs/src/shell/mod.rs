//! Runs the scheduler on a node.
//!
//! A *term* loads the records, starts the machine, and writes its changes. It ends when a write fails, because the store may then differ
//! from the machine; the next term starts from the store. A scheduler without jobs writes nothing and has no framework.

mod actor;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use access::Acls;
use access::messages::MASTER;
use libactor::http::{HttpRequest, HttpResponse, StatusCode, forward};
use libactor::{Context, Install, Node, ShellHandle, SpawnError, Time};
use protocol::AgentId;
use scheduler_driver::StateStore;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot, watch};

use self::actor::{Chore, ServerInput};
use crate::api::ACTORS;
use crate::core::{Capacity, Input, Jobs};
use crate::limits::{MAX_FRAMEWORKS, MAX_REQUESTS, RETRY_INTERVAL};
use crate::storage::{PREFIX, RecordStorage};

/// Time that a request waits for a scheduler.
const FAILOVER_WAIT: Duration = Duration::from_secs(5);
/// Interval in which the agents are listed while jobs are active.
const AGENTS_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum age of the list of agents for explanations. Plans and submissions always get a new one.
const AGENTS_AGE: Duration = Duration::from_millis(200);

/// Settings of the scheduler.
#[derive(Clone, Debug)]
pub struct JobsConfig {
    /// Addresses of the masters, as for a driver.
    pub masters: String,
    /// Time for which ended jobs and tasks are retained.
    pub history: Duration,
    /// Permissions of HTTP clients.
    pub acls: Arc<Acls>,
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
    requests: Semaphore,
    /// The time of the last attempt to list the agents.
    agents_listed: watch::Sender<Time>,
    agents_wanted: Notify,
}

struct RouteActor;

impl actix::Actor for RouteActor {
    type Context = Context<Self>;
}

/// Stops the machine of a term, also if the term is cancelled.
struct TermGuard(ShellHandle<ServerInput>);

impl Drop for TermGuard {
    fn drop(&mut self) {
        self.0.me().stop();
    }
}

fn unavailable(reason: &str) -> HttpResponse {
    HttpResponse::text(
        StatusCode::SERVICE_UNAVAILABLE,
        format!("The scheduler of jobs is not available: {reason}"),
    )
}

impl JobsService {
    /// Installs the endpoints. Call it, and [`Self::run`], on the node's thread.
    ///
    /// # Errors
    /// The node has a scheduler already, or is shut down.
    pub fn install(node: &Node, config: JobsConfig) -> Result<Arc<Self>, SpawnError> {
        let service = Arc::new(Self {
            node: node.clone(),
            config,
            destination: watch::Sender::new(Destination::Nowhere("it is starting".to_owned())),
            requests: Semaphore::new(MAX_REQUESTS),
            agents_listed: watch::Sender::default(),
            agents_wanted: Notify::new(),
        });
        let destination = service.destination.subscribe();
        node.readiness().check("jobs", move || match &*destination.borrow() {
            Destination::Nowhere(reason) => Some(format!("no scheduler is active: {reason}")),
            Destination::Machine(_) | Destination::Elsewhere(_) => None,
        });
        for (name, help) in ACTORS {
            let service = service.clone();
            let install = |install: &mut Install<RouteActor>| {
                install.route("/", help, move |request| service.clone().respond(request));
            };
            node.spawn_with(name, |_| RouteActor, install)?;
        }
        Ok(service)
    }

    /// Forwards requests to the leading master at this address, or lets them wait for a leader.
    pub fn stand_by(&self, leader: Option<SocketAddr>) {
        self.destination.send_replace(
            leader.map_or_else(|| Destination::Nowhere("no master leads".to_owned()), Destination::Elsewhere),
        );
    }

    /// Schedules jobs until the future is dropped, which leaves their tasks running. `agents` lists the agents, unless no master answers.
    pub async fn run(
        &self,
        mut agents: impl AsyncFnMut() -> Option<BTreeMap<AgentId, Capacity>>,
    ) -> Infallible {
        let mut previous = String::new();
        loop {
            let Err(reason) = self.term(&mut agents).await;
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
    ) -> Result<Infallible, String> {
        let store =
            StateStore::on_node(&self.node, &self.config.masters).map_err(|error| error.to_string())?;
        let (storage, tables) =
            RecordStorage::load(store.list(PREFIX).await.map_err(|error| error.to_string())?.entries)?;
        let jobs = Jobs::recover(tables, self.config.history, driver::seed(), self.node.clock().now());
        let (chores, queue) = mpsc::channel(2 * MAX_FRAMEWORKS);
        let (activity, mut is_active) = watch::channel(false);
        let guard = TermGuard(
            actor::spawn(&self.node, self.config.clone(), jobs, chores, activity)
                .map_err(|error| error.to_string())?,
        );
        let list_agents = async {
            loop {
                if let Some(agents) = agents().await {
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
        tokio::select! {
            ended = list_agents => ended,
            ended = do_chores(queue, &store, storage, &guard.0) => ended,
        }
    }

    async fn respond(self: Arc<Self>, request: HttpRequest) -> HttpResponse {
        let Ok(_permit) = self.requests.try_acquire() else {
            return unavailable("too many requests are waiting");
        };
        let (mut destinations, mut listed) = (self.destination.subscribe(), self.agents_listed.subscribe());
        let clock = self.node.clock();
        let max_age = match request.path.as_str() {
            "/plan" | "/submit" => Some(Duration::ZERO),
            "/status" | "/list" | "/queue" => Some(AGENTS_AGE),
            _ => None,
        };
        let is_forwarded = request.is_forwarded();
        let prepare = async {
            let is_known = |destination: &Destination| match destination {
                Destination::Machine(_) => true,
                // The sender may have learned of this master's election before the scheduler here has.
                Destination::Elsewhere(_) => !is_forwarded,
                Destination::Nowhere(_) => false,
            };
            let is_here = destinations
                .wait_for(is_known)
                .await
                .is_ok_and(|known| matches!(*known, Destination::Machine(_)));
            if is_here && max_age.is_some_and(|age| *listed.borrow_and_update() + age <= clock.now()) {
                self.agents_wanted.notify_one();
                // The sender lives as long as the service.
                let _ = listed.changed().await;
            }
        };
        tokio::select! {
            () = prepare => {}
            () = clock.sleep(FAILOVER_WAIT) => {}
        }
        let destination = self.destination.borrow().clone();
        match destination {
            Destination::Machine(shell) => {
                let (sender, response) = oneshot::channel();
                let response = async {
                    shell
                        .feed(ServerInput::Http(Box::new(request), sender))
                        .await
                        .ok()
                        .and(response.await.ok())
                };
                response
                    .await
                    .unwrap_or_else(|| unavailable("it is failing over, and may have stored the change"))
            }
            Destination::Elsewhere(_) if is_forwarded => {
                unavailable("the masters disagree about their leader")
            }
            Destination::Elsewhere(leader) => self.forward_to(leader, request).await,
            Destination::Nowhere(reason) => unavailable(&reason),
        }
    }

    /// Lets the leader handle a request. A redirect would not do: clients drop their login when the host changes.
    async fn forward_to(&self, leader: SocketAddr, request: HttpRequest) -> HttpResponse {
        let mut destinations = self.destination.subscribe();
        let deposed = async move {
            let still_leads =
                |known: &Destination| matches!(known, Destination::Elsewhere(address) if *address == leader);
            // An error means that the service has ended.
            let _ = destinations.wait_for(|known| !still_leads(known)).await;
        };
        forward(&self.node, leader, MASTER, request, deposed).await.unwrap_or_else(|error| {
            unavailable(&format!(
                "no response from the leading master at {leader}, which may have stored the change: {error}"
            ))
        })
    }
}

async fn feed(shell: &ShellHandle<ServerInput>, input: Input) -> Result<(), String> {
    shell.feed(ServerInput::Core(input)).await.map_err(|error| error.to_string())
}

async fn do_chores(
    mut queue: mpsc::Receiver<Chore>,
    store: &StateStore,
    mut storage: RecordStorage,
    shell: &ShellHandle<ServerInput>,
) -> Result<Infallible, String> {
    loop {
        match queue.recv().await.ok_or("its actor has ended")? {
            Chore::Start(driver) => drop(driver.start()),
            Chore::Write(changes) => {
                let mut next = Some(storage.write(changes));
                while let Some(transaction) = next {
                    next =
                        storage.committed(store.commit(transaction).await.map_err(|error| match error {
                            protocol::store::StoreError::Conflict { .. } => {
                                "another scheduler has changed the jobs; run only one".to_owned()
                            }
                            other => other.to_string(),
                        })?);
                }
                feed(shell, Input::Persisted { bytes: storage.bytes() }).await?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use libactor::http::Method;
    use libactor::{Identity, NodeConfig};

    use super::*;

    async fn standby() -> (Node, Arc<JobsService>) {
        let node = Node::bind(NodeConfig::default()).await.unwrap();
        let config = JobsConfig { masters: String::new(), history: Duration::ZERO, acls: Arc::default() };
        let service = JobsService::install(&node, config).unwrap();
        (node, service)
    }

    #[libactor::test]
    async fn standbys_that_name_each_other_forward_a_request_once() {
        let (first_node, first) = standby().await;
        let (second_node, second) = standby().await;
        first.stand_by(Some(second_node.address()));
        second.stand_by(Some(first_node.address()));
        let request =
            HttpRequest { identity: Identity::Trusted, ..HttpRequest::for_test(Method::GET, "/v2/apps") };
        let (status, text) = first_node.serve_http(request).await.status_and_text();
        assert!(status == 503 && text.contains("the masters disagree"), "{status} {text}");
    }
}
