//! The containerizer of Meseta's agent: launches, monitors and destroys the containers in which executors run.
//!
//! It implements the [`interface`] of the agent, and has four parts. Each part uses only those in the rows below it:
//!
//! | part | contents |
//! |---|---|
//! | `containers` | the life of a container: launch, updates, teardown, and recovery after a restart of the agent |
//! | [`provisioner`] | provides [`image`]s, [`network`]s, volumes of plugins and [`docker`] containers, and removes them |
//! | [`isolation`] | the isolators, which enforce limits and isolate containers from each other |
//! | [`launch`] | the launcher, which forks the processes of a container and sets them up, and the logger of their output |
//!
//! Beside them, the [`fetcher`] downloads the URIs of a command into its sandbox. [`agent_base`] has what they share with
//! the agent: the values of a [`plan`], the collector of sandboxes, and access to the [`host`].
//!
//! Four parts are actors, as in Mesos: the containerizer itself, the fetcher, the store of images and the collector
//! of sandboxes. They appear in `/__processes__`, but accept messages only from their own process.
//!
//! The *main process* of a container is the one that the launcher forked for it; it becomes the executor.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests create their own files"))]

mod containers;
mod downloads;
pub mod fetcher;
mod formats;
pub mod isolation;
#[cfg(test)]
#[path = "../../base/src/host/kernel_layout.rs"]
mod kernel_layout;
pub mod launch;
pub mod provisioner;
#[cfg(test)]
#[path = "../../base/src/sparse_example.rs"]
mod sparse_example;

use agent_base::disk_ledger;
pub use agent_base::{host, interface, plan, sandbox_gc};
pub use containers::config::ProcessConfig;
pub use containers::domain_socket::DomainSocket;
pub use containers::error::ContainerizerError;
pub use containers::full_disk::make_room_to_start;
pub use containers::handle::ProcessContainerizer;
pub use containers::records::{await_containers, has_recorded_containers, has_running_containers};
pub use formats::formats;
pub use host::extension;
pub use host::process_tree::orphans::kill_containers;
pub use host::process_tree::pause::ContainerPause;
pub use host::process_tree::{LauncherError, LauncherKind};
pub use host::scope::TASKS_SCOPE;
pub use interface::{ContainerEvent, Containerizer, Meter};
pub use plan::Usage;
pub use provisioner::{docker, image, network};
