//! The messages between an owner and its tasks. Rust's programs build both from the same source. The tasks of
//! workers run the agent's program instead, so each change here or in `drain` and `census` must raise `WORKER_PROTOCOL`.

use std::collections::BTreeMap;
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
/// The number of a run has the number of its job above this many bits.
pub(crate) const RUN_BITS: u32 = 32;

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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ActorId(pub(crate) u64);

impl ActorId {
    /// Reads a name that [`Self::name_in`] has made. The second value is the number of the run.
    pub(crate) fn parse(name: &str) -> Option<(Self, u64)> {
        let (id, run) = name.split_once('-')?;
        Some((Self(u64::from_str_radix(id, 16).ok()?), run.parse().ok()?))
    }

    /// Returns the actor at an address, or for a child the one at the root of its tree.
    pub(crate) fn at_root_of(address: &Pid) -> Option<Self> {
        Self::parse(address.name().split('.').next()?).map(|(id, _)| id)
    }

    pub(crate) fn name_in(self, run: u64) -> String {
        format!("{:x}-{run}", self.0)
    }
}

/// The turn of an actor in an orderly end. Higher waves stop first, so that their actors can still call those of lower ones.
#[message]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StopWave {
    /// Higher than the depth of each actor whose handle is in the initial state.
    pub(crate) depth: u16,
    /// Zero for an actor without `stopped`. Otherwise, it is higher for the types that the pool has started later.
    pub(crate) rank: u16,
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
#[derive(Clone, Default)]
pub(crate) struct ActorSpec {
    pub(crate) id: ActorId,
    /// The position of its type in the program's `ActorTypes`.
    pub(crate) kind: usize,
    pub(crate) name: Option<String>,
    pub(crate) state: Bytes,
    /// The task that the program has chosen. Other actors can move.
    pub(crate) tied_to: Option<u32>,
    pub(crate) wave: StopWave,
    /// Number of runs that have started the actor before.
    pub(crate) earlier_starts: u32,
    /// The version of the view when the actor was assigned to its present run.
    pub(crate) since: u64,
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
    pub(crate) run: RunKey,
    pub(crate) wave: StopWave,
    pub(crate) is_tied: bool,
    /// Views before this version may not have that run yet.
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

/// The reason for the planned end of a run, from the mildest to the most final.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RunFate {
    Replaced,
    /// The pool shrinks.
    Removed,
    PoolEnds,
}

impl RunFate {
    /// Whether an actor starts again in another run.
    pub(crate) fn has_successor(self, is_tied: bool) -> bool {
        self == Self::Replaced || (self == Self::Removed && !is_tied)
    }
}

/// A run whose actors are ending in an orderly way.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EndingRun {
    pub(crate) route: RunRoute,
    pub(crate) fate: RunFate,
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
    /// The runs that have left `runs`, but may still have actors.
    pub(crate) ending: BTreeMap<RunKey, EndingRun>,
    /// The time that a run has for its end.
    pub(crate) grace: Duration,
    /// The scheduler's reason why tasks wait.
    pub(crate) waiting: Option<String>,
    /// The reason why a task keeps failing at its start.
    pub(crate) failed_start: Option<String>,
    /// The reason why an actor may not have saved its state at the end of the pool.
    pub(crate) failed_end: Option<String>,
    /// The reason why the pool has ended.
    pub(crate) end: Option<String>,
}

impl PoolView {
    pub(crate) fn route(&self, run: RunKey) -> Option<RunRoute> {
        let current =
            self.runs.get(run.index as usize).copied().flatten().filter(|route| route.number == run.number);
        current.or_else(|| self.ending.get(&run).map(|ending| ending.route))
    }

    /// Returns all runs that may have actors.
    pub(crate) fn routes(&self) -> impl Iterator<Item = (RunKey, RunRoute)> {
        let current = (0..)
            .zip(&self.runs)
            .filter_map(|(index, route)| route.map(|route| (RunKey { index, number: route.number }, route)));
        current.chain(self.ending.iter().map(|(run, ending)| (*run, ending.route)))
    }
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

/// A request about one actor or run. Each can be repeated.
#[message]
#[derive(Clone, Debug)]
pub(crate) enum ActorRequest {
    /// Starts an actor in its task, or else in the one with the fewest actors.
    Start(ActorSpec),
    /// Does the same, unless an actor has the name. If that one is stopping, the answer is `None` after its end.
    FindOrStart(ActorSpec),
    Find {
        name: String,
        kind: usize,
    },
    Stop(ActorId),
    /// Waits until an actor runs, or has ended.
    Locate {
        id: ActorId,
        /// The number of a run in which the actor takes no more messages.
        absent_from: Option<u64>,
    },
    /// Reports that a run has received the signal that starts its grace period.
    Terminating(RunKey),
    /// Reports that an actor has stopped, by itself or on request.
    Ended {
        id: ActorId,
        run: u64,
    },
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
    /// The uptime of the run's host until which its actors may run. Zero leaves the limit unchanged.
    pub(crate) active_until: Duration,
}

/// The response to [`UpdateRun`].
#[message]
pub(crate) struct RunPulse {
    /// The uptime of the run's host.
    pub(crate) uptime: Duration,
    /// A number that changes when the task has printed something. Absent if the task cannot see its output.
    pub(crate) output_mark: Option<u64>,
}

/// The owner's regular message to a run.
#[message(reply = RunPulse)]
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
    /// Time for which its actors may run before the owner extends that time.
    pub(crate) active_for: Duration,
    pub(crate) grace: Duration,
    /// Number of threads for actors.
    pub(crate) workers: usize,
    /// The names of the owner's actor types.
    pub(crate) types: Vec<String>,
}
