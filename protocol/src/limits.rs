//! Limits for single values. Mesos's `src/common/validation.cpp` is the source of some of them, as noted.

/// Maximum length of an ID, in bytes. Source: Mesos, where it is `NAME_MAX`.
pub const MAX_ID_BYTES: usize = 255;
/// Maximum number of ranges in a resource. A resource with more is rejected, not truncated. The limit allows for
/// every second port of 65,536, so that an offer never becomes too large for a message.
pub const MAX_RANGES: usize = 32_768;
/// Maximum number of items in a set resource.
pub const MAX_SET_ITEMS: usize = 10_000;
/// Maximum scalar, in thousandths: the sum over 10^6 agents still fits into 64 bits.
pub const MAX_SCALAR_MILLIS: u64 = 1 << 43;
/// Maximum number of resources in one text or JSON value.
pub const MAX_RESOURCES: usize = 10_000;
/// Maximum number of reservations of one resource.
pub const MAX_RESERVATIONS: usize = 64;
/// Maximum number of names that an error message lists.
pub const MAX_NAMES_IN_ERROR: usize = 100;
/// Maximum number of roles of a framework. Not in Mesos.
pub const MAX_ROLES: usize = 1_000;
/// Maximum number of attributes of an agent.
pub const MAX_ATTRIBUTES: usize = 10_000;
/// Maximum duration in nanoseconds, 292 years. Source: `Duration::max()` of stout.
pub const MAX_DURATION_NANOS: u64 = i64::MAX as u64;
/// Maximum size of an agent's description, in bytes, including the memory of its lists. The registry stores it, and
/// rejects operations above 8 MiB. Not in Mesos.
pub const MAX_AGENT_BYTES: usize = 2 << 20;
/// Maximum size of an agent's resources after a change, in bytes, as in [`MAX_AGENT_BYTES`]: with larger ones it could not
/// register again. Not in Mesos.
pub const MAX_CHANGED_RESOURCES_BYTES: usize = 1 << 20;
/// Maximum size of a framework's description, in bytes, including the memory of its lists. It is sent with every
/// task. Not in Mesos.
pub const MAX_FRAMEWORK_BYTES: usize = 256 << 10;
/// Maximum size of an executor's description, in bytes, including its data and the memory of its lists. Not in Mesos.
pub const MAX_EXECUTOR_BYTES: usize = 1 << 20;
/// Maximum size of a task's description, in bytes, including its data and the memory of its lists, but without its
/// executor. Not in Mesos.
pub const MAX_TASK_BYTES: usize = 1 << 20;
/// Maximum number of tasks that one call may launch or reconcile. Not in Mesos.
pub const MAX_TASKS_IN_CALL: usize = 50_000;
/// Maximum number of tasks in a task group. Not in Mesos.
pub const MAX_TASKS_IN_GROUP: usize = 1_000;
/// Maximum size of the tasks of a group, in bytes, where the executor counts once for each task: the agent receives
/// them like that, in one frame of at most 16 MiB. Not in Mesos.
pub const MAX_GROUP_BYTES: usize = 15 << 20;
/// Maximum length of the service that a gRPC health check names, in bytes: protobuf encodes it in one byte. Not in Mesos.
pub const MAX_GRPC_SERVICE_BYTES: usize = 127;
/// Maximum number of levels of a container's ID, including the outermost container. Not in Mesos.
pub const MAX_CONTAINER_LEVELS: usize = 16;
/// Maximum length of one level of a container's ID, in bytes. Source: Mesos.
pub const MAX_CONTAINER_NAME_BYTES: usize = 242;
/// Maximum length of a regular expression in a constraint, in bytes. Not in Mesos.
pub const MAX_PATTERN_BYTES: usize = 4096;
/// Maximum number of symbolic links that an agent follows when it lists one directory, because each may take many steps.
/// A page of listings ends there, and a whole list shows further ones as if they led to nothing. Not in Mesos.
pub const MAX_LISTED_LINKS: usize = 1000;
