//! The images of an agent.
//!
//! | directory | contents |
//! |---|---|
//! | `layers`, `sizes` | unpacked layers, which images share, and their sizes |
//! | `records` | one file for each image, written when all its layers are durable |
//! | `downloads` | layers that are being downloaded; a later pull continues those of a cancelled one |
//! | `staging`, `trash` | layers that are being unpacked or removed |
//!
//! A layer stays as long as a record or a lease names it.
//!
//! An actor (`actor`, with its `message`s) owns the `catalog` of images. Its threads pull images into the
//! `directory`, and collect `garbage`. Other parts of the agent reach it through a `handle`.

pub(crate) mod actor;
pub(crate) mod catalog;
pub(crate) mod directory;
mod garbage;
pub(crate) mod handle;
mod message;
