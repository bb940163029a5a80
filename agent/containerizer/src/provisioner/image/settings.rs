//! Settings of the image store.

use std::path::PathBuf;
use std::time::Duration;

use super::login::Logins;

/// The way in which a container gets the files of its image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageBackend {
    /// Containers share the layers through overlayfs.
    Overlay,
    /// The store merges the layers of each image, and each container gets a copy.
    Copy,
}

/// Settings of the [`ImageStore`]. The defaults are those of the flags.
#[derive(Clone, Debug)]
pub struct ImageSettings {
    /// `--image_provisioner_backend`. Absent to use overlayfs if it works on this host.
    pub backend: Option<ImageBackend>,
    /// `--hadoop_home`, for directories of archives in HDFS.
    pub hadoop_home: Option<PathBuf>,
    /// `--docker_store_dir`, absolute. The default is `images` in the work directory.
    pub store_dir: Option<PathBuf>,
    /// `--docker_registry`: sources of the images whose names have no registry, in order. URLs, or directories with archives.
    pub registries: Vec<String>,
    /// `--insecure_registries`: hosts that may be used without TLS or with any certificate, besides this one.
    pub insecure_registries: Vec<String>,
    /// `--docker_config`: logins for tasks that have none for a registry.
    pub logins: Logins,
    /// `--fetcher_stall_timeout`: longest time for which a server may be silent.
    pub stall_timeout: Duration,
    /// Unused images are removed while less than this part of the disk's bytes or inodes is free.
    pub disk_headroom: f64,
    /// Time between two checks of the free space.
    pub watch_interval: Duration,
    /// Names of images that are never removed.
    pub excluded_images: Vec<String>,
}

impl Default for ImageSettings {
    fn default() -> Self {
        Self {
            backend: None,
            hadoop_home: None,
            store_dir: None,
            registries: vec!["https://registry-1.docker.io".to_owned()],
            insecure_registries: Vec::new(),
            logins: Logins::default(),
            stall_timeout: Duration::from_secs(60),
            disk_headroom: 0.1,
            watch_interval: Duration::from_secs(60),
            excluded_images: Vec::new(),
        }
    }
}
