//! Translates Compose files into Meseta's applications.
//!
//! | module | purpose |
//! |---|---|
//! | `sources` | finds the files, the variables and the name of a project |
//! | `document` | reads the files into one tree |
//! | `key` | converts values, and refuses the keys that nobody has read |
//! | `project` | selects the services, and collects what they share |
//! | `service` | translates one service into a job |
//! | `build` | describes an image to build |
//! | `remarks` | collects problems and warnings |

mod build;
mod document;
mod key;
mod limits;
mod project;
mod remarks;
mod service;
mod sources;
#[cfg(test)]
mod tests;

pub use build::{BuildRecipe, BuildSecret, ImageBuild};
pub use project::ComposeApplication;
pub use remarks::{ComposeError, ComposeRemark, LocalReads, RefusalHints};
pub use service::{image_volume, image_volume_name, is_directory_volume, unmounted_database};
pub use sources::{ComposeSources, default_files};
