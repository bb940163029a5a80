//! The owner's side of its pools.
//!
//! | module | subject |
//! |---|---|
//! | `login`, `signals` | selects the cluster, and handles Ctrl-C |
//! | `submission` | uploads the executable, and submits the job |
//! | `job` | follows the job, and renews its lease |
//! | `output` | prints the output of a task |
//! | `reports` | reports the actors to the masters, and prints their problems |
//! | `shell` | carries out the decisions of the supervisor |
//! | `drain` | leads the orderly end of runs |
//! | `network` | the certificates of the runs, and the connections to them |
//! | `reception` | the actor that receives the requests of all handles |
//!
//! # The owner and its tasks
//! ```text
//!  owner                                       masters                  task
//!    PoolJob ── submit, watch, renew ────────► scheduler ─ launches ──► the owner's executable
//!       │                                                                 ▲
//!    supervisor ── 1. certificate, through a session ─────────────────────┤
//!       │     └─── 2. actors to start and to stop, with TLS ──────────► ActorHost
//!       ▼ view                                                            ▼
//!    handles ───── 3. messages, directly or through a tunnel ─────────► actors ◄──► other tasks
//! ```
//!
//! # A pool is a service with a lease
//! Services already scale, restart their instances without a limit, and move them off draining agents. An array
//! cannot grow, because it has reserved a job number for each task. So a pool is a service, and its lease makes the
//! queue treat it as batch work (`JobVersion::is_pool`). A pool whose tasks start together is a batch gang with a
//! lease and unlimited retries.
//!
//! The scheduler never replaces the unreachable task of a job with a lease, because the owner may still reach that
//! task. Instead, each renewal lists the tasks that the owner has given up. That list needs no acknowledgement, and
//! survives a failover.
//!
//! A pool that is a service may have a `time_limit`. It applies to each task, which is then replaced without a delay
//! or a failure, and the queue uses it for backfilling.

mod drain;
mod job;
mod login;
mod network;
mod output;
mod reception;
mod reports;
mod shell;
mod signals;
mod submission;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

use client::Cluster;
use libactor::Node;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

pub(crate) use self::job::{CANNOT_EXECUTE, PoolJob};
pub(crate) use self::login::{OwnerLogin, select_cluster, variable};
pub(crate) use self::network::{OwnerNetwork, RunPath};
use self::reception::Reception;
pub(crate) use self::signals::ignore_signals;
pub(crate) use self::submission::{BUILD_ADVICE, attach_executable, default_user, program_command};
use crate::backchannel::DirectDialer;
use crate::error::PROGRAM_ENDED;
use crate::in_process::TestHosts;
use crate::limits::{EXIT_TIMEOUT, MAX_AGENT_REQUESTS};
use crate::messages::{PoolId, RECEPTION};
use crate::notes::{flush_notes, note};
use crate::process::{ActorProcess, node_config};
use crate::request::PoolSettings;
use crate::service::ServiceAccess;
use crate::{ActorTypes, Error, Pool};

/// The worker thread for the user's actors. The reception is spawned first, and shares thread 0 with the supervisors.
pub(crate) const LOCAL_WORKER: usize = 1;
const SUPERVISOR_WORKER: usize = 0;
/// Time after which an ending program says what it waits for.
const NOTE_DELAY: std::time::Duration = std::time::Duration::from_secs(2);

pub(crate) struct PoolOwner {
    pub(crate) process: Arc<ActorProcess>,
    login: Arc<OwnerLogin>,
    network: Arc<OwnerNetwork>,
    /// Present if the cluster runs inside this process.
    hosts: Option<Arc<dyn TestHosts>>,
    /// The pools whose jobs have not ended.
    pools: Mutex<BTreeMap<PoolId, Arc<PoolJob>>>,
    last_pool: AtomicU32,
    /// Reports that a view has ending runs.
    ending_runs: Notify,
    output_requests: Semaphore,
    stop: CancellationToken,
    /// The work that an ending program waits for.
    unfinished: TaskTracker,
}

/// Runs a blocking call, such as those of the client.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is ending, and drops this future.
        Err(_) => std::future::pending().await,
    }
}

impl PoolOwner {
    /// Starts the owner's node on this thread.
    pub(crate) async fn start(
        cluster: Cluster,
        types: ActorTypes,
        hosts: Option<Arc<dyn TestHosts>>,
        stop: CancellationToken,
    ) -> io::Result<Arc<Self>> {
        let login = Arc::new(OwnerLogin::new(cluster));
        let direct = hosts.as_ref().map_or(Arc::new(DirectDialer) as _, |hosts| hosts.owner_network());
        let network = Arc::new(OwnerNetwork::new(login.clone(), direct, hosts.is_none())?);
        let certificate = network.issue(std::net::Ipv4Addr::LOCALHOST.into())?;
        let config = node_config(certificate, network.clone(), LOCAL_WORKER + 1)?;
        let node = Node::bind(config).await.map_err(io::Error::other)?;
        let owner = Arc::new(Self {
            process: ActorProcess::new(node.clone(), types, None)?,
            login,
            network,
            hosts,
            pools: Mutex::default(),
            last_pool: AtomicU32::new(PoolId::OWNER.0),
            ending_runs: Notify::new(),
            output_requests: Semaphore::new(MAX_AGENT_REQUESTS),
            stop,
            unfinished: TaskTracker::new(),
        });
        if owner.hosts.is_none() {
            signals::stop_at_signal(&owner)?;
        }
        node.spawn(RECEPTION, Reception { owner: owner.clone() }).map_err(io::Error::other)?;
        owner.process.spawn(owner.clone().drain_runs());
        Ok(owner)
    }

    pub(crate) fn service_access(&self) -> ServiceAccess {
        ServiceAccess { login: self.login.clone(), hosts: self.hosts.clone() }
    }

    /// Waits for the end of the program, and then for the end of its pools.
    pub(crate) async fn serve(&self) {
        self.stop.cancelled().await;
        if signals::is_exiting() {
            // The node must continue meanwhile, and `main` must not return with another status.
            std::future::pending::<()>().await;
        }
        self.end_pools().await;
    }

    async fn end_pools(&self) {
        self.stop.cancel();
        self.unfinished.close();
        let mut ended = std::pin::pin!(self.end_actors());
        if tokio::time::timeout(NOTE_DELAY, &mut ended).await.is_err() {
            note("waiting for the actors to finish their messages; Ctrl-C ends the program at once");
            ended.await;
        }
        if tokio::time::timeout(EXIT_TIMEOUT, self.unfinished.wait()).await.is_err() {
            note(
                "some tasks have not confirmed their end, so output may be missing; they end after their lease at the latest",
            );
        }
        flush_notes();
    }

    /// Waits for the actors of the pools, and then ends those of this process.
    async fn end_actors(&self) {
        let jobs: Vec<_> = libactor::sync::lock(&self.pools).values().cloned().collect();
        libactor::join_all(jobs.iter().map(|job| job.finish(PROGRAM_ENDED.to_owned()))).await;
        self.process.node.finish_actors_with_handles(libactor::limits::ORDERLY_SHUTDOWN).await;
    }

    pub(crate) async fn start_pool(self: Arc<Self>, settings: PoolSettings) -> Result<Pool, Error> {
        let process = self.process.clone();
        let (job, abandoned) = self.submit_pool(settings).await?;
        let pool = Pool { process, id: job.facts.id };
        pool.wait_until_ready(1).await?;
        abandoned.disarm();
        Ok(pool)
    }

    /// Submits and follows the job of a pool. Dropping the guard or the future stops the job.
    pub(crate) async fn submit_pool(
        self: Arc<Self>,
        settings: PoolSettings,
    ) -> Result<(Arc<PoolJob>, DropGuard), Error> {
        let id = PoolId(self.last_pool.fetch_add(1, Ordering::Relaxed) + 1);
        let stop = self.stop.child_token();
        let abandoned = stop.clone().drop_guard();
        let (report, submitted) = oneshot::channel();
        let owner = self.clone();
        // A report fails only if the caller has given up, which stops the job.
        let serve = self.unfinished.track_future(async move {
            match PoolJob::submit(owner, id, settings).await {
                Ok(job) => {
                    drop(report.send(Ok(job.clone())));
                    job.follow(stop).await;
                }
                Err(error) => drop(report.send(Err(error))),
            }
        });
        // On the node's thread, the renewal of the lease could wait behind the calls to very many actors.
        self.process
            .node
            .run_on_worker(SUPERVISOR_WORKER, || drop(libactor::task::spawn(serve)))
            .map_err(|_| Error::program_ended())?;
        let job = submitted.await.map_err(|_| Error::program_ended())??;
        Ok((job, abandoned))
    }
}
