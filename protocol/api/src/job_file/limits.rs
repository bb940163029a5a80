//! Bounds of a job file.

use std::time::Duration;

/// Maximum length of a job's name, in bytes: task IDs contain it, and have at most 255.
pub const MAX_NAME_BYTES: usize = 128;
/// Maximum length of a job's title, in bytes.
pub const MAX_TITLE_BYTES: usize = 256;
/// Maximum length of a job's comment, and of its directory in lists, in bytes. Accounting repeats both for each array task.
pub const MAX_NOTE_BYTES: usize = 1024;
/// Maximum number of separate ranges of indices in a selection of array tasks.
pub const MAX_SELECTED_RANGES: usize = 1000;
/// Maximum length of the name of a job's team, in bytes: keys of the store contain it.
pub const MAX_TEAM_BYTES: usize = 256;
/// Maximum size of a job's description as JSON, in bytes. A version with its original must fit into a value
/// of the store.
pub const MAX_SPEC_BYTES: usize = 256 << 10;
/// Maximum size of a script, in bytes. It travels in a variable, for which Linux allows 128 KiB.
pub const MAX_SCRIPT_BYTES: usize = 100 << 10;
/// Maximum length of the path of a file, in bytes. Source: Linux.
pub const MAX_PATH_BYTES: usize = 4096;
/// Maximum number of tasks of a job at one time. The indices between them must fit into one `Ranges`.
pub const MAX_INSTANCES: u32 = 30_000;
/// Maximum time for which a request waits at the ingress while a sleeping service starts.
pub const MAX_START_TIMEOUT: Duration = Duration::from_secs(1800);
/// Maximum size of a service with a limit for restarts. The count of each instance is a part of the job's record.
pub const MAX_LIMITED_INSTANCES: u32 = 1000;
/// Maximum of `restart.attempts`.
pub const MAX_RESTART_ATTEMPTS: u32 = 1_000_000;
/// Maximum number of tasks of an array.
pub const MAX_ARRAY_TASKS: u32 = 10_000_000;
/// Maximum number of nodes of a gang. One call to the master launches all of them.
pub const MAX_NODES: u32 = 10_000;
/// Maximum number of tasks of one step on one node.
pub const MAX_TASKS_PER_NODE: u32 = 1024;
/// Maximum number of ports, volumes, networks, constraints, custom resources or sidecars of a job.
pub const MAX_LIST_ITEMS: usize = 64;
/// Maximum number of labels of a job. Each of its containers gets a copy.
pub const MAX_LABELS: usize = 1000;
/// Maximum length of a host name or a path of a route, in bytes. Source: DNS.
pub const MAX_HOST_BYTES: usize = 253;
/// Maximum number of paths of a route. The ingress may compare each request with all of them.
pub const MAX_ROUTE_PATHS: usize = 16;
/// Maximum length of a label with the groups of load balancers, in bytes.
pub const MAX_BALANCER_GROUP_BYTES: usize = 512;
/// Maximum time for which open streams can delay the end of an instance.
pub const MAX_DRAIN_TIMEOUT: Duration = Duration::from_secs(86_400);
/// Maximum number of preferences of a job. Each one can cause a further search for an agent.
pub const MAX_PREFERENCES: usize = 8;
/// Maximum of any duration in a job file, so that sums of times cannot overflow.
pub const MAX_DURATION: Duration = Duration::from_secs(3650 * 86_400);
/// Maximum number of mistakes that are reported for one file.
pub const MAX_PROBLEMS: usize = 10;
/// Maximum number of fields that are searched for mistakes after a file was rejected.
pub const MAX_INSPECTED_FIELDS: usize = 1000;
/// Maximum length of the message about a mistake, in characters. Messages quote the file.
pub const MAX_MESSAGE_CHARS: usize = 500;
/// Maximum memory of the compiled patterns in the constraints of a job, and in its preferences, in bytes.
pub const MAX_PATTERN_MEMORY_BYTES: usize = 2 << 20;
/// Size of the cache for the searches of the shortest pattern, in bytes.
pub const PATTERN_CACHE_BYTES: usize = 8 << 10;
/// Further size of that cache for each byte of the pattern, in bytes.
pub const PATTERN_CACHE_BYTES_PER_BYTE: usize = 256;
/// Maximum number of nested brackets in TOML, and of dots in a key.
pub const MAX_TOML_NESTING: usize = 10;
/// Shortest time between two backups of a volume.
pub(super) const MIN_BACKUP_INTERVAL: std::time::Duration = std::time::Duration::from_secs(10);
