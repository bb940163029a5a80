//! Limits of the master's HTTP APIs and hooks.

/// Maximum number of HTTP requests that wait for the machine's response; further ones get 503. Not in Mesos: the
/// maximum number of connections.
pub(crate) const MAX_PENDING_REQUESTS: usize = 16_384;
/// Maximum number of open streams of schedulers; further ones get 503. Not in Mesos: the maximum number of connections.
pub(crate) const MAX_STREAMS: usize = 16_384;
/// Maximum number of calls of hooks that run at once; further ones wait. Not in Mesos: each needs a process.
pub(crate) const MAX_RUNNING_HOOKS: usize = 16;
/// Maximum number of tasks or agents in one call of a hook. Not in Mesos: the output of a program is limited.
pub(crate) const MAX_HOOK_ITEMS: usize = 100;
/// Maximum number of calls of a driver that wait for hooks; further ones skip the queue and the hooks. Not in Mesos.
pub(crate) const MAX_CALLS_BEHIND_HOOKS: usize = 16_384;
/// Number of the members' calls and requests that wait in the mailbox of the machine. Not in Mesos.
pub(crate) const MEMBER_INPUTS: usize = 8;
/// Pause of a member's native driver above which the master refuses the expensive calls that had arrived before the pause.
/// Not in Mesos.
pub(crate) const MAX_DRIVER_PAUSE: std::time::Duration = std::time::Duration::from_secs(16);
