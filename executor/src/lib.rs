//! Executors: processes that run the tasks of a framework on an agent.
//!
//! | item | purpose |
//! |---|---|
//! | [`Executor`] | the callbacks of a custom executor |
//! | [`ExecutorDriver`] | the executor's calls to its agent |
//! | [`command`] | the command executor, which runs tasks that have no custom executor |
//! | [`pod`] | the default executor, which runs task groups in nested containers |
//! | [`core`] | the session with the agent, as plain data |
//! | [`limits`] | bounds and timeouts |
//!
//! The agent starts an executor as a process and passes the configuration in environment variables:
//!
//! ```no_run
//! use executor::{Executor, ExecutorDriver};
//! use executor::protocol::{Source, TaskInfo, TaskState, TaskStatus};
//!
//! struct Quick;
//!
//! impl Executor for Quick {
//!     fn launch_task(&mut self, driver: &ExecutorDriver, task: TaskInfo) {
//!         driver.send_status_update(TaskStatus::new(task.task_id.clone(), TaskState::Running, Source::Executor));
//!         driver.send_status_update(TaskStatus::new(task.task_id, TaskState::Finished, Source::Executor));
//!     }
//! }
//!
//! ExecutorDriver::new(Quick)?.run();
//! # Ok::<(), executor::EnvironmentError>(())
//! ```

#![warn(missing_docs)]

mod checks;
pub mod command;
pub mod core;
mod countdown;
mod driver;
mod edge;
mod environment;
mod error;
mod executor;
#[cfg(test)]
#[path = "../../libactor/tests/support/golden.rs"]
mod golden;
pub mod limits;
mod piped;
pub mod pod;
mod process;
mod serving;

pub use protocol;

pub use ::driver::Status;
pub use core::SessionConfig;
pub use driver::ExecutorDriver;
pub use environment::EnvironmentError;
pub use executor::Executor;
