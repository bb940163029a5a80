//! Docker and OCI images, without Docker.
//!
//! | module | contents |
//! |---|---|
//! | `reference`, `digest`, `manifest` | names of images, and the documents that describe them |
//! | `login`, `registry`, `archive` | sources of images |
//! | `pull` | downloads and unpacks the layers that are missing |
//! | `layer`, `overlay` | unpacks a layer, and stacks layers |
//! | `store` | the images of an agent |
//! | `store::garbage` | removes unused images: on request, when the disk fills up, and when a pull needs room |
//! | `room` | free space and inodes of the disk |
//! | `users` | users and groups of an image |

mod archive;
pub(super) mod digest;
#[doc(hidden)]
pub mod fuzzing;
mod layer;
pub(super) mod login;
pub(super) mod manifest;
pub(super) mod pull;
pub(super) mod reference;
mod registry;
mod room;
pub(super) mod settings;
pub(crate) mod store;
pub(super) mod top_layer;
pub(crate) mod users;

pub use digest::Digest;
pub use login::Logins;
pub use settings::ImageSettings;
pub use store::{ImageStore, ImageSummary};
