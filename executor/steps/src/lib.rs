//! Steps: groups of processes that a job starts on its own nodes. `docs/internals/steps.md` explains the design.
//!
//! ```text
//! executor ── server (node 0) ── script ── client, such as srun
//!               ├───────────────── TLS ──────┤
//!               └─ supervisor ── tasks       │
//! executor ── server (node 1) ──── TLS ──────┘
//!               └─ supervisor ── tasks
//! ```
//!
//! | module | content |
//! |---|---|
//! | `request` | the description of a step |
//! | `process_limits` | the limits of `ulimit` that scripts and tasks inherit |
//! | `core` | all decisions: the places of tasks, their variables, the end of a step, and PMI |
//! | `messages`, `link` | the protocol, and its connections |
//! | `client` | runs one step, and copies its input and output |
//! | `node` | the server of a container, and the supervisor of one step in that container |

// Other systems have only the client.
#![cfg_attr(not(target_os = "linux"), allow(dead_code))]

mod client;
mod core;
mod error;
mod given_sizes;
mod limits;
mod link;
mod messages;
#[cfg(target_os = "linux")]
mod node;
mod process_limits;
mod request;

pub use self::client::run;
pub use self::core::layout::LayoutError;
pub use self::core::roster::MissingNodes;
pub use self::error::StepError;
pub use self::given_sizes::{GIVEN_SIZES_VARIABLE, GivenSizes};
pub use self::link::{allocation, is_inside_job, own_history};
#[cfg(target_os = "linux")]
pub use self::node::{SUPERVISOR_COMMAND, serve, supervise};
pub use self::process_limits::{LimitSelection, UnknownLimitError};
pub use self::request::{
    CpuBinding, Distribution, MpiInterface, StepGpus, StepMemory, StepRequest, StepShape, StreamRoute,
    VariableMap,
};

/// Runs a future, which may spawn local tasks, on the current thread.
fn block_on<T>(future: impl Future<Output = Result<T, StepError>>) -> Result<T, StepError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(StepError::system("start the event loop"))?;
    let result = tokio::task::LocalSet::new().block_on(&runtime, future);
    // A thread that waits for input cannot be cancelled.
    runtime.shutdown_background();
    result
}
