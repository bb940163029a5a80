//! Steps: groups of processes that a job starts on its own nodes.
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
//!
//! # Steps do not pass through agents
//! Each container of a job with `steps` runs a *step server* as its command, under the job's account. The server of
//! the first node runs the script, and the job ends with that script. `srun` connects to the servers directly.
//!
//! `meseta exec` also starts a process in a container, but that process ends with its connection to the agent. A
//! training of several days must survive the upgrade of an agent and the absence of a leader, so steps do not use
//! that path. From outside the job, `srun` enters the first container as `meseta exec` does, and starts the step
//! there.
//!
//! # Three kinds of processes run a step
//! - The *server* lives as long as its container. It admits clients, and delivers the executor's signals. On the
//!   first node, it also collects the other nodes, runs the script, and grants CPUs, GPUs and memory to steps.
//! - The *client* lives for one step. It launches the tasks, copies their streams, joins the data of MPI's fences,
//!   and decides when the step fails.
//! - A *supervisor* lives for one step on one node. It is the parent and the subreaper of the tasks, and answers PMI
//!   and PMIx.
//!
//! Connections carry all ownership, so nothing has to be recovered. A step holds its resources while its client is
//! connected to the first server, and a supervisor kills its descendants when the client's connection ends. Both ends
//! of each connection prove through TLS that they have the job's key.
//!
//! Output passes through bounded queues, so a slow reader makes the tasks wait. Input is acknowledged piece by piece,
//! so a task that does not read cannot hold up a signal behind that input.
//!
//! # Only the first node knows all nodes
//! The scheduler gives each container its own address and that of the first node. Every other server listens, and
//! then *joins* the first one: it connects with the job's key, and reports its rank, address and size. It repeats
//! that with growing delays until the first server confirms it. When all have joined, the first server starts the
//! script, with the variables that list the nodes. Up to 1,000 nodes, the scheduler sets these variables too, for
//! sidecars and `meseta exec`.
//!
//! A client learns the nodes of its step with the grant of its resources. It connects to each of them, and sends the
//! tasks of that node and a description that is the same for all. That description and every order are encoded once.
//! Each connection adds only its own buffers, up to about 100 KB.
//!
//! # The server delivers all signals
//! The executor cannot tell the script's processes from those of steps. It writes orders to a pipe instead of sending
//! signals, and only sends the final SIGKILL itself. When a job stops, a supervisor gets the order to terminate from
//! both its server and its client, and obeys it once. The server exits after the last process, not after the script.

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
