//! The network process: runs the network `cluster` on one host, and outlives its agent as containers do.
//!
//! | module | content |
//! |---|---|
//! | `core` | the machine, which decides where virtual addresses lead and what names mean |
//! | `edge` | the process ([`serve`]) with its sockets, and the changes of the kernel |
//! | `keeper` | the agent's side ([`NetworkKeeper`]), which starts, informs and replaces the process |
//! | `control`, `files` | the connection and the files that both sides share |
//!
//! # The process and its neighbors
//! ```text
//!  leader ── directory ──► agent ── directory, "refresh" ──┐
//!                                                          ▼
//!  executor ── ready or not ──────────────────────► network process ◄── announcements ──► other hosts
//!  task ── DNS ───────────────────────────────────►        │
//!                                                          ▼
//!                                              devices, routes, nftables
//! ```
//!
//! The code that changes the kernel is in `agent/containerizer/src/provisioner/network/cluster/`.
//!
//! # The process outlives its agent
//! An agent starts `meseta network-process` when it receives its first directory, so a cluster that does not use the
//! network has no such process. The agent stores the directory in `<work_dir>/network/`, and can therefore start the
//! process again while no master leads. With more than 100 agents, the leader collects the changes of agents for up
//! to a second before it changes the directory. A new agent receives only the digest of the present directory at
//! first, and its subnet before its first task.
//!
//! - The agent stops or is killed. The process continues for as long as a container of that agent runs.
//! - The agent is away, and no container remains. The process removes the network from the kernel, and exits. If the
//!   host relays service ports, it first waits ten seconds for the agent.
//! - The process dies, or does not answer for 20 seconds. The agent starts another one.
//! - An agent of another release starts. The agent kills the process, and starts its own.
//!
//! A new process leaves the kernel as it is until its executors and the other hosts have reported, but at most for a
//! second after it has contacted the last host. So its start interrupts no connection. A DNS query between two
//! processes is dropped instead of refused, so that the client repeats it.
//!
//! The containerizer records each container that it attaches, and asks the process to read these records. The task
//! starts when the kernel has its rules. The process stores nothing about containers itself, so a crash cannot leave
//! two accounts that disagree.
//!
//! # Receipts report blocked ports
//! In each answer to its agent, at least every five seconds, the process lists the service ports that the host cannot
//! serve. The agent adds them to its receipts for the directory, and sends another receipt when they change. The
//! leader stores none of this, because it requests receipts after a failover and when an agent returns.
//!
//! # Executors report readiness
//! Status updates cannot carry readiness, because they wait for the agent, and then for the leader. Instead, the
//! process listens on an abstract Unix socket inside each container's network namespace. The built-in executor, which
//! runs the checks anyway, writes one byte there for each change. If the executor dies, the end of its connection
//! removes the instance. At the start of a `shutdown_delay`, the scheduler sends the executor `TaskOrder::Withdraw`.
//!
//! A ready instance that cannot be observed is *unconfirmed*. An unconfirmed instance gets connections only if its
//! service has no ready one.

mod control;
mod core;
mod edge;
mod files;
mod keeper;
mod limits;
mod teardown;

pub use edge::{NetworkProcessError, serve};
pub use files::network_folder;
pub use keeper::NetworkKeeper;
pub use teardown::{remove_from_host, tear_down};

/// The hidden command of the program that calls [`serve`]. Its argument is the agent's work directory.
pub const COMMAND: &str = "network-process";

/// Lists the messages and records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl libactor::codec::FormatList) {
    list.json::<files::StoredDirectory>("stored directory of the network");
}
