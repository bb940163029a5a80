//! The start and the end of a program.

use std::fmt;
use std::sync::Arc;

use client::Cluster;
use libactor::Behavior;

use crate::in_process::TestHosts;
use crate::messages::{ActorPlace, ActorSpec, PoolId, TASK_ARGUMENT};
use crate::owner::{LOCAL_WORKER, PoolOwner, ignore_signals, select_cluster};
use crate::process::NodeThread;
use crate::service::task::SERVICE_ARGUMENT;
use crate::task::RunTermination;
use crate::{ActorRef, ActorService, ActorTypes, Deployment, Error, PoolRequest, service, task};

/// The owner of pools. Dropping it ends all actors in an orderly way, and blocks until they have ended or their grace
/// period is over.
///
/// Its futures and those of its handles need a tokio runtime, as `#[libactor::main]` or `#[tokio::main]` provide it.
pub struct Program {
    pub(crate) owner: Arc<PoolOwner>,
    _thread: NodeThread,
}

impl Program {
    /// Starts the owner. Like the command `meseta`, it uses the current context or the cluster of this host, unless
    /// `MESOS_MASTER`, `MESETA_CONTEXT`, `MESETA_TOKEN` or `MESETA_TEAM` select something else.
    ///
    /// Call this first in `main`. The tasks of a pool or of a service run the same executable without your arguments. There, this function
    /// serves actors and never returns.
    ///
    /// # Errors
    /// The current context is invalid, or the system provides no socket or thread.
    pub async fn start(types: ActorTypes) -> Result<Self, Error> {
        let argument = std::env::args_os().nth(1).unwrap_or_default();
        if argument == SERVICE_ARGUMENT {
            match service::task::serve(types).await {}
        }
        if argument == TASK_ARGUMENT {
            let Err(error) = task::serve(types, RunTermination::at_signal).await;
            task::exit(error);
        }
        Self::own(select_cluster()?, types, None).await
    }

    pub(crate) async fn own(
        cluster: Cluster,
        types: ActorTypes,
        hosts: Option<Arc<dyn TestHosts>>,
    ) -> Result<Self, Error> {
        let start = async move |stop| PoolOwner::start(cluster, types, hosts, stop).await;
        let (thread, owner) =
            NodeThread::start(start, async |owner: Arc<PoolOwner>, _| owner.serve().await).await?;
        Ok(Self { owner, _thread: thread })
    }

    /// Requests a pool of `size` tasks, each with resources such as `"cpus:1;mem:256"` or `"cpus:8;mem:32GB;gpus:1"`.
    /// Await the result to get the [`Pool`](crate::Pool).
    pub fn pool(&self, name: &str, size: u32, resources: &str) -> PoolRequest {
        PoolRequest::new(self.owner.clone(), name, size, resources)
    }

    /// Requests an actor service with `size` tasks, each with resources such as `"cpus:1;mem:1GB"`. Await the result to
    /// deploy it. The service runs the durable and in-memory types of this program, and continues after the program has ended.
    pub fn deploy(&self, name: &str, size: u32, resources: &str) -> Deployment {
        Deployment::new(self.owner.service_access(), self.owner.process.types.clone(), name, size, resources)
    }

    /// Connects to a service in this program's cluster, as [`connect`](crate::connect) does.
    ///
    /// # Errors
    /// As that function.
    pub async fn connect(&self, name: &str) -> Result<ActorService, Error> {
        self.owner.service_access().connect(name).await
    }

    /// Starts an actor in this process, for example to collect the results of others. After a panic, it continues with
    /// another result of `state`. Its type needs neither `#[message]` nor a place in the [`ActorTypes`].
    ///
    /// # Errors
    /// The program is ending.
    pub fn supervise<A: Behavior>(
        &self,
        mut state: impl FnMut() -> A + Send + 'static,
    ) -> Result<ActorRef<A>, Error> {
        let process = &self.owner.process;
        let spec = ActorSpec { id: process.new_actor_id(), ..ActorSpec::default() };
        let place =
            ActorPlace { id: spec.id, run: process.run, wave: spec.wave, is_tied: true, since: spec.since };
        process.host(spec, LOCAL_WORKER, move || Some(state())).map_err(|_| Error::program_ended())?;
        Ok(process.handle(PoolId::OWNER, place))
    }

    /// Leaves Ctrl-C and SIGTERM to your own handlers. By default, these signals stop the pools and exit the process.
    pub fn ignore_signals(&self) {
        ignore_signals();
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Program({})", self.owner.process.node.address())
    }
}
