//! The process of a task of a service.
//!
//! ```text
//!  clients, peers ──► gateway ──► machine ──► worker threads with the actors
//!  HTTP ──► client ─────┘          │  └─────► store of the state
//!                                  └────────► layout in the masters' store
//! ```

mod http;
mod queries;
mod reports;
mod residents;
mod settings;
mod shell;
mod watchdog;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use api::actors::{AWAITS_STOP_STATUS, UNSUITABLE_STATUS};
use client::Client;
use futures_util::future::BoxFuture;
use libactor::{Clock, Dialer, Node, NodeConfig};
use protocol::actor_store::{FAILURE_KEY, StorePriority};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub(super) use self::residents::Resident;
pub(crate) use self::settings::{
    HTTP_PORT_NAME, HTTP_TOKEN_VARIABLE, POSTGRES_VARIABLE, ServiceSettings, TaskEnvironment,
};
use self::shell::TaskHandle;
use super::client::{DirectorySource, ServiceClient, random, service_node_config};
use super::core::layout::Member;
use super::core::{Input, KeySettings, TaskConfig};
use super::dependencies::Dependencies;
use super::limits::{KEYS_PER_PAGE, RELEASE_TIMEOUT};
use super::messages::MemberId;
use super::store::{MastersStore, SetupError, StoreSetup, prepare};
use crate::backchannel::DirectDialer;
use crate::in_process::{RunningTask, TaskNode};
use crate::notes::{flush_notes, note};
use crate::process::{NodeThread, bind_task_node};
use crate::{ActorService, ActorTypes};

/// The argument with which a task starts the program.
pub(crate) const SERVICE_ARGUMENT: &str = "--meseta-service-task";
/// Time for each step of an orderly end: the handover, the open HTTP requests, and `stopped`.
const END_STEP: Duration = RELEASE_TIMEOUT.saturating_add(Duration::from_secs(3));

/// Reason why a task does not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TaskStartError {
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl TaskStartError {
    pub(crate) fn exit_status(&self) -> i32 {
        match self {
            Self::Setup(SetupError::Unsuitable(_) | SetupError::Unreadable(_)) => UNSUITABLE_STATUS,
            Self::Setup(SetupError::AwaitsStop) => AWAITS_STOP_STATUS,
            Self::Setup(
                SetupError::Masters(_)
                | SetupError::Store(_)
                | SetupError::Dependency(_)
                | SetupError::Overtaken,
            )
            | Self::Io(_) => 1,
        }
    }
}

/// Ends the process, for a reason that only a new one can remove.
pub(crate) type TaskExit = Arc<dyn Fn(&str) + Send + Sync>;

/// The surroundings of a task, which a cluster inside a test replaces.
pub(crate) struct TaskHost {
    pub(crate) client: Client,
    pub(crate) clock: Clock,
    pub(crate) exit: TaskExit,
    /// Present inside a test.
    pub(crate) network: Option<Arc<dyn Dialer>>,
}

/// Serves as the task of a service, and exits the process after SIGTERM.
pub(crate) async fn serve(types: ActorTypes) -> Infallible {
    let status = serve_until_signal(types).await.unwrap_or_else(|error| {
        note(format_args!("the task ends: {error}"));
        error.exit_status()
    });
    flush_notes();
    std::process::exit(status)
}

async fn serve_until_signal(types: ActorTypes) -> Result<i32, TaskStartError> {
    let mut terminate = signal(SignalKind::terminate())?;
    let environment = TaskEnvironment::read(|name| std::env::var(name).ok())?;
    let client =
        Client::of_enclosing_job().ok_or_else(|| io::Error::other("it has got no address of a master"))?;
    let host = TaskHost {
        client,
        clock: Clock::real(),
        exit: Arc::new(|reason| crate::task::exit(reason)),
        network: None,
    };
    let task = tokio::select! {
        task = start(types, environment, host) => Some(task?),
        _ = terminate.recv() => None,
    };
    if let Some(task) = task {
        terminate.recv().await;
        task.terminate().await;
        // The actors that remain must not delay the exit.
        std::mem::forget(task);
    }
    Ok(api::jobs::exit_status::SIGNALED + SignalKind::terminate().as_raw_value())
}

/// Creates the dependencies, prepares the store, and then opens the task's port. The task is thus ready only if it can read the state.
pub(crate) async fn start(
    types: ActorTypes,
    environment: TaskEnvironment,
    host: TaskHost,
) -> Result<TaskNode, TaskStartError> {
    let workers = environment.settings.threads;
    let (report, failure) = std::sync::mpsc::sync_channel(1);
    let start = async move |stop: CancellationToken| {
        let masters =
            MastersStore::new(host.client.clone().polling(), environment.job.clone(), host.network.clone());
        let prepared = async {
            let dependencies = types.providers.create().await?;
            Ok((dependencies, prepare(&masters, &types, &environment).await?))
        };
        let (dependencies, setup) =
            match stop.run_until_cancelled(prepared).await.ok_or(io::ErrorKind::Interrupted)? {
                Ok(prepared) => prepared,
                Err(error) => {
                    stop.run_until_cancelled(publish_failure(&masters, &environment.task_id, &error)).await;
                    // An error means that the caller has given up.
                    drop(report.send(error));
                    return Err(io::ErrorKind::Other.into());
                }
            };
        ServingTask::start(types, environment, host, masters, setup, dependencies).await.map(Arc::new)
    };
    let serve = async |task: Arc<ServingTask>, stop: CancellationToken| {
        stop.cancelled().await;
        task.kill();
    };
    match NodeThread::start(start, serve).await {
        Ok((thread, task)) => Ok(TaskNode::new(task, workers, thread)),
        Err(error) => Err(failure.try_recv().map_or(error.into(), TaskStartError::Setup)),
    }
}

/// Also listens on the loopback address, to which the executor's check connects.
async fn accept_readiness_checks(node: &Node, port: u16) {
    let checked = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    if node.bound_address() != checked
        && let Err(error) = node.listen_also(checked).await
    {
        // The task of another agent on this host can have the same port.
        note(format_args!("the readiness check cannot reach this task: {error}"));
    }
}

/// Leaves the reason for the program that deploys this version.
async fn publish_failure(masters: &MastersStore, task_id: &str, error: &SetupError) {
    let reason = protocol::store::Transaction::default().put(FAILURE_KEY, format!("{task_id} {error}"));
    if let Err(error) = masters.write(StorePriority::Control, reason).await {
        tracing::debug!(%error, "cannot store the reason why a task ends");
    }
}

fn task_config(member: Member, types: &ActorTypes, settings: &ServiceSettings) -> io::Result<TaskConfig> {
    let renamed = types.keyed.iter().filter(|known| known.short_name != known.name);
    Ok(TaskConfig {
        id: MemberId(random()?),
        member,
        kinds: types.keyed.iter().map(|known| (known.name.into(), known.kind())).collect(),
        stored_names: renamed.map(|known| (known.short_name.into(), known.name.into())).collect(),
        keys: KeySettings {
            lifetime: Duration::from_millis(settings.key_lifetime_ms),
            per_page: KEYS_PER_PAGE,
        },
        idle_after: Duration::from_millis(settings.idle_after_ms),
        memory_bytes: settings.memory_bytes,
    })
}

struct ServingTask {
    node: Node,
    runtime: Handle,
    machine: TaskHandle,
    /// Cancelled when the task has handed over its shards.
    left: CancellationToken,
    http_requests: TaskTracker,
}

impl ServingTask {
    /// Call it on the node's thread.
    async fn start(
        types: ActorTypes,
        environment: TaskEnvironment,
        host: TaskHost,
        masters: MastersStore,
        setup: StoreSetup,
        dependencies: Dependencies,
    ) -> io::Result<Self> {
        let TaskEnvironment { settings, ip, .. } = &environment;
        let dialer = host.network.unwrap_or_else(|| Arc::new(DirectDialer));
        let mut config = service_node_config(&setup.authority, *ip, dialer, settings.threads)?;
        if environment.http_port.is_some() {
            http::configure(&mut config, &setup.authority, &environment)?;
        }
        let port = if environment.is_in_test { 0 } else { environment.port };
        let node = bind_task_node(NodeConfig { clock: host.clock, ..config }, *ip, port).await?;
        NodeThread::shut_down_at_end(&node);
        if !environment.is_in_test {
            accept_readiness_checks(&node, port).await;
        }
        let http_address = match environment.http_port {
            None => None,
            Some(_) if environment.is_in_test => Some(node.address()),
            Some(port) => {
                let listen = SocketAddr::new(node.bound_address().ip(), port);
                node.listen_also(listen).await.map_err(io::Error::other)?;
                Some(SocketAddr::new(*ip, port))
            }
        };
        let member = Member {
            address: node.address(),
            http_address,
            allocated_port: environment.port,
            index: environment.index,
            host: environment.host.clone(),
            generation: setup.generation,
            is_leaving: false,
            suspected_in: None,
            shards: BTreeSet::new(),
        };
        let config = task_config(member, &types, settings)?;
        let client = ServiceClient::new(node.clone(), DirectorySource::Task(masters.clone()))?;
        let service = ActorService { client: client.clone(), _thread: None };
        libactor::task::spawn(async move { client.follow_directory().await });
        let http_requests = TaskTracker::new();
        if http_address.is_some() {
            http::serve(&node, types.clone(), service.clone(), http_requests.clone())
                .map_err(io::Error::other)?;
        }
        let left = CancellationToken::new();
        let reporter =
            reports::Reporter { id: config.id, masters: masters.clone(), state: setup.state.clone() };
        let parts = shell::TaskParts {
            masters,
            setup,
            is_in_masters: environment.postgres.is_none(),
            types,
            dependencies,
            service,
            threads: settings.threads,
            left: left.clone(),
            exit: host.exit,
        };
        let machine = shell::spawn(&node, config, parts).map_err(io::Error::other)?;
        libactor::task::spawn(reporter.run(node.clone(), machine.clone()));
        Ok(Self { node, runtime: Handle::current(), machine, left, http_requests })
    }
}

impl RunningTask for ServingTask {
    fn node(&self) -> &Node {
        &self.node
    }

    fn runtime(&self) -> &Handle {
        &self.runtime
    }

    fn finish(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.machine.feed(Input::Leave);
            if timeout(END_STEP, self.left.cancelled()).await.is_err() {
                note(
                    "the task ends without the masters, so its shards move only after its peers have missed it",
                );
            }
            self.http_requests.close();
            if timeout(END_STEP, self.http_requests.wait()).await.is_err() {
                note("the task ends although HTTP requests are open");
            }
            self.node.finish_actors_with_handles(END_STEP).await;
        })
    }

    fn kill(&self) {
        self.node.kill_workers();
    }
}
