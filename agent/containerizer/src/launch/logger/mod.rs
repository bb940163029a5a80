//! Stores the output of containers in their sandboxes, and reads it again.
//!
//! The processes of a container write into two pipes. Its *logger*, a thread of its supervisor
//! ([`launch`](crate::launch)), appends what arrives to `stdout` and `stderr` in the sandbox ([`writer`]), and
//! rotates these files. The agent only reads ([`agent_base::output`]), so the output is also stored while no agent runs.
//!
//! | module | contents |
//! |---|---|
//! | `start`, `thread` | the start and the loop of the logger |
//! | `writer` | appends to one stream, and rotates it |
//! | `hold` | lets an attached container wait for its reader |
//! | `kill_notice` | explains in a job's own output file why the job was killed |
//! | `memory_kills` | detects that the container is out of memory |
//!
//! Tasks do not append to the files themselves, because `>/dev/stderr` would truncate a file, and nothing could slow
//! a task down. On a full disk, the logger counts and drops the output of a service: blocking the task would let one user's
//! files stop the services of all others. The output of a batch task is its result, so that task waits for space, and
//! fails if a byte is lost.
//!
//! The agent asks a supervisor to [end](super::end_signal) its container, so that the content of the pipes is not lost.

pub(super) mod hold;
mod kill_notice;
pub(super) mod memory_kills;
pub(crate) mod start;
#[cfg(test)]
mod tests;
pub(super) mod thread;
pub(super) mod writer;

pub use agent_base::output::settings::LoggerSettings;
pub(crate) use agent_base::output::{layout, settings};
