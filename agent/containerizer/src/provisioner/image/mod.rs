//! Docker and OCI images, without Docker.
//!
//! | module | contents |
//! |---|---|
//! | `reference`, `digest`, `manifest` | names of images, and the documents that describe them |
//! | `login`, `registry`, `archive`, `reach` | sources of images, and those that a team may use |
//! | `pull`, `puller`, `progress` | downloads and unpacks the layers that are missing |
//! | `layer`, `stages`, `whiteouts`, `overlay` | unpacks a layer, and stacks layers |
//! | `layered_files` | reads a file of an image that is not mounted |
//! | `copy` | copies an image for a container, where overlayfs is missing |
//! | `store` | the actor that keeps the images of an agent, and removes unused ones |
//! | `room` | free space and inodes of the disk |
//! | `users` | users and groups of an image |

mod archive;
pub(super) mod copy;
pub(super) mod digest;
pub(super) mod error;
#[doc(hidden)]
pub mod fuzzing;
pub(crate) mod layer;
mod layered_files;
pub(super) mod login;
pub(super) mod manifest;
pub(super) mod progress;
pub(super) mod pull;
mod puller;
pub(super) mod reach;
pub(super) mod reference;
mod registry;
pub(crate) mod room;
pub(super) mod settings;
mod stages;
pub(crate) mod store;
pub(super) mod top_layer;
pub(super) mod upload;
pub(crate) mod users;
mod whiteouts;

pub use digest::Digest;
pub use login::Logins;
pub use settings::{ImageBackend, ImageSettings};
pub use store::handle::ImageStore;
