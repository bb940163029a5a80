//! Executors: processes that run the tasks of a framework on an agent.
//!
//! | item | purpose |
//! |---|---|
//! | [`events`], [`ExecutorSubscriber`] | the messages for the actor of a custom executor, and where that actor runs |
//! | [`Executor`] | the same events as callbacks |
//! | [`ExecutorDriver`] | the executor's calls to its agent |
//! | [`task`] | the built-in executor, which starts and stops the containers of a task, and reports their states |
//! | [`container`] | prepares, starts and supervises the command of one container |
//! | [`core`] | the session with the agent, as plain data |
//! | [`limits`] | bounds and timeouts |
//!
//! The agent starts an executor as a process and passes the configuration in environment variables:
//!
//! ```no_run
//! use executor::ExecutorDriver;
//! use executor::protocol::{TaskInfo, TaskState};
//!
//! struct Quick(ExecutorDriver);
//!
//! #[libactor::actor]
//! impl Quick {
//!     fn launch(&mut self, task: TaskInfo) {
//!         self.0.report(&task.task_id, TaskState::Finished);
//!     }
//! }
//!
//! ExecutorDriver::with_actor(Quick)?.run();
//! # Ok::<(), executor::EnvironmentError>(())
//! ```
//!
//! Every task has an executor, even a short one, so that there is only one way to start, end and recover a task. The
//! executor also works while the agent is down: it enforces time limits and grace periods, and holds the result for
//! up to `--recovery_timeout`. Checks, steps and rendered files need a process inside the container, and custom
//! executors need the protocol in any case.

#![warn(missing_docs)]

mod checks;
pub mod container;
pub mod core;
mod driver;
mod edge;
mod environment;
mod error;
pub mod events;
mod executor;
mod formats;
#[cfg(test)]
#[path = "../../libactor/tests/support/golden.rs"]
mod golden;
pub mod limits;
mod own_process;
mod piped;
mod process;
mod subscriber;
pub mod task;

pub use protocol;

pub use ::driver::{Status, TellError};
pub use core::SessionConfig;
pub use driver::ExecutorDriver;
pub use environment::EnvironmentError;
pub use executor::Executor;
pub use formats::formats;
pub use subscriber::ExecutorSubscriber;
