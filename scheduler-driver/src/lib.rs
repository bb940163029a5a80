//! The scheduler driver: write frameworks for Meseta.
//!
//! A framework implements [`Scheduler`] and runs it with a [`SchedulerDriver`], which finds the leading master,
//! subscribes, and stays subscribed when the leader changes.
//!
//! | item | purpose |
//! |---|---|
//! | [`Scheduler`] | the callbacks of a framework |
//! | [`SchedulerDriver`] | the framework's calls to the master |
//! | [`StateStore`] | replicated keys for the state of a framework |
//! | [`core`] | the session with the leading master, as plain data |
//! | [`limits`] | bounds and timeouts |
//!
//! ```no_run
//! use scheduler_driver::protocol::{CommandInfo, FrameworkInfo, Offer, TaskInfo, TaskStatus};
//! use scheduler_driver::{Scheduler, SchedulerDriver};
//!
//! struct Hello;
//!
//! impl Scheduler for Hello {
//!     fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
//!         for offer in offers {
//!             let resources = "cpus:0.1;mem:32".parse().expect("valid resources");
//!             let command = CommandInfo::shell("echo hello");
//!             let task = TaskInfo::command(offer.id.as_str(), offer.agent_id.clone(), resources, command);
//!             driver.launch_tasks([offer.id], vec![task]);
//!         }
//!     }
//!
//!     fn status_update(&mut self, driver: &SchedulerDriver, status: &TaskStatus) {
//!         if status.state.is_terminal() {
//!             driver.stop(false);
//!         }
//!     }
//! }
//!
//! SchedulerDriver::new(Hello, FrameworkInfo::new("hello"), "localhost:5050")?.run();
//! # Ok::<(), scheduler_driver::MasterAddressError>(())
//! ```

#![warn(missing_docs)]

pub mod core;
mod driver;
mod edge;
mod leader;
pub mod limits;
mod scheduler;
mod security;
mod store;

pub use protocol;

pub use ::driver::Status;
pub use driver::{Builder, SchedulerDriver};
pub use libactor::detect::{Address as MasterAddress, AddressError as MasterAddressError};
pub use libactor::login::{ParseTokenError, Token};
pub use scheduler::{CallbackHandler, Scheduler};
pub use security::{FindTokenError, TOKEN_VARIABLE, find_token};
pub use store::StateStore;
