//! The built-in scheduler: it keeps services running, and runs batch jobs and scheduled jobs.
//!
//! The scheduler is a framework. It uses `scheduler-driver`, the masters' key-value store and the list of agents, as any other may.
//!
//! | module | content |
//! |---|---|
//! | [`spec`] | the job file |
//! | [`core`] | the machine, which makes all decisions |
//! | `launch` | the Mesos tasks for an instance of a job |
//! | [`storage`] | the machine's records in the key-value store |
//! | `api` | HTTP: Meseta's own API, Marathon's and Chronos's |
//! | [`report`] | the responses of Meseta's own API |
//! | [`shell`] | runs the machine with its drivers |
//! | [`discovery`] | DNS records and HAProxy's configuration for running tasks |
//!
//! ```
//! let spec = jobs::spec::JobSpec::parse("name = 'sim'\ntype = 'batch'\ncommand = './sim.sh'\narray = '0-499%20'")?;
//! assert_eq!(spec.size(), 500);
//! # Ok::<(), String>(())
//! ```

mod api;
pub mod core;
pub mod discovery;
mod json;
mod launch;
mod limits;
pub mod report;
pub mod shell;
pub mod spec;
pub mod storage;

#[doc(hidden)]
pub use api::respond_without_shell;
pub use launch::JOB_LABEL;
