//! Provides the parts of a container that take long or come from other programs: images, networks and volumes of plugins.
//!
//! | step | module | work |
//! |---|---|---|
//! | before the fetcher | `admit` | rejects containers that this agent cannot run |
//! | before the isolators | `provide` | pulls images, adds networks, mounts volumes |
//! | after the isolators | `finish` | completes the launch specification |
//! | after the last process | `release` | removes everything, and retries until that succeeds |
//!
//! Steps that wait for other programs delay no other container. Everything that must be removed is named in the container's
//! directory, `provisioner/ID` in the work directory, which is created first and removed last. The changes to
//! its root file system are in `changes/ID`.

pub(crate) mod admit;
pub mod docker;
mod docker_defaults;
pub(crate) mod error;
mod features;
mod finish;
mod id_ranges;
pub mod image;
pub mod network;
pub(crate) mod options;
pub(crate) mod plugins;
pub(crate) mod provide;
pub(crate) mod rdma;
pub(crate) mod release;
mod retention;
mod seed_copy;
mod seed_listing;
mod seed_update;
mod seeds;
pub(crate) mod settings;
pub(crate) mod state;
mod unmapped;

pub use crate::plan::layout::records;
pub use plugins::csi_node_attributes;
pub use release::disconnect_containers;
pub use settings::{ProvisionerSettings, SANDBOX_DIRECTORY};
