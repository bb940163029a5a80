//! Actor services: actors that have a key, outlive their program, and can store their state.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use libactor::{Context, actor, message};
//! use meseta_actors::{ActorTypes, Error, Program, ServiceContext};
//!
//! #[message]
//! #[derive(Default)]
//! struct Account {
//!     balance: u64,
//! }
//!
//! #[message(reply = u64)]
//! struct Deposit(u64);
//!
//! #[message(reply = bool)]
//! struct Transfer {
//!     to: String,
//!     sum: u64,
//! }
//!
//! #[actor]
//! impl Account {
//!     fn deposit(&mut self, Deposit(sum): Deposit) -> u64 {
//!         self.balance += sum;
//!         self.balance
//!     }
//!
//!     fn transfer(&mut self, Transfer { to, sum }: Transfer, ctx: &mut Context<Self>) -> bool {
//!         let Some(rest) = self.balance.checked_sub(sum) else { return false };
//!         self.balance = rest;
//!         ctx.post::<Account>(to, Deposit(sum)); // Stored with the state, and takes effect once.
//!         true // The reply leaves after the commit.
//!     }
//! }
//!
//! #[libactor::main]
//! async fn main() -> Result<(), Error> {
//!     let program = Program::start(ActorTypes::new().durable::<Account>()).await?;
//!     let bank = program.deploy("bank", 3, "cpus:1;mem:1GB").await?;
//!     println!("{}", bank.actor::<Account>("ada").ask(Deposit(5), Duration::from_secs(30)).await?);
//!     Ok(())
//! }
//! ```
//!
//! `docs/programming/actor-services.md` is the guide.
//!
//! | module | content |
//! |---|---|
//! | `types`, `deploy`, `client`, `context` | the API: [`ActorTypes`](crate::ActorTypes), [`Deployment`], [`ActorService`] and [`ServiceContext`] |
//! | `dependencies` | the values that a program provides to its actors |
//! | `operator` | [`StoredState`], with which `meseta job state` reads and changes the stored actors |
//! | `cycles` | finds handlers that await one another |
//! | `records`, `messages` | what is stored, and what is sent |
//! | `conversion` | the data that a stored value would lose with the types of a new version |
//! | `core` | the machine of a task |
//! | `task` | its shell, the threads of the actors, the HTTP interface, and the reports for `meseta status` |
//! | `store` | the masters' store and PostgreSQL, and the checks before a task uses either |

mod client;
mod context;
mod conversion;
mod core;
mod cycles;
mod dependencies;
mod deploy;
mod formats;
mod limits;
mod messages;
mod operator;
mod records;
mod store;
pub(crate) mod task;
pub(crate) mod types;

pub(crate) use client::ServiceAccess;
pub use client::{ActorService, ServiceActor, ServiceError, connect};
pub use context::{MessageFor, ServiceContext};
pub(crate) use dependencies::Providers;
pub use deploy::Deployment;
pub use formats::formats;
pub use messages::{Refusal, RefusalKind};
pub use operator::{FailingMessage, StoredActor, StoredState};
