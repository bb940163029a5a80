//! Executors: processes that run the tasks of a framework on an agent.
//!
//! | item | purpose |
//! |---|---|
//! | [`Executor`] | the callbacks of a custom executor |
//! | [`ExecutorDriver`] | the executor's calls to its agent |
//! | [`task`] | the built-in executor, which starts and stops the containers of a task, and reports their states |
//! | [`container`] | prepares, starts and supervises the command of one container |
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
pub mod container;
pub mod core;
mod driver;
mod edge;
mod environment;
mod error;
mod executor;
mod formats;
#[cfg(test)]
#[path = "../../libactor/tests/support/golden.rs"]
mod golden;
pub mod limits;
mod own_process;
mod piped;
mod process;
pub mod task;

pub use protocol;

pub use ::driver::Status;
pub use core::SessionConfig;
pub use driver::ExecutorDriver;
pub use environment::EnvironmentError;
pub use executor::Executor;
pub use formats::formats;
