//! The scheduler driver: write frameworks for Meseta.
//!
//! The scheduler of a framework is an actor with a [`SchedulerDriver`], which finds the leading master,
//! subscribes, stays subscribed when the leader changes, and finds out which tasks were lost meanwhile.
//!
//! | item | purpose |
//! |---|---|
//! | [`events`], [`Subscriber`] | the messages for the actor, and where the actor runs |
//! | [`Scheduler`] | the same events as callbacks |
//! | [`SchedulerDriver`] | the framework's calls to the master |
//! | [`TaskRequest`], [`LaunchPlan`] | tasks that the driver fits into offers |
//! | [`Saved`], [`StateStore`] | the state that a standby takes over, and the replicated keys below it |
//! | [`AbortReason`] | why a driver has ended |
//! | [`core`] | the session with the leading master, as plain data |
//! | [`limits`] | bounds and timeouts |
//!
//! ```no_run
//! use scheduler_driver::SchedulerDriver;
//! use scheduler_driver::protocol::{CommandInfo, FrameworkInfo, Offer, TaskInfo, TaskStatus};
//!
//! struct Hello {
//!     driver: SchedulerDriver,
//! }
//!
//! #[libactor::actor]
//! impl Hello {
//!     fn offer(&mut self, offer: Offer) {
//!         let size = "cpus:0.1;mem:32".parse().expect("the size must be valid");
//!         let command = CommandInfo::shell("echo hello");
//!         let task = TaskInfo::command(offer.id.as_str(), offer.agent_id, size, command);
//!         self.driver.launch_tasks([offer.id], vec![task]);
//!     }
//!
//!     fn update(&mut self, status: TaskStatus) {
//!         println!("{} {}", status.task_id, status.state);
//!         if status.state.is_terminal() {
//!             self.driver.stop(false);
//!         }
//!     }
//! }
//!
//! SchedulerDriver::with_actor(|driver| Hello { driver }, FrameworkInfo::new("hello"), "localhost:5050")?.run();
//! # Ok::<(), scheduler_driver::MasterAddressError>(())
//! ```

#![warn(missing_docs)]

mod abort;
mod address;
pub mod core;
mod driver;
mod edge;
mod election;
pub mod events;
mod fit;
mod leader;
pub mod limits;
mod partition;
mod program;
mod saved;
mod scheduler;
mod security;
mod store;
mod subscriber;
mod warnings;

pub use protocol;

pub use ::driver::{Status, TellError};
pub use abort::AbortReason;
pub use address::ExecutorAddress;
pub use driver::{Builder, SchedulerDriver};
pub use fit::{LaunchPlan, TaskRequest};
pub use libactor::detect::{Address as MasterAddress, AddressError as MasterAddressError};
pub use libactor::login::{ParseTokenError, Token};
pub use logins::{FindTokenError, TOKEN_VARIABLE, find_token};
pub use saved::Saved;
pub use scheduler::{CallbackHandler, Scheduler};
pub use store::StateStore;
pub use subscriber::Subscriber;
