//! Bounds and delays.

use std::time::Duration;

/// Maximum size of a message, in bytes. The largest ones have the addresses of all ranks of an MPI program.
pub(crate) const MAX_MESSAGE_BYTES: usize = 256 << 20;
/// Maximum size of a piece of input or output, in bytes. Longer lines are divided.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;
/// Maximum number of messages between two parts of one process.
pub(crate) const QUEUE_LENGTH: usize = 64;
/// Maximum number of pieces of input that a task may leave unread before the other tasks wait for it.
pub(crate) const MAX_UNREAD_CHUNKS: usize = 1024;
/// Maximum number of connections that have not proved the job's key yet. A further one replaces the oldest.
pub(crate) const MAX_HANDSHAKES: usize = 256;
/// Maximum number of steps of a job that run or wait at one time.
pub(crate) const MAX_STEPS: usize = 10_000;
/// Maximum number of missing nodes that a message names.
pub(crate) const MAX_NAMED_NODES: usize = 10;
/// The number of open files that the processes of this crate allow themselves, if the hard limit permits it.
pub(crate) const OPEN_FILES: u64 = 65_536;
/// The number of open files that a client needs besides its connections and the files of single tasks.
pub(crate) const SPARE_FILES: u64 = 32;
/// Maximum size of a request of PMI, in bytes.
pub(crate) const MAX_PMI_REQUEST_BYTES: usize = 64 << 10;
/// Maximum size of the keys and values that the ranks of one node store through PMI, in bytes.
pub(crate) const MAX_PMI_STORE_BYTES: usize = 64 << 20;
/// Maximum length of the name in the record of a step, in characters.
pub(crate) const MAX_RECORDED_NAME_CHARS: usize = 64;
/// Maximum size of the list of hosts in the record of a step, in bytes.
pub(crate) const MAX_RECORDED_HOSTS_BYTES: usize = 500;
/// The speed at which a step is assumed to approach its memory limit, in bytes per millisecond.
pub(crate) const GROWTH_BYTES_PER_MS: u64 = 4 << 20;
/// Minimum ratio between the pause after a sample of memory and the CPU time of that sample.
pub(crate) const SAMPLE_PAUSE_FACTOR: u32 = 50;

/// Time between two samples of a step that is close to its memory limit.
pub(crate) const MIN_SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
/// Time between two samples of other steps and of the script.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time between two samples, however expensive they are.
pub(crate) const MAX_SAMPLE_PAUSE: Duration = Duration::from_secs(15);
/// Time for which a client waits until the first node has recorded its result.
pub(crate) const RECORD_PATIENCE: Duration = Duration::from_secs(10);
/// Time in which a client must prove the job's key.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which a client repeats its attempts to connect to a server.
pub(crate) const CONNECT_PATIENCE: Duration = Duration::from_secs(60);
/// Time for which the first node waits for the others, which may have to pull an image.
pub(crate) const START_PATIENCE: Duration = Duration::from_secs(30 * 60);
/// Time after which a node reports that it waits for another one.
pub(crate) const START_NOTICE: Duration = Duration::from_secs(15);
/// Delay before a failed attempt to connect, accept or kill is repeated.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Maximum delay between two attempts to connect. Thousands of nodes may be waiting for the first one.
pub(crate) const MAX_CONNECT_DELAY: Duration = Duration::from_secs(5);
/// Divisor of the time since the first attempt to connect, which gives the delay before the next one.
pub(crate) const CONNECT_DELAY_DIVISOR: u32 = 8;
/// Time between SIGTERM and SIGKILL when a step ends its tasks. Source: Slurm's `KillWait`.
pub(crate) const KILL_GRACE: Duration = Duration::from_secs(30);
/// Time in which a second interrupt kills a step. Source: Slurm.
pub(crate) const SECOND_INTERRUPT: Duration = Duration::from_secs(1);
/// Time by which the other nodes let the first one reach the time limit before them. Otherwise, the script could see
/// its step end, and exit as if it had been in time.
pub(crate) const EXPIRY_DELAY: Duration = Duration::from_secs(3);

/// Raises the limit of open files, because each node, task and step needs some. Returns the new limit.
pub(crate) fn allow_open_files() -> Result<u64, crate::StepError> {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    let failed = crate::StepError::system("allow more open files");
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).map_err(&failed)?;
    let limit = OPEN_FILES.max(soft).min(hard);
    setrlimit(Resource::RLIMIT_NOFILE, limit, hard).map_err(&failed)?;
    Ok(limit)
}
