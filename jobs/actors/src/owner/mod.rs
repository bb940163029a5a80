//! The owner's side of its pools.
//!
//! | module | subject |
//! |---|---|
//! | `submission` | uploads the executable, and submits the job |
//! | `job` | follows the job, and renews its lease |
//! | `output` | prints the output of a task |
//! | `shell` | carries out the decisions of the supervisor |
//! | `network` | the certificates of the runs, and the connections to them |
//! | `reception` | the actor that receives the requests of all handles |

mod job;
mod network;
mod output;
mod reception;
mod shell;
mod submission;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

use client::Client;
use libactor::Node;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Semaphore, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::job::PoolJob;
use self::network::OwnerNetwork;
use self::reception::Reception;
use crate::backchannel::DirectDialer;
use crate::in_process::TestHosts;
use crate::limits::{EXIT_TIMEOUT, MAX_AGENT_REQUESTS};
use crate::messages::{PoolId, PoolView, RECEPTION, RunRoute};
use crate::process::{ActorProcess, node_config, note};
use crate::request::PoolSettings;
use crate::{ActorTypes, Error, Pool};

/// The worker thread for the user's actors. The reception is spawned first, and shares thread 0 with the supervisors.
pub(crate) const LOCAL_WORKER: usize = 1;
/// Number of open files that an owner requests. Source: the maximum of macOS.
const WANTED_FILES: u64 = 10_240;

pub(crate) struct PoolOwner {
    pub(crate) process: Arc<ActorProcess>,
    pub(crate) ignores_signals: AtomicBool,
    client: Client,
    network: Arc<OwnerNetwork>,
    /// Present if the cluster runs inside this process.
    hosts: Option<Arc<dyn TestHosts>>,
    /// The pools whose jobs have not ended.
    pools: Mutex<BTreeMap<PoolId, Arc<PoolJob>>>,
    last_pool: AtomicU32,
    output_requests: Semaphore,
    stop: CancellationToken,
    /// The work that an ending program waits for.
    unfinished: TaskTracker,
}

/// Runs a blocking call, such as those of the client.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is ending, and drops this future.
        Err(_) => std::future::pending().await,
    }
}

fn raise_file_limit() -> nix::Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, WANTED_FILES.clamp(soft, hard), hard)
}

impl PoolOwner {
    /// Starts the owner's node on this thread.
    pub(crate) async fn start(
        client: Client,
        types: ActorTypes,
        hosts: Option<Arc<dyn TestHosts>>,
        stop: CancellationToken,
    ) -> io::Result<Arc<Self>> {
        if let Err(error) = raise_file_limit() {
            tracing::warn!(%error, "cannot raise the limit of open files");
        }
        let direct = hosts.as_ref().map_or(Arc::new(DirectDialer) as _, |hosts| hosts.owner_network());
        let network = Arc::new(OwnerNetwork::new(client.without_retries(), direct, hosts.is_none())?);
        let certificate = network.issue(std::net::Ipv4Addr::LOCALHOST.into())?;
        let config = node_config(certificate, network.clone(), LOCAL_WORKER + 1)?;
        let node = Node::bind(config).await.map_err(io::Error::other)?;
        let owner = Arc::new(Self {
            process: ActorProcess::new(node.clone(), types, None)?,
            ignores_signals: AtomicBool::new(false),
            client,
            network,
            hosts,
            pools: Mutex::default(),
            last_pool: AtomicU32::new(PoolId::OWNER.0),
            output_requests: Semaphore::new(MAX_AGENT_REQUESTS),
            stop,
            unfinished: TaskTracker::new(),
        });
        let own_view = owner.process.add_view(PoolId::OWNER);
        let route =
            RunRoute { number: owner.process.run.number, address: node.address(), is_connected: true };
        own_view.send_replace(Arc::new(PoolView {
            version: 1,
            job: "the owner".to_owned(),
            runs: vec![Some(route)],
            ..PoolView::default()
        }));
        node.spawn(RECEPTION, Reception { owner: owner.clone(), _own_view: own_view })
            .map_err(io::Error::other)?;
        Ok(owner)
    }

    /// Waits for the end of the program, and then for the end of its pools.
    pub(crate) async fn serve(&self) {
        let signal = tokio::select! {
            () = self.stop.cancelled() => None,
            Ok(kind) = self.signaled(SignalKind::interrupt()), if self.hosts.is_none() => Some(kind),
            Ok(kind) = self.signaled(SignalKind::terminate()), if self.hosts.is_none() => Some(kind),
        };
        self.stop.cancel();
        self.unfinished.close();
        if tokio::time::timeout(EXIT_TIMEOUT, self.unfinished.wait()).await.is_err() {
            note(
                "some tasks have not confirmed their end, so output may be missing; they end after their lease at the latest",
            );
        }
        if let Some(kind) = signal {
            std::process::exit(api::jobs::exit_status::SIGNALED + kind.as_raw_value());
        }
    }

    async fn signaled(&self, kind: SignalKind) -> io::Result<SignalKind> {
        signal(kind)?.recv().await;
        if self.ignores_signals.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        Ok(kind)
    }

    pub(crate) async fn start_pool(self: Arc<Self>, settings: PoolSettings) -> Result<Pool, Error> {
        let id = PoolId(self.last_pool.fetch_add(1, Ordering::Relaxed) + 1);
        let stop = self.stop.child_token();
        let abandoned = stop.clone().drop_guard();
        let (report, submitted) = oneshot::channel();
        let owner = self.clone();
        // A report fails only if the caller has given up, which stops the job.
        self.process.spawn(self.unfinished.track_future(async move {
            match PoolJob::submit(owner, id, settings).await {
                Ok(job) => {
                    drop(report.send(Ok(())));
                    job.follow(stop).await;
                }
                Err(error) => drop(report.send(Err(error))),
            }
        }));
        submitted.await.map_err(|_| Error::program_ended())??;
        let pool = Pool { process: self.process.clone(), id };
        pool.wait_until_ready(1).await?;
        abandoned.disarm();
        Ok(pool)
    }
}
