//! Spawns, calls and supervises actors on a Meseta cluster.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use libactor::{actor, message};
//! use meseta_actors::{ActorTypes, Error, Program};
//!
//! #[message(reply = u64)]
//! #[derive(Clone)]
//! struct Record(u64);
//!
//! #[message] // The initial state is sent to the task.
//! struct Highest(u64);
//!
//! #[actor]
//! impl Highest {
//!     fn record(&mut self, Record(score): Record) -> u64 {
//!         self.0 = self.0.max(score);
//!         self.0
//!     }
//! }
//!
//! #[libactor::main]
//! async fn main() -> Result<(), Error> {
//!     // Inside a task, `start` serves actors and never returns.
//!     let program = Program::start(ActorTypes::of::<Highest>()).await?;
//!     let pool = program.pool("scores", 8, "cpus:1;mem:256").await?;
//!     let actors = pool.supervise_each(|_| Highest(0)).await?;
//!     println!("{:?}", actors.ask_all(Record(5), Duration::from_secs(60)).await?);
//!     Ok(())
//! }
//! ```
//!
//! The *owner* is the program that the user starts. A *pool* is a job whose tasks run the owner's executable, and a *run*
//! is one start of such a task. `SEMANTICS.md` lists the guarantees.
//!
//! | module | content |
//! |---|---|
//! | `program`, `request`, `pool` | the API: [`Program`], [`PoolRequest`] and [`Pool`] |
//! | `types` | [`ActorTypes`], which turns initial states into actors |
//! | `hosted` | the actors of one process |
//! | `route` | leads libactor's [`ActorRef`] to the present run of its actor |
//! | `drain` | the orderly end of runs |
//! | `process`, `messages` | the node of the owner or of a task, and the messages between these |
//! | `core` | the machine that supervises one pool |
//! | `owner` | its shell, the pool's job, the output of the tasks, and the connections to them |
//! | `task` | the process of a task |
//! | `census` | counts the actors of a task for `meseta status` |
//! | `backchannel` | connections from a task to an owner that has no open port |
//! | [`service`] | actors that have a key, outlive their program, and store their state |
//! | [`workers`] | pools whose tasks run the workers of a Python script |
//! | [`in_process`] | the interface for clusters inside a test |

#![warn(missing_docs)]

mod backchannel;
mod census;
mod core;
mod drain;
mod error;
mod hosted;
pub mod in_process;
mod limits;
mod messages;
mod notes;
mod owner;
mod pool;
mod process;
mod program;
mod request;
mod route;
pub mod service;
mod task;
mod types;
pub mod workers;

pub use error::Error;
pub use futures_util::stream::{FuturesUnordered, StreamExt};
pub use libactor::{ActorGroup, ActorRef, CallError, join_all, sleep, timeout, try_join_all};
pub use pool::{CurrentTask, Pool, Rank};
pub use program::Program;
pub use request::PoolRequest;
pub use service::{ActorService, Deployment, ServiceActor, ServiceContext, ServiceError, connect};
pub use types::ActorTypes;
