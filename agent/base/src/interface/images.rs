//! The images of a host, as operators manage them.

use std::io;

use futures_util::future::BoxFuture;
use serde::Serialize;

/// An image as operators see it.
#[derive(Clone, Debug, Serialize)]
pub struct ImageSummary {
    pub name: String,
    pub id: String,
    pub layers: usize,
    /// Size of its files, including those of shared layers.
    pub size_bytes: u64,
    pub in_use: bool,
}

/// Lists and removes stored images.
pub trait StoredImages: Send + Sync {
    fn list(&self) -> BoxFuture<'_, io::Result<Vec<ImageSummary>>>;
    /// Removes the images that are neither in use nor excluded by their names.
    fn prune(&self, excluded: Vec<String>) -> BoxFuture<'_, io::Result<()>>;
}
