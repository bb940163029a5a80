//! Pools whose tasks run the *workers* of a script in another language. The Python package uses them.
//!
//! ```text
//!   script ── meseta (owner) ──── TLS ──── meseta (task) ── worker
//!                                              │ TLS
//!                                          meseta (task) ── worker
//! ```
//!
//! These pools have the same jobs, supervisor, lease and connections as those of Rust's actors. The script keeps its queue
//! of calls, and decides how many workers it needs. `python/DESIGN.md` explains the design.
//!
//! | module | content |
//! |---|---|
//! | `frame` | the frames on the sockets to the script and to a worker |
//! | `commands` | the script's commands, and the events that it receives |
//! | `bridge` | the owner's process, which carries these commands out |
//! | `pool`, `roster` | one pool, and the machine that gives its tasks to workers |
//! | `task`, `relay` | the process of a task, and the machine that passes calls to one worker |
//! | `values` | the files with large values, and their copies between hosts |

mod bridge;
mod commands;
mod frame;
mod pool;
mod relay;
mod roster;
mod task;
mod values;

pub use self::bridge::serve_script;
pub(crate) use self::frame::ScriptOutput;
pub(crate) use self::pool::{JobEvent, WorkerSettings};
pub(crate) use self::task::WorkerStatus;
pub use self::task::serve_workers;
use crate::Error;

/// The hidden command of `meseta` that runs [`serve_script`] and [`serve_workers`].
pub const COMMAND: &str = "__workers";
/// The version of all messages between a script, its `meseta` and those of the agents. Raise it, here and in
/// `python/src/meseta/_wire.py`, with each change of this module's messages or of those in `messages.rs`.
const WORKER_PROTOCOL: u32 = 1;

/// Checks that the program which has started this one uses the same messages.
fn check_protocol(protocol: u32, starter: &str) -> Result<(), Error> {
    if protocol == WORKER_PROTOCOL {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "{starter} needs version {protocol} of the protocol for workers, but meseta {} on this host has version \
         {WORKER_PROTOCOL}; install the same release of Meseta everywhere",
        protocol::version::RELEASE
    )))
}
