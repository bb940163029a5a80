//! The messages between an owner and its tasks. Both are built from the same source, so these have no versions.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libactor::{Pid, message};

/// Name of the owner's actor that accepts [`OwnerRequest`] and [`WatchPool`].
pub(crate) const RECEPTION: &str = "pools";
/// The argument by which the executable knows that it runs as a task. Child processes would inherit a variable.
pub(crate) const TASK_ARGUMENT: &str = "--meseta-pool-task";
/// The private directory in a task's sandbox that has its socket.
pub(crate) const SOCKET_DIRECTORY: &str = ".meseta-pool";
/// The socket at which a task waits for its [`Welcome`].
pub(crate) const SOCKET_NAME: &str = "socket";

/// The number of a pool within its program.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PoolId(pub(crate) u32);

impl PoolId {
    /// Stands for the owner's own process, as a pool with one task that never restarts.
    pub(crate) const OWNER: Self = Self(0);
}

/// A random number that the spawning process chooses, so that it can repeat its request.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ActorId(pub(crate) u64);

impl ActorId {
    /// Returns the actor whose name [`Self::name_in`] has made, or `None` for any other name.
    pub(crate) fn named(name: &str, run: u64) -> Option<Self> {
        u64::from_str_radix(name.strip_suffix(&format!("-{run}"))?, 16).ok().map(Self)
    }

    pub(crate) fn name_in(self, run: u64) -> String {
        format!("{:x}-{run}", self.0)
    }
}

/// One start of a task.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RunKey {
    pub(crate) index: u32,
    /// Grows with each run of the pool.
    pub(crate) number: u64,
}

impl RunKey {
    /// Returns the address of an actor that each run has. Another run at the same port has other names.
    pub(crate) fn pid(self, role: &str, pool: PoolId, address: SocketAddr) -> Pid {
        Pid::new(format!("{role}-{}-{}", pool.0, self.number), address)
    }
}

/// Everything that a task needs to start an actor.
#[message]
#[derive(Clone)]
pub(crate) struct ActorSpec {
    pub(crate) id: ActorId,
    /// The position of its type in the program's `ActorTypes`.
    pub(crate) kind: usize,
    pub(crate) name: Option<String>,
    pub(crate) state: Bytes,
}

impl std::fmt::Debug for ActorSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} with {} bytes", self.id, self.state.len())
    }
}

/// The place of an actor in its pool.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ActorPlace {
    pub(crate) id: ActorId,
    pub(crate) index: u32,
    /// Views before this version may lead to a run that has never had the actor.
    pub(crate) since: u64,
}

/// The way to a run that has started its actors.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunRoute {
    pub(crate) number: u64,
    pub(crate) address: SocketAddr,
    /// Whether the owner reaches the run. Otherwise, callers hold their messages.
    pub(crate) is_connected: bool,
}

/// The state of a pool, of which each calling process has a copy.
#[message]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolView {
    /// Grows with each change. It is 0 until the process has received a view.
    pub(crate) version: u64,
    /// The name of the pool's job.
    pub(crate) job: String,
    /// The version of that job, which grows with each change of its size.
    pub(crate) job_version: u64,
    /// One entry for each task.
    pub(crate) runs: Vec<Option<RunRoute>>,
    /// The scheduler's reason why tasks wait.
    pub(crate) waiting: Option<String>,
    /// The reason why a task keeps failing at its start.
    pub(crate) failed_start: Option<String>,
    /// The reason why the pool has ended.
    pub(crate) end: Option<String>,
}

/// Requests the view of a pool as soon as it is newer than a version.
#[message(reply = Arc<PoolView>)]
#[derive(Clone)]
pub(crate) struct WatchPool {
    pub(crate) pool: PoolId,
    pub(crate) after: u64,
}

/// Scales the job of a pool, or stops it. The response is the job's version.
#[message(reply = Result<u64, Denial>)]
#[derive(Clone)]
pub(crate) struct ChangePool {
    pub(crate) pool: PoolId,
    /// Absent for a stop.
    pub(crate) size: Option<u32>,
}

/// A request to the supervisor of a pool.
#[message(reply = ActorAnswer)]
#[derive(Clone)]
pub(crate) struct OwnerRequest {
    pub(crate) pool: PoolId,
    pub(crate) request: ActorRequest,
}

/// A request about one actor. Each can be repeated.
#[message]
#[derive(Clone, Debug)]
pub(crate) enum ActorRequest {
    /// Starts an actor in a task, or else in the one with the fewest actors.
    Start {
        spec: ActorSpec,
        index: Option<u32>,
    },
    Find {
        name: String,
        kind: usize,
    },
    Stop(ActorId),
    AwaitEnd(ActorId),
    /// Reports that an actor has stopped, by itself or on request.
    Ended(ActorId),
}

/// The place of an actor that has started, or `None` if there is no such actor any more.
pub(crate) type ActorAnswer = Result<Option<ActorPlace>, Denial>;

/// Reason why the owner refuses a request.
#[message]
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Denial {
    Invalid(String),
    Ended(String),
}

impl From<Denial> for crate::Error {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::Invalid(reason) => Self::Invalid(reason),
            Denial::Ended(reason) => Self::Ended(reason),
        }
    }
}

/// A change of the actors of a run.
#[message]
#[derive(Clone, Debug)]
pub(crate) enum ActorChange {
    Start(ActorSpec),
    Stop(ActorId),
}

/// Changes that a run applies once, however often it receives them. An empty batch is a heartbeat.
#[message]
#[derive(Clone, Debug)]
pub(crate) struct ChangeBatch {
    /// Counts from 1 in each run.
    pub(crate) serial: u64,
    pub(crate) changes: Vec<ActorChange>,
}

/// The owner's regular message to a run.
#[message(reply = ())]
pub(crate) struct UpdateRun {
    pub(crate) batch: ChangeBatch,
    /// The names in the certificates of further replaced runs.
    pub(crate) revoked: Vec<String>,
}

/// The first message to a run. It travels through a session, which only the job's team may open.
#[message]
#[derive(Clone)]
pub(crate) struct Welcome {
    pub(crate) pool: PoolId,
    pub(crate) run: RunKey,
    /// A version of the view that has no earlier run of this task.
    pub(crate) since: u64,
    pub(crate) host: String,
    /// The address of that host.
    pub(crate) ip: IpAddr,
    /// The port that the scheduler has allocated there.
    pub(crate) port: u16,
    pub(crate) owner: SocketAddr,
    /// The parts of the run's `NodeCertificate`.
    pub(crate) certificate: [Vec<u8>; 3],
    /// Time after which a run without an owner exits.
    pub(crate) lease: Duration,
    /// Number of threads for actors.
    pub(crate) workers: usize,
    /// The names of the owner's actor types.
    pub(crate) types: Vec<String>,
}
